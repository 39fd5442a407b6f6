/* Asks primaries how much each of their slots holds, and how busy it is. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/plan.h"
#include "tools/cluster/plan/slot_stats.h"

/* Adds how much each slot of a primary holds and how busy it is; of an older node only its keys can
 * be had. */
MUST_USE bool executor_add_slot_stats(struct executor *executor, const struct member *member,
                                      struct slot_stats *stats);

/* Does so for all primaries that are loaded. */
MUST_USE bool executor_load_slot_stats(struct executor *executor, struct slot_stats *stats);

/* Fills in the keys and bytes of the steps that move slots, as far as their nodes tell them. */
void executor_measure_steps(struct executor *executor, struct step *steps, size_t count);
