/* Maps keys to the least number that was added for each. It is filled, sorted, and then read.
 *
 * A key is stored as a 128-bit digest of its database and name, so an item takes 24 bytes. An all-zero
 * struct is empty.
 */
#pragma once

#include "server/base/buffer.h"

#define KEY_TABLE_ABSENT UINT64_MAX

struct key_table {
    struct buffer items;
};

void key_table_add(struct key_table *table, uint64_t db, struct bytes name, uint64_t number);
void key_table_sort(struct key_table *table);
uint64_t key_table_find(const struct key_table *table, uint64_t db,
                        struct bytes name); /* O(log n). */
void key_table_deinit(struct key_table *table);
