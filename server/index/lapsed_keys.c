#include "server/index/lapsed_keys.h"

#include "server/base/mem.h"
#include "server/index/store/name_table.h"
#include "server/index/store/ordered_set.h"

struct lapsed_key {
    struct name_entry entry;
    struct range_entry time; /* Its item in `by_time`. */
};

struct lapsed_keys {
    struct name_table names;
    struct ordered_set by_time;
};

static struct lapsed_key *key_at(const struct lapsed_keys *keys, uint32_t number) {
    return (struct lapsed_key *)name_table_entry(&keys->names, number);
}

void lapsed_keys_add(struct lapsed_keys **keys, struct bytes key, int64_t as_of_ms, uint64_t seed) {
    lapsed_keys_remove(keys, key);
    if (*keys == NULL) {
        *keys = mem_alloc(sizeof(**keys));
        **keys = (struct lapsed_keys){
            .names = {.entry_size = sizeof(struct lapsed_key), .seed = seed},
            .by_time = {.item_size = sizeof(struct range_entry)},
        };
    }
    struct name_table *names = &(*keys)->names;
    uint8_t *item = mem_alloc(varint_size(key.len) + key.len);
    varint_put_bytes(item, key);
    const struct range_entry time = {(uint64_t)as_of_ms,
                                     name_table_add(names, item, name_table_hash(names, key))};
    key_at(*keys, time.document)->time = time;
    ordered_set_add(&(*keys)->by_time, &time, &time);
}

void lapsed_keys_remove(struct lapsed_keys **keys, struct bytes key) {
    if (*keys == NULL) return;
    struct name_table *names = &(*keys)->names;
    uint32_t number = name_table_find(names, key, name_table_hash(names, key));
    if (number == NO_NUMBER) return;
    const struct lapsed_key found = *key_at(*keys, number);
    ordered_set_remove(&(*keys)->by_time, &found.time);
    name_table_remove(names, number);
    mem_free(found.entry.item);
    if (names->count > 0) return;
    lapsed_keys_destroy(*keys);
    *keys = NULL;
}

void lapsed_keys_destroy(struct lapsed_keys *keys) {
    if (keys == NULL) return;
    name_table_deinit(&keys->names, mem_free);
    ordered_set_deinit(&keys->by_time);
    mem_free(keys);
}

static struct ordered_cursor seek_after(const struct lapsed_keys *keys, int64_t now_ms) {
    struct ordered_cursor cursor = {0};
    if (keys != NULL)
        ordered_set_seek(&keys->by_time, &(struct range_entry){(uint64_t)now_ms + 1, 0}, &cursor);
    return cursor;
}

bool lapsed_keys_has_after(const struct lapsed_keys *keys, int64_t now_ms) {
    return seek_after(keys, now_ms).item != NULL;
}

void lapsed_keys_each_after(const struct lapsed_keys *keys, int64_t now_ms,
                            bool (*visit)(void *arg, struct bytes key), void *arg) {
    for (struct ordered_cursor cursor = seek_after(keys, now_ms); cursor.item != NULL;
         ordered_cursor_next(&cursor)) {
        uint32_t number = ((const struct range_entry *)cursor.item)->document;
        if (!visit(arg, item_name(key_at(keys, number)->entry.item))) return;
    }
}
