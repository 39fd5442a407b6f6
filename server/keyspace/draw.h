/* Draws keys at random, each with the same chance, however the keys lie over slots and databases.
 *
 * A draw has two steps. The first picks a slot of a database, with a chance in proportion to its
 * keys, and needs no lock. The caller then locks the slot, and the second step picks one key there.
 * Hidden slots are left out. With `has_deadline` only keys that have a deadline count.
 */
#pragma once

#include "server/keyspace/keyspace.h"

enum { DRAWS_MAX = 64 };

struct drawn_slot {
    unsigned db;
    uint16_t slot;
};

/* How many keys can be drawn. The calling thread holds its turn. */
uint64_t draw_population(const struct databases *databases, bool has_deadline);

/* Makes `count` independent draws, at most DRAWS_MAX, and returns how many slots they gave: none if
 * there are no keys, and fewer if other threads delete keys meanwhile. The calling thread holds its
 * turn. Cost: two passes over 64 counters for each database, and up to 256 counters for each draw. */
uint32_t draw_slots(const struct databases *databases, bool has_deadline, struct rng *rng,
                    struct drawn_slot *out, uint32_t count);

/* Draws that were made ahead, since each call of draw_slots reads counters that all writers change.
 * Zeroed: empty. */
struct draw_stock {
    uint32_t count;
    struct drawn_slot slots[DRAWS_MAX];
};

/* As draw_slots. The caller empties the stock when the keys may have changed much. */
uint32_t draw_slots_from_stock(struct draw_stock *stock, const struct databases *databases,
                               bool has_deadline, struct rng *rng, struct drawn_slot *out,
                               uint32_t count);

/* A random key of the slot, or NULL if it has none by now. The slot is locked. */
struct record *draw_record(const struct keyspace *keyspace, uint16_t slot, bool has_deadline,
                           struct rng *rng);
