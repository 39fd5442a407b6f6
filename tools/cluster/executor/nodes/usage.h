/* Asks the nodes who uses their memory and time, and merges the answers. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/usage/usage_view.h"

/* Reads --by. False: the word is wrong, which was reported. */
MUST_USE bool executor_usage_by(struct executor *executor, enum usage_by *out);

/* Fills the empty view, whose `by` is set: from the primaries, or for users from all nodes. Each node
 * that can't answer is counted in the view, and gets a line in `errors`. */
void executor_load_usage(const struct executor *executor, struct usage_view *view,
                         struct buffer *errors);

/* Prints the errors, and the view unless no node has answered: as a table, or as a JSON object. */
void executor_show_usage(struct executor *executor, const struct usage_view *view,
                         struct bytes errors);
