/* The types that this build has, and the command rows of everything below types/. */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

/* By type code; RECORD_TYPE_COUNT entries, NULL where there is no type. */
extern const struct data_type *const registry_types[RECORD_TYPE_COUNT];

/* The tables of all types, and of the commands on keys of any type; ends with NULL. */
extern const struct command *const registry_commands[];
/* Adds them. */
void registry_add_commands(struct command_table *table);

/* A command of a type that Redis has in a module. */
struct module_command {
    const struct data_type *type; /* NULL: there is no such command. */
    const struct command *row;
};
/* By the declared name, in any case. O(number of such commands) */
struct module_command registry_find_module_command(struct bytes name);

/* The name of the module that has this command or subcommand in Redis, or NULL. */
const char *registry_module_of(const struct command *row);

/* The type that loads this RDB type, or NULL. `module_type` is the name in a module's value, and otherwise NULL. */
const struct data_type *registry_find_loader(uint8_t rdb_type, const char *module_type);

/* Loads the value at the reader, which has this built-in type of a module, and frees it again. */
MUST_USE enum status registry_check_module_value(const char *name, struct rdb_reader *reader);
