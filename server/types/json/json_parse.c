#include "server/types/json/json_parse.h"

#include <yajl/yajl_parse.h>

#include "server/base/number.h"
#include "server/base/utf8.h"
#include "server/types/json/json_print.h"

/* -- what YAJL lets through -- */

static size_t valid_utf8_len(struct bytes text) {
    size_t at = 0;
    while (at < text.len) {
        uint64_t word = UINT64_MAX;
        if (text.len - at >= sizeof(word)) memcpy(&word, text.data + at, sizeof(word));
        size_t len = (word & UINT64_C(0x8080808080808080)) == 0 ? sizeof(word)
                     : text.data[at] < 0x80                     ? 1
                                            : utf8_character_length(bytes_from(text, at));
        if (len == 0) break;
        at += len;
    }
    return at;
}

enum surrogate { NO_SURROGATE, HIGH_SURROGATE, LOW_SURROGATE };

static enum surrogate surrogate_at(struct bytes text, size_t at) {
    if (at + 6 > text.len || memcmp(text.data + at, "\\u", 2) != 0 ||
        (text.data[at + 2] | 32) != 'd')
        return NO_SURROGATE;
    unsigned digit = text.data[at + 3] | 32u;
    return digit < '8' ? NO_SURROGATE : digit < 'c' ? HIGH_SURROGATE : LOW_SURROGATE;
}

/* The offset of a lone surrogate, a form feed, a vertical tab or a string without an end; else the length. */
static size_t find_flaw(struct bytes text, enum json_syntax syntax) {
    size_t open_quote = text.len;
    for (size_t at = 0; at < text.len; at++) {
        if (open_quote < at) at += json_plain_len(bytes_from(text, at));
        if (at == text.len) break;
        uint8_t byte = text.data[at];
        if (byte == '\f' || byte == '\v') return at;
        if (byte == '"') open_quote = open_quote < at ? text.len : at;
        if (byte != '\\') continue;
        enum surrogate surrogate = surrogate_at(text, at);
        if (surrogate == LOW_SURROGATE && syntax == JSON_SYNTAX_STRICT) return at;
        if (surrogate == HIGH_SURROGATE && surrogate_at(text, at + 6) != LOW_SURROGATE) return at;
        at += surrogate == HIGH_SURROGATE ? 7 : 1;
    }
    return open_quote;
}

/* -- YAJL's callbacks; 0 stops it -- */

static int on_null(void *builder) {
    json_builder_add_tag(builder, JSON_TAG_NULL);
    return 1;
}

static int on_boolean(void *builder, int is_true) {
    json_builder_add_tag(builder, is_true ? JSON_TAG_TRUE : JSON_TAG_FALSE);
    return 1;
}

static int on_number(void *arg, const char *text, size_t len) {
    struct json_builder *builder = arg;
    struct json_number number;
    if (!json_number_parse(bytes_of(text, len), &number)) {
        builder->error = "ERR number out of range";
        return 0;
    }
    json_builder_add_number(builder, number);
    return 1;
}

static int on_valkey_number(void *builder, const char *text, size_t len) {
    return bytes_equal_text(bytes_of(text, len), "-0") ? on_number(builder, "0", 1)
                                                       : on_number(builder, text, len);
}

static int on_string(void *builder, const unsigned char *text, size_t len) {
    json_builder_add_string(builder, bytes_of(text, len));
    return 1;
}

static int on_name(void *builder, const unsigned char *text, size_t len) {
    json_builder_add_name(builder, bytes_of(text, len));
    return 1;
}

static int on_close(void *builder) {
    return json_builder_close(builder);
}

static int on_object(void *builder) {
    return json_builder_open(builder, JSON_OBJECT);
}

static int on_array(void *builder) {
    return json_builder_open(builder, JSON_ARRAY);
}

static void *on_malloc(void *arg, size_t size) {
    (void)arg;
    return mem_alloc(size);
}

static void *on_realloc(void *arg, void *block, size_t size) {
    (void)arg;
    return mem_realloc(block, size);
}

static void on_free(void *arg, void *block) {
    (void)arg;
    mem_free(block);
}

static bool run_yajl(struct json_builder *builder, struct bytes text, enum json_syntax syntax,
                     size_t *out_offset) {
    const yajl_callbacks callbacks = {
        .yajl_null = on_null,
        .yajl_boolean = on_boolean,
        .yajl_number = syntax == JSON_SYNTAX_VALKEY ? on_valkey_number : on_number,
        .yajl_string = on_string,
        .yajl_start_map = on_object,
        .yajl_map_key = on_name,
        .yajl_end_map = on_close,
        .yajl_start_array = on_array,
        .yajl_end_array = on_close,
    };
    yajl_alloc_funcs memory = {.malloc = on_malloc, .realloc = on_realloc, .free = on_free};
    yajl_handle parser = yajl_alloc(&callbacks, &memory, builder);
    yajl_config(parser, yajl_dont_validate_strings, 1);
    bool is_valid = yajl_parse(parser, text.data, text.len) == yajl_status_ok;
    *out_offset = yajl_get_bytes_consumed(parser);
    is_valid = is_valid && yajl_complete_parse(parser) == yajl_status_ok;
    yajl_free(parser);
    return is_valid;
}

/* An integer, with or without a fraction. */
static bool is_plain_number(struct bytes text) {
    size_t point = text.len;
    while (point > 0 && text.data[point - 1] >= '0' && text.data[point - 1] <= '9')
        point--;
    bool has_fraction = point > 0 && point < text.len && text.data[point - 1] == '.';
    int64_t whole;
    return number_parse_i64(bytes_of(text.data, has_fraction ? point - 1 : text.len), &whole);
}

/* Setting up YAJL costs as much as the rest of a small command, so the commonest scalars go without. */
static bool add_plain_scalar(struct json_builder *builder, struct bytes text) {
    if (text.len >= 2 && text.data[0] == '"' && text.data[text.len - 1] == '"')
        return json_plain_len(bytes_from(text, 1)) == text.len - 2 &&
               on_string(builder, text.data + 1, text.len - 2);
    if (bytes_equal_text(text, "true") || bytes_equal_text(text, "false"))
        return on_boolean(builder, text.data[0] == 't');
    return is_plain_number(text) && on_number(builder, (const char *)text.data, text.len);
}

bool json_parse(struct json_builder *builder, struct bytes text, enum json_syntax syntax,
                size_t *out_offset) {
    if (syntax != JSON_SYNTAX_STRICT && bytes_start_with(text, "\xef\xbb\xbf"))
        text = bytes_from(text, 3);
    *out_offset = syntax == JSON_SYNTAX_STRICT ? valid_utf8_len(text) : text.len;
    if (*out_offset < text.len) return false;
    if (add_plain_scalar(builder, text)) return true;
    *out_offset = find_flaw(text, syntax);
    return *out_offset == text.len && run_yajl(builder, text, syntax, out_offset);
}
