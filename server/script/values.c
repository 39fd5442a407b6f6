/* Converts replies to Lua values and Lua values to replies, as Redis 7.0 does. */
#include <string.h>

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/script/script_internal.h"

enum { PRESIZE_MAX = 1024 * 1024, STACK_A_LEVEL = 8 };

/* -- RESP to Lua. The input is always a reply of this server. -- */

/* Reads the line up to CRLF, without the type byte. */
static struct bytes take_line(struct bytes *encoded) {
    const uint8_t *end = memchr(encoded->data, '\r', encoded->len);
    struct bytes line = bytes_of(encoded->data + 1, (size_t)(end - encoded->data) - 1);
    *encoded = bytes_from(*encoded, line.len + 3);
    return line;
}

static int64_t to_number(struct bytes line) {
    int64_t value = 0;
    (void)number_parse_i64(line, &value);
    return value;
}

static void push_bytes(lua_State *lua, struct bytes bytes) {
    script_make_room(lua, bytes.len);
    lua_pushlstring(lua, (const char *)bytes.data, bytes.len);
}

/* {name = text} */
static void push_field(lua_State *lua, const char *name, struct bytes text) {
    lua_createtable(lua, 0, 1);
    push_bytes(lua, text);
    lua_setfield(lua, -2, name);
}

static struct bytes take_bulk(struct bytes *encoded, int64_t len) {
    struct bytes value = bytes_of(encoded->data, (size_t)len);
    *encoded = bytes_from(*encoded, (size_t)len + 2);
    return value;
}

static int presize(int64_t count) {
    return (int)(count < PRESIZE_MAX ? count : PRESIZE_MAX);
}

static void push_array(lua_State *lua, struct bytes *encoded, int64_t count) {
    lua_createtable(lua, presize(count), 0);
    for (int64_t i = 1; i <= count; i++) {
        value_push(lua, encoded);
        lua_rawseti(lua, -2, (int)i);
    }
}

/* {map = {...}} or {set = {member = true, ...}} */
static void push_keyed(lua_State *lua, struct bytes *encoded, int64_t count, bool is_map) {
    lua_createtable(lua, 0, 1);
    lua_createtable(lua, 0, presize(count));
    for (int64_t i = 0; i < count; i++) {
        value_push(lua, encoded);
        if (is_map) {
            value_push(lua, encoded);
        } else {
            lua_pushboolean(lua, 1);
        }
        lua_rawset(lua, -3);
    }
    lua_setfield(lua, -2, is_map ? "map" : "set");
}

/* "txt:..." */
static void push_verbatim(lua_State *lua, struct bytes text) {
    lua_createtable(lua, 0, 1);
    push_field(lua, "string", bytes_from(text, 4));
    push_bytes(lua, bytes_of(text.data, 3));
    lua_setfield(lua, -2, "format");
    lua_setfield(lua, -2, "verbatim_string");
}

static void push_double(lua_State *lua, struct bytes line) {
    double value = 0;
    (void)number_parse_double(line, &value);
    lua_createtable(lua, 0, 1);
    lua_pushnumber(lua, value);
    lua_setfield(lua, -2, "double");
}

/* Starts after '$' or '*'. */
static void push_sized(lua_State *lua, uint8_t type, int64_t len, struct bytes *encoded) {
    if (len < 0) {
        lua_pushboolean(lua, 0);
    } else if (type == '*') {
        push_array(lua, encoded, len);
    } else {
        push_bytes(lua, take_bulk(encoded, len));
    }
}

void value_push(lua_State *lua, struct bytes *encoded) {
    luaL_checkstack(lua, STACK_A_LEVEL, "the reply is nested too deeply");
    uint8_t type = encoded->data[0];
    struct bytes line = take_line(encoded);
    switch (type) {
    case '+':
        push_field(lua, "ok", line);
        break;
    case '-':
        push_field(lua, "err", line);
        break;
    case ':':
        lua_pushnumber(lua, (lua_Number)to_number(line));
        break;
    case '$':
    case '*':
        push_sized(lua, type, to_number(line), encoded);
        break;
    case '=':
        push_verbatim(lua, take_bulk(encoded, to_number(line)));
        break;
    case '%':
    case '~':
        push_keyed(lua, encoded, to_number(line), type == '%');
        break;
    case '#':
        lua_pushboolean(lua, line.data[0] == 't');
        break;
    case ',':
        push_double(lua, line);
        break;
    case '(':
        push_field(lua, "big_number", line);
        break;
    default: // '_'
        lua_pushnil(lua);
    }
}

/* -- Lua to RESP -- */

static struct bytes text_at(lua_State *lua, int index) {
    size_t len = 0;
    const char *text = lua_tolstring(lua, index, &len);
    return bytes_of(text, len);
}

/* Pushes the field of the table on top if it has this type; else pushes nothing. */
static bool push_if(lua_State *lua, const char *name, int type) {
    lua_pushstring(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) return true;
    lua_pop(lua, 1);
    return false;
}

/* A copy without line breaks. Free it with mem_free. */
static char *one_line(struct bytes text) {
    while (text.len > 0 && (text.data[text.len - 1] == '\n' || text.data[text.len - 1] == '\r'))
        text.len--;
    char *copy = bytes_copy_text(text);
    for (char *at = copy; *at != '\0'; at++) {
        if (*at == '\r' || *at == '\n') *at = ' ';
    }
    return copy;
}

static void reply_line(struct reply_writer *reply, struct bytes text,
                       void (*answer)(struct reply_writer *reply, const char *line)) {
    char *line = one_line(text);
    answer(reply, line);
    mem_free(line);
}

/* A reply that is being written. A table may contain itself many times, so a limit on nesting alone
 * would not end it. */
struct answer {
    struct reply_writer *reply;
    int script_resp;
    uint64_t left; /* Bytes that may still be written. */
    uint32_t too_deep_count;
};

enum {
    VALUE_BYTES = 16,         /* Rough size of a value besides its text. */
    TOO_DEEP_BYTES = 1024,    /* Deeply nested values are errors, and only a few are reported. */
    REPLY_ROOM_MIN = 1 << 20, /* Short replies are written even without headroom. */
    TOO_DEEP_MAX = 1 << 19,   /* So many come only from a cycle that branches, which has no end. */
};

static void reply_value(lua_State *lua, struct answer *answer);

static void reply_list(lua_State *lua, struct answer *answer) {
    struct reply_writer *reply = answer->reply;
    size_t mark = reply_begin(reply);
    size_t count = 0;
    for (;;) {
        lua_rawgeti(lua, -1, (int)count + 1);
        if (lua_isnil(lua, -1)) break;
        reply_value(lua, answer);
        count++;
    }
    lua_pop(lua, 1);
    reply_end_array(reply, mark, count);
}

/* Writes the table on top as a map, or its keys as a set. */
static void reply_keyed(lua_State *lua, struct answer *answer, bool is_map) {
    struct reply_writer *reply = answer->reply;
    size_t mark = reply_begin(reply);
    size_t count = 0;
    lua_pushnil(lua);
    while (lua_next(lua, -2) != 0) {
        lua_pushvalue(lua, -2);
        reply_value(lua, answer);
        if (is_map) {
            reply_value(lua, answer);
        } else {
            lua_pop(lua, 1);
        }
        count++;
    }
    if (is_map) {
        reply_end_map(reply, mark, count);
    } else {
        reply_end_set(reply, mark, count);
    }
}

static void reply_big_number(struct reply_writer *reply, const char *digits) {
    if (!reply_is_resp3(reply)) {
        reply_bulk_text(reply, digits);
        return;
    }
    struct buffer line = {0};
    buffer_append_format(&line, "(%s\r\n", digits);
    reply_raw(reply, buffer_view(&line));
    buffer_deinit(&line);
}

/* The format has three bytes, without line breaks. */
static void reply_verbatim_as(struct reply_writer *reply, struct bytes format, struct bytes text) {
    if (!reply_is_resp3(reply)) {
        reply_bulk(reply, text);
        return;
    }
    struct buffer line = {0};
    buffer_append_format(&line, "=%zu\r\n", text.len + 4);
    for (size_t i = 0; i < 3; i++)
        buffer_append_u8(&line, i >= format.len || format.data[i] < ' ' ? ' ' : format.data[i]);
    buffer_append_u8(&line, ':');
    buffer_append_bytes(&line, text);
    buffer_append_text(&line, "\r\n");
    reply_raw(reply, buffer_view(&line));
    buffer_deinit(&line);
}

/* Writes {format = "txt", string = "..."} on top. False: it has another form. */
static bool reply_verbatim_table(lua_State *lua, struct reply_writer *reply) {
    bool is_one = false;
    lua_pushliteral(lua, "string");
    lua_rawget(lua, -2);
    lua_pushliteral(lua, "format");
    lua_rawget(lua, -3);
    if (lua_type(lua, -2) == LUA_TSTRING && lua_type(lua, -1) == LUA_TSTRING) {
        reply_verbatim_as(reply, text_at(lua, -1), text_at(lua, -2));
        is_one = true;
    }
    lua_pop(lua, 2);
    return is_one;
}

static void reply_table(lua_State *lua, struct answer *answer) {
    struct reply_writer *reply = answer->reply;
    if (push_if(lua, "err", LUA_TSTRING)) {
        reply_line(reply, text_at(lua, -1), reply_error);
        lua_pop(lua, 1);
        script_count_error(lua, interpreter_of(lua)->run->context);
        return;
    } else if (push_if(lua, "ok", LUA_TSTRING)) {
        reply_line(reply, text_at(lua, -1), reply_simple);
    } else if (push_if(lua, "double", LUA_TNUMBER)) {
        reply_double(reply, lua_tonumber(lua, -1));
    } else if (push_if(lua, "map", LUA_TTABLE)) {
        reply_keyed(lua, answer, true);
    } else if (push_if(lua, "set", LUA_TTABLE)) {
        reply_keyed(lua, answer, false);
    } else if (push_if(lua, "big_number", LUA_TSTRING)) {
        reply_line(reply, text_at(lua, -1), reply_big_number);
    } else if (push_if(lua, "verbatim_string", LUA_TTABLE)) {
        bool is_one = reply_verbatim_table(lua, reply);
        lua_pop(lua, 1);
        if (!is_one) reply_list(lua, answer);
        return;
    } else {
        reply_list(lua, answer);
        return;
    }
    lua_pop(lua, 1);
}

static int64_t truncated(lua_Number value) {
    // A number beyond any integer becomes what the processor makes of it.
    if (!(value >= -9223372036854775808.0 && value < 9223372036854775808.0)) return INT64_MIN;
    return (int64_t)value;
}

static void reply_boolean(struct reply_writer *reply, bool value, int script_resp) {
    if (script_resp >= 3) {
        reply_bool(reply, value);
    } else if (value) {
        reply_integer(reply, 1);
    } else {
        reply_null(reply);
    }
}

static void pay(lua_State *lua, struct answer *answer, uint64_t bytes) {
    if (bytes > answer->left) luaL_error(lua, "the reply is larger than script-memory-limit");
    if (answer->reply->is_cut) luaL_error(lua, "the reply is too large");
    answer->left -= bytes;
    script_work(lua, 1 + WORK_OF_BYTES(bytes));
}

/* Takes the value on top of the stack and replies with it. */
static void reply_value(lua_State *lua, struct answer *answer) {
    struct reply_writer *reply = answer->reply;
    pay(lua, answer, VALUE_BYTES + (lua_type(lua, -1) == LUA_TSTRING ? lua_objlen(lua, -1) : 0));
    if (!lua_checkstack(lua, STACK_A_LEVEL)) {
        pay(lua, answer, TOO_DEEP_BYTES);
        if (++answer->too_deep_count > TOO_DEEP_MAX) luaL_error(lua, "the reply contains itself");
        reply_error(reply, "ERR reached lua stack limit");
        lua_pop(lua, 1);
        return;
    }
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        reply_bulk(reply, text_at(lua, -1));
        break;
    case LUA_TNUMBER:
        reply_integer(reply, truncated(lua_tonumber(lua, -1)));
        break;
    case LUA_TBOOLEAN:
        reply_boolean(reply, lua_toboolean(lua, -1), answer->script_resp);
        break;
    case LUA_TTABLE:
        reply_table(lua, answer);
        break;
    default:
        reply_null(reply);
    }
    lua_pop(lua, 1);
}

/* 0: none. */
static uint64_t reply_limit(const struct script_options *options,
                            const struct reply_writer *reply) {
    bool must_finish = script_must_finish();
    uint64_t limit = scripted_limit(&options->memory_limit, must_finish);
    if (must_finish || !reply->is_of_write) return limit;
    // Its transaction may write later, so the bound of clients would not stop an endless reply.
    uint64_t room = pressure_headroom(PRESSURE_WORK, 0) / 2 + REPLY_ROOM_MIN;
    return limit != 0 && limit < room ? limit : room;
}

void value_reply(lua_State *lua, struct reply_writer *reply, int script_resp) {
    uint64_t limit = reply_limit(interpreter_of(lua)->scripts->options, reply);
    struct answer answer = {
        .reply = reply,
        .script_resp = script_resp,
        .left = limit == 0 ? UINT64_MAX : limit,
    };
    reply_value(lua, &answer);
}
