/* The commands about connections: handlers (connection_commands.c, client_commands.c) for the rows
 * in connection_rows.c.
 */
#pragma once

#include "server/base/version.h"
#include "server/dispatch/context.h"

void connection_ping(struct command_context *context);
void connection_echo(struct command_context *context);
void connection_select(struct command_context *context);
void connection_quit(struct command_context *context);
void connection_monitor(struct command_context *context);
void connection_reset(struct command_context *context);
void connection_hello(struct command_context *context);
void connection_auth(struct command_context *context);

void client_getname(struct command_context *context);
void client_setname(struct command_context *context);
void client_setinfo(struct command_context *context);
void client_id(struct command_context *context);
void client_info(struct command_context *context);
void client_list(struct command_context *context);
void client_kill_command(struct command_context *context);
void client_capa(struct command_context *context);
void client_import_source(struct command_context *context);
void client_durability(struct command_context *context);
void client_no_evict(struct command_context *context);
void client_maint_notifications(struct command_context *context);
void client_no_touch(struct command_context *context);
void client_reply(struct command_context *context);
void client_pause(struct command_context *context);
void client_unpause(struct command_context *context);
void client_unblock(struct command_context *context);
void client_tracking(struct command_context *context);
void client_caching(struct command_context *context);
void client_getredir(struct command_context *context);
void client_trackinginfo(struct command_context *context);
void client_help(struct command_context *context);

/* Sets the session's name; false, after an error was answered, if it contains characters that would
 * break the format of CLIENT LIST. */
bool session_set_name(struct command_context *context, struct bytes name);
