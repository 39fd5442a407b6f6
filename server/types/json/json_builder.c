#include "server/types/json/json_builder.h"

#include "server/types/json/json_node.h"

void json_builder_init(struct json_builder *builder, uint64_t seed, uint32_t depth_max) {
    json_buffer_init(&builder->values);
    builder->seed = seed;
    builder->array_format = JSON_FLOAT_NONE;
    builder->depth_max = depth_max;
    json_builder_clear(builder);
}

void json_builder_clear(struct json_builder *builder) {
    if (builder->values.len > 0) json_release(json_buffer_view(&builder->values));
    builder->values.len = 0;
    builder->depth = 0;
    builder->deepest = 0;
    builder->error = NULL;
}

void json_builder_deinit(struct json_builder *builder) {
    json_builder_clear(builder);
    json_buffer_deinit(&builder->values);
}

void json_builder_add_tag(struct json_builder *builder, uint8_t tag) {
    json_buffer_append_u8(&builder->values, tag);
}

void json_builder_add_number(struct json_builder *builder, struct json_number number) {
    builder->values.len +=
        json_put_number(json_buffer_reserve(&builder->values, JSON_NUMBER_MAX), number);
}

bool json_builder_add_double(struct json_builder *builder, double value, enum json_float format) {
    static const char *const errors[] = {
        [JSON_F16] = "value out of range for F16",
        [JSON_BF16] = "value out of range for BF16",
        [JSON_F32] = "value out of range for F32",
        [JSON_F64] = "value out of range for F64",
    };
    struct json_number number;
    if (!json_number_of_double(value, format, &number)) {
        builder->error = errors[format];
        return false;
    }
    json_builder_add_number(builder, number);
    return true;
}

void json_builder_add_name(struct json_builder *builder, struct bytes name) {
    json_append_name(&builder->values, name);
}

void json_builder_add_string(struct json_builder *builder, struct bytes string) {
    if (string.len <= JSON_PACKED_BYTES_MAX) {
        json_append_name(&builder->values, string);
    } else {
        json_put_tree(json_buffer_extend(&builder->values, JSON_TREE_SIZE),
                      json_tree_create(JSON_STRING, string, builder->seed));
    }
}

bool json_builder_open(struct json_builder *builder) {
    if (builder->depth == builder->depth_max) {
        builder->error = JSON_TOO_DEEP;
        return false;
    }
    builder->starts[builder->depth++] = builder->values.len;
    if (builder->depth > builder->deepest) builder->deepest = builder->depth;
    return true;
}

static struct bytes entries_from(const struct json_builder *builder, size_t start) {
    return bytes_from(json_buffer_view(&builder->values), start);
}

/* The members of an object by name, with open addressing. */
struct name_table {
    const struct json **names;
    size_t size;
    uint64_t seed;
};

static const struct json **find_name(const struct name_table *table, struct bytes name) {
    size_t at = (size_t)((__uint128_t)json_name_hash(name, table->seed) * table->size >> 64);
    while (table->names[at] != NULL && !bytes_equal(json_entries(table->names[at]), name))
        at = at + 1 == table->size ? 0 : at + 1;
    return &table->names[at];
}

static struct bytes member_bytes(const struct json *name) {
    const uint8_t *start = (const uint8_t *)name;
    return bytes_of(start, (size_t)(json_skip_entries(JSON_OBJECT, start, 1) - start));
}

/* The table has the last member of each name. Once that is written, it gets the first one instead. */
static void rewrite_members(struct json_builder *builder, size_t start,
                            const struct name_table *table) {
    struct json_buffer kept;
    json_buffer_init(&kept);
    for (struct json_cursor cursor = json_cursor_over(JSON_OBJECT, entries_from(builder, start));
         cursor.rest.len > 0;) {
        const struct json *name = json_at(cursor.rest.data);
        const struct json **last = find_name(table, json_cursor_take(&cursor).name);
        if (*last < name) continue;
        json_buffer_append(&kept, member_bytes(*last));
        *last = name;
    }
    builder->values.len = start;
    json_buffer_append(&builder->values, json_buffer_view(&kept));
    json_buffer_deinit(&kept);
}

static void drop_repeated_names(struct json_builder *builder, size_t start) {
    struct bytes entries = entries_from(builder, start);
    size_t count = json_count_entries(JSON_OBJECT, entries);
    if (count < 2) return;
    struct json_buffer memory;
    json_buffer_init(&memory);
    struct name_table table = {.size = count * 3 / 2, .seed = builder->seed};
    table.names = json_buffer_extend(&memory, table.size * sizeof(void *));
    memset(memory.data, 0, memory.len);
    bool has_repeats = false;
    for (struct json_cursor cursor = json_cursor_over(JSON_OBJECT, entries); cursor.rest.len > 0;) {
        const struct json *name = json_at(cursor.rest.data);
        const struct json **last = find_name(&table, json_cursor_take(&cursor).name);
        if (*last != NULL) {
            json_release(member_bytes(*last));
            has_repeats = true;
        }
        *last = name;
    }
    if (has_repeats) rewrite_members(builder, start, &table);
    json_buffer_deinit(&memory);
}

static bool round_numbers(struct json_builder *builder, size_t start) {
    struct json_buffer *values = &builder->values;
    size_t end = values->len;
    for (size_t at = start; at < end; at += json_size(json_at(values->data + at)))
        if (!json_is_number(json_at(values->data + at))) return true;
    for (size_t at = start; at < end; at += json_size(json_at(values->data + at))) {
        double value = json_number_to_double(json_number_of(json_at(values->data + at)));
        if (!json_builder_add_double(builder, value, builder->array_format)) return false;
    }
    memmove(values->data + start, values->data + end, values->len - end);
    values->len -= end - start;
    return true;
}

bool json_builder_close(struct json_builder *builder, enum json_kind kind) {
    size_t start = builder->starts[--builder->depth];
    if (kind == JSON_OBJECT) drop_repeated_names(builder, start);
    if (kind == JSON_ARRAY && builder->array_format != JSON_FLOAT_NONE &&
        !round_numbers(builder, start))
        return false;
    json_buffer_reserve(&builder->values, JSON_TREE_SIZE);
    struct bytes entries = entries_from(builder, start);
    uint8_t *value = builder->values.data + start;
    if (!json_can_pack(kind, entries)) {
        builder->values.len =
            start + json_put_tree(value, json_tree_create(kind, entries, builder->seed));
        return true;
    }
    uint8_t head[JSON_HEAD_MAX];
    size_t head_len = json_put_head(head, kind, entries.len);
    memmove(value + head_len, value, entries.len);
    memcpy(value, head, head_len);
    builder->values.len += head_len;
    return true;
}
