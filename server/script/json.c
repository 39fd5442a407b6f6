/* The library `cjson`: encoder and settings. The decoder is in json_decode.c.
 *
 * It behaves like lua-cjson 2.1 in redis 7.0. Unlike that one it respects the memory limit, uses no
 * `int` lengths that could overflow, and keeps no large buffer.
 */
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "server/base/number.h"
#include "server/script/script_internal.h"

enum { DIGITS_MAX = 14, DEPTH = 1000, SPARSE_RATIO = 2, SPARSE_SAFE = 10 };

static const char *const invalid_names[] = {
    [JSON_INVALID_FAILS] = "off",
    [JSON_INVALID_STAYS] = "on",
    [JSON_INVALID_IS_NULL] = "null",
    NULL,
};
static const char *const switches[] = {"off", "on", NULL};

void json_reset(struct json_settings *settings) {
    *settings = (struct json_settings){
        .sparse_ratio = SPARSE_RATIO,
        .sparse_safe = SPARSE_SAFE,
        .encode_depth = DEPTH,
        .decode_depth = DEPTH,
        .digits = DIGITS_MAX,
        .decodes_invalid_numbers = true,
        .keeps_buffer = true,
    };
}

struct json_settings *json_settings_of(lua_State *lua) {
    return lua_touserdata(lua, lua_upvalueindex(1));
}

void json_check_arguments(lua_State *lua) {
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
}

/* -- encoding: the value on top, which stays there -- */

struct encoder {
    lua_State *lua;
    struct scratch *out;
    const struct json_settings *settings;
    int depth;
};

static void encode_value(struct encoder *encoder);

static int fail(const struct encoder *encoder, const char *why) {
    return luaL_error(encoder->lua, "Cannot serialise %s: %s", luaL_typename(encoder->lua, -1),
                      why);
}

static void append_text(struct scratch *out, const char *text) {
    scratch_append(out, text, strlen(text));
}

static void encode_number(struct encoder *encoder) {
    double value = lua_tonumber(encoder->lua, -1);
    char text[40];
    // snprintf is slow. A short text that is read as the same double is also what it would write.
    bool is_usual = encoder->settings->digits == DIGITS_MAX && fabs(value) < 1e14;
    unsigned len = is_usual ? number_format_double(value, text, sizeof(text)) : 0;
    if (len > 0 && len <= DIGITS_MAX) {
        scratch_append(encoder->out, text, len);
    } else if (isfinite(value)) {
        snprintf(text, sizeof(text), "%.*g", encoder->settings->digits, value);
        append_text(encoder->out, text);
    } else if (encoder->settings->invalid_numbers == JSON_INVALID_FAILS) {
        fail(encoder, "must not be NaN or Inf");
    } else if (encoder->settings->invalid_numbers == JSON_INVALID_IS_NULL) {
        append_text(encoder->out, "null");
    } else {
        append_text(encoder->out, isnan(value) ? "nan" : value > 0 ? "inf" : "-inf");
    }
}

/* The letter of the byte's escape sequence ('u' for \u00XX), or 0 if it needs none. */
static char escape_of(uint8_t byte) {
    static const char letters[] = {
        ['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f',
        ['\r'] = 'r', ['"'] = '"',  ['/'] = '/',  ['\\'] = '\\',
    };
    if (byte < sizeof(letters) && letters[byte] != 0) return letters[byte];
    return byte < ' ' || byte == 0x7f ? 'u' : 0;
}

/* How many bytes at the start need no escape. */
static size_t plain_length(struct bytes text) {
    // A bit for each byte below 64, and for each from there to 127.
    static const uint64_t escaped[4] = {
        UINT32_MAX | UINT64_C(1) << '"' | UINT64_C(1) << '/',
        UINT64_C(1) << ('\\' - 64) | UINT64_C(1) << (0x7f - 64),
    };
    size_t len = 0;
    while (len < text.len && (escaped[text.data[len] / 64] >> text.data[len] % 64 & 1) == 0)
        len++;
    return len;
}

static size_t escaped_length(struct bytes text) {
    size_t len = text.len;
    for (size_t i = 0; i < text.len; i++) {
        char letter = escape_of(text.data[i]);
        if (letter != 0) len += letter == 'u' ? 5 : 1;
    }
    return len;
}

static void encode_string(struct encoder *encoder) {
    static const char hexadecimal[] = "0123456789abcdef";
    size_t len = 0;
    const char *data = lua_tolstring(encoder->lua, -1, &len);
    script_work(encoder->lua, WORK_OF_BYTES(len));
    size_t plain = plain_length(bytes_of(data, len));
    struct bytes text = bytes_of(data + plain, len - plain);
    uint8_t *at = scratch_reserve(encoder->out, plain + escaped_length(text) + 2);
    uint8_t *begin = at;
    *at++ = '"';
    at = mempcpy(at, data, plain);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];
        char letter = escape_of(byte);
        if (letter == 0) {
            *at++ = byte;
            continue;
        }
        *at++ = '\\';
        *at++ = (uint8_t)letter;
        if (letter != 'u') continue;
        *at++ = '0';
        *at++ = '0';
        *at++ = (uint8_t)hexadecimal[byte >> 4];
        *at++ = (uint8_t)hexadecimal[byte & 15];
    }
    *at++ = '"';
    encoder->out->len += (size_t)(at - begin);
}

/* The length of the table on top as an array, or 0 if it must be encoded as an object. That
 * includes a table with a key that does not fit an `int`, such as a time in milliseconds. */
static double array_length(struct encoder *encoder) {
    lua_State *lua = encoder->lua;
    const struct json_settings *settings = encoder->settings;
    double largest = 0;
    double count = 0;
    lua_pushnil(lua);
    while (lua_next(lua, -2) != 0) {
        lua_pop(lua, 1);
        double key = lua_type(lua, -1) == LUA_TNUMBER ? lua_tonumber(lua, -1) : 0;
        if (!(key >= 1 && key <= INT_MAX) || floor(key) != key) {
            lua_pop(lua, 1);
            return 0;
        }
        if (key > largest) largest = key;
        count++;
    }
    bool is_sparse = settings->sparse_ratio > 0 && largest > count * settings->sparse_ratio &&
                     largest > settings->sparse_safe;
    if (!is_sparse) return largest;
    if (!settings->converts_sparse) fail(encoder, "excessively sparse array");
    return 0;
}

static void encode_array(struct encoder *encoder, int count) {
    scratch_append_u8(encoder->out, '[');
    for (int i = 0; i < count; i++) {
        if (i > 0) scratch_append_u8(encoder->out, ',');
        lua_rawgeti(encoder->lua, -1, i + 1);
        encode_value(encoder);
        lua_pop(encoder->lua, 1);
    }
    scratch_append_u8(encoder->out, ']');
}

/* The key lies below its value. */
static void encode_key(struct encoder *encoder) {
    lua_State *lua = encoder->lua;
    lua_pushvalue(lua, -2); // Converting the key itself would confuse lua_next.
    if (lua_type(lua, -1) == LUA_TNUMBER) {
        scratch_append_u8(encoder->out, '"');
        encode_number(encoder);
        scratch_append_u8(encoder->out, '"');
    } else if (lua_type(lua, -1) == LUA_TSTRING) {
        encode_string(encoder);
    } else {
        fail(encoder, "table key must be a number or string");
    }
    lua_pop(lua, 1);
    scratch_append_u8(encoder->out, ':');
}

static void encode_object(struct encoder *encoder) {
    bool is_first = true;
    scratch_append_u8(encoder->out, '{');
    lua_pushnil(encoder->lua);
    while (lua_next(encoder->lua, -2) != 0) {
        if (!is_first) scratch_append_u8(encoder->out, ',');
        is_first = false;
        encode_key(encoder);
        encode_value(encoder);
        lua_pop(encoder->lua, 1);
    }
    scratch_append_u8(encoder->out, '}');
}

static void encode_table(struct encoder *encoder) {
    encoder->depth++;
    if (encoder->depth > encoder->settings->encode_depth || !lua_checkstack(encoder->lua, 4))
        luaL_error(encoder->lua, "Cannot serialise, excessive nesting (%d)", encoder->depth);
    double count = array_length(encoder);
    if (count > 0) {
        encode_array(encoder, (int)count);
    } else {
        encode_object(encoder);
    }
    encoder->depth--;
}

static void encode_value(struct encoder *encoder) {
    lua_State *lua = encoder->lua;
    script_work(lua, 1);
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        encode_string(encoder);
        break;
    case LUA_TNUMBER:
        encode_number(encoder);
        break;
    case LUA_TBOOLEAN:
        append_text(encoder->out, lua_toboolean(lua, -1) ? "true" : "false");
        break;
    case LUA_TTABLE:
        encode_table(encoder);
        break;
    case LUA_TLIGHTUSERDATA:
        if (lua_touserdata(lua, -1) != NULL) fail(encoder, "type not supported");
        append_text(encoder->out, "null");
        break;
    case LUA_TNIL:
        append_text(encoder->out, "null");
        break;
    default:
        fail(encoder, "type not supported");
    }
}

static int json_encode(lua_State *lua) {
    struct encoder encoder = {.lua = lua, .settings = json_settings_of(lua)};
    json_check_arguments(lua);
    encoder.out = scratch_begin(lua);
    encode_value(&encoder);
    scratch_push(encoder.out);
    return 1;
}

/* -- settings: each function optionally sets a value and returns the current one -- */

static void check_count(lua_State *lua, int most) {
    luaL_argcheck(lua, lua_gettop(lua) <= most, most + 1, "found too many arguments");
    lua_settop(lua, most);
}

static int integer_setting(lua_State *lua, int index, int *setting, int least, int most) {
    if (!lua_isnil(lua, index)) {
        lua_Number value = luaL_checknumber(lua, index);
        bool is_in_range = value >= least && value < (lua_Number)most + 1;
        if (!is_in_range)
            luaL_argerror(lua, 1, // Like lua-cjson, always names the first argument.
                          lua_pushfstring(lua, "expected integer between %d and %d", least, most));
        *setting = (int)value;
    }
    lua_pushinteger(lua, *setting);
    return 1;
}

static int switch_setting(lua_State *lua, int index, bool *setting) {
    if (lua_isboolean(lua, index)) {
        *setting = lua_toboolean(lua, index);
    } else if (!lua_isnil(lua, index)) {
        *setting = luaL_checkoption(lua, index, NULL, switches) == 1;
    }
    lua_pushboolean(lua, *setting);
    return 1;
}

static int encode_sparse_array(lua_State *lua) {
    struct json_settings *settings = json_settings_of(lua);
    check_count(lua, 3);
    return switch_setting(lua, 1, &settings->converts_sparse) +
           integer_setting(lua, 2, &settings->sparse_ratio, 0, INT_MAX) +
           integer_setting(lua, 3, &settings->sparse_safe, 0, INT_MAX);
}

static int encode_max_depth(lua_State *lua) {
    check_count(lua, 1);
    return integer_setting(lua, 1, &json_settings_of(lua)->encode_depth, 1, INT_MAX);
}

static int decode_max_depth(lua_State *lua) {
    check_count(lua, 1);
    return integer_setting(lua, 1, &json_settings_of(lua)->decode_depth, 1, INT_MAX);
}

static int encode_number_precision(lua_State *lua) {
    check_count(lua, 1);
    return integer_setting(lua, 1, &json_settings_of(lua)->digits, 1, DIGITS_MAX);
}

static int encode_keep_buffer(lua_State *lua) {
    check_count(lua, 1);
    return switch_setting(lua, 1, &json_settings_of(lua)->keeps_buffer);
}

static int decode_invalid_numbers(lua_State *lua) {
    check_count(lua, 1);
    return switch_setting(lua, 1, &json_settings_of(lua)->decodes_invalid_numbers);
}

static int encode_invalid_numbers(lua_State *lua) {
    struct json_settings *settings = json_settings_of(lua);
    check_count(lua, 1);
    if (lua_isboolean(lua, 1)) {
        settings->invalid_numbers = lua_toboolean(lua, 1) ? JSON_INVALID_STAYS : JSON_INVALID_FAILS;
    } else if (!lua_isnil(lua, 1)) {
        settings->invalid_numbers = (uint8_t)luaL_checkoption(lua, 1, NULL, invalid_names);
    }
    if (settings->invalid_numbers == JSON_INVALID_IS_NULL) {
        lua_pushliteral(lua, "null");
    } else {
        lua_pushboolean(lua, settings->invalid_numbers == JSON_INVALID_STAYS);
    }
    return 1;
}

/* -- opening -- */

static int json_new(lua_State *lua);

static const luaL_Reg functions[] = {
    {"encode", json_encode},
    {"decode", json_decode},
    {"encode_sparse_array", encode_sparse_array},
    {"encode_max_depth", encode_max_depth},
    {"decode_max_depth", decode_max_depth},
    {"encode_number_precision", encode_number_precision},
    {"encode_keep_buffer", encode_keep_buffer},
    {"encode_invalid_numbers", encode_invalid_numbers},
    {"decode_invalid_numbers", decode_invalid_numbers},
    {"new", json_new},
    {NULL, NULL},
};

/* Pops the settings and pushes a table of functions that share them. */
static int push_functions(lua_State *lua) {
    lua_newtable(lua);
    for (const luaL_Reg *function = functions; function->name != NULL; function++) {
        lua_pushvalue(lua, -2);
        lua_pushcclosure(lua, function->func, 1);
        lua_setfield(lua, -2, function->name);
    }
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
    lua_pushliteral(lua, "cjson");
    lua_setfield(lua, -2, "_NAME");
    lua_pushliteral(lua, "2.1.0");
    lua_setfield(lua, -2, "_VERSION");
    return 1;
}

/* A new copy of the library, with its own settings. */
static int json_new(lua_State *lua) {
    json_reset(lua_newuserdata(lua, sizeof(struct json_settings)));
    return push_functions(lua);
}

int json_open(lua_State *lua) {
    struct interpreter *interpreter = interpreter_of(lua);
    json_reset(&interpreter->json);
    lua_pushlightuserdata(lua, &interpreter->json);
    return push_functions(lua);
}
