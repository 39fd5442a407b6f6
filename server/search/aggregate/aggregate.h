/* FT.AGGREGATE, FT.CURSOR and FT.HYBRID (docs/reference/aggregation.md). These files connect the library
 * index/aggregate with documents, other nodes and clients. */
#pragma once

#include "server/command/command.h"
#include "server/search/aggregate/cursors.h"
#include "server/search/request.h"

extern const struct command aggregate_commands[];

/* For FT.PROFILE. */
extern const struct search_command aggregate_command;
extern const struct search_command hybrid_command;
