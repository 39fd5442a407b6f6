/* The steps of a plan that repair slots (tools/cluster/plan/plan.h). Each returns false after an
 * error, which has been reported. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* The steps that repairs need (plan.h); false when one failed, which has been told. */
MUST_USE bool executor_take_slots(struct executor *executor, const struct step *step);
MUST_USE bool executor_import_slots(struct executor *executor, const struct step *step);
MUST_USE bool executor_give_up_slots(struct executor *executor, const struct step *step);
MUST_USE bool executor_gather_keys(struct executor *executor, const struct step *step);
MUST_USE bool executor_save_keys(struct executor *executor, const struct step *step);

/* Waits some seconds until the node serves requests. Until it sees that all slots have an owner, it
 * refuses those about keys, too. */
void executor_wait_until_up(struct executor *executor, struct member *member);
