/* The debugger for scripts: SCRIPT DEBUG (adr/0048).
 *
 * After SCRIPT DEBUG YES or SYNC, the client's next EVAL is a session: the script stops before its
 * first line, and the connection carries the debugger's commands until it ends. With YES the
 * session has a copy of the process, and its changes are lost with it; with SYNC it runs here, and
 * others are told that a script is running.
 */
#pragma once

#include "server/script/script_internal.h"

struct debugger;

/* A copy of the process that is busy for so long without asking its client is ended. */
enum { DEBUGGER_COPY_STUCK_S = 300 };

/* -- debugger_session.c -- */

/* EVAL of a client that debugs. */
void debugger_eval(struct command_context *context);
/* Collects the copies that have ended, or ends all. */
void debugger_reap_copies(struct debugger_copies *copies);
void debugger_end_copies(struct debugger_copies *copies);

/* -- debugger.c: one session -- */

struct debugger *debugger_create(struct command_context *context, bool is_copy);
/* The script is about to run. */
void debugger_begin(struct debugger *debugger, struct script_run *run);
/* Tells the client that the session is over, and frees it. The reply of EVAL comes next. */
void debugger_finish(struct debugger *debugger);

/* What the interpreter calls meanwhile. All but the first two may raise errors of Lua. */

void debugger_show_call(struct debugger *debugger, const struct bytes *argv, uint32_t argc);
/* `refused`: an error text, or NULL; then `encoded` is the reply. */
void debugger_show_reply(struct debugger *debugger, const char *refused, struct bytes encoded);
void debugger_on_line(lua_State *lua, lua_Debug *place);
/* Stops a script that has run for long. False: nobody debugs any more, so it is a script like
 * others. */
bool debugger_watch(struct debugger *debugger, lua_State *lua, uint64_t now_ms);
/* redis.breakpoint() and redis.debug(...) */
bool debugger_break(struct debugger *debugger);
void debugger_show_values(struct debugger *debugger, lua_State *lua);
