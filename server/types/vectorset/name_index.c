#include "server/types/vectorset/name_index.h"

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/structs/pointer_leaf.h"

/* A leaf's key is the address of its first record. */
static struct leaf_key key_of(const struct packed_pointer *leaf) {
    return (struct leaf_key){.low = pointer_leaf_bits(leaf, 0)};
}

static int compare_to_key(const void *name, const struct leaf_key *key) {
    // NOLINTNEXTLINE(performance-no-int-to-ptr): see key_of.
    const struct record *first = (const void *)(uintptr_t)key->low;
    return bytes_compare(*(const struct bytes *)name, record_key(first));
}

bool name_index_seek(const struct leaf_tree *tree, struct bytes name, struct name_cursor *out) {
    if (!leaf_tree_find(tree, compare_to_key, &name, &out->place)) return false;
    const struct packed_pointer *leaf = leaf_place_leaf(&out->place);
    out->at = 0;
    for (uint32_t high = leaf_place_count(&out->place); out->at < high;) {
        uint32_t middle = (out->at + high) / 2;
        if (bytes_compare(record_key(pointer_leaf_get(leaf, middle)), name) < 0) {
            out->at = middle + 1;
        } else {
            high = middle;
        }
    }
    return true;
}

const struct record *name_index_next(struct name_cursor *cursor) {
    if (cursor->at == leaf_place_count(&cursor->place)) {
        if (!leaf_place_next(&cursor->place)) return NULL;
        cursor->at = 0;
    }
    return pointer_leaf_get(leaf_place_leaf(&cursor->place), cursor->at++);
}

static void store_leaf(struct leaf_tree *tree, struct leaf_place *place,
                       struct packed_pointer *leaf, uint32_t count) {
    leaf_tree_set_leaf(place, leaf);
    leaf_tree_set_count(tree, place, count);
    leaf_tree_set_key(place, key_of(leaf));
}

static void split_leaf(struct leaf_tree *tree, struct leaf_place *place) {
    enum { KEPT = POINTER_LEAF_MAX / 2 };
    struct packed_pointer *leaf = leaf_place_leaf(place);
    struct packed_pointer *upper = pointer_leaf_split(&leaf, POINTER_LEAF_MAX, KEPT);
    store_leaf(tree, place, leaf, KEPT);
    leaf_tree_insert_after(tree, place, upper, POINTER_LEAF_MAX - KEPT, key_of(upper));
}

void name_index_insert(struct leaf_tree *tree, const struct record *record) {
    struct name_cursor cursor = {0};
    if (!name_index_seek(tree, record_key(record), &cursor)) {
        struct packed_pointer *leaf = pointer_leaf_create(record);
        leaf_tree_insert_after(tree, &cursor.place, leaf, 1, key_of(leaf));
        return;
    }
    uint32_t count = leaf_place_count(&cursor.place) + 1;
    store_leaf(tree, &cursor.place,
               pointer_leaf_insert(leaf_place_leaf(&cursor.place), count - 1, cursor.at, record),
               count);
    if (count == POINTER_LEAF_MAX) split_leaf(tree, &cursor.place);
}

void name_index_remove(struct leaf_tree *tree, struct bytes name) {
    struct name_cursor cursor;
    bool has_names = name_index_seek(tree, name, &cursor);
    ASSERT(has_names);
    struct packed_pointer *leaf = leaf_place_leaf(&cursor.place);
    uint32_t count = leaf_place_count(&cursor.place);
    if (count > 1) {
        store_leaf(tree, &cursor.place, pointer_leaf_remove(leaf, count, cursor.at, 1), count - 1);
    } else {
        mem_free(leaf);
        leaf_tree_remove(tree, &cursor.place);
    }
}

void name_index_replace(struct name_cursor *cursor, const struct record *record) {
    struct packed_pointer *leaf = leaf_place_leaf(&cursor->place);
    pointer_leaf_set(leaf, cursor->at, record);
    leaf_tree_set_key(&cursor->place, key_of(leaf));
}
