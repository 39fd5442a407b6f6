/* Walks over slots that have a few keys each. One slot at a time, the walk would wait for the memory
 * of each key, since records can be prefetched only while their slot is locked. */
#include "server/keyspace/keyspace_internal.h"

enum { BATCH_KEYS = 64, WORD_SLOTS = 64 };

/* Bit i: slot `from` + i has keys and is not hidden. Ends before the next multiple of 64. */
static uint64_t visible_slots(const struct keyspace *keyspace, unsigned from) {
    const struct slot_group *group = slot_tables_group(&keyspace->tables, from);
    if (group == NULL) return 0;
    uint64_t used = atomic_load(&group->used[from % SLOT_GROUP / WORD_SLOTS]);
    return (used & ~atomic_load(&keyspace->databases->hidden[from / WORD_SLOTS])) >>
           from % WORD_SLOTS;
}

/* Returns how many slots it has locked. */
static size_t lock_batch(const struct keyspace *keyspace, const struct small_slots_walk *walk,
                         uint16_t out[WORD_SLOTS]) {
    uint64_t room = walk->keys_max < BATCH_KEYS ? walk->keys_max : BATCH_KEYS;
    size_t count = 0;
    for (uint64_t rest = visible_slots(keyspace, walk->first); rest != 0; rest &= rest - 1) {
        uint16_t slot = (uint16_t)(walk->first + (unsigned)__builtin_ctzll(rest));
        struct slot_lock *lock = &keyspace->databases->slots[slot].lock;
        if (slot > walk->last || !slot_lock_try(lock)) break;
        const struct table *table = slot_tables_view(&keyspace->tables, slot);
        if (table->count > room || table->bucket_count > BATCH_KEYS || table->growth != NULL) {
            slot_lock_release(lock);
            break;
        }
        table_prefetch(table, 0);
        room -= table->count;
        out[count++] = slot;
    }
    return count;
}

unsigned databases_walk_small_slots(struct databases *databases, unsigned db,
                                    const struct small_slots_walk *walk) {
    const struct keyspace *keyspace = keyspace_at(databases, db);
    uint16_t slots[WORD_SLOTS];
    struct record *records[BATCH_KEYS];
    size_t slot_count = keyspace == NULL ? 0 : lock_batch(keyspace, walk, slots);
    size_t count = 0;
    for (size_t i = 0; i < slot_count; i++)
        count += table_gather(slot_tables_view(&keyspace->tables, slots[i]), records + count);
    for (size_t i = 0; i < count; i++)
        walk->visit(walk->arg, records[i]);
    for (size_t i = 0; i < slot_count; i++)
        slot_lock_release(&databases->slots[slots[i]].lock);
    return slot_count == 0 ? walk->first : slots[slot_count - 1] + 1u;
}
