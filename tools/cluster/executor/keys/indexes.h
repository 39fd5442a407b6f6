/* Copies the definitions of search indexes. One node takes them for its whole cluster. */
#pragma once

#include "server/index/schema/definitions.h"
#include "tools/cluster/executor/keys/key_sender.h"

struct client;
struct executor;

/* Merges a server's definitions into the table. False: it does not export them, as only Dunlin does. */
bool executor_read_indexes(struct client *client, struct definitions *table);

/* The same for all primaries of an import's source. Warns of indexes that a server does not export.
 * False after a lost connection, which was reported. */
MUST_USE bool executor_gather_indexes(const struct executor *source, struct definitions *table);

/* Creates the indexes that the server lacks. `on_conflict` decides about one that it has with another
 * definition, or whose alias is taken. False after an error was reported. */
MUST_USE bool executor_write_indexes(struct executor *executor, struct client *client,
                                     const struct definitions *wanted,
                                     enum sender_conflict on_conflict, bool only_looks);

/* The same at a primary of the executor's cluster, following --cluster-from-db. */
MUST_USE bool executor_restore_indexes(struct executor *executor, const struct definitions *found,
                                       enum sender_conflict on_conflict, bool only_looks);
