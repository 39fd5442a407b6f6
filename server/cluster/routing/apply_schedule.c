/* Decides when the bus's decisions and the shared state are applied. The node's thread waits neither for
 * the disk nor for a long command (docs/internals/authority.md, invariant 3). */
#include "server/cluster/node.h"
#include "server/dispatch/execution/suspension.h"
#include "server/sharing/sharing.h"

/* After a partial stop that has not finished the work. Each attempt parks the workers. */
enum { RETRY_MS = 10 };

/* What can be done now. */
struct apply_plan {
    bool needs_world;  /* Some of the work waits for all long commands, */
    bool awaits_slots; /* or for those of some slots. */
    bool can_use_partial_stop;
};

/* The lock is held. */
static struct apply_plan make_plan(struct cluster *cluster) {
    struct apply_plan plan = {
        .needs_world = sharing_needs_world(cluster->sharing),
        .can_use_partial_stop = sharing_can_run_beside_long(cluster->sharing),
    };
    if (!cluster_can_apply(cluster)) return plan;
    if (cluster_apply_awaits_stream(cluster)) {
        plan.awaits_slots = true;
        return plan;
    }
    if (cluster_apply_needs_world(cluster)) {
        plan.needs_world = true;
    } else if (suspension_delays_slots(cluster->made_of.modules->dispatcher,
                                       &cluster->pending.changed_slots)) {
        plan.awaits_slots = true;
    } else {
        plan.can_use_partial_stop = true;
    }
    return plan;
}

/* Returns when to try again; 0: nothing remains that a timer could help with. */
static uint64_t attempt(struct cluster *cluster) {
    struct dispatch_worker *worker = cluster->made_of.node_worker;
    cluster_lock(cluster);
    const struct apply_plan plan = make_plan(cluster);
    cluster_unlock(cluster);
    if (!plan.needs_world || !dispatch_try_stop_world(worker)) {
        if (!plan.can_use_partial_stop)
            return plan.needs_world || plan.awaits_slots ? SUSPENSION_POLL_MS : 0;
        dispatch_stop_beside_long(worker);
    }
    bool is_partial = dispatcher_is_stop_partial(cluster->made_of.modules->dispatcher);
    bool is_applied = cluster_try_apply(cluster, worker);
    bool has_shared = sharing_run(cluster->sharing);
    dispatch_exclusive_end(worker);
    return is_partial && !(is_applied && has_shared) ? RETRY_MS : 0;
}

void cluster_apply_posted(void *arg) {
    struct cluster *cluster = arg;
    uint64_t retry_ms = attempt(cluster);
    if (retry_ms > 0) {
        if (cluster->apply_timer == NULL)
            cluster->apply_timer =
                loop_timer_create(cluster->made_of.node_loop, cluster_apply_posted, cluster);
        loop_timer_start(cluster->apply_timer, retry_ms, 0);
        return;
    }
    cluster_lock(cluster);
    cluster->pending.is_apply_posted = false;
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false); // Posts this function again if work has arrived meanwhile.
}
