/* Collects what plan/rollout_check.h needs from the new configuration and the running nodes. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Checks the change that the options describe. The addresses are those of the nodes that stay.
 * `out_removes_members` is also set when the change is refused. Only nodes that have yet to form a
 * cluster are changed: see bootstrap_size.h. */
MUST_USE bool executor_preflight(struct executor *executor, const struct address *addresses,
                                 size_t count, bool *out_removes_members);
