/* A bounded queue of lines, and the thread that appends them to the audit log's file.
 *
 * Only that thread touches the file, so no caller waits for a disk or for the reader of a pipe. A line
 * that finds the queue full, or that can't be written, is counted as lost. Any thread may call these
 * functions.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

enum { AUDIT_QUEUE_BYTES = 2 << 20 };

struct audit_writer;

/* The counts only rise. */
struct audit_writer_status {
    uint64_t written_count;
    uint64_t lost_count;
    bool is_failing; /* The last line was lost. */
};

struct audit_writer *audit_writer_create(void);
/* Calls audit_writer_flush. A thread that still hangs in the file is left behind, with the writer. */
void audit_writer_destroy(struct audit_writer *writer);

bool audit_writer_is_standard_output(const char *path);
/* Checks that the file can be opened, and starts the thread. Returns 0 or an errno. */
int audit_writer_prepare(struct audit_writer *writer, const char *path);
/* Lines that are added from now on go to this prepared path. Empty: they are discarded. */
void audit_writer_redirect(struct audit_writer *writer, const char *path);

/* Queues a copy, unless the queue would then hold more than `limit_bytes`. */
void audit_writer_add(struct audit_writer *writer, struct bytes line, size_t limit_bytes);

/* The lost lines that no written report covers. 0 while a report waits in the queue. */
uint64_t audit_writer_unreported_count(struct audit_writer *writer);
/* Queues the line that reports that number, also if the queue is full. If the line can't be written, they
 * count as unreported again. Only one thread at a time may use these two functions. */
void audit_writer_add_report(struct audit_writer *writer, struct bytes line, uint64_t count);

/* Waits until the queue is empty, for at most two seconds. False: it is not empty. */
bool audit_writer_flush(struct audit_writer *writer);

struct audit_writer_status audit_writer_status(const struct audit_writer *writer);
