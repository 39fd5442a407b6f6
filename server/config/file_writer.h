/* Replaces configuration files durably on a thread of its own, so that a slow disk delays no worker.
 *
 * The versions of one file reach the disk in the order in which they were queued. A version that has not
 * begun when a newer one arrives is dropped, and its requests get the result of the newer one. So a disk
 * that hangs keeps at most three versions of each file in memory.
 *
 * Relative paths are resolved when a function is called. Any thread may call the functions.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"

struct file_writer;

/* A request to be told about a write. It is part of its owner's struct. */
struct file_write {
    /* Called once on the writer's thread, with 0 if the file is durable, or with errno. The writer does
     * not touch the request afterwards. */
    void (*done)(struct file_write *write, int error);
    /* Gets `tag` if the write succeeds, atomically with the end of its pending state. May be NULL. */
    _Atomic uint64_t *saved_tag;
    uint64_t tag;
    struct file_write *next; /* Set by the writer. */
};

/* `cpus` is as for background_create. Never NULL. */
struct file_writer *file_writer_create(const char *cpus);

/* Completes the queued writes first. NULL is fine. */
void file_writer_destroy(struct file_writer *writer);

/* Queues the new contents of a file, which are written as by config_io.replace. Leaves `text` empty. */
void file_writer_replace_take(struct file_writer *writer, const char *path, struct buffer *text,
                              struct file_write *write);

/* The same for two files. The second is written only after the first is durable, and `write` gets the
 * error of either. */
void file_writer_replace_both_take(struct file_writer *writer, const char *first_path,
                                   struct buffer *first_text, const char *path, struct buffer *text,
                                   struct file_write *write);

/* If a write of the file is queued or running, appends the newest contents to `out` and returns true.
 * A reader must ask this first, because the file is outdated or incomplete meanwhile. */
bool file_writer_read_pending(struct file_writer *writer, const char *path, struct buffer *out);

/* Sleeps until all writes that were queued before the call are done. */
void file_writer_wait(struct file_writer *writer);
