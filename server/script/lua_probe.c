/* Run by meson.build. Fails if Lua lacks the fix of CVE-2014-5461, as the release 5.1.5 does: a vararg
 * function with many parameters then writes beyond its stack. Each block has a margin that shows this. */
#include <lauxlib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MARGIN = 16384, PATTERN = 0xa5, PARAMETERS = 190 };

static void *allocate(void *has_overflowed, void *block, size_t old_size, size_t size) {
    for (size_t i = 0; block != NULL && i < MARGIN; i++)
        *(int *)has_overflowed |= ((unsigned char *)block)[old_size + i] != PATTERN;
    if (size == 0) {
        free(block);
        return NULL;
    }
    unsigned char *resized = realloc(block, size + MARGIN);
    if (resized != NULL) memset(resized + size, PATTERN, MARGIN);
    return resized;
}

int main(void) {
    char script[2048] = "local function f(";
    size_t len = strlen(script);
    for (int i = 0; i < PARAMETERS; i++)
        len += (size_t)snprintf(script + len, sizeof(script) - len, "p%d,", i);
    snprintf(script + len, sizeof(script) - len, "...) return ... end f()");
    int has_overflowed = 0;
    lua_State *lua = lua_newstate(allocate, &has_overflowed);
    int has_failed = luaL_dostring(lua, script);
    lua_close(lua);
    return LUA_VERSION_NUM != 501 || has_failed || has_overflowed;
}
