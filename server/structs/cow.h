/* Copy on write inside a structure: a reader gets each part as it was when the reader began.
 *
 * A part is a leaf of a tree, or has a number: a range of a table's order, a piece of a string, a
 * node of a graph. A structure has a list of its readers, which is usually empty. Before it changes
 * a part it tells them, and each reader that still needs the part keeps a copy. So:
 *
 *     a part that a reader has neither read nor kept is as it was when the reader began
 *
 * Beginning is O(1). The structure's lock covers its readers. While it has any, neither the structure
 * nor its leaves may be moved in memory without telling them.
 */
#pragma once

#include "server/base/ledger.h"
#include "server/structs/leaf_tree.h"
#include "server/structs/table.h"

/* A leaf, or neighbouring parts with numbers. */
struct cow_part {
    const void *source; /* The leaf, or the structure. */
    uint64_t first;     /* The parts first .. end - 1 of `total`; for a leaf, all its elements. */
    uint64_t end;
    uint64_t total;
    struct leaf_key key; /* Of a leaf. */
};

/* Has a reader for each structure of one value. */
struct cow_owner {
    /* Returns a copy of the part in any form, as one block of `account`. Never NULL. */
    void *(*keep)(struct cow_reader *reader, const struct cow_part *part);
    /* Its readers hold so many more, or fewer, bytes of removed leaves. NULL: they take no leaves. */
    void (*count_leaves)(struct cow_owner *owner, int64_t bytes);
    enum ledger_account account;
    struct cow_reader *first;
};

/* The owner sets the first two members and zeroes the rest. Such a reader has no parts yet. */
struct cow_reader {
    struct cow_owner *owner;
    struct cow_reader *next_of_owner;
    struct cow_reader **list; /* In the structure; NULL: detached. */
    struct cow_reader *next;
    struct table index; /* Kept copies by number, or unchanged items by address. */

    const void *source;
    uint64_t cursor;
    uint64_t total;

    struct cow_item *items;     /* What is left of a tree, in order: subtrees, leaves and copies. */
    struct cow_item *last_read; /* Its leaf may still be in use. */
    void (*free_leaf)(void *leaf);
    bool is_reversed;
};

/* -- reading -- */

void cow_begin_numbered(struct cow_reader *reader, struct cow_reader **list, const void *source,
                        uint64_t total);
void cow_begin_tree(struct cow_reader *reader, struct leaf_tree *tree, bool is_reversed);

/* Takes what comes next: a copy, which the caller then owns, or else (*out_kept is NULL) parts of the
 * structure, which are valid until it changes or the next call. False at the end. */
bool cow_next(struct cow_reader *reader, struct cow_part *out_part, void **out_kept);

/* Keeps all that is left, and detaches the reader. O(parts) */
void cow_keep_rest(struct cow_reader *reader);
/* Leaves the structure. Only cow_deinit may follow, which needs no lock. */
void cow_detach(struct cow_reader *reader);
void cow_deinit(struct cow_reader *reader);

/* How many parts of about a kilobyte a table with this much memory has. */
uint64_t cow_table_parts(const struct table *table, size_t bytes);
/* Visits the records of these parts. */
void cow_table_walk(const struct table *table, const struct cow_part *part,
                    const struct table_hasher *hasher,
                    void (*visit)(void *arg, struct record *record), void *arg);

/* -- changing; for a leaf see leaf_place_before_change -- */

void cow_keep_number(struct cow_reader *readers, uint64_t number);
void cow_keep_order(struct cow_reader *readers, uint64_t order);

static inline void cow_before_change(struct cow_reader *readers, uint64_t number) {
    if (UNLIKELY(readers != NULL)) cow_keep_number(readers, number);
}

/* Before a table's record of this order is added, changed or removed. */
static inline void cow_before_table_change(struct cow_reader *readers, uint64_t order) {
    if (UNLIKELY(readers != NULL)) cow_keep_order(readers, order);
}

/* Before the structure is freed or overwritten. It has no readers afterwards. */
static inline void cow_before_end(struct cow_reader *const *list) {
    while (UNLIKELY(*list != NULL))
        cow_keep_rest(*list);
}

/* A structure of numbered parts, with its list, has a new address. */
void cow_moved(struct cow_reader **list, const void *source);

/* For the tree: before a node or a leaf changes, after the same call for the nodes above it. */
void cow_keep_address(struct cow_reader *readers, const void *address);
/* Instead of that, before a leaf of `bytes` is removed. True: a reader has taken it, and will free it. */
bool cow_offer_leaf(struct cow_reader *readers, const void *leaf, size_t bytes,
                    void (*free_leaf)(void *leaf));
/* For assertions: whether a reader relies on this leaf. */
bool cow_needs_address(const struct cow_reader *readers, const void *address);
