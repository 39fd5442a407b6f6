/* Links of limited speed, and load that follows the role of primary.
 *
 * Load is not a fault. A loaded cluster must keep every acknowledged write, its roles and its in-sync
 * sets (clusterbus/README.md, invariants 15 to 17).
 */
#pragma once

#include "tests/sim/sim.h"

/* Every machine has such a link in each direction. A packet that finds the queue full is dropped, and
 * retransmitted. */
struct sim_link_speed {
    uint32_t bytes_per_ms; /* 0: no limit. */
    uint32_t queue_ms;
};

void sim_limit_links(struct sim *sim, struct sim_link_speed speed);

/* What the primary of a shard has to do, whichever node that is. */
struct sim_load {
    bool fills_output; /* Readers, a synchronisation, a backup or the source of a slot move. */
    bool fills_input;  /* Writers, or the target of a slot move. */
    /* The process is suspended for so long at a time, because it has used up its CPU quota. Without
     * a quota it can't see the cause, as when its clients keep the hypervisor busy. */
    uint32_t pause_ms;
    uint32_t cpu_quota_permille;
    uint32_t burst_ms, rest_ms; /* The load comes and goes; 0: it is steady. */
    uint32_t value_bytes;       /* The length of each write in the replication stream. */
};

/* Loads the first `shard_count` shards from now on; 0 ends the load. */
void sim_set_load(struct sim *sim, uint32_t shard_count, struct sim_load load);

/* Runs for so long. False if a shard fails over more often than allowed, or if a replica that makes progress leaves an
 * in-sync set before the first failover. A node timeout of silence voids the check. */
bool sim_check_load(struct sim *sim, uint64_t duration_ms, uint32_t failovers_max);
