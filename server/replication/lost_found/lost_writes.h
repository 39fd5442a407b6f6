/* Turns a part of the replication stream into commands that any server can load.
 *
 * The part begins with a command. What belongs to replication alone is left out (PING, REPLCONF,
 * PUBLISH, CLUSTER), and each database is selected before its first command. Pieces of the stream
 * may end anywhere. A zeroed struct with a database is ready for use.
 */
#pragma once

#include "server/base/buffer.h"
#include "server/base/status.h"
#include "server/resp/request.h"

struct lost_writes {
    int database;        /* The one that the stream has selected at this point; -1: none yet. */
    uint64_t skip_bytes; /* Commands that begin before so many bytes are not wanted. */
    uint64_t commands;   /* How many were kept, without MULTI, EXEC and SELECT. */

    int written_database;
    bool has_written;
    struct buffer rest; /* The beginning of a command. */
    size_t need;        /* No command is complete before `rest` has so many bytes. */
    struct request request;
};

/* Appends the commands that are complete with these bytes to `out`. STATUS_BAD_FORMAT: this is no
 * stream of commands. */
MUST_USE enum status lost_writes_take(struct lost_writes *writes, struct bytes stream,
                                      struct buffer *out);
void lost_writes_deinit(struct lost_writes *writes);
