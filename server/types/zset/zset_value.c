/* The structure of a sorted set: a strip, a listpack, or a table with a tree over its records. */
#define XXH_INLINE_ALL
#include <math.h>

#include <xxhash.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/structs/pointer_leaf.h"
#include "server/types/zset/zset_internal.h"
#include "server/types/zset/zset_strip_internal.h"

enum {
    LEAF_MAX = POINTER_LEAF_MAX,
    SCORE_BYTES_MAX = 32, /* The text of a score in a listpack. */
};

static uint64_t member_order(const void *state, struct bytes member) {
    const uint64_t *seed = state;
    return XXH3_64bits_withSeed(member.data, member.len, *seed);
}

struct table_hasher zset_hasher(const struct zset_table *set) {
    return (struct table_hasher){
        .order = member_order, .state = &set->seed, .counted_bytes = (size_t *)&set->pool.bytes};
}

static uint8_t *block_of(const struct record *record) {
    return record_pointer(record);
}

struct zset_table *zset_table_of(const struct record *record) {
    return record_encoding(record) == ZSET_TABLE ? record_pointer(record) : NULL;
}

/* -- scores -- */

static inline uint8_t *score_bytes(const struct record *member) {
    return LIKELY(record_is_bare(member)) ? slim_tail(member) : record_payload(member);
}

double zset_record_score(const struct record *member) {
    double score;
    memcpy(&score, score_bytes(member), sizeof(score));
    return score;
}

void zset_record_set_score(struct record *member, double score) {
    memcpy(score_bytes(member), &score, sizeof(score));
}

static double score_at(const uint8_t *block, size_t member_at) {
    return zset_score_of_stored(listpack_get(block, listpack_next(block, member_at)));
}

/* -- the order of the tree -- */

struct position {
    double score;
    struct bytes member;
};

/* Maps scores to numbers of the same order; both zeros get the same one. */
static uint64_t score_order(double score) {
    uint64_t bits;
    if (score == 0) score = 0;
    memcpy(&bits, &score, sizeof(bits));
    return (bits >> 63) != 0 ? ~bits : bits | (uint64_t)1 << 63;
}

static struct leaf_key key_of(const struct record *first) {
    return (struct leaf_key){score_order(zset_record_score(first)), (uint64_t)(uintptr_t)first};
}

static const struct record *first_of(const struct leaf_key *key) {
    return (const struct record *)(uintptr_t)key->low;
}

static int compare_position(const struct position *position, const struct record *member) {
    double score = zset_record_score(member);
    if (position->score != score) return position->score < score ? -1 : 1;
    return bytes_compare(position->member, record_key(member));
}

static int compare_to_key(const void *wanted, const struct leaf_key *key) {
    const struct position *position = wanted;
    uint64_t order = score_order(position->score);
    if (order != key->high) return order < key->high ? -1 : 1;
    return bytes_compare(position->member, record_key(first_of(key)));
}

static bool find_leaf(const struct leaf_tree *tree, const struct position *position,
                      struct leaf_place *out) {
    return leaf_tree_find_high(tree, score_order(position->score), out) ||
           leaf_tree_find(tree, compare_to_key, position, out);
}

/* -- leaves -- */

static struct record *member_at(const struct packed_pointer *leaf, size_t index) {
    return pointer_leaf_get(leaf, index);
}

/* The first member of the leaf that is not before the position. */
static uint32_t lower_bound(const struct packed_pointer *leaf, uint32_t count,
                            const struct position *position) {
    uint32_t low = 0;
    uint32_t high = count;
    // Each comparison reads another record. Prefetching the candidates of three rounds at once lets
    // their cache misses overlap.
    for (uint32_t round = 0; low < high; round++) {
        for (uint32_t i = 1; round % 3 == 0 && high - low > 2 && i < 8; i++)
            PREFETCH(member_at(leaf, low + (high - low) * i / 8));
        uint32_t middle = (low + high) / 2;
        if (compare_position(position, member_at(leaf, middle)) > 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void put_leaf_behind(struct leaf_tree *tree, struct leaf_place *place,
                            struct packed_pointer *leaf, uint32_t count) {
    leaf_tree_insert_after(tree, place, leaf, count, key_of(member_at(leaf, 0)));
}

static void insert_at(struct leaf_tree *tree, struct leaf_place *place, uint32_t index,
                      struct record *member) {
    leaf_place_before_change(place);
    uint32_t count = leaf_place_count(place);
    leaf_tree_set_leaf(place, pointer_leaf_insert(leaf_place_leaf(place), count, index, member));
    leaf_tree_set_count(tree, place, count + 1);
    if (index == 0) leaf_tree_set_key(place, key_of(member));
}

/* Splits a full leaf. The place is then the half where `*index` belongs. */
static void split_leaf(struct leaf_tree *tree, struct leaf_place *place, uint32_t *index) {
    leaf_place_before_change(place);
    enum { HALF = LEAF_MAX / 2 };
    struct packed_pointer *leaf = leaf_place_leaf(place);
    struct packed_pointer *upper = pointer_leaf_split(&leaf, LEAF_MAX, HALF);
    leaf_tree_set_leaf(place, leaf);
    leaf_tree_set_count(tree, place, HALF);
    put_leaf_behind(tree, place, upper, LEAF_MAX - HALF);
    if (*index > HALF) {
        *index -= HALF;
    } else {
        leaf_place_previous(place);
    }
}

static void tree_insert(struct leaf_tree *tree, struct record *member) {
    struct position position = {zset_record_score(member), record_key(member)};
    struct leaf_place place = {0};
    if (!find_leaf(tree, &position, &place)) {
        put_leaf_behind(tree, &place, pointer_leaf_create(member), 1);
        return;
    }
    uint32_t count = leaf_place_count(&place);
    uint32_t index = lower_bound(leaf_place_leaf(&place), count, &position);
    if (count == LEAF_MAX) {
        struct leaf_place next = place;
        if (index == count && !leaf_place_next(&next)) {
            // Members that are added in order fill one leaf after the other.
            put_leaf_behind(tree, &place, pointer_leaf_create(member), 1);
            return;
        }
        split_leaf(tree, &place, &index);
    }
    insert_at(tree, &place, index, member);
}

/* Finds a member that exists. */
static uint32_t tree_find(struct leaf_tree *tree, const struct record *member,
                          struct leaf_place *out) {
    struct position position = {zset_record_score(member), record_key(member)};
    find_leaf(tree, &position, out);
    return pointer_leaf_find(leaf_place_leaf(out), member);
}

/* Joins the leaf at the place with the next one when both are small. */
static void join_with_next(struct leaf_tree *tree, struct leaf_place *place) {
    struct leaf_place next = *place;
    uint32_t count = leaf_place_count(place);
    if (count > LEAF_MAX / 4 || !leaf_place_next(&next)) return;
    uint32_t more = leaf_place_count(&next);
    if (count + more > LEAF_MAX / 2) return;
    leaf_place_before_change(place);
    leaf_place_before_change(&next);
    struct packed_pointer *behind = leaf_place_leaf(&next);
    struct packed_pointer *leaf = leaf_place_leaf(place);
    leaf_tree_remove(tree, &next);
    // The place may be invalid now: the removal may have moved leaves between nodes.
    struct position position = {zset_record_score(member_at(leaf, 0)),
                                record_key(member_at(leaf, 0))};
    find_leaf(tree, &position, place);
    leaf = pointer_leaf_resize(leaf, count, count + more);
    memcpy(leaf + count, behind, more * sizeof(*leaf));
    mem_free(behind);
    leaf_tree_set_leaf(place, leaf);
    leaf_tree_set_count(tree, place, count + more);
}

/* Removes `count` members from `index` on from the leaf, which has that many. Returns false when
 * the leaf is removed and none follows; else the place is that leaf or the next one. */
static bool remove_at(struct leaf_tree *tree, struct leaf_place *place, uint32_t index,
                      uint32_t count) {
    leaf_place_before_change(place);
    uint32_t held = leaf_place_count(place);
    struct packed_pointer *leaf = leaf_place_leaf(place);
    if (held == count) {
        mem_free(leaf);
        return leaf_tree_remove(tree, place);
    }
    leaf = pointer_leaf_remove(leaf, held, index, count);
    leaf_tree_set_leaf(place, leaf);
    leaf_tree_set_count(tree, place, held - count);
    if (index == 0) leaf_tree_set_key(place, key_of(member_at(leaf, 0)));
    return true;
}

static void tree_remove(struct leaf_tree *tree, const struct record *member) {
    struct leaf_place place;
    uint32_t index = tree_find(tree, member, &place);
    if (remove_at(tree, &place, index, 1)) join_with_next(tree, &place);
}

/* True when a member can stay where it is with another score. */
static bool keeps_place(const struct leaf_place *place, uint32_t index, double score) {
    struct packed_pointer *leaf = leaf_place_leaf(place);
    uint32_t count = leaf_place_count(place);
    return index > 0 && index + 1 < count &&
           zset_record_score(member_at(leaf, index - 1)) < score &&
           score < zset_record_score(member_at(leaf, index + 1));
}

static void tree_move(struct leaf_tree *tree, struct record *member, double score) {
    struct leaf_place place;
    uint32_t index = tree_find(tree, member, &place);
    if (keeps_place(&place, index, score)) {
        leaf_place_before_change(&place);
        zset_record_set_score(member, score);
        return;
    }
    if (remove_at(tree, &place, index, 1)) join_with_next(tree, &place);
    zset_record_set_score(member, score);
    tree_insert(tree, member);
}

/* -- life -- */

static struct record *create_around(struct bytes key, enum zset_encoding encoding, void *value) {
    return record_create_pointer(
        &(struct record_spec){.type = RECORD_ZSET, .encoding = encoding, .key = key}, value);
}

struct record *zset_record_create(struct bytes key) {
    return body_record_create(RECORD_ZSET, ZSET_STRIP, key);
}

struct record *zset_fit(struct record *record) {
    if (record_encoding(record) == ZSET_LISTPACK) return zset_strip_fit_listpack(record);
    return zset_is_strip(record) ? body_fit(record) : body_fit_pointer(record);
}

static struct zset_table *create_table(uint64_t seed) {
    struct zset_table *set = mem_alloc_zero(sizeof(*set));
    set->seed = seed;
    set->tree = leaf_tree_create_measured(true);
    return set;
}

void zset_prefetch(const struct record *record, struct bytes member, unsigned step) {
    const struct zset_table *set = zset_table_of(record);
    if (step == 0) {
        body_prefetch(record);
    } else if (set != NULL && member.data != NULL) {
        table_prefetch_step(&set->table, member_order(&set->seed, member), step - 1);
    }
}

static struct record *insert_member(struct zset_table *set, struct bytes member, uint64_t order,
                                    double score) {
    struct table_hasher hasher = zset_hasher(set);
    struct record *record =
        member.len <= RECORD_BARE_KEY_MAX
            ? slim_create(&set->pool, member, sizeof(score))
            : record_create(&(struct record_spec){.key = member, .payload = {NULL, sizeof(score)}});
    if (UNLIKELY(member.len > RECORD_BARE_KEY_MAX)) set->pool.bytes += record_memory_used(record);
    zset_record_set_score(record, score);
    table_insert_take(&set->table, record, order, &hasher);
    return record;
}

struct record *zset_find_or_insert(struct zset_table *set, struct bytes member, double score,
                                   bool *out_is_new) {
    uint64_t order = member_order(&set->seed, member);
    struct record *found = table_find(&set->table, member, order);
    *out_is_new = found == NULL;
    return found != NULL ? found : insert_member(set, member, order, score);
}

void zset_plant_tree(struct zset_table *set, struct record *const *members, size_t count) {
    struct leaf_place place = {0};
    for (size_t first = 0; first < count; first += LEAF_MAX) {
        uint32_t held = count - first < LEAF_MAX ? (uint32_t)(count - first) : LEAF_MAX;
        struct packed_pointer *leaf = pointer_leaf_resize(NULL, 0, held);
        for (uint32_t i = 0; i < held; i++)
            pointer_leaf_set(leaf, i, members[first + i]);
        put_leaf_behind(set->tree, &place, leaf, held);
    }
}

/* A table with the members of a set of either encoding. */
static struct zset_table *table_from(const struct record *record, uint64_t seed) {
    struct zset_table *set = create_table(seed);
    size_t count = zset_count(record);
    if (count == 0) return set;
    if (count > 1) table_reserve(&set->table, (uint32_t)count);
    struct record **members = mem_alloc(count * sizeof(struct record *));
    struct zset_cursor cursor;
    zset_cursor_begin(&cursor, record, 0);
    for (size_t i = 0; i < count; i++, zset_cursor_next(&cursor)) {
        char scratch[NUMBER_TEXT_MAX];
        struct zset_element element = zset_cursor_get(&cursor);
        struct bytes name = element_text(&element.member, scratch);
        members[i] = insert_member(set, name, member_order(&seed, name), element.score);
    }
    zset_plant_tree(set, members, count);
    mem_free(members);
    return set;
}

/* `pool` is that of the set, or NULL when all its members are freed. */
static void free_member(void *pool, struct record *member) {
    if (record_is_bare(member)) {
        slim_destroy(pool, member, sizeof(double));
    } else {
        if (pool != NULL) ((struct slim_pool *)pool)->bytes -= record_memory_used(member);
        record_free(member);
    }
}

void zset_destroy(struct record *record) {
    struct zset_table *set = zset_table_of(record);
    if (set == NULL) {
        body_destroy(record);
        return;
    }
    struct table_hasher hasher = zset_hasher(set);
    leaf_tree_destroy(set->tree, mem_free);
    table_walk(&set->table, 0, 0, &hasher, free_member, NULL);
    table_deinit(&set->table);
    mem_free(set);
}

void zset_record_free(struct record *record) {
    zset_destroy(record);
    record_free(record);
}

/* -- moving: the table, a leaf, and keys of the tree point to a member -- */

struct compacting {
    struct zset_table *set;
    struct mem_mover *mover;
};

static struct table_entry entry_of(const struct zset_table *set, const struct record *member) {
    struct bytes name = record_key(member);
    return table_find_entry(&set->table, name, member_order(&set->seed, name));
}

static void point_to(struct leaf_place *place, uint32_t index, struct record *member) {
    pointer_leaf_set(leaf_place_leaf(place), index, member);
    if (index == 0) leaf_tree_set_key(place, key_of(member));
}

/* Updates the pointers to the member's twin, which moves with it. */
static struct record *move_slim(const struct compacting *state, struct record *member) {
    struct zset_table *set = state->set;
    struct record *twin = slim_twin(member, sizeof(double));
    if (twin == NULL) return slim_move(&set->pool, member, sizeof(double), state->mover);
    struct leaf_place place;
    uint32_t index = tree_find(set->tree, twin, &place);
    struct table_entry entry = entry_of(set, twin);
    member = slim_move(&set->pool, member, sizeof(double), state->mover);
    twin = slim_twin(member, sizeof(double));
    table_swap(&set->table, &entry, twin);
    point_to(&place, index, twin);
    return member;
}

static struct record *move_member(const struct compacting *state, struct record *member) {
    struct table_entry entry = entry_of(state->set, member);
    struct record *moved =
        record_is_bare(member) ? move_slim(state, member) : mem_mover_move(state->mover, member);
    table_swap(&state->set->table, &entry, moved);
    return moved;
}

static bool should_move(const struct compacting *state, const struct record *member) {
    if (!record_is_bare(member)) return mem_mover_wants(state->mover, member);
    return slim_should_move(&state->set->pool, member, sizeof(double), state->mover);
}

static uint32_t compact_leaf(void *arg, struct leaf_place *place, uint32_t first) {
    const struct compacting *state = arg;
    struct packed_pointer *leaf = leaf_place_leaf(place);
    if (first == 0) leaf = mem_mover_compact(state->mover, leaf);
    leaf_tree_set_leaf(place, leaf);
    uint32_t count = leaf_place_count(place);
    uint32_t index = first;
    do {
        struct record *member = member_at(leaf, index);
        if (should_move(state, member)) point_to(place, index, move_member(state, member));
    } while (++index < count && !mem_mover_is_spent(state->mover));
    return index;
}

enum compact_stage { COMPACT_MEMBERS, COMPACT_BUCKETS };

/* place[0]: rank of the next member, then a place in the table's order. */
bool zset_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    if (walk->stage == COMPACT_MEMBERS && walk->place[0] == 0) body_compact(record, mover);
    struct zset_table *set = zset_table_of(record);
    if (set == NULL) return true;
    if (walk->stage == COMPACT_MEMBERS) {
        if (walk->place[0] == 0) set->tree = leaf_tree_compact(set->tree, mover);
        struct compacting state = {set, mover};
        const struct leaf_compactor leaves = {compact_leaf, &state};
        if (!leaf_tree_compact_leaves(set->tree, &walk->place[0], mover, &leaves)) return false;
        *walk = (struct save_walk){.stage = COMPACT_BUCKETS};
    }
    walk->place[0] = table_compact(&set->table, walk->place[0], mover, NULL, NULL);
    return walk->place[0] == 0;
}

/* -- copies -- */

struct record *zset_copy(const struct record *record, struct bytes key) {
    const struct zset_table *set = zset_table_of(record);
    if (zset_is_strip(record)) return body_record_copy(record, key);
    if (set == NULL) return create_around(key, ZSET_LISTPACK, listpack_copy(block_of(record)));
    return create_around(key, ZSET_TABLE, table_from(record, set->seed));
}

void zset_adopt_block_take(struct record *record, uint8_t *block) {
    body_replace(record, ZSET_LISTPACK, block);
}

void zset_make_table(struct record *record, uint64_t seed) {
    if (record_encoding(record) == ZSET_TABLE) return;
    body_replace(record, ZSET_TABLE, table_from(record, seed));
}

/* -- members -- */

size_t zset_count(const struct record *record) {
    const struct zset_table *set = zset_table_of(record);
    if (zset_is_strip(record)) return body_of(record).count;
    return set != NULL ? set->table.count : listpack_count(block_of(record)) / 2;
}

static size_t find_place(const uint8_t *block, struct bytes member) {
    return listpack_find(block, listpack_first(block), member, 1);
}

bool zset_score(const struct record *record, struct bytes member, double *out) {
    const struct zset_table *set = zset_table_of(record);
    if (set != NULL) {
        const struct record *found =
            table_find(&set->table, member, member_order(&set->seed, member));
        if (found == NULL) return false;
        *out = zset_record_score(found);
        return true;
    }
    if (zset_is_strip(record)) return zset_strip_rank(record, member, &(uint64_t){0}, out);
    size_t at = find_place(block_of(record), member);
    if (at == 0) return false;
    *out = score_at(block_of(record), at);
    return true;
}

static void put_in_table(struct zset_table *set, struct bytes member, double score) {
    bool is_new;
    struct record *found = zset_find_or_insert(set, member, score, &is_new);
    if (is_new) {
        tree_insert(set->tree, found);
    } else if (zset_record_score(found) != score ||
               !signbit(zset_record_score(found)) != !signbit(score)) {
        tree_move(set->tree, found, score);
    }
}

static bool is_pair_behind(const uint8_t *block, size_t at, struct bytes member, double score) {
    char scratch[NUMBER_TEXT_MAX];
    double other = score_at(block, at);
    if (other != score) return other > score;
    return bytes_compare(listpack_text(block, at, scratch), member) > 0;
}

/* The first pair of the block after (score, member); 0: there is none. Stepping over a pair is
 * cheaper than reading its score, so only the last pair of each run is compared at first. */
static size_t place_behind(const uint8_t *block, struct bytes member, double score) {
    enum { RUN = 16 };
    size_t places[RUN];
    for (size_t at = listpack_first(block); at != 0;) {
        size_t count = 0;
        for (; count < RUN && at != 0; at = listpack_next(block, listpack_next(block, at)))
            places[count++] = at;
        size_t high = count - 1;
        if (!is_pair_behind(block, places[high], member, score)) continue;
        for (size_t low = 0; low < high;) {
            size_t middle = (low + high) / 2;
            if (is_pair_behind(block, places[middle], member, score))
                high = middle;
            else
                low = middle + 1;
        }
        return places[high];
    }
    return 0;
}

static void append_to_block(uint8_t **block, struct bytes member, double score) {
    struct zset_stored_score entry;
    zset_store_score(score, &entry);
    listpack_append(block, member);
    if (entry.is_integer) {
        listpack_append_i64(block, entry.number);
    } else {
        listpack_append(block, entry.text);
    }
}

static void insert_in_block(uint8_t **block, struct bytes member, double score) {
    size_t at = place_behind(*block, member, score);
    if (at == 0) {
        append_to_block(block, member, score);
        return;
    }
    struct zset_stored_score entry;
    zset_store_score(score, &entry);
    size_t score_place = entry.is_integer ? listpack_insert_before_i64(block, at, entry.number)
                                          : listpack_insert_before(block, at, entry.text);
    listpack_insert_before(block, score_place, member);
}

void zset_put(struct record *record, struct bytes member, double score,
              const struct zset_policy *policy) {
    struct zset_table *set = zset_table_of(record);
    if (set != NULL) {
        put_in_table(set, member, score);
        return;
    }
    if (zset_is_strip(record)) {
        if (zset_strip_put(record, member, score, policy->options)) return;
        zset_strip_unpack(record);
    }
    uint8_t *block = block_of(record);
    size_t at = find_place(block, member);
    if (at != 0) {
        if (score_at(block, at) == score) return;
        listpack_delete_range(&block, at, 2);
    } else if (listpack_count(block) / 2 >= policy->options->zset_max_listpack_entries ||
               member.len > policy->options->zset_max_listpack_value ||
               !listpack_fits(block, listpack_entry_bytes(member) + SCORE_BYTES_MAX)) {
        zset_make_table(record, policy->seed);
        put_in_table(zset_table_of(record), member, score);
        return;
    }
    insert_in_block(&block, member, score);
    record_set_pointer(record, block);
}

bool zset_remove(struct record *record, struct bytes member) {
    if (zset_is_strip(record)) return zset_strip_remove(record, member);
    struct zset_table *set = zset_table_of(record);
    if (set == NULL) {
        uint8_t *block = block_of(record);
        size_t at = find_place(block, member);
        if (at == 0) return false;
        listpack_delete_range(&block, at, 2);
        record_set_pointer(record, block);
        return true;
    }
    struct table_hasher hasher = zset_hasher(set);
    struct table_entry entry =
        table_find_entry(&set->table, member, member_order(&set->seed, member));
    if (entry.record == NULL) return false;
    tree_remove(set->tree, entry.record);
    free_member(&set->pool, table_detach(&set->table, &entry, &hasher));
    return true;
}

void zset_remove_range(struct record *record, uint64_t rank, uint64_t count) {
    if (count == 0) return;
    if (zset_is_strip(record)) return zset_strip_remove_range(record, rank, count);
    struct zset_table *set = zset_table_of(record);
    if (set == NULL) {
        uint8_t *block = block_of(record);
        listpack_delete_range(&block, listpack_seek(block, (int64_t)rank * 2), (size_t)count * 2);
        record_set_pointer(record, block);
        return;
    }
    struct table_hasher hasher = zset_hasher(set);
    struct leaf_place place;
    uint64_t offset = 0;
    bool has_leaf = leaf_tree_at(set->tree, rank, &place, &offset);
    while (has_leaf && count > 0) {
        struct packed_pointer *leaf = leaf_place_leaf(&place);
        uint32_t held = leaf_place_count(&place) - (uint32_t)offset;
        uint32_t part = held < count ? held : (uint32_t)count;
        for (uint32_t i = 0; i < part; i++) {
            struct record *member = member_at(leaf, offset + i);
            struct bytes name = record_key(member);
            struct table_entry entry =
                table_find_entry(&set->table, name, member_order(&set->seed, name));
            table_detach(&set->table, &entry, &hasher);
        }
        // The tree compares records, so they are freed after it has dropped them.
        struct record *gone[LEAF_MAX];
        for (uint32_t i = 0; i < part; i++)
            gone[i] = member_at(leaf, offset + i);
        bool is_whole = part == leaf_place_count(&place);
        has_leaf = remove_at(set->tree, &place, (uint32_t)offset, part);
        for (uint32_t i = 0; i < part; i++)
            free_member(&set->pool, gone[i]);
        count -= part;
        if (has_leaf && count > 0 && !is_whole) has_leaf = leaf_place_next(&place);
        offset = 0;
    }
    if (leaf_tree_at(set->tree, rank > 0 ? rank - 1 : 0, &place, &offset))
        join_with_next(set->tree, &place);
}

bool zset_is_table(const struct record *record) {
    return zset_table_of(record) != NULL;
}

void zset_settle(struct record *record, const struct data_type_options *options) {
    struct zset_table *set = zset_table_of(record);
    size_t count = zset_count(record);
    if (set == NULL || count > options->zset_max_listpack_entries) return;
    struct zset_cursor cursor;
    for (zset_cursor_begin(&cursor, record, 0); zset_cursor_has(&cursor);
         zset_cursor_next(&cursor)) {
        if (zset_cursor_get(&cursor).member.text.len > options->zset_max_listpack_value) return;
    }
    if (zset_strip_pack_table(record)) return;
    uint8_t *block = listpack_create(0);
    for (zset_cursor_begin(&cursor, record, 0); zset_cursor_has(&cursor);
         zset_cursor_next(&cursor)) {
        struct zset_element element = zset_cursor_get(&cursor);
        if (!listpack_fits(block, listpack_entry_bytes(element.member.text) + SCORE_BYTES_MAX)) {
            mem_free(block);
            return;
        }
        append_to_block(&block, element.member.text, element.score);
    }
    zset_destroy(record);
    record_set_encoding(record, ZSET_LISTPACK);
    record_set_pointer(record, block);
}

/* -- ranks -- */

bool zset_rank(const struct record *record, struct bytes member, uint64_t *out_rank,
               double *out_score) {
    const struct zset_table *set = zset_table_of(record);
    if (set != NULL) {
        const struct record *found =
            table_find(&set->table, member, member_order(&set->seed, member));
        if (found == NULL) return false;
        struct leaf_place place;
        uint32_t index = tree_find(set->tree, found, &place);
        *out_rank = leaf_place_rank(&place) + index;
        *out_score = zset_record_score(found);
        return true;
    }
    if (zset_is_strip(record)) return zset_strip_rank(record, member, out_rank, out_score);
    const uint8_t *block = block_of(record);
    size_t wanted = find_place(block, member);
    if (wanted == 0) return false;
    uint64_t rank = 0;
    for (size_t at = listpack_first(block); at != wanted; rank++)
        at = listpack_next(block, listpack_next(block, at));
    *out_rank = rank;
    *out_score = score_at(block, wanted);
    return true;
}

struct score_bound {
    uint64_t order;
    bool or_equal;
};

/* Leaves that begin below the bound come before it. */
static int compare_bound(const void *wanted, const struct leaf_key *key) {
    const struct score_bound *bound = wanted;
    if (bound->order != key->high) return bound->order < key->high ? -1 : 1;
    return bound->or_equal ? 1 : -1;
}

static bool is_below(double other, double score, bool or_equal) {
    return other < score || (other == score && or_equal);
}

static uint64_t rank_in_block(const uint8_t *block, double score, bool or_equal) {
    uint64_t low = 0;
    uint64_t high = listpack_count(block) / 2;
    size_t at_low = listpack_first(block);
    // Most ranges have a bound outside the set.
    if (high == 0 || !is_below(score_at(block, at_low), score, or_equal)) return 0;
    if (is_below(score_at(block, listpack_seek(block, -2)), score, or_equal)) return high;
    // Stepping over entries is cheaper than reading a score, which may be text. The steps are short at
    // first, since sliding windows and queues ask for the first few members.
    while (low < high) {
        uint64_t middle = low + min_u64((high - low) / 3, 2 + low);
        size_t at = at_low;
        for (uint64_t i = low; i < middle; i++)
            at = listpack_next(block, listpack_next(block, at));
        if (is_below(score_at(block, at), score, or_equal)) {
            low = middle + 1;
            at_low = listpack_next(block, listpack_next(block, at));
        } else {
            high = middle;
        }
    }
    return low;
}

uint64_t zset_rank_of_score(const struct record *record, double score, bool or_equal) {
    const struct zset_table *set = zset_table_of(record);
    if (zset_is_strip(record)) return zset_strip_rank_of_score(record, score, or_equal);
    if (set == NULL) return rank_in_block(block_of(record), score, or_equal);
    struct score_bound bound = {score_order(score), or_equal};
    struct leaf_place place;
    if (!leaf_tree_find(set->tree, compare_bound, &bound, &place)) return 0;
    struct packed_pointer *leaf = leaf_place_leaf(&place);
    uint32_t low = 0;
    uint32_t high = leaf_place_count(&place);
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (is_below(zset_record_score(member_at(leaf, middle)), score, or_equal)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return leaf_place_rank(&place) + low;
}

/* -- walking -- */

void zset_cursor_begin(struct zset_cursor *cursor, const struct record *record, uint64_t rank) {
    const struct zset_table *set = zset_table_of(record);
    uint64_t offset = 0;
    cursor->at = 0;
    cursor->members = NULL;
    cursor->block = NULL;
    cursor->strip_count = 0;
    if (zset_is_strip(record)) {
        zset_strip_cursor_begin(cursor, record, rank);
    } else if (set == NULL) {
        cursor->block = block_of(record);
        cursor->at = listpack_seek(cursor->block, (int64_t)rank * 2);
    } else if (leaf_tree_at(set->tree, rank, &cursor->place, &offset)) {
        cursor->members = leaf_place_leaf(&cursor->place);
        cursor->index = (uint32_t)offset;
    }
}

bool zset_cursor_has(const struct zset_cursor *cursor) {
    return cursor->at != 0 || cursor->members != NULL;
}

struct zset_element zset_cursor_get(const struct zset_cursor *cursor) {
    if (cursor->members != NULL) {
        const struct record *member = member_at(cursor->members, cursor->index);
        return (struct zset_element){{.text = record_key(member)}, zset_record_score(member)};
    }
    if (cursor->strip_count > 0) return zset_strip_element(cursor->block + cursor->at);
    return (struct zset_element){listpack_get(cursor->block, cursor->at),
                                 score_at(cursor->block, cursor->at)};
}

struct listpack_value zset_cursor_member(const struct zset_cursor *cursor) {
    if (cursor->members != NULL)
        return (struct listpack_value){.text =
                                           record_key(member_at(cursor->members, cursor->index))};
    if (cursor->strip_count > 0) return strip_get(cursor->block + cursor->at);
    return listpack_get(cursor->block, cursor->at);
}

struct listpack_value zset_cursor_stored_score(const struct zset_cursor *cursor,
                                               char scratch[static STRIP_DECIMAL_TEXT_MAX]) {
    if (cursor->strip_count == 0)
        return listpack_get(cursor->block, listpack_next(cursor->block, cursor->at));
    struct listpack_value score;
    (void)strip_read_score(strip_next(cursor->block + cursor->at), &score, scratch);
    return score;
}

void zset_cursor_next(struct zset_cursor *cursor) {
    if (cursor->members == NULL) {
        if (cursor->strip_count > 0) return zset_strip_cursor_next(cursor);
        cursor->at = listpack_next(cursor->block, listpack_next(cursor->block, cursor->at));
        return;
    }
    enum { AHEAD = 6 }; // Members lie all over the heap.
    uint32_t count = leaf_place_count(&cursor->place);
    if (cursor->index + AHEAD < count) PREFETCH(member_at(cursor->members, cursor->index + AHEAD));
    if (++cursor->index < count) return;
    cursor->index = 0;
    cursor->members = leaf_place_next(&cursor->place) ? leaf_place_leaf(&cursor->place) : NULL;
}

void zset_cursor_previous(struct zset_cursor *cursor) {
    if (cursor->members == NULL) {
        if (cursor->strip_count > 0) return zset_strip_cursor_previous(cursor);
        size_t score = listpack_prev(cursor->block, cursor->at);
        cursor->at = score == 0 ? 0 : listpack_prev(cursor->block, score);
        return;
    }
    if (cursor->index-- > 0) return;
    cursor->members = leaf_place_previous(&cursor->place) ? leaf_place_leaf(&cursor->place) : NULL;
    if (cursor->members != NULL) cursor->index = leaf_place_count(&cursor->place) - 1;
}

size_t zset_cursor_read_short(struct zset_cursor *cursor, bool is_backwards,
                              struct listpack_value *out_members, size_t cap) {
    const struct packed_pointer *leaf = cursor->members;
    if (leaf == NULL) return 0;
    size_t left =
        is_backwards ? cursor->index : leaf_place_count(&cursor->place) - 1 - cursor->index;
    if (cap > left) cap = left;
    uint32_t index = cursor->index;
    size_t count = 0;
    for (; count < cap && record_is_bare(member_at(leaf, index)); count++) {
        out_members[count].text = record_key(member_at(leaf, index));
        index = is_backwards ? index - 1 : index + 1;
    }
    cursor->index = index;
    return count;
}

struct zset_element zset_random(const struct record *record, struct rng *rng) {
    const struct zset_table *set = zset_table_of(record);
    if (set != NULL) {
        const struct record *member = table_random(&set->table, rng);
        return (struct zset_element){{.text = record_key(member)}, zset_record_score(member)};
    }
    struct zset_cursor cursor;
    zset_cursor_begin(&cursor, record, rng_below(rng, zset_count(record)));
    return zset_cursor_get(&cursor);
}
