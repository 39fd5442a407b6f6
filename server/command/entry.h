/* A row with what dispatch wants to know of it at a glance, and the look-up of a command line.
 *
 * Entries belong to the table of commands and live as long as it. They change only before there are
 * clients (command_table_rename), so any thread reads them without a lock.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "server/base/bytes.h"
#include "server/base/unsharded.h"
#include "server/command/command.h"

struct command_entry {
    const struct command *row;
    uint32_t id;
    uint32_t single_key; /* The argument that is the one and only key; 0 = look at the row. */
    bool has_keys;
    /* single_key, if the command needs that key's slot and nothing else; or UINT32_MAX. */
    uint32_t locked_key;
    /* The command takes a list of keys, as DEL does. With one key it needs only that key's slot. */
    bool has_key_list;
    struct bytes name; /* By which clients call it. Empty: they can't (rename-command). */
    char *given_name;  /* Owned; NULL: `name` is the row's. */
    struct command_entry *subcommands;
    uint32_t subcommand_count;
};

/* The entry of a command line's first word (and second, for containers). NULL: unknown. When the
 * container is known and the subcommand is not, *out_container is the container's. */
const struct command_entry *command_table_resolve(const struct command_table *table,
                                                  const struct bytes *argv, uint32_t argc,
                                                  const struct command_entry **out_container);
/* The same for a command from an append-only file or a primary's stream. A name that is unknown
 * after rename-command is also looked up among the rows' names, because effects are written with
 * those. */
const struct command_entry *
command_table_resolve_logged(const struct command_table *table, const struct bytes *argv,
                             uint32_t argc, const struct command_entry **out_container);
/* `index` is below command_table_count. */
const struct command_entry *command_table_entry_at(const struct command_table *table,
                                                   uint32_t index);
/* The entry of a row that was added to the table. */
const struct command_entry *command_table_entry(const struct command_table *table,
                                                const struct command *row);

static inline bool command_is_exec(const struct command *row) {
    return (row->flags & COMMAND_TRANSACTION) != 0 && strcmp(row->name, "exec") == 0;
}

/* The database for slot_of_key, if the command runs in `db`. Channels and cursors have none. */
static inline uint32_t command_key_database(const struct command *row, uint32_t db) {
    return (row->keys[0].flags & KEY_NOT_KEY) != 0 ? DATABASE_NONE : db;
}

/* Whether it does the same as one command for each key, like MSET. */
static inline bool command_can_be_split(const struct command *row) {
    return row->forwarding.way == WAY_SPLIT;
}

/* Whether one call is about all keys of the selected database. */
static inline bool command_covers_database(const struct command *row) {
    return (row->flags & COMMAND_FANS_OUT) != 0 ||
           (row->forwarding.covers_keys && row->databases != DATABASES_ALL);
}
