#include "server/structs/packed_set.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"

enum {
    REMOVED = 0x80, /* A bit in the length byte of a member. */
    CELLS_MIN = 8,
    CELLS_MAX = PACKED_SET_COUNT_MAX / 4 * 5,
    RANK_BITS = 16,
};

/* The index uses linear probing and is at most four fifths full. A member's *rank* is the top of
 * its order. Its *home*, where the probing begins, rises with the rank. */
struct cell {
    uint16_t rank;
    uint16_t offset; /* Of the member's first byte, which follows its length. 0: an empty cell. */
};

struct packed_set {
    struct cell *cells;
    uint8_t *bytes;
    uint64_t seed;
    uint32_t cell_count;
    uint32_t count;
    uint32_t cap_bytes;
    uint32_t used_bytes;
    uint32_t removed_bytes; /* A part of used_bytes. */
};

uint64_t packed_set_order(const void *seed, struct bytes member) {
    return XXH3_64bits_withSeed(member.data, member.len, *(const uint64_t *)seed);
}

/* -- the index -- */

static uint16_t rank_of(const struct packed_set *set, struct bytes member) {
    return (uint16_t)(packed_set_order(&set->seed, member) >> (64 - RANK_BITS));
}

static uint32_t home_of(const struct packed_set *set, uint32_t rank) {
    return rank * set->cell_count >> RANK_BITS;
}

static uint32_t after(const struct packed_set *set, uint32_t index) {
    return index + 1 == set->cell_count ? 0 : index + 1;
}

static struct bytes member_at(const struct packed_set *set, uint32_t index) {
    const uint8_t *at = set->bytes + set->cells[index].offset;
    return bytes_of(at, at[-1]);
}

/* The cell of the member, or the empty one where it belongs. */
static uint32_t find(const struct packed_set *set, struct bytes member, uint16_t rank) {
    uint32_t index = home_of(set, rank);
    while (set->cells[index].offset != 0 &&
           (set->cells[index].rank != rank || !bytes_equal(member_at(set, index), member)))
        index = after(set, index);
    return index;
}

static void resize_index(struct packed_set *set, size_t count) {
    struct cell *old = set->cells;
    uint32_t old_count = set->cell_count;
    // No more than the count needs, or a loaded set could be larger than the one that was saved.
    size_t wanted =
        mem_good_size(max_u64(CELLS_MIN, (count * 5 + 3) / 4) * sizeof(*old)) / sizeof(*old);
    set->cell_count = wanted < CELLS_MAX ? (uint32_t)wanted : CELLS_MAX;
    set->cells = mem_alloc_zero(set->cell_count * sizeof(*old));
    for (uint32_t i = 0; i < old_count; i++) {
        if (old[i].offset == 0) continue;
        uint32_t index = home_of(set, old[i].rank);
        while (set->cells[index].offset != 0)
            index = after(set, index);
        set->cells[index] = old[i];
    }
    mem_free(old);
}

/* Moves later cells back, so that no member has an empty cell between its home and itself. */
static void clear_cell(struct packed_set *set, uint32_t gap) {
    for (uint32_t index = after(set, gap); set->cells[index].offset != 0;
         index = after(set, index)) {
        uint32_t home = home_of(set, set->cells[index].rank);
        bool stays = gap < index ? gap < home && home <= index : gap < home || home <= index;
        if (stays) continue;
        set->cells[gap] = set->cells[index];
        gap = index;
    }
    set->cells[gap] = (struct cell){0};
}

/* -- life -- */

struct packed_set *packed_set_create(uint64_t seed, size_t count) {
    struct packed_set *set = mem_alloc_zero(sizeof(*set));
    set->seed = seed;
    resize_index(set, count);
    return set;
}

void packed_set_destroy(struct packed_set *set) {
    mem_free(set->cells);
    mem_free(set->bytes);
    mem_free(set);
}

static void reserve_bytes(struct packed_set *set, size_t bytes) {
    if (bytes <= set->cap_bytes) return;
    set->cap_bytes = (uint32_t)mem_good_size(bytes);
    set->bytes = mem_realloc(set->bytes, set->cap_bytes);
}

static void add_visited(void *set, struct bytes member) {
    enum packed_set_result result = packed_set_add(set, member);
    ASSERT(result == PACKED_SET_ADDED);
}

struct packed_set *packed_set_copy(const struct packed_set *set) {
    struct packed_set *copy = packed_set_create(set->seed, set->count);
    reserve_bytes(copy, set->used_bytes - set->removed_bytes);
    packed_set_walk(set, (struct packed_set_visitor){add_visited, copy});
    return copy;
}

struct packed_set *packed_set_compact(struct packed_set *set, struct mem_mover *mover) {
    set->cells = mem_mover_compact(mover, set->cells);
    set->bytes = mem_mover_compact(mover, set->bytes);
    return mem_mover_compact(mover, set);
}

uint64_t packed_set_seed(const struct packed_set *set) {
    return set->seed;
}

size_t packed_set_count(const struct packed_set *set) {
    return set->count;
}

size_t packed_set_memory_used(const struct packed_set *set) {
    return mem_usable_size(set) + mem_usable_size(set->cells) + mem_usable_size(set->bytes);
}

/* -- members -- */

void packed_set_prefetch(const struct packed_set *set, struct bytes member, unsigned step) {
    uint16_t rank = rank_of(set, member);
    uint32_t index = home_of(set, rank);
    if (step == 0) {
        PREFETCH(&set->cells[index]);
        return;
    }
    while (set->cells[index].offset != 0 && set->cells[index].rank != rank)
        index = after(set, index);
    if (set->cells[index].offset != 0) PREFETCH(set->bytes + set->cells[index].offset);
}

bool packed_set_contains(const struct packed_set *set, struct bytes member) {
    return set->cells[find(set, member, rank_of(set, member))].offset != 0;
}

enum packed_set_result packed_set_add(struct packed_set *set, struct bytes member) {
    if (member.len > PACKED_SET_MEMBER_MAX) return PACKED_SET_FULL;
    uint16_t rank = rank_of(set, member);
    struct cell *cell = &set->cells[find(set, member, rank)];
    if (cell->offset != 0) return PACKED_SET_PRESENT;
    uint32_t end = set->used_bytes + 1 + (uint32_t)member.len;
    if (set->count == PACKED_SET_COUNT_MAX || end > PACKED_SET_BYTES_MAX) return PACKED_SET_FULL;
    reserve_bytes(set, end);
    *cell = (struct cell){rank, (uint16_t)(set->used_bytes + 1)};
    set->bytes[set->used_bytes] = (uint8_t)member.len;
    if (member.len > 0) memcpy(set->bytes + cell->offset, member.data, member.len);
    set->used_bytes = end;
    if (++set->count * 5 > set->cell_count * 4) resize_index(set, set->count + set->count / 4);
    return PACKED_SET_ADDED;
}

/* Gives back the room of removed members. */
static void rebuild(struct packed_set *set) {
    struct packed_set *other = packed_set_copy(set);
    struct packed_set old = *set;
    *set = *other;
    *other = old;
    packed_set_destroy(other);
}

bool packed_set_remove(struct packed_set *set, struct bytes member) {
    uint32_t index = find(set, member, rank_of(set, member));
    if (set->cells[index].offset == 0) return false;
    set->bytes[set->cells[index].offset - 1] |= REMOVED;
    set->removed_bytes += 1 + (uint32_t)member.len;
    set->count--;
    clear_cell(set, index);
    if (set->removed_bytes > set->used_bytes / 3) rebuild(set);
    return true;
}

/* -- walks and picks -- */

void packed_set_walk(const struct packed_set *set, struct packed_set_visitor visitor) {
    for (uint32_t at = 0; at < set->used_bytes; at += 1 + set->bytes[at] % (unsigned)REMOVED)
        if (set->bytes[at] < REMOVED)
            visitor.visit(visitor.arg, bytes_of(set->bytes + at + 1, set->bytes[at]));
}

uint64_t packed_set_scan(const struct packed_set *set, uint64_t place, uint64_t count,
                         struct packed_set_visitor visitor) {
    if (place == 0 && count >= set->count) {
        packed_set_walk(set, visitor);
        return 0;
    }
    uint32_t from = (uint32_t)(place >> (64 - RANK_BITS));
    for (uint64_t seen = 0; seen < count && from <= UINT16_MAX;) {
        // The members of some homes lie between the first one and the empty cell after the last.
        uint32_t home = home_of(set, from);
        ASSERT(set->cell_count > 0);
        uint32_t homes = set->cell_count - home;
        if (homes > count - seen) homes = (uint32_t)(count - seen);
        uint32_t to = (((home + homes) << RANK_BITS) + set->cell_count - 1) / set->cell_count;
        for (uint32_t i = 0, index = home; i < set->cell_count; i++, index = after(set, index)) {
            struct cell cell = set->cells[index];
            if (cell.offset == 0 && i + 1 >= homes) break;
            if (cell.offset == 0 || cell.rank < from || cell.rank >= to) continue;
            visitor.visit(visitor.arg, member_at(set, index));
            seen++;
        }
        from = to;
    }
    return from * (UINT64_C(1) << (64 - RANK_BITS)); // Wraps around to 0 at the end.
}

static uint32_t random_cell(const struct packed_set *set, struct rng *rng) {
    ASSERT(set->count > 0);
    for (;;) {
        uint32_t index = (uint32_t)rng_below(rng, set->cell_count);
        if (set->cells[index].offset != 0) return index;
    }
}

struct bytes packed_set_random(const struct packed_set *set, struct rng *rng) {
    return member_at(set, random_cell(set, rng));
}

void packed_set_pick(const struct packed_set *set, struct rng *rng, size_t count,
                     struct packed_set_visitor visitor) {
    ASSERT(count <= set->count / 2);
    uint64_t picked[(CELLS_MAX + 63) / 64] = {0};
    while (count > 0) {
        uint32_t index = random_cell(set, rng);
        uint64_t bit = (uint64_t)1 << index % 64;
        if ((picked[index / 64] & bit) != 0) continue;
        picked[index / 64] |= bit;
        visitor.visit(visitor.arg, member_at(set, index));
        count--;
    }
}
