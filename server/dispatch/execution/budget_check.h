/* Refuses commands that would add data to the keys of an exceeded memory budget (keyspace/budgets.h).
 *
 * The commands are those that maxmemory refuses, and so are the moments: a command when it is admitted or
 * queued, a transaction at EXEC, and a script at its first write.
 */
#pragma once

#include "server/keyspace/budget_list.h"

struct command_context;
struct dispatcher;

enum { BUDGET_ERROR_SIZE = BUDGET_GLOB_MAX + 128 };

/* Call it after budgets_configure_take. Everything is parked. */
void dispatcher_follow_budgets(struct dispatcher *dispatcher);

/* For a request that maxmemory would refuse. True, with the error in `text`, if a budget refuses it. If false,
 * keyspace_settle must follow, also if the command does not run. */
bool budget_refuses_request(const struct command_context *context, char text[BUDGET_ERROR_SIZE]);

/* A script that has written is finished, so it could exceed a budget again and again by writing another key
 * first. A budget therefore remembers such a script, and refuses the first write of its later runs.
 * The same applies to a script whose earlier writes have changed nothing, such as DEL of a missing key. */
struct script_budgets {
    uint64_t
        exceeded; /* A bit for each budget that was exceeded when the script began to add data. */
    bool has_changed; /* A command of the script has changed data. */
};

/* The same for a command of the script that `outer` runs. */
bool budget_refuses_call(struct script_budgets *script, const struct command_context *outer,
                         const struct command_context *call, char text[BUDGET_ERROR_SIZE]);
