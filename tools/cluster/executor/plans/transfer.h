/* Moves slots by a plan that survives an interruption: reshard, rebalance. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Writes the plan where --cluster-plan-out wants it. */
MUST_USE bool executor_write_plan(struct executor *executor, const struct plan *plan);

/* Runs a plan that moves slots, with progress, and remembers it until it is complete. */
MUST_USE bool executor_transfer(struct executor *executor, const char *title,
                                const struct plan *plan);

/* Does so with the plan that --cluster-apply names or --cluster-resume finds. Returns the exit
 * status. */
bool executor_has_saved_plan(const struct executor *executor);
MUST_USE int executor_transfer_saved(struct executor *executor, const char *title);
