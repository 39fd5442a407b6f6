/* The *lapsed* keys of an index: they still exist, but the index lacks their documents, or some of their
 * fields, because these had expired by this node's clock. If the clock is set back, the keys must be read
 * again. A key stays in the set until it is written, deleted or read again.
 *
 * NULL is the empty set. All functions are O(log n) for each key.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

struct lapsed_keys;

/* Notes that the index has the key as of this Unix time. `seed` keys the hash table of a new set. */
void lapsed_keys_add(struct lapsed_keys **keys, struct bytes key, int64_t as_of_ms, uint64_t seed);
void lapsed_keys_remove(struct lapsed_keys **keys, struct bytes key); /* It may be missing. */
void lapsed_keys_destroy(struct lapsed_keys *keys);

/* Whether a key was noted with a later time. */
bool lapsed_keys_has_after(const struct lapsed_keys *keys, int64_t now_ms);

/* Visits those keys, until `visit` returns false. */
void lapsed_keys_each_after(const struct lapsed_keys *keys, int64_t now_ms,
                            bool (*visit)(void *arg, struct bytes key), void *arg);
