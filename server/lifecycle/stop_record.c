#include "server/lifecycle/stop_record.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/snapshot/dump_origin.h"

/* The file is these numbers, each of 64 bits and little-endian. */
enum {
    TERM_ID,
    OFFSET,
    UNUSED_FIELD, /* 0. Releases up to 0.8 wrote a flag here. */
    DUMP_DIGEST,
    IS_UNCLEAN, /* 1 or 0. Release 0.3.0 has a time here. */
    AOF_DIGEST,
    STOP_TIME,
    ROLE, /* Release 0.3.0 has an inode number here, which counts as ROLE_PRIMARY. */
    CHECKSUM,
    FIELD_COUNT
};

enum { VERSION = 2 };
enum { ROLE_PRIMARY, ROLE_NO_SLOTS, ROLE_NO_SLOTS_WITH_SYNC_DUMP };

static void name_record(const struct stop_record_paths *paths, char out[PATH_MAX]) {
    snprintf(out, PATH_MAX, "%s.stopped", paths->nodes_conf);
}

static bool has_data_suffix(const char *name) {
    const char *suffix = strrchr(name, '.');
    return suffix != NULL && (strcmp(suffix, ".aof") == 0 || strcmp(suffix, ".rdb") == 0 ||
                              strcmp(suffix, ".manifest") == 0);
}

static uint64_t digest_folder(const char *path) {
    DIR *list = opendir(path);
    if (list == NULL) return 0;
    uint64_t sum = 0;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;)
        if (has_data_suffix(entry->d_name)) sum += file_digest(dirfd(list), entry->d_name);
    closedir(list);
    return sum;
}

static uint64_t checksum_of(const uint64_t fields[FIELD_COUNT]) {
    return htole64(crc64(VERSION, bytes_of(fields, CHECKSUM * sizeof(*fields))));
}

bool stop_record_write(const struct stop_record_paths *paths, const struct stop_record *record) {
    char path[PATH_MAX];
    name_record(paths, path);
    int file = disk_open(AT_FDCWD, path, O_WRONLY | O_CREAT | O_TRUNC);
    if (file < 0) return false;
    uint64_t fields[FIELD_COUNT] = {
        [TERM_ID] = htole64(record->term_id),
        [OFFSET] = htole64(record->offset),
        [DUMP_DIGEST] = htole64(record->dump_digest),
        [IS_UNCLEAN] = htole64(!record->is_clean),
        [AOF_DIGEST] = record->is_aof_replaced ? 0 : htole64(digest_folder(paths->aof_folder)),
        [ROLE] = htole64(record->had_no_slots ? ROLE_NO_SLOTS : ROLE_PRIMARY),
        [STOP_TIME] = htole64((uint64_t)clock_wall_ms()),
    };
    fields[CHECKSUM] = checksum_of(fields);
    bool is_written = disk_write(file, bytes_of(fields, sizeof(fields)), NULL) && disk_sync(file) &&
                      disk_sync_folder_of(path);
    int error = errno;
    close(file);
    errno = error;
    return is_written;
}

struct startup_stop stop_record_read(const struct stop_record_paths *paths) {
    char path[PATH_MAX];
    name_record(paths, path);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return (struct startup_stop){0};
    uint64_t fields[FIELD_COUNT];
    bool is_whole = read(file, fields, sizeof(fields)) == (ssize_t)sizeof(fields);
    close(file);
    if (!is_whole || fields[CHECKSUM] != checksum_of(fields)) return (struct startup_stop){0};
    uint64_t role = le64toh(fields[ROLE]);
    return (struct startup_stop){
        .is_recorded = true,
        .position = {le64toh(fields[TERM_ID]), le64toh(fields[OFFSET])},
        .is_clean = le64toh(fields[IS_UNCLEAN]) != 1,
        .had_no_slots = role == ROLE_NO_SLOTS || role == ROLE_NO_SLOTS_WITH_SYNC_DUMP,
        .is_dump_of_sync = role == ROLE_NO_SLOTS_WITH_SYNC_DUMP,
        .age_ms = (uint64_t)clock_wall_ms() - le64toh(fields[STOP_TIME]),
        .is_dump_replaced = file_digest(AT_FDCWD, paths->dump) != le64toh(fields[DUMP_DIGEST]),
        .is_aof_replaced = digest_folder(paths->aof_folder) != le64toh(fields[AOF_DIGEST]),
    };
}

bool stop_record_remove(const struct stop_record_paths *paths) {
    char path[PATH_MAX];
    name_record(paths, path);
    return access(path, F_OK) != 0 || (disk_remove(AT_FDCWD, path) && disk_sync_folder_of(path));
}
