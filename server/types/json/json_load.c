#include "server/types/json/json_load.h"

#include "server/rdb/rdb_module.h"
#include "server/types/json/json_cbor.h"
#include "server/types/json/json_parse.h"
#include "server/types/json/json_rdb_input.h"

enum {
    NODE_NULL = 1,
    NODE_STRING = 2,
    NODE_DOUBLE = 4,
    NODE_INTEGER = 8,
    NODE_BOOLEAN = 16,
    NODE_OBJECT = 32,
    NODE_ARRAY = 64,
    NODE_MEMBER = 128
};

static bool read_number(struct rdb_reader *reader, uint64_t *out) {
    return rdb_read_module_number(reader, out) == STATUS_OK;
}

static bool read_string(struct rdb_reader *reader, struct bytes *out) {
    return rdb_read_module_string(reader, out) == STATUS_OK && out->len <= INT32_MAX &&
           rdb_reader_expect_memory(reader, json_builder_peak_bytes(out->len)) == STATUS_OK;
}

static bool read_node(struct json_builder *builder, struct rdb_reader *reader);

static bool read_container(struct json_builder *builder, struct rdb_reader *reader,
                           enum json_kind kind) {
    uint64_t count;
    if (!read_number(reader, &count) || count > INT32_MAX || !json_builder_open(builder, kind))
        return false;
    for (; count > 0; count--) {
        if (kind == JSON_OBJECT) {
            uint64_t type;
            struct bytes name;
            if (!read_number(reader, &type) || type != NODE_MEMBER || !read_string(reader, &name))
                return false;
            json_builder_add_name(builder, name);
        }
        if (rdb_reader_expect_memory(reader, JSON_NUMBER_MAX) != STATUS_OK ||
            !read_node(builder, reader))
            return false;
    }
    return json_builder_close(builder);
}

static bool read_node(struct json_builder *builder, struct rdb_reader *reader) {
    uint64_t number;
    double value;
    struct bytes text;
    if (!read_number(reader, &number)) return false;
    switch (number) {
    case NODE_NULL:
        json_builder_add_tag(builder, JSON_TAG_NULL);
        return true;
    case NODE_STRING:
        if (!read_string(reader, &text)) return false;
        json_builder_add_string(builder, text);
        return true;
    case NODE_DOUBLE:
        return rdb_read_module_double(reader, &value) == STATUS_OK &&
               json_builder_add_double(builder, value, JSON_F64);
    case NODE_INTEGER:
        if (!read_number(reader, &number)) return false;
        json_builder_add_number(builder, json_number_of_i64((int64_t)number));
        return true;
    case NODE_BOOLEAN:
        if (!read_string(reader, &text)) return false;
        json_builder_add_tag(builder, bytes_equal_text(text, "1") ? JSON_TAG_TRUE : JSON_TAG_FALSE);
        return bytes_equal_text(text, "1") || bytes_equal_text(text, "0");
    case NODE_OBJECT:
        return read_container(builder, reader, JSON_OBJECT);
    case NODE_ARRAY:
        return read_container(builder, reader, JSON_ARRAY);
    default:
        return false;
    }
}

/* The string with the document's text or CBOR. */
static bool read_encoded(struct json_builder *builder, struct rdb_reader *reader,
                         unsigned version) {
    if (rdb_read_module_string_head(reader) != STATUS_OK) return false;
    struct json_rdb_input source;
    json_rdb_input_open(&source, reader);
    const char *cause = version != JSON_RDB_CBOR
                            ? json_parse(builder, &source.input, JSON_SYNTAX_STORED)
                        : json_parse_cbor(builder, &source.input) ? NULL
                                                                  : "not the CBOR of a JSON value";
    unsigned long long offset = json_input_offset(&source.input);
    if (json_rdb_input_close(&source) && cause == NULL) return true;
    if (cause != NULL && builder->depth < builder->depth_max)
        rdb_reader_fail(reader, STATUS_BAD_FORMAT,
                        "A JSON document (" JSON_TYPE_NAME
                        ", encoding %u) is invalid at offset %llu: %s",
                        version, offset, cause);
    return false;
}

static bool read_document(struct json_builder *builder, struct rdb_reader *reader,
                          unsigned version) {
    if (version == JSON_RDB_TREE) return read_node(builder, reader);
    struct bytes bytes;
    if (version < JSON_RDB_TEXT_AND_INDEX || !read_encoded(builder, reader, version)) return false;
    uint64_t has_index = 0;
    if (version == JSON_RDB_TEXT_AND_INDEX && !read_number(reader, &has_index)) return false;
    for (int i = 0; has_index != 0 && i < 2; i++)
        if (!read_string(reader, &bytes)) return false;
    return true;
}

enum status json_load(struct json_builder *builder, struct rdb_reader *reader) {
    unsigned version;
    enum status status = rdb_read_module_begin(reader, JSON_TYPE_NAME, JSON_RDB_CBOR, &version);
    if (status != STATUS_OK) return status;
    if (read_document(builder, reader, version)) return rdb_read_module_end(reader);
    return rdb_reader_fail(reader, STATUS_BAD_FORMAT,
                           "A JSON document (" JSON_TYPE_NAME ", encoding %u) is %s", version,
                           builder->depth == builder->depth_max ? "nested too deeply" : "invalid");
}
