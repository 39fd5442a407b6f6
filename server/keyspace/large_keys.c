#include "server/keyspace/large_keys.h"

#include <stdlib.h>

#include "server/base/minmax.h"
#include "server/keyspace/keyspace_internal.h"

/* An entry is one word: 14 bits of slot, 38 of order, and 12 for the logarithm of the size. 0 is a
 * free entry. A locator belongs to one set of entries, which fills a cache line. */
enum {
    SIZE_BITS = 12,
    ORDER_BITS = 38,
    FRACTION_BITS = 6, /* Of the size. */
    SET_ENTRIES = 8,
    SET_COUNT = LARGE_KEYS_MAX / SET_ENTRIES,
};

uint64_t large_keys_locator(uint16_t slot, uint64_t order) {
    return (uint64_t)slot << ORDER_BITS | order >> (64 - ORDER_BITS);
}

uint16_t large_keys_slot(uint64_t locator) {
    return (uint16_t)(locator >> ORDER_BITS);
}

void large_keys_orders(uint64_t locator, uint64_t *out_from, uint64_t *out_to) {
    *out_from = locator << (64 - ORDER_BITS);
    *out_to = (locator + 1) << (64 - ORDER_BITS);
}

static uint64_t encode_size(uint64_t bytes) {
    unsigned exponent = 63 - (unsigned)__builtin_clzll(bytes);
    uint64_t fraction = bytes >> (exponent - FRACTION_BITS) & ((1u << FRACTION_BITS) - 1);
    return (uint64_t)exponent << FRACTION_BITS | fraction;
}

static uint64_t size_of(uint64_t entry) {
    return entry & ((1u << SIZE_BITS) - 1);
}

/* The smallest number of bytes with the entry's size. 0 for a free entry. */
static uint64_t bytes_of_entry(uint64_t entry) {
    if (entry == 0) return 0;
    uint64_t mantissa = 1u << FRACTION_BITS | (entry & ((1u << FRACTION_BITS) - 1));
    return mantissa << ((size_of(entry) >> FRACTION_BITS) - FRACTION_BITS);
}

static _Atomic uint64_t *set_of(struct databases *databases, uint64_t locator) {
    uint64_t set_index = (locator * UINT64_C(0x9e3779b97f4a7c15) >> 40) % SET_COUNT;
    return &databases->large_keys[set_index * SET_ENTRIES];
}

/* Unless `may_shrink`, a larger entry of the locator stays. */
static void offer(struct databases *databases, uint64_t locator, uint64_t bytes, bool may_shrink) {
    uint64_t fresh = bytes < LARGE_KEY_MIN_BYTES ? 0 : locator << SIZE_BITS | encode_size(bytes);
    _Atomic uint64_t *set = set_of(databases, locator);
    // A lost race means that another thread has changed the set, so a few attempts are enough.
    for (int attempt = 0; attempt < SET_ENTRIES; attempt++) {
        unsigned target = 0;
        uint64_t old = 0;
        bool is_listed = false;
        for (unsigned i = 0; i < SET_ENTRIES && !is_listed; i++) {
            uint64_t entry = atomic_load_explicit(&set[i], memory_order_relaxed);
            is_listed = entry != 0 && entry >> SIZE_BITS == locator;
            if (i > 0 && !is_listed && size_of(entry) >= size_of(old)) continue;
            target = i;
            old = entry;
        }
        if (is_listed && may_shrink ? old == fresh : size_of(old) >= size_of(fresh)) return;
        if (atomic_compare_exchange_strong(&set[target], &old, fresh)) return;
    }
}

void large_keys_offer(struct databases *databases, uint64_t locator, uint64_t bytes) {
    offer(databases, locator, bytes, true);
}

/* 0: the locator has none. */
static uint64_t find_entry(struct databases *databases, uint64_t locator) {
    _Atomic uint64_t *set = set_of(databases, locator);
    for (unsigned i = 0; i < SET_ENTRIES; i++) {
        uint64_t entry = atomic_load_explicit(&set[i], memory_order_relaxed);
        if (entry != 0 && entry >> SIZE_BITS == locator) return entry;
    }
    return 0;
}

static bool is_name_in_use(struct databases *databases, const struct key *key) {
    DATABASES_EACH (databases, db) {
        if (databases_slot_count(databases, db, key->slot) > 0 &&
            keyspace_find(databases_keyspace(databases, db, key->slot), key) != NULL)
            return true;
    }
    return false;
}

void large_keys_note(struct databases *databases, const struct key *key,
                     const struct record *record) {
    size_t bytes = key_memory_used(databases, record);
    if (bytes >= LARGE_KEY_MIN_BYTES)
        offer(databases, large_keys_locator(key->slot, key->order), bytes, false);
}

void large_keys_rename(struct databases *databases, const struct key *source,
                       const struct key *target, const struct record *record) {
    uint64_t locator = large_keys_locator(source->slot, source->order);
    uint64_t entry = find_entry(databases, locator);
    if (entry == 0) return large_keys_note(databases, target, record);
    if (!is_name_in_use(databases, source)) large_keys_offer(databases, locator, 0);
    offer(databases, large_keys_locator(target->slot, target->order), bytes_of_entry(entry), false);
}

void large_keys_clear(struct databases *databases) {
    for (uint32_t i = 0; i < LARGE_KEYS_MAX; i++)
        atomic_store_explicit(&databases->large_keys[i], 0, memory_order_relaxed);
}

void large_keys_copy(struct databases *to, const struct databases *from) {
    for (uint32_t i = 0; i < LARGE_KEYS_MAX; i++) {
        uint64_t entry = atomic_load_explicit(&from->large_keys[i], memory_order_relaxed);
        atomic_store_explicit(&to->large_keys[i], entry, memory_order_relaxed);
    }
}

static int compare_locators(const void *a, const void *b) {
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return left < right ? -1 : left > right;
}

uint32_t large_keys_list(const struct databases *databases, uint64_t out[LARGE_KEYS_MAX]) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < LARGE_KEYS_MAX; i++) {
        uint64_t entry = atomic_load_explicit(&databases->large_keys[i], memory_order_relaxed);
        if (entry != 0) out[count++] = entry >> SIZE_BITS;
    }
    qsort(out, count, sizeof(*out), compare_locators);
    uint32_t distinct = 0; // Racing offers can list a locator twice.
    for (uint32_t i = 0; i < count; i++) {
        if (distinct == 0 || out[distinct - 1] != out[i]) out[distinct++] = out[i];
    }
    return distinct;
}
