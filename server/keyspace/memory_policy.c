#include "server/keyspace/memory_policy.h"

#include <float.h>

#include "server/base/ledger.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/keyspace/budgets_internal.h"
#include "server/keyspace/draw.h"
#include "server/keyspace/keyspace_internal.h"
#include "server/keyspace/positions.h"

enum { RESERVE_SHARE = 16 }; /* Of a limit: expansion leaves so much to writes. */
#include "server/keyspace/large_keys.h"

/* -- what can be evicted -- */

bool memory_policy_evicts(const struct memory_options *options) {
    return options->policy != EVICT_NOTHING || options->has_evicting_budget;
}

static uint64_t refusing_budgets(const struct databases *databases) {
    const struct budget_list *list = budgets_list(databases);
    return list == NULL ? 0 : list->refusing;
}

static uint64_t evicting_budgets(const struct databases *databases) {
    const struct budget_list *list = budgets_list(databases);
    return list == NULL ? 0 : list->all & ~list->refusing;
}

bool memory_policy_evicts_any_key(const struct databases *databases,
                                  const struct memory_options *options) {
    return (options->policy & EVICT_ALL_KEYS) != 0 && refusing_budgets(databases) == 0;
}

/* The slots that are known to have keys of a group are incomplete during a count. */
static bool policy_may_have_keys(const struct databases *databases,
                                 const struct memory_options *options) {
    return options->policy != EVICT_NOTHING &&
           (budgets_are_counting(databases) ||
            budgets_next_slot(databases, memory_policy_group(options), 0) < SLOT_COUNT);
}

/* The higher, the sooner a budget's keys go. Above the limit it is the excess in bytes. Otherwise it is minus the
 * unused share: by unused bytes, a small budget would lose all its keys before a large, nearly full one lost any. */
static double eviction_rank(const struct budget_report *report) {
    double excess = (double)report->bytes - (double)report->limit_bytes;
    return excess >= 0 ? excess : excess / (double)report->limit_bytes;
}

enum group_choice memory_policy_next_group(const struct databases *databases,
                                           const struct memory_options *options,
                                           struct group_search *search) {
    uint64_t best_bit = 0;
    uint64_t uncounted = 0;
    double best_rank = -DBL_MAX;
    for (uint64_t left = evicting_budgets(databases) & ~search->tried_budgets; left != 0;
         left &= left - 1) {
        uint32_t index = (uint32_t)__builtin_ctzll(left);
        const struct budget_report report = budgets_usage(databases, index);
        double rank = eviction_rank(&report);
        if (report.is_counting) uncounted |= UINT64_C(1) << index;
        if ((report.keys == 0 && !report.is_counting) || rank <= best_rank) continue;
        search->group = index;
        best_bit = UINT64_C(1) << index;
        best_rank = rank;
    }
    // An incomplete sum is too low. It can prove that a budget is exceeded, but never that it is not.
    if (best_rank <= 0) {
        if (!search->has_tried_policy && policy_may_have_keys(databases, options)) {
            if (uncounted != 0) return GROUP_UNKNOWN;
            search->has_tried_policy = true;
            search->group = memory_policy_group(options);
            return GROUP_SURPLUS;
        }
        if (best_bit == 0) return GROUP_NONE;
        if ((uncounted & ~best_bit) != 0) return GROUP_UNKNOWN;
    }
    search->tried_budgets |= best_bit;
    return best_rank > 0 ? GROUP_SURPLUS : GROUP_WITHIN_BUDGET;
}

uint64_t memory_policy_bytes_within_budgets(const struct databases *databases) {
    uint64_t bytes = 0;
    for (uint64_t left = evicting_budgets(databases); left != 0; left &= left - 1) {
        const struct budget_report report =
            budgets_usage(databases, (uint32_t)__builtin_ctzll(left));
        if (report.bytes <= report.limit_bytes) bytes += report.bytes;
    }
    return bytes;
}

/* -- how much cannot -- */

void memory_policy_note_startup(struct databases *databases, uint64_t data_bytes) {
    databases->startup_bytes = data_bytes;
}

struct key_total {
    uint64_t keys;
    uint64_t bytes; /* With the keys' share of the hash tables. */
};

/* The keys of the budgets that have a bit in `entries`. The node has `key_count` keys. */
static struct key_total sum_budgets(const struct databases *databases, uint64_t entries,
                                    uint64_t key_count) {
    struct key_total total = {0};
    for (; entries != 0; entries &= entries - 1) {
        const struct budget_report report =
            budgets_usage(databases, (uint32_t)__builtin_ctzll(entries));
        total.keys += report.keys;
        total.bytes += report.bytes;
    }
    if (total.keys > 0)
        total.bytes += (uint64_t)((__uint128_t)databases_table_bytes(databases) * total.keys /
                                  max_u64(key_count, total.keys));
    return total;
}

/* False if the slot is in use. Otherwise draws a key with an expiry time, and gives its size, or 0 if it has a budget. */
static bool sample_volatile_key(const struct databases *databases, struct drawn_slot at,
                                struct rng *rng, uint64_t *out_bytes) {
    struct slot_lock *lock = &databases->slots[at.slot].lock;
    if (!slot_lock_try(lock)) return false;
    const struct keyspace *keyspace = keyspace_at(databases, at.db);
    const struct record *record =
        keyspace == NULL ? NULL : draw_record(keyspace, at.slot, true, rng);
    *out_bytes = record != NULL && budgets_group_has(databases, BUDGET_NONE_VOLATILE, at.db, record)
                     ? key_memory_used(databases, record)
                     : 0;
    slot_lock_release(lock);
    return true;
}

/* The memory of the keys that have an expiry time and no budget. `unbudgeted` includes them. */
static uint64_t estimate_volatile_bytes(const struct databases *databases,
                                        struct key_total unbudgeted, uint64_t key_count) {
    uint64_t volatile_count = 0;
    DATABASES_EACH (databases, db)
        volatile_count += databases_deadline_count(databases, db);
    if (volatile_count == 0) return 0;
    if (volatile_count >= key_count) return unbudgeted.bytes;
    struct rng rng;
    rng_seed(&rng, databases->seed); // The same keys give the same figure.
    struct drawn_slot drawn[DRAWS_MAX];
    struct key_total sample = {0};
    uint64_t largest_bytes = 0;
    uint64_t table_bytes = databases_table_bytes(databases) / key_count;
    for (uint32_t left = draw_slots(databases, true, &rng, drawn, DRAWS_MAX); left > 0; left--) {
        uint64_t bytes;
        if (!sample_volatile_key(databases, drawn[left - 1], &rng, &bytes)) continue;
        if (bytes > 0) bytes += table_bytes;
        sample.keys++;
        sample.bytes += bytes;
        largest_bytes = max_u64(largest_bytes, bytes);
    }
    // If all slots were in use or hidden, the keys are taken to be of the average size.
    if (sample.keys < 2)
        return unbudgeted.bytes / unbudgeted.keys * min_u64(volatile_count, unbudgeted.keys);
    // The largest is left out, since one rare large key would stand for many.
    return min_u64((sample.bytes - largest_bytes) / (sample.keys - 1) * volatile_count,
                   unbudgeted.bytes);
}

uint64_t memory_policy_unevictable_bytes(const struct databases *databases,
                                         const struct memory_options *options,
                                         uint64_t data_bytes) {
    if (!memory_policy_evicts(options)) return data_bytes;
    uint64_t key_count = 0;
    DATABASES_EACH (databases, db) {
        const struct keyspace *keyspace = keyspace_at(databases, db);
        if (keyspace != NULL) key_count += keyspace_count(keyspace);
    }
    const struct key_total refusing =
        sum_budgets(databases, refusing_budgets(databases), key_count);
    const struct key_total evicting =
        sum_budgets(databases, evicting_budgets(databases), key_count);
    const struct key_total unbudgeted = {
        sub_or_zero(key_count, refusing.keys + evicting.keys),
        sub_or_zero(data_bytes, databases->startup_bytes + refusing.bytes + evicting.bytes)};
    uint64_t evictable_bytes = evicting.bytes;
    if (unbudgeted.keys > 0 && (options->policy & EVICT_ALL_KEYS) != 0)
        evictable_bytes += unbudgeted.bytes;
    if (unbudgeted.keys > 0 && (options->policy & EVICT_VOLATILE) != 0)
        evictable_bytes += estimate_volatile_bytes(databases, unbudgeted, key_count);
    return sub_or_zero(data_bytes, evictable_bytes);
}

/* -- whether a key may grow -- */

/* In import mode and on a standby, the source of the data decides which keys go. */
static bool follows_source(const struct databases *databases,
                           const struct memory_options *options) {
    return options->is_importing || databases_are_standby(databases);
}

bool memory_policy_fits_node(const struct databases *databases,
                             const struct memory_options *options, uint64_t bytes,
                             uint64_t limit_bytes) {
    if (bytes > limit_bytes) return false;
    uint64_t data_bytes = ledger_bytes(LEDGER_DATA);
    return data_bytes <= limit_bytes - bytes ||
           (!follows_source(databases, options) &&
            memory_policy_unevictable_bytes(databases, options, data_bytes) <= limit_bytes - bytes);
}

static uint32_t budget_of(const struct databases *databases, struct key_growth growth) {
    const struct budget_list *list = budgets_list(databases);
    return list == NULL ? BUDGET_NONE : budget_list_match(list, growth.db, growth.key);
}

uint32_t memory_policy_refusing_budget(const struct databases *databases,
                                       struct key_growth growth) {
    uint32_t index = budget_of(databases, growth);
    if (index == BUDGET_NONE || (refusing_budgets(databases) >> index & 1) == 0) return BUDGET_NONE;
    const struct budget_report report = budgets_usage(databases, index);
    return growth.bytes > sub_or_zero(report.limit_bytes, report.bytes) ? index : BUDGET_NONE;
}

static bool leaves_reserve(uint64_t bytes, uint64_t limit_bytes) {
    return bytes <= limit_bytes - limit_bytes / RESERVE_SHARE;
}

bool memory_policy_may_expand(const struct databases *databases,
                              const struct memory_options *options, struct key_growth growth,
                              bool may_evict) {
    uint32_t index = budget_of(databases, growth);
    if (index != BUDGET_NONE) {
        const struct budget_report report = budgets_usage(databases, index);
        if (report.is_counting || !leaves_reserve(report.bytes + growth.bytes, report.limit_bytes))
            return false;
    }
    uint64_t limit_bytes = pressure_share(LEDGER_DATA);
    if (limit_bytes == 0) return true;
    uint64_t data_bytes = ledger_bytes(LEDGER_DATA);
    if (leaves_reserve(data_bytes + growth.bytes, limit_bytes)) return true;
    // Evictions must be keeping up, which they don't while writes are paused, for example.
    return may_evict && index == BUDGET_NONE && (options->policy & EVICT_ALL_KEYS) != 0 &&
           !follows_source(databases, options) &&
           data_bytes <= limit_bytes + limit_bytes / RESERVE_SHARE;
}
