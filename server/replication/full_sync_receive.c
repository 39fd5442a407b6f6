/* A snapshot that comes in: from the link to a thread of its own, which loads it into a new data set.
 * Through the dump file by default, so that the old data stays until the new one has arrived whole;
 * straight from the link when the options say so. The old data is served during the load only with
 * swapdb, and only while both fit into memory (adr/0080).
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "server/aof/aof.h"
#include "server/base/background.h"
#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/fault_stack.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/temp_file.h"
#include "server/base/thread.h"
#include "server/dispatch/session/tracking.h"
#include "server/pubsub/pubsub.h"
#include "server/replication/replication_internal.h"
#include "server/waiting/watches.h"

enum {
    QUEUE_BYTES_MAX = 8 << 20,   /* Beyond it the link is not read until the loader catches up. */
    QUEUE_SHARES_OF_LIMIT = 128, /* Under a low memory limit the queue is shorter. */
    BOTH_SETS_PERCENT = 80,      /* Of the memory limit: what old and new data may take together. */
    /* Memory is checked before each read, and compressed bytes may grow a hundredfold. */
    READ_SHARES_OF_LIMIT = 8192,
    PURGE_SHARES_OF_LIMIT = 32, /* Beyond that, free pages are returned after so much growth. */
    FREEING_POLL_US = 2000,
    PURGE_TRIES = 100,
    UNPURGED_BYTES = 12 << 20, /* The allocator's own data stays. */
    HEADER_MAX_BYTES = 128,
    SYNC_EVERY_BYTES = 8 << 20, /* So that the last fsync is not the one that waits for all. */
    PROOF_TIMEOUT_MS = 5000,
    SENTINELS_WAIT_S = 10,
    LOST_DATA_BYTES_MAX = 16 << 20, /* A larger snapshot is no empty one. */
};

struct loader {
    struct loader *next;
    struct replication *replication;
    uint64_t generation;
    bool is_through_file;
    bool drops_old; /* The old data goes before the new is loaded. */
    bool is_same_history;
    bool guards_data;     /* See wait_for_sentinels. */
    bool is_waiting;      /* There, and until now nothing was given up. */
    bool is_doubtful;     /* The last synchronisation with this primary has failed, or its link. */
    uint64_t total_bytes; /* 0: the primary does not know. */
    uint64_t memory_limit;
    size_t queue_max;
    pthread_t thread;

    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct buffer queue; /* Arrived, not taken by the thread. */
    bool is_complete;    /* Everything has arrived. */
    bool is_aborted;
    bool is_link_paused;
    bool has_set_loading;
    bool removes_file; /* The snapshot is not to stay on the disk. */

    struct buffer taken; /* The thread's own, as everything below. */
    size_t taken_used;
    bool has_made_room;
    uint64_t resident_before; /* The process's memory at the start of the load. */
    uint64_t resident_max;    /* Above it the loader makes room. */
    struct snapshot_data fresh;
    struct snapshot_loaded loaded;
    enum status status;
    int folder; /* Where the dump file goes, and its name there: as they were at the beginning. */
    char *file_name;
    int file;
    bool has_ended;
};

/* -- the thread's side -- */

static struct link *snapshot_link(const struct primary_link *primary) {
    return primary->channel.protocol == CHANNEL_NONE ? primary->link : primary->channel.link;
}

static void resume_link(void *arg) {
    struct primary_link *primary = &((struct replication *)arg)->primary;
    if (atomic_load(&primary->state) == LINK_RECEIVING)
        link_pause_reading(snapshot_link(primary), false);
}

static enum status take_from_queue(void *state, uint8_t *out, size_t cap, size_t *out_len) {
    struct loader *loader = state;
    if (loader->taken_used == loader->taken.len) {
        pthread_mutex_lock(&loader->lock);
        while (loader->queue.len == 0 && !loader->is_complete && !loader->is_aborted)
            pthread_cond_wait(&loader->changed, &loader->lock);
        struct buffer empty = loader->taken;
        loader->taken = loader->queue;
        loader->queue = empty;
        buffer_clear(&loader->queue);
        loader->taken_used = 0;
        bool is_aborted = loader->is_aborted;
        if (loader->is_link_paused && !is_aborted) {
            loader->is_link_paused = false;
            loop_post(loader->replication->loop, resume_link, loader->replication);
        }
        pthread_mutex_unlock(&loader->lock);
        if (is_aborted) return STATUS_CLOSED;
    }
    size_t len = loader->taken.len - loader->taken_used;
    if (len > cap) len = cap;
    if (len > 0) memcpy(out, loader->taken.data + loader->taken_used, len);
    loader->taken_used += len;
    *out_len = len;
    return STATUS_OK;
}

static enum status take_from_file(void *state, uint8_t *out, size_t cap, size_t *out_len) {
    struct loader *loader = state;
    pthread_mutex_lock(&loader->lock);
    bool is_aborted = loader->is_aborted;
    pthread_mutex_unlock(&loader->lock);
    if (is_aborted) return STATUS_CLOSED;
    ssize_t got = 0;
    do {
        got = read(loader->file, out, cap);
    } while (got < 0 && errno == EINTR);
    if (got < 0) return STATUS_IO_ERROR;
    *out_len = (size_t)got;
    return STATUS_OK;
}

static bool make_room(struct loader *loader);

/* Where the loader reads: directly from the connection, or from the file with the received data. */
static enum status take_to_load(void *state, uint8_t *out, size_t cap, size_t *out_len) {
    struct loader *loader = state;
    if (!make_room(loader)) return STATUS_CLOSED;
    size_t step = loader->memory_limit / READ_SHARES_OF_LIMIT + 1;
    if (cap > step) cap = step;
    enum status status = loader->is_through_file ? take_from_file(loader, out, cap, out_len)
                                                 : take_from_queue(loader, out, cap, out_len);
    if (status == STATUS_OK)
        snapshot_note_loaded(loader->replication->made_of.modules->snapshotter, *out_len);
    return status;
}

/* Writes received data to the temporary file until it is complete. */
static enum status fill_file(struct loader *loader, const char *name) {
    enum { CHUNK_BYTES = 256 * 1024 };
    uint8_t *chunk = ledger_alloc(LEDGER_REPLICATION, CHUNK_BYTES);
    enum status status = STATUS_OK;
    size_t unsynced = 0;
    for (;;) {
        size_t len = 0;
        status = take_from_queue(loader, chunk, CHUNK_BYTES, &len);
        if (status != STATUS_OK || len == 0) break;
        unsynced += len;
        bool is_due = unsynced >= SYNC_EVERY_BYTES;
        if (!disk_write(loader->file, bytes_of(chunk, len), NULL) ||
            (is_due && !disk_sync_data(loader->file))) {
            log_warning("Write error while receiving the snapshot to '%s': %s", name,
                        strerror(errno));
            status = STATUS_IO_ERROR;
            break;
        }
        if (is_due) unsynced = 0;
    }
    ledger_free(LEDGER_REPLICATION, chunk);
    return status;
}

/* A damaged snapshot must not replace the old data or the old dump. Checking the whole file takes
 * time, so it is done only if there is a reason. */
static enum status examine(struct loader *loader) {
    const struct snapshot_source source = {take_from_file, loader};
    off_t size = lseek(loader->file, 0, SEEK_END);
    if (size < 0 || lseek(loader->file, 0, SEEK_SET) != 0) return STATUS_IO_ERROR;
    loader->guards_data = loader->guards_data && size <= LOST_DATA_BYTES_MAX;
    bool is_whole = loader->is_doubtful || loader->guards_data;
    enum status status = snapshot_examine(loader->replication->made_of.modules->snapshotter,
                                          &source, is_whole, &loader->loaded);
    if (status == STATUS_OK && lseek(loader->file, 0, SEEK_SET) != 0) status = STATUS_IO_ERROR;
    return status;
}

static uint64_t count_keys(const struct databases *databases) {
    uint64_t count = 0;
    for (unsigned db = databases_next(databases, 0); db < DATABASE_MAX;
         db = databases_next(databases, db + 1))
        count += databases_key_count(databases, db);
    return count;
}

/* A primary that has come back without its data, as a container without a volume does, would have
 * its replicas give up theirs, too. Sentinels notice that and have a replica take over, but not at
 * once. So where sentinels watch, the replica keeps what it has for a while: when it is told to
 * follow somebody else, or nobody, the snapshot is dropped. */
static enum status wait_for_sentinels(struct loader *loader) {
    uint64_t own_count = count_keys(loader->replication->made_of.databases);
    if (!loader->guards_data || loader->loaded.keys >= own_count / 2 + own_count % 2)
        return STATUS_OK;
    log_warning("The MASTER has come back with %llu keys, and I have %llu: before I give them up, "
                "sentinels have %d seconds to make a replica the primary",
                (unsigned long long)loader->loaded.keys, (unsigned long long)own_count,
                SENTINELS_WAIT_S);
    uint64_t end_us = clock_monotonic_us() + (uint64_t)SENTINELS_WAIT_S * 1000000;
    pthread_mutex_lock(&loader->lock);
    loader->is_waiting = true;
    while (!loader->is_aborted && thread_wait_until(&loader->changed, &loader->lock, end_us)) {
    }
    loader->is_waiting = false;
    bool is_aborted = loader->is_aborted;
    pthread_mutex_unlock(&loader->lock);
    return is_aborted ? STATUS_CLOSED : STATUS_OK;
}

/* That takes time, in which the synchronisation may be cancelled. */
static enum status save_own_writes(struct loader *loader) {
    lost_found_save(loader->replication);
    pthread_mutex_lock(&loader->lock);
    bool is_aborted = loader->is_aborted;
    pthread_mutex_unlock(&loader->lock);
    return is_aborted ? STATUS_CLOSED : STATUS_OK;
}

static enum status take_from_bytes(void *state, uint8_t *out, size_t cap, size_t *out_len) {
    struct bytes *rest = state;
    *out_len = rest->len < cap ? rest->len : cap;
    if (*out_len > 0) memcpy(out, rest->data, *out_len);
    *rest = bytes_from(*rest, *out_len);
    return STATUS_OK;
}

/* Counts the keys of a snapshot that is loaded without a file. One that does not fit into the queue
 * is no empty one. */
static enum status examine_queue(struct loader *loader) {
    pthread_mutex_lock(&loader->lock);
    while (!loader->is_complete && !loader->is_link_paused && !loader->is_aborted)
        pthread_cond_wait(&loader->changed, &loader->lock);
    loader->guards_data = loader->is_complete && !loader->is_aborted;
    struct bytes rest = buffer_view(&loader->queue); // A complete queue does not change.
    pthread_mutex_unlock(&loader->lock);
    if (!loader->guards_data) return STATUS_OK;
    const struct snapshot_source source = {take_from_bytes, &rest};
    return snapshot_examine(loader->replication->made_of.modules->snapshotter, &source, true,
                            &loader->loaded);
}

/* What comes before a load that reads from the connection. */
static enum status prepare_diskless_load(struct loader *loader) {
    enum status status = loader->guards_data ? examine_queue(loader) : STATUS_OK;
    if (status == STATUS_OK) status = wait_for_sentinels(loader);
    return status == STATUS_OK ? save_own_writes(loader) : status;
}

/* Receives into the dump file and opens it for reading. */
static enum status receive_to_file(struct loader *loader) {
    char temporary[TEMP_FILE_NAME_SIZE];
    loader->file = temp_file_create(loader->folder, temporary);
    enum status status = STATUS_IO_ERROR;
    if (loader->file < 0) {
        log_warning("Opening the temp file needed for MASTER <-> REPLICA synchronization: %s",
                    strerror(errno));
    } else {
        status = fill_file(loader, temporary);
    }
    if (status == STATUS_OK) status = examine(loader);
    if (status == STATUS_OK) status = wait_for_sentinels(loader);
    if (status == STATUS_OK) status = save_own_writes(loader);
    if (status == STATUS_OK &&
        (!disk_sync(loader->file) ||
         !disk_rename(loader->folder, temporary, loader->folder, loader->file_name) ||
         !disk_sync_folder(loader->folder) || lseek(loader->file, 0, SEEK_SET) != 0)) {
        log_warning("Failed trying to rename the temp DB into %s in MASTER <-> REPLICA "
                    "synchronization: %s",
                    loader->file_name, strerror(errno));
        status = STATUS_IO_ERROR;
    }
    struct stat received;
    if (status == STATUS_OK && fstat(loader->file, &received) == 0)
        loader->total_bytes = (uint64_t)received.st_size;
    if (status != STATUS_OK && loader->file >= 0) disk_clean_up(loader->folder, temporary);
    return status;
}

/* Everything is parked. Sessions that watch keys are told before the keys are deleted. */
static void replace_data(struct replication *replication, struct snapshot_data *fresh) {
    struct databases *databases = replication->made_of.databases;
    watches_touch_all(databases);
    tracking_flush(replication->made_of.modules->dispatcher);
    snapshot_data_adopt(replication->made_of.modules->snapshotter, fresh);
}

static void set_loading(struct replication *replication, uint32_t bit, bool is_loading) {
    dispatcher_set_admission(replication->made_of.modules->dispatcher, bit, is_loading);
    snapshot_set_loading(replication->made_of.modules->snapshotter, is_loading);
}

/* False: the bus has made this node a primary, because it has this data. */
static bool give_up_data(struct replication *replication) {
    pthread_mutex_lock(&replication->deciding);
    bool may = !replication->is_decided_primary;
    if (may) atomic_store(&replication->data_are_incomplete, true);
    pthread_mutex_unlock(&replication->deciding);
    return may;
}

/* From here on clients get LOADING. With `drops_old` the old data is deleted first, so that both
 * need not fit into memory. False: the load was cancelled meanwhile. */
static bool enter_loading(struct loader *loader, uint32_t bit) {
    struct replication *replication = loader->replication;
    exclusive_begin(replication->made_of.exclusive, NULL);
    pthread_mutex_lock(&loader->lock);
    bool is_wanted = !loader->is_aborted && loader->generation == replication->primary.generation &&
                     (!loader->drops_old || give_up_data(replication));
    if (is_wanted && loader->has_set_loading) {
        dispatcher_set_admission(replication->made_of.modules->dispatcher, bit, true);
    } else if (is_wanted) {
        set_loading(replication, bit, true);
        snapshot_expect_bytes(replication->made_of.modules->snapshotter, loader->total_bytes);
        loader->has_set_loading = true;
        loader->removes_file =
            loader->is_through_file && replication_removes_sync_files(replication);
    }
    pthread_mutex_unlock(&loader->lock);
    if (is_wanted && loader->drops_old) {
        log_notice("MASTER <-> REPLICA sync: Flushing old data");
        replicas_drop_all(replication, "the data set is replaced by the primary's");
        struct snapshot_data nothing;
        snapshot_data_init(replication->made_of.modules->snapshotter, &nothing);
        replace_data(replication, &nothing);
        replication_drop_history(replication); // This synchronisation may be cut.
        journal_set_offset(replication->journal,
                           journal_offset(replication->journal)); // Frees the backlog.
    }
    exclusive_end(replication->made_of.exclusive, NULL);
    return is_wanted;
}

/* False: the load was cancelled. */
static bool pause_briefly(struct loader *loader) {
    pthread_mutex_lock(&loader->lock);
    if (!loader->is_aborted)
        thread_wait_until(&loader->changed, &loader->lock, clock_monotonic_us() + FREEING_POLL_US);
    bool is_aborted = loader->is_aborted;
    pthread_mutex_unlock(&loader->lock);
    return !is_aborted;
}

static bool is_pass_running(const struct loader *loader) {
    return (dispatcher_admission(loader->replication->made_of.modules->dispatcher) &
            ADMISSION_PASS) != 0;
}

static bool has_free_pages(void) {
    struct mem_stats memory;
    mem_stats_read(&memory);
    return memory.resident_bytes > memory.active_bytes + memory.active_bytes / 16 + UNPURGED_BYTES;
}

/* Waits until deleted data is freed, unless a save holds it, and returns its pages to the kernel:
 * the allocator would not reuse them for this thread. False: the load was cancelled. */
static bool await_freeing(struct loader *loader) {
    const struct background *background = loader->replication->made_of.modules->background;
    // Later jobs are not waited for. One job may be between the two counts.
    uint64_t end = background_pending(background) + 1;
    end += background_done(background);
    while (background_pending(background) > 0 && background_done(background) < end) {
        if (!pause_briefly(loader)) return false;
    }
    // A purge skips an arena that the allocator's own thread is purging.
    mem_purge();
    for (int i = 0; i < PURGE_TRIES && has_free_pages(); i++) {
        if (!pause_briefly(loader)) return false;
        mem_purge();
    }
    return true;
}

/* Near the memory limit the old data must go before more is loaded. It may still be served (swapdb),
 * or be kept by a save that began before it was deleted. False: the load was cancelled. */
static bool make_room(struct loader *loader) {
    // Keys that are read may not be decoded yet, so the primary's own figure comes first.
    bool will_fit = loader->has_made_room ||
                    loader->resident_before + loader->loaded.used_memory <= loader->resident_max;
    if (will_fit && mem_resident_bytes() <= loader->resident_max) return true;
    loader->has_made_room = true;
    if (!loader->drops_old) {
        log_warning("The old and the new data don't both fit into the memory limit of %llu bytes: "
                    "deleting the old data now, in spite of repl-diskless-load",
                    (unsigned long long)loader->memory_limit);
        loader->drops_old = true;
        if (!enter_loading(loader, ADMISSION_LOADING)) return false;
    }
    while (is_pass_running(loader)) {
        if (!pause_briefly(loader)) return false;
    }
    if (!await_freeing(loader)) return false;
    uint64_t next = mem_resident_bytes() + loader->memory_limit / PURGE_SHARES_OF_LIMIT;
    if (next > loader->resident_max) loader->resident_max = next;
    return true;
}

static void on_loaded(void *arg);

/* Deletes the file by its name. This thread has it open, so nobody waits while its blocks are
 * freed. */
static void remove_file(struct loader *loader) {
    log_notice("Removing the RDB file obtained from the primary: this replica keeps nothing on "
               "its disk");
    disk_clean_up(loader->folder, loader->file_name);
}

static void *run(void *arg) {
    struct loader *loader = arg;
    struct replication *replication = loader->replication;
    pthread_setname_np(pthread_self(), "loader");
    mem_count_thread();
    fault_stack_use();
    // The old data belongs to the same history as the new data, so clients may read it meanwhile.
    uint32_t bit =
        !loader->drops_old && loader->is_same_history ? ADMISSION_ASYNC_LOADING : ADMISSION_LOADING;
    loader->status =
        loader->is_through_file ? receive_to_file(loader) : prepare_diskless_load(loader);
    if (loader->status == STATUS_OK && !enter_loading(loader, bit)) loader->status = STATUS_CLOSED;
    if (loader->status == STATUS_OK && !await_freeing(loader)) loader->status = STATUS_CLOSED;
    if (loader->status == STATUS_OK) {
        const struct snapshot_source source = {take_to_load, loader};
        loader->resident_before = mem_resident_bytes();
        loader->resident_max = loader->memory_limit / 100 * BOTH_SETS_PERCENT;
        log_notice("MASTER <-> REPLICA sync: Loading DB in memory");
        snapshot_data_init(replication->made_of.modules->snapshotter, &loader->fresh);
        loader->status = snapshot_load(replication->made_of.modules->snapshotter, &source,
                                       &loader->fresh, false, &loader->loaded);
    }
    buffer_deinit(&loader->taken);
    mem_purge(); // The load's buffers: the stream needs that memory next.
    if (loader->removes_file) remove_file(loader);
    if (loader->file >= 0) close(loader->file);
    __atomic_store_n(&loader->has_ended, true, __ATOMIC_RELEASE);
    loop_post(replication->loop, on_loaded, loader);
    return NULL;
}

/* -- worker 0's side -- */

static void loader_open_folder(struct loader *loader) {
    struct buffer name = {0};
    config_get_one(loader->replication->made_of.modules->config, "dbfilename", &name);
    loader->file_name = bytes_copy_text(buffer_view(&name));
    buffer_deinit(&name);
    loader->folder = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static void loader_close_folder(struct loader *loader) {
    if (loader->folder >= 0) close(loader->folder);
    mem_free(loader->file_name);
}

static void loader_free(struct loader *loader) {
    struct loader **link = &loader->replication->loaders;
    while (*link != loader)
        link = &(*link)->next;
    *link = loader->next;
    pthread_join(loader->thread, NULL);
    loader_close_folder(loader);
    snapshot_data_deinit(&loader->fresh);
    buffer_deinit(&loader->queue);
    buffer_deinit(&loader->taken);
    pthread_cond_destroy(&loader->changed);
    pthread_mutex_destroy(&loader->lock);
    mem_free(loader);
}

static void leave_loading(struct loader *loader) {
    pthread_mutex_lock(&loader->lock);
    if (loader->has_set_loading)
        set_loading(loader->replication, ADMISSION_LOADING | ADMISSION_ASYNC_LOADING, false);
    loader->has_set_loading = false;
    pthread_mutex_unlock(&loader->lock);
}

/* The new data takes its place, and with it the primary's history. */
static void put_in_place(struct loader *loader) {
    struct replication *replication = loader->replication;
    struct primary_link *primary = &replication->primary;
    // At once, so that the bus does not take the new offset for one of the old stream.
    atomic_fetch_add(&primary->stream_number, 1);
    replace_data(replication, &loader->fresh);
    atomic_store(&replication->data_are_incomplete, false);
    if (loader->is_through_file)
        snapshot_note_dump(replication->made_of.modules->snapshotter, loader->loaded.moves);
    replicas_drop_all(replication, "the data set was replaced by the primary's");
    memcpy(replication->id, primary->id, sizeof(replication->id));
    memset(replication->second_id, '0', REPLICATION_ID_LEN);
    replication->second_offset = -1;
    journal_set_offset(replication->journal, primary->offset);
    journal_open_backlog(replication->journal);
    int database = loader->loaded.replication.database;
    journal_set_database(replication->journal, database);
    primary_link_begin_stream(replication, database);
    aof_begin_anew(replication->made_of.modules->aof,
                   loader->is_through_file && !loader->removes_file);
    log_history_note(replication);
}

static void on_loaded(void *arg) {
    struct loader *loader = arg;
    struct replication *replication = loader->replication;
    struct primary_link *primary = &replication->primary;
    if (primary->loader != loader) { // Given up meanwhile.
        loader_free(loader);
        return;
    }
    bool is_stale = false;
    if (loader->status == STATUS_OK) {
        replication_begin_exclusive(replication);
        is_stale = loader->generation != primary->generation;
        if (!is_stale) put_in_place(loader);
        leave_loading(loader);
        replication_end_exclusive(replication);
    }
    primary->loader = NULL;
    leave_loading(loader);
    if (loader->status != STATUS_OK) {
        log_warning("Failed trying to load the MASTER synchronization DB: %s",
                    loader->loaded.error[0] != '\0' ? loader->loaded.error
                                                    : status_text(loader->status));
        primary_link_drop(replication, true);
        // What ended too early, or could not be written, may go well the next time.
        if (loader->status != STATUS_CLOSED && loader->status != STATUS_IO_ERROR)
            stream_errors_wait(replication);
    } else if (!is_stale) {
        log_notice("MASTER <-> REPLICA sync: Finished with success");
        primary_link_acknowledge(replication);
        catch_up_begin(replication);
    }
    loader_free(loader);
}

/* Sentinels listen here for each other. */
static bool is_watched(const struct replication *replication) {
    return pubsub_listener_count(replication->made_of.modules->pubsub, SUBSCRIPTION_CHANNEL,
                                 BYTES_LITERAL("__sentinel__:hello")) > 0;
}

static void start_loader(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    int mode = replication->options->diskless_load;
    struct loader *loader = mem_alloc_zero(sizeof(*loader));
    loader->replication = replication;
    loader->generation = primary->generation;
    loader->is_through_file =
        mode == DISKLESS_LOAD_DISABLED ||
        (mode == DISKLESS_LOAD_ON_EMPTY && !databases_are_empty(replication->made_of.databases));
    loader->drops_old = loader->is_through_file || mode == DISKLESS_LOAD_FLUSH;
    loader->is_same_history = strcmp(primary->id, replication->id) == 0;
    loader->is_doubtful = primary->errors.wait_ms != 0;
    loader->guards_data =
        atomic_load(&primary->was_up) && !loader->is_same_history && is_watched(replication);
    loader->total_bytes = primary->total_bytes;
    loader->memory_limit = replication_memory_limit(replication);
    loader->queue_max = loader->memory_limit / QUEUE_SHARES_OF_LIMIT;
    if (loader->queue_max > QUEUE_BYTES_MAX) loader->queue_max = QUEUE_BYTES_MAX;
    ledger_charge_buffer(LEDGER_REPLICATION, &loader->queue);
    ledger_charge_buffer(LEDGER_REPLICATION, &loader->taken);
    loader->file = -1;
    loader_open_folder(loader);
    pthread_mutex_init(&loader->lock, NULL);
    pthread_cond_init(&loader->changed, NULL);
    loader->next = replication->loaders;
    replication->loaders = loader;
    primary->loader = loader;
    if (primary->has_mark) {
        log_notice("MASTER <-> REPLICA sync: receiving streamed RDB from master with EOF to %s",
                   loader->is_through_file ? "disk" : "parser");
    } else {
        log_notice("MASTER <-> REPLICA sync: receiving %llu bytes from master to %s",
                   (unsigned long long)primary->total_bytes,
                   loader->is_through_file ? "disk" : "parser");
    }
    int error = pthread_create(&loader->thread, NULL, run, loader);
    if (error == 0) return;
    log_warning("Can't start a thread to load the snapshot: %s", strerror(error));
    replication->loaders = loader->next;
    primary->loader = NULL;
    loader_close_folder(loader);
    mem_free(loader);
    primary_link_drop(replication, true);
}

static void push(struct loader *loader, const uint8_t *data, size_t len) {
    if (len == 0) return;
    pthread_mutex_lock(&loader->lock);
    buffer_append(&loader->queue, data, len);
    if (loader->queue.len > loader->queue_max && !loader->is_link_paused) {
        loader->is_link_paused = true;
        link_pause_reading(snapshot_link(&loader->replication->primary), true);
    }
    pthread_cond_signal(&loader->changed);
    pthread_mutex_unlock(&loader->lock);
}

static void end_of_snapshot(struct replication *replication) {
    struct loader *loader = replication->primary.loader;
    primary_link_set_state(replication, LINK_LOADING);
    primary_channel_close(&replication->primary);
    primary_link_update_reading(&replication->primary);
    pthread_mutex_lock(&loader->lock);
    loader->is_complete = true;
    pthread_cond_signal(&loader->changed);
    pthread_mutex_unlock(&loader->lock);
}

/* Passes on all but the last 40 bytes: these may be the end mark. */
static void take_marked(struct replication *replication, struct bytes bytes) {
    struct primary_link *primary = &replication->primary;
    struct loader *loader = primary->loader;
    if (bytes.len >= REPLICATION_ID_LEN) {
        push(loader, primary->tail, primary->tail_len);
        push(loader, bytes.data, bytes.len - REPLICATION_ID_LEN);
        memcpy(primary->tail, bytes.data + bytes.len - REPLICATION_ID_LEN, REPLICATION_ID_LEN);
        primary->tail_len = REPLICATION_ID_LEN;
    } else {
        size_t sum = primary->tail_len + bytes.len;
        size_t over = sum > REPLICATION_ID_LEN ? sum - REPLICATION_ID_LEN : 0;
        push(loader, primary->tail, over);
        memmove(primary->tail, primary->tail + over, primary->tail_len - over);
        memcpy(primary->tail + primary->tail_len - over, bytes.data, bytes.len);
        primary->tail_len = sum - over;
    }
    if (primary->tail_len == REPLICATION_ID_LEN &&
        memcmp(primary->tail, primary->mark, REPLICATION_ID_LEN) == 0)
        end_of_snapshot(replication);
}

/* The line before the snapshot. False: the link was dropped. */
static bool take_header(struct replication *replication, struct bytes line) {
    struct primary_link *primary = &replication->primary;
    uint64_t total = 0;
    if (line.len == 0) return true; // A sign of life.
    if (line.data[0] == '-') {
        log_warning("MASTER aborted replication with an error: %.*s", (int)line.len,
                    (const char *)line.data);
    } else if (line.len == 5 + REPLICATION_ID_LEN && memcmp(line.data, "$EOF:", 5) == 0) {
        primary->has_header = primary->has_mark = true;
        memcpy(primary->mark, line.data + 5, REPLICATION_ID_LEN);
    } else if (line.data[0] == '$' && number_parse_u64(bytes_from(line, 1), &total) && total > 0) {
        primary->has_header = true;
        primary->total_bytes = total;
    } else {
        log_warning("Bad protocol from MASTER, the first byte is not '$' (we received '%.*s'), are "
                    "you sure the host and port are right?",
                    (int)(line.len < 64 ? line.len : 64), (const char *)line.data);
    }
    if (!primary->has_header) {
        primary_link_drop(replication, false);
        return false;
    }
    start_loader(replication);
    return primary->loader != NULL;
}

static size_t find_header(struct replication *replication, struct bytes bytes) {
    size_t used = 0;
    while (used < bytes.len && !replication->primary.has_header) {
        struct bytes rest = bytes_from(bytes, used);
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        if (end == NULL && rest.len <= HEADER_MAX_BYTES) break;
        size_t len = end == NULL ? HEADER_MAX_BYTES : (size_t)(end - rest.data);
        used += len + 1;
        if (len > 0 && rest.data[len - 1] == '\r') len--;
        if (!take_header(replication, bytes_of(rest.data, len))) return bytes.len;
    }
    return used;
}

void receive_begin(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    primary->has_header = primary->has_mark = false;
    primary->tail_len = 0;
    primary->total_bytes = primary->received_bytes = 0;
    primary->progress_ms = clock_monotonic_ms();
    primary_link_set_state(replication, LINK_RECEIVING);
}

static bool is_proven(const struct primary_link *primary) {
    return atomic_load(&primary->proven_ms) >= primary->connected_ms;
}

void receive_check_proof(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    if (is_proven(primary)) {
        atomic_store(&primary->awaits_proof_ms, 0);
        link_pause_reading(snapshot_link(primary), false);
        link_redeliver(snapshot_link(primary));
    } else if (clock_monotonic_ms() - primary->progress_ms > PROOF_TIMEOUT_MS) {
        log_warning("The node at %s:%u has not proved that it is my primary, or too few other "
                    "primaries know that I follow it: keeping my data",
                    replication->target.host, replication->target.port);
        primary_link_drop(replication, false);
    }
}

size_t receive_bytes(struct replication *replication, struct bytes bytes) {
    struct primary_link *primary = &replication->primary;
    if (!primary->has_header && !is_proven(primary)) {
        if (atomic_exchange(&primary->awaits_proof_ms, primary->connected_ms) == 0)
            primary->progress_ms = clock_monotonic_ms(); // The proof has its time from here on.
        link_pause_reading(snapshot_link(primary), true);
        return 0;
    }
    primary->progress_ms = clock_monotonic_ms();
    if (!primary->has_header) return find_header(replication, bytes);
    if (primary->has_mark) {
        primary->received_bytes += bytes.len;
        take_marked(replication, bytes);
        return bytes.len;
    }
    uint64_t left = primary->total_bytes - primary->received_bytes;
    size_t len = bytes.len < left ? bytes.len : (size_t)left;
    primary->received_bytes += len;
    push(primary->loader, bytes.data, len);
    if (primary->received_bytes == primary->total_bytes) end_of_snapshot(replication);
    return len;
}

void receive_abort(struct replication *replication) {
    struct loader *loader = replication->primary.loader;
    replication->primary.loader = NULL;
    atomic_store(&replication->primary.awaits_proof_ms, 0);
    if (loader == NULL) return;
    pthread_mutex_lock(&loader->lock);
    loader->is_aborted = true;
    pthread_cond_signal(&loader->changed);
    pthread_mutex_unlock(&loader->lock);
    leave_loading(loader);
}

bool receive_has_given_up_nothing(const struct replication *replication) {
    struct loader *loader = replication->primary.loader;
    if (loader == NULL) return false;
    pthread_mutex_lock(&loader->lock);
    bool is_waiting = loader->is_waiting;
    pthread_mutex_unlock(&loader->lock);
    return is_waiting;
}

void receive_deinit(struct replication *replication) {
    while (replication->loaders != NULL)
        loader_free(replication->loaders);
}
