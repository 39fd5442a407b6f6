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

static bool take(struct json_input *input, size_t len, struct bytes *out) {
    if (!json_input_ensure(input, len)) return false;
    *out = bytes_of(input->at, len);
    input->at += len;
    return true;
}

static bool read_head(struct json_input *input, struct head *out) {
    struct bytes bytes;
    if (!take(input, 1, &bytes)) return false;
    unsigned minor = bytes.data[0] & 31u;
    *out = (struct head){bytes.data[0] >> 5, minor, minor < ONE_BYTE ? minor : 0};
    if (minor < ONE_BYTE) return true;
    if (minor == INDEFINITE) return out->major >= BYTE_STRING && out->major <= MAP;
    if (minor > EIGHT_BYTES || !take(input, 1u << (minor - ONE_BYTE), &bytes)) return false;
    for (size_t i = 0; i < bytes.len; i++)
        out->argument = out->argument << 8 | bytes.data[i];
    return true;
}

struct reader {
    struct json_builder *builder;
    struct json_input *input;
};

static bool skip_break(struct json_input *input) {
    if (!json_input_ensure(input, 1) || *input->at != 0xff) return false;
    input->at++;
    return true;
}

/* Takes the next part of a string off `head`; an empty one at its end. */
static bool read_part(struct json_input *input, struct head *head, struct bytes *out) {
    *out = BYTES_LITERAL("");
    while (head->argument == 0) {
        struct head chunk;
        if (head->minor != INDEFINITE || skip_break(input)) return true;
        if (!read_head(input, &chunk) || chunk.major != head->major || chunk.minor == INDEFINITE)
            return false;
        head->argument = chunk.argument;
    }
    if (!json_input_ensure(input, 1)) return false;
    size_t len = json_input_view(input).len;
    if (len > head->argument) len = head->argument;
    head->argument -= len;
    return take(input, len, out);
}

static ALWAYS_INLINE bool read_text(struct reader *reader, struct head head, bool is_name) {
    struct json_builder *builder = reader->builder;
    struct bytes part;
    if (head.minor <= TWO_BYTES) {
        if (!take(reader->input, head.argument, &part)) return false;
        (is_name ? json_builder_add_name : json_builder_add_string)(builder, part);
        return true;
    }
    do {
        if (!read_part(reader->input, &head, &part)) return false;
        json_builder_extend_text(builder, is_name, part);
    } while (part.len > 0);
    if (is_name && !json_input_admit_name(reader->input, builder->text.len)) return false;
    (is_name ? json_builder_end_name : json_builder_end_string)(builder);
    return true;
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

static bool add_element(struct json_builder *builder, const struct array_type *type,
                        uint64_t bits) {
    if (type->format != JSON_FLOAT_NONE)
        return json_builder_add_double(builder, float_of(bits, type->format), type->format);
    unsigned unused_bits = 64 - 8u * type->width;
    json_builder_add_number(
        builder, type->is_signed ? json_number_of_i64((int64_t)(bits << unused_bits) >> unused_bits)
                                 : (struct json_number){.digits = bits});
    return true;
}

static bool read_typed_array(struct reader *reader, const struct array_type *type) {
    struct head head;
    if (!read_head(reader->input, &head) || head.major != BYTE_STRING ||
        !json_builder_open(reader->builder, JSON_ARRAY))
        return false;
    uint64_t bits = 0;
    unsigned filled = 0; // An element may continue in the next part.
    struct bytes part;
    do {
        if (!read_part(reader->input, &head, &part)) return false;
        for (size_t i = 0; i < part.len; i++) {
            bits |= (uint64_t)part.data[i] << 8 * filled;
            if (++filled < type->width) continue;
            if (!add_element(reader->builder, type, bits)) {
                reader->input->at = part.data + i; // The error names this place.
                return false;
            }
            bits = filled = 0;
        }
    } while (part.len > 0);
    return filled == 0 && json_builder_close(reader->builder);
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
    for (uint64_t i = 0; head.minor == INDEFINITE ? !skip_break(reader->input) : i < head.argument;
         i++) {
        if (head.major == MAP) {
            struct head name;
            if (!read_head(reader->input, &name) || name.major != TEXT ||
                !read_text(reader, name, true))
                return false;
        }
        if (!read_value(reader)) return false;
    }
    return json_builder_close(reader->builder);
}

static bool read_value(struct reader *reader) {
    struct json_builder *builder = reader->builder;
    struct head head;
    if (!read_head(reader->input, &head)) return false;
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
        return read_text(reader, head, false);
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

bool json_parse_cbor(struct json_builder *builder, struct json_input *input) {
    builder->keeps_formats = true;
    return read_value(&(struct reader){builder, input}) && !json_input_ensure(input, 1);
}
