#include "server/types/json/json_cbor.h"

#include <math.h>

enum major { UNSIGNED, NEGATIVE, BYTE_STRING, TEXT, ARRAY, MAP, TAG, SIMPLE };
enum { FALSE = 20, TRUE, NIL, ONE_BYTE = 24, TWO_BYTES, FOUR_BYTES, EIGHT_BYTES, INDEFINITE = 31 };

struct head {
    enum major major;
    unsigned minor;
    uint64_t argument;
};

static const struct array_type {
    uint32_t tag;
    uint8_t width;
    bool is_signed;
    enum json_float format;
} array_types[] = {
    {64, .width = 1},
    {69, .width = 2},
    {70, .width = 4},
    {71, .width = 8},
    {72, 1, .is_signed = true},
    {77, 2, .is_signed = true},
    {78, 4, .is_signed = true},
    {79, 8, .is_signed = true},
    {84, 2, .format = JSON_F16},
    {85, 4, .format = JSON_F32},
    {86, 8, .format = JSON_F64},
    {65536, 2, .format = JSON_BF16},
};

static bool take(struct bytes *rest, uint64_t len, struct bytes *out) {
    if (len > rest->len) return false;
    *out = bytes_of(rest->data, len);
    *rest = bytes_from(*rest, len);
    return true;
}

static bool read_head(struct bytes *rest, struct head *out) {
    struct bytes bytes;
    if (!take(rest, 1, &bytes)) return false;
    unsigned minor = bytes.data[0] & 31u;
    *out = (struct head){bytes.data[0] >> 5, minor, minor < ONE_BYTE ? minor : 0};
    if (minor < ONE_BYTE) return true;
    if (minor == INDEFINITE) return out->major >= BYTE_STRING && out->major <= MAP;
    if (minor > EIGHT_BYTES || !take(rest, 1u << (minor - ONE_BYTE), &bytes)) return false;
    for (size_t i = 0; i < bytes.len; i++)
        out->argument = out->argument << 8 | bytes.data[i];
    return true;
}

struct reader {
    struct json_builder *builder;
    struct bytes rest;
    struct json_buffer chunks; /* The last string of indefinite length. */
};

static bool skip_break(struct reader *reader) {
    struct bytes mark;
    return bytes_start_with(reader->rest, "\xff") && take(&reader->rest, 1, &mark);
}

static bool read_content(struct reader *reader, struct head head, struct bytes *out) {
    if (head.minor != INDEFINITE) return take(&reader->rest, head.argument, out);
    reader->chunks.len = 0;
    while (!skip_break(reader)) {
        struct head chunk;
        if (!read_head(&reader->rest, &chunk) || chunk.major != head.major ||
            chunk.minor == INDEFINITE || !take(&reader->rest, chunk.argument, out))
            return false;
        json_buffer_append(&reader->chunks, *out);
    }
    *out = json_buffer_view(&reader->chunks);
    return true;
}

static bool read_string(struct reader *reader, enum major major, struct bytes *out) {
    struct head head;
    return read_head(&reader->rest, &head) && head.major == major &&
           read_content(reader, head, out);
}

static double float_of(uint64_t bits, enum json_float format) {
    if (format == JSON_F16) {
        int exponent = (int)(bits >> 10 & 31);
        double fraction = (double)(bits & 1023);
        double value = exponent == 31  ? INFINITY
                       : exponent == 0 ? ldexp(fraction, -24)
                                       : ldexp(fraction + 1024, exponent - 25);
        return bits >> 15 != 0 ? -value : value;
    }
    union {
        uint64_t bits;
        double wide;
        float narrow;
    } value = {format == JSON_BF16 ? bits << 16 : bits};
    return format == JSON_F64 ? value.wide : value.narrow;
}

static bool read_typed_array(struct reader *reader, const struct array_type *type) {
    struct json_builder *builder = reader->builder;
    struct bytes bytes;
    if (!read_string(reader, BYTE_STRING, &bytes) || bytes.len % type->width != 0 ||
        !json_builder_open(builder, JSON_ARRAY))
        return false;
    unsigned unused_bits = 64 - 8u * type->width;
    for (size_t at = 0; at < bytes.len; at += type->width) {
        uint64_t bits = 0;
        memcpy(&bits, bytes.data + at, type->width);
        if (type->is_signed) {
            json_builder_add_number(
                builder, json_number_of_i64((int64_t)(bits << unused_bits) >> unused_bits));
        } else if (type->format == JSON_FLOAT_NONE) {
            json_builder_add_number(builder, (struct json_number){.digits = bits});
        } else if (!json_builder_add_double(builder, float_of(bits, type->format), JSON_F64)) {
            return false;
        }
    }
    return json_builder_close(builder);
}

static bool add_simple(struct json_builder *builder, struct head head) {
    static const uint8_t tags[] = {JSON_TAG_FALSE, JSON_TAG_TRUE, JSON_TAG_NULL};
    static const enum json_float formats[] = {JSON_F16, JSON_F32, JSON_F64};
    if (head.minor >= TWO_BYTES)
        return json_builder_add_double(
            builder, float_of(head.argument, formats[head.minor - TWO_BYTES]), JSON_F64);
    if (head.minor < FALSE || head.minor > NIL) return false;
    json_builder_add_tag(builder, tags[head.minor - FALSE]);
    return true;
}

static bool read_value(struct reader *reader);

static bool read_container(struct reader *reader, struct head head) {
    if (!json_builder_open(reader->builder, head.major == MAP ? JSON_OBJECT : JSON_ARRAY))
        return false;
    for (uint64_t i = 0; head.minor == INDEFINITE ? !skip_break(reader) : i < head.argument; i++) {
        if (head.major == MAP) {
            struct bytes name;
            if (!read_string(reader, TEXT, &name)) return false;
            json_builder_add_name(reader->builder, name);
        }
        if (!read_value(reader)) return false;
    }
    return json_builder_close(reader->builder);
}

static bool read_value(struct reader *reader) {
    struct json_builder *builder = reader->builder;
    struct head head;
    struct bytes text;
    if (!read_head(&reader->rest, &head)) return false;
    switch (head.major) {
    case UNSIGNED:
        json_builder_add_number(builder, (struct json_number){.digits = head.argument});
        return true;
    case NEGATIVE:
        if (head.argument > INT64_MAX)
            return json_builder_add_double(builder, (double)(-1.0L - head.argument), JSON_F64);
        json_builder_add_number(builder, json_number_of_i64(-1 - (int64_t)head.argument));
        return true;
    case TEXT:
        if (!read_content(reader, head, &text)) return false;
        json_builder_add_string(builder, text);
        return true;
    case ARRAY:
    case MAP:
        return read_container(reader, head);
    case TAG:
        for (size_t i = 0; i < ARRAY_COUNT(array_types); i++)
            if (array_types[i].tag == head.argument)
                return read_typed_array(reader, &array_types[i]);
        return false;
    case SIMPLE:
        return add_simple(builder, head);
    default:
        return false;
    }
}

bool json_parse_cbor(struct json_builder *builder, struct bytes cbor) {
    struct reader reader = {.builder = builder, .rest = cbor};
    json_buffer_init(&reader.chunks);
    bool is_valid = read_value(&reader) && reader.rest.len == 0;
    json_buffer_deinit(&reader.chunks);
    return is_valid;
}
