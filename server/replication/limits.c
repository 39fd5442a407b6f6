/* Limits and rules that follow from the options of other modules. */
#include "server/aof/aof.h"
#include "server/base/ledger.h"
#include "server/replication/replication_internal.h"

bool replication_removes_sync_files(const struct replication *replication) {
    const struct command_modules *modules = replication->modules;
    return replication->options->removes_sync_files && !aof_is_on(modules->aof) &&
           !snapshot_wants_save(modules->snapshotter);
}

const struct output_limit *replication_output_limit(const struct replication *replication) {
    return &replication->modules->settings.network->output_limits[1];
}

uint64_t replication_memory_limit(const struct replication *replication) {
    uint64_t bytes = replication->modules->settings.types->memory.container_bytes;
    return bytes > 0 ? bytes : replication->machine_bytes;
}

uint64_t replicas_configured_lag_max(const struct replication *replication) {
    uint64_t max = replication_output_limit(replication)->hard_bytes;
    if (max == 0) max = UINT64_MAX;
    // Blocks that the backlog keeps anyway do not count.
    return max < replication->options->backlog_size ? replication->options->backlog_size : max;
}

uint64_t replicas_lag_max(const struct replication *replication) {
    uint64_t max = replicas_configured_lag_max(replication);
    // All replicas share the journal, so the slowest one decides its size.
    uint64_t bound = ledger_bound(LEDGER_REPLICATION);
    if (bound == 0) return max;
    uint64_t spooled = atomic_load(&replication->primary.catch_up.memory_bytes);
    bound -= spooled < bound / 2 ? spooled : bound / 2;
    return bound < max ? bound : max;
}
