/* Keeps a rolling restart from dropping ACL users, or changes of users, that are in no file.
 *
 * Each function reports why it returns false. Users that --cluster-changed-users names may differ. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/plan.h"
#include "tools/cluster/plan/user_list.h"

/* Before the first step: false when a node of the plan shows that its restart would drop users. The
 * user's command may still write them to the node's files, so a forced run only warns. */
MUST_USE bool restart_expect_saved_users(struct executor *executor, const struct plan *plan);

/* Before a failover: false when a user of the primary could not log in at its successor. */
MUST_USE bool restart_expect_users_at_successor(struct executor *executor, const struct step *step);

/* Replaces `out` with the node's users. It is empty if the node has no ACL command, or if the run is
 * forced and may not list the users. */
MUST_USE bool restart_read_users(struct executor *executor, const struct cluster_node *node,
                                 struct user_list *out);

/* After a restart: false when the node has lost or changed one of the users that it had `before`. */
MUST_USE bool restart_expect_same_users(struct executor *executor, const struct cluster_node *node,
                                        const struct user_list *before);
