/* The memory budgets of a cluster's nodes. A server without MEMORY BUDGETS has none. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/usage/budget_view.h"

/* Fills the empty view from the primaries. Returns whether any of them has listed its budgets. */
bool executor_load_budgets(const struct executor *executor, struct budget_view *view);

/* Warns of each node whose budgets differ from those of most nodes. Needs the nodes' facts. */
void executor_compare_budgets(struct executor *executor);
