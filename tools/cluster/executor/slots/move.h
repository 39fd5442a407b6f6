/* Moves slots with their keys, several pairs of nodes at a time. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/slots/slot_mover.h"

/* Sets up a mover between two members, except for its connections. */
void executor_prepare_mover(struct executor *executor, const struct cluster_node *source,
                            const struct cluster_node *target, struct slot_mover *out);

/* Runs steps that are all STEP_MOVE_SLOTS, several pairs of nodes at a time, and prints as if they
 * ran one after another. False when a slot could not be moved, or the user interrupts; running
 * moves are finished first. */
MUST_USE bool executor_move_slots(struct executor *executor, const struct step *steps,
                                  size_t count);
