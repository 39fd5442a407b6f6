/* The modules of Redis whose types are built in. Clients look for them before they use the commands. */
#pragma once

#include "server/dispatch/context.h"

struct command_modules;
struct data_type;

/* The first type of the index-th module, or NULL after the last. A sentinel has none. */
const struct data_type *built_in_module_at(const struct command_modules *modules, unsigned index);

/* The list as MODULE LIST has it. */
void built_in_modules_reply(struct command_context *context);
