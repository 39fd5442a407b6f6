/* Suggestion dictionaries: texts with scores, which FT.SUGGET finds by a prefix. They are keys of their
 * own, and have nothing to do with search indexes (docs/internals/spec/index-formats.md). */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_SUGGESTIONS RECORD_CODE(15)

extern const struct data_type suggestions_type;
extern const struct command suggestions_commands[];
