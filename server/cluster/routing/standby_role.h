/* Follows the cluster's standby epoch (docs/internals/spec/standby.md). Everything is parked. */
#pragma once

#include "server/dispatch/dispatch.h"

/* After the routes: refuses or allows writes, and drops the positions of slots that are not all here. */
void standby_role_follow(struct cluster *cluster, struct dispatch_worker *worker, uint64_t epoch);
