/* Hints to the largest keys of a server, for MEMORY TOP and MEMORY PATTERNS (server/usage).
 *
 * A sample of millions of keys misses the one huge queue. So writes, loads and surveys offer the
 * large keys that they meet to a table of a fixed size, which keeps the largest. The table stores no
 * names, only *locators*: a key's slot and the upper bits of its order. A locator therefore stays
 * valid across MOVE and SWAPDB, and its entry stands for the largest key of that name in any database.
 * Nothing is removed when a key is deleted or shrinks: a reader looks at the keys themselves, and
 * corrects the table.
 *
 * Any thread, without a lock. Of two racing offers one may be lost.
 */
#pragma once

#include "server/keyspace/keyspace.h"

enum { LARGE_KEYS_MAX = 16384, LARGE_KEY_MIN_BYTES = 2048 };

/* Locators sort by slot, then by order. */
uint64_t large_keys_locator(uint16_t slot, uint64_t order);
uint16_t large_keys_slot(uint64_t locator);
/* The orders that the locator covers, as table_walk takes them. */
void large_keys_orders(uint64_t locator, uint64_t *out_from, uint64_t *out_to);

/* Records the size of the locator's largest key, unless it is too small for the table. 0 removes the locator. */
void large_keys_offer(struct databases *databases, uint64_t locator, uint64_t bytes);

/* Measures the record and offers it, if it is large. It never lowers an entry, which may be that of
 * another database's key. The caller may read the record. */
void large_keys_note(struct databases *databases, const struct key *key,
                     const struct record *record);

/* The record has been renamed. It takes the size of the old name's entry along, since measuring a
 * collection costs several cache misses. That entry stays if another database has the name. Both slots are
 * locked. */
void large_keys_rename(struct databases *databases, const struct key *source,
                       const struct key *target, const struct record *record);

/* For a flush or a load, since the entries of the former keys would keep smaller keys out. */
void large_keys_clear(struct databases *databases);
void large_keys_copy(struct databases *to, const struct databases *from);

/* Copies all locators in ascending order, and returns their number. */
uint32_t large_keys_list(const struct databases *databases, uint64_t out[LARGE_KEYS_MAX]);

/* The bytes of a key and its value, as MEMORY USAGE reports them. O(1) */
static inline size_t key_memory_used(const struct databases *databases,
                                     const struct record *record) {
    return record_memory_used(record) + databases_type(databases, record)->memory_used(record);
}
