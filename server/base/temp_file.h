/* Files that are written under a temporary name and renamed when they are complete.
 *
 * The name is temp-<pid>-<number>.rdb, so that servers may share a folder. The writer holds a lock on
 * the file, which the kernel releases when the process dies. That tells a file that is being written
 * from one that a killed process has left, also across containers, where process ids repeat.
 */
#pragma once

#include <stdint.h>

#include "server/base/compiler.h"

enum { TEMP_FILE_NAME_SIZE = 48 };

/* Creates and locks a file in `folder`, for reading and writing. Returns its descriptor, or -1 with
 * errno. `out_name` is set in both cases. */
MUST_USE int temp_file_create(int folder, char out_name[static TEMP_FILE_NAME_SIZE]);

/* Removes the temporary files in the working folder whose writers have ended, and logs each. */
void temp_file_remove_abandoned(void);
