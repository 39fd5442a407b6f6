/* Count-min sketches (Cormode and Muthukrishnan, 2005): how often each item was seen, never too low.
 * Hashes and files are those of Redis 8 (docs/internals/spec/sketches.md). */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_CMS RECORD_CODE(11)

extern const struct data_type cms_type;
extern const struct command cms_commands[];
