/* Small hashes: those whose OBJECT ENCODING is listpack. The record points to a block.
 *
 *     HASH_LISTPACK   a listpack: name, value, name, value ...
 *     HASH_SHAPED     the address of a shape (hash_shape_internal.h), then a strip of values (listpack.h)
 *
 * A shaped hash holds a reference to its shape. When it gains or loses a field it gets another
 * shape, or its names back. Both forms have the same entries, byte for byte.
 */
#pragma once

#include "server/types/hash/hash_internal.h"

void hash_small_destroy(struct record *record);
/* The block for another record of the same encoding. */
MUST_USE uint8_t *hash_small_copy_block(const struct record *record);
size_t hash_small_memory_used(const struct record *record);
void hash_small_save(const struct record *record, struct rdb_writer *writer);

size_t hash_small_count(const struct record *record);

/* The place of the field's value in the record's block; 0 when there is no such field. */
size_t hash_small_find(const struct record *record, struct bytes field);

/* False when the block could become too large with this pair. */
bool hash_small_fits(const struct record *record, struct bytes field, struct bytes value);

/* The caller checks the limits, and that the field is new. */
void hash_small_add(struct record *record, struct bytes field, struct bytes value);
/* These two return false if there is no such field. */
bool hash_small_replace(struct record *record, struct bytes field, struct bytes value);
bool hash_small_delete(struct record *record, struct bytes field);

/* Replies with each name and its value. */
void hash_small_reply(const struct record *record, struct reply_writer *reply);

/* The position of a walk, valid until the hash changes. It may be copied. */
struct hash_cursor {
    const uint8_t *names;
    const uint8_t *values;
    size_t name_place; /* 0: after the last pair. */
    size_t value_place;
};

/* Starts at pair `index`, which is at most the count. O(n) */
struct hash_cursor hash_cursor_at(const struct record *record, size_t index);
/* Returns the pair at the cursor and advances. */
struct hash_pair hash_cursor_next(struct hash_cursor *cursor);
