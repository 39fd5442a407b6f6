/* A planned stop. Before its final save, a node leaves the in-sync set and resigns as a voter. If
 * it returns with restored files, it may take back the slots that it handed over. */

#include <time.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/replication/replication.h"

enum {
    WAIT_MS = 1000, /* The log may have no majority, as when all nodes stop. */
    POLL_MS = 2,
    /* The save stalls the workers, but the bus must run until the in-sync set and the voters have
     * changed. */
    EXCUSED_MS = 5000,
};

static bool is_needed(struct cluster *cluster) {
    cluster_lock(cluster);
    uint64_t now_ms = clock_monotonic_ms();
    bool needs_primary = bus_is_awaited(cluster->bus) || bus_is_stop_unnoted(cluster->bus);
    bool is = (now_ms < cluster->step.stopping_ms + WAIT_MS && needs_primary) ||
              bus_is_resigning(cluster->bus, now_ms);
    cluster_unlock(cluster);
    return is;
}

void cluster_set_stopping(struct cluster *cluster, bool is_stopping) {
    ASSERT_WORLD_STOPPED();
    if (!cluster_is_started(cluster)) return;
    cluster_lock(cluster);
    cluster->step.stopping_ms = is_stopping ? clock_monotonic_ms() : 0;
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_FACTS});
    bool is_excused = is_stopping && bus_has_log(cluster->bus);
    atomic_store(&cluster->io.stalls.excused_until_ms,
                 is_excused ? cluster->step.stopping_ms + EXCUSED_MS : 0);
    bool is_awaited = is_stopping && bus_is_awaited(cluster->bus);
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
    if (is_awaited) log_notice("Leaving the in-sync set before exiting.");
    while (is_stopping && is_needed(cluster))
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
}

static void force_failover(void *arg) {
    struct cluster *cluster = arg;
    cluster_lock(cluster);
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_COMMAND,
                                              .command.type = BUS_COMMAND_FAILOVER_UNATTENDED});
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
}

void cluster_plan_failback(struct cluster *cluster, uint64_t stopped_ago_ms) {
    replication_plan_failback(
        cluster->made_of.modules->replication,
        &(struct failback_plan){.force_failover = force_failover,
                                .arg = cluster,
                                .stopped_ago_ms = stopped_ago_ms,
                                .node_timeout_ms = cluster->options->node_timeout_ms,
                                .failover_timeout_ms =
                                    cluster->options->manual_failover_timeout_ms});
}

bool cluster_confirms_writes(struct cluster *cluster) {
    cluster_lock(cluster);
    bool does = cluster_update_facts(cluster).confirms_some ||
                bus_confirmation_view(cluster->bus).is_confirming;
    cluster_unlock(cluster);
    return does;
}

bool cluster_hand_over(struct cluster *cluster, bool is_by_signal) {
    ASSERT_WORLD_STOPPED();
    ASSERT(dispatcher_writes_paused(cluster->made_of.modules->dispatcher));
    struct replication *replication = cluster->made_of.modules->replication;
    cluster_lock(cluster);
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_FACTS});
    struct node_id target;
    bool has_target = bus_hand_over_target(cluster->bus, replication_end_offset(replication),
                                           !is_by_signal, &target);
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
    if (!has_target) return false;
    replication_hand_over(replication, bytes_of(target.text, NODE_ID_LENGTH));
    notifications_follow(cluster);
    return true;
}
