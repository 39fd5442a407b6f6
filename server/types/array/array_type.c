/* Arrays as a data type: memory, RDB, digest. */
#include "server/image/image.h"
#include "server/keyspace/digest.h"
#include "server/rdb/rdb_array.h"
#include "server/types/array/array_internal.h"

struct record *array_record_create(struct bytes key, struct array *array) {
    return record_create_pointer(&(struct record_spec){.type = RECORD_ARRAY, .key = key}, array);
}

/* The name that Redis has for its only encoding. */
static const char *encoding_name(const struct record *record) {
    (void)record;
    return "sliced-array";
}

static void destroy(struct record *record) {
    array_destroy(record_pointer(record));
}

static size_t free_effort(const struct record *record) {
    return array_leaf_count(record_pointer(record));
}

static struct record *copy(const struct record *record, struct bytes key) {
    return array_record_create(key, array_copy(record_pointer(record)));
}

static size_t memory_used(const struct record *record) {
    return array_memory_used(record_pointer(record));
}

static uint64_t element_count(const struct record *record) {
    return array_count(record_pointer(record));
}

/* place[0]: rank of the next value. */
static bool compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    struct array *array = record_pointer(record);
    bool is_done = array_compact(&array, &walk->place[0], mover);
    record_set_pointer(record, array);
    return is_done;
}

/* -- RDB -- */

static uint8_t rdb_type(const struct record *record) {
    (void)record;
    return RDB_TYPE_ARRAY;
}

static unsigned rdb_features(const struct record *record) {
    (void)record;
    return RDB_FEATURE_ARRAYS;
}

/* place[0]: the lowest index that is not saved yet. */
static bool save_step(const struct record *record, struct save_walk *walk,
                      struct rdb_writer *writer, size_t max_bytes) {
    const struct array *array = record_pointer(record);
    uint64_t begin = rdb_writer_offset(writer);
    if (walk->place[0] == 0) rdb_array_write_head(writer, array_count(array), array->next_index);
    struct array_cursor cursor;
    array_cursor_begin(&cursor, array, walk->place[0], false);
    for (struct array_item item; array_cursor_next(&cursor, &item);) {
        rdb_array_write_value(writer, item.index, item.value);
        walk->place[0] = item.index + 1;
        if (rdb_writer_offset(writer) - begin >= max_bytes) break;
    }
    return cursor.leaf == NULL;
}

static void save(const struct record *record, struct rdb_writer *writer) {
    struct save_walk walk = {0};
    (void)save_step(record, &walk, writer, SIZE_MAX);
}

static bool loads(uint8_t type) {
    return type == RDB_TYPE_ARRAY;
}

static enum status load(uint8_t type, struct rdb_reader *reader, struct bytes key,
                        const struct data_type_load_context *context, struct record **out_record) {
    (void)type;
    (void)context;
    struct rdb_array source;
    enum status status = rdb_array_init(&source, reader);
    if (status != STATUS_OK) return status;
    struct array *array = array_create();
    struct array_item item;
    array->next_index = source.next_index;
    while ((status = rdb_array_next(&source, &item.index, &item.value)) == STATUS_OK)
        (void)array_set(array, item.index, item.value);
    bool is_complete = status == STATUS_NOT_FOUND;
    if (is_complete && array_count(array) > 0) {
        *out_record = array_record_create(key, array);
        return STATUS_OK;
    }
    array_destroy(array);
    if (!is_complete) return status;
    *out_record = NULL;
    return STATUS_OK;
}

/* -- images -- */

static void add_index(struct command_writer *writer, uint64_t index) {
    char digits[NUMBER_TEXT_MAX];
    command_writer_add(writer, bytes_of(digits, number_format_u64(index, digits)));
}

static void encode_values(struct image_output *out, const struct array_leaf *leaf) {
    if (out->is_commands) command_writer_begin(&out->commands, "ARMSET");
    for (uint32_t i = 0; i < leaf->count; i++) {
        struct array_item item = array_leaf_item(leaf, i);
        if (out->is_commands) {
            add_index(&out->commands, item.index);
            command_writer_add(&out->commands, item.value);
        } else {
            rdb_array_write_value(&out->rdb, item.index, item.value);
        }
    }
}

static void encode_leaf(struct image_output *out, const struct cow_part *part, struct bytes arg) {
    (void)arg;
    encode_values(out, part->source);
}

static void describe(const struct record *record, struct image *image, struct image_output *out) {
    const struct array *array = record_pointer(record);
    if (!out->is_commands) rdb_array_write_head(&out->rdb, array_count(array), array->next_index);
    if (array->only != NULL) encode_values(out, array->only);
    image_add_tree(image, array->tree, (struct image_encoder){.encode = encode_leaf});
    if (!out->is_commands || array->next_index == 0) return;
    command_writer_begin(&out->commands, "ARSEEK");
    add_index(&out->commands, array->next_index);
}

static struct cow_reader *readers(const struct record *record) {
    const struct array *array = record_pointer(record);
    return array->tree == NULL ? NULL : *leaf_tree_readers(array->tree);
}

/* -- digest -- */

/* Redis mixes in a word for each hole. That takes time for each index, so only an array with few
 * holes gets the same digest here; any other has its indexes mixed in. */
static void digest(const struct record *record, struct digest *digest) {
    enum { HOLES_MAX = 4096, HOLES_PER_VALUE_MAX = 4 };
    const struct array *array = record_pointer(record);
    uint64_t count = array_count(array);
    bool is_sparse = array_length(array) - count > HOLES_MAX + HOLES_PER_VALUE_MAX * count;
    char digits[NUMBER_TEXT_MAX];
    struct array_cursor cursor;
    struct array_item item;
    array_cursor_begin(&cursor, array, 0, false);
    for (uint64_t index = 0; array_cursor_next(&cursor, &item); index++) {
        if (is_sparse) digest_mix(digest, bytes_of(digits, number_format_u64(item.index, digits)));
        for (; !is_sparse && index < item.index; index++)
            digest_mix(digest, BYTES_LITERAL("(null)"));
        digest_mix(digest, item.value);
    }
}

const struct data_type array_type = {
    .name = "array",
    .code = RECORD_ARRAY,
    .encoding_name = encoding_name,
    .destroy = destroy,
    .free_effort = free_effort,
    .copy = copy,
    .memory_used = memory_used,
    .element_count = element_count,
    .rdb_type = rdb_type,
    .rdb_features = rdb_features,
    .save = save,
    .save_step = save_step,
    .describe = describe,
    .readers = readers,
    .loads = loads,
    .load = load,
    .compact = compact,
    .digest = digest,
};
