/* A nameless file in the working folder, for bytes that should not take memory.
 *
 * It is read through a mapping whose address never changes, and whose pages the kernel can drop.
 * Writing and reading may wait for the disk. One thread at a time may use it.
 */
#pragma once

#include <stdatomic.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

struct spill_file;

/* `open_count` (may be NULL) counts the file until it is destroyed. Returns NULL if the counted
 * files could take half of the free space, if no descriptor below `fd_ceiling` is free, or if the folder
 * is read-only or a tmpfs. */
struct spill_file *spill_file_create(size_t max_bytes, _Atomic uint32_t *open_count,
                                     uint64_t fd_ceiling);
void spill_file_destroy(struct spill_file *file); /* NULL is fine. */

/* False: the bytes would pass `max_bytes`, or the disk fails. The view is then unchanged, and so it stays. */
MUST_USE bool spill_file_append(struct spill_file *file, struct bytes bytes);

/* Writes the pages out, so that the kernel can drop them without delay. */
MUST_USE bool spill_file_sync(struct spill_file *file);

/* Reads up to `max_bytes` from the start into memory. They stay there until the kernel needs the pages. */
void spill_file_load(const struct spill_file *file, size_t max_bytes);

/* All that was appended. It begins at a page, and is valid until the file is destroyed. */
struct bytes spill_file_view(const struct spill_file *file);
