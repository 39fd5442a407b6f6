/* Read-only tables, which Lua 5.1 lacks (adr/0122).
 *
 * Every write of a script or of the C API asks luaH_set or luaH_setnum for its place in the table.
 * The linker sends those calls here, as it does for lua_strings.c. */
#include "server/base/check.h"
#include "server/script/script_internal.h"

_Static_assert(LUA_VERSION_NUM == 501, "the structure in this file is that of Lua 5.1");

enum { READ_ONLY = 1 << 7 }; /* The collector uses the other bits of `color`, and keeps this one. */

struct table_header {
    void *next;
    uint8_t type;
    uint8_t color;
};

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names are given.
_Noreturn void luaG_runerror(lua_State *lua, const char *format, ...);
void *__real_luaH_set(lua_State *lua, struct table_header *table, const void *key);
void *__wrap_luaH_set(lua_State *lua, struct table_header *table, const void *key);
void *__real_luaH_setnum(lua_State *lua, struct table_header *table, int key);
void *__wrap_luaH_setnum(lua_State *lua, struct table_header *table, int key);
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

static struct table_header *table_at(lua_State *lua, int index) {
    struct table_header *table = (void *)lua_topointer(lua, index);
    ASSERT(table->type == LUA_TTABLE);
    return table;
}

static void require_writable(lua_State *lua, const struct table_header *table) {
    if (UNLIKELY((table->color & READ_ONLY) != 0))
        luaG_runerror(lua, "Attempt to modify a readonly table");
}

__attribute__((used)) void *__wrap_luaH_set(lua_State *lua, struct table_header *table,
                                            const void *key) {
    require_writable(lua, table);
    return __real_luaH_set(lua, table, key);
}

__attribute__((used)) void *__wrap_luaH_setnum(lua_State *lua, struct table_header *table,
                                               int key) {
    require_writable(lua, table);
    return __real_luaH_setnum(lua, table, key);
}

void lua_tables_require_writable(lua_State *lua, int index) {
    require_writable(lua, table_at(lua, index));
}

void lua_tables_protect(lua_State *lua, int index) {
    table_at(lua, index)->color |= READ_ONLY;
}

void lua_tables_set_protected(lua_State *lua, int index) {
    struct table_header *table = table_at(lua, index);
    table->color &= (uint8_t)~READ_ONLY;
    lua_rawset(lua, index);
    table->color |= READ_ONLY;
}

static int write_by_name(lua_State *lua) {
    lua_setfield(lua, 1, "name");
    return 0;
}

static int write_by_number(lua_State *lua) {
    lua_rawseti(lua, 1, 1);
    return 0;
}

static void check_refused(lua_State *lua, lua_CFunction write) {
    lua_pushcfunction(lua, write);
    lua_newtable(lua);
    lua_tables_protect(lua, -1);
    lua_gc(lua, LUA_GCCOLLECT, 0);
    lua_pushboolean(lua, 1);
    int status = lua_pcall(lua, 2, 0, 0);
    ASSERT(status == LUA_ERRRUN);
    lua_pop(lua, 1);
}

void lua_tables_check(lua_State *lua) {
    check_refused(lua, write_by_name);
    check_refused(lua, write_by_number);
}
