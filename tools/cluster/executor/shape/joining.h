/* Changes the place of a node in the cluster, and waits until the others know. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Loads all views repeatedly until all nodes agree and know each other. A node that misses another
 * one for some seconds is told to meet it. */
MUST_USE bool executor_wait_for_join(struct executor *executor);

/* True when all nodes that answer say that the cluster is up. Otherwise `why` has the reason, unless
 * it is NULL. */
MUST_USE bool executor_is_up(struct executor *executor, struct buffer *why);

/* Waits some seconds, silently, until all reachable nodes have the same slot map and say that the
 * cluster is up, so that a next command finds it so. Not an error if it takes longer. */
void executor_settle(struct executor *executor);

/* Makes the member meet the other one, or replicate a primary. A member that does not know
 * the primary yet is asked again for some seconds. */
MUST_USE bool executor_meet(struct executor *executor, struct member *member, struct member *other);
MUST_USE bool executor_replicate(struct executor *executor, struct member *member,
                                 const char *primary_id);
