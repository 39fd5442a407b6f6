/* One number for each slot: what `rebalance --by` evens out, and what the heat map shows. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/query.h"

#define SLOT_MEASURES "slots, keys, bytes or ops (traffic), or memory"

/* Whether the word is "keys", "memory", "bytes" or "ops". */
bool slot_loads_is_measure(const char *word);

/* Reads such a measure from all primaries, and returns its unit in words. NULL after an error, which
 * was reported. "ops" is the time of commands if all primaries count that, and else their number. */
MUST_USE const char *executor_read_loads(struct executor *executor, const char *measure,
                                         uint64_t out[CLUSTER_SLOTS]);

/* The same for memory. Reports nothing. QUERY_ABSENT: a primary is of a kind that does not measure
 * it. */
MUST_USE enum query_status executor_try_read_memory(struct executor *executor,
                                                    uint64_t out[CLUSTER_SLOTS],
                                                    struct buffer *why);
