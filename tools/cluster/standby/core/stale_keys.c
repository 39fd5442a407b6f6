#include "tools/cluster/standby/core/stale_keys.h"

#include "server/base/crc.h"
#include "server/base/mem.h"

/* The key's place in the table, or the free one where it belongs. */
static uint32_t *find(const struct stale_keys *keys, uint32_t db, struct bytes name) {
    for (uint64_t at = crc64(db, name);; at++) {
        uint32_t *place = &keys->table[at % keys->table_cap];
        const struct stale_key *key = *place == 0 ? NULL : &keys->items[*place - 1];
        if (key == NULL || (key->db == db && bytes_equal(buffer_view(&key->name), name)))
            return place;
    }
}

/* The table stays at most half full, so that a search ends. */
static void rebuild(struct stale_keys *keys) {
    keys->table_cap = 4 * keys->count + 61;
    keys->items = mem_realloc(keys->items, keys->table_cap / 2 * sizeof(*keys->items));
    mem_free(keys->table);
    keys->table = mem_alloc_zero(keys->table_cap * sizeof(*keys->table));
    for (size_t i = 0; i < keys->count; i++)
        *find(keys, keys->items[i].db, buffer_view(&keys->items[i].name)) = (uint32_t)i + 1;
}

bool stale_keys_has(const struct stale_keys *keys, uint32_t db, struct bytes name) {
    return keys->count > 0 && *find(keys, db, name) != 0;
}

void stale_keys_add(struct stale_keys *keys, uint32_t db, struct bytes name, uint16_t slot) {
    if (!slot_set_has(&keys->slots, slot) || stale_keys_has(keys, db, name)) return;
    if (keys->count == keys->table_cap / 2) rebuild(keys);
    keys->items[keys->count] = (struct stale_key){.db = db, .slot = slot};
    buffer_append_bytes(&keys->items[keys->count].name, name);
    *find(keys, db, name) = (uint32_t)keys->count + 1;
    keys->count++;
}

void stale_keys_restrict(struct stale_keys *keys, const struct slot_set *slots) {
    size_t count = keys->count;
    keys->count = 0;
    for (size_t i = 0; i < count; i++) {
        struct stale_key *key = &keys->items[i];
        buffer_deinit(&key->command);
        key->command = (struct buffer){0};
        if (slot_set_has(slots, key->slot))
            keys->items[keys->count++] = *key;
        else
            buffer_deinit(&key->name);
    }
    keys->slots = *slots;
    keys->history = 0;
    if (keys->count != count) rebuild(keys);
}

void stale_keys_deinit(struct stale_keys *keys) {
    stale_keys_restrict(keys, &(struct slot_set){0});
    mem_free(keys->items);
    mem_free(keys->table);
}
