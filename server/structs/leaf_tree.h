/* A counted B+tree over leaves that its user fills: finds a leaf by rank or by key in O(log n).
 *
 * The tree knows how many elements each leaf has and, if it has keys, the key of each leaf's first
 * element. Only the user knows what a leaf is: a listpack, or an array of scores. Lists use ranks,
 * sorted sets ranks and keys, streams keys.
 *
 * Words
 *   leaf   a block of elements that the user allocates, grows, splits and frees; never empty while
 *          it is in the tree
 *   rank   how many elements come before an element: 0 .. leaf_tree_count - 1
 *   key    16 bytes for a leaf's first element, compared by the user's function
 *   place  the path from the root to a leaf; invalid after any change of the tree that was not made
 *          through this place
 *
 * Every function is O(log n) in the number of leaves unless it says otherwise. Memory: 32 bytes for
 * each leaf in inner nodes that are half full.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/compiler.h"
#include "server/base/mem_mover.h"

struct cow_reader;
struct leaf_tree;
struct leaf_tree_node;

struct leaf_key {
    uint64_t high;
    uint64_t low;
};

enum { LEAF_TREE_DEPTH_MAX = 16 };

struct leaf_place {
    struct leaf_tree_node *nodes[LEAF_TREE_DEPTH_MAX]; /* From the root down. */
    uint16_t indexes[LEAF_TREE_DEPTH_MAX];
    uint32_t depth;
    struct cow_reader *readers; /* Those of the tree. */
};

/* Creates an empty tree. Never NULL. Keys cost 16 bytes for each leaf; without them a leaf is found
 * by its rank only, and keys that callers pass are ignored. */
struct leaf_tree *leaf_tree_create(bool has_keys);
/* A tree that also counts the memory of its leaves. Each leaf is one allocation, and the lowest two bits
 * of its address are the user's. leaf_tree_set_leaf must follow each reallocation. */
struct leaf_tree *leaf_tree_create_measured(bool has_keys);

/* Frees the tree; `free_leaf` (NULL: none) is called for each leaf. NULL tree is fine. O(leaves) */
void leaf_tree_destroy(struct leaf_tree *tree, void (*free_leaf)(void *leaf));

uint64_t leaf_tree_count(const struct leaf_tree *tree);    /* Elements. O(1) */
size_t leaf_tree_leaf_count(const struct leaf_tree *tree); /* O(1) */
/* Bytes that the allocator holds for the tree's own nodes and, if it is measured, for its leaves. O(1) */
size_t leaf_tree_memory_used(const struct leaf_tree *tree);
/* The same without the leaves. O(1) */
size_t leaf_tree_node_bytes(const struct leaf_tree *tree);

/* The sum of `measure` over all leaves, estimated from both ends and about `samples` leaves that are
 * spread evenly between them; 0: from all. O(samples * log n) */
size_t leaf_tree_estimate(const struct leaf_tree *tree, size_t samples,
                          size_t (*measure)(const void *leaf));

/* -- finding -- */

/* The first and the last leaf. False when the tree is empty. */
bool leaf_tree_first(const struct leaf_tree *tree, struct leaf_place *out);
bool leaf_tree_last(const struct leaf_tree *tree, struct leaf_place *out);

/* Finds the leaf that holds the element of this rank, and how many of the leaf's elements come
 * before it. False when there is no such rank. */
bool leaf_tree_at(const struct leaf_tree *tree, uint64_t rank, struct leaf_place *out,
                  uint64_t *out_offset);

/* Finds the last leaf whose key is not above the wanted one, or the first leaf when all are above:
 * the leaf that holds the element, or the one where it belongs. `compare` compares `wanted` (a key
 * in the caller's own form) with a leaf's key, as strcmp does. False when the tree is empty. */
bool leaf_tree_find(const struct leaf_tree *tree,
                    int (*compare)(const void *wanted, const struct leaf_key *key),
                    const void *wanted, struct leaf_place *out);

/* A faster way where keys are ordered by `high` first. False when the tree is empty, or when a key
 * has exactly this `high`: then leaf_tree_find must decide. */
bool leaf_tree_find_high(const struct leaf_tree *tree, uint64_t high, struct leaf_place *out);

/* Moves to the neighbour. False at the end; the place is then unchanged. O(1) amortised. */
bool leaf_place_next(struct leaf_place *place);
bool leaf_place_previous(struct leaf_place *place);

void *leaf_place_leaf(const struct leaf_place *place);
uint32_t leaf_place_count(const struct leaf_place *place); /* Elements in the leaf. */
struct leaf_key leaf_place_key(const struct leaf_place *place);
uint64_t leaf_place_rank(const struct leaf_place *place); /* Elements before the leaf. */

/* -- changing -- */

void leaf_place_keep(const struct leaf_place *place);

/* Must be called before the leaf, or anything that it points to, is changed, moved or freed: a
 * snapshot may still need it (structs/cow.h). */
static inline void leaf_place_before_change(const struct leaf_place *place) {
    if (UNLIKELY(place->readers != NULL)) leaf_place_keep(place);
}

/* Instead of that and of freeing the leaf, before leaf_tree_remove. A snapshot that needs the leaf takes it
 * without a copy. The leaf must be the single block `memory`, and point to nothing. */
void leaf_place_free_leaf(const struct leaf_place *place, const void *memory,
                          void (*free_leaf)(void *leaf));

/* Records that the leaf at the place has another address, another number of elements (not 0), or
 * another first key. Keys must stay in order. */
void leaf_tree_set_leaf(struct leaf_place *place, void *leaf); /* O(1) */
void leaf_tree_set_count(struct leaf_tree *tree, struct leaf_place *place, uint32_t count);
void leaf_tree_set_key(struct leaf_place *place, struct leaf_key key);

/* Inserts a leaf after (before) the one at the place, or into an empty tree. The place then is that
 * of the new leaf. */
void leaf_tree_insert_after(struct leaf_tree *tree, struct leaf_place *place, void *leaf,
                            uint32_t count, struct leaf_key key);
void leaf_tree_insert_before(struct leaf_tree *tree, struct leaf_place *place, void *leaf,
                             uint32_t count, struct leaf_key key);

/* Removes the leaf at the place; the caller owns it again, so read its address first. The place
 * then is that of the next leaf. Returns false, with the place invalid, when there is none. */
bool leaf_tree_remove(struct leaf_tree *tree, struct leaf_place *place);

/* -- moving -- */

/* What the user supplies so that the tree can move leaves to fuller runs of pages
 * (base/mem_mover.h). Leaves that are plain blocks need none of it. */
struct leaf_compactor {
    /* Moves the leaf at the place, and the objects that its elements from `first` on point to,
     * until the mover is spent. Returns the element where it stopped; it has done one at least. */
    uint32_t (*compact)(void *arg, struct leaf_place *place, uint32_t first);
    void *arg;
};

/* Moves the tree's head and returns its new address. Nodes and leaves follow step by step. */
MUST_USE struct leaf_tree *leaf_tree_compact(struct leaf_tree *tree, struct mem_mover *mover);

/* Moves nodes and leaves from the element `*inout_rank` on until the mover is spent. `compactor`
 * NULL: leaves are plain blocks. The tree may change between steps. True when the end was reached.
 */
bool leaf_tree_compact_leaves(struct leaf_tree *tree, uint64_t *inout_rank, struct mem_mover *mover,
                              const struct leaf_compactor *compactor);

/* -- for readers (structs/cow.h); all O(1) -- */

struct leaf_tree_child {
    const void *address; /* Of a node or a leaf. */
    bool is_leaf;
    uint32_t count; /* These two are those of a leaf. */
    struct leaf_key key;
};

struct cow_reader **leaf_tree_readers(struct leaf_tree *tree);
const struct leaf_tree_node *leaf_tree_root(const struct leaf_tree *tree); /* NULL: empty. */
uint32_t leaf_tree_child_count(const struct leaf_tree_node *node);
struct leaf_tree_child leaf_tree_child(const struct leaf_tree_node *node, uint32_t index);

/* -- for tests -- */

/* Asserts the counts, keys and fill of all nodes. O(leaves) */
void leaf_tree_check(const struct leaf_tree *tree,
                     int (*compare)(const struct leaf_key *a, const struct leaf_key *b));
