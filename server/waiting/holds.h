/* Held keys: while a value is being moved to another node, writes to its key wait.
 *
 * A command that would write a held key is put aside, as during a pause, and runs when the hold has
 * ended. Reads continue. So the value that arrives at the other node is the one that is deleted
 * here, and no write in between is lost. The holder of a key must release it within a limited time.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "server/keyspace/keyspace.h"

/* All holds of a server. While there is one, a bit is set in a word that commands look at. */
struct holds {
    pthread_mutex_t lock; /* A leaf, for what follows. */
    struct key_hold *first;
    _Atomic uint32_t *word;
    uint32_t bit;
};

void holds_init(struct holds *holds, _Atomic uint32_t *word, uint32_t bit);
void holds_deinit(struct holds *holds); /* The table is empty now. */

/* Holds keys of a database. Their slots are locked. The names are copied. */
struct key_hold *hold_create(struct holds *holds, uint32_t db, const struct key *keys,
                             uint32_t count);

/* Releases the hold, on any thread; NULL: does nothing. Returns true if a command was put aside
 * because of it: the caller must then have the commands that were put aside tried again. */
bool hold_release(struct holds *holds, struct key_hold *hold);

/* True when one of these keys is held, other than by `own` (may be NULL). Their slots are
 * locked. */
bool holds_block(struct holds *holds, uint32_t db, const struct key *keys, uint32_t count,
                 const struct key_hold *own);

/* The same for a command that may write keys which it does not name: whether any key of this slot is
 * held, in any database. SLOT_COUNT: of any slot. */
bool holds_block_slot(struct holds *holds, uint32_t slot);
