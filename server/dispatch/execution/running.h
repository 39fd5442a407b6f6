/* Which command the calling thread runs, for code that can't get it as an argument: the crash
 * report, metrics, and the limits of the cluster's links. */
#pragma once

#include "server/dispatch/context.h"

/* NULL between commands. Safe in a signal handler on the thread itself. */
const struct command_context *running_command(void);

/* Unix time: that of the transaction or script which the thread runs, or else the present. */
uint64_t running_time_us(void);

/* Notes that the handler of `context` is being called (NULL: it has returned), and returns the
 * previous value, because EXEC runs commands within a command. A store and a load. */
const struct command_context *running_exchange(const struct command_context *context);
