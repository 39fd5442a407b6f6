/* Time series, with the commands and files of Redis 8 (adr/0204, adr/0205).
 *
 *     core/       a series, its rules, and Redis's format; without IO or a keyspace
 *     query/      parsing, scanning, reducing and merging, and the label index; the same
 *     commands/   the handlers, and the service for the fan-out
 */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_TIMESERIES RECORD_CODE(14)

extern const struct data_type timeseries_type;
extern const struct command timeseries_commands[];
extern const struct module timeseries_module; /* It follows fanout_module. */
