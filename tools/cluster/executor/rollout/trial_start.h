/* Tries a configuration on a real server, since many mistakes show only at the start. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/rollout/config_lines.h"

/* Starts the dunlin-server in PATH with the file, in an empty temporary folder and without seeds,
 * logs in as a replica would, and ends it. The server listens on the file's ports meanwhile.
 * Appends its options as query_options does. */
MUST_USE bool executor_try_config(struct executor *executor, const char *path,
                                  const struct config_lines *lines, struct buffer *out_options);
