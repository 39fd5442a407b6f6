/* Chooses and deletes the key that maxmemory-policy asks for.
 *
 * The victim is the best of maxmemory-samples keys, plus good candidates from earlier samples. Each
 * sample is drawn by itself and evenly from the keys that the policy may take (keyspace/draw.h).
 */
#pragma once

#include "server/dispatch/dispatch.h"
#include "server/keyspace/memory_options.h"

/* True if the policy may take any key at all. The worker's turn is held. */
bool victims_exist(struct dispatch_worker *worker, const struct memory_options *limits);

/* Evicts one key. False: none may go. The worker's turn is held, no slot is locked. */
bool victims_evict_one(struct dispatch_worker *worker, const struct memory_options *limits);
