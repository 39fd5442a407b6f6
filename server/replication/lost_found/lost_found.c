/* Keeps data that only this server may have, before it is dropped.
 *
 * The source of a full synchronization may lack writes that this server has: it may be a successor that
 * never got them, or a primary that has restarted from older files. Before the data is replaced, the
 * commands after the point at which the histories part are written to a file in lost+found/, which any
 * client can load (docs/guides/durability.md). Where the backlog does not have these commands, as after a
 * restart, the file is a snapshot of all data.
 *
 * A node of a cluster also saves here what a change of the topology makes it drop (adr/0128).
 */
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "server/base/background.h"
#include "server/base/clock.h"
#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/lost_folder.h"
#include "server/base/mem.h"
#include "server/base/slot_set.h"
#include "server/base/temp_file.h"
#include "server/replication/lost_found/lost_found_internal.h"
#include "server/replication/lost_found/lost_writes.h"
#include "server/snapshot/dump_origin.h"

#define FOLDER "lost+found"
#define COMMANDS_SUFFIX ".aof"
#define SNAPSHOT_SUFFIX ".rdb"
#define PRECAUTION_SUFFIX "-precaution" SNAPSHOT_SUFFIX

enum {
    CHUNK_BYTES = 1 << 20,
    SERIES_PAUSE_MS = 60 * 60 * 1000,
    FREE_DUMPS = 2,       /* Old files are deleted to keep this much of the disk free. */
    FAILED_SYNCS_MAX = 3, /* After that, the synchronization goes on without a copy. */
};

/* -- the folder -- */

/* Where the files go. */
struct folder {
    int fd;
    const char *name;
    const char *temporary; /* The name of the file while it is written. */
    uint64_t limit_bytes;
    struct replication *replication;
    struct lost_series *series;
    struct received_file *received; /* NULL outside a synchronization. */
    struct room_maker room;
    uint64_t fresh_name; /* The CRC of the name of the file that was just written, or 0. */
    struct background *background; /* Syncs the file later; NULL: the caller waits for the disk. */
};

static bool is_ours(const char *name) {
    const char *suffix = strrchr(name, '.');
    return suffix != NULL &&
           (strcmp(suffix, COMMANDS_SUFFIX) == 0 || strcmp(suffix, SNAPSHOT_SUFFIX) == 0 ||
            strcmp(suffix, LOST_FOLDER_TAIL_SUFFIX) == 0);
}

static bool is_kept_log(const char *name) {
    return strstr(name, LOST_FOLDER_LOG_INFIX) != NULL;
}

static DIR *open_list(int folder, const char *name) {
    int file = openat(folder, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    DIR *list = file < 0 ? NULL : fdopendir(file);
    if (list == NULL && file >= 0) close(file);
    return list;
}

/* The bytes that deleting a kept append-only folder frees. With `removes`, deletes its files. */
static uint64_t visit_kept_log(int folder, const char *name, bool removes) {
    DIR *list = open_list(folder, name);
    if (list == NULL) return 0;
    uint64_t bytes = 0;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
        struct stat about;
        if (fstatat(dirfd(list), entry->d_name, &about, 0) != 0 || !S_ISREG(about.st_mode))
            continue;
        if (about.st_nlink == 1) bytes += (uint64_t)about.st_size;
        if (removes) disk_clean_up(dirfd(list), entry->d_name);
    }
    closedir(list);
    return bytes;
}

static bool remove_entry(int folder, const char *name) {
    if (!is_kept_log(name)) return disk_remove(folder, name);
    visit_kept_log(folder, name, true);
    return unlinkat(folder, name, AT_REMOVEDIR) == 0;
}

static uint64_t crc_of(const char *name) {
    return crc64(0, bytes_of_text(name));
}

static bool is_precaution(const char *name) {
    return strstr(name, PRECAUTION_SUFFIX) != NULL;
}

/* Files are deleted in this order, and the oldest of a rank first. */
enum rank { RANK_PRECAUTION, RANK_ORDINARY, RANK_PENDING, RANK_KEPT, RANK_COUNT };

static enum rank rank_of(const struct lost_series *series, const char *name, uint64_t kept_name) {
    uint64_t crc = crc_of(name);
    if (crc == kept_name) return RANK_KEPT;
    if (crc == atomic_load(&series->pending_snapshot) ||
        crc == atomic_load(&series->pending_commands))
        return RANK_PENDING;
    return is_precaution(name) ? RANK_PRECAUTION : RANK_ORDINARY;
}

struct listing {
    uint64_t bytes;
    uint64_t kept_bytes;
    enum rank first_rank;
    char first[LOST_FOLDER_NAME_MAX]; /* The next file to delete. Names begin with the time. */
    char pending_snapshot[LOST_FOLDER_NAME_MAX];
};

/* `kept_name` is the CRC of a name. With `full`, a file on a full disk, only those files count that
 * may be deleted for it and that would free space there. A kept append-only folder counts only then,
 * since it may be much larger than the data. */
static struct listing list_files(const struct folder *folder, uint64_t kept_name,
                                 const struct stat *full) {
    struct listing listing = {.first_rank = RANK_COUNT};
    DIR *list = open_list(folder->fd, ".");
    if (list == NULL) return listing;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
        const char *name = entry->d_name;
        struct stat about;
        if (!(is_kept_log(name) ? full != NULL : is_ours(name)) ||
            fstatat(folder->fd, name, &about, 0) != 0)
            continue;
        if (is_kept_log(name)) {
            about.st_size = (off_t)visit_kept_log(folder->fd, name, false);
            about.st_nlink = about.st_size > 0 ? 1 : 2;
        }
        if (crc_of(name) == atomic_load(&folder->series->pending_snapshot))
            snprintf(listing.pending_snapshot, LOST_FOLDER_NAME_MAX, "%s", name);
        if (full != NULL && (about.st_dev != full->st_dev || about.st_nlink > 1 ||
                             crc_of(name) == folder->fresh_name ||
                             rank_of(folder->series, name, 0) == RANK_PENDING))
            continue;
        enum rank rank = rank_of(folder->series, name, kept_name);
        listing.bytes += (uint64_t)about.st_size;
        if (rank == RANK_KEPT) listing.kept_bytes = (uint64_t)about.st_size;
        if (rank < listing.first_rank ||
            (rank == listing.first_rank && strcmp(name, listing.first) < 0)) {
            listing.first_rank = rank;
            snprintf(listing.first, LOST_FOLDER_NAME_MAX, "%s", name);
        }
    }
    closedir(list);
    return listing;
}

/* A primary that crashes again and again causes a series of files. The first one has the data from
 * before the first crash, so later ones must not evict it. A much larger file begins a new series,
 * and so does a file of similar size with known losses after a mere precaution. */
static bool continues_series(const struct lost_series *series, const char *name, uint64_t bytes) {
    uint64_t last_ms = atomic_load(&series->last_ms);
    uint64_t kept_bytes = atomic_load(&series->kept_bytes);
    if (atomic_load(&series->is_kept_precaution) && !is_precaution(name) && bytes >= kept_bytes / 2)
        return false;
    return last_ms != 0 && clock_monotonic_ms() < last_ms + SERIES_PAUSE_MS &&
           bytes / 2 <= kept_bytes;
}

/* Removes files until the limit has room for a new one. False with errno. */
static bool make_room(const struct folder *folder, const char *name, uint64_t bytes) {
    struct lost_series *series = folder->series;
    uint64_t kept_name =
        continues_series(series, name, bytes) ? atomic_load(&series->kept_name) : 0;
    struct listing listing = list_files(folder, kept_name, NULL);
    errno = EFBIG;
    if (listing.kept_bytes + bytes > folder->limit_bytes) return false;
    while (listing.bytes + bytes > folder->limit_bytes) {
        if (!disk_remove(folder->fd, listing.first)) return false;
        log_warning("Removed " FOLDER "/%s: the folder has reached lost-found-limit",
                    listing.first);
        listing = list_files(folder, kept_name, NULL);
    }
    if (listing.kept_bytes == 0) {
        atomic_store(&series->kept_name, crc_of(name));
        atomic_store(&series->kept_bytes, bytes);
        atomic_store(&series->is_kept_precaution, is_precaution(name));
    }
    atomic_store(&series->last_ms, clock_monotonic_ms());
    return true;
}

/* -- a full disk -- */

/* Deletes one file so that `file` can grow to `expected_bytes`, or to the size of the dump if that is 0. */
static bool delete_for_space(struct replication *replication, int file, uint64_t expected_bytes) {
    struct stat full;
    if (fstat(file, &full) != 0) return false;
    if (expected_bytes == 0)
        expected_bytes = snapshot_dump_bytes(replication->modules->snapshotter);
    struct folder folder = {.series = &replication->lost_series};
    folder.fd = lost_folder_open(false, &folder.name);
    if (folder.fd < 0) return false;
    const struct listing listing =
        list_files(&folder, atomic_load(&folder.series->kept_name), &full);
    // Something else has filled the disk if the write would fail even without these files.
    bool is_removed = listing.first_rank != RANK_COUNT &&
                      (uint64_t)full.st_size + listing.bytes >= expected_bytes &&
                      remove_entry(folder.fd, listing.first);
    if (is_removed) log_warning("Removed %s/%s: the disk is full", folder.name, listing.first);
    close(folder.fd);
    return is_removed;
}

bool replication_free_space(void *replication, int file) {
    return delete_for_space(replication, file, 0);
}

/* Deletes older files while the disk lacks room for the next saves. The new file `name` stays, and so does
 * the first one of its series, until the disk is full. */
static void keep_disk_free(struct folder *folder, const char *name) {
    struct stat fresh;
    folder->fresh_name = crc_of(name);
    if (fstatat(folder->fd, name, &fresh, 0) != 0) return;
    uint64_t wanted = FREE_DUMPS * snapshot_dump_bytes(folder->replication->modules->snapshotter);
    struct statvfs disk;
    while (fstatvfs(folder->fd, &disk) == 0 && (uint64_t)disk.f_bavail * disk.f_frsize < wanted) {
        const struct listing listing =
            list_files(folder, atomic_load(&folder->series->kept_name), &fresh);
        if (listing.first_rank > RANK_ORDINARY || !remove_entry(folder->fd, listing.first)) return;
        log_warning("Removed %s/%s: the disk is nearly full", folder->name, listing.first);
    }
}

static bool is_copy_given_up(const struct replication *replication) {
    return atomic_load(&replication->own_writes.failed_syncs) >= FAILED_SYNCS_MAX;
}

static bool has_pending_files(const struct lost_series *series) {
    return atomic_load(&series->pending_snapshot) != 0 ||
           atomic_load(&series->pending_commands) != 0;
}

static void forget_pending_files(struct lost_series *series) {
    atomic_store(&series->pending_snapshot, 0);
    atomic_store(&series->pending_commands, 0);
}

bool lost_found_free_space(struct replication *replication, int file, uint64_t expected_bytes) {
    if (delete_for_space(replication, file, expected_bytes)) return true;
    if (!has_pending_files(&replication->lost_series)) return false;
    if (!is_copy_given_up(replication)) {
        log_warning(
            "The disk has no room for the received snapshot beside the copy of this server's "
            "data in " FOLDER ". It deletes the copy after %u more attempts.",
            FAILED_SYNCS_MAX - atomic_fetch_add(&replication->own_writes.failed_syncs, 1));
        return false;
    }
    forget_pending_files(&replication->lost_series);
    return delete_for_space(replication, file, expected_bytes);
}

/* The received snapshot goes first, since the primary can send it again. */
static bool free_space_for_own_file(void *state, int file) {
    const struct folder *folder = state;
    struct received_file *received = folder->received;
    if (received == NULL || received->fd < 0 || received->is_dropped ||
        is_copy_given_up(folder->replication))
        return delete_for_space(folder->replication, file, 0);
    received->is_dropped = true;
    log_warning("The disk has no room for the received snapshot and a copy of this server's data. "
                "The server saves the copy, and then requests the snapshot again.");
    return disk_truncate(received->fd, 0);
}

/* -- the file -- */

struct extraction {
    struct lost_writes writes;
    struct buffer out;
    int file;
    const struct room_maker *room;
};

static bool flush(struct extraction *extraction) {
    struct bytes out = buffer_view(&extraction->out);
    if (out.len > 0 && !disk_room_write(extraction->room, extraction->file, out, NULL))
        return false;
    buffer_clear(&extraction->out);
    return true;
}

/* Copies the commands between the two offsets. The journal keeps them while they are read. */
static bool extract(struct replication *replication, const struct unsaved_data *own,
                    struct extraction *extraction) {
    uint64_t from = own->parting_offset;
    journal_find_unit(replication->journal, own->parting_offset, &from,
                      &extraction->writes.database);
    extraction->writes.skip_bytes = own->parting_offset - from;
    struct journal_reader *reader = journal_reader_open(replication->journal, from);
    if (reader == NULL) {
        errno = ENODATA;
        return false;
    }
    bool is_fine = true;
    while (is_fine && journal_reader_offset(reader) < own->end.offset) {
        struct bytes bytes = journal_reader_peek(reader);
        uint64_t left = own->end.offset - journal_reader_offset(reader);
        if (bytes.len > left) bytes.len = (size_t)left;
        if (bytes.len == 0) break;
        errno = EBADMSG;
        is_fine = lost_writes_take(&extraction->writes, bytes, &extraction->out) == STATUS_OK &&
                  (extraction->out.len < CHUNK_BYTES || flush(extraction));
        journal_reader_advance(reader, bytes.len);
    }
    journal_reader_close(reader);
    return is_fine && flush(extraction);
}

/* False with errno. */
static bool prepare_folder(struct replication *replication, struct folder *folder) {
    folder->limit_bytes = replication_lost_found_limit(replication);
    folder->replication = replication;
    folder->room = (struct room_maker){free_space_for_own_file, folder};
    folder->series = &replication->lost_series;
    errno = EFBIG;
    folder->fd = folder->limit_bytes == 0 ? -1 : lost_folder_open(true, &folder->name);
    return folder->fd >= 0;
}

struct short_id {
    char text[9];
};

static struct short_id short_id(const char *id) {
    struct short_id result;
    snprintf(result.text, sizeof(result.text), "%.8s", id);
    return result;
}

struct late_sync {
    int file, folder;
};

static void sync_late(void *arg) {
    struct late_sync *sync = arg;
    if (!disk_sync(sync->file) || !disk_sync_folder(sync->folder))
        log_warning("Can't sync a file in " FOLDER ": %s", strerror(errno));
    close(sync->file);
    close(sync->folder);
    mem_free(sync);
}

static void defer_sync(const struct folder *folder, int file) {
    struct late_sync *sync = mem_alloc(sizeof(*sync));
    *sync =
        (struct late_sync){fcntl(file, F_DUPFD_CLOEXEC, 0), fcntl(folder->fd, F_DUPFD_CLOEXEC, 0)};
    background_defer(folder->background, sync_late, sync);
}

/* Closes the temporary file, and gives it its name if `is_wanted`. Older files make room only now,
 * so that a failure does not cost them. False with errno. */
static bool finish_file(struct folder *folder, int file, bool is_wanted, const char *name) {
    struct stat about;
    bool is_late = folder->background != NULL;
    bool is_saved = is_wanted && (is_late || disk_sync(file)) && fstat(file, &about) == 0 &&
                    make_room(folder, name, (uint64_t)about.st_size) &&
                    disk_rename(folder->fd, folder->temporary, folder->fd, name) &&
                    (is_late || disk_sync_folder(folder->fd));
    int error = errno;
    if (is_saved && is_late) defer_sync(folder, file);
    close(file);
    if (is_saved)
        keep_disk_free(folder, name);
    else
        disk_clean_up(folder->fd, folder->temporary);
    errno = error;
    return is_saved;
}

/* False with errno, which is ENODATA if the backlog does not have them. */
static bool save_commands(struct replication *replication, const struct unsaved_data *own,
                          struct folder *folder) {
    errno = ENODATA;
    if (own->parting_offset == OFFSET_UNKNOWN) return false;
    struct extraction extraction = {.writes = {.database = NO_DATABASE}, .room = &folder->room};
    extraction.file = disk_open(folder->fd, folder->temporary, O_WRONLY | O_CREAT | O_TRUNC);
    if (extraction.file < 0) return false;
    char name[LOST_FOLDER_NAME_MAX];
    lost_folder_name_file(short_id(own->end.id).text, own->parting_offset, COMMANDS_SUFFIX, name);
    bool is_whole = extract(replication, own, &extraction);
    uint64_t commands = extraction.writes.commands;
    bool is_saved = finish_file(folder, extraction.file, is_whole && commands > 0, name);
    int error = errno;
    lost_writes_deinit(&extraction.writes);
    buffer_deinit(&extraction.out);
    errno = error;
    if (!is_saved) return is_whole && commands == 0;
    atomic_store(&folder->series->pending_commands, crc_of(name));
    atomic_fetch_add(&replication->stats.lost_commands, commands);
    atomic_fetch_add(&replication->stats.lost_files, 1);
    log_warning("This server had %llu commands that the new primary does not have. They are in "
                "%s/%s, and no longer in the data.",
                (unsigned long long)commands, folder->name, name);
    return true;
}

/* No command is known to be missing, and the primary's snapshot is nearly as large as `file`. */
static bool shows_no_loss(const struct unsaved_data *own, const struct folder *folder, int file) {
    struct stat about;
    return own->parting_offset == OFFSET_UNKNOWN && fstat(file, &about) == 0 &&
           folder->received->bytes >= (uint64_t)(about.st_size - about.st_size / 100);
}

/* False with errno. */
static bool save_snapshot(struct replication *replication, const struct unsaved_data *own,
                          struct folder *folder) {
    int file = disk_open(folder->fd, folder->temporary, O_WRONLY | O_CREAT | O_TRUNC);
    if (file < 0) return false;
    char name[LOST_FOLDER_NAME_MAX] = "";
    bool is_whole = lost_snapshot_write(replication, file, folder->limit_bytes, &folder->room);
    if (is_whole)
        lost_folder_name_file(
            short_id(own->end.id).text, own->end.offset,
            shows_no_loss(own, folder, file) ? PRECAUTION_SUFFIX : SNAPSHOT_SUFFIX, name);
    if (!finish_file(folder, file, is_whole, name)) return false;
    atomic_store(&folder->series->pending_snapshot, crc_of(name));
    atomic_fetch_add(&replication->stats.lost_snapshots, 1);
    atomic_fetch_add(&replication->stats.lost_files, 1);
    log_warning("This server may have writes that the new primary does not have, and can't tell "
                "which. All of its old data is in %s/%s.",
                folder->name, name);
    return true;
}

/* Whether an earlier attempt at the synchronization has saved as much. own_writes.saving is held. */
static bool is_saved_already(const struct replication *replication,
                             const struct unsaved_data *own) {
    const struct unsaved_data *saved = &replication->own_writes.saved;
    // Files that are not pending may have been deleted.
    return has_pending_files(&replication->lost_series) && saved->is_due &&
           strcmp(saved->end.id, own->end.id) == 0 && saved->end.offset == own->end.offset &&
           (saved->needs_snapshot ||
            (!own->needs_snapshot && saved->parting_offset <= own->parting_offset));
}

/* False with errno. own_writes.saving is held. */
static bool save(struct replication *replication, const struct unsaved_data *own,
                 struct received_file *received) {
    struct unsaved_data *saved = &replication->own_writes.saved;
    if (!own->is_due || is_saved_already(replication, own)) return true;
    // The bus knows this only now: the primary has answered its ping since own_writes_find.
    if (atomic_load(&replication->own_writes.is_contained)) return true;
    struct folder folder = {.temporary = "unfinished", .received = received};
    if (!prepare_folder(replication, &folder)) return false;
    forget_pending_files(folder.series);
    // The snapshot comes first, so that attempts that fail leave no files.
    bool has_snapshot = own->needs_snapshot && save_snapshot(replication, own, &folder);
    bool has_commands =
        has_snapshot == own->needs_snapshot && save_commands(replication, own, &folder);
    if (!has_commands && !own->needs_snapshot && own->has_data)
        has_snapshot = save_snapshot(replication, own, &folder);
    int error = errno;
    close(folder.fd);
    errno = error;
    if (!has_commands && !has_snapshot) return false;
    *saved = *own;
    saved->needs_snapshot = has_snapshot;
    return true;
}

/* Returns the reason, which is in errno. */
static const char *count_failure(struct replication *replication) {
    atomic_fetch_add(&replication->stats.lost_unsaved, 1);
    return errno == EFBIG     ? "lost-found-limit is too small"
           : errno == ENODATA ? "repl-backlog-size is too small for them"
                              : strerror(errno);
}

static void report_failure(struct replication *replication) {
    const char *reason = count_failure(replication);
    log_warning("Writes that only this server may have are lost, because they could not be "
                "saved to " FOLDER ": %s",
                reason);
}

static void log_discarded(void) {
    log_notice("This server discards keys that no other server may have. It has no persistence, so "
               "it saves them in " FOLDER " only if lost-found-limit is set.");
}

bool lost_found_save(struct replication *replication, const struct unsaved_data *unsaved,
                     struct received_file *received) {
    struct own_writes *own = &replication->own_writes;
    if (unsaved->is_due && unsaved->is_of_cache) {
        log_discarded();
        return true;
    }
    pthread_mutex_lock(&own->saving); // The loader of an earlier attempt may still be at it.
    bool may_go_on = save(replication, unsaved, received);
    if (!may_go_on && (replication->options->lost_found_limit == 0 || !unsaved->has_data ||
                       is_copy_given_up(replication))) {
        report_failure(replication);
        may_go_on = true;
    } else if (!may_go_on) {
        log_warning(
            "This server keeps its data and postpones the synchronization: the primary may "
            "lack some of it, and it can't be saved to " FOLDER ": %s. It discards the data "
            "after %u more attempts.",
            count_failure(replication), FAILED_SYNCS_MAX - atomic_fetch_add(&own->failed_syncs, 1));
    }
    pthread_mutex_unlock(&own->saving);
    return may_go_on;
}

static bool link_as_dump(const struct folder *folder, const char *saved, int dump_folder,
                         const char *name) {
    struct stat copy;
    struct stat dump;
    if (fstatat(folder->fd, saved, &copy, 0) != 0 || fstatat(dump_folder, name, &dump, 0) != 0 ||
        copy.st_ino == dump.st_ino)
        return false;
    char temporary[TEMP_FILE_NAME_SIZE];
    int file = temp_file_create(dump_folder, temporary); // Only for its unused name.
    if (file < 0) return false;
    close(file);
    bool is_linked = disk_remove(dump_folder, temporary) &&
                     linkat(folder->fd, saved, dump_folder, temporary, 0) == 0 &&
                     snapshot_install_dump(folder->replication->modules->snapshotter, dump_folder,
                                           temporary, name);
    if (!is_linked) {
        disk_clean_up(dump_folder, temporary);
        return false;
    }
    log_notice("The disk is full: '%s' is replaced by a link to %s/%s, which is newer", name,
               folder->name, saved);
    return disk_sync_folder(dump_folder);
}

bool lost_found_replace_dump(struct replication *replication, const struct unsaved_data *unsaved,
                             int dump_folder, const char *name) {
    struct folder folder = {.replication = replication, .series = &replication->lost_series};
    folder.fd = lost_folder_open(false, &folder.name);
    if (folder.fd < 0) return false;
    pthread_mutex_lock(&replication->own_writes.saving);
    bool is_saved = unsaved->is_due && is_saved_already(replication, unsaved);
    const struct listing listing = list_files(&folder, 0, NULL);
    pthread_mutex_unlock(&replication->own_writes.saving);
    bool is_replaced =
        is_saved && link_as_dump(&folder, listing.pending_snapshot, dump_folder, name);
    close(folder.fd);
    return is_replaced;
}

/* -- keys that are dropped at once -- */

static uint64_t count_keys(struct databases *databases, const uint8_t *slots) {
    uint64_t count = 0;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
        if (slots == NULL || slot_bits_has(slots, (uint16_t)slot))
            count += databases_slot_keys(databases, (uint16_t)slot);
    return count;
}

/* False with errno. */
static bool save_slots(struct replication *replication, struct folder *folder,
                       const uint8_t *slots) {
    int file = disk_open(folder->fd, folder->temporary, O_WRONLY | O_CREAT | O_TRUNC);
    if (file < 0) return false;
    char id[REPLICATION_ID_LEN + 1] = ""; // Several files may have the same time and offset.
    char name[LOST_FOLDER_NAME_MAX];
    rng_hex(&replication->rng, id, REPLICATION_ID_LEN);
    lost_folder_name_file(short_id(id).text, journal_offset(replication->journal), SNAPSHOT_SUFFIX,
                          name);
    bool is_whole =
        lost_snapshot_write_slots(replication, slots, file, folder->limit_bytes, &folder->room);
    if (!finish_file(folder, file, is_whole, name)) return false;
    atomic_fetch_add(&replication->stats.lost_snapshots, 1);
    atomic_fetch_add(&replication->stats.lost_files, 1);
    log_warning("This node drops keys that no other node may have. They are in %s/%s.",
                folder->name, name);
    return true;
}

/* False with errno. */
static bool save_dropped(struct replication *replication, const uint8_t *slots) {
    ASSERT_WORLD_STOPPED();
    // A loader may be writing its own file, and can't finish while everything is parked.
    struct folder folder = {.temporary = "unfinished-slots",
                            .background = replication->modules->background};
    if (!prepare_folder(replication, &folder)) return false;
    bool is_saved = save_slots(replication, &folder, slots);
    int error = errno;
    close(folder.fd);
    errno = error;
    return is_saved;
}

void replication_save_dropped(struct replication *replication, const uint8_t *slots) {
    ASSERT_WORLD_STOPPED();
    if (count_keys(replication->modules->databases, slots) == 0) return;
    if (replication_keeps_keys_off_disk(replication))
        log_discarded();
    else if (!save_dropped(replication, slots))
        report_failure(replication);
}

void replication_save_unserved(struct replication *replication) {
    if (replication_key_count(replication) == 0 || replication_keeps_keys_off_disk(replication))
        return;
    if (!save_dropped(replication, NULL)) { // The full synchronization decides as usual.
        log_warning("Can't save the data of this start to " FOLDER ": %s",
                    count_failure(replication));
        return;
    }
    own_writes_forget(replication);
    replication->own_writes.saved_stream_number =
        atomic_load(&replication->primary.stream_number) + 1;
}

void replication_keep_dump(void *state, int from, const char *dump_name) {
    struct replication *replication = state;
    struct folder folder = {0};
    struct stat about;
    char name[LOST_FOLDER_NAME_MAX];
    lost_folder_name_file("replaced", file_digest(from, dump_name), SNAPSHOT_SUFFIX, name);
    if (prepare_folder(replication, &folder) && fstatat(from, dump_name, &about, 0) == 0 &&
        make_room(&folder, name, (uint64_t)about.st_size) &&
        disk_rename(from, dump_name, folder.fd, name) && disk_sync_folder(folder.fd)) {
        atomic_fetch_add(&replication->stats.lost_snapshots, 1);
        atomic_fetch_add(&replication->stats.lost_files, 1);
        log_warning("This server gives up a '%s' that may be an only copy. That file is now %s/%s.",
                    dump_name, folder.name, name);
        keep_disk_free(&folder, name);
    } else {
        const char *reason = count_failure(replication);
        log_warning("Can't move '%s' to " FOLDER ": %s", dump_name, reason);
    }
    if (folder.fd >= 0) close(folder.fd);
}
