/* Checks that the keys of a plan's slots fit into the nodes that get them, before any slot moves. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* False if a node has no room, which is reported. Nodes that tell no limit pass. */
MUST_USE bool executor_expect_room(struct executor *executor, const struct plan *plan);
