#include "server/dispatch/module.h"
#include "server/dispatch/sizing.h"
#include "server/snapshot/snapshot.h"
#include "server/snapshot/snapshot_internal.h"

static void flushed(void *snapshotter) {
    snapshot_note_flushed(snapshotter);
}

static bool create(struct command_modules *modules, struct start_error *error) {
    (void)error;
    modules->snapshotter = snapshotter_create(&(struct snapshotter_create_options){
        .options = modules->settings.snapshot,
        .databases = modules->databases,
        .modules = modules,
        .exclusive = modules->exclusive,
        .types = modules->settings.types,
    });
    struct dispatch_hooks *hooks = dispatcher_hooks(modules->dispatcher);
    hooks->flushed = flushed;
    hooks->flushed_state = modules->snapshotter;
    return true;
}

static void tick(struct command_modules *modules, uint64_t monotonic_ms) {
    atomic_store(&modules->snapshotter->size_for_buffer,
                 sizing_server_bytes(modules, "snapshot-buffer-limit"));
    (void)monotonic_ms;
    snapshot_tick(modules->snapshotter);
}

static void stop(struct command_modules *modules) {
    if (modules->snapshotter != NULL) snapshotter_stop(modules->snapshotter);
}

static void destroy(struct command_modules *modules) {
    snapshotter_destroy(modules->snapshotter);
}

static const struct module_options options[] = {
    {
        .title = "Snapshots (RDB files)",
        .rows = snapshot_option_rows,
        .count = &snapshot_option_count,
        .settings = MODULE_SETTINGS(snapshot),
        .apply = snapshot_apply_options,
    },
    {.rows = NULL},
};

static const struct module_metrics metrics[] = {
    {snapshot_metrics, MODULE_STATE(snapshotter)},
    {.groups = NULL},
};

const struct module snapshot_module = {
    .name = "snapshot",
    .settings = MODULE_SETTINGS(snapshot),
    .settings_size = sizeof(struct snapshot_options),
    .options = options,
    .commands = (const struct command *const[]){snapshot_commands, NULL},
    .metrics = metrics,
    .create = create,
    .tick = tick,
    .stop = stop,
    .destroy = destroy,
};
