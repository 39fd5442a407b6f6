/* The elements of a vector set in the byte order of their names: a counted tree over leaves of
 * pointers to their records. It takes about 9 bytes an element, and owns no record.
 *
 * Every function is O(log n). Keys of the records are read, so a record must stay valid while the
 * tree has it. Create the tree with keys; free it with leaf_tree_destroy(tree, mem_free).
 */
#pragma once

#include "server/structs/leaf_tree.h"
#include "server/structs/record.h"

/* A position in the order. Invalid after a change of the tree. */
struct name_cursor {
    struct leaf_place place;
    uint32_t at; /* In the leaf; its count means behind the leaf. */
};

/* Finds the first name that is not lower. False if the tree is empty. */
bool name_index_seek(const struct leaf_tree *tree, struct bytes name, struct name_cursor *out);

/* The record at the cursor, which then moves on. NULL at the end. O(1) */
const struct record *name_index_next(struct name_cursor *cursor);

/* The record's name must be new. */
void name_index_insert(struct leaf_tree *tree, const struct record *record);
/* The name must be there. */
void name_index_remove(struct leaf_tree *tree, struct bytes name);
/* Replaces the record whose name was sought by one with the same name. The old one is not read. */
void name_index_replace(struct name_cursor *cursor, const struct record *record);
