/* Faults of the disk, and ends of the process around its operations, on order: how tests reach the
 * moments that a crash or a full disk picks once in a million times.
 *
 * One order is in force at a time. It is four words:
 *
 *     WHAT OPERATION NTH PATTERN       "kill-after rename 2 *.manifest"
 *
 *   WHAT       kill-before, kill-amid, kill-after: the process kills itself (SIGKILL) before the
 *              operation, after it, or, of a write, when half of the bytes are written;
 *              power-off-before, power-off-after: the same, and what was written since the order
 *              and not made durable by a sync is lost (names are not); an order of this kind that
 *              follows another keeps what that one knew;
 *              EBUSY, EIO, ENOSPC, EROFS, EDQUOT, EMFILE, EACCES: the operation fails with this
 *              error, and so do all matching ones after it, until the order is withdrawn. A write
 *              that fails with ENOSPC has written half, as on a disk that fills;
 *              slow: the operation and all matching ones after it take a second longer.
 *   OPERATION  open (for writing), write, truncate, sync (both kinds), sync-folder, rename, remove,
 *              any
 *   NTH        the first operation that is affected, 1 ..: only matching ones are counted
 *   PATTERN    a glob for the file's name, without its folder; of a rename the new one
 *
 * Without an order each operation of disk.h looks at one word. Any thread.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/status.h"

enum disk_operation {
    DISK_OPEN,
    DISK_WRITE,
    DISK_TRUNCATE,
    DISK_SYNC,
    DISK_SYNC_FOLDER,
    DISK_RENAME,
    DISK_REMOVE,
    DISK_OPERATION_COUNT, /* Any of them. */
};

/* Puts an order in force and starts counting; "off" withdraws the current one. STATUS_BAD_FORMAT:
 * the text is no order, and the old one stays in force. */
MUST_USE enum status disk_fault_order(struct bytes text);

/* How many operations have matched the current order, or the last one. */
uint64_t disk_fault_count(void);

/* -- for disk.c -- */

extern _Atomic bool disk_fault_is_ordered;

/* What is to happen to an operation: nothing, an error, or the end of the process. */
struct disk_fault {
    int error;        /* errno; 0: none. */
    bool kills_after; /* The caller calls disk_fault_kill after the operation, */
    bool kills_amid;  /* or in the middle of it. */
    bool is_slow;     /* The operation has been delayed already. */
    bool is_tracked;  /* The caller calls disk_fault_note after the operation. Other threads wait
                       * until then. */
};

/* Counts an operation, and kills the process when the order says "before". With `name` NULL the
 * file's own name counts. `file` is -1 for operations without a descriptor. */
struct disk_fault disk_fault_of(enum disk_operation operation, int file, const char *name);
void disk_fault_note(enum disk_operation operation, int file, bool is_done);
NORETURN void disk_fault_kill(void);
