/* Access to files that must outlast the process: dumps, append-only files, manifests, temporary
 * files.
 *
 * Each function is the system call of its name, with two differences: a write writes all of its
 * bytes, and ordered faults (disk_fault.h) happen here. On failure errno has the reason. Any
 * thread; every call may wait for the disk.
 */
#pragma once

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/status.h"

/* Opens a file in `folder` (AT_FDCWD: the working folder), closed on exec, created with mode 0640.
 * `flags` are those of open(2). -1 on failure. */
MUST_USE int disk_open(int folder, const char *name, int flags);
/* The same with mode 0600, which an existing file gets too. */
MUST_USE int disk_open_private(int folder, const char *name, int flags);

/* Writes all the bytes at the file's position. `out_done` (may be NULL) is how many were written,
 * also on failure. When the disk takes nothing and gives no reason it is full: ENOSPC. */
MUST_USE bool disk_write(int file, struct bytes bytes, size_t *out_done);

MUST_USE bool disk_truncate(int file, uint64_t len);

/* Makes what was written durable. disk_sync_data leaves out times and other metadata. After a
 * failure the state of the file is unknown, and a later success does not mean that the lost part is
 * durable. */
MUST_USE bool disk_sync(int file);
MUST_USE bool disk_sync_data(int file);

/* The same for a file that another process may have written. A read-only file system counts as
 * success. */
MUST_USE bool disk_sync_name(int folder, const char *name);

/* Makes the names in an open folder durable, or those in the folder that holds `path`. A file
 * system that has no fsync for folders counts as success: there is nothing more to ask of it. */
MUST_USE bool disk_sync_folder(int folder);
MUST_USE bool disk_sync_folder_of(const char *path);

MUST_USE bool disk_rename(int from_folder, const char *from, int to_folder, const char *to);

/* Takes an exclusive flock without waiting. STATUS_BUSY: another process has it.
 * STATUS_UNSUPPORTED: the file system has no locks. */
MUST_USE enum status disk_lock(int file);

/* Sets the permissions of a file that this process has created. A file system without permissions
 * counts as success. */
MUST_USE bool disk_set_mode(int file, unsigned mode);

/* Also for cleaning up after a failure: errno is kept. */
bool disk_remove(int folder, const char *name);
void disk_clean_up(int folder, const char *name);
