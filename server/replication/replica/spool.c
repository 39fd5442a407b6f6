#include "server/replication/replica/spool.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"

enum { SEGMENT_BYTES = 64 << 10, HOLE_BYTES = 4 << 20 };

/* Bytes that follow this struct, or a part of the file. The file's parts are in the list's order. */
struct spool_segment {
    struct spool_segment *next;
    uint64_t begin; /* The first unread byte: an index of `bytes`, or a position in the file. */
    uint64_t end;
    bool is_in_file;
    uint8_t bytes[];
};

#define SEGMENT_CAP (SEGMENT_BYTES - sizeof(struct spool_segment))

void spool_init(struct spool *spool, int folder) {
    *spool = (struct spool){.folder = folder, .file = -1};
}

static struct spool_segment *add_segment(struct spool *spool, bool is_in_file) {
    struct spool_segment *segment =
        ledger_alloc(LEDGER_REPLICATION, is_in_file ? sizeof(*segment) : SEGMENT_BYTES);
    uint64_t begin = is_in_file ? spool->file_end : 0;
    *segment = (struct spool_segment){.begin = begin, .end = begin, .is_in_file = is_in_file};
    *(spool->last == NULL ? &spool->first : &spool->last->next) = segment;
    spool->last = segment;
    if (!is_in_file) spool->memory_bytes += SEGMENT_BYTES;
    return segment;
}

static void remove_first(struct spool *spool) {
    struct spool_segment *segment = spool->first;
    spool->first = segment->next;
    if (spool->first == NULL) spool->last = NULL;
    if (!segment->is_in_file) spool->memory_bytes -= SEGMENT_BYTES;
    ledger_free(LEDGER_REPLICATION, segment);
}

void spool_clear(struct spool *spool) {
    while (spool->first != NULL)
        remove_first(spool);
    if (spool->file >= 0) close(spool->file);
    spool_init(spool, spool->folder);
}

/* -- writing -- */

static bool open_file(struct spool *spool) {
    char name[64];
    struct statfs disk;
    snprintf(name, sizeof(name), "temp-stream-%d", (int)getpid());
    spool->file = disk_open(spool->folder, name, O_RDWR | O_CREAT | O_TRUNC);
    if (spool->file < 0) return false;
    disk_clean_up(spool->folder, name);
    if (fstatfs(spool->file, &disk) != 0) return false;
    if (disk.f_type != TMPFS_MAGIC || !spool->avoids_tmpfs)
        spool->file_max = disk.f_bavail / 2 * (uint64_t)disk.f_bsize;
    return true;
}

static bool write_file(struct spool *spool, struct bytes bytes) {
    if (spool->file < 0 && !open_file(spool)) return false;
    errno = ENOSPC;
    if (spool->file_bytes + bytes.len > spool->file_max || !disk_write(spool->file, bytes, NULL))
        return false;
    if (spool->last == NULL || !spool->last->is_in_file) add_segment(spool, true);
    spool->file_end += bytes.len;
    spool->file_bytes += bytes.len;
    spool->last->end = spool->file_end;
    return true;
}

static bool has_memory(const struct spool *spool, uint64_t memory_max) {
    return spool->memory_bytes == 0 || spool->memory_bytes + SEGMENT_BYTES <= memory_max;
}

void spool_write(struct spool *spool, struct bytes bytes, uint64_t memory_max) {
    while (bytes.len > 0) {
        struct spool_segment *segment = spool->last;
        if (segment == NULL || segment->is_in_file || segment->end == SEGMENT_CAP) {
            if (!has_memory(spool, memory_max) && spool->file_error == 0) {
                if (write_file(spool, bytes)) return;
                spool->file_error = errno;
            }
            segment = add_segment(spool, false);
        }
        size_t len = SEGMENT_CAP - segment->end;
        if (len > bytes.len) len = bytes.len;
        memcpy(segment->bytes + segment->end, bytes.data, len);
        segment->end += len;
        bytes = bytes_from(bytes, len);
    }
}

bool spool_is_full(const struct spool *spool, uint64_t memory_max) {
    return spool->file_error != 0 && !has_memory(spool, memory_max);
}

bool spool_is_empty(const struct spool *spool) {
    return spool->first == NULL;
}

/* -- reading -- */

static bool read_file(struct spool *spool, uint64_t at, uint8_t *out, size_t len) {
    errno = EIO; // For a file that is too short.
    if (pread(spool->file, out, len, (off_t)at) != (ssize_t)len) return false;
    spool->file_bytes -= len;
    // Frees the disk space of what was read. Without support for holes it is freed at the end.
    uint64_t from = at / HOLE_BYTES * HOLE_BYTES;
    uint64_t to = (at + len) / HOLE_BYTES * HOLE_BYTES;
    if (to > from)
        (void)fallocate(spool->file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)from,
                        (off_t)(to - from));
    return true;
}

bool spool_read(struct spool *spool, size_t max, struct buffer *out) {
    while (max > 0 && spool->first != NULL) {
        struct spool_segment *segment = spool->first;
        size_t len = segment->end - segment->begin < max ? segment->end - segment->begin : max;
        uint8_t *to = buffer_reserve(out, len);
        if (!segment->is_in_file) {
            memcpy(to, segment->bytes + segment->begin, len);
        } else if (!read_file(spool, segment->begin, to, len)) {
            return false;
        }
        out->len += len;
        max -= len;
        segment->begin += len;
        if (segment->begin == segment->end) remove_first(spool);
    }
    return true;
}
