/* Shows plans, asks about them, runs them. */
#pragma once

#include "tools/cluster/executor/executor.h"

enum proposal {
    PROPOSAL_RUN,     /* Go ahead. */
    PROPOSAL_SHOWN,   /* It was --plan: done, change nothing. */
    PROPOSAL_REFUSED, /* The user said no, or a node has no room for its slots. */
};

/* Shows a plan as --plan and --json want it and asks `question`, if there is one (NULL: none). */
MUST_USE enum proposal executor_propose(struct executor *executor, const struct plan *plan,
                                        const char *question);

/* The exit status after PROPOSAL_SHOWN. */
int executor_plan_status(const struct plan *plan);

/* Runs the steps in order and prints their intros. Neighbouring steps that move slots run in
 * parallel. Stops after the first error, which was reported, and between two steps when the user
 * interrupts. */
MUST_USE bool executor_run_plan(struct executor *executor, const struct plan *plan);
