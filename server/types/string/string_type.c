/* Strings as a data type: encodings, memory, RDB, digest. */
#include "server/base/number.h"
#include "server/command/command_writer.h"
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

static size_t memory_used(const struct record *record, size_t samples) {
    (void)samples;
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

static struct record *share(const struct record *record) {
    struct record *twin = NULL;
    if (string_has_blob(record)) {
        twin = string_record_create_blob(record_key(record), blob_retain(record_pointer(record)),
                                         record_has_deadline(record), record_deadline_ms(record));
        record_set_encoding(twin, record_encoding(record));
        if (string_is_compressed(twin)) compressed_retain(string_piece(twin).bytes);
    } else if (string_is_compressed(record)) { // A huge value may compress to a few bytes.
        twin = record_with_deadline(copy_compressed(record, record_key(record)),
                                    record_has_deadline(record), record_deadline_ms(record));
    }
    return twin;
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

/* -- rebuilding -- */

/* The last piece comes first, so that the string gets its final size at once and is never copied.
 * place[0]: how many bytes are written. */
static bool rebuild_step(const struct record *record, struct save_walk *walk,
                         struct command_writer *writer) {
    char scratch[NUMBER_TEXT_MAX];
    struct bytes value = string_view(record, scratch);
    size_t end = value.len - walk->place[0];
    size_t len = end < COMMAND_WRITER_STEP_BYTES ? end : COMMAND_WRITER_STEP_BYTES;
    command_writer_begin(writer, "SETRANGE");
    command_writer_add_number(writer, (int64_t)(end - len));
    command_writer_add(writer, bytes_of(value.data + end - len, len));
    walk->place[0] += len;
    return len == end;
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
    .share = share,
    .rebuild_step = rebuild_step,
    .loads = loads,
    .load = load,
    .compact = compact,
    .recode = recode,
    .digest = digest,
};
