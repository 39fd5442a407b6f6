/* Whether primaries serve and take writes, and whether they can hand their slots on. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* True when the node, in its own view, is a member of a cluster and has no slots. */
MUST_USE bool executor_is_slotless(const struct member *member);

/* True when a primary with slots refuses writes only until its replicas are in sync. */
MUST_USE bool executor_has_syncing_shard(const struct executor *executor);

/* Waits until that is over, for half a minute at most. Not an error if it takes longer. */
void executor_wait_for_writes(const struct executor *executor);

/* Waits while an outage is all that is wrong, as after a start or during an election: ten seconds at
 * most, or --cluster-wait if that is less. Needs the `facts`, and loads them and the nodes again
 * meanwhile. False only when a node replied with an error. */
MUST_USE bool executor_wait_out_outage(struct executor *executor);

/* False when the primary has restarted and waits for a replica with newer data. It answers as if
 * it had fewer keys than its shard, or none. */
MUST_USE bool executor_expect_current_data(struct executor *executor, const struct member *member);

/* Waits until the replicas of `target` are in sync. False when it still refuses writes that
 * `source` takes: the slots would become read-only. */
MUST_USE bool executor_expect_writable(struct executor *executor, const struct member *source,
                                       const struct member *target);
