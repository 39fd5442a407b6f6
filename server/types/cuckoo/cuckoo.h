/* Cuckoo filters with the commands, hashes and bytes of RedisBloom (docs/internals/spec/filters.md,
 * adr/0155). */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_CUCKOO RECORD_CODE(10)

extern const struct data_type cuckoo_type;
extern const struct command cuckoo_commands[];

/* Rows of struct data_type_options. */
extern const struct option cuckoo_option_rows[];
extern const uint32_t cuckoo_option_count;

/* Why these options don't go together, or NULL. */
const char *cuckoo_options_conflict(const struct data_type_options *options);
