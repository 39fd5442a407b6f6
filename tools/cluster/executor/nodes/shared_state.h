/* Where nodes differ from the users, libraries and options that their cluster shares. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Asks the nodes with cluster-shared-state, and warns of each difference. Needs the nodes' facts. */
void executor_show_differences(struct executor *executor);
