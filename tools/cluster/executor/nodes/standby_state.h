/* Whether the loaded cluster is a standby, for check and info. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Prints the role, the lag, and what keeps it from following; nothing for a cluster that takes
 * writes. Needs the nodes' facts. */
void executor_show_standby(struct executor *executor);
