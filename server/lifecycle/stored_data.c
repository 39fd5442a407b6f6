#include "server/lifecycle/stored_data.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/aof/aof.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/temp_file.h"
#include "server/base/turn.h"
#include "server/cluster/cluster.h"
#include "server/config/config.h"
#include "server/dispatch/module.h"
#include "server/lifecycle/file_claims.h"
#include "server/lifecycle/lifecycle.h"
#include "server/lifecycle/stop_record.h"
#include "server/replication/replication.h"
#include "server/snapshot/dump_origin.h"
#include "server/snapshot/snapshot.h"

struct stored_data {
    struct stop_record last_stop;
    bool owes_record; /* The record of the last stop is removed. */
    bool is_restored;
    int claims; /* See file_claims.h; -1: none. */

    /* Of the shutdown that is under way. */
    bool was_primary; /* With slots, when it began. */
    bool has_handed_over;
    bool has_saved;
    struct stop_record this_stop;
};

static struct stop_record_paths record_paths(const struct module_settings *settings) {
    return (struct stop_record_paths){.nodes_conf = settings->cluster->config_file,
                                      .dump = settings->snapshot->file_name,
                                      .aof_folder = settings->aof->folder};
}

/* -- the start -- */

/* Whether loading may take its time. */
static bool has_files(const struct module_settings *settings) {
    const struct aof_options *aof = settings->aof;
    if (access(settings->snapshot->file_name, F_OK) == 0) return true;
    return aof->is_on && (access(aof->folder, F_OK) == 0 || access(aof->file_prefix, F_OK) == 0);
}

uint64_t stored_data_wait_ms(const struct command_modules *modules) {
    if (modules->stored_data == NULL || !has_files(&modules->settings)) return UINT64_MAX;
    return modules->settings.lifecycle->loading_wait_ms;
}

static void set_loading(struct command_modules *modules, bool is_loading) {
    dispatcher_set_admission(modules->dispatcher, ADMISSION_LOADING, is_loading);
    snapshot_set_loading(modules->snapshotter, is_loading);
}

static bool will_follow(const struct command_modules *modules) {
    return modules->is_cluster ? cluster_is_replica(modules->cluster)
                               : modules->settings.replication->target.host[0] != '\0';
}

static void note_origin(struct command_modules *modules, enum cluster_data loaded) {
    if (modules->cluster != NULL) cluster_note_loaded(modules->cluster, loaded);
}

static void note_dump_position(struct command_modules *modules,
                               const struct snapshot_replication *dump) {
    uint64_t offset = dump->term_id != 0 ? dump->term_offset : dump->is_known ? dump->offset : 0;
    if (modules->cluster != NULL)
        cluster_note_log_position(modules->cluster, dump->term_id, offset);
}

/* Everything is parked. The caller writes the files anew, so that later starts find the data's new
 * position in them. */
static void note_restored(struct command_modules *modules) {
    struct stored_data *stored = modules->stored_data;
    if (stored->last_stop.had_no_slots) {
        if (will_follow(modules)) cluster_note_backup(modules->cluster);
        return;
    }
    stored->is_restored = true;
    cluster_note_restored(modules->cluster, stored->last_stop.term_id, stored->last_stop.offset);
    if (will_follow(modules)) cluster_plan_failback(modules->cluster, stored->last_stop.age_ms);
    log_warning("The data files were replaced after a clean stop: %s.",
                will_follow(modules) ? "they may be overwritten, since this node handed its slots "
                                       "over to a replica at that stop"
                                     : "they take the place of the replicas' data");
}

/* Loads the last dump. False: there is a file, and it is damaged. */
static bool load_dump(struct command_modules *modules) {
    struct snapshotter *snapshotter = modules->snapshotter;
    const struct stop_record *last_stop = &modules->stored_data->last_stop;
    struct snapshot_loaded loaded;
    struct snapshot_data fresh;
    snapshot_data_init(snapshotter, &fresh);
    bool is_replica = will_follow(modules);
    enum status status = snapshot_load_file(snapshotter, &fresh, !is_replica, &loaded);
    if (status == STATUS_OK) {
        note_origin(modules, CLUSTER_DATA_SNAPSHOT);
        note_dump_position(modules, &loaded.replication);
        exclusive_begin(modules->exclusive, NULL);
        snapshot_data_adopt(snapshotter, &fresh);
        replication_restore(modules->replication, &loaded.replication, is_replica);
        bool has_aof = modules->settings.aof->is_on;
        // The node's own dump is no restore, even if the append-only folder is gone.
        if (last_stop->is_dump_replaced) {
            note_restored(modules);
            if (!has_aof && modules->stored_data->is_restored &&
                snapshot_save_now(snapshotter) != STATUS_OK)
                log_warning("Until a save succeeds, a restart may undo this restore.");
        } else if (last_stop->is_dump_of_sync && replication_is_volatile(modules->replication)) {
            disk_clean_up(AT_FDCWD, modules->settings.snapshot->file_name);
        }
        exclusive_end(modules->exclusive, NULL);
        return true;
    }
    snapshot_data_deinit(&fresh);
    if (status == STATUS_NOT_FOUND) {
        note_origin(modules, CLUSTER_DATA_NONE);
        return true;
    }
    log_warning("Fatal error loading the DB, check the file '%s' in '%s': %s. The server does not "
                "start, so that nothing is overwritten.",
                modules->settings.snapshot->file_name, modules->settings.lifecycle->directory,
                loaded.error);
    return false;
}

/* A copy of a dump may be as far behind the replicas as that dump was. */
static enum cluster_data origin_of_log(const struct aof *aof) {
    if (aof_is_empty(aof)) return CLUSTER_DATA_NONE;
    return aof_is_copy_of_dump(aof) ? CLUSTER_DATA_SNAPSHOT : CLUSTER_DATA_LOG;
}

static bool load_log(struct command_modules *modules) {
    bool is_loaded = aof_load(modules->aof, modules->node_worker);
    exclusive_begin(modules->exclusive, NULL);
    dispatcher_reset_stats(modules->dispatcher); // Loading does not count.
    note_origin(modules, origin_of_log(modules->aof));
    const struct aof_position end = aof_loaded_position(modules->aof);
    if (modules->cluster != NULL) {
        cluster_note_log_position(modules->cluster, end.term_id, end.offset);
        cluster_note_log_history(modules->cluster, aof_loaded_history(modules->aof).id,
                                 aof_loaded_end_offset(modules->aof));
    }
    replication_restore_from_log(modules->replication, will_follow(modules));
    const struct stored_data *stored = modules->stored_data;
    if (is_loaded && stored->last_stop.is_aof_replaced && !aof_is_empty(modules->aof))
        note_restored(modules);
    bool needs_rewrite = is_loaded && (stored->is_restored || aof_has_failed_sync(modules->aof) ||
                                       aof_has_skipped(modules->aof));
    if (is_loaded && !needs_rewrite) is_loaded = aof_start(modules->aof);
    exclusive_end(modules->exclusive, NULL);
    if (!needs_rewrite) return is_loaded;
    log_notice(stored->is_restored ? "Rewriting the restored append-only file"
               : aof_has_skipped(modules->aof)
                   ? "Rewriting the append-only file without the data of modules"
                   : "An fsync of the append-only file failed before this start: rewriting it");
    return aof_start_waiting(modules->aof, false);
}

/* With appendonly the dump file counts only while there is no complete append-only file. */
static bool load_files(struct command_modules *modules) {
    if (!modules->settings.aof->is_on) return load_dump(modules);
    if (!aof_is_outdated(modules->aof, modules->settings.snapshot->file_name))
        return load_log(modules);
    log_notice("There is no append-only file that has the data: loading the dump "
               "file, and starting the append-only file anew");
    return load_dump(modules) &&
           aof_start_waiting(modules->aof, !modules->stored_data->is_restored);
}

static bool load(struct command_modules *modules, struct start_error *error) {
    const struct stop_record_paths paths = record_paths(&modules->settings);
    struct stored_data *stored = modules->stored_data;
    if (modules->is_cluster) {
        stored->last_stop = stop_record_read(&paths);
        // With appendonly, a dump that was put back may not be loaded at all.
        bool is_foreign = stored->last_stop.is_dump_replaced && modules->settings.aof->is_on;
        snapshot_guard_dump(modules->snapshotter,
                            is_foreign ? 0 : file_digest(AT_FDCWD, paths.dump),
                            replication_keep_dump, modules->replication);
    }
    if (load_files(modules)) {
        const struct stop_record *last = &stored->last_stop;
        if (modules->is_cluster)
            cluster_note_last_stop(modules->cluster,
                                   last->is_clean && (!last->had_no_slots || will_follow(modules)));
        return true;
    }
    snprintf(error->text, sizeof(error->text), "The data could not be loaded");
    return false;
}

static bool start(struct command_modules *modules, struct start_error *error) {
    const struct stop_record_paths paths = record_paths(&modules->settings);
    // If it stayed, the start after a crash would take this process's files for restored ones.
    if (modules->is_cluster && !stop_record_remove(&paths)) {
        snprintf(error->text, sizeof(error->text), "Can't remove %s.stopped: %s", paths.nodes_conf,
                 strerror(errno));
        return false;
    }
    modules->stored_data->owes_record = modules->is_cluster;
    set_loading(modules, false);
    temp_file_remove_abandoned(); // Only now: after a failed load they might help a repair.
    return true;
}

/* -- the end: struct lifecycle_hooks -- */

static bool wants_save(void *state) {
    const struct command_modules *modules = state;
    return snapshot_wants_save(modules->snapshotter);
}

static bool save(void *state) {
    const struct command_modules *modules = state;
    modules->stored_data->has_saved = snapshot_save_now(modules->snapshotter) == STATUS_OK;
    return modules->stored_data->has_saved;
}

static bool end_log(void *state, bool is_forced) {
    const struct command_modules *modules = state;
    return aof_prepare_end(modules->aof, is_forced);
}

static bool log_is_beginning(void *state) {
    const struct command_modules *modules = state;
    return aof_is_beginning(modules->aof);
}

static bool is_needed(void *state) {
    const struct command_modules *modules = state;
    return modules->cluster != NULL && cluster_is_voting(modules->cluster);
}

static void ask_replicas(void *state) {
    const struct command_modules *modules = state;
    modules->stored_data->was_primary =
        is_needed(state) && !dispatcher_is_loading(modules->dispatcher);
    replication_prepare_end(modules->replication);
}

static bool replicas_caught_up(void *state) {
    const struct command_modules *modules = state;
    return replication_caught_up(modules->replication);
}

static bool owes_replies(void *state, uint64_t waited_ms) {
    const struct command_modules *modules = state;
    return modules->is_cluster && waited_ms < REPLICATION_DRAIN_MAX_MS &&
           replication_owes_replies(modules->replication);
}

static void report_replicas(void *state) {
    const struct command_modules *modules = state;
    replication_report_end(modules->replication);
}

static bool hand_over(void *state, bool is_by_signal) {
    const struct command_modules *modules = state;
    modules->stored_data->has_handed_over = cluster_hand_over(modules->cluster, is_by_signal);
    return modules->stored_data->has_handed_over;
}

static void set_stopping(void *state, bool is_stopping) {
    const struct command_modules *modules = state;
    if (modules->cluster != NULL) cluster_set_stopping(modules->cluster, is_stopping);
}

/* -- life -- */

static void claim_file(const struct command_modules *modules, const char *name) {
    if (file_claims_add(modules->stored_data->claims, name)) return;
    log_warning("WARNING: Another running server also uses '%s' in '%s'. They will overwrite and "
                "load each other's data. Give each server its own 'dir'.",
                name, modules->settings.lifecycle->directory);
}

static void claim_files(const struct command_modules *modules) {
    if (modules->stored_data->claims >= 0) close(modules->stored_data->claims);
    modules->stored_data->claims = file_claims_open();
    claim_file(modules, modules->settings.snapshot->file_name);
    const struct aof_options *aof = modules->settings.aof;
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/%s", aof->folder, aof->file_prefix);
    if (aof->is_on) claim_file(modules, path);
}

static void follow(struct command_modules *modules, const struct config_change *change) {
    if (change == NULL || modules->stored_data == NULL) return;
    if (config_change_has(change, "dir") || config_change_has(change, "dbfilename") ||
        config_change_has(change, "appendonly"))
        claim_files(modules);
}

static bool create(struct command_modules *modules, struct start_error *error) {
    (void)error;
    modules->stored_data = mem_alloc_zero(sizeof(*modules->stored_data));
    modules->stored_data->claims = -1;
    claim_files(modules);
    set_loading(modules, true);
    lifecycle_set_hooks(modules->lifecycle, &(struct lifecycle_hooks){
                                                .state = modules,
                                                .wants_save = wants_save,
                                                .save = save,
                                                .end_log = end_log,
                                                .log_is_beginning = log_is_beginning,
                                                .ask_replicas = ask_replicas,
                                                .replicas_caught_up = replicas_caught_up,
                                                .owes_replies = owes_replies,
                                                .report_replicas = report_replicas,
                                                .is_needed = is_needed,
                                                .hand_over = hand_over,
                                                .set_stopping = set_stopping,
                                            });
    return true;
}

static void stop(struct command_modules *modules) {
    struct stored_data *stored = modules->stored_data;
    if (stored == NULL || !stored->owes_record) return;
    struct snapshot_replication end;
    exclusive_begin(modules->exclusive, NULL);
    replication_read_history(modules->replication, &end);
    bool is_aof_replaced = aof_is_replaced(modules->aof);
    // While the append-only file begins, a dump with a later time would be loaded in its place.
    bool may_mark = !stored->has_saved && !aof_is_beginning(modules->aof);
    exclusive_end(modules->exclusive, NULL);
    bool was_serving = stored->was_primary && !cluster_awaits_successor(modules->cluster);
    // The next start serves this dump only if an operator has put it back.
    if (was_serving && may_mark &&
        (stored->has_handed_over || cluster_confirms_writes(modules->cluster)))
        snapshot_mark_dump_outdated(modules->snapshotter);
    stored->this_stop = (struct stop_record){
        .term_id = end.term_id,
        .offset = end.is_known ? end.offset : end.term_offset,
        .had_no_slots = !stored->was_primary,
        .is_aof_replaced = is_aof_replaced,
        .dump_digest = snapshot_own_dump(modules->snapshotter),
        .is_clean =
            !stored->was_primary ||
            (was_serving && (stored->has_saved || !cluster_confirms_writes(modules->cluster))),
        .is_dump_final = was_serving && stored->has_saved,
    };
}

/* The files change until all modules have stopped. */
static void destroy(struct command_modules *modules) {
    const struct stored_data *stored = modules->stored_data;
    const struct stop_record_paths paths = record_paths(&modules->settings);
    if (stored != NULL && stored->owes_record && !stop_record_write(&paths, &stored->this_stop))
        log_warning("Can't write %s.stopped: %s. The next start will be as after a crash.",
                    paths.nodes_conf, strerror(errno));
    if (stored != NULL && stored->claims >= 0) close(stored->claims);
    mem_free(modules->stored_data);
}

const struct module stored_data_module = {
    .name = "stored data",
    .create = create,
    .load = load,
    .start = start,
    .stop = stop,
    .destroy = destroy,
    .follow = follow,
};
