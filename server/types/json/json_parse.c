/* A function that returns `const char *` returns NULL, or what is wrong. These texts have no
 * apostrophes, since the log hides what follows one. */
#include "server/types/json/json_parse.h"

#include "server/base/utf8.h"
#include "server/types/json/json_print.h"

enum { END = -1, CHARACTER_BYTES_MAX = 4, UNICODE_ESCAPE_BYTES = 6, SURROGATE_PAIR_BYTES = 12 };

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define OPEN_STRING "the text ends inside a string"

static ALWAYS_INLINE int byte_at(struct json_input *input, size_t index) {
    return json_input_ensure(input, index + 1) ? input->at[index] : END;
}

/* Skips white space, and returns the next byte. */
static ALWAYS_INLINE int peek(struct json_input *input) {
    for (;; input->at++) {
        int byte = byte_at(input, 0);
        if (LIKELY(byte > ' ') || (byte != ' ' && byte != '\n' && byte != '\r' && byte != '\t'))
            return byte;
    }
}

static ALWAYS_INLINE bool is_next(struct json_input *input, const char *word) {
    return json_input_ensure(input, strlen(word)) && memcmp(input->at, word, strlen(word)) == 0;
}

static ALWAYS_INLINE bool skip(struct json_input *input, const char *word) {
    if (!is_next(input, word)) return false;
    input->at += strlen(word);
    return true;
}

/* Names a common mistake, or else returns `expectation`. */
static COLD const char *unexpected(struct json_input *input, const char *expectation) {
    int byte = byte_at(input, 0);
    if (byte == END) return "unexpected end of the text";
    if (byte == '\0') return "a NUL byte, as in UTF-16";
    if (byte == '\'') return "strings need double quotes";
    if (is_next(input, BYTE_ORDER_MARK)) return "a byte order mark (BOM) is not allowed";
    if (is_next(input, "\xff\xfe") || is_next(input, "\xfe\xff"))
        return "a byte order mark (BOM) of UTF-16; the text must be UTF-8";
    if (is_next(input, "//") || is_next(input, "/*")) return "comments are not allowed";
    if (is_next(input, "NaN") || is_next(input, "Infinity"))
        return "NaN and Infinity are not JSON numbers";
    return expectation;
}

/* -- strings -- */

/* The code of a \uXXXX that begins at `index`; -1 if there is none. */
static int unicode_escape_at(struct json_input *input, size_t index) {
    if (!json_input_ensure(input, index + UNICODE_ESCAPE_BYTES) ||
        memcmp(input->at + index, "\\u", 2) != 0)
        return -1;
    unsigned code = 0;
    for (size_t i = index + 2; i < index + UNICODE_ESCAPE_BYTES; i++) {
        unsigned digit = input->at[i] - (unsigned)'0';
        unsigned letter = (input->at[i] | 32u) - 'a';
        if (digit > 9 && letter > 5) return -1;
        code = code * 16 + (digit <= 9 ? digit : letter + 10);
    }
    return (int)code;
}

static void append_utf8(struct json_buffer *out, int code) {
    size_t len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    uint8_t *bytes = json_buffer_extend(out, len);
    for (size_t i = len - 1; i > 0; i--, code >>= 6)
        bytes[i] = (uint8_t)(0x80 | (code & 0x3f));
    bytes[0] = (uint8_t)(len == 1 ? code : 0xff00 >> len | code);
}

static const char *read_escape(struct json_input *input, bool is_strict, struct json_buffer *out) {
    enum { HIGH = 0xd800, LOW = 0xdc00, SURROGATE_MASK = 0xfc00 };
    static const uint8_t meanings[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                          ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    int letter = byte_at(input, 1);
    if (letter == END) return OPEN_STRING;
    if (letter != 'u') {
        if (meanings[letter] == 0) return "invalid escape after a backslash";
        json_buffer_append_u8(out, meanings[letter]);
        input->at += 2;
        return NULL;
    }
    int code = unicode_escape_at(input, 0);
    if (code < 0) return "the escape \\u needs four hexadecimal digits";
    bool is_pair = (code & SURROGATE_MASK) == HIGH;
    int low = is_pair ? unicode_escape_at(input, UNICODE_ESCAPE_BYTES) : 0;
    if (is_pair ? (low & SURROGATE_MASK) != LOW : is_strict && (code & SURROGATE_MASK) == LOW)
        return "a lone surrogate in an escape";
    append_utf8(out, is_pair ? 0x10000 + ((code - HIGH) << 10) + (low - LOW) : code);
    input->at += is_pair ? SURROGATE_PAIR_BYTES : UNICODE_ESCAPE_BYTES;
    return NULL;
}

/* Consumes the bytes at hand that stand for themselves. */
static ALWAYS_INLINE struct bytes take_plain(struct json_input *input, bool is_strict) {
    struct bytes rest = json_input_view(input);
    size_t len = is_strict ? json_scan_string(rest, true) : json_scan_string(rest, false);
    while (len < rest.len && UNLIKELY(rest.data[len] >= 0x80)) {
        size_t character_len = utf8_character_length(bytes_from(rest, len));
        if (character_len == 0) break;
        len += character_len;
        if (len < rest.len && rest.data[len] < 0x80)
            len += json_scan_string(bytes_from(rest, len), true);
    }
    input->at += len;
    return bytes_of(rest.data, len);
}

/* Up to the closing quote of a string that has escapes, or continues in the next piece. */
static NOINLINE const char *read_parts(struct json_builder *builder, struct json_input *input,
                                       bool is_strict, bool is_name) {
    for (int byte = byte_at(input, 0); byte != '"'; byte = byte_at(input, 0)) {
        if (byte == END) return OPEN_STRING;
        if (byte < ' ')
            return "a control character, such as a line break, must be escaped in a string";
        struct bytes plain = BYTES_LITERAL("");
        if (byte == '\\') {
            const char *error = read_escape(input, is_strict, &builder->text);
            if (error != NULL) return error;
        } else {
            json_input_ensure(input, CHARACTER_BYTES_MAX);
            plain = take_plain(input, is_strict);
            if (plain.len == 0) return "invalid UTF-8, perhaps Latin-1";
        }
        json_builder_extend_text(builder, is_name, plain);
    }
    return NULL;
}

static ALWAYS_INLINE const char *read_string(struct json_builder *builder, struct json_input *input,
                                             bool is_strict, bool is_name) {
    input->at++;
    struct bytes plain = take_plain(input, is_strict);
    bool is_whole = input->at < input->end && *input->at == '"';
    if (!is_whole) {
        json_builder_extend_text(builder, is_name, plain);
        const char *error = read_parts(builder, input, is_strict, is_name);
        if (error != NULL) return error;
    }
    if (is_name && !json_input_admit_name(input, is_whole ? plain.len : builder->text.len))
        return "a name does not fit into memory";
    input->at++;
    if (is_whole) {
        (is_name ? json_builder_add_name : json_builder_add_string)(builder, plain);
    } else {
        (is_name ? json_builder_end_name : json_builder_end_string)(builder);
    }
    return NULL;
}

/* -- numbers -- */

static bool is_digit(int byte) {
    return byte >= '0' && byte <= '9';
}

/* Moves the index past digits. False: there is none. */
static ALWAYS_INLINE bool pass_digits(struct json_input *input, size_t *inout_index) {
    size_t start = *inout_index;
    size_t index = start;
    struct bytes rest;
    do {
        rest = json_input_view(input);
        while (index < rest.len && is_digit(rest.data[index]))
            index++;
    } while (UNLIKELY(index == rest.len) && json_input_ensure(input, index + 1));
    *inout_index = index;
    return index > start;
}

static const char *read_number(struct json_builder *builder, struct json_input *input,
                               enum json_syntax syntax) {
    size_t first = *input->at == '-';
    size_t len = first;
    bool is_valid = pass_digits(input, &len);
    if (len > first + 1 && input->at[first] == '0') return "a number has a leading zero";
    int next = byte_at(input, len);
    if (is_valid && next == '.') {
        len++;
        is_valid = pass_digits(input, &len);
        next = byte_at(input, len);
    }
    if (is_valid && (next == 'e' || next == 'E')) {
        int sign = byte_at(input, ++len);
        len += sign == '+' || sign == '-';
        is_valid = pass_digits(input, &len);
    }
    if (!is_valid) {
        input->at += len;
        return unexpected(input, "expected a digit in a number");
    }
    struct bytes text = bytes_of(input->at, len);
    if (syntax == JSON_SYNTAX_VALKEY && bytes_equal_text(text, "-0")) text = bytes_from(text, 1);
    struct json_number number;
    if (!json_number_parse(text, &number)) return builder->error = "ERR number out of range";
    json_builder_add_number(builder, number);
    input->at += len;
    return NULL;
}

/* -- structure -- */

static const char *read_scalar(struct json_builder *builder, struct json_input *input,
                               enum json_syntax syntax, int first) {
    if (first == '"') return read_string(builder, input, syntax == JSON_SYNTAX_STRICT, false);
    if (is_digit(first) || first == '-') return read_number(builder, input, syntax);
    uint8_t tag = skip(input, "true")    ? JSON_TAG_TRUE
                  : skip(input, "false") ? JSON_TAG_FALSE
                  : skip(input, "null")  ? JSON_TAG_NULL
                                         : 0;
    if (tag == 0) return unexpected(input, "expected a value; a string needs double quotes");
    json_builder_add_tag(builder, tag);
    return NULL;
}

static const char *read_name(struct json_builder *builder, struct json_input *input,
                             bool is_strict) {
    if (peek(input) != '"') return unexpected(input, "expected a name in double quotes");
    const char *error = read_string(builder, input, is_strict, true);
    if (error != NULL) return error;
    if (peek(input) != ':') return unexpected(input, "expected a colon after the name");
    input->at++;
    return NULL;
}

/* Closes the containers that end here, and reads up to the next value of the one that stays open.
 * `is_first`: the innermost has just been opened. */
static const char *advance(struct json_builder *builder, struct json_input *input, bool is_strict,
                           bool is_first) {
    for (; builder->depth > 0; is_first = false) {
        bool is_object = builder->open[builder->depth - 1].kind == JSON_OBJECT;
        int bracket = is_object ? '}' : ']';
        int byte = peek(input);
        if (byte == bracket) {
            if (!json_builder_close(builder)) return builder->error;
            input->at++;
            continue;
        }
        if (!is_first) {
            if (byte != ',')
                return unexpected(input,
                                  is_object ? "expected a comma or }" : "expected a comma or ]");
            input->at++;
            if (peek(input) == bracket) return "a trailing comma before the closing bracket";
        }
        return is_object ? read_name(builder, input, is_strict) : NULL;
    }
    return NULL;
}

const char *json_parse(struct json_builder *builder, struct json_input *input,
                       enum json_syntax syntax) {
    if (syntax != JSON_SYNTAX_STRICT) skip(input, BYTE_ORDER_MARK);
    do {
        int byte = peek(input);
        bool opens = byte == '[' || byte == '{';
        if (opens && !json_builder_open(builder, byte == '[' ? JSON_ARRAY : JSON_OBJECT))
            return builder->error;
        input->at += opens;
        const char *error = opens ? NULL : read_scalar(builder, input, syntax, byte);
        if (error == NULL) error = advance(builder, input, syntax == JSON_SYNTAX_STRICT, opens);
        if (error != NULL) return error;
    } while (builder->depth > 0);
    if (syntax == JSON_SYNTAX_REDIS || peek(input) == END) return NULL;
    return unexpected(input, "trailing characters after the value");
}
