/* Values that Redis keeps as those of a module (RDB_TYPE_MODULE): the id of the module's type, then
 * numbers and strings, each behind a word that says what follows, then an end mark
 * (docs/internals/spec/rdb.md 6).
 *
 * A type here that has the same values reads and writes them with these functions. `name` is that of
 * the module's type and has nine characters; `version` is the version of its encoding.
 */
#pragma once

#include <stdint.h>

#include "server/base/compiler.h"
#include "server/rdb/rdb_reader.h"
#include "server/rdb/rdb_writer.h"

void rdb_write_module_begin(struct rdb_writer *writer, const char *name, unsigned version);
void rdb_write_module_number(struct rdb_writer *writer, uint64_t number);
void rdb_write_module_string(struct rdb_writer *writer, struct bytes text);
void rdb_write_module_end(struct rdb_writer *writer);

/* STATUS_UNSUPPORTED for the value of another module, or of a later version than `newest`. */
MUST_USE enum status rdb_read_module_begin(struct rdb_reader *reader, const char *name,
                                           unsigned newest, unsigned *out_version);
MUST_USE enum status rdb_read_module_number(struct rdb_reader *reader, uint64_t *out);
/* The view ends with the next call on this reader. */
MUST_USE enum status rdb_read_module_string(struct rdb_reader *reader, struct bytes *out);
MUST_USE enum status rdb_read_module_end(struct rdb_reader *reader);

/* Copies a whole value, of whichever module. The writer's status is its own. */
MUST_USE enum status rdb_copy_module_value(struct rdb_reader *reader, struct rdb_writer *writer);
