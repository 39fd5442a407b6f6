/* Finds the members of a large object by name, in about 6 bytes for each.
 *
 * It stores positions: they are stable, since a removal moves only the last member. The table grows and
 * shrinks by one bucket at a time (linear hashing), so no change takes long.
 */
#pragma once

#include "server/base/mem_mover.h"
#include "server/types/json/json_value.h"

/* An index of all members below the root. O(n) */
struct json_index *json_index_create(const struct json_node *root, uint64_t seed);
struct json_index *json_index_copy(const struct json_index *index);
void json_index_destroy(struct json_index *index); /* NULL is fine. */
size_t json_index_memory_used(const struct json_index *index);

uint64_t json_name_hash(struct bytes name, uint64_t seed);

/* These use the root's index. */
bool json_index_find(const struct json_node *root, struct bytes name, struct json_entry *out);
void json_index_add(const struct json_node *root,
                    uint32_t position); /* After the tree has changed. */
void json_index_remove(const struct json_node *root, uint32_t position); /* Before it changes. */

/* Moves as large a share of the index as these positions are of the object. */
void json_index_compact(struct json_node *root, uint32_t first, uint32_t count,
                        struct mem_mover *mover);
