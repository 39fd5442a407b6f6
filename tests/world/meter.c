/* Makes computation cost virtual time. A program is compiled with -fsanitize-coverage=trace-pc and
 * linked with this file; its source does not change. Outside a simulation it runs as usual. */
#include <stddef.h>
#include <stdint.h>

/* Defined by the preloaded library; other threads may run in both. The first charges the basic blocks
 * that it has granted before, and returns the number of blocks until the next call. */
extern int32_t world_compute(void) __attribute__((weak));
extern void world_interpret(int instructions) __attribute__((weak));

/* The compiler chooses this name, and inserts a call into each basic block. */
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
__attribute__((visibility("hidden"))) void __sanitizer_cov_trace_pc(void);

/* In a simulation only one thread runs at a time. Elsewhere the value does not matter. */
static int32_t blocks_left;

void __sanitizer_cov_trace_pc(void) {
    if (--blocks_left > 0) return;
    blocks_left = world_compute != NULL ? world_compute() : INT32_MAX;
}

/* Lua is not compiled with the program. Its instructions are counted by the hook that the server sets,
 * if the linker is given --wrap=lua_sethook. The references are weak for programs without Lua. */

enum { LUA_COUNT_EVENT = 3 };

/* The first member of a lua_Debug is its event. */
typedef void lua_hook(void *lua, int *event);

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern int lua_gethookcount(void *lua) __attribute__((weak));
extern int __real_lua_sethook(void *lua, lua_hook *hook, int mask, int count) __attribute__((weak));
int __wrap_lua_sethook(void *lua, lua_hook *hook, int mask, int count);

static lua_hook *_Atomic server_hook;

static void count_instructions(void *lua, int *event) {
    if (*event == LUA_COUNT_EVENT && world_interpret != NULL)
        world_interpret(lua_gethookcount(lua));
    server_hook(lua, event);
}

int __wrap_lua_sethook(void *lua, lua_hook *hook, int mask, int count) {
    if (hook != NULL) server_hook = hook;
    return __real_lua_sethook(lua, hook != NULL ? count_instructions : NULL, mask, count);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
