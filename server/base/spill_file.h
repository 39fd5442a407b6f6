/* The one way to move bytes out of memory: blocks in a nameless file.
 *
 * A disk may lose a write without an error, so a block's checksums stay in memory and each read checks
 * them. The file takes at most half of the free space. It is refused on a tmpfs under a memory limit,
 * where it would count as memory. Calls may wait for the disk, and fail with errno.
 */
#pragma once

#include "server/base/bytes.h"
#include "server/base/compiler.h"

enum { SPILL_BLOCK_BYTES = 64 << 10, SPILL_PAGE_BYTES = 4096 };

struct spill_file {
    int fd; /* -1: not open. */
    uint64_t max_bytes;
};

struct spill_block {
    uint64_t offset;
    uint32_t checksums[SPILL_BLOCK_BYTES / SPILL_PAGE_BYTES];
};

/* `folder` may be AT_FDCWD. */
MUST_USE bool spill_file_open(struct spill_file *file, int folder);
void spill_file_close(struct spill_file *file);

/* Writes SPILL_BLOCK_BYTES at the block's offset, and sets its checksums. One thread at a time. */
MUST_USE bool spill_file_write(const struct spill_file *file, struct spill_block *block,
                               const uint8_t *data);
/* Reads a part of the block. Any thread. EIO: these are not the bytes that were written. */
MUST_USE bool spill_file_read(const struct spill_file *file, const struct spill_block *block,
                              size_t from, size_t len, uint8_t *out);

/* A read-only copy of the bytes whose pages the kernel can drop, in a file of the working folder. It
 * has been synced, read back and checked. NULL: there is no usable disk. */
struct spill_mapping *spill_mapping_create(struct bytes *inout_bytes);
void spill_mapping_destroy(struct spill_mapping *mapping); /* NULL is fine. */
