/* Finds out whether another running server uses the same data files.
 *
 * A dump is replaced at each save, so it can't hold a lock. A server takes a shared lock on one byte
 * of the folder instead, at the hash of the file's name. That leaves no file and ends with the process.
 */
#pragma once

#include <stdbool.h>

/* Opens the working folder; -1 if that fails. Closing the descriptor ends its claims. */
int file_claims_open(void);

/* Claims a name in the folder. False if another process has claimed it, too. True also where the file
 * system has no locks. */
bool file_claims_add(int folder, const char *name);
