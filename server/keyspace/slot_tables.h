/* The tables of one database, one for each slot, and what is known about them without their locks:
 * the number of keys, and a bound of the earliest deadline.
 *
 * Memory is allocated on use. The tables of the first database are in one block. Those of others
 * are created when their slots get keys, and fill the leaves of their group in that order. So a small
 * database pays for the slots that it has used, and not for their neighbours:
 *
 *     group (256 slots) -> the slot's position -> leaf -> table
 *
 * The first 8 positions are listed in the group, and have leaves of 2. Further ones need an index, and have
 * leaves of 8.
 *
 * A slot's lock covers its table. Groups and leaves are created by the first thread that needs one,
 * and stay. A table never moves.
 */
#pragma once

#include <stdatomic.h>

#include "server/structs/table.h"

#define SLOT_COUNT 16384u
#define SLOT_GROUP 256u /* Keys are counted for groups of this many slots. */

enum { SLOT_GROUPS = SLOT_COUNT / SLOT_GROUP, SLOT_FIRST_POSITIONS = 8, SLOT_FIRST_LEAF = 2 };

struct slot_entry;
struct slot_positions;

struct slot_group {
    /* In a cache line of its own, since writers of all slots change it. */
    _Atomic uint64_t key_count;
    _Atomic uint64_t deadline_count; /* Keys that have a deadline. */
    /* These two are used with the one block only. */
    _Atomic(_Atomic uint32_t *) due; /* By slot, as TABLE_NO_DEADLINE - value; NULL: no deadline. */
    uint32_t *deadlines;             /* `deadline_count` by slot; NULL: there never was one. */
    _Atomic uint64_t used[SLOT_GROUP / 64]; /* A bit for each slot that has keys. */
    _Atomic uint32_t largest CACHE_ALIGNED; /* The most keys that one of its slots has ever had. */
    /* The rest is used without the block only. */
    _Atomic uint32_t position_count;
    _Atomic uint16_t first_slots[SLOT_FIRST_POSITIONS]; /* The slot + 1; 0: none yet. */
    struct slot_entry *first_leaves[SLOT_FIRST_POSITIONS / SLOT_FIRST_LEAF];
    struct slot_positions *index; /* Of the further positions, or NULL. */
};

/* All zero: unused, and without the one block. */
struct slot_tables {
    struct table *block;   /* All tables, or NULL. */
    _Atomic uint64_t made; /* Bit i is set when groups[i] exists. */
    /* Lower half: the lowest bound of all slots, stored as in struct slot_group. */
    _Atomic uint64_t due;
    struct slot_group *groups[SLOT_GROUPS];
};

/* Creates one block for all tables, before the first use: 512 KB, and the shortest path to them. */
void slot_tables_make_block(struct slot_tables *tables);

/* Frees everything but the buckets of the tables, which the caller has freed with table_deinit. */
void slot_tables_deinit(struct slot_tables *tables);

/* The slot's group, or NULL when none of its slots was ever used. */
static inline struct slot_group *slot_tables_group(const struct slot_tables *tables,
                                                   unsigned slot) {
    return __atomic_load_n(&tables->groups[slot / SLOT_GROUP], __ATOMIC_ACQUIRE);
}

/* The slow half of slot_tables_find. */
struct table *slot_tables_find_leaf(const struct slot_tables *tables, uint16_t slot);

/* The slot's table, or NULL when it was never used. */
static inline struct table *slot_tables_find(const struct slot_tables *tables, uint16_t slot) {
    if (LIKELY(tables->block != NULL)) return &tables->block[slot];
    return slot_tables_find_leaf(tables, slot);
}

/* The slot's table for look-ups: an empty one when it was never used. */
const struct table *slot_tables_view_leaf(const struct slot_tables *tables, uint16_t slot);
static inline const struct table *slot_tables_view(const struct slot_tables *tables,
                                                   uint16_t slot) {
    if (LIKELY(tables->block != NULL)) return &tables->block[slot];
    return slot_tables_view_leaf(tables, slot);
}

/* The slot's table, created on first use. */
struct table *slot_tables_make(struct slot_tables *tables, uint16_t slot);

/* The next slot at or after `from` whose table has memory, or SLOT_COUNT. Everything is parked, or
 * no other thread uses the tables. */
unsigned slot_tables_next(const struct slot_tables *tables, unsigned from);

/* -- keys; any thread -- */

/* Counts keys that were added to the slot, or (with UINT64_MAX) one that was removed. The table
 * has that change already, and the slot is locked. */
void slot_tables_count(struct slot_tables *tables, uint16_t slot, uint64_t change);
uint64_t slot_tables_key_count(const struct slot_tables *tables);
/* Bit i is set when group i has keys. */
uint64_t slot_tables_used_groups(const struct slot_tables *tables);
/* The next slot at or after `from` that has a key, or SLOT_COUNT. */
unsigned slot_tables_next_used(const struct slot_tables *tables, unsigned from);

/* -- deadlines; any thread -- */

/* Counts a key of the slot that got a deadline (1) or lost it (-1). The slot is locked. */
void slot_tables_count_deadline(struct slot_tables *tables, unsigned slot, int change);
/* How many keys of the slot have a deadline. */
uint32_t slot_tables_leaf_deadlines(const struct slot_tables *tables, unsigned slot);
static inline uint32_t slot_tables_deadlines(const struct slot_tables *tables, unsigned slot) {
    if (tables->block == NULL) return slot_tables_leaf_deadlines(tables, slot);
    const struct slot_group *group = slot_tables_group(tables, slot);
    const uint32_t *counts =
        group == NULL ? NULL : __atomic_load_n(&group->deadlines, __ATOMIC_ACQUIRE);
    return counts == NULL ? 0 : __atomic_load_n(&counts[slot % SLOT_GROUP], __ATOMIC_RELAXED);
}

/* A lower bound of the earliest deadline in the slot, as table_coarse_deadline. */
uint32_t slot_tables_earliest(const struct slot_tables *tables, unsigned slot);
void slot_tables_set_earliest(struct slot_tables *tables, unsigned slot, uint32_t earliest);
/* The next slot at or after `from` whose bound is `until` or less, or SLOT_COUNT. Costs one load
 * while nothing is due. */
unsigned slot_tables_next_due(struct slot_tables *tables, unsigned from, uint32_t until);

/* Bytes of groups, leaves and the block; without the buckets of the tables. */
size_t slot_tables_memory_used(const struct slot_tables *tables);
