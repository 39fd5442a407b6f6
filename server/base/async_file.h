/* A file whose writes are made durable by a thread of its own.
 *
 * A failed write ends nothing: the caller goes on, and replaces the file later.
 * Only the server's user may read the file, since it may hold hashes of passwords.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

struct async_file;

/* Both are called on the file's thread, once for each write. */
struct async_file_events {
    void *context;
    void (*before)(void *context, uint64_t tag); /* May wait for what must be durable first. */
    void (*written)(void *context, bool has_failed);
    const char *consequence; /* Of a failed write, for the log line. A literal. */
};

/* Starts the thread, and appends the file's contents to `out`. A file that can't be read is logged
 * and counts as missing. Never NULL. */
struct async_file *async_file_open(const char *path, const struct async_file_events *events,
                                   struct buffer *out);
/* Completes the queued writes. NULL is fine. */
void async_file_close(struct async_file *file);

/* Queues a durable write of a copy of the bytes; writes are done in their order. With `replaces`
 * they become the whole file, and no bytes remove it. After a failure every append fails until the
 * file has been replaced. Any thread. */
void async_file_write(struct async_file *file, struct bytes bytes, bool replaces, uint64_t tag);
