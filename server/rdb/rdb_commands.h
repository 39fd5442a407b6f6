/* Converts an RDB file into commands that build the same data set: the base of an append-only file
 * with `aof-use-rdb-preamble no`.
 *
 *     SELECT 0                           before the first key of a database
 *     SET, RPUSH, SADD, ZADD, HMSET      64 items or 64 KB in one command
 *     HSETEX                             a field with a deadline
 *     XADD, XSETID, XGROUP, XCLAIM       a stream, its counters, its groups, its pending entries
 *     ARMSET, ARSEEK                     an array and its next index
 *     RESTORE                            a value that Redis keeps as a module's
 *     PEXPIREAT                          after the value of a key that expires
 *     FUNCTION LOAD
 *
 * What commands can't express is left out: idle times, LFU counters, and when a consumer was last
 * seen. The XCLAIM of a deleted entry has an effect only when Dunlin loads it from such a base.
 *
 * Memory: a string or a node of a value, the items of one command, 32 bytes for each pending entry
 * of a group, and the whole of a module's value. Source: docs/internals/spec/aof.md 3.
 */
#pragma once

#include "server/base/compiler.h"
#include "server/base/status.h"
#include "server/rdb/rdb_file.h"
#include "server/rdb/rdb_reader.h"
#include "server/rdb/rdb_writer.h"

/* Reads the file to its end and passes the commands to the sink. The reason of a failure of the
 * input is in the reader's `error`; any other status is the sink's. */
MUST_USE enum status rdb_write_as_commands(struct rdb_reader *reader, struct rdb_sink sink);

/* For data that a higher layer understands. `convert` sees each item that precedes the first key. It may
 * append commands, which leave any database selected, or fail the file's reader. */
struct rdb_converter {
    void (*convert)(void *arg, struct rdb_file *file, const struct rdb_item *item,
                    struct buffer *out);
    void *arg;
};
MUST_USE enum status rdb_write_as_commands_with(struct rdb_reader *reader, struct rdb_sink sink,
                                                struct rdb_converter converter);
