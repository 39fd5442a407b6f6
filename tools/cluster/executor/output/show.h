/* Prints the loaded nodes and what is wrong with them. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/findings.h"
#include "tools/cluster/plan/log_summary.h"

/* Prints the keys, slots and replicas of each primary, or for programs a "node" for each node.
 * Loads the `facts`; false when a primary replied with an error. */
MUST_USE bool executor_show_nodes(struct executor *executor);

/* Writes the object "node" with all that is loaded about one; nothing without --json. */
void executor_write_member(struct executor *executor, const struct cluster_node *node);

/* Checks the loaded cluster and prints the findings: as text, or as a "problem" for each. True when
 * there are none. */
MUST_USE bool executor_check(struct executor *executor);

/* The same, and hands out the findings; the caller deinits them. */
MUST_USE bool executor_check_into(struct executor *executor, struct findings *out);

/* Searches the loaded cluster with the options of the command line. The caller deinits the
 * findings. */
void executor_find(struct executor *executor, struct findings *out);

/* For programs: a "problem" for each finding, and the "result" with the summary. `log` may be
 * NULL. */
void executor_write_finding(struct executor *executor, const struct finding *finding);
void executor_write_findings(struct executor *executor, const struct findings *findings);
void executor_write_summary(struct executor *executor, const struct findings *findings,
                            const struct log_summary *log, int status);
