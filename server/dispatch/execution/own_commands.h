/* Commands that the server runs for itself, with all permissions. The encoded reply is appended to
 * `reply`. */
#pragma once

#include "server/dispatch/context.h"

/* As dispatch_run, in a session of its own. */
void dispatch_run_own(struct dispatch_worker *worker, const struct bytes *argv, uint32_t argc,
                      struct buffer *reply);
