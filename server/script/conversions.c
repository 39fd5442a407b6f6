/* tonumber, tostring and string.format for their usual arguments, without strtod and sprintf.
 * Everything else goes to Lua's own function, which is the upvalue. */
#include <math.h>
#include <string.h>

#include "server/base/number.h"
#include "server/script/script_internal.h"

enum { FORMATTED_MAX = 512 };

static int call_original(lua_State *lua) {
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

/* `data` is NULL unless the value is a string. */
static struct bytes string_at(lua_State *lua, int index) {
    size_t len = 0;
    const char *text = lua_type(lua, index) == LUA_TSTRING ? lua_tolstring(lua, index, &len) : NULL;
    return bytes_of(text, len);
}

/* `data` is NULL unless the value is a number that "%d" and "%.14g" write alike. */
static struct bytes integer_at(lua_State *lua, int index, char digits[NUMBER_TEXT_MAX]) {
    double number = lua_type(lua, index) == LUA_TNUMBER ? lua_tonumber(lua, index) : NAN;
    bool is_integer = fabs(number) < 1e14 && number == (double)(int64_t)number;
    if (!is_integer || (number == 0 && signbit(number))) return bytes_of(NULL, 0);
    return bytes_of(digits, number_format_i64((int64_t)number, digits));
}

int conversion_tonumber(lua_State *lua) {
    struct bytes text = string_at(lua, 1);
    double number = 0;
    if (lua_gettop(lua) != 1 || text.data == NULL || !number_parse_double(text, &number))
        return call_original(lua);
    lua_pushnumber(lua, number);
    return 1;
}

int conversion_tostring(lua_State *lua) {
    if (lua_type(lua, 1) == LUA_TSTRING && lua_gettop(lua) == 1) return 1;
    char digits[NUMBER_TEXT_MAX];
    struct bytes text = integer_at(lua, 1, digits);
    if (text.data == NULL) return call_original(lua);
    lua_pushlstring(lua, (const char *)text.data, text.len);
    return 1;
}

/* The argument of a bare %d or %s; else `data` is NULL. Lua ends some strings at their first NUL. */
static struct bytes formatted_at(lua_State *lua, int index, uint8_t letter,
                                 char digits[NUMBER_TEXT_MAX]) {
    if (letter != 'd' && letter != 's') return bytes_of(NULL, 0);
    struct bytes text = string_at(lua, index);
    if (text.data == NULL) return integer_at(lua, index, digits);
    bool is_plain = letter == 's' && strnlen((const char *)text.data, FORMATTED_MAX) == text.len;
    return is_plain ? text : bytes_of(NULL, 0);
}

/* The argument of "%.2f" and the like. `spec` is at the dot. */
static struct bytes fixed_at(lua_State *lua, int index, const uint8_t *spec,
                             char digits[NUMBER_TEXT_MAX]) {
    double number = lua_type(lua, index) == LUA_TNUMBER ? lua_tonumber(lua, index) : NAN;
    bool is_usual = spec[1] >= '1' && spec[1] <= '9' && spec[2] == 'f' && fabs(number) < 1e9;
    if (!is_usual) return bytes_of(NULL, 0);
    return bytes_of(digits, number_format_fixed(number, spec[1] - '0', digits, NUMBER_TEXT_MAX));
}

int conversion_format(lua_State *lua) {
    char out[FORMATTED_MAX];
    size_t len = 0;
    int index = 1;
    struct bytes format = string_at(lua, index);
    if (format.len == 0) return sandbox_call_measured(lua);
    for (size_t i = 0; i < format.len; i++) {
        char digits[NUMBER_TEXT_MAX];
        struct bytes piece = bytes_of(format.data + i, 1);
        // A NUL follows the last byte of a string.
        if (format.data[i] == '%' && format.data[i + 1] == '.') {
            piece = fixed_at(lua, ++index, format.data + i + 1, digits);
            i += strlen(".2f");
        } else if (format.data[i] == '%') {
            piece = formatted_at(lua, ++index, format.data[++i], digits);
        }
        if (piece.data == NULL || piece.len > sizeof(out) - len) return sandbox_call_measured(lua);
        memcpy(out + len, piece.data, piece.len);
        len += piece.len;
    }
    lua_pushlstring(lua, out, len);
    return 1;
}
