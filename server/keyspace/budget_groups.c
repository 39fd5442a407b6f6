/* Finds the keys of a group for eviction (budgets.h). */
#include "server/keyspace/budgets_internal.h"

/* The budgets may have changed since the caller chose the group. */
static bool is_evictable(const struct budgets *budgets, uint32_t group) {
    return group >= BUDGET_NONE ||
           (budgets != NULL && ((budgets->list->all & ~budgets->list->refusing) >> group & 1) != 0);
}

bool budgets_group_has(const struct databases *databases, uint32_t group, unsigned db,
                       const struct record *record) {
    const struct budgets *budgets = databases->budgets;
    if (!is_evictable(budgets, group)) return false;
    uint32_t index =
        budgets == NULL ? BUDGET_NONE : budget_list_match(budgets->list, db, record_key(record));
    return group == BUDGET_NONE_VOLATILE ? index == BUDGET_NONE && record_has_deadline(record)
                                         : index == group;
}

unsigned budgets_next_slot(const struct databases *databases, uint32_t group, unsigned from) {
    struct budgets *budgets = databases->budgets;
    if (budgets == NULL || (group < BUDGET_NONE && group >= budgets->list->count))
        return SLOT_COUNT;
    const struct slot_marks *set = slots_of_group(budgets, group);
    uint64_t wanted = UINT64_MAX << from % 64;
    for (unsigned i = from / 64; i < SLOT_COUNT / 64; i++, wanted = UINT64_MAX) {
        uint64_t word = atomic_load_explicit(&set->words[i], memory_order_relaxed) & wanted;
        if (word != 0) return i * 64 + (unsigned)__builtin_ctzll(word);
    }
    return SLOT_COUNT;
}

struct slot_search {
    const struct databases *databases;
    const struct budget_sampler *sampler;
    unsigned db;
    uint64_t visited_count;
    uint64_t found_count;
};

static void offer_if_in_group(void *arg, struct record *record) {
    struct slot_search *search = arg;
    search->visited_count++;
    if (!budgets_group_has(search->databases, search->sampler->group, search->db, record)) return;
    search->found_count++;
    search->sampler->offer(search->sampler->arg, search->db, record);
}

/* Walks from one place to the other, where 0 is the end, until it has found a key. */
static bool search_range(struct slot_search *search, const struct table *table, uint64_t place,
                         uint64_t end) {
    enum { STEP_BUCKETS = 4 };
    uint64_t found_before = search->found_count;
    do {
        uint64_t next = table_place_after(table, place, STEP_BUCKETS);
        if (end != 0 && (next == 0 || next > end)) next = end;
        table_walk(table, place, next, &search->databases->hasher, offer_if_in_group, search);
        place = next;
    } while (place != end && search->found_count == found_before);
    return search->found_count > found_before;
}

uint64_t budgets_sample_slot(struct databases *databases, uint16_t slot,
                             const struct budget_sampler *sampler) {
    struct budgets *budgets = databases->budgets;
    if (budgets == NULL || !is_evictable(budgets, sampler->group)) return 0;
    struct slot_search search = {.databases = databases, .sampler = sampler};
    DATABASES_EACH (databases, db) {
        const struct keyspace *keyspace = databases_keyspace_if_any(databases, db, slot);
        if (keyspace == NULL || keyspace_slot_count(keyspace, slot) == 0 ||
            (sampler->group < BUDGET_NONE &&
             !budget_entry_covers(&budgets->list->entries[sampler->group], db)))
            continue;
        const struct table *table = keyspace_table(keyspace, slot);
        uint64_t start = table_place_after(table, rng_next(sampler->rng), 1);
        search.db = db;
        if (!search_range(&search, table, start, 0) && start != 0)
            search_range(&search, table, 0, start);
    }
    if (search.found_count == 0)
        atomic_fetch_and(&slots_of_group(budgets, sampler->group)->words[slot / 64],
                         ~(UINT64_C(1) << slot % 64));
    return search.visited_count;
}
