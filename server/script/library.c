/* One library of functions: runs its source, which registers what FCALL can call. */
#include <string.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/words.h"
#include "server/script/script_internal.h"

enum { METADATA_WORDS_MAX = 64, FIRST_FUNCTIONS = 4 };

static const char names_key; /* In the registry: the set of registered names. */

#define SOURCE_NAME "@user_function"
#define UNKNOWN_ARGUMENT "ERR unknown argument given to redis.register_function"
#define BAD_NAME                                                                                   \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least "     \
    "one character long"

/* -- the first line: "#!lua name=mylib" -- */

static bool is_name(struct bytes name) {
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!is_letter && !(c >= '0' && c <= '9') && c != '_') return false;
    }
    return name.len > 0;
}

static struct bytes first_line(struct bytes source) {
    const uint8_t *end = memchr(source.data, '\n', source.len);
    return bytes_of(source.data, end == NULL ? source.len : (size_t)(end - source.data));
}

static void append_word(struct buffer *error, const char *before, struct bytes word,
                        const char *behind) {
    buffer_append_text(error, before);
    buffer_append_bytes(error, bytes_of(word.data, word.len < 128 ? word.len : 128));
    buffer_append_text(error, behind);
}

/* The engine, then one name=... */
static bool take_metadata(const struct words *words, struct buffer *error, struct bytes *out_name) {
    static const char prefix[] = "name=";
    const size_t prefix_len = sizeof(prefix) - 1;
    bool has_name = false;
    for (size_t i = 1; i < words->count; i++) {
        struct bytes word = words->items[i];
        bool is_name_word = word.len >= prefix_len &&
                            bytes_equal_text_nocase(bytes_of(word.data, prefix_len), prefix);
        if (!is_name_word) {
            append_word(error, "Invalid metadata value given: ", word, "");
            return false;
        }
        if (has_name) {
            buffer_append_text(error,
                               "Invalid metadata value, name argument was given multiple times");
            return false;
        }
        *out_name = bytes_from(word, prefix_len);
        has_name = true;
    }
    if (!has_name) buffer_append_text(error, "Library name was not given");
    return has_name;
}

static char *name_of(const struct words *words, struct buffer *error) {
    struct bytes name = {0};
    struct bytes engine = bytes_from(words->items[0], 2);
    if (!take_metadata(words, error, &name)) return NULL;
    if (!is_name(name)) {
        buffer_append_text(error, BAD_NAME);
        return NULL;
    }
    if (!bytes_equal_text_nocase(engine, "lua")) {
        append_word(error, "Engine '", engine, "' not found");
        return NULL;
    }
    return bytes_copy_text(name);
}

char *library_parse_name(struct bytes source, struct buffer *error) {
    if (source.len < 2 || memcmp(source.data, "#!", 2) != 0) {
        buffer_append_text(error, "Missing library metadata");
        return NULL;
    }
    struct words words = {0};
    struct bytes line = first_line(source);
    char *name = NULL;
    if (line.len == source.len || words_split(&words, line, METADATA_WORDS_MAX) != STATUS_OK ||
        words.count == 0) {
        buffer_append_text(error, "Invalid library metadata");
    } else {
        name = name_of(&words, error);
    }
    words_deinit(&words);
    return name;
}

/* -- redis.register_function -- */

struct registration {
    struct bytes name;
    struct bytes description;
    uint32_t flags;
    int callback; /* Its index on the stack. */
};

/* The text at `index`, which stays on the stack. False when it is no text. */
static bool take_text(lua_State *lua, int index, struct bytes *out) {
    size_t len = 0;
    if (!lua_isstring(lua, index)) return false;
    const char *text = lua_tolstring(lua, index, &len);
    *out = bytes_of(text, len);
    return true;
}

static const char *take_flags(lua_State *lua, int index, uint32_t *out) {
    if (!lua_istable(lua, index))
        return "ERR flags argument to redis.register_function must be a table representing "
               "function flags";
    for (int i = 1;; i++) {
        struct bytes name = {0};
        lua_rawgeti(lua, index, i);
        bool is_end = lua_isnil(lua, -1);
        uint32_t flag = lua_type(lua, -1) == LUA_TSTRING && take_text(lua, -1, &name)
                            ? script_flag(name, true)
                            : 0;
        lua_pop(lua, 1);
        if (is_end) return NULL;
        if (flag == 0) return "ERR unknown flag given";
        *out |= flag;
    }
}

/* Reads a named argument: its key is a text, its value is at `value` and stays there. */
static const char *take_named(lua_State *lua, struct bytes key, int value,
                              struct registration *out) {
    if (bytes_equal_text_nocase(key, "function_name")) {
        if (take_text(lua, value, &out->name)) return NULL;
        return "ERR function_name argument given to redis.register_function must be a string";
    }
    if (bytes_equal_text_nocase(key, "description")) {
        if (take_text(lua, value, &out->description)) return NULL;
        return "ERR description argument given to redis.register_function must be a string";
    }
    if (bytes_equal_text_nocase(key, "callback")) {
        out->callback = value;
        if (lua_isfunction(lua, value)) return NULL;
        return "ERR callback argument given to redis.register_function must be a function";
    }
    if (bytes_equal_text_nocase(key, "flags")) return take_flags(lua, value, &out->flags);
    return UNKNOWN_ARGUMENT;
}

/* Reads {function_name = ..., callback = ..., flags = ..., description = ...}. The values that are
 * used stay on the stack. */
static const char *read_table(lua_State *lua, struct registration *out) {
    lua_pushnil(lua);
    while (lua_next(lua, 1) != 0) {
        struct bytes key = {0};
        if (lua_type(lua, -2) == LUA_TNUMBER) return UNKNOWN_ARGUMENT;
        if (!take_text(lua, -2, &key))
            return "ERR named argument key given to redis.register_function is not a string";
        if (!lua_checkstack(lua, 4)) return "ERR too many arguments to redis.register_function";
        const char *refused = take_named(lua, key, lua_gettop(lua), out);
        if (refused != NULL) return refused;
        lua_pushvalue(lua, -2); // Keeps the value, which is still needed; lua_next needs the key.
    }
    if (out->name.data == NULL)
        return "ERR redis.register_function must get a function name argument";
    if (out->callback == 0) return "ERR redis.register_function must get a callback argument";
    return NULL;
}

static const char *read_pair(lua_State *lua, struct registration *out) {
    if (!take_text(lua, 1, &out->name))
        return "ERR first argument to redis.register_function must be a string";
    if (!lua_isfunction(lua, 2))
        return "ERR second argument to redis.register_function must be a function";
    out->callback = 2;
    return NULL;
}

static const char *read_registration(lua_State *lua, struct registration *out) {
    int count = lua_gettop(lua);
    if (count < 1 || count > 2) return "ERR wrong number of arguments to redis.register_function";
    if (count == 2) return read_pair(lua, out);
    if (!lua_istable(lua, 1))
        return "ERR calling redis.register_function with a single argument is only applicable to "
               "Lua table (representing named arguments).";
    return read_table(lua, out);
}

/* Reserves the name for a new function. Returns NULL, or the reason why it can't have it. */
static const char *reserve_name(lua_State *lua, struct bytes name) {
    if (!is_name(name)) return "ERR " BAD_NAME;
    luaL_checkstack(lua, 3, "too many arguments");
    script_push_registered(lua, &names_key);
    lua_pushlstring(lua, (const char *)name.data, name.len);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, -3);
    if (!lua_isnil(lua, -1)) return "ERR Function already exists in the library";
    lua_pop(lua, 1);
    lua_pushboolean(lua, 1);
    lua_rawset(lua, -3);
    lua_pop(lua, 1);
    return NULL;
}

static struct bytes copy_bytes(struct bytes bytes) {
    return bytes.data == NULL ? bytes
                              : bytes_of(ledger_copy_text(LEDGER_SCRIPTS, bytes), bytes.len);
}

/* Takes the callback from the top of the stack. */
static void add_function(lua_State *lua, struct library *library,
                         const struct registration *registration) {
    int reference = luaL_ref(lua, LUA_REGISTRYINDEX); // Must be first, since it may raise an error.
    struct function *function = ledger_alloc_zero(LEDGER_SCRIPTS, sizeof(*function));
    function->library = library;
    function->name = ledger_copy_text(LEDGER_SCRIPTS, registration->name);
    function->description = copy_bytes(registration->description);
    function->flags = registration->flags | SCRIPT_HAS_LINE;
    function->reference = reference;
    if (library->count == library->cap) {
        library->cap = library->cap == 0 ? FIRST_FUNCTIONS : library->cap * 2;
        library->functions = ledger_realloc(LEDGER_SCRIPTS, library->functions,
                                            library->cap * sizeof(struct function *));
    }
    library->functions[library->count++] = function;
}

int library_register_function(lua_State *lua) {
    struct library *library = interpreter_of(lua)->loading;
    struct registration registration = {0};
    if (library == NULL)
        return script_raise(
            lua, "ERR redis.register_function can only be called on FUNCTION LOAD command");
    const char *refused = read_registration(lua, &registration);
    if (refused == NULL) refused = reserve_name(lua, registration.name);
    if (refused != NULL) return script_raise(lua, refused);
    lua_pushvalue(lua, registration.callback);
    add_function(lua, library, &registration);
    return 0;
}

/* -- loading -- */

void library_watch(lua_State *lua) {
    const struct interpreter *interpreter = interpreter_of(lua);
    if (interpreter->watched_ms < interpreter->load_deadline_ms) return;
    script_fail_on(lua);
    script_raise(lua, "ERR FUNCTION LOAD timeout");
}

/* Runs the source's body. It sees only what it needs to register its functions. */
static bool run_source(struct library *library, uint64_t limit_ms, struct buffer *error) {
    struct interpreter *interpreter = &library->shared->interpreter;
    lua_State *lua = interpreter->lua;
    // Starts at the end of the first line, so that line numbers stay correct.
    struct bytes body = bytes_from(library->source, first_line(library->source).len);
    if (interpreter_load(interpreter, body, SOURCE_NAME) != 0) {
        buffer_append_text(error, "Error compiling function: ");
        buffer_append_text(error, lua_tostring(lua, -1));
        lua_settop(lua, 0);
        return false;
    }
    lua_newtable(lua);
    script_register(lua, &names_key);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, library->shared->loading_globals);
    sandbox_show(lua);
    interpreter->loading = library;
    uint64_t now_ms = clock_monotonic_ms();
    interpreter->load_deadline_ms = now_ms + limit_ms;
    script_begin_watch(lua, now_ms);
    bool is_fine = interpreter_call(interpreter, 0, 0, 0) == 0;
    script_end_watch(lua);
    interpreter->loading = NULL;
    if (!is_fine) {
        buffer_append_text(error, "Error registering functions: ");
        script_describe_error(lua, error);
    }
    if (is_fine && library->count == 0) {
        buffer_append_text(error, "No functions registered");
        is_fine = false;
    }
    lua_settop(lua, 0);
    sandbox_show_globals(lua);
    return is_fine;
}

/* NULL, or the reason why there is no room for the source. */
static const char *refuse_source(const struct scripts *scripts, struct bytes source) {
    uint64_t limit = scripted_limit(&scripts->options->load_limit, script_must_finish());
    uint64_t used = atomic_load(&scripts->library_memory) + atomic_load(&scripts->library_bytes);
    if (limit != 0 && used + source.len > limit)
        return "The libraries of functions take more than 'script-load-limit'. FUNCTION DELETE "
               "frees some.";
    return scripts_may_keep(scripts, source.len) ? NULL : SCRIPTS_FULL_TEXT;
}

static bool has_room(struct library_interpreter *shared, struct bytes source,
                     struct buffer *error) {
    if (refuse_source(shared->interpreter.scripts, source) == NULL) return true;
    library_interpreter_collect(shared, true);
    const char *reason = refuse_source(shared->interpreter.scripts, source);
    if (reason != NULL) buffer_append_text(error, reason);
    return reason == NULL;
}

struct library *library_create(struct library_interpreter *shared, char *name, struct bytes source,
                               uint64_t limit_ms, struct buffer *error) {
    if (limit_ms != ACCEPTED_LIMIT_MS && !has_room(shared, source, error)) {
        mem_free(name);
        return NULL;
    }
    struct library *library = ledger_alloc_zero(LEDGER_SCRIPTS, sizeof(*library));
    library->name = name;
    library->source = copy_bytes(source);
    library->shared = shared;
    shared->library_count++;
    json_reset(&library->json);
    library_enter(library);
    shared->interpreter.has_no_limit = limit_ms == ACCEPTED_LIMIT_MS;
    bool is_fine = run_source(library, limit_ms, error);
    shared->interpreter.has_no_limit = false;
    library_leave(library);
    interpreter_settle(&shared->interpreter);
    interpreter_show_memory(&shared->interpreter);
    if (is_fine) return library;
    library_destroy(library);
    return NULL;
}

void library_destroy(struct library *library) {
    if (library == NULL || atomic_fetch_sub(&library->further_sets, 1) > 0) return;
    struct library_interpreter *shared = library->shared;
    for (uint32_t i = 0; i < library->count; i++) {
        luaL_unref(shared->interpreter.lua, LUA_REGISTRYINDEX, library->functions[i]->reference);
        ledger_free(LEDGER_SCRIPTS, library->functions[i]->name);
        ledger_free(LEDGER_SCRIPTS, (void *)(uintptr_t)library->functions[i]->description.data);
        ledger_free(LEDGER_SCRIPTS, library->functions[i]);
    }
    ledger_free(LEDGER_SCRIPTS, library->functions);
    mem_free(library->name);
    ledger_free(LEDGER_SCRIPTS, (void *)(uintptr_t)library->source.data);
    ledger_free(LEDGER_SCRIPTS, library);
    shared->library_count--;
    shared->has_garbage = true;
    library_interpreter_free_unused(shared);
}
