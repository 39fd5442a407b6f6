/* Changes `cluster-bootstrap-expect` on nodes that still wait to form their cluster, such as one
 * too large for its machines. A new shape restarts no node, so they would keep the old number. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/rollout_check.h"

/* Removes the nodes that leave, and lets the others expect `count` nodes. */
MUST_USE bool executor_resize_bootstrap(struct executor *executor, const struct rollout *rollout,
                                        size_t count);
