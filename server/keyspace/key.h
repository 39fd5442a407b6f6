/* From a name to a key: where it lies.
 *
 * For dispatch, which finds a command's keys, checks the user's rules for them and locks their
 * slots, and for code that walks over keys without a command. Handlers don't include this
 * (scripts/tidy.py): they get their keys from context_key, so they can't touch one that was neither
 * checked nor locked.
 */
#pragma once

#include "server/keyspace/keyspace.h"

/* Fills in slot and order. `db` may be DATABASE_NONE. `name` is borrowed. About 5 ns for short keys. */
void key_init(struct key *key, const struct databases *databases, uint32_t db, struct bytes name);
