/* A replica's request for a manual failover (MFSTART).
 *
 * The node's thread passes it to the bus while the world is stopped, so the offset in the answer is
 * exact. Before that, writes are paused until no reply waits for the replicas, because a demotion
 * would turn such a reply into an error. Nothing is paused while the request waits for long commands.
 */
#include <string.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/dispatch/execution/suspension.h"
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
    uint64_t stopped_ms; /* When the world was first stopped for it; 0: not yet. */
    bool
        is_declined; /* It stays until its timeout has passed, to absorb the replica's repetitions. */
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
    uint64_t waited_ms = clock_monotonic_ms() - request->stopped_ms;
    uint64_t end_ms = request->received_ms + cluster->options->manual_failover_timeout_ms;
    return is_my_replica &&
           (waited_ms < REPLICATION_DRAIN_MAX_MS || standby_is_installing(cluster)) &&
           request->stopped_ms + 2 * waited_ms < end_ms;
}

void failover_request_drop(struct cluster *cluster) {
    if (cluster->failover_request == NULL) return;
    loop_timer_destroy(cluster->failover_request->timer);
    ledger_free(LEDGER_CLIENTS, cluster->failover_request);
    cluster->failover_request = NULL;
}

static void retry_or_decline(struct failover_request *request, const char *obstacle) {
    uint64_t timeout_ms = request->cluster->options->manual_failover_timeout_ms;
    uint64_t margin_ms = timeout_ms / 20;
    // A pause that began when the replica gives up would only stop the writers.
    request->is_declined = clock_monotonic_ms() - request->received_ms >= timeout_ms - margin_ms;
    if (request->is_declined)
        log_warning("Manual failover declined: %s for longer than cluster-manual-failover-timeout.",
                    obstacle);
    loop_timer_start(request->timer, request->is_declined ? 2 * margin_ms : SUSPENSION_POLL_MS, 0);
}

/* False: the world is not stopped. */
static bool stop_and_apply(struct failover_request *request) {
    struct cluster *cluster = request->cluster;
    struct dispatch_worker *worker = cluster->made_of.node_worker;
    cluster_lock(cluster);
    bool awaits_disk = !cluster_is_applied(cluster) && !cluster_can_apply(cluster);
    cluster_unlock(cluster);
    if (!awaits_disk && !dispatch_try_stop_world(worker)) {
        retry_or_decline(request, "a slow command or script has been running");
        return false;
    }
    if (!awaits_disk && cluster_try_apply(cluster, worker)) return true;
    if (!awaits_disk) dispatch_exclusive_end(worker);
    retry_or_decline(request, "the cluster configuration file has been waiting for the disk");
    return false;
}

static void advance(void *arg) {
    struct failover_request *request = arg;
    struct cluster *cluster = request->cluster;
    const struct command_modules *modules = cluster->made_of.modules;
    struct dispatch_worker *worker = cluster->made_of.node_worker;
    if (request->is_declined) return failover_request_drop(cluster);
    if (!stop_and_apply(request)) return;
    if (request->stopped_ms == 0) request->stopped_ms = clock_monotonic_ms();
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

/* A later request replaces a waiting one, and inherits its deadlines. */
static void begin(void *arg) {
    struct failover_request *request = arg;
    struct cluster *cluster = request->cluster;
    atomic_fetch_sub(&cluster->shared.posted_failover_requests, 1);
    const struct failover_request *earlier = cluster->failover_request;
    if (earlier != NULL && earlier->is_declined) return ledger_free(LEDGER_CLIENTS, request);
    request->stopped_ms = earlier != NULL ? earlier->stopped_ms : 0;
    request->received_ms = earlier != NULL ? earlier->received_ms : clock_monotonic_ms();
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
