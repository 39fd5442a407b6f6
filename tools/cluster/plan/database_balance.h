/* Unsharded databases in a rebalance by slots. Each has one slot, which counts for as many ordinary
 * slots as would hold its memory. Pure. */
#pragma once

#include "tools/cluster/plan/rebalance_plan.h"

/* Adds steps that move databases: away from nodes of weight 0, and apart where several share a node.
 * Then sets each share's weight to the number of ordinary slots that it should have. */
void database_balance_plan(const struct rebalance_request *request, struct rebalance_plan *plan);

/* The node's slots without those of unsharded databases. */
struct slot_set database_balance_ordinary_slots(const struct rebalance_request *request,
                                                const struct cluster_node *node);
