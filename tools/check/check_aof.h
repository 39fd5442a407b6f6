/* dunlin-check-aof: finds damage in an append-only file, and truncates it on request.
 *
 *     dunlin-check-aof [--json] [--yes] [--fix|--truncate-to-timestamp T] FILE
 *
 * FILE is a manifest, or one file of commands, which may begin with a snapshot. The tool checks the
 * form: the snapshot's checksum, the commands' lengths and line ends, MULTI and EXEC. It does not
 * check whether a server knows the commands.
 *
 * Output and exit status are those of redis-check-aof 7.0.15. Additions: --json prints one object
 * instead (the texts are its "messages"), --yes fixes without a question, and a file is opened for
 * writing only if it may be changed. It also reports what would fail at the next start of a server:
 * commands without arguments, blanks and signs in numbers, a torn annotation.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "server/base/status.h"

/* Input and output of the tool. */
struct check_aof_io {
    FILE *in; /* Answers to questions. */
    FILE *out;
    /* Checks the snapshot that `path` begins with and reports to `out`, calling the file `name`.
     * STATUS_UNSUPPORTED: its format can't be read. `out_bytes`: its length. */
    enum status (*check_rdb)(FILE *out, const char *path, const char *name, uint64_t *out_bytes);
};

/* Runs the tool with the arguments of main. Returns the exit status: 0 when everything is valid or
 * was truncated to what is valid, 1 otherwise. */
int check_aof_main(int argc, char **argv, const struct check_aof_io *io);
