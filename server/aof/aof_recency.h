/* What the start and the stop of a server tell the append-only file about the dump (aof_recency.c). */
#pragma once

#include "server/lifecycle/core/startup.h"

struct aof;

/* After the load, before the first save: `log` are the facts that the start has read, and `choice` says
 * what it has loaded. From here on the marks follow the saves, also with appendonly no. */
void aof_recency_start(struct aof *aof, const struct startup_log *log,
                       const struct startup_choice *choice);
