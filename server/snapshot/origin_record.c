#include "server/snapshot/origin_record.h"

#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/snapshot/dump_origin.h"
#include "server/snapshot/snapshot_internal.h"

/* A dump as the server has left it. All zero: there was none. */
struct dump_state {
    uint64_t digest;
    uint64_t file;       /* Of the inode and the modification time. */
    uint64_t attributes; /* Of the mode, the owner and the number of links. */
    uint64_t change;     /* Of the time of the last change of the inode; 0: not known yet. */
};

enum sharing { SHARING_NONE, SHARING_RESTORED, SHARING_REPLICATED };

/* The file is these numbers, each little-endian. It fits into one sector. */
struct origin_record {
    uint64_t self; /* origin_inode_id of the record. */
    struct dump_state dump;
    struct dump_state previous; /* A power cut may undo the last rename. */
    struct log_identity log;    /* The digest is 0 unless the server has stopped. */
    uint64_t is_log_configured;
    uint64_t is_dump_current;
    uint64_t sharing; /* enum sharing */
    uint64_t offset;
    uint64_t checksum;
};

enum { VERSION = 1, FIELD_COUNT = sizeof(struct origin_record) / sizeof(uint64_t) };

/* What has happened to the record since the server wrote it. It has then happened to the dump too. */
enum record_state {
    RECORD_MISSING, /* Or damaged. */
    RECORD_INTACT,
    RECORD_TOUCHED, /* As by a recursive chown. */
    RECORD_COPIED,
};

/* -- identities -- */

static uint64_t hash_of(uint64_t first, uint64_t second, uint64_t third, uint64_t fourth) {
    const uint64_t numbers[] = {first, second, third, fourth};
    return crc64(VERSION, bytes_of(numbers, sizeof(numbers))) | 1;
}

/* An inode number can be reused at once. Not every file system records the time of creation. */
static uint64_t inode_id_at(int folder, const char *name, const struct stat *about) {
    struct statx more;
    if (statx(folder, name, AT_EMPTY_PATH, STATX_BTIME, &more) != 0 ||
        (more.stx_mask & STATX_BTIME) == 0)
        more.stx_btime = (struct statx_timestamp){0};
    return hash_of(about->st_ino, (uint64_t)more.stx_btime.tv_sec, more.stx_btime.tv_nsec, 0);
}

uint64_t origin_inode_id(int file) {
    struct stat about;
    return fstat(file, &about) == 0 ? inode_id_at(file, "", &about) : 0;
}

static uint64_t hash_of_time(uint64_t inode, struct timespec time) {
    return hash_of(inode, (uint64_t)time.tv_sec, (uint64_t)time.tv_nsec, 0);
}

static struct dump_state read_dump(int folder, const char *name) {
    struct stat about;
    if (fstatat(folder, name, &about, 0) != 0) return (struct dump_state){0};
    return (struct dump_state){
        .digest = dump_identify(folder, name).digest,
        .file = hash_of_time(inode_id_at(folder, name, &about), about.st_mtim),
        .attributes = hash_of(about.st_mode, about.st_uid, about.st_gid, about.st_nlink),
        .change = hash_of_time(0, about.st_ctim),
    };
}

/* -- the file -- */

static void name_record(const char *dump_name, char out[PATH_MAX]) {
    snprintf(out, PATH_MAX, "%s.origin", dump_name);
}

static uint64_t checksum_of(const uint64_t fields[FIELD_COUNT]) {
    return htole64(crc64(VERSION, bytes_of(fields, offsetof(struct origin_record, checksum))));
}

/* `out` is all zero if the record is missing. */
static enum record_state read_record(int folder, const char *dump_name, struct origin_record *out) {
    *out = (struct origin_record){0};
    char name[PATH_MAX];
    name_record(dump_name, name);
    int file = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) return RECORD_MISSING;
    uint64_t fields[FIELD_COUNT];
    struct stat about;
    bool is_whole = read(file, fields, sizeof(fields)) == (ssize_t)sizeof(fields) &&
                    fields[FIELD_COUNT - 1] == checksum_of(fields) && fstat(file, &about) == 0;
    uint64_t self = origin_inode_id(file);
    close(file);
    if (!is_whole) return RECORD_MISSING;
    for (size_t i = 0; i < FIELD_COUNT; i++)
        fields[i] = le64toh(fields[i]);
    memcpy(out, fields, sizeof(*out));
    if (out->self != self) return RECORD_COPIED;
    // A write sets both times alike.
    return hash_of_time(0, about.st_ctim) == hash_of_time(0, about.st_mtim) ? RECORD_INTACT
                                                                            : RECORD_TOUCHED;
}

void origin_record_remove(int folder, const char *dump_name) {
    char name[PATH_MAX];
    name_record(dump_name, name);
    if (faccessat(folder, name, F_OK, 0) == 0) disk_clean_up(folder, name);
}

static bool write_fields(const struct snapshotter *snapshotter, int file,
                         struct origin_record *record) {
    record->self = origin_inode_id(file);
    if (atomic_load(&snapshotter->has_replicated)) record->sharing = SHARING_REPLICATED;
    uint64_t fields[FIELD_COUNT];
    memcpy(fields, record, sizeof(fields));
    for (size_t i = 0; i < FIELD_COUNT; i++)
        fields[i] = htole64(fields[i]);
    fields[FIELD_COUNT - 1] = checksum_of(fields);
    return file >= 0 && disk_write(file, bytes_of(fields, sizeof(fields)), NULL);
}

/* Overwrites the record in place, which also works on a full disk. */
static void write_record(const struct snapshotter *snapshotter, int folder, const char *dump_name,
                         struct origin_record *record, bool syncs) {
    char name[PATH_MAX];
    name_record(dump_name, name);
    bool is_new = faccessat(folder, name, F_OK, 0) != 0;
    int file = disk_open(folder, name, O_WRONLY | O_CREAT);
    bool is_written = write_fields(snapshotter, file, record) && (!syncs || disk_sync(file));
    if (is_written && is_new)
        is_written = folder == AT_FDCWD ? disk_sync_folder_of(name) : disk_sync_folder(folder);
    if (!is_written) {
        log_notice("Can't write '%s': %s. The next start may not recognize restored files.", name,
                   strerror(errno));
        origin_record_remove(folder, dump_name);
    }
    if (file >= 0) close(file);
}

/* Gives the record a new inode if possible. An earlier backup of the directory that is copied over it
 * then counts as a copy, although all other files may keep their inodes and times. */
static void replace_record(const struct snapshotter *snapshotter, struct origin_record *record) {
    char name[PATH_MAX];
    char temporary[PATH_MAX + sizeof(".tmp")];
    name_record(snapshotter->dump_name, name);
    snprintf(temporary, sizeof(temporary), "%s.tmp", name);
    int file = disk_open(AT_FDCWD, temporary, O_WRONLY | O_CREAT);
    bool is_replaced = write_fields(snapshotter, file, record) && disk_sync(file) &&
                       disk_rename(AT_FDCWD, temporary, AT_FDCWD, name) &&
                       disk_sync_folder_of(name);
    if (file >= 0) close(file);
    if (file >= 0 && !is_replaced) disk_clean_up(AT_FDCWD, temporary);
    // After the rename, this write makes the record's two times equal again.
    write_record(snapshotter, AT_FDCWD, snapshotter->dump_name, record, !is_replaced);
}

/* -- the comparison -- */

static bool is_same_file(const struct dump_state *known, const struct dump_state *found) {
    return known->digest == found->digest && known->file == found->file;
}

/* `cp -p` onto the file leaves no other trace than the time of the inode's change. */
static bool is_change_explained(enum record_state state, const struct dump_state *known,
                                const struct dump_state *found) {
    return known->change == 0 || known->change == found->change || state == RECORD_TOUCHED;
}

static enum startup_origin judge_dump(enum record_state state, const struct origin_record *record,
                                      const struct dump_state *found) {
    const struct dump_state *last = &record->dump;
    if (state == RECORD_MISSING) return STARTUP_ORIGIN_UNKNOWN;
    if (found->digest == 0) return STARTUP_ORIGIN_OWN;
    if (state == RECORD_COPIED)
        return found->digest == last->digest || found->digest == record->previous.digest
                   ? STARTUP_ORIGIN_MOVED
                   : STARTUP_ORIGIN_OTHER;
    if (is_same_file(last, found))
        return is_change_explained(state, last, found) || last->attributes != found->attributes
                   ? STARTUP_ORIGIN_OWN
                   : STARTUP_ORIGIN_TOUCHED;
    if (is_same_file(&record->previous, found) &&
        is_change_explained(state, &record->previous, found))
        return STARTUP_ORIGIN_OWN;
    return found->digest == last->digest ? STARTUP_ORIGIN_COPY : STARTUP_ORIGIN_OTHER;
}

static enum startup_origin judge_log(enum record_state state, const struct log_identity *known,
                                     const struct log_identity *found) {
    if (state == RECORD_MISSING || known->name != found->name) return STARTUP_ORIGIN_UNKNOWN;
    if (known->digest != 0 && known->digest != found->digest) return STARTUP_ORIGIN_OTHER;
    if (state == RECORD_COPIED) return STARTUP_ORIGIN_MOVED;
    if (known->folder == found->folder) return STARTUP_ORIGIN_OWN;
    return known->digest != 0 ? STARTUP_ORIGIN_MOVED : STARTUP_ORIGIN_OTHER;
}

enum startup_origin origin_record_judge_dump(int folder, const char *name) {
    struct origin_record record;
    enum record_state state = read_record(folder, name, &record);
    const struct dump_state found = read_dump(folder, name);
    return judge_dump(state, &record, &found);
}

struct startup_origins origin_record_read(const struct snapshotter *snapshotter,
                                          const struct log_identity *log) {
    struct origin_record record;
    enum record_state state = read_record(AT_FDCWD, snapshotter->dump_name, &record);
    const struct dump_state found = read_dump(AT_FDCWD, snapshotter->dump_name);
    return (struct startup_origins){
        .dump = judge_dump(state, &record, &found),
        .log = judge_log(state, &record.log, log),
        .is_dump_current = record.is_dump_current != 0 && record.dump.digest == found.digest,
        .was_log_configured = record.is_log_configured != 0,
        .is_restore_pending = record.sharing == SHARING_RESTORED,
        .has_replicated = record.sharing == SHARING_REPLICATED,
        .offset = record.offset,
    };
}

/* -- changes -- */

void origin_record_follow_name(struct snapshotter *snapshotter) {
    pthread_mutex_lock(&snapshotter->name_lock);
    snprintf(snapshotter->dump_name, sizeof(snapshotter->dump_name), "%s",
             snapshotter->options.options->file_name);
    pthread_mutex_unlock(&snapshotter->name_lock);
}

/* Reads the record for a change. Writing it erases the trace of a recursive chown or of a copy, so the
 * state of the server's own dump is brought up to date. Returns the origin of the dump. */
static enum startup_origin open_record(int folder, const char *name, struct origin_record *out) {
    enum record_state state = read_record(folder, name, out);
    const struct dump_state found = read_dump(folder, name);
    enum startup_origin origin = judge_dump(state, out, &found);
    if (origin == STARTUP_ORIGIN_OWN || origin == STARTUP_ORIGIN_MOVED) out->dump = found;
    return origin;
}

bool origin_record_rename_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                               const char *name) {
    struct origin_record record;
    open_record(folder, name, &record);
    record.previous = record.dump;
    record.dump = read_dump(folder, temporary);
    record.dump.change = 0;
    record.is_dump_current = false;
    write_record(snapshotter, folder, name, &record, true);
    if (!disk_rename(folder, temporary, folder, name)) return false;
    record.dump = read_dump(folder, name);
    write_record(snapshotter, folder, name, &record, false);
    return true;
}

void origin_record_note_start(struct snapshotter *snapshotter, const struct origin_start *start) {
    const char *name = snapshotter->dump_name;
    struct origin_record old;
    pthread_mutex_lock(&snapshotter->name_lock);
    read_record(AT_FDCWD, name, &old);
    struct origin_record record = {
        .dump = read_dump(AT_FDCWD, name),
        .log = {.name = start->log.name, .folder = start->log.folder},
        .is_log_configured = start->is_log_configured,
        .sharing = start->is_restored                  ? SHARING_RESTORED
                   : old.sharing == SHARING_REPLICATED ? SHARING_REPLICATED
                                                       : SHARING_NONE,
        .offset = start->offset,
    };
    replace_record(snapshotter, &record);
    pthread_mutex_unlock(&snapshotter->name_lock);
}

void origin_record_note_log(struct snapshotter *snapshotter, const struct log_identity *log) {
    const char *name = snapshotter->dump_name;
    struct origin_record record;
    pthread_mutex_lock(&snapshotter->name_lock);
    if (open_record(AT_FDCWD, name, &record) == STARTUP_ORIGIN_UNKNOWN)
        record.dump = read_dump(AT_FDCWD, name);
    if (record.log.name != log->name || record.log.folder != log->folder) {
        record.log = (struct log_identity){.name = log->name, .folder = log->folder};
        write_record(snapshotter, AT_FDCWD, name, &record, true);
    }
    pthread_mutex_unlock(&snapshotter->name_lock);
}

static void write_replicated(void *arg) {
    struct snapshotter *snapshotter = arg;
    const char *name = snapshotter->dump_name;
    struct origin_record record;
    pthread_mutex_lock(&snapshotter->name_lock);
    if (open_record(AT_FDCWD, name, &record) != STARTUP_ORIGIN_UNKNOWN &&
        record.sharing != SHARING_REPLICATED)
        write_record(snapshotter, AT_FDCWD, name, &record, false);
    pthread_mutex_unlock(&snapshotter->name_lock);
}

void origin_record_note_replica(struct snapshotter *snapshotter) {
    if (!atomic_exchange(&snapshotter->has_replicated, true) &&
        !thread_group_start(&snapshotter->threads, "origin-record", write_replicated, snapshotter))
        atomic_store(&snapshotter->has_replicated, false);
}

/* The record first gets both times, so that the dump stays the server's own after a crash. */
static void advance_dump_time(const struct snapshotter *snapshotter, const char *name,
                              struct origin_record *record) {
    struct stat about;
    if (stat(name, &about) != 0) return;
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     {about.st_mtim.tv_sec + 1, about.st_mtim.tv_nsec}};
    record->previous = record->dump;
    record->dump.file = hash_of_time(inode_id_at(AT_FDCWD, name, &about), times[1]);
    record->dump.change = 0;
    write_record(snapshotter, AT_FDCWD, name, record, true);
    if (utimensat(AT_FDCWD, name, times, 0) == 0 && disk_sync_name(AT_FDCWD, name))
        record->previous = (struct dump_state){0};
    record->dump = read_dump(AT_FDCWD, name);
}

void origin_record_note_stop(struct snapshotter *snapshotter, const struct log_identity *log,
                             bool has_saved) {
    const char *name = snapshotter->dump_name;
    struct origin_record record;
    pthread_mutex_lock(&snapshotter->name_lock);
    enum startup_origin origin = open_record(AT_FDCWD, name, &record);
    if (origin == STARTUP_ORIGIN_OWN && !has_saved) advance_dump_time(snapshotter, name, &record);
    record.log = *log;
    record.is_dump_current = has_saved;
    if (origin != STARTUP_ORIGIN_UNKNOWN) replace_record(snapshotter, &record);
    pthread_mutex_unlock(&snapshotter->name_lock);
}
