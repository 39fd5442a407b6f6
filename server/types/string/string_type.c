/* Strings as a data type: encodings, memory, RDB, digest. */
#include "server/base/number.h"
#include "server/image/image.h"
#include "server/keyspace/digest.h"
#include "server/rdb/rdb_reader.h"
#include "server/rdb/rdb_writer.h"
#include "server/types/string/string_internal.h"

#define EMBSTR_LEN_MAX 44u /* Redis calls longer strings "raw". */

static const char *encoding_name(const struct record *record) {
    if (record_encoding(record) == STRING_INT) return "int";
    return !string_is_raw(record) && string_len(record) <= EMBSTR_LEN_MAX ? "embstr" : "raw";
}

/* Giving 64 KB back to the kernel counts as one allocation. */
static size_t free_effort(const struct record *record) {
    if (!string_has_blob(record) || blob_is_shared(record_pointer(record))) return 1;
    return 1 + (string_memory_used(record) >> 16);
}

static struct record *copy_compressed(const struct record *record, struct bytes key) {
    struct buffer stored = {0};
    compressed_append_copy(&stored, string_piece(record).bytes);
    struct record *twin =
        string_record_create_text(key, BYTES_LITERAL(""), string_is_raw(record), false, 0);
    twin = string_record_set_piece(twin, (struct piece_form){buffer_view(&stored), true});
    buffer_deinit(&stored);
    return twin;
}

static struct record *copy(const struct record *record, struct bytes key) {
    if (UNLIKELY(string_is_compressed(record))) return copy_compressed(record, key);
    if (record_encoding(record) == STRING_INT)
        return string_record_create_i64(key, record_integer(record), false, 0);
    return string_record_create_text(key, string_view(record, NULL),
                                     record_encoding(record) == STRING_EMBEDDED_RAW, false, 0);
}

static size_t memory_used(const struct record *record) {
    return string_memory_used(record);
}

static size_t unpacked_bytes(const struct record *record, size_t samples) {
    (void)samples;
    return string_unpacked_bytes(record);
}

static uint64_t element_count(const struct record *record) {
    (void)record;
    return 1;
}

static uint8_t rdb_type(const struct record *record) {
    (void)record;
    return RDB_TYPE_STRING;
}

static void save(const struct record *record, struct rdb_writer *writer) {
    if (record_encoding(record) == STRING_INT) {
        rdb_write_integer(writer, record_integer(record));
    } else {
        rdb_write_string(writer, string_view(record, NULL));
    }
}

static bool compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    (void)walk;
    string_compact(record, mover);
    return true;
}

static bool recode(struct record **inout_record, struct save_walk *walk, struct recoder *recoder) {
    (void)walk;
    struct piece_form piece;
    if (record_encoding(*inout_record) != STRING_INT &&
        recoder_offer(recoder, string_piece(*inout_record), true, &piece))
        *inout_record = string_record_set_piece(*inout_record, piece);
    return true;
}

static bool loads(uint8_t type) {
    return type == RDB_TYPE_STRING;
}

static enum status load(uint8_t type, struct rdb_reader *reader, struct bytes key,
                        const struct data_type_load_context *context, struct record **out_record) {
    (void)type;
    (void)context;
    struct bytes value;
    void *block;
    enum status status = rdb_read_view_or_block(reader, &value, &block);
    if (status != STATUS_OK) return status;
    *out_record = block == NULL ? string_record_create(key, value, false, 0)
                                : string_record_create_blob(key, blob_create_take(block, value.len),
                                                            false, 0);
    return STATUS_OK;
}

static void digest(const struct record *record, struct digest *digest) {
    char scratch[NUMBER_TEXT_MAX];
    digest_mix(digest, string_view(record, scratch));
}

/* -- images -- */

static void rebuild_range(struct command_writer *writer, size_t offset, struct bytes bytes) {
    command_writer_begin(writer, "SETRANGE");
    command_writer_add_number(writer, (int64_t)offset);
    command_writer_add(writer, bytes);
}

/* `arg`: the length that the string had. */
static void encode_part(struct image_output *out, const struct cow_part *part, struct bytes arg) {
    const struct blob *blob = part->source;
    size_t offset = part->first * STRING_PART_BYTES;
    size_t end = part->end * STRING_PART_BYTES;
    if (part->end == part->total) memcpy(&end, arg.data, sizeof(end));
    struct bytes bytes = bytes_of(blob->data + offset, end - offset);
    if (out->is_commands) return rebuild_range(&out->commands, offset, bytes);
    rdb_write_raw(&out->rdb, bytes);
}

static void describe(const struct record *record, struct image *image, struct image_output *out) {
    char scratch[NUMBER_TEXT_MAX];
    struct bytes value = string_view(record, scratch);
    if (record_encoding(record) != STRING_BLOB || value.len == 0) {
        if (!out->is_commands) return save(record, &out->rdb);
        command_writer_begin(&out->commands, "SET");
        return command_writer_add(&out->commands, value);
    }
    if (out->is_commands) {
        // The last byte comes first, so that the string gets its size at once and is never copied.
        rebuild_range(&out->commands, value.len - 1, bytes_from(value, value.len - 1));
    } else {
        image_set_string_len(image, value.len);
    }
    struct blob *blob = record_pointer(record);
    image_add_numbered(image, &blob->readers, blob, (value.len - 1) / STRING_PART_BYTES + 1,
                       (struct image_encoder){.encode = encode_part,
                                              .arg = bytes_of(&value.len, sizeof(value.len))});
}

const struct data_type string_type = {
    .name = "string",
    .code = RECORD_STRING,
    .encoding_name = encoding_name,
    .destroy = string_destroy,
    .free_effort = free_effort,
    .copy = copy,
    .memory_used = memory_used,
    .unpacked_bytes = unpacked_bytes,
    .element_count = element_count,
    .rdb_type = rdb_type,
    .save = save,
    .describe = describe,
    .readers = string_readers,
    .loads = loads,
    .load = load,
    .compact = compact,
    .recode = recode,
    .digest = digest,
};
