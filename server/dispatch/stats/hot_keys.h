/* The keys that were used most, in a few kilobytes, however many keys there are.
 *
 * The summary has a fixed number of places. A use of a key that has one is added to it. A use of
 * any other key competes for the smallest place of its set: it adds to that place's weight, and
 * takes the place over with the probability amount / weight. So a place that has gathered much is
 * hardly ever lost, while the many keys that are used now and then fight over the small ones. A key
 * with more than its fair share of all uses soon has a place and keeps it. As long as no more keys
 * are used than a set has places, all counts are exact.
 *
 * (The rule is known as Unbiased Space-Saving; the sets, as those of a processor's cache, make an
 * addition look at eight places and not at all.)
 *
 * Names are stored up to a limit. Longer ones are cut, but still counted apart. Without locks: one
 * thread adds, and others read while everything is parked.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/rng.h"
#include "server/keyspace/keyspace.h"

enum { HOT_KEYS_SET = 8 }; /* Places of a set. */

struct hot_key {
    uint64_t order; /* Part of the key's hash; identifies the key together with slot and db. */
    uint32_t db;
    uint16_t slot;
    uint16_t name_len; /* Of the stored part. */
    bool is_cut;       /* The name is longer than that. */
    const uint8_t
        *name;       /* Lives as long as the summary, and may be another key's after an addition. */
    uint64_t weight; /* What has been added to the place, also for other keys. 0: it is free. */
    uint64_t used;   /* What has been added for this key since it has the place. */
    uint64_t written; /* The part of `used` that was writes. */
};

struct hot_keys;

/* `set_count` is a power of two. All memory is allocated here. */
struct hot_keys *hot_keys_create(uint32_t set_count, uint32_t name_max);
void hot_keys_destroy(struct hot_keys *hot); /* NULL is fine. */

/* `amount` above 0. Never allocates. About 20 ns. */
void hot_keys_add(struct hot_keys *hot, const struct key *key, uint32_t db, uint64_t amount,
                  bool is_write, struct rng *rng);

/* Divides all counts by 2 to the power of `times`, so that the past counts less. */
void hot_keys_halve(struct hot_keys *hot, uint32_t times);
void hot_keys_clear(struct hot_keys *hot);

/* The sum of all weights: everything that was added, whichever keys have places. */
uint64_t hot_keys_total(const struct hot_keys *hot);

/* Copies the places in use to `out`, which has room for hot_keys_cap. Returns how many. */
uint32_t hot_keys_cap(const struct hot_keys *hot);
uint32_t hot_keys_copy(const struct hot_keys *hot, struct hot_key *out);

/* Adds up the entries that several summaries have for the same key, and sorts by `used`, highest
 * first. Returns how many are left. */
uint32_t hot_keys_merge(struct hot_key *keys, uint32_t count);
