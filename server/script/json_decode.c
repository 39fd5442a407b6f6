/* cjson.decode: JSON as Lua values. A text ends at a byte of zero, as in redis 7.0. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "server/base/number.h"
#include "server/script/script_internal.h"

enum token {
    TOKEN_OBJECT_BEGIN,
    TOKEN_OBJECT_END,
    TOKEN_ARRAY_BEGIN,
    TOKEN_ARRAY_END,
    TOKEN_STRING,
    TOKEN_NUMBER,
    TOKEN_BOOLEAN,
    TOKEN_NULL,
    TOKEN_COLON,
    TOKEN_COMMA,
    TOKEN_END,
    TOKEN_ERROR,
};

static const char *const token_names[] = {
    [TOKEN_OBJECT_BEGIN] = "T_OBJ_BEGIN",
    [TOKEN_OBJECT_END] = "T_OBJ_END",
    [TOKEN_ARRAY_BEGIN] = "T_ARR_BEGIN",
    [TOKEN_ARRAY_END] = "T_ARR_END",
    [TOKEN_STRING] = "T_STRING",
    [TOKEN_NUMBER] = "T_NUMBER",
    [TOKEN_BOOLEAN] = "T_BOOLEAN",
    [TOKEN_NULL] = "T_NULL",
    [TOKEN_COLON] = "T_COLON",
    [TOKEN_COMMA] = "T_COMMA",
    [TOKEN_END] = "T_END",
};

/* `token` is the current token. `string` points into the text, or into the scratch buffer if the
 * string has escapes: push it before reading the next token. */
struct decoder {
    lua_State *lua;
    const char *text; /* Ends with a zero. */
    const char *next;
    const struct json_settings *settings;
    int depth;
    enum token token;
    const char *where; /* Start of the token, or position of the error. */
    const char *error; /* Of TOKEN_ERROR. */
    double number;
    bool boolean;
    struct bytes string;
};

static enum token fail(struct decoder *decoder, const char *where, const char *error) {
    decoder->where = where;
    decoder->error = error;
    return TOKEN_ERROR;
}

/* -- strings -- */

static int hexadecimal_digit(char c) {
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/* The value of "\uXXXX" at this position, or -1. */
static int32_t code_unit(const char *at) {
    int32_t value = 0;
    if (at[0] != '\\' || at[1] != 'u') return -1;
    for (int i = 2; i < 6; i++) {
        int digit = hexadecimal_digit(at[i]);
        if (digit < 0) return -1;
        value = value << 4 | digit;
    }
    return value;
}

static void append_utf8(struct scratch *out, uint32_t code) {
    uint8_t *at = scratch_reserve(out, 4);
    if (code < 0x80) {
        *at++ = (uint8_t)code;
    } else if (code < 0x800) {
        *at++ = (uint8_t)(0xc0 | code >> 6);
        *at++ = (uint8_t)(0x80 | (code & 0x3f));
    } else if (code < 0x10000) {
        *at++ = (uint8_t)(0xe0 | code >> 12);
        *at++ = (uint8_t)(0x80 | (code >> 6 & 0x3f));
        *at++ = (uint8_t)(0x80 | (code & 0x3f));
    } else {
        *at++ = (uint8_t)(0xf0 | code >> 18);
        *at++ = (uint8_t)(0x80 | (code >> 12 & 0x3f));
        *at++ = (uint8_t)(0x80 | (code >> 6 & 0x3f));
        *at++ = (uint8_t)(0x80 | (code & 0x3f));
    }
    out->len = (size_t)(at - out->data);
}

/* Decodes "\uXXXX" or a surrogate pair, and moves past it. False if it is invalid. */
static bool take_unicode(struct scratch *out, const char **inout_at) {
    int32_t code = code_unit(*inout_at);
    if (code < 0 || (code >= 0xdc00 && code < 0xe000)) return false;
    *inout_at += 6;
    if (code >= 0xd800 && code < 0xdc00) {
        int32_t low = code_unit(*inout_at);
        if (low < 0xdc00 || low >= 0xe000) return false;
        *inout_at += 6;
        code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    append_utf8(out, (uint32_t)code);
    return true;
}

static char unescaped(char letter) {
    static const char letters[] = "bfnrt\"/\\";
    static const char meant[] = "\b\f\n\r\t\"/\\";
    const char *found = letter == '\0' ? NULL : strchr(letters, letter);
    return found == NULL ? '\0' : meant[found - letters];
}

static enum token finish_string(struct decoder *decoder, const char *end, struct bytes string) {
    decoder->next = end + 1;
    decoder->string = string;
    return TOKEN_STRING;
}

/* Starts at the quote. */
static enum token read_string(struct decoder *decoder, const char *quote) {
    const char *at = quote + 1;
    const char *plain = at;
    at += strcspn(at, "\"\\");
    if (*at == '"') return finish_string(decoder, at, bytes_of(plain, (size_t)(at - plain)));
    struct scratch *out = scratch_begin(decoder->lua);
    for (;;) {
        scratch_append(out, plain, (size_t)(at - plain));
        if (*at == '"') return finish_string(decoder, at, bytes_of(out->data, out->len));
        if (*at == '\0') return fail(decoder, at, "unexpected end of string");
        const char *escape = at;
        if (at[1] == 'u') {
            if (!take_unicode(out, &at))
                return fail(decoder, escape, "invalid unicode escape code");
        } else {
            char meant = unescaped(at[1]);
            if (meant == '\0') return fail(decoder, escape, "invalid escape code");
            scratch_append_u8(out, (uint8_t)meant);
            at += 2;
        }
        plain = at;
        at += strcspn(at, "\"\\");
    }
}

/* -- numbers -- */

/* True when strtod accepts this although JSON does not. */
static bool is_invalid_number(const char *at) {
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return (at[1] >= '0' && at[1] <= '9') || at[1] == 'x' || at[1] == 'X';
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

static enum token read_number(struct decoder *decoder, const char *begin) {
    // strtod is slow, and few numbers need it: those with letters, and invalid ones.
    size_t len = strspn(begin, "-.0123456789");
    if (!isalpha((uint8_t)begin[len]) &&
        number_parse_double(bytes_of(begin, len), &decoder->number)) {
        decoder->next = begin + len;
        return TOKEN_NUMBER;
    }
    char *end = NULL;
    decoder->number = strtod(begin, &end);
    if (end == begin) return fail(decoder, begin, "invalid number");
    decoder->next = end;
    return TOKEN_NUMBER;
}

/* -- tokens -- */

static enum token read_word(struct decoder *decoder, const char *begin) {
    static const struct {
        const char *word;
        enum token token;
        bool boolean;
    } words[] = {{"true", TOKEN_BOOLEAN, true},
                 {"false", TOKEN_BOOLEAN, false},
                 {"null", TOKEN_NULL, false}};
    bool takes_invalid = decoder->settings->decodes_invalid_numbers;
    if (*begin == '-' || (*begin >= '0' && *begin <= '9')) {
        if (!takes_invalid && is_invalid_number(begin))
            return fail(decoder, begin, "invalid number");
        return read_number(decoder, begin);
    }
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        size_t len = strlen(words[i].word);
        if (strncmp(begin, words[i].word, len) != 0) continue;
        decoder->next = begin + len;
        decoder->boolean = words[i].boolean;
        return words[i].token;
    }
    if (takes_invalid && is_invalid_number(begin)) return read_number(decoder, begin);
    return fail(decoder, begin, "invalid token");
}

/* TOKEN_ERROR: it is no punctuation mark. */
static enum token token_of_mark(char mark) {
    switch (mark) {
    case '{':
        return TOKEN_OBJECT_BEGIN;
    case '}':
        return TOKEN_OBJECT_END;
    case '[':
        return TOKEN_ARRAY_BEGIN;
    case ']':
        return TOKEN_ARRAY_END;
    case ':':
        return TOKEN_COLON;
    case ',':
        return TOKEN_COMMA;
    default:
        return TOKEN_ERROR;
    }
}

static enum token read_token(struct decoder *decoder) {
    const char *begin = decoder->next;
    while (*begin == ' ' || *begin == '\t' || *begin == '\r' || *begin == '\n')
        begin++;
    decoder->where = begin;
    if (*begin == '\0') return TOKEN_END;
    if (*begin == '"') return read_string(decoder, begin);
    enum token mark = token_of_mark(*begin);
    if (mark == TOKEN_ERROR) return read_word(decoder, begin);
    decoder->next = begin + 1;
    return mark;
}

static enum token advance(struct decoder *decoder) {
    decoder->token = read_token(decoder);
    return decoder->token;
}

/* -- values -- */

static int raise(const struct decoder *decoder, const char *expected) {
    const char *found =
        decoder->token == TOKEN_ERROR ? decoder->error : token_names[decoder->token];
    return luaL_error(decoder->lua, "Expected %s but found %s at character %d", expected, found,
                      (int)(decoder->where - decoder->text) + 1);
}

static void push_value(struct decoder *decoder);

static void descend(struct decoder *decoder) {
    decoder->depth++;
    if (decoder->depth > decoder->settings->decode_depth || !lua_checkstack(decoder->lua, 4))
        luaL_error(decoder->lua, "Found too many nested data structures (%d) at character %d",
                   decoder->depth, (int)(decoder->next - decoder->text));
}

static void push_string(struct decoder *decoder) {
    script_make_room(decoder->lua, decoder->string.len);
    lua_pushlstring(decoder->lua, (const char *)decoder->string.data, decoder->string.len);
}

static void push_object(struct decoder *decoder) {
    descend(decoder);
    lua_newtable(decoder->lua);
    if (advance(decoder) != TOKEN_OBJECT_END) {
        for (;;) {
            if (decoder->token != TOKEN_STRING) raise(decoder, "object key string");
            push_string(decoder);
            if (advance(decoder) != TOKEN_COLON) raise(decoder, "colon");
            advance(decoder);
            push_value(decoder);
            lua_rawset(decoder->lua, -3);
            if (advance(decoder) == TOKEN_OBJECT_END) break;
            if (decoder->token != TOKEN_COMMA) raise(decoder, "comma or object end");
            advance(decoder);
        }
    }
    decoder->depth--;
}

static void push_array(struct decoder *decoder) {
    descend(decoder);
    lua_newtable(decoder->lua);
    if (advance(decoder) != TOKEN_ARRAY_END) {
        for (int i = 1;; i++) {
            push_value(decoder);
            lua_rawseti(decoder->lua, -2, i);
            if (advance(decoder) == TOKEN_ARRAY_END) break;
            if (decoder->token != TOKEN_COMMA) raise(decoder, "comma or array end");
            advance(decoder);
        }
    }
    decoder->depth--;
}

/* Pushes the value that starts with the current token. */
static void push_value(struct decoder *decoder) {
    lua_State *lua = decoder->lua;
    script_work(lua, 1);
    switch (decoder->token) {
    case TOKEN_STRING:
        push_string(decoder);
        break;
    case TOKEN_NUMBER:
        lua_pushnumber(lua, decoder->number);
        break;
    case TOKEN_BOOLEAN:
        lua_pushboolean(lua, decoder->boolean);
        break;
    case TOKEN_NULL:
        lua_pushlightuserdata(lua, NULL);
        break;
    case TOKEN_OBJECT_BEGIN:
        push_object(decoder);
        break;
    case TOKEN_ARRAY_BEGIN:
        push_array(decoder);
        break;
    default:
        raise(decoder, "value");
    }
}

int json_decode(lua_State *lua) {
    size_t len = 0;
    json_check_arguments(lua);
    const char *text = luaL_checklstring(lua, 1, &len);
    if (len >= 2 && (text[0] == '\0' || text[1] == '\0'))
        luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32");
    script_work(lua, WORK_OF_BYTES(len));
    struct decoder decoder = {
        .lua = lua, .text = text, .next = text, .settings = json_settings_of(lua)};
    advance(&decoder);
    push_value(&decoder);
    if (advance(&decoder) != TOKEN_END) raise(&decoder, "the end");
    return 1;
}
