/* Calls every library function of the sandbox with extreme arguments. A call may fail with a Lua
 * error, but the interpreter must stay usable.
 *
 * The sanitizer build runs it, too. A failure prints the script. The environment variables
 * HOSTILE_SEED and HOSTILE_CALLS select other and more calls, HOSTILE_VERBOSE prints each script.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/base/clock.h"
#include "server/script/script_internal.h"

enum {
    CALLS = 3000,
    LIMIT = 16 * 1024 * 1024,
    SCRIPT_MAX = 4096,
    INSTRUCTIONS = 1000,
    LONG_MS = 50,
    HANG_MS = 60000
};

static const struct script_options options = {.memory_limit = {.bytes = LIMIT}};

/* Arguments by type. `t` is a table that contains itself, `d` is deeply nested. */
static const char *const numbers[] = {
    "0",      "-1",     "1",    "2",     "-2",      "0.5",     "0/0",  "1/0",  "-1/0",  "-0",
    "2^31-1", "2^31-2", "2^31", "-2^31", "-2^31+1", "-2^31-1", "2^32", "2^53", "-2^53", "2^62",
    "2^63",   "-2^63",  "2^64", "1e308", "7999",    "8000",    "33",   NULL,
};
static const char *const strings[] = {
    "'x'",
    "''",
    "'\\0'",
    "'%'",
    "'%s'",
    "'%99.99f'",
    "'%q'",
    "'%%%1'",
    "'[a-'",
    "'(()'",
    "'%b'",
    "'^(.-)%s*$'",
    "('a?'):rep(1000)",
    "('(x'):rep(40)",
    "('x'):rep(100000)",
    "('\\255\\128'):rep(99)",
    "('['):rep(5000)",
    "('{\"a\":'):rep(2000)",
    "('\\221\\255\\255\\255\\255')",
    "'i33'",
    "'!0'",
    "'c2147483648'",
    "'>!8i7d'",
    "'Bc0'",
    "'1e999'",
    "'0x'",
    "'\\27Lua'",
    "('='):rep(9999)",
    "('('):rep(9999)",
    "'return 1'",
    "'a%f[b]()'",
    "('.-'):rep(3000) .. 'z'",
    "'k'",
    "'n'",
    "'setpause'",
    "'stop'",
    "'step'",
    "string.dump(error)",
    NULL,
};
static const char *const tables[] = {
    "t",
    "d",
    "{}",
    "{1, 2, 3}",
    "{[2^53] = 1}",
    "{[-1] = 1, a = 'b'}",
    "{nil, nil, 3}",
    "{'a', 1, {}}",
    "{[2^31] = 1, [2^31-1] = 2}",
    "{t, t, t, t, t, t, t, t, t}",
    "setmetatable({}, {__index = function() error('x') end})",
    "setmetatable({3, 1, 2}, {__index = error, __newindex = error, __len = error, __lt = error})",
    "setmetatable({}, {__tostring = function() return 5 end})",
    "setmetatable({}, {__mode = 'kv', __metatable = 1})",
    "_G",
    "string",
    "cjson",
    NULL,
};
static const char *const functions[] = {
    "function() end",
    "function(...) return ... end",
    "function() error({err = {}}) end",
    "function(a, b) return true end",
    "function() return coroutine.yield(1) end",
    "function() collectgarbage() return 'x' end",
    "error",
    "pcall",
    "string.gsub",
    "coroutine.yield",
    "coroutine.wrap(function() coroutine.yield(t) end)",
    NULL,
};
static const char *const others[] = {
    "nil",
    "true",
    "false",
    "cjson.null",
    "coroutine.create(function() error(t) end)",
    "coroutine.create(coroutine.yield)",
    "coroutine.running()",
    NULL,
};
static const char *const *const types[] = {numbers, strings, tables, functions, others};
static const char *const type_names[] = {"number", "string", "table", "function", "coroutine"};
enum { TYPE_COUNT = 5, ARGUMENTS_MAX = 4, TRIES = 6 };

/* Defines t and d, and lists all functions. */
#define PREPARE                                                                                    \
    "local t = {} t[1] = t t.a = t t.err = t local d = {} for i = 1, 3000 do d = {d} end "
#define LIST                                                                                       \
    "local names, seen = {}, {} local function walk(prefix, t) if seen[t] then return end "        \
    "seen[t] = true for k, v in pairs(t) do if type(v) == 'function' then "                        \
    "names[#names + 1] = prefix .. k elseif type(v) == 'table' then walk(prefix .. k .. '.', v) "  \
    "end end end walk('', _G) table.sort(names) return table.concat(names, ' ')"

struct fixture {
    struct scripts *scripts;
    struct interpreter *interpreter;
    char *names[256];
    int name_count;
    uint64_t random;
    bool is_verbose; /* HOSTILE_VERBOSE: show each script before it runs. */
    char script[SCRIPT_MAX];
};

static uint32_t next(struct fixture *fixture, uint32_t below) {
    fixture->random = fixture->random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(fixture->random >> 33) % below;
}

static void look(lua_State *lua, lua_Debug *activation) {
    (void)activation;
    script_watch(lua);
}

/* Runs a script and leaves its first result on the stack, or returns false with the error there.
 * The time limit is that of FUNCTION LOAD, so it also ends long loops inside of library functions.
 */
static bool run_for(struct interpreter *interpreter, const char *text, uint64_t limit_ms) {
    static struct library library;
    uint64_t began_ms = clock_monotonic_ms();
    if (interpreter_load(interpreter, bytes_of_text(text), "@test") != 0) return false;
    interpreter->loading = &library;
    interpreter->load_deadline_ms = began_ms + limit_ms;
    lua_sethook(interpreter->lua, look, LUA_MASKCOUNT, INSTRUCTIONS);
    alarm(HANG_MS / 1000); // Ends a call that ignores the limit.
    bool is_fine = interpreter_call(interpreter, 0, 1, 0) == 0;
    lua_sethook(interpreter->lua, NULL, 0, 0);
    interpreter->loading = NULL;
    alarm(0);
    return is_fine;
}

static bool run(struct interpreter *interpreter, const char *text) {
    return run_for(interpreter, text, LONG_MS);
}

static void expect_usable(struct interpreter *interpreter, const char *after) {
    interpreter_settle(interpreter);
    lua_settop(interpreter->lua, 0);
    bool is_fine = run_for(interpreter,
                           "local s = ('ab'):rep(3):gsub('b', 'c') "
                           "return s .. #cjson.encode({1, 'x'}) .. #table.concat({1, 2})",
                           HANG_MS);
    cr_assert(is_fine, "after: %s\n%s", after, lua_tostring(interpreter->lua, -1));
    cr_assert_str_eq(lua_tostring(interpreter->lua, -1), "acacac72", "after: %s", after);
    lua_settop(interpreter->lua, 0);
    cr_assert_lt(interpreter->used, 4 * 1024 * 1024, "after: %s", after);
}

static void open_fixture(struct fixture *fixture) {
    static struct interpreter interpreter;
    fixture->scripts = scripts_create(&options);
    fixture->interpreter = &interpreter;
    interpreter_open(&interpreter, fixture->scripts, &fixture->scripts->memory);
    cr_assert(run_for(&interpreter, LIST, HANG_MS), "%s", lua_tostring(interpreter.lua, -1));
    char *names = strdup(lua_tostring(interpreter.lua, -1));
    for (char *name = strtok(names, " "); name != NULL; name = strtok(NULL, " "))
        fixture->names[fixture->name_count++] = name;
    cr_assert_gt(fixture->name_count, 100);
}

static const char *any_of(struct fixture *fixture, const char *const *items) {
    uint32_t count = 0;
    while (items[count] != NULL)
        count++;
    return items[next(fixture, count)];
}

static void call(struct fixture *fixture, const char *name, const char *const *arguments,
                 uint32_t count) {
    size_t cap = sizeof(fixture->script);
    size_t len = (size_t)snprintf(fixture->script, cap, PREPARE "return %s(", name);
    for (uint32_t i = 0; i < count; i++)
        len += (size_t)snprintf(fixture->script + len, cap - len, "%s%s", i > 0 ? ", " : "",
                                arguments[i]);
    snprintf(fixture->script + len, cap - len, ")");
    if (fixture->is_verbose) fprintf(stderr, "%s\n", fixture->script);
    (void)run(fixture->interpreter, fixture->script);
}

/* Reads an error like "bad argument #2 to 'rep' (number expected, got nil)" and replaces that
 * argument by one of the expected type. */
static bool mend(struct fixture *fixture, const char **arguments, uint32_t *inout_count) {
    const char *error = lua_tostring(fixture->interpreter->lua, -1);
    const char *bad = error == NULL ? NULL : strstr(error, "bad argument #");
    const char *expected = bad == NULL ? NULL : strchr(bad, '(');
    if (expected == NULL) return false;
    uint32_t index = (uint32_t)strtoul(bad + strlen("bad argument #"), NULL, 10) - 1;
    if (index >= ARGUMENTS_MAX) return false;
    for (uint32_t type = 0; type < TYPE_COUNT; type++) {
        if (strncmp(expected + 1, type_names[type], strlen(type_names[type])) != 0) continue;
        while (*inout_count <= index)
            arguments[(*inout_count)++] = any_of(fixture, numbers);
        arguments[index] = any_of(fixture, types[type]);
        return true;
    }
    return false;
}

/* Calls a random function with random arguments, then corrects their types. */
static void call_any(struct fixture *fixture) {
    const char *name = fixture->names[next(fixture, (uint32_t)fixture->name_count)];
    const char *arguments[ARGUMENTS_MAX];
    uint32_t count = next(fixture, ARGUMENTS_MAX + 1);
    for (uint32_t i = 0; i < count; i++)
        arguments[i] = any_of(fixture, types[next(fixture, TYPE_COUNT)]);
    for (int i = 0; i < TRIES; i++) {
        call(fixture, name, arguments, count);
        bool is_mended = mend(fixture, arguments, &count);
        lua_settop(fixture->interpreter->lua, 0);
        if (!is_mended) break;
    }
}

static uint64_t setting(const char *name, uint64_t usual) {
    const char *text = getenv(name);
    return text == NULL ? usual : strtoull(text, NULL, 10);
}

Test(hostile, any_function_takes_any_arguments, .timeout = 600) {
    struct fixture fixture = {.random = setting("HOSTILE_SEED", 1)};
    uint64_t calls = setting("HOSTILE_CALLS", CALLS);
    fixture.is_verbose = getenv("HOSTILE_VERBOSE") != NULL;
    open_fixture(&fixture);
    for (uint64_t i = 0; i < calls; i++) {
        call_any(&fixture);
        if (i % 16 == 0) expect_usable(fixture.interpreter, fixture.script);
    }
}
