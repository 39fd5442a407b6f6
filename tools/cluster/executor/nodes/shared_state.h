/* Where nodes differ from the users, libraries and options that their cluster shares. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Asks the nodes with cluster-shared-state, and warns of each difference. Also compares the memory
 * budgets of all nodes. Needs the nodes' facts. */
void executor_show_differences(struct executor *executor);

/* Warns of one difference. `text` continues a sentence about the node. */
void executor_show_difference(struct executor *executor, const struct cluster_node *node,
                              struct bytes text);
