/* Decides from its byte code whether a script can only touch the keys that it declares (adr/0097).
 *
 * The answer "yes" is a proof, and holds for all arguments. Whatever the analysis can't follow
 * gives "no", which only costs parallelism.
 */
#pragma once

#include <lua.h>

#include "server/command/command.h"

struct key_analysis {
    /* Each call names its command literally, and that needs nothing but the slots of its keys. */
    bool has_known_commands;
    /* In addition each key is an element of KEYS, if the script gets at least min_key_count. */
    bool keeps_to_keys;
    bool selects; /* It calls SELECT, after which the same names may have other slots. */
    uint32_t min_key_count;
    const char *obstacle; /* Without keeps_to_keys: the first reason, a literal, */
    uint32_t line;        /* and its line. */
};

/* Analyses the compiled script on top of the stack, which stays there. Takes some microseconds for
 * a usual script, and gives up after some ten milliseconds. */
struct key_analysis script_analyse(lua_State *lua, size_t text_len,
                                   const struct command_table *commands);
