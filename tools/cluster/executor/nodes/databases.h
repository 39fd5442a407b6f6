/* What the tool must know of unsharded databases, and of clients that need one. */
#pragma once

#include "server/base/unsharded.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/query.h"

/* Reads the node's cluster-unsharded-databases. The list is empty for a server that is not in cluster
 * mode, or lacks the option. */
MUST_USE enum query_status query_unsharded(struct client *client, struct unsharded *out,
                                           struct buffer *why);
/* The same for the loaded cluster, from its first reachable node. Reports a failure. */
MUST_USE bool executor_read_unsharded(struct executor *executor, struct unsharded *out);

/* Warns if clients use keys of different slots together, which a new shard or a move may part. */
void executor_warn_of_cross_slot_commands(struct executor *executor);
