#include "server/keyspace/compaction.h"

#include "server/keyspace/budgets_internal.h"
#include "server/keyspace/large_keys.h"
#include "server/keyspace/recoder.h"

bool compaction_init(struct compaction *compaction) {
    *compaction = (struct compaction){0};
    return mem_mover_init(&compaction->mover);
}

void compaction_init_recoding(struct compaction *compaction, struct recoder *recoder) {
    *compaction = (struct compaction){.mover.moves_nothing = true, .recoder = recoder};
    recoder->mover = &compaction->mover;
}

void compaction_begin_slot(struct compaction *compaction) {
    compaction->place = 0;
    compaction->large_count = 0;
}

struct slot_walk {
    struct compaction *compaction;
    const struct databases *databases;
    const struct table_hasher *hasher;
    struct keyspace *keyspace;
    uint16_t slot;
};

static void count_key(struct compaction *compaction, bool has_moved) {
    compaction->moved_keys += has_moved;
    compaction->stayed_keys += !has_moved;
}

/* True at the end of the value. */
static bool move_or_recode(const struct slot_walk *slot_walk, struct record **inout_record,
                           struct save_walk *walk) {
    struct compaction *compaction = slot_walk->compaction;
    const struct data_type *type = databases_type(slot_walk->databases, *inout_record);
    if (type->readers(*inout_record) != NULL) { // A snapshot points into it.
        compaction->has_skipped = true;
        return true;
    }
    if (compaction->recoder == NULL) return type->compact(*inout_record, walk, &compaction->mover);
    compaction->mover.left--;
    if (type->recode == NULL) return true;
    compaction->recoder->begin_key(compaction->recoder, *inout_record);
    return type->recode(inout_record, walk, compaction->recoder);
}

/* Recoding changes the size of a value, and so does a move that joins two half-empty blocks. */
static bool step_in_value(const struct slot_walk *slot_walk, struct record **inout_record,
                          struct save_walk *walk) {
    if (slot_walk->databases->budgets == NULL) return move_or_recode(slot_walk, inout_record, walk);
    size_t old_bytes = key_memory_used(slot_walk->databases, *inout_record);
    bool is_done = move_or_recode(slot_walk, inout_record, walk);
    budgets_after_compaction(slot_walk->keyspace, slot_walk->slot, *inout_record, old_bytes);
    return is_done;
}

/* -- keys -- */

/* A value that takes more than one step is continued in steps of its own. The list of those is
 * short: only a chain of keys that all have large values could exceed it. */
static void put_off(struct compaction *compaction, uint64_t order) {
    if (compaction->large_count == COMPACTION_LARGE_MAX) return;
    compaction->large[compaction->large_count++] = order;
    compaction->walk = (struct save_walk){0};
    compaction->has_moved = false;
}

void compaction_begin_key(struct compaction *compaction, uint64_t order) {
    compaction_begin_slot(compaction);
    put_off(compaction, order);
}

static struct record *compact_key(void *arg, struct record *record) {
    const struct slot_walk *slot_walk = arg;
    struct compaction *compaction = slot_walk->compaction;
    uint64_t moved = compaction->mover.moved;
    struct save_walk walk = {0};
    record = mem_mover_compact(&compaction->mover, record);
    if (step_in_value(slot_walk, &record, &walk)) {
        count_key(compaction, compaction->mover.moved > moved);
    } else {
        const struct table_hasher *hasher = slot_walk->hasher;
        put_off(compaction, hasher->order(hasher->state, record_key(record)));
    }
    return record;
}

/* -- values that take more than a step -- */

static void note_record(void *arg, struct record *record) {
    *(struct record **)arg = record;
}

static void compact_large(const struct slot_walk *slot_walk, struct table *table) {
    struct compaction *compaction = slot_walk->compaction;
    uint64_t order = compaction->large[compaction->large_count - 1];
    uint64_t moved = compaction->mover.moved;
    struct record *record = NULL;
    table_walk(table, order, order + 1, slot_walk->hasher, note_record, &record);
    bool is_done = true;
    if (record != NULL) {
        struct table_entry entry = table_find_entry(table, record_key(record), order);
        is_done = step_in_value(slot_walk, &record, &compaction->walk);
        if (record != entry.record) (void)table_swap(table, &entry, record);
    }
    compaction->has_moved |= compaction->mover.moved > moved;
    if (!is_done) return;
    if (record != NULL) count_key(compaction, compaction->has_moved);
    compaction->large_count--;
    compaction->walk = (struct save_walk){0};
    compaction->has_moved = false;
}

bool compaction_step(struct compaction *compaction, const struct databases *databases,
                     struct keyspace *keyspace, uint16_t slot) {
    struct table *table = keyspace_table_if_any(keyspace, slot);
    if (table == NULL) return true;
    const struct slot_walk slot_walk = {compaction, databases, keyspace_hasher(keyspace), keyspace,
                                        slot};
    keyspace_settle_sizes(); // A command may have just changed a record that is about to move.
    mem_mover_begin_step(&compaction->mover);
    if (compaction->large_count > 0) {
        compact_large(&slot_walk, table);
        return compaction->large_count == 0 && compaction->place == 0;
    }
    compaction->place = table_compact(table, compaction->place, &compaction->mover, compact_key,
                                      (void *)(uintptr_t)&slot_walk);
    return compaction->large_count == 0 && compaction->place == 0;
}
