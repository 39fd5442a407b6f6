#include "server/lifecycle/stop_record.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/crc.h"
#include "server/base/disk.h"

/* The file is these numbers, each of 64 bits and little-endian. */
enum {
    TERM_ID,
    OFFSET,
    IS_DUMP_FINAL,
    DUMP_DIGEST,
    DUMP_TIME,
    AOF_DIGEST,
    STOP_TIME,
    OWN_INODE,
    CHECKSUM,
    FIELD_COUNT
};

enum { VERSION = 2, SAMPLE_BYTES = 4096, WRITE_MAX_MS = 2000 };

static void name_record(const struct stop_record_paths *paths, char out[PATH_MAX]) {
    snprintf(out, PATH_MAX, "%s.stopped", paths->nodes_conf);
}

static uint64_t add_sample(uint64_t digest, int file, off_t offset) {
    uint8_t sample[SAMPLE_BYTES];
    ssize_t len = pread(file, sample, sizeof(sample), offset);
    return len > 0 ? crc64(digest, bytes_of(sample, (size_t)len)) : digest;
}

/* Of the size and both ends: a dump begins with its time and ends with its checksum. 0: no file. */
static uint64_t digest_file(int folder, const char *name) {
    int file = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) return 0;
    struct stat about;
    uint64_t digest = 0;
    if (fstat(file, &about) == 0 && S_ISREG(about.st_mode)) {
        // In two parts: the CRC of bytes that end with their own CRC does not depend on them.
        off_t tail =
            about.st_size > SAMPLE_BYTES ? about.st_size - SAMPLE_BYTES : about.st_size / 2;
        digest = add_sample(add_sample((uint64_t)about.st_size, file, 0), file, tail);
    }
    close(file);
    return digest;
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
        if (has_data_suffix(entry->d_name)) sum += digest_file(dirfd(list), entry->d_name);
    closedir(list);
    return sum;
}

static struct stat stat_or_zeros(const char *path) {
    struct stat about;
    return stat(path, &about) == 0 ? about : (struct stat){0};
}

static uint64_t to_ns(struct timespec time) {
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

/* A backup may equal the dump that it replaces, and cp -p keeps its mtime. So the dump gets an mtime
 * that no earlier copy has. Returns it. */
static uint64_t stamp_dump(const char *path) {
    uint64_t ns = to_ns(stat_or_zeros(path).st_mtim) + 1000;
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     {(time_t)(ns / 1000000000), (long)(ns % 1000000000)}};
    int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file >= 0) {
        // Without the fsync a loss of power would look like a restore.
        if (futimens(file, times) == 0) (void)fsync(file);
        close(file);
    }
    return to_ns(stat_or_zeros(path).st_mtim);
}

/* False after a copy of the whole folder, which may change the dump's mtime too. */
static bool is_untouched(const char *path, const uint64_t fields[FIELD_COUNT]) {
    struct stat about = stat_or_zeros(path);
    return about.st_ino == le64toh(fields[OWN_INODE]) &&
           to_ns(about.st_ctim) == to_ns(about.st_mtim) &&
           to_ns(about.st_ctim) / 1000000 <= le64toh(fields[STOP_TIME]) + WRITE_MAX_MS;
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
        [IS_DUMP_FINAL] = htole64(record->is_dump_final),
        [DUMP_DIGEST] = htole64(digest_file(AT_FDCWD, paths->dump)),
        [DUMP_TIME] = htole64(stamp_dump(paths->dump)),
        [AOF_DIGEST] = htole64(digest_folder(paths->aof_folder)),
        [STOP_TIME] = htole64((uint64_t)clock_wall_ms()),
        [OWN_INODE] = htole64(stat_or_zeros(path).st_ino),
    };
    fields[CHECKSUM] = checksum_of(fields);
    bool is_written = disk_write(file, bytes_of(fields, sizeof(fields)), NULL) && disk_sync(file) &&
                      disk_sync_folder_of(path);
    int error = errno;
    close(file);
    errno = error;
    return is_written;
}

struct stop_record stop_record_read(const struct stop_record_paths *paths) {
    char path[PATH_MAX];
    name_record(paths, path);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return (struct stop_record){0};
    uint64_t fields[FIELD_COUNT];
    bool is_whole = read(file, fields, sizeof(fields)) == (ssize_t)sizeof(fields);
    close(file);
    if (!is_whole || fields[CHECKSUM] != checksum_of(fields)) return (struct stop_record){0};
    bool is_rewritten = is_untouched(path, fields) &&
                        to_ns(stat_or_zeros(paths->dump).st_mtim) != le64toh(fields[DUMP_TIME]);
    return (struct stop_record){
        .term_id = le64toh(fields[TERM_ID]),
        .offset = le64toh(fields[OFFSET]),
        .is_dump_final = fields[IS_DUMP_FINAL] != 0,
        .age_ms = (uint64_t)clock_wall_ms() - le64toh(fields[STOP_TIME]),
        .is_dump_replaced =
            is_rewritten || digest_file(AT_FDCWD, paths->dump) != le64toh(fields[DUMP_DIGEST]),
        .is_aof_replaced = digest_folder(paths->aof_folder) != le64toh(fields[AOF_DIGEST]),
    };
}

bool stop_record_remove(const struct stop_record_paths *paths) {
    char path[PATH_MAX];
    name_record(paths, path);
    return access(path, F_OK) != 0 || (disk_remove(AT_FDCWD, path) && disk_sync_folder_of(path));
}
