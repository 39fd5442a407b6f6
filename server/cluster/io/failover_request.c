/* A replica's request for a manual failover (MFSTART).
 *
 * The node's thread passes it to the bus while the world is stopped, so the offset in the answer is
 * exact. Before that, writes are paused until no reply waits for the replicas, because a demotion
 * would turn such a reply into an error.
 */
#include <string.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/replication/replication.h"

enum {
    POSTED_MAX = 16, /* Further requests are dropped, and their senders retry. */
    POLL_MS = 2,
    PAUSE_MS = 200, /* Each poll renews it. */
};

struct failover_request {
    struct cluster *cluster;
    struct loop_timer *timer;
    uint64_t received_ms;
    uint64_t link;
    size_t len;
    uint8_t data[];
};

static bool may_wait(const struct failover_request *request) {
    struct cluster *cluster = request->cluster;
    struct node_id id;
    struct bus_node_view sender;
    cluster_lock(cluster);
    bool is_my_replica = bus_link_node(cluster->bus, request->link, &id) &&
                         bus_node_find(cluster->bus, bytes_of(id.text, NODE_ID_LENGTH), &sender) &&
                         node_id_equal(&sender.primary_id, &cluster->view.applied.nodes[0].view.id);
    cluster_unlock(cluster);
    uint64_t waited_ms = clock_monotonic_ms() - request->received_ms;
    return is_my_replica &&
           (waited_ms < REPLICATION_DRAIN_MAX_MS || standby_is_installing(cluster)) &&
           waited_ms < cluster->options->manual_failover_timeout_ms / 2;
}

void failover_request_drop(struct cluster *cluster) {
    if (cluster->failover_request == NULL) return;
    loop_timer_destroy(cluster->failover_request->timer);
    ledger_free(LEDGER_CLIENTS, cluster->failover_request);
    cluster->failover_request = NULL;
}

static void advance(void *arg) {
    struct failover_request *request = arg;
    struct cluster *cluster = request->cluster;
    const struct command_modules *modules = cluster->made_of.modules;
    struct dispatch_worker *worker = cluster->made_of.node_worker;
    dispatch_exclusive_begin(worker);
    cluster_apply(cluster, worker);
    replication_before_pause(modules->replication);
    bool is_installing = standby_is_installing(cluster);
    if ((is_installing || replication_owes_replies(modules->replication)) && may_wait(request)) {
        dispatcher_pause(modules->dispatcher, PAUSE_BY_FAILOVER, false,
                         clock_monotonic_ms() + PAUSE_MS);
        loop_timer_start(request->timer, POLL_MS, 0);
    } else if (is_installing) {
        log_warning(
            "Manual failover declined: this standby is installing the copy of a large slot.");
        failover_request_drop(cluster);
    } else {
        cluster_lock(cluster);
        cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_PACKET,
                                                  .link = request->link,
                                                  .packet = bytes_of(request->data, request->len)});
        cluster_unlock(cluster);
        cluster_apply(cluster, worker);
        failover_request_drop(cluster);
    }
    dispatch_exclusive_end(worker);
    cluster_after_steps(cluster, false);
}

/* A later request replaces a waiting one, and inherits its time of arrival. */
static void begin(void *arg) {
    struct failover_request *request = arg;
    struct cluster *cluster = request->cluster;
    atomic_fetch_sub(&cluster->shared.posted_failover_requests, 1);
    request->received_ms = cluster->failover_request != NULL
                               ? cluster->failover_request->received_ms
                               : clock_monotonic_ms();
    failover_request_drop(cluster);
    cluster->failover_request = request;
    request->timer = loop_timer_create(cluster->made_of.node_loop, advance, request);
    advance(request);
}

void failover_request_post(struct cluster *cluster, uint64_t link, struct bytes packet) {
    if (atomic_load(&cluster->shared.posted_failover_requests) == POSTED_MAX) return;
    atomic_fetch_add(&cluster->shared.posted_failover_requests, 1);
    struct failover_request *request = ledger_alloc(LEDGER_CLIENTS, sizeof(*request) + packet.len);
    *request = (struct failover_request){.cluster = cluster, .link = link, .len = packet.len};
    memcpy(request->data, packet.data, packet.len);
    loop_post(cluster->made_of.node_loop, begin, request);
}
