/* The global `redis`: the script's interface to the server. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/number.h"
#include "server/config/redis_version.h"
#include "server/script/debugger.h"

enum { LOG_LINE = 1024, REPLY_KEPT_BYTES = 1 << 20 };

/* -- call and pcall -- */

/* Replaces the number at `index` by its text, so that all arguments are texts on the stack. */
static void make_text(lua_State *lua, int index) {
    char text[NUMBER_SHORTEST_TEXT_MAX];
    enum double_format format = interpreter_of(lua)->run->context->types->double_format;
    double number = lua_tonumber(lua, index);
    if (number == 0 && format == DOUBLE_SHORTEST) number = 0; // An integer has no negative zero.
    size_t len = isnan(number)
                     ? (size_t)snprintf(text, sizeof(text), "%g", number) // With its sign.
                     : number_format_as(format, number, text);
    lua_pushlstring(lua, text, len);
    lua_replace(lua, index);
}

/* The arguments of a call, as views of texts on the stack. Returns NULL, or the reason why they are
 * invalid. */
static const char *read_words(lua_State *lua, struct interpreter *interpreter, uint32_t count) {
    if (count == 0) return "ERR Please specify at least one argument for this redis lib call";
    if (count > interpreter->word_cap) {
        interpreter->words =
            ledger_realloc(LEDGER_SCRIPTS, interpreter->words, count * sizeof(*interpreter->words));
        interpreter->word_cap = count;
    }
    for (uint32_t i = 0; i < count; i++) {
        int index = (int)i + 1;
        size_t len = 0;
        if (lua_type(lua, index) == LUA_TNUMBER) make_text(lua, index);
        if (lua_type(lua, index) != LUA_TSTRING)
            return "ERR Lua redis lib command arguments must be strings or integers";
        const char *text = lua_tolstring(lua, index, &len);
        interpreter->words[i] = bytes_of(text, len);
    }
    return NULL;
}

/* Pushes the reply, or {err = ...}. True when it is an error. */
static bool call(lua_State *lua) {
    struct interpreter *interpreter = interpreter_of(lua);
    struct scripted *scripted = &interpreter->run->scripted;
    uint32_t count = (uint32_t)lua_gettop(lua);
    script_watch(lua); // A few instructions with slow commands may take long.
    const char *refused = read_words(lua, interpreter, count);
    bool is_command = refused == NULL;
    struct debugger *debugger = interpreter->run->debugger;
    if (UNLIKELY(debugger != NULL) && is_command)
        debugger_show_call(debugger, interpreter->words, count);
    if (is_command) refused = scripted_call(scripted, interpreter->words, count);
    if (UNLIKELY(interpreter->run->scripted.is_killed))
        script_watch(lua); // While it waited for a lock.
    if (UNLIKELY(debugger != NULL))
        debugger_show_reply(debugger, refused, buffer_view(&scripted->out));
    lua_settop(lua, 0); // The arguments are no longer needed, which leaves room for a large reply.
    if (refused != NULL) {
        script_push_error(lua, refused);
        if (is_command) script_mark_counted(lua);
        return true;
    }
    struct bytes encoded = buffer_view(&scripted->out);
    if (encoded.len == 0) {
        lua_pushnil(lua);
        return false;
    }
    bool is_error = encoded.data[0] == '-';
    value_push(lua, &encoded);
    if (UNLIKELY(scripted->out.cap > REPLY_KEPT_BYTES)) buffer_deinit(&scripted->out);
    if (is_error) script_mark_counted(lua);
    return is_error;
}

static int redis_call(lua_State *lua) {
    return call(lua) ? lua_error(lua) : 1;
}

static int redis_pcall(lua_State *lua) {
    bool is_fatal = call(lua) && interpreter_of(lua)->run->scripted.shard_error != NULL;
    return is_fatal ? lua_error(lua) : 1;
}

/* True when the user who runs the script may run that command. Raises an error when there is no
 * such command. */
static int redis_acl_check_cmd(lua_State *lua) {
    struct interpreter *interpreter = interpreter_of(lua);
    uint32_t count = (uint32_t)lua_gettop(lua);
    const char *refused = read_words(lua, interpreter, count);
    if (refused != NULL) return script_raise(lua, refused);
    bool may_call = false;
    if (!scripted_may_call(&interpreter->run->scripted, interpreter->words, count, &may_call))
        return script_raise(lua, "ERR Invalid command passed to redis.acl_check_cmd()");
    lua_pushboolean(lua, may_call);
    return 1;
}

/* -- replies -- */

static int single_field(lua_State *lua, const char *name) {
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        script_push_error(lua, "ERR wrong number or type of arguments");
        return 1;
    }
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, 1);
    lua_setfield(lua, -2, name);
    return 1;
}

static int redis_status_reply(lua_State *lua) {
    return single_field(lua, "ok");
}

/* An error starts with a code word; a single word gets one. */
static int redis_error_reply(lua_State *lua) {
    if (lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING) {
        const char *text = lua_tostring(lua, 1);
        if (text[0] == '-') text++;
        lua_pushfstring(lua, strchr(text, ' ') == NULL ? "ERR %s" : "%s", text);
        lua_replace(lua, 1);
    }
    return single_field(lua, "err");
}

/* -- the rest -- */

static int redis_sha1hex(lua_State *lua) {
    if (lua_gettop(lua) != 1) return script_raise(lua, "ERR wrong number of arguments");
    size_t len = 0;
    const char *text = lua_tolstring(lua, 1, &len);
    char sha1[SHA1_TEXT + 1];
    script_watch(lua);
    script_sha1(bytes_of(text == NULL ? "" : text, len), sha1);
    lua_pushlstring(lua, sha1, SHA1_TEXT);
    return 1;
}

static int redis_log(lua_State *lua) {
    static const enum log_level levels[] = {LOG_LEVEL_DEBUG, LOG_LEVEL_VERBOSE, LOG_LEVEL_NOTICE,
                                            LOG_LEVEL_WARNING};
    int count = lua_gettop(lua);
    if (count < 2) return script_raise(lua, "ERR redis.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1))
        return script_raise(lua, "ERR First argument must be a number (log level).");
    lua_Number number = lua_tonumber(lua, 1);
    if (!(number > -1 && number < 4)) return script_raise(lua, "ERR Invalid debug level.");
    int level = (int)number;
    char line[LOG_LINE];
    size_t used = 0;
    for (int i = 2; i <= count && used < sizeof(line) - 1; i++) {
        size_t len = 0;
        const char *text = lua_tolstring(lua, i, &len);
        if (text == NULL) continue;
        if (used > 0) line[used++] = ' ';
        if (len > sizeof(line) - used) len = sizeof(line) - used;
        memcpy(line + used, text, len);
        used += len;
    }
    log_write(levels[level], "%.*s", (int)used, line);
    return 0;
}

static int redis_setresp(lua_State *lua) {
    if (lua_gettop(lua) != 1)
        return script_raise(lua, "ERR redis.setresp() requires one argument.");
    lua_Number version = lua_tonumber(lua, 1);
    if (version != 2 && version != 3) return script_raise(lua, "ERR RESP version must be 2 or 3.");
    interpreter_of(lua)->run->scripted.session.reply.resp = (uint8_t)version;
    return 0;
}

enum { REPL_NONE = 0, REPL_AOF = 1, REPL_REPLICA = 2, REPL_ALL = 3 };

/* Selects where the effects of the following writes go: replicas, the append-only file, or both. */
static int redis_set_repl(lua_State *lua) {
    if (lua_gettop(lua) != 1)
        return script_raise(lua, "ERR redis.set_repl() requires one argument.");
    lua_Number flags = lua_tonumber(lua, 1);
    if (!(flags >= REPL_NONE && flags <= REPL_ALL))
        return script_raise(lua, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, "
                                 "REPL_ALL or REPL_NONE.");
    unsigned chosen = (unsigned)flags;
    interpreter_of(lua)->run->scripted.targets =
        ((chosen & REPL_AOF) != 0 ? JOURNAL_FOR_LOG : 0) |
        ((chosen & REPL_REPLICA) != 0 ? JOURNAL_FOR_REPLICAS : 0);
    return 0;
}

static int redis_replicate_commands(lua_State *lua) {
    lua_pushboolean(lua, 1); // Effects are always propagated, so there is nothing to switch on.
    return 1;
}

/* Without a debugger these do nothing. */
static int redis_breakpoint(lua_State *lua) {
    struct debugger *debugger = interpreter_of(lua)->run->debugger;
    lua_pushboolean(lua, debugger != NULL && debugger_break(debugger));
    return 1;
}

static int redis_debug(lua_State *lua) {
    struct debugger *debugger = interpreter_of(lua)->run->debugger;
    if (debugger != NULL) debugger_show_values(debugger, lua);
    return 0;
}

static const luaL_Reg functions[] = {
    {"call", redis_call},
    {"pcall", redis_pcall},
    {"acl_check_cmd", redis_acl_check_cmd},
    {"status_reply", redis_status_reply},
    {"error_reply", redis_error_reply},
    {"sha1hex", redis_sha1hex},
    {"log", redis_log},
    {"setresp", redis_setresp},
    {"set_repl", redis_set_repl},
    {NULL, NULL},
};

static const luaL_Reg of_scripts_alone[] = {
    {"replicate_commands", redis_replicate_commands},
    {"breakpoint", redis_breakpoint},
    {"debug", redis_debug},
    {NULL, NULL},
};

static const luaL_Reg of_loading[] = {
    {"register_function", library_register_function},
    {"log", redis_log},
    {NULL, NULL},
};

struct named_number {
    const char *name;
    int value;
};

static const struct named_number log_levels[] = {
    {"LOG_DEBUG", 0}, {"LOG_VERBOSE", 1}, {"LOG_NOTICE", 2}, {"LOG_WARNING", 3}, {NULL, 0}};

static const struct named_number propagation[] = {
    {"REPL_NONE", REPL_NONE},       {"REPL_AOF", REPL_AOF}, {"REPL_SLAVE", REPL_REPLICA},
    {"REPL_REPLICA", REPL_REPLICA}, {"REPL_ALL", REPL_ALL}, {NULL, 0}};

/* Adds the numbers to the table on top of the stack. */
static void set_numbers(lua_State *lua, const struct named_number *numbers) {
    for (; numbers->name != NULL; numbers++) {
        lua_pushnumber(lua, numbers->value);
        lua_setfield(lua, -2, numbers->name);
    }
}

static void set_version(lua_State *lua) {
    const char *version = interpreter_of(lua)->scripts->redis_version;
    lua_pushnumber(lua, redis_version_number(bytes_of_text(version)));
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
    lua_pushstring(lua, version);
    lua_setfield(lua, -2, "REDIS_VERSION");
}

void redis_library_open(lua_State *lua, bool is_for_functions) {
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
    if (!is_for_functions) luaL_register(lua, NULL, of_scripts_alone);
    set_numbers(lua, log_levels);
    set_numbers(lua, propagation);
    set_version(lua);
    lua_tables_protect(lua, -1);
    lua_pushvalue(lua, -1);
    sandbox_set_global(lua, "redis");
    sandbox_set_global(lua, "server");
}

void redis_library_push_loading(lua_State *lua) {
    lua_createtable(lua, 0, 2);
    lua_newtable(lua);
    luaL_register(lua, NULL, of_loading);
    set_numbers(lua, log_levels);
    set_version(lua);
    sandbox_make_strict(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "redis");
    lua_setfield(lua, -2, "server");
    sandbox_make_strict(lua);
}
