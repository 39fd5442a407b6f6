/* A queue of bytes that is kept in memory up to a limit, and beyond it in a file without a name.
 *
 * A replica keeps its primary's stream here while it gets and loads a snapshot. The file takes at
 * most half of the disk space that was free when it was made, because the snapshot may need the
 * disk, too. One thread uses a spool; calls may wait for the disk.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/spill_file.h"

struct spool_segment;

struct spool {
    struct spool_segment *first;
    struct spool_segment *last;
    uint64_t memory_bytes; /* Charged to the ledger's replication account. */
    uint64_t file_bytes;   /* In the file, and not read yet. */
    uint64_t file_end;
    int folder;
    struct spill_file file;
    int file_error; /* The errno for which the file takes no more; 0: none. */
};

/* `folder` is borrowed, and may be AT_FDCWD. */
void spool_init(struct spool *spool, int folder);
/* Frees the bytes and the file. The spool is empty and can be used again. */
void spool_clear(struct spool *spool);

/* Appends all the bytes. If neither memory nor the file has room they go to memory all the same, so
 * the caller must stop when spool_is_full. */
void spool_write(struct spool *spool, struct bytes bytes, uint64_t memory_max);
bool spool_is_full(const struct spool *spool, uint64_t memory_max);
bool spool_is_empty(const struct spool *spool);

/* Moves the oldest bytes, `max` at most, to the end of `out`. False with errno: the file can't be
 * read. */
MUST_USE bool spool_read(struct spool *spool, size_t max, struct buffer *out);
