#include "server/base/mem.h"
#include "server/rdb/rdb_writer.h"
#include "server/structs/pointer_leaf.h"
#include "server/types/hash/hash_shape_internal.h"
#include "server/types/hash/hash_small_internal.h"

enum {
    FIRST_VALUE_PLACE = sizeof(struct packed_pointer),
    /* A shaped hash must fit into a listpack again, but only a walk tells its size. So long pairs
     * leave a margin, in which every field can get a short value without that walk. */
    SHORT_PAIR_MAX = 4096,
    MARGIN_BYTES = HASH_SHAPE_BYTES_MAX * SHORT_PAIR_MAX,
};

static bool is_shaped(const struct record *record) {
    return record_encoding(record) == HASH_SHAPED;
}

/* The block may end right after the address, so it is not read as a leaf's is. */
static struct hash_shape *shape_of(const uint8_t *values) {
    uint32_t low;
    uint16_t high;
    memcpy(&low, values, sizeof(low));
    memcpy(&high, values + sizeof(low), sizeof(high));
    return (void *)((uintptr_t)high << 32 | low); // NOLINT(performance-no-int-to-ptr)
}

static void set_shape(uint8_t *values, struct hash_shape *shape) {
    pointer_leaf_set((struct packed_pointer *)values, 0, shape);
}

static const uint8_t *names_of(const uint8_t *values) {
    return hash_shape_names(shape_of(values));
}

/* Where value `index` of a shaped hash begins; for the count: where the block ends. */
static size_t place_of(const uint8_t *values, size_t index) {
    return FIRST_VALUE_PLACE + listpack_strip_bytes(values + FIRST_VALUE_PLACE, index);
}

static size_t size_of(const uint8_t *values) {
    return place_of(values, listpack_count(names_of(values)));
}

/* Replaces the `old_size` bytes at `place` by room for `new_size`. Returns the block. */
static NOINLINE uint8_t *resize_gap(uint8_t *values, size_t place, size_t old_size,
                                    size_t new_size) {
    size_t rest = size_of(values) - place - old_size;
    size_t size = place + new_size + rest;
    size_t cap = mem_usable_size(values);
    if (size > cap) values = mem_realloc(values, size);
    memmove(values + place + new_size, values + place + old_size, rest);
    return new_size < old_size && size + size / 4 < cap ? mem_realloc(values, size) : values;
}

/* -- life -- */

void hash_small_destroy(struct record *record) {
    uint8_t *block = record_pointer(record);
    if (is_shaped(record)) hash_shape_unref(shape_of(block));
    mem_free(block);
}

uint8_t *hash_small_copy_block(const struct record *record) {
    const uint8_t *block = record_pointer(record);
    if (!is_shaped(record)) return listpack_copy(block);
    hash_shape_ref(shape_of(block));
    size_t size = size_of(block);
    return memcpy(mem_alloc(size), block, size);
}

size_t hash_small_memory_used(const struct record *record) {
    const uint8_t *block = record_pointer(record);
    return mem_usable_size(block) +
           (is_shaped(record) ? hash_shape_memory_share(shape_of(block)) : 0);
}

void hash_small_save(const struct record *record, struct rdb_writer *writer) {
    const uint8_t *block = record_pointer(record);
    uint8_t *pairs = NULL;
    if (is_shaped(record))
        block = pairs = listpack_interleave(names_of(block), block + FIRST_VALUE_PLACE);
    rdb_write_string(writer, bytes_of(block, listpack_bytes(block)));
    listpack_destroy(pairs);
}

/* -- between the two forms -- */

NOINLINE void hash_share_names(struct record *record) {
    if (record_encoding(record) != HASH_LISTPACK) return;
    uint8_t *pairs = record_pointer(record);
    if (!hash_shape_is_likely(pairs, record_key(record)) || !listpack_fits(pairs, MARGIN_BYTES))
        return;
    size_t strip_bytes = 0;
    uint8_t *names = listpack_firsts(pairs, &strip_bytes);
    struct hash_shape *shape = hash_shape_find_ref(names, record_key(record));
    listpack_destroy(names);
    if (shape == NULL) return;
    uint8_t *values = mem_alloc(FIRST_VALUE_PLACE + strip_bytes);
    set_shape(values, shape);
    listpack_write_seconds(pairs, values + FIRST_VALUE_PLACE);
    listpack_destroy(pairs);
    record_set_encoding(record, HASH_SHAPED);
    record_set_pointer(record, values);
}

/* Stores the changed values of a shaped hash, whose names are now `names`. Takes both blocks. */
static NOINLINE void reshape_take(struct record *record, uint8_t *names, uint8_t *values) {
    hash_shape_unref(shape_of(values));
    struct hash_shape *shape = hash_shape_find_ref(names, record_key(record));
    if (shape != NULL) {
        set_shape(values, shape);
        record_set_pointer(record, values);
    } else {
        record_set_encoding(record, HASH_LISTPACK);
        record_set_pointer(record, listpack_interleave(names, values + FIRST_VALUE_PLACE));
        mem_free(values);
    }
    listpack_destroy(names);
}

/* -- fields -- */

size_t hash_small_count(const struct record *record) {
    const uint8_t *block = record_pointer(record);
    return is_shaped(record) ? listpack_count(names_of(block)) : listpack_count(block) / 2;
}

size_t hash_small_find(const struct record *record, struct bytes field) {
    const uint8_t *block = record_pointer(record);
    if (is_shaped(record)) {
        int64_t index = listpack_index_of(names_of(block), field);
        return index < 0 ? 0 : place_of(block, (size_t)index);
    }
    size_t place = listpack_find(block, listpack_first(block), field, 1);
    return place == 0 ? 0 : listpack_next(block, place);
}

bool hash_small_fits(const struct record *record, struct bytes field, struct bytes value) {
    const uint8_t *block = record_pointer(record);
    size_t pair_bytes = field.len + value.len + 2 * LISTPACK_FRAME_MAX;
    if (!is_shaped(record)) return listpack_fits(block, pair_bytes);
    return LIKELY(pair_bytes <= SHORT_PAIR_MAX) ||
           size_of(block) + pair_bytes + MARGIN_BYTES <= LISTPACK_MAX_BYTES;
}

static NOINLINE void add_to_shaped(struct record *record, struct bytes field, struct bytes value) {
    uint8_t *values = record_pointer(record);
    uint8_t *names =
        listpack_create(listpack_bytes(names_of(values)) + field.len + LISTPACK_FRAME_MAX);
    listpack_append_all(&names, names_of(values));
    listpack_append(&names, field);
    size_t end = size_of(values);
    values = mem_realloc(values, end + listpack_strip_entry_bytes(value));
    listpack_strip_write(values + end, value);
    reshape_take(record, names, values);
}

static uint8_t *replace_in_shaped(uint8_t *values, size_t place, struct bytes value) {
    size_t old_size = listpack_strip_bytes(values + place, 1);
    size_t size = listpack_strip_entry_bytes(value);
    if (size != old_size) values = resize_gap(values, place, old_size, size);
    listpack_strip_write(values + place, value);
    return values;
}

void hash_small_add(struct record *record, struct bytes field, struct bytes value) {
    if (is_shaped(record)) return add_to_shaped(record, field, value);
    uint8_t *block = record_pointer(record);
    listpack_append_pair(&block, field, value);
    record_set_pointer(record, block);
}

bool hash_small_replace(struct record *record, struct bytes field, struct bytes value) {
    uint8_t *block = record_pointer(record);
    size_t place = hash_small_find(record, field);
    if (place == 0) return false;
    if (is_shaped(record)) {
        block = replace_in_shaped(block, place, value);
    } else {
        listpack_replace(&block, place, value);
    }
    record_set_pointer(record, block);
    return true;
}

bool hash_small_delete(struct record *record, struct bytes field) {
    uint8_t *block = record_pointer(record);
    if (is_shaped(record)) {
        int64_t index = listpack_index_of(names_of(block), field);
        if (index < 0) return false;
        uint8_t *names = listpack_copy(names_of(block));
        listpack_delete(&names, listpack_seek(names, index));
        size_t place = place_of(block, (size_t)index);
        block = resize_gap(block, place, listpack_strip_bytes(block + place, 1), 0);
        reshape_take(record, names, block);
        return true;
    }
    size_t place = listpack_find(block, listpack_first(block), field, 1);
    if (place == 0) return false;
    listpack_delete_range(&block, place, 2);
    record_set_pointer(record, block);
    return true;
}

/* -- walking -- */

struct hash_cursor hash_cursor_at(const struct record *record, size_t index) {
    const uint8_t *block = record_pointer(record);
    if (!is_shaped(record))
        return (struct hash_cursor){block, block, listpack_seek(block, (int64_t)index * 2), 0};
    const uint8_t *names = names_of(block);
    return (struct hash_cursor){names, block, listpack_seek(names, (int64_t)index),
                                place_of(block, index)};
}

struct hash_pair hash_cursor_next(struct hash_cursor *cursor) {
    bool is_one_block = cursor->names == cursor->values;
    size_t after_name = listpack_next(cursor->names, cursor->name_place);
    size_t value_place = is_one_block ? after_name : cursor->value_place;
    struct hash_pair pair = {
        .field = listpack_get(cursor->names, cursor->name_place),
        .value = listpack_get(cursor->values, value_place),
    };
    cursor->name_place = is_one_block ? listpack_next(cursor->names, value_place) : after_name;
    if (!is_one_block) cursor->value_place += listpack_strip_bytes(cursor->values + value_place, 1);
    return pair;
}

/* Reads `count` pairs, at most ELEMENT_BATCH, as twice as many elements. */
static void read_pairs(struct hash_cursor *cursor, struct listpack_value *out, size_t count) {
    if (cursor->names == cursor->values) {
        cursor->name_place = listpack_read(cursor->names, cursor->name_place, out, 2 * count);
        return;
    }
    struct listpack_value names[ELEMENT_BATCH];
    struct listpack_value values[ELEMENT_BATCH];
    cursor->name_place = listpack_read(cursor->names, cursor->name_place, names, count);
    cursor->value_place += listpack_strip_read(cursor->values + cursor->value_place, values, count);
    for (size_t i = 0; i < count; i++) {
        out[2 * i] = names[i];
        out[2 * i + 1] = values[i];
    }
}

void hash_small_reply(const struct record *record, struct reply_writer *reply) {
    struct hash_cursor cursor = hash_cursor_at(record, 0);
    for (size_t left = hash_small_count(record); left > 0;) {
        struct listpack_value elements[2 * ELEMENT_BATCH];
        size_t count = left < ELEMENT_BATCH ? left : ELEMENT_BATCH;
        read_pairs(&cursor, elements, count);
        element_reply_all(reply, elements, 2 * count);
        left -= count;
    }
}
