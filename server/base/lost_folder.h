/* The folder lost+found/ in the working folder, which keeps data that a server would otherwise destroy.
 * Any thread; the calls may wait for the disk. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/compiler.h"

#define LOST_FOLDER_TAIL_SUFFIX ".cut"
#define LOST_FOLDER_LOG_INFIX ".replaced-" /* In the name of a kept append-only folder. */

enum { LOST_FOLDER_NAME_MAX = 256 };

/* Opens the folder, and with `makes` creates it. Where the working folder is the root of a file system,
 * lost+found belongs to root, so another name is used. -1: there is none to write to. */
int lost_folder_open(bool makes, const char **out_name);

/* A name that begins with the time, so that a listing shows the files in order. */
void lost_folder_name_file(const char *id, uint64_t offset, const char *suffix,
                           char out[LOST_FOLDER_NAME_MAX]);

/* Copies the bytes of the file `name` from `offset` on, durably, before the caller cuts them off. Logs
 * the result. */
MUST_USE bool lost_folder_keep_tail(int folder, const char *name, uint64_t offset);
