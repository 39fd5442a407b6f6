#include "server/types/array/array_value.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"

/* -- leaves, in the tree or alone -- */

static int compare_index(const void *wanted, const struct leaf_key *key) {
    uint64_t index = *(const uint64_t *)wanted;
    return (index > key->high) - (index < key->high);
}

static struct leaf_key key_of(const struct array_leaf *leaf) {
    return (struct leaf_key){.high = leaf->first};
}

/* The leaf that has the index, or where it belongs. NULL: the array is empty. */
static struct array_leaf *find_leaf(const struct array *array, uint64_t index,
                                    struct leaf_place *place) {
    if (array->tree == NULL) return array->only;
    bool is_found = leaf_tree_find_high(array->tree, index, place) ||
                    leaf_tree_find(array->tree, compare_index, &index, place);
    return is_found ? leaf_place_leaf(place) : NULL;
}

/* Moves the place to a neighbour. NULL, with the place unchanged, when there is none. */
static struct array_leaf *step_leaf(const struct array *array, struct leaf_place *place,
                                    bool is_reverse) {
    if (array->tree == NULL) return NULL;
    bool has_more = is_reverse ? leaf_place_previous(place) : leaf_place_next(place);
    return has_more ? leaf_place_leaf(place) : NULL;
}

static void before_change(const struct array *array, const struct leaf_place *place) {
    if (array->tree != NULL) leaf_place_before_change(place);
}

/* Records the address, count and first index of the leaf at the place after a change. */
static void store_leaf(struct array *array, struct leaf_place *place, struct array_leaf *leaf) {
    if (array->tree == NULL) {
        array->only = leaf;
        return;
    }
    leaf_tree_set_leaf(place, leaf);
    if (leaf_place_count(place) != leaf->count)
        leaf_tree_set_count(array->tree, place, leaf->count);
    if (leaf_place_key(place).high != leaf->first) leaf_tree_set_key(place, key_of(leaf));
}

/* Adds a leaf whose indexes lie between those of the others. */
static void insert_leaf(struct array *array, struct array_leaf *leaf) {
    struct leaf_place place = {0};
    if (array->tree == NULL) {
        if (array->only == NULL) {
            array->only = leaf;
            return;
        }
        array->tree = leaf_tree_create_measured(true);
        leaf_tree_insert_after(array->tree, &place, array->only, array->only->count,
                               key_of(array->only));
        array->only = NULL;
    }
    if (leaf->first < find_leaf(array, leaf->first, &place)->first) {
        leaf_tree_insert_before(array->tree, &place, leaf, leaf->count, key_of(leaf));
    } else {
        leaf_tree_insert_after(array->tree, &place, leaf, leaf->count, key_of(leaf));
    }
}

/* Frees the leaf at the place. All places are invalid afterwards. */
static void remove_leaf(struct array *array, struct leaf_place *place) {
    if (array->tree == NULL) {
        mem_free(array->only);
        array->only = NULL;
        return;
    }
    leaf_place_before_change(place);
    mem_free(leaf_place_leaf(place));
    (void)leaf_tree_remove(array->tree, place);
    if (leaf_tree_leaf_count(array->tree) > 1) return;
    array->only = find_leaf(array, 0, place);
    leaf_tree_destroy(array->tree, NULL);
    array->tree = NULL;
}

/* -- life -- */

struct array *array_create(void) {
    return mem_alloc_zero(sizeof(struct array));
}

void array_destroy(struct array *array) {
    leaf_tree_destroy(array->tree, mem_free);
    mem_free(array->only);
    mem_free(array);
}

struct array *array_copy(const struct array *array) {
    struct array *copy = array_create();
    struct leaf_place place;
    for (const struct array_leaf *leaf = find_leaf(array, 0, &place); leaf != NULL;
         leaf = step_leaf(array, &place, false))
        insert_leaf(copy, array_leaf_copy(leaf));
    copy->next_index = array->next_index;
    return copy;
}

size_t array_memory_used(const struct array *array) {
    size_t bytes = mem_usable_size(array);
    if (array->tree == NULL)
        return bytes + (array->only == NULL ? 0 : mem_usable_size(array->only));
    return bytes + leaf_tree_memory_used(array->tree);
}

bool array_compact(struct array **inout_array, uint64_t *inout_rank, struct mem_mover *mover) {
    struct array *array = *inout_array;
    if (*inout_rank == 0) {
        array = *inout_array = mem_mover_compact(mover, array);
        array->only = mem_mover_compact(mover, array->only);
        if (array->tree != NULL) array->tree = leaf_tree_compact(array->tree, mover);
    }
    return array->tree == NULL || leaf_tree_compact_leaves(array->tree, inout_rank, mover, NULL);
}

/* -- reading -- */

uint64_t array_count(const struct array *array) {
    if (array->tree != NULL) return leaf_tree_count(array->tree);
    return array->only == NULL ? 0 : array->only->count;
}

size_t array_leaf_count(const struct array *array) {
    return array->tree != NULL ? leaf_tree_leaf_count(array->tree) : array->only != NULL;
}

uint64_t array_length(const struct array *array) {
    struct leaf_place place;
    const struct array_leaf *leaf = find_leaf(array, UINT64_MAX, &place);
    return leaf == NULL ? 0 : array_leaf_index(leaf, leaf->count - 1u) + 1;
}

static uint64_t rank_of(const struct array *array, uint64_t index) {
    struct leaf_place place;
    const struct array_leaf *leaf = find_leaf(array, index, &place);
    if (leaf == NULL) return 0;
    return (array->tree == NULL ? 0 : leaf_place_rank(&place)) + array_leaf_rank(leaf, index);
}

uint64_t array_count_between(const struct array *array, uint64_t low, uint64_t high) {
    return rank_of(array, high + 1) - rank_of(array, low);
}

static bool is_at(const struct array_leaf *leaf, uint32_t at, uint64_t index) {
    return at < leaf->count && array_leaf_index(leaf, at) == index;
}

bool array_get(const struct array *array, uint64_t index, struct bytes *out) {
    struct leaf_place place;
    const struct array_leaf *leaf = find_leaf(array, index, &place);
    if (leaf == NULL) return false;
    uint32_t at = array_leaf_rank(leaf, index);
    if (!is_at(leaf, at, index)) return false;
    *out = array_leaf_item(leaf, at).value;
    return true;
}

/* Moves a cursor that has left its leaf, at either end, to the next one. */
static void settle(struct array_cursor *cursor) {
    if (cursor->at < cursor->leaf->count) return;
    cursor->leaf = step_leaf(cursor->array, &cursor->place, cursor->is_reverse);
    if (cursor->leaf != NULL) cursor->at = cursor->is_reverse ? cursor->leaf->count - 1u : 0;
}

void array_cursor_begin(struct array_cursor *cursor, const struct array *array, uint64_t index,
                        bool is_reverse) {
    cursor->array = array;
    cursor->is_reverse = is_reverse;
    cursor->leaf = find_leaf(array, index, &cursor->place);
    if (cursor->leaf == NULL) return;
    cursor->at = array_leaf_rank(cursor->leaf, index);
    if (is_reverse && !is_at(cursor->leaf, cursor->at, index)) cursor->at--;
    settle(cursor);
}

bool array_cursor_next(struct array_cursor *cursor, struct array_item *out) {
    if (cursor->leaf == NULL) return false;
    *out = array_leaf_item(cursor->leaf, cursor->at);
    cursor->at = cursor->is_reverse ? cursor->at - 1 : cursor->at + 1;
    settle(cursor);
    return true;
}

uint32_t array_cursor_read_integers(struct array_cursor *cursor, uint64_t last,
                                    int64_t out[static ARRAY_LEAF_COUNT_MAX]) {
    const struct array_leaf *leaf = cursor->leaf;
    if (leaf == NULL) return 0;
    uint32_t rank = array_leaf_rank(leaf, last);
    uint64_t cap = cursor->is_reverse ? sub_or_zero(cursor->at + 1, rank)
                                      : sub_or_zero(rank + is_at(leaf, rank, last), cursor->at);
    uint32_t count =
        array_leaf_read_integers(leaf, cursor->at, cursor->is_reverse, out, (uint32_t)cap);
    cursor->at = cursor->is_reverse ? cursor->at - count : cursor->at + count;
    settle(cursor);
    return count;
}

/* -- changing -- */

/* A joined leaf is at most three quarters full, so that the next insertion does not split it again. */
static bool is_joinable(uint64_t count, uint64_t value_bytes) {
    return count * 4 <= (uint64_t)ARRAY_LEAF_COUNT_MAX * 3 &&
           value_bytes * 4 <= (uint64_t)ARRAY_LEAF_BYTES_MAX * 3;
}

/* Joins the leaf of the index and a neighbour, if they are small enough. */
static void join_leaves(struct array *array, uint64_t index, bool with_previous) {
    struct leaf_place place;
    struct array_leaf *found = find_leaf(array, index, &place);
    struct array_leaf *neighbour = step_leaf(array, &place, with_previous);
    if (found == NULL || neighbour == NULL ||
        !is_joinable((uint64_t)found->count + neighbour->count,
                     found->value_bytes + neighbour->value_bytes))
        return;
    if (!with_previous) (void)step_leaf(array, &place, true);
    before_change(array, &place);
    store_leaf(array, &place,
               with_previous ? array_leaf_append(neighbour, found, 0)
                             : array_leaf_append(found, neighbour, 0));
    (void)step_leaf(array, &place, false);
    remove_leaf(array, &place);
}

static void join_around(struct array *array, uint64_t index) {
    if (array->tree != NULL) join_leaves(array, index, false);
    if (array->tree != NULL) join_leaves(array, index, true);
}

static void split_leaf(struct array *array, struct leaf_place *place, struct array_leaf *leaf,
                       uint32_t at) {
    struct array_leaf *tail = array_leaf_append(NULL, leaf, at);
    store_leaf(array, place, array_leaf_splice(leaf, at, leaf->count - at, NULL, 0));
    insert_leaf(array, tail);
}

/* Adds an item that lies before or after the full leaf at the place. That leaf stays full, so an
 * array that is filled in either order has only full leaves. */
static void add_beside(struct array *array, struct leaf_place *place, bool is_after,
                       const struct array_item *item) {
    struct array_leaf *next = is_after ? step_leaf(array, place, false) : NULL;
    if (next != NULL && array_leaf_fits(next->count + 1u, next->value_bytes + item->value.len)) {
        before_change(array, place);
        store_leaf(array, place, array_leaf_splice(next, 0, 0, item, 1));
    } else {
        insert_leaf(array, array_leaf_splice(NULL, 0, 0, item, 1));
    }
}

bool array_set(struct array *array, uint64_t index, struct bytes value) {
    const struct array_item item = {index, value};
    for (;;) { // Each round splits the item's leaf, and a leaf of one value takes any item.
        struct leaf_place place;
        struct array_leaf *leaf = find_leaf(array, index, &place);
        if (leaf == NULL) {
            array->only = array_leaf_splice(NULL, 0, 0, &item, 1);
            return true;
        }
        before_change(array, &place);
        uint32_t at = array_leaf_rank(leaf, index);
        bool is_new = !is_at(leaf, at, index);
        size_t old_len = is_new ? 0 : array_leaf_item(leaf, at).value.len;
        if (array_leaf_fits(leaf->count + (uint64_t)is_new,
                            leaf->value_bytes - old_len + value.len)) {
            store_leaf(array, &place, array_leaf_splice(leaf, at, !is_new, &item, 1));
            if (value.len < old_len / 2) join_around(array, index);
            return is_new;
        }
        if (is_new && (at == 0 || at == leaf->count)) {
            add_beside(array, &place, at > 0, &item);
            return true;
        }
        bool is_long = value.len > ARRAY_LEAF_BYTES_MAX / 2;
        split_leaf(array, &place, leaf, !is_long ? leaf->count / 2u : at > 0 ? at : 1);
    }
}

uint64_t array_delete(struct array *array, uint64_t low, uint64_t high) {
    uint64_t deleted = 0;
    bool may_join = false;
    for (bool has_more = true; has_more;) {
        struct array_cursor cursor;
        array_cursor_begin(&cursor, array, low, false);
        struct array_leaf *leaf = cursor.leaf;
        uint32_t count = leaf == NULL ? 0 : array_leaf_rank(leaf, high + 1) - cursor.at;
        if (count == 0) break;
        deleted += count;
        has_more = cursor.at + count == leaf->count;
        if (count == leaf->count) {
            remove_leaf(array, &cursor.place);
            may_join = true;
        } else {
            before_change(array, &cursor.place);
            leaf = array_leaf_splice(leaf, cursor.at, count, NULL, 0);
            store_leaf(array, &cursor.place, leaf);
            may_join |= is_joinable(leaf->count, leaf->value_bytes);
        }
    }
    if (!may_join) return deleted;
    join_around(array, low);
    // The leaf after the range may have lost its first values.
    struct array_cursor after;
    array_cursor_begin(&after, array, high, false);
    if (after.leaf != NULL && after.at == 0) join_around(array, after.leaf->first);
    return deleted;
}
