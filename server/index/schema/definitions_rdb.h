/* A table of definitions in a dump file, and as a string between nodes and tools
 * (docs/internals/spec/index-formats.md). */
#pragma once

#include "server/index/schema/definitions.h"
#include "server/rdb/rdb_file.h"

/* Appends the whole table. */
void definitions_encode(const struct definitions *table, struct buffer *out);

/* Merges an encoded table into `table`. False: the bytes are damaged, and nothing has changed. */
MUST_USE bool definitions_decode(struct definitions *table, struct bytes encoded);

/* Writes the items that precede a file's keys. An empty table has none. */
void definitions_save(const struct definitions *table, struct rdb_writer *writer);

/* Call it with each item of a file. It merges the item's definitions, if any, into the table. Damage
 * fails the file's reader. Indexes that this server can't have are left out, and described in `refusals`.
 *
 * True: the item belongs to search, and nothing of it was left out. */
bool definitions_load(struct definitions *table, struct rdb_file *file, const struct rdb_item *item,
                      struct buffer *refusals);
