/* The interpreter that the libraries of a set share. The sandbox keeps them apart. */
#include "server/base/ledger.h"
#include "server/script/script_internal.h"

enum { SMALL_LIBRARY_BYTES = 64 * 1024 };

struct library_interpreter *library_interpreter_create(struct scripts *scripts) {
    struct library_interpreter *shared = ledger_alloc_zero(LEDGER_SCRIPTS, sizeof(*shared));
    interpreter_open(&shared->interpreter, scripts, &scripts->library_memory);
    redis_library_open(shared->interpreter.lua, true);
    sandbox_proxy_globals(shared->interpreter.lua);
    redis_library_push_loading(shared->interpreter.lua);
    shared->loading_globals = luaL_ref(shared->interpreter.lua, LUA_REGISTRYINDEX);
    shared->has_set = true;
    return shared;
}

void library_interpreter_free_unused(struct library_interpreter *shared) {
    if (shared->has_set || shared->library_count > 0) return;
    interpreter_close(&shared->interpreter);
    ledger_free(LEDGER_SCRIPTS, shared);
}

void library_interpreter_collect(struct library_interpreter *shared, bool is_needed) {
    if (shared == NULL || !shared->has_garbage) return;
    uint64_t small = (uint64_t)(shared->library_count + 2) * SMALL_LIBRARY_BYTES;
    if (!is_needed && shared->interpreter.used < small) return;
    shared->has_garbage = false;
    interpreter_collect(&shared->interpreter);
}

void library_enter(struct library *library) {
    struct interpreter *interpreter = &library->shared->interpreter;
    // Lua does not tell whose memory it is, so each other library may have up to its own limit.
    uint64_t others = library->shared->library_count - 1;
    uint64_t limit = interpreter->scripts->options->memory_limit.bytes;
    bool is_within = others > 0 && interpreter->used / others < limit;
    interpreter->kept_bytes = is_within ? interpreter->used : others * limit;
    interpreter->json = library->json;
}

void library_leave(struct library *library) {
    library->json = library->shared->interpreter.json;
}
