/* Runs a write that has happened in another cluster, as a part of the running command. */
#pragma once

#include "server/dispatch/context.h"
#include "server/dispatch/dispatch.h"

/* The request runs like a command of a primary's stream, but is journaled. `session` is of the kind
 * SESSION_IMPORTER, and gets the reply. `outer` has stopped the world. */
void dispatch_run_foreign(const struct command_context *outer, struct session *session,
                          const struct command_request *request);
