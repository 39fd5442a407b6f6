#include "server/replication/replica/spool.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"

enum { SEGMENT_BYTES = SPILL_BLOCK_BYTES, HOLE_BYTES = 4 << 20 };

struct spool_segment {
    struct spool_segment *next;
    size_t begin; /* The first unread byte. */
    size_t end;
    uint8_t *bytes; /* NULL: they are in the file, whose blocks are in the list's order. */
    struct spill_block block;
};

void spool_init(struct spool *spool, int folder) {
    *spool = (struct spool){.folder = folder, .file.fd = -1};
}

static struct spool_segment *add_segment(struct spool *spool) {
    struct spool_segment *segment = ledger_alloc_zero(LEDGER_REPLICATION, sizeof(*segment));
    segment->bytes = ledger_alloc(LEDGER_REPLICATION, SEGMENT_BYTES);
    *(spool->last == NULL ? &spool->first : &spool->last->next) = segment;
    spool->last = segment;
    spool->memory_bytes += SEGMENT_BYTES;
    return segment;
}

static void free_bytes(struct spool *spool, struct spool_segment *segment) {
    if (segment->bytes != NULL) spool->memory_bytes -= SEGMENT_BYTES;
    ledger_free(LEDGER_REPLICATION, segment->bytes);
    segment->bytes = NULL;
}

static void remove_first(struct spool *spool) {
    struct spool_segment *segment = spool->first;
    spool->first = segment->next;
    if (spool->first == NULL) spool->last = NULL;
    free_bytes(spool, segment);
    ledger_free(LEDGER_REPLICATION, segment);
}

void spool_clear(struct spool *spool) {
    while (spool->first != NULL)
        remove_first(spool);
    spill_file_close(&spool->file);
    spool_init(spool, spool->folder);
}

/* -- writing -- */

static bool move_to_file(struct spool *spool, struct spool_segment *segment) {
    if (spool->file.fd < 0 && !spill_file_open(&spool->file, spool->folder)) return false;
    segment->block.offset = spool->file_end;
    struct spill_file file = spool->file;
    file.max_bytes += spool->file_end - spool->file_bytes; // What was read has become a hole.
    if (!spill_file_write(&file, &segment->block, segment->bytes)) return false;
    spool->file_end += SEGMENT_BYTES;
    spool->file_bytes += segment->end - segment->begin;
    free_bytes(spool, segment);
    return true;
}

static bool has_memory(const struct spool *spool, uint64_t memory_max) {
    return spool->memory_bytes == 0 || spool->memory_bytes + SEGMENT_BYTES <= memory_max;
}

void spool_write(struct spool *spool, struct bytes bytes, uint64_t memory_max) {
    while (bytes.len > 0) {
        struct spool_segment *segment = spool->last;
        if (segment == NULL || segment->end == SEGMENT_BYTES) {
            if (segment != NULL && !has_memory(spool, memory_max) && spool->file_error == 0 &&
                !move_to_file(spool, segment))
                spool->file_error = errno;
            segment = add_segment(spool);
        }
        size_t len = SEGMENT_BYTES - segment->end;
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

static bool read_file(struct spool *spool, const struct spool_segment *segment, uint8_t *out,
                      size_t len) {
    uint64_t at = segment->block.offset + segment->begin;
    if (!spill_file_read(&spool->file, &segment->block, segment->begin, len, out)) return false;
    spool->file_bytes -= len;
    // Frees the disk space of what was read. Without support for holes it is freed at the end.
    uint64_t from = at / HOLE_BYTES * HOLE_BYTES;
    uint64_t to = (at + len) / HOLE_BYTES * HOLE_BYTES;
    if (to > from)
        (void)fallocate(spool->file.fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)from,
                        (off_t)(to - from));
    return true;
}

bool spool_read(struct spool *spool, size_t max, struct buffer *out) {
    while (max > 0 && spool->first != NULL) {
        struct spool_segment *segment = spool->first;
        size_t len = segment->end - segment->begin < max ? segment->end - segment->begin : max;
        uint8_t *to = buffer_reserve(out, len);
        if (segment->bytes != NULL) {
            memcpy(to, segment->bytes + segment->begin, len);
        } else if (!read_file(spool, segment, to, len)) {
            return false;
        }
        out->len += len;
        max -= len;
        segment->begin += len;
        if (segment->begin == segment->end) remove_first(spool);
    }
    return true;
}
