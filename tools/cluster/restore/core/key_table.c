#include "tools/cluster/restore/core/key_table.h"

#include <stdlib.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

struct item {
    XXH128_hash_t digest;
    uint64_t number;
};

/* As a seed, the database would let short names of two databases collide. */
static XXH128_hash_t digest_key(uint64_t db, struct bytes name) {
    XXH128_hash_t digest = XXH3_128bits(name.data, name.len);
    digest.low64 += db;
    return digest;
}

void key_table_add(struct key_table *table, uint64_t db, struct bytes name, uint64_t number) {
    const struct item item = {digest_key(db, name), number};
    buffer_append(&table->items, &item, sizeof(item));
}

void key_table_sort(struct key_table *table) {
    struct item *items = (void *)table->items.data;
    size_t count = table->items.len / sizeof(*items);
    size_t last = 0;
    if (count == 0) return;
    qsort(items, count, sizeof(*items), XXH128_cmp);
    for (size_t i = 1; i < count; i++) {
        if (!XXH128_isEqual(items[i].digest, items[last].digest))
            items[++last] = items[i];
        else if (items[i].number < items[last].number)
            items[last] = items[i];
    }
    table->items.len = (last + 1) * sizeof(*items);
}

uint64_t key_table_find(const struct key_table *table, uint64_t db, struct bytes name) {
    if (table->items.len == 0) return KEY_TABLE_ABSENT;
    const XXH128_hash_t digest = digest_key(db, name);
    const struct item *item = bsearch(&digest, table->items.data, table->items.len / sizeof(*item),
                                      sizeof(*item), XXH128_cmp);
    return item != NULL ? item->number : KEY_TABLE_ABSENT;
}

void key_table_deinit(struct key_table *table) {
    buffer_deinit(&table->items);
}
