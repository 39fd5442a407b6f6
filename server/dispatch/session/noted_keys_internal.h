/* Changed keys that somebody waits for. They are noted by the worker that has their slots locked,
 * and served by blocking_serve_locked and blocking_serve. */
#pragma once

#include "server/dispatch/worker_internal.h"

/* The key has changed, appeared or gone; its slot is locked. */
void blocking_note(struct dispatch_worker *worker, struct slot *slot,
                   const struct keyspace *keyspace, const struct key *key);

/* Notes a copy of the key without looking for its waiters, so its slot need not be locked. */
void blocking_note_key(struct dispatch_worker *worker, uint32_t db, const struct key *key);
