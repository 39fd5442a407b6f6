/* Finds the owners of all prefixes of a key. The cost depends on how many lengths the prefixes have,
 * and not on their number. A map never changes, so any thread may read it. */
#pragma once

#include "server/base/bytes.h"

struct prefix {
    uint32_t db;
    struct bytes text; /* Borrowed for as long as the map. */
    void *owner;
};

struct prefix_map;

/* Reorders the prefixes. O(n log n) */
struct prefix_map *prefix_map_create(struct prefix *prefixes, size_t count, uint64_t seed);
void prefix_map_destroy(struct prefix_map *map); /* NULL is fine. */

/* Visits each owner once, even if several of its prefixes match. */
void prefix_map_visit(const struct prefix_map *map, uint32_t db, struct bytes key,
                      void (*visit)(void *arg, void *owner), void *arg);
