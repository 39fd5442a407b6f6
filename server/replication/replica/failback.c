/* A primary that handed its slots over at SIGTERM takes them back for restored files (adr/0130). */
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/number.h"
#include "server/replication/lost_found/lost_found_internal.h"
#include "server/replication/replica/replica_internal.h"

void replication_plan_failback(struct replication *replication, const struct failback_plan *plan) {
    ASSERT_PARKED();
    replication->upstream->failback = *plan;
    replication->upstream->failback_end_ms = replication->upstream->failback_asked_ms = 0;
}

/* Without the hand-over this node would still be the primary: it was back within the node timeout,
 * or its successor was stopped too and has only just started. */
static bool is_back_in_time(const struct failback_plan *plan, struct bytes info) {
    uint64_t uptime_s = 0;
    return plan->stopped_ago_ms <= plan->node_timeout_ms ||
           (plan->stopped_ago_ms != UINT64_MAX &&
            number_parse_u64(primary_info_field(info, "uptime_in_seconds"), &uptime_s) &&
            uptime_s <= plan->node_timeout_ms / SECOND_MS);
}

bool failback_run(struct replication *replication, struct bytes info) {
    struct failback_plan *plan = &replication->upstream->failback;
    if (plan->force_failover == NULL) return false;
    uint64_t now_ms = clock_monotonic_ms();
    enum status stand_in = plan->find_stand_in(plan->arg);
    uint64_t *asked_ms = &replication->upstream->failback_asked_ms;
    if (*asked_ms == 0) *asked_ms = now_ms;
    // The primary has answered INFO, so its bus will answer too, even if it counts as failed.
    if (stand_in == STATUS_AGAIN && now_ms - *asked_ms < plan->node_timeout_ms) return true;
    if (replication->upstream->failback_end_ms == 0 &&
        (stand_in == STATUS_OK || is_back_in_time(plan, info))) {
        log_warning("Taking the slots back, to serve the data of this node.");
        replication->upstream->failback_end_ms = now_ms + 2 * plan->failover_timeout_ms;
    }
    if (now_ms >= replication->upstream->failback_end_ms) {
        log_notice("The primary keeps its slots, and this node follows it.");
        *plan = (struct failback_plan){0};
        return false;
    }
    // The last attempt has to time out before the data is replaced.
    if (now_ms + plan->failover_timeout_ms < replication->upstream->failback_end_ms)
        plan->force_failover(plan->arg);
    return true;
}
