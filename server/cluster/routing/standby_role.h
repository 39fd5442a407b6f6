/* Follows the cluster's standby epoch (docs/internals/spec/standby.md). */
#pragma once

#include "server/base/slot_set.h"
#include "server/dispatch/dispatch.h"

/* Changes only while the world is stopped. */
struct standby_state {
    uint64_t since_ms;          /* When this process became part of a standby, as a Unix time. */
    struct slot_set installing; /* Slots whose keys are being replaced in steps. */
    bool guards_slots;          /* Commands must check for incomplete slots: invariant 8. */
    const void *home;           /* For dispatcher_set_home. */
    struct stage *stages;       /* Of server/standby. */

    /* For the followers of this node. */
    bool has_routes;
    struct slot_set expected; /* Slots of this shard, and those whose keys are on their way here. */
    struct slot_set assigned; /* Slots that were assigned to this node without their keys. */
};

/* Call this after the routes have changed. Refuses or allows writes, and drops the positions of
 * slots whose keys are not all here. */
void standby_role_follow(struct cluster *cluster, struct dispatch_worker *worker, uint64_t epoch);
bool standby_is_installing(const struct cluster *cluster); /* On a command thread. NULL is fine. */
/* After a change of `installing` or `home`. */
void standby_role_update_guard(struct cluster *cluster);
