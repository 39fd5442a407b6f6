/* Lists the options that a node's restart has changed, such as values of CONFIG SET that are in no file.
 * A new configuration is a reason for a restart, so this is information, not an error. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Replaces `out` with a line `name:value` for each option. If CONFIG GET fails, it warns and leaves `out`
 * empty. */
void restart_read_options(struct executor *executor, const struct cluster_node *node,
                          struct buffer *out);

/* Prints each option whose value differs from that in `before`, without the values of secrets. Options
 * that only one of the two processes has are left out. */
void restart_list_changed_options(struct executor *executor, const struct cluster_node *node,
                                  struct bytes before);
