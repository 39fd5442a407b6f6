/* Bloom filters with the commands, hashes and bytes of RedisBloom (docs/internals/spec/filters.md,
 * adr/0155). */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_BLOOM RECORD_CODE(9)

extern const struct data_type bloom_type;
extern const struct command bloom_commands[];

/* Rows of struct data_type_options. */
extern const struct option bloom_option_rows[];
extern const uint32_t bloom_option_count;
