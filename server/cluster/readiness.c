/* The reasons for not being ready that come from the cluster.
 *
 * A rolling restart stops a primary as soon as its replica is ready. So a replica is ready only
 * when it can take over.
 */
#include "server/dispatch/readiness.h"

#include <string.h>

#include "server/base/clock.h"
#include "server/cluster/node.h"
#include "server/sharing/sharing.h"

static bool is_electable(const struct bus *bus, const struct bus_facts *facts) {
    struct bus_node_view me;
    struct bus_member_view member;
    if (!facts->replicates) return false;
    if (!facts->confirms_all || !bus_has_log(bus) || bus_config_view(bus)->replica_no_failover)
        return true;
    bus_node_view_at(bus, 0, &me);
    return bus_member_view(bus, &me.id, &member) && strcmp(member.standing, "in-sync") == 0;
}

/* The replica can't see the part of the stream that still waits at its primary. So it measures how
 * long it takes to reach an offset that the primary has announced on the bus. */
static void measure_lag(struct replica_lag *lag, uint64_t announced,
                        const struct bus_facts *facts) {
    if (facts->primary_link != BUS_PRIMARY_LINKED) {
        *lag = (struct replica_lag){.is_behind = true};
        return;
    }
    uint64_t now_ms = clock_monotonic_ms();
    bool is_late = now_ms > lag->due_ms;
    bool has_all = facts->repl_offset >= announced;
    if (has_all || facts->repl_offset >= lag->offset) {
        *lag = (struct replica_lag){.offset = announced,
                                    .due_ms = now_ms + READINESS_LAG_MAX_MS,
                                    .is_behind = is_late && !has_all};
    } else if (is_late) {
        lag->is_behind = true;
    }
}

struct readiness cluster_judge_replica(struct cluster *cluster, const struct bus_facts *facts) {
    struct readiness readiness = {0};
    measure_lag(&cluster->step.lag, bus_primary_offset(cluster->bus), facts);
    if (bus_epochs_view(cluster->bus).is_primary) return readiness;
    if (cluster->step.lag.is_behind) readiness_add(&readiness, UNREADY_BEHIND);
    if (!is_electable(cluster->bus, facts)) readiness_add(&readiness, UNREADY_NOT_ELECTABLE);
    return readiness;
}

void cluster_add_readiness(const struct command_modules *modules, struct readiness *readiness) {
    const struct cluster *cluster = modules->cluster;
    if (cluster == NULL) return;
    if (sharing_keeps_clients_out(cluster->sharing))
        readiness_add(readiness, UNREADY_NO_SHARED_STATE);
    else if (!cluster_is_serving(cluster))
        readiness_add(readiness, UNREADY_CLUSTER_DOWN);
    else if (atomic_load(&cluster->shared.is_needed_spare))
        readiness_add(readiness, UNREADY_NO_SHARD);
    readiness->reasons |= atomic_load(&cluster->shared.replica_reasons);
}

uint32_t cluster_rollout_exemptions(const struct cluster *cluster) {
    return atomic_load(&cluster->step.rollout_guard.exempt_reasons);
}
