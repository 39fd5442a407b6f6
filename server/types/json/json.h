/* JSON documents, with the commands of Redis 8.8. See json_value.h for the structure, and adr/0154. */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_JSON RECORD_CODE(8)

extern const struct data_type json_type;
extern const struct command json_commands[];
