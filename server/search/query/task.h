/* A shard's side of a query: the service that the fan-out calls. Its state is the struct search. */
#pragma once

#include "server/fanout/fanout.h"
#include "server/index/schema/schema.h"

extern const struct fanout_service search_service;

/* Whether the task's user may read every key that the index covers. */
bool search_task_may_read(const struct fanout_task *task, const struct schema *schema);
