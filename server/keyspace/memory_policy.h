/* Answers every question about memory policy: what can be evicted, how much cannot, and whether a key may grow.
 *
 * The answers depend on maxmemory-policy and memory-budgets together. Either alone misleads: a budget with
 * `evict` makes a cache of a node under noeviction, and one with `refuse` protects keys under allkeys-lru. So
 * no other code reads the policy, which scripts/tidy.py checks. Tools and alerts get the answers from INFO.
 *
 * For the functions that take `databases`, the calling thread holds its turn. They wait for nothing.
 */
#pragma once

#include "server/keyspace/budgets.h"
#include "server/keyspace/memory_options.h"

/* -- what can be evicted -- */

/* Whether the policy or a budget allows eviction at all. */
bool memory_policy_evicts(const struct memory_options *options);

/* Whether no key is safe from eviction, whatever its name and expiry time. */
bool memory_policy_evicts_any_key(const struct databases *databases,
                                  const struct memory_options *options);

/* The group (budgets.h) of the keys that maxmemory-policy evicts, unless it is noeviction. */
static inline uint32_t memory_policy_group(const struct memory_options *options) {
    return (options->policy & EVICT_ALL_KEYS) != 0 ? BUDGET_NONE : BUDGET_NONE_VOLATILE;
}

enum eviction_order {
    ORDER_BY_IDLE_TIME,
    ORDER_BY_FREQUENCY,
    ORDER_BY_EXPIRY_TIME,
    ORDER_AT_RANDOM
};

/* Which key of a group is evicted first. The keys of a budget go by their use under any policy. */
static inline enum eviction_order memory_policy_order(const struct memory_options *options,
                                                      uint32_t group) {
    if (memory_is_lfu(options)) return ORDER_BY_FREQUENCY;
    if (group < BUDGET_NONE) return ORDER_BY_IDLE_TIME;
    if ((options->policy & EVICT_TTL) != 0) return ORDER_BY_EXPIRY_TIME;
    return (options->policy & EVICT_RANDOM) != 0 ? ORDER_AT_RANDOM : ORDER_BY_IDLE_TIME;
}

/* Whether a snapshot stores each key's idle time. */
static inline bool memory_policy_saves_idle_time(const struct memory_options *options) {
    return (options->policy & EVICT_LRU) != 0;
}

/* The search for one victim. All zero at first. */
struct group_search {
    uint64_t tried_budgets;
    bool has_tried_policy;
    uint32_t group;
};

enum group_choice {
    GROUP_SURPLUS,       /* An exceeded budget, or the group of the policy. */
    GROUP_WITHIN_BUDGET, /* A last resort. */
    GROUP_UNKNOWN,       /* It depends on budgets that are still being counted. */
    GROUP_NONE,
};

/* Sets `search->group` to the next group to evict from. The exceeded budgets come first, by their excess, then the
 * group of the policy, and then the other budgets, beginning with the one that uses the largest share of its size. */
enum group_choice memory_policy_next_group(const struct databases *databases,
                                           const struct memory_options *options,
                                           struct group_search *search);

/* The memory of the groups that are GROUP_WITHIN_BUDGET. */
uint64_t memory_policy_bytes_within_budgets(const struct databases *databases);

/* -- how much cannot -- */

/* Records the memory that is in use before there is any key. Call it once, during startup. */
void memory_policy_note_startup(struct databases *databases, uint64_t data_bytes);

/* The part of `data_bytes`, the memory that maxmemory limits, which eviction can't free. It describes the keys
 * and the options, so a replica gives the answer that it would give as a primary.
 *
 * The keys of budgets count exactly. Memory outside keys, such as search indexes, counts as evictable only while
 * the policy may take keys without a budget. A volatile policy has no sum for its keys, so their size is
 * estimated from a sample, on the low side. That takes some tens of microseconds. */
uint64_t memory_policy_unevictable_bytes(const struct databases *databases,
                                         const struct memory_options *options, uint64_t data_bytes);

/* -- whether a key may grow -- */

struct key_growth {
    unsigned db;
    struct bytes key;
    uint64_t bytes;
};

/* Whether data could grow by `bytes` and still be within `limit_bytes` after all possible evictions. */
bool memory_policy_fits_node(const struct databases *databases,
                             const struct memory_options *options, uint64_t bytes,
                             uint64_t limit_bytes);

/* The budget with `refuse` that the growth would exceed, or BUDGET_NONE. */
uint32_t memory_policy_refusing_budget(const struct databases *databases, struct key_growth growth);

/* For growth that only gains speed, such as the expansion of a compressed value. It must not make a write fail,
 * so it leaves a sixteenth of the key's budget and of maxmemory free. With `may_evict`, a key that the policy could
 * evict itself may displace other keys instead. */
bool memory_policy_may_expand(const struct databases *databases,
                              const struct memory_options *options, struct key_growth growth,
                              bool may_evict);
