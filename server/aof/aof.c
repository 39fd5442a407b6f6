#include "server/aof/aof.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/aof/aof_internal.h"
#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/page_cache.h"
#include "server/base/storage_invariant.h"
#include "server/base/test_hooks.h"
#include "server/dispatch/control/control.h"
#include "server/journal/annotation.h"

bool aof_is_on(const struct aof *aof) {
    return aof_state_of(aof) != AOF_OFF;
}

/* A state without a base may follow itself, when that base is begun again. */
static const bool may_follow[AOF_ON + 1][AOF_ON + 1] = {
    [AOF_OFF] = {[AOF_AWAITING_BASE] = 1, [AOF_STARTING] = 1, [AOF_ON] = 1},
    [AOF_AWAITING_BASE] =
        {[AOF_OFF] = 1, [AOF_AWAITING_BASE] = 1, [AOF_REBUILDING] = 1, [AOF_ON] = 1},
    [AOF_STARTING] = {[AOF_STARTING] = 1, [AOF_REBUILDING] = 1, [AOF_ON] = 1},
    [AOF_REBUILDING] = {[AOF_OFF] = 1, [AOF_AWAITING_BASE] = 1, [AOF_REBUILDING] = 1, [AOF_ON] = 1},
    [AOF_ON] = {[AOF_OFF] = 1, [AOF_AWAITING_BASE] = 1, [AOF_REBUILDING] = 1},
};

void aof_set_state(struct aof *aof, enum aof_state state) {
    ASSERT_WORLD_STOPPED();
    ASSERT(may_follow[aof_state_of(aof)][state]);
    ASSERT(aof->writer.file < 0 || (state != AOF_OFF && state != AOF_AWAITING_BASE));
    STORAGE_INVARIANT(3, journal_is_logged(aof->journal) == (state != AOF_OFF));
    STORAGE_INVARIANT(4, state != AOF_ON ||
                             (aof->writer.file >= 0 && aof->listed.manifest.increments.count > 0));
    STORAGE_INVARIANT(5, state != AOF_ON ||
                             !aof_is_marked_outdated(aof, aof->listed.manifest.increment_sequence));
    pthread_mutex_lock(&aof->writer.lock); // The log's thread may be noting a failure.
    if (!aof_lacks_base(aof)) atomic_store(&aof->rewrites.progress_ms, clock_monotonic_ms());
    atomic_store(&aof->state, state);
    pthread_mutex_unlock(&aof->writer.lock);
    aof_apply_sync(aof);
}

void aof_note_failed_base(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    ASSERT(aof_lacks_base(aof));
    BRANCH_MARK(aof_first_base_fails);
    atomic_store(&aof->rewrites.is_scheduled, true);
    if (aof_state_of(aof) == AOF_STARTING) aof_set_state(aof, AOF_REBUILDING);
}

/* -- life -- */

struct aof *aof_create(struct command_modules *modules) {
    struct aof *aof = mem_alloc_zero(sizeof(*aof));
    aof->modules = modules;
    aof->options = modules->settings.aof;
    aof->databases = modules->databases;
    aof->snapshotter = modules->snapshotter;
    aof->journal = modules->journal;
    aof->dispatcher = modules->dispatcher;
    aof->network = modules->network;
    aof->folder.fd = aof->writer.file = -1;
    aof->rewrites.last_seconds = -1;
    aof->gate.limit = UINT64_MAX;
    aof->writer.baseless_era = UINT64_MAX - 1; // No log has this era.
    ledger_charge_buffer(LEDGER_AOF, &aof->writer.pending);
    mutex_init(&aof->listed.lock, LOCK_AOF_MANIFEST);
    mutex_init(&aof->writer.lock, LOCK_AOF_FILE);
    mutex_init(&aof->syncer.lock, LOCK_AOF_SYNC);
    mutex_init(&aof->folder.lock, LOCK_LEAF);
    mutex_init(&aof->gate.lock, LOCK_LEAF);
    mutex_init(&aof->thread.lock, LOCK_LEAF);
    pthread_cond_init(&aof->thread.wake, NULL);
    network_before_replies(aof->network, aof_before_replies, aof);
    aof_recency_watch(aof);
    return aof;
}

void aof_on_synced(struct aof *aof, void (*fn)(void *state), void *state) {
    aof->on_synced = fn;
    aof->on_synced_state = state;
}

void aof_stop(struct aof *aof) {
    if (aof == NULL) return;
    WITH_WORLD_STOPPED (aof->modules->dispatcher, NULL)
        aof_rewrite_cancel(aof);
    thread_group_wait(&aof->rewrites.threads);
    aof_end_thread(aof);
    bool is_synced = aof_is_on(aof) && aof_sync_now(aof);
    aof_await_requests(aof);
    if (is_synced) aof_close_durable_marks(aof);
}

void aof_destroy(struct aof *aof) {
    if (aof == NULL) return;
    if (aof->writer.file >= 0) close(aof->writer.file);
    if (aof->folder.fd >= 0) close(aof->folder.fd);
    aof_manifest_deinit(&aof->listed.manifest);
    buffer_deinit(&aof->writer.pending);
    pthread_cond_destroy(&aof->thread.wake);
    pthread_mutex_destroy(&aof->thread.lock);
    pthread_mutex_destroy(&aof->gate.lock);
    pthread_mutex_destroy(&aof->folder.lock);
    pthread_mutex_destroy(&aof->syncer.lock);
    pthread_mutex_destroy(&aof->writer.lock);
    pthread_mutex_destroy(&aof->listed.lock);
    mem_free(aof);
}

/* -- start -- */

static enum status write_first_base(void *state, struct bytes bytes) {
    return disk_write(*(int *)state, bytes, NULL) ? STATUS_OK : STATUS_IO_ERROR;
}

static enum status gather_first_base(void *state, struct bytes bytes) {
    buffer_append_bytes(state, bytes);
    return STATUS_OK;
}

/* The base consists of commands. There is next to no data at the start, so it may be built in
 * memory. */
static enum status convert_first_base(struct aof *aof, int *file) {
    struct buffer rdb = {0};
    struct aof_conversion *conversion = aof_conversion_create(
        (struct rdb_sink){write_first_base, file}, aof->options->has_timestamps);
    enum status status = snapshot_write_base(aof->snapshotter, gather_first_base, &rdb);
    if (status == STATUS_OK) status = aof_conversion_push(conversion, buffer_view(&rdb));
    aof_conversion_end(conversion, status);
    if (status == STATUS_OK) status = aof_conversion_run(conversion);
    aof_conversion_destroy(conversion);
    buffer_deinit(&rdb);
    return status;
}

/* Without any file, the log begins with a base of the current data. */
static enum status make_first_base(struct aof *aof, struct aof_manifest *manifest) {
    bool is_rdb = aof->options->has_rdb_base;
    const char *name = aof_manifest_begin_base(manifest, aof->options->file_prefix,
                                               is_rdb ? AOF_BASE_RDB : AOF_BASE_COMMANDS);
    int file = -1;
    log_notice("Creating AOF base file %s on server start", name);
    enum status status = aof_file_open(aof, name, true, &file);
    if (status != STATUS_OK) return status;
    status = is_rdb ? snapshot_write_base(aof->snapshotter, write_first_base, &file)
                    : convert_first_base(aof, &file);
    if (status == STATUS_OK && !disk_sync(file)) status = STATUS_IO_ERROR;
    if (status != STATUS_OK) log_warning("Can't write the AOF base file: %s", strerror(errno));
    page_cache_drop(file, PAGE_CACHE_WHOLE_FILE);
    close(file);
    uint64_t bytes = 0;
    if (status == STATUS_OK) status = aof_file_bytes(aof, name, &bytes);
    atomic_store(&aof->base_bytes, bytes);
    atomic_store(&aof->current_bytes, bytes);
    return status;
}

static enum status open_increment(struct aof *aof, struct aof_manifest *manifest) {
    const struct aof_file_list *increments = &manifest->increments;
    bool is_new = increments->count == 0;
    const char *name = is_new ? aof_manifest_add_increment(manifest, aof->options->file_prefix)
                              : increments->items[increments->count - 1].name;
    log_notice("%s AOF incr file %s on server start", is_new ? "Creating" : "Opening", name);
    struct aof_increment increment = {.file = -1};
    enum status status = aof_file_open(aof, name, is_new, &increment.file);
    if (status == STATUS_OK) status = aof_file_bytes(aof, name, &increment.bytes);
    if (status != STATUS_OK) return status;
    uint64_t loaded_bytes = increment.bytes;
    aof_open_durable_marks(&increment, &aof->loaded.mark, true);
    atomic_fetch_add(&aof->current_bytes, increment.bytes - loaded_bytes);
    aof_switch_file(aof, &increment, manifest->increment_sequence);
    return STATUS_OK;
}

bool aof_start(struct aof *aof) {
    ASSERT(aof_state_of(aof) == AOF_OFF && aof->rewrites.running == NULL);
    enum status status = aof_folder_open(aof, true);
    if (status != STATUS_OK) return false;
    if (aof_manifest_is_empty(&aof->listed.manifest)) aof_parent_sync(aof->folder.fd);
    status = aof_manifest_begin(aof);
    if (status != STATUS_OK) return false;
    struct aof_manifest fresh = aof_manifest_copy(&aof->listed.manifest);
    // An existing log is served from even when the disk is full.
    bool has_new_files = fresh.increments.count == 0;
    if (aof_manifest_is_empty(&fresh)) status = make_first_base(aof, &fresh);
    if (status == STATUS_OK) status = open_increment(aof, &fresh);
    // From now on the next start loads these files, however new the dump file may be.
    if (status == STATUS_OK) {
        aof_drop_first_increment(aof);
        aof_recency_open(aof, fresh.increment_sequence);
    }
    if (status == STATUS_OK && aof_is_marked_outdated(aof, fresh.increment_sequence)) {
        log_warning("Can't remove the file that marks the append-only file as outdated");
        status = STATUS_IO_ERROR;
    }
    if (status == STATUS_OK) status = aof_folder_sync(aof);
    if (status == STATUS_OK && has_new_files) status = aof_manifest_replace(aof, &fresh);
    aof_manifest_deinit(&fresh);
    if (status != STATUS_OK) return false;
    aof_drop_history(aof);
    aof_drop_temporary_base(aof);
    aof->writer.link_state = aof->loaded.link;
    journal_stamp_log(aof->journal, aof->options->has_timestamps);
    journal_open_log(aof->journal);
    if (aof->loaded.is_of_valkey)
        journal_annotate(aof->journal, AOF_WRITER_ANNOTATION, BYTES_LITERAL(""));
    const struct unsharded *unsharded = databases_unsharded(aof->databases);
    if (!unsharded_equal(unsharded, &aof->loaded.unsharded))
        journal_annotate(aof->journal, UNSHARDED_ANNOTATION,
                         bytes_of_text(unsharded_format(unsharded).text));
    aof_set_state(aof, AOF_ON);
    return aof_start_thread(aof);
}

/* -- switching on and off; the world is stopped -- */

static void close_log(struct aof *aof) {
    aof_rewrite_cancel(aof);
    aof_close_file(aof);
    aof->rewrites.base_needs &= ~(unsigned)AOF_BASE_COPIES_DUMP;
}

static void turn_off(struct aof *aof) {
    close_log(aof);
    journal_close_log(aof->journal);
    bool was_waiting = aof_lacks_base(aof);
    BRANCH_MARK_IF(aof_turned_off_without_base, was_waiting);
    aof_set_state(aof, AOF_OFF);
    // Else the rewrite that is running does it at its end.
    if (aof->rewrites.running == NULL) aof_drop_first_increment(aof);
    aof_recency_record(aof);
    if (was_waiting && aof->folder.fd >= 0) aof_request_folder_sync(aof);
}

/* The journal's log is open in each of these states, so that every write has a position to wait for.
 * Its bytes are dropped until a scan begins. False: no rewrite could be started or scheduled. */
static bool wait_for_base(struct aof *aof, enum aof_state state, const struct aof_dump *dump) {
    if (aof_state_of(aof) == AOF_OFF) journal_open_log(aof->journal);
    atomic_store(&aof->rewrites.not_before_ms,
                 0); // The delay after failed rewrites may be an hour.
    aof_set_state(aof, state);
    return aof_rewrite_start_first(aof, dump);
}

static bool turn_on(struct aof *aof) {
    if (!aof_start_thread(aof)) return false;
    if (wait_for_base(aof, AOF_AWAITING_BASE, NULL)) return true;
    BRANCH_MARK(aof_fails_to_turn_on);
    turn_off(aof);
    return false;
}

bool aof_start_waiting(struct aof *aof, bool is_as_dump) {
    if (!aof_start_thread(aof)) return false;
    WITH_WORLD_STOPPED (aof->modules->dispatcher, NULL) {
        journal_stamp_log(aof->journal, aof->options->has_timestamps);
        if (is_as_dump) aof->rewrites.base_needs |= AOF_BASE_COPIES_DUMP;
        if (!wait_for_base(aof, AOF_STARTING, NULL)) aof_note_failed_base(aof);
    }
    thread_group_wait(&aof->rewrites.threads);
    WITH_WORLD_STOPPED (aof->modules->dispatcher, NULL) {
        if (aof_state_of(aof) == AOF_STARTING) aof_note_failed_base(aof);
    }
    return true;
}

/* After a failed fsync: gives up the files, and refuses writes until there is a new base. Nothing is
 * listed after the damaged increment, so a start can still cut off its lost end. */
static void abandon_files(struct aof *aof) {
    BRANCH_MARK(aof_abandons_files);
    if (aof_state_of(aof) == AOF_ON) aof_flag_set(aof, AOF_FLAG_UNSYNCED, true);
    aof_rewrite_cancel(aof);
    aof_close_file(aof);
    aof_set_state(aof, AOF_REBUILDING);
    atomic_store(&aof->rewrites.is_scheduled, true);
}

void aof_begin_anew(struct aof *aof, const struct aof_dump *dump) {
    ASSERT_WORLD_STOPPED();
    if (aof_is_on(aof)) close_log(aof);
    // The old offsets belong to another history, also if the log is switched on later.
    atomic_store(&aof->progress.written_offset, 0);
    atomic_store(&aof->progress.synced_offset, 0);
    if (dump != NULL) aof_recency_adopt_dump(aof);
    if (!aof_is_on(aof) || wait_for_base(aof, AOF_AWAITING_BASE, dump)) return;
    BRANCH_MARK(aof_fails_to_begin_anew);
    aof_note_failed_base(aof);
    aof_note_overdue_base(aof);
}

void aof_note_role(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    aof_apply_sync(aof);
}

static bool apply_switch(struct aof *aof, struct config_change *change) {
    bool is_on = aof_is_on(aof);
    // While the data is loaded, the log is off although the option is on.
    if (!config_change_has(change, "appendonly") || aof->options->is_on == is_on) return true;
    if (is_on) {
        turn_off(aof);
        return true;
    }
    if (turn_on(aof)) return true;
    return config_change_refuse(change, "appendonly", "Unable to turn on AOF. Check server logs.");
}

bool aof_apply_options(void *context, struct config_change *change) {
    struct aof *aof = ((const struct command_modules *)context)->aof;
    journal_stamp_log(aof->journal, aof->options->has_timestamps);
    if (!apply_switch(aof, change)) return false;
    aof_apply_sync(aof);
    return true;
}

/* -- the end of the process -- */

bool aof_is_beginning(const struct aof *aof) {
    return aof_lacks_base(aof) || aof_has_failed(aof, AOF_FAILED_SYNC);
}

bool aof_prepare_end(struct aof *aof, bool is_forced) {
    ASSERT_PARKED();
    if (aof_state_of(aof) == AOF_OFF) return true;
    if (aof_lacks_base(aof)) {
        BRANCH_MARK(aof_lacks_base_at_shutdown);
        log_warning("Writing initial AOF, %s.", is_forced ? "exiting anyway" : "can't exit");
        return is_forced;
    }
    log_notice("Calling fsync() on the AOF file.");
    if (aof_sync_now(aof)) return true;
    BRANCH_MARK(aof_sync_fails_at_shutdown);
    log_warning("Acknowledged writes are not on disk yet, and writing them fails: %s. "
                "Free some space or repair the disk, or use SHUTDOWN FORCE.",
                is_forced ? "exiting anyway" : "can't exit");
    return is_forced;
}

/* -- rewrites that are due -- */

/* The growth in percent, if it calls for a rewrite; else 0. */
static uint64_t due_growth(const struct aof *aof) {
    const struct aof_options *options = aof->options;
    uint64_t base = atomic_load(&aof->base_bytes);
    uint64_t current = atomic_load(&aof->current_bytes);
    if (aof_state_of(aof) != AOF_ON || options->rewrite_percentage == 0 ||
        current <= options->rewrite_min_bytes)
        return 0;
    if (base == 0) base = 1;
    if (current < base) return 0;
    uint64_t growth = (uint64_t)((double)(current - base) * 100.0 / (double)base);
    return growth < options->rewrite_percentage ? 0 : growth;
}

static bool is_rewrite_needed(const struct aof *aof) {
    return atomic_load(&aof->rewrites.is_scheduled) || aof_has_failed(aof, AOF_FAILED_SYNC);
}

static bool is_rewrite_due(const struct aof *aof) {
    return !atomic_load(&aof->rewrites.is_running) &&
           (is_rewrite_needed(aof) || due_growth(aof) > 0);
}

/* Checks again: the job may have waited for a long command. */
static void begin_due_rewrite(void *arg) {
    struct aof *aof = arg;
    if (!is_rewrite_due(aof)) return;
    if (!is_rewrite_needed(aof))
        log_notice("Starting automatic rewriting of AOF on %llu%% growth",
                   (unsigned long long)due_growth(aof));
    if (aof_has_failed(aof, AOF_FAILED_SYNC)) abandon_files(aof);
    aof_rewrite_start(aof);
}

void aof_tick(struct aof *aof, uint64_t monotonic_ms) {
    enum { RETRY_MS = 1000 };
    if (aof_state_of(aof) == AOF_AWAITING_BASE && !atomic_load(&aof->gate.is_base_overdue) &&
        monotonic_ms > atomic_load(&aof->rewrites.progress_ms) + BASE_STALL_MS)
        aof_note_overdue_base(aof);
    if (monotonic_ms < atomic_load(&aof->rewrites.not_before_ms) || !is_rewrite_due(aof)) return;
    atomic_store(&aof->rewrites.not_before_ms, monotonic_ms + RETRY_MS);
    control_submit_world(aof->modules->node_worker, "due_rewrite", begin_due_rewrite, aof);
}
