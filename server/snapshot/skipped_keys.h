/* The keys of built-in types that skip-module-data has left out (adr/0109).
 *
 * An append-only file or a primary goes on writing to them. Here such a command would fail, or create a
 * value with only the later writes, as BF.ADD does. So it is left out, too, until the key is deleted or
 * replaced. The set is used by the thread that replays commands, or with everything parked.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

struct session;
struct skipped_keys;
struct snapshotter;

struct skipped_keys *skipped_keys_create(void);
void skipped_keys_destroy(struct skipped_keys *keys); /* NULL is fine. */
void skipped_keys_add(struct skipped_keys *keys, unsigned db, struct bytes name);

/* Makes `keys` the set of the data that is served. NULL: an empty one. */
void skipped_keys_adopt_take(const struct snapshotter *snapshotter, struct skipped_keys *keys);

/* While this is true, every replayed command must pass skipped_keys_filter. RESTORE of a module's value
 * always must. */
bool skipped_keys_exist(const struct snapshotter *snapshotter);

#define SKIPPED_KEYS_DELETION_ARGC 2u

/* True: the command is left out, and the caller runs `out_deletion` instead, which borrows from `argv`. */
bool skipped_keys_filter(const struct snapshotter *snapshotter, const struct session *session,
                         const struct bytes *argv, uint32_t argc,
                         struct bytes out_deletion[SKIPPED_KEYS_DELETION_ARGC]);
