/* Limits and rules that follow from the options of other modules. */
#include "server/aof/aof.h"
#include "server/base/ledger.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/base/sentinel_channel.h"
#include "server/dispatch/sizing.h"
#include "server/pubsub/pubsub.h"
#include "server/replication/replication_internal.h"

bool replication_is_volatile(const struct replication *replication) {
    const struct command_modules *modules = replication->modules;
    return !aof_is_on(modules->aof) && !snapshot_wants_save(modules->snapshotter);
}

bool replication_has_sentinels(const struct replication *replication) {
    return pubsub_listener_count(replication->modules->pubsub, SUBSCRIPTION_CHANNEL,
                                 BYTES_LITERAL(SENTINEL_HELLO_CHANNEL)) > 0;
}

bool replication_removes_sync_files(const struct replication *replication) {
    return replication->options->removes_sync_files && replication_is_volatile(replication);
}

bool replication_keeps_keys_off_disk(const struct replication *replication) {
    return replication_is_volatile(replication) &&
           !config_is_given(replication->modules->config, "lost-found-limit");
}

void replication_measure_server(struct replication *replication) {
    const struct command_modules *modules = replication->modules;
    atomic_store(&replication->size_for_backlog, sizing_server_bytes(modules, "repl-backlog-size"));
    atomic_store(&replication->size_for_output,
                 sizing_server_bytes(modules, "client-output-buffer-limit"));
    // It does not shrink with the data: the folder has to keep what was discarded.
    uint64_t bytes = sizing_server_bytes(modules, "lost-found-limit");
    if (bytes == 0 ? config_is_given(modules->config, "lost-found-limit")
                   : bytes > atomic_load(&replication->size_for_lost_found))
        atomic_store(&replication->size_for_lost_found, bytes);
}

uint64_t replication_lost_found_limit(const struct replication *replication) {
    enum { COPIES = 2 }; /* The first file of a series, and the last one. */
    uint64_t bytes = min_u64(atomic_load(&replication->size_for_lost_found), INT64_MAX / COPIES);
    return sizing_grow(replication->options->lost_found_limit, COPIES * bytes, 1);
}

uint64_t replication_backlog_size(const struct replication *replication) {
    enum { SHARE = 128 };
    return sizing_grow(replication->options->backlog_size,
                       atomic_load(&replication->size_for_backlog), SHARE);
}

struct output_limit replication_output_limit(const struct replication *replication) {
    enum { HARD_SHARE = 32, SOFT_SHARE = 128 };
    struct output_limit limit = replication->modules->settings.network->output_limits[1];
    uint64_t server_bytes = atomic_load(&replication->size_for_output);
    limit.hard_bytes = sizing_grow(limit.hard_bytes, server_bytes, HARD_SHARE);
    limit.soft_bytes = sizing_grow(limit.soft_bytes, server_bytes, SOFT_SHARE);
    return limit;
}

static void show_backlog_size(void *replication, void *field) {
    replication_measure_server(replication);
    *(uint64_t *)field = pressure_cap(SHARE_BACKLOG, replication_backlog_size(replication));
}

static void show_output_limits(void *replication, void *field) {
    replication_measure_server(replication);
    ((struct output_limit *)field)[1] = replication_output_limit(replication);
}

static void show_lost_found_limit(void *replication, void *field) {
    replication_measure_server(replication);
    *(uint64_t *)field = replication_keeps_keys_off_disk(replication)
                             ? 0
                             : replication_lost_found_limit(replication);
}

void replication_derive_defaults(struct replication *replication) {
    struct config *config = replication->modules->config;
    config_derive_default(config, "repl-backlog-size", show_backlog_size, replication);
    config_derive_default(config, "client-output-buffer-limit", show_output_limits, replication);
    config_derive_default(config, "lost-found-limit", show_lost_found_limit, replication);
}

uint64_t replication_memory_limit(const struct replication *replication) {
    uint64_t bytes = replication->modules->settings.types->memory.container_bytes;
    return bytes > 0 ? bytes : replication->machine_bytes;
}

uint64_t replicas_configured_lag_max(const struct replication *replication) {
    uint64_t max = replication_output_limit(replication).hard_bytes;
    if (max == 0) max = UINT64_MAX;
    // Blocks that the backlog keeps anyway do not count.
    uint64_t backlog = replication_backlog_size(replication);
    return max < backlog ? backlog : max;
}

uint64_t replicas_lag_max(const struct replication *replication) {
    uint64_t max = replicas_configured_lag_max(replication);
    // All replicas share the journal, so the slowest one decides its size.
    uint64_t bound = pressure_share(LEDGER_REPLICATION);
    if (bound == 0) return max;
    uint64_t spooled = atomic_load(&replication->primary.catch_up.memory_bytes);
    bound -= spooled < bound / 2 ? spooled : bound / 2;
    return bound < max ? bound : max;
}
