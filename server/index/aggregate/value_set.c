#include "server/index/aggregate/value_set.h"

/* The value's bucket, or the empty one where it belongs. */
static uint32_t *find_bucket(const struct value_set *set, struct value value, uint64_t seed) {
    for (uint64_t at = value_hash(value, seed);; at++) {
        uint32_t *bucket = &set->buckets[at & (set->bucket_count - 1)];
        if (*bucket == 0 || value_compare(set->items[*bucket - 1], value) == 0) return bucket;
    }
}

static void grow(struct value_set *set, struct workspace *workspace) {
    set->bucket_count = set->bucket_count == 0 ? 4 : 2 * set->bucket_count;
    set->buckets = arena_alloc_zero(&workspace->arena, set->bucket_count * sizeof(uint32_t));
    for (uint32_t i = 0; i < set->count; i++)
        *find_bucket(set, set->items[i], workspace->seed) = i + 1;
}

uint32_t value_set_add(struct value_set *set, struct workspace *workspace, struct value value) {
    if (set->count == set->bucket_count / 2) grow(set, workspace);
    uint32_t *bucket = find_bucket(set, value, workspace->seed);
    if (*bucket == 0) {
        set->items = arena_extend(&workspace->arena, set->items, set->count, sizeof(value));
        set->items[set->count++] = value_copy(value, &workspace->arena);
        *bucket = set->count;
    }
    return *bucket - 1;
}
