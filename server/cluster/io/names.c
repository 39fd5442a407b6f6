/* Resolves the host names of seeds, and of members whose address has changed (BUS_EFFECT_LOOK_UP).
 * This runs on the bus's thread, which never waits for a name server (adr/0015). */
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/net/io/resolver.h"

struct name_lookup {
    struct name_lookup *next;
    struct cluster *cluster;
    struct lookup *lookup;
    uint16_t port;
};

static void unlink_lookup(struct name_lookup *pending) {
    struct name_lookup **link = &pending->cluster->io.lookups;
    while (*link != pending)
        link = &(*link)->next;
    *link = pending->next;
}

static bool has_both_families(const struct resolved *found) {
    for (uint32_t i = 1; i < found->count; i++)
        if (found->addresses[i].ss_family != found->addresses[0].ss_family) return true;
    return false;
}

static void on_found(void *arg, const struct resolved *found) {
    struct name_lookup *pending = arg;
    struct cluster *cluster = pending->cluster;
    char ip[BUS_IP_CAP];
    unlink_lookup(pending);
    cluster_lock_for_bus(cluster);
    for (uint32_t i = 0; i < found->count; i++) {
        const struct resolved one = {.count = 1, .addresses = {found->addresses[i]}};
        if (!resolved_format(&one, ip, sizeof(ip))) continue;
        cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_ADDRESS,
                                                  .peer_ip = ip,
                                                  .port = pending->port,
                                                  .is_dual_stack = has_both_families(found)});
    }
    cluster_unlock(cluster);
    mem_free(pending);
    cluster_after_steps(cluster, true);
}

void names_look_up(struct cluster *cluster, const struct bus_effect *effect) {
    struct name_lookup *pending = mem_alloc_zero(sizeof(*pending));
    *pending =
        (struct name_lookup){.next = cluster->io.lookups, .cluster = cluster, .port = effect->port};
    cluster->io.lookups = pending;
    pending->lookup = lookup_start(cluster->loop, effect->ip, on_found, pending);
    if (pending->lookup != NULL) return;
    log_verbose("Bus: too many names are being looked up, %s has to wait", effect->ip);
    unlink_lookup(pending);
    mem_free(pending);
}

void names_deinit(struct cluster *cluster) {
    while (cluster->io.lookups != NULL) {
        struct name_lookup *pending = cluster->io.lookups;
        cluster->io.lookups = pending->next;
        lookup_cancel(pending->lookup);
        mem_free(pending);
    }
}
