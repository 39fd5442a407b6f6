/* The structure of an array: one leaf (array_leaf.h), or a counted B+tree of leaves that is keyed by
 * their first indexes.
 *
 * Words
 *   index   the position of a value, 0 .. ARRAY_INDEX_MAX
 *   hole    an index without a value
 *   count   the number of values
 *   length  the highest index that has a value, plus one
 *   rank    how many values have a lower index
 *
 * Every function is O(log count) unless it says otherwise. Views of values end with the next change.
 */
#pragma once

#include "server/keyspace/data_type.h"
#include "server/structs/leaf_tree.h"
#include "server/types/array/array_leaf.h"

#define ARRAY_INDEX_MAX (UINT64_MAX - 1)

struct array {
    struct leaf_tree *tree;  /* NULL while there is at most one leaf, */
    struct array_leaf *only; /* which is this one. */
    uint64_t next_index;     /* Where ARINSERT writes; UINT64_MAX: no index is left. */
};

MUST_USE struct array *array_create(void);
void array_destroy(struct array *array);                      /* O(leaves) */
MUST_USE struct array *array_copy(const struct array *array); /* O(bytes) */

uint64_t array_count(const struct array *array);    /* O(1) */
size_t array_leaf_count(const struct array *array); /* O(1) */
uint64_t array_length(const struct array *array);
/* The number of values from `low` to `high`, both inclusive. */
uint64_t array_count_between(const struct array *array, uint64_t low, uint64_t high);

/* False for a hole. */
bool array_get(const struct array *array, uint64_t index, struct bytes *out);

/* True when the index was a hole. The value must not be a view into this array. */
bool array_set(struct array *array, uint64_t index, struct bytes value);

/* Removes the values from `low` to `high`, both inclusive, and returns how many there were.
 * O(log count) for each leaf in the range. */
uint64_t array_delete(struct array *array, uint64_t low, uint64_t high);

/* See struct data_type. array_compact may move the array itself. */
size_t array_memory_used(const struct array *array);
bool array_compact(struct array **array, uint64_t *inout_rank, struct mem_mover *mover);

/* A walk over the values in one direction, which skips holes. It ends with the next change. */
struct array_cursor {
    const struct array *array;
    struct array_leaf *leaf; /* NULL: there are no more values. */
    uint32_t at;
    bool is_reverse;
    struct leaf_place place;
};

/* Starts at `index`, or at the next value in that direction. */
void array_cursor_begin(struct array_cursor *cursor, const struct array *array, uint64_t index,
                        bool is_reverse);

/* Returns the next value and moves past it. False at the end. O(1) amortised. */
bool array_cursor_next(struct array_cursor *cursor, struct array_item *out);

/* Moves past the next values of one leaf, up to index `last`, while array_leaf_read_integers parses them.
 * Returns how many; 0 need not be the end. */
uint32_t array_cursor_read_integers(struct array_cursor *cursor, uint64_t last,
                                    int64_t out[static ARRAY_LEAF_COUNT_MAX]);
