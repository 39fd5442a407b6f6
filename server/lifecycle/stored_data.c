#include "server/lifecycle/stored_data.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/aof/aof.h"
#include "server/aof/aof_recency.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/temp_file.h"
#include "server/base/turn.h"
#include "server/cluster/cluster.h"
#include "server/config/config.h"
#include "server/dispatch/control/control.h"
#include "server/dispatch/module.h"
#include "server/journal/journal.h"
#include "server/lifecycle/core/startup.h"
#include "server/lifecycle/lifecycle_internal.h"
#include "server/lifecycle/stop_record.h"
#include "server/replication/replication.h"
#include "server/snapshot/disk_room.h"
#include "server/snapshot/dump_origin.h"
#include "server/snapshot/file_claims.h"
#include "server/snapshot/origin_record.h"
#include "server/snapshot/snapshot.h"

struct stored_data {
    bool has_started; /* The files are loaded, and the record of the last stop is removed. */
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
    return access(aof->folder, F_OK) == 0 || (aof->is_on && access(aof->file_prefix, F_OK) == 0);
}

uint64_t stored_data_wait_ms(const struct command_modules *modules) {
    if (modules->stored_data == NULL || !has_files(&modules->settings)) return UINT64_MAX;
    return modules->settings.lifecycle->loading_wait_ms;
}

static void set_loading(struct command_modules *modules, bool is_loading) {
    dispatcher_set_admission(modules->dispatcher, ADMISSION_LOADING, is_loading);
    snapshot_set_loading(modules->snapshotter, is_loading);
}

static bool is_dump_shared(const struct command_modules *modules) {
    return file_claims_is_foreign(modules->snapshotter, modules->settings.snapshot->file_name);
}

/* Changes no file. */
static struct startup_facts gather_facts(const struct command_modules *modules) {
    const struct module_settings *settings = &modules->settings;
    const struct log_identity log = aof_identify(modules->aof);
    struct startup_facts facts = {
        .is_aof_on = settings->aof->is_on,
        .is_volatile = !settings->aof->is_on && replication_is_volatile(modules->replication),
        .is_cluster = modules->is_cluster,
        .will_follow = settings->replication->target.host[0] != '\0',
        .has_dump = access(settings->snapshot->file_name, F_OK) == 0,
        .is_dump_shared = is_dump_shared(modules),
        .is_log_shared = aof_is_owned_by_other(modules->aof),
        .origins = origin_record_read(modules->snapshotter, &log),
    };
    if (aof_was_cut(modules->aof)) facts.origins.log = STARTUP_ORIGIN_OTHER;
    facts.log = aof_read_facts(modules->aof, facts.origins.log);
    if (!facts.is_cluster) return facts;
    const struct stop_record_paths paths = record_paths(settings);
    facts.stop = stop_record_read(&paths);
    cluster_read_startup_facts(modules->cluster, &facts);
    return facts;
}

static void describe_refusal(const struct module_settings *settings, enum startup_refusal refusal,
                             struct start_error *error) {
    const char *dump = settings->snapshot->file_name;
    const char *log = settings->aof->folder;
    const char *dir = settings->lifecycle->directory;
    switch (refusal) {
    case STARTUP_SHARED_DUMP:
    case STARTUP_SHARED_LOG:
        snprintf(error->text, sizeof(error->text),
                 "The server does not start: another running server owns '%s' in '%s'. Stop that "
                 "server, or give this one its own 'dir' or '%s'.",
                 refusal == STARTUP_SHARED_DUMP ? dump : log, dir,
                 refusal == STARTUP_SHARED_DUMP ? "dbfilename" : "appenddirname");
        return;
    case STARTUP_UNUSED_DUMP:
        snprintf(error->text, sizeof(error->text),
                 "The server does not start: '%s' in '%s' was put in place, but 'appendonly yes' "
                 "loads '%s'. To restore the dump, move '%s' away or start with 'appendonly no'. "
                 "To keep the present data, move '%s' away.",
                 dump, dir, log, log, dump);
        return;
    case STARTUP_UNUSED_LOG:
        snprintf(error->text, sizeof(error->text),
                 "The server does not start: 'appendonly no' loads '%s', but '%s' in '%s' may "
                 "have later writes. To keep them, start with 'appendonly yes'. To start from "
                 "the dump, move '%s' away.",
                 dump, log, dir, log);
        return;
    case STARTUP_TOUCHED_DUMP:
        snprintf(error->text, sizeof(error->text),
                 "The server does not start: '%s' in '%s' may have been replaced by a copy of "
                 "itself, and replicas may have later writes. To restore the dump, run 'touch "
                 "%s'. To let a replica take over, move '%s' away.",
                 dump, dir, dump, dump);
        return;
    case STARTUP_ACCEPTED:
        UNREACHABLE();
    }
}

static void log_choice(const struct module_settings *settings, const struct startup_facts *facts,
                       const struct startup_choice *choice) {
    const char *dump = settings->snapshot->file_name;
    bool is_dump = choice->source == STARTUP_FROM_DUMP;
    log_notice("The source of the data is the %s, because %s",
               is_dump ? "dump file" : "append-only file", choice->reason);
    if (is_dump && facts->has_dump && facts->is_dump_shared)
        log_warning("'%s' is not loaded, because another running server owns it", dump);
    else if (!is_dump && !facts->is_aof_on)
        log_warning("The append-only file is loaded once more, but receives no writes. To keep it "
                    "on, set 'appendonly yes'. To start from '%s' instead, move '%s' away.",
                    dump, settings->aof->folder);
    else if (!is_dump && facts->origins.dump != STARTUP_ORIGIN_OWN &&
             (choice->is_dump_foreign || facts->origins.dump == STARTUP_ORIGIN_TOUCHED))
        log_warning("'%s' may have been put in place, but is not loaded. To restore it, stop the "
                    "server, move '%s' away, and copy the dump again.",
                    dump, settings->aof->folder);
}

/* False: there is a file, and it is damaged. */
static bool load_dump(struct command_modules *modules, struct startup_load *out,
                      struct snapshot_replication *out_history, bool will_follow) {
    const char *name = modules->settings.snapshot->file_name;
    struct snapshot_loaded loaded;
    struct snapshot_data fresh;
    snapshot_data_init(modules->snapshotter, &fresh);
    enum status status = snapshot_load_file(modules->snapshotter, &fresh, !will_follow, &loaded);
    *out = (struct startup_load){.source = STARTUP_FROM_DUMP, .has_file = status == STATUS_OK};
    if (status != STATUS_OK) {
        snapshot_data_deinit(&fresh);
        if (status == STATUS_NOT_FOUND) return true;
        log_warning("Fatal error loading the DB, check the file '%s' in '%s': %s. The server does "
                    "not start, so that nothing is overwritten.",
                    name, modules->settings.lifecycle->directory, loaded.error);
        return false;
    }
    // A killed process, or an operator's copy, may have left it in the page cache.
    if (!disk_sync_name(AT_FDCWD, name) || !disk_sync_folder_of(name))
        log_warning("Can't fsync '%s': %s", name, strerror(errno));
    const struct snapshot_replication *history = &loaded.replication;
    out->position.term_id = history->term_id;
    out->position.offset = history->term_id != 0 ? history->term_offset
                           : history->is_known   ? history->offset
                                                 : 0;
    *out_history = *history;
    WITH_WORLD_STOPPED (modules->dispatcher, NULL)
        snapshot_data_adopt(modules->snapshotter, &fresh);
    return true;
}

/* A failed fsync is added to the facts. */
static bool load_log(struct command_modules *modules, struct startup_load *out,
                     struct startup_log *facts) {
    if (facts->files == STARTUP_LOG_UNREADABLE || !aof_load(modules->aof, modules->node_worker)) {
        if (!modules->settings.aof->is_on)
            log_warning("To start from the older dump file instead, move '%s' away.",
                        modules->settings.aof->folder);
        return false;
    }
    // Later writes must not become durable before those that were loaded.
    if (!facts->has_failed_sync) facts->has_failed_sync = !aof_sync_loaded(modules->aof);
    *out = aof_loaded(modules->aof);
    WITH_WORLD_STOPPED (modules->dispatcher, NULL)
        dispatcher_reset_stats(modules->dispatcher); // Loading does not count.
    return true;
}

enum outcome { OUTCOME_DONE, OUTCOME_UNSAVED, OUTCOME_FAILED };

static enum outcome carry_out(struct command_modules *modules, const struct loaded_data *data) {
    if (data->action_reason != NULL) log_notice("%s", data->action_reason);
    if (data->action == STARTUP_REWRITE || data->action == STARTUP_REWRITE_AS_DUMP) {
        if (!aof_start_waiting(modules->aof, data->action == STARTUP_REWRITE_AS_DUMP))
            return OUTCOME_FAILED;
        return aof_is_beginning(modules->aof) ? OUTCOME_UNSAVED : OUTCOME_DONE;
    }
    enum outcome outcome = OUTCOME_DONE;
    WITH_WORLD_STOPPED (modules->dispatcher, NULL) {
        if (data->action == STARTUP_SAVE_DUMP &&
            snapshot_save_now(modules->snapshotter) != STATUS_OK)
            outcome = OUTCOME_UNSAVED;
        if (data->action == STARTUP_REMOVE_DUMP)
            disk_clean_up(AT_FDCWD, modules->settings.snapshot->file_name);
        if (data->action == STARTUP_APPEND && !aof_start(modules->aof)) outcome = OUTCOME_FAILED;
    }
    return outcome;
}

static void guard_dump(struct command_modules *modules, bool is_foreign) {
    uint64_t digest = is_foreign ? 0 : file_digest(AT_FDCWD, modules->settings.snapshot->file_name);
    snapshot_guard_dump(modules->snapshotter, digest, replication_keep_dump, modules->replication);
    snapshot_set_room_maker(modules->snapshotter,
                            (struct room_maker){replication_free_space, modules->replication});
}

/* A server without files gets no record, except in a cluster, where only a record reveals a restore. */
static void note_start(struct command_modules *modules, const struct startup_facts *facts,
                       bool is_restored) {
    bool has_files = facts->has_dump || facts->log.files == STARTUP_LOG_PRESENT;
    if (!facts->is_aof_on && (facts->is_dump_shared || !(has_files || facts->is_cluster))) return;
    origin_record_note_start(modules->snapshotter,
                             &(struct origin_start){.log = aof_identify(modules->aof),
                                                    .is_log_configured = facts->is_aof_on,
                                                    .is_restored = is_restored,
                                                    .offset = journal_offset(modules->journal)});
}

static bool load_files(struct command_modules *modules, struct start_error *error) {
    snprintf(error->text, sizeof(error->text), "The data could not be loaded");
    struct startup_facts facts = gather_facts(modules);
    const struct startup_choice choice = startup_choose(&facts);
    if (choice.refusal != STARTUP_ACCEPTED) {
        describe_refusal(&modules->settings, choice.refusal, error);
        return false;
    }
    guard_dump(modules, choice.is_dump_foreign);
    log_choice(&modules->settings, &facts, &choice);

    struct startup_load load = {.source = STARTUP_FROM_DUMP};
    struct snapshot_replication dump_history = {0};
    if (choice.source == STARTUP_FROM_LOG
            ? !load_log(modules, &load, &facts.log)
            : !facts.is_dump_shared && !load_dump(modules, &load, &dump_history, facts.will_follow))
        return false;
    aof_recency_start(modules->aof, &facts.log, &choice);

    struct loaded_data data = startup_conclude(&facts, &load);
    if (data.kind == BUS_LOADED_RESTORED)
        log_warning("The data files were replaced: %s.",
                    data.will_follow ? "they may be overwritten, since this node handed its slots "
                                       "over to a replica when it stopped"
                                     : "they take the place of the replicas' data");
    else if (data.is_restored)
        log_notice("The data files were put in place: they win over the data of any replica.");
    else if (data.may_be_backup && data.will_follow && facts.origins.dump != STARTUP_ORIGIN_UNKNOWN)
        log_warning("The data files were put in place, but this server is a replica, so its "
                    "primary's data replaces them. To restore them, put them on the primary.");
    WITH_WORLD_STOPPED (modules->dispatcher, NULL) {
        if (facts.is_cluster) cluster_take_loaded(modules->cluster, &data);
        replication_take_loaded(modules->replication, &data, &dump_history);
    }
    note_start(modules, &facts, data.is_restored);
    if (facts.log.files == STARTUP_LOG_PRESENT) aof_forget_cut(modules->aof);
    enum outcome outcome = carry_out(modules, &data);
    // Its files now have a position ahead of the replicas, which later starts compare.
    if (data.kind == BUS_LOADED_RESTORED && outcome == OUTCOME_DONE)
        note_start(modules, &facts, false);
    return outcome != OUTCOME_FAILED;
}

static bool start(struct command_modules *modules, struct start_error *error) {
    const struct stop_record_paths paths = record_paths(&modules->settings);
    // If it stayed, the start after a crash would take this process's files for restored ones.
    if (modules->is_cluster && !stop_record_remove(&paths)) {
        snprintf(error->text, sizeof(error->text), "Can't remove %s.stopped: %s", paths.nodes_conf,
                 strerror(errno));
        return false;
    }
    modules->stored_data->has_started = true;
    set_loading(modules, false);
    temp_file_remove_abandoned(); // Only now: after a failed load they might help a repair.
    return true;
}

/* -- life -- */

/* A cache owns a dump only once it has written one. Neither a cache nor a replica takes one over from
 * another server, which could then not restart. */
static void claim_files(const struct command_modules *modules) {
    const char *dump = modules->settings.snapshot->file_name;
    bool is_aof_on = modules->settings.aof->is_on;
    file_claims_reset(modules->snapshotter);
    if (is_aof_on) aof_claim(modules->aof);
    bool is_cache = !is_aof_on && !snapshot_wants_save(modules->snapshotter);
    bool is_replica = modules->settings.replication->target.host[0] != '\0';
    bool is_shared = is_dump_shared(modules);
    file_claims_set_dump_use(modules->snapshotter, is_cache                  ? DUMP_USE_OPTIONAL
                                                   : is_replica && is_shared ? DUMP_USE_SHARED
                                                                             : DUMP_USE_OWNED);
    if (!is_cache) file_claims_add_dump(modules->snapshotter, dump);
    if (is_shared)
        log_warning("WARNING: Another running server also uses '%s' in '%s'. They may overwrite "
                    "each other's data. Give each server its own 'dir'.",
                    dump, modules->settings.lifecycle->directory);
}

static void follow(struct command_modules *modules, const struct config_change *change) {
    if (change == NULL || modules->stored_data == NULL) return;
    if (config_change_has(change, "dbfilename")) origin_record_follow_name(modules->snapshotter);
    if (config_change_has(change, "dir") || config_change_has(change, "dbfilename") ||
        config_change_has(change, "appendonly") || config_change_has(change, "save"))
        claim_files(modules);
}

static bool create(struct command_modules *modules, struct start_error *error) {
    (void)error;
    modules->stored_data = mem_alloc_zero(sizeof(*modules->stored_data));
    origin_record_follow_name(modules->snapshotter);
    claim_files(modules);
    set_loading(modules, true);
    return true;
}

static void stop(struct command_modules *modules) {
    struct stored_data *stored = modules->stored_data;
    if (stored == NULL || !stored->has_started) return;
    struct snapshot_replication end = {0};
    WITH_WORLD_STOPPED (modules->dispatcher, NULL) {
        replication_read_history(modules->replication, &end);
        stored->this_stop.is_aof_replaced = aof_is_replaced(modules->aof);
    }
    if (!modules->is_cluster) return;
    struct shutdown_history history = modules->lifecycle->shutdown.history;
    history.awaits_successor = cluster_awaits_successor(modules->cluster);
    history.confirms_writes = history.had_slots && cluster_confirms_writes(modules->cluster);
    const struct shutdown_result result = shutdown_conclude(&history);
    log_notice("The stop of this node counts as %s, because %s",
               result.is_clean ? "clean" : "unclean", result.reason);
    struct stop_record *record = &stored->this_stop;
    record->term_id = end.term_id;
    record->offset = end.is_known ? end.offset : end.term_offset;
    record->had_no_slots = !history.had_slots;
    record->dump_digest = snapshot_own_dump(modules->snapshotter);
    record->is_clean = result.is_clean;
}

static void record_stop(struct command_modules *modules, const struct stop_record *stop) {
    if (modules->settings.aof->is_on || !is_dump_shared(modules)) {
        struct log_identity log = aof_identify(modules->aof);
        if (stop->is_aof_replaced) log.digest = ~log.digest; // No start then takes it for its own.
        origin_record_note_stop(modules->snapshotter, &log,
                                modules->lifecycle->shutdown.history.has_saved);
    }
    const struct stop_record_paths paths = record_paths(&modules->settings);
    if (modules->is_cluster && !stop_record_write(&paths, stop))
        log_warning("Can't write %s.stopped: %s. The next start will be as after a crash.",
                    paths.nodes_conf, strerror(errno));
}

/* The files change until all modules have stopped. */
static void destroy(struct command_modules *modules) {
    const struct stored_data *stored = modules->stored_data;
    if (stored != NULL && stored->has_started) record_stop(modules, &stored->this_stop);
    mem_free(modules->stored_data);
}

const struct module stored_data_module = {
    .name = "stored data",
    .create = create,
    .load = load_files,
    .start = start,
    .stop = stop,
    .destroy = destroy,
    .follow = follow,
};
