/* Operations on a whole table (table.h), for collections that are loaded or copied. */
#pragma once

#include "server/structs/table.h"

/* Grows the table at once to the size for that many records, unless it is as large already. The caller
 * asks for the memory. O(records) */
void table_expand(struct table *table, uint32_t records, const struct table_hasher *hasher);

struct table_copier {
    struct record *(*copy)(void *arg, const struct record *record); /* With its expiry time. */
    void *arg;
};

/* Fills the empty table `copy` with a copy of each record. `hasher` is that of the copy, and
 * gives the same orders as that of `table`. O(n) */
void table_copy(struct table *copy, const struct table *table, const struct table_hasher *hasher,
                struct table_copier copier);
