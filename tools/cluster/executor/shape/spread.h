/* Moves replicas between primaries: rebalance --cluster-spread-replicas. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Plans which replicas change their primary (spread_plan.h), and reports those that can't because
 * they are out of sync. */
MUST_USE bool executor_plan_spread(struct executor *executor, struct plan *plan);

/* Plans it for the cluster as it is now, and does it. Each replica has --cluster-wait to get in
 * sync. Returns the exit status. */
MUST_USE int executor_spread_replicas(struct executor *executor);
