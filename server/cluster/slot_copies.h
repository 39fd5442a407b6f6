/* Slots whose keys here are a copy.
 *
 * While slots move to another node as a whole (slot_moves.h), both nodes have their keys. Those of
 * the slot's owner are the data. Those of the other node are a *copy*: of an import that is not
 * complete, or what is left after the slots were handed over. A copy is hidden from clients
 * (databases_hide_slot), and deleted when nobody writes to it any more. So neither the end of a
 * process at any moment nor a failover leaves half a slot, or old keys that look like data.
 *
 * The slots are on the disk before the first key of an import arrives, and before a slot is handed
 * over; replicas are told, too. Who owns a slot decides: a slot of the set that this node's shard
 * owns is data.
 *
 * Only an import writes to a copy. A slot that is marked IMPORTING takes keys once it has left the
 * set: here, on the disk and in the replicas' stream.
 *
 * File: the line "copies", then "first-last first-last ..." and a line feed. There is no file if the
 * set is empty. Earlier releases may have added a set "granted", which is ignored.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/background.h"

struct slot_copies;

struct slot_copies *slot_copies_create(const char *path, struct background *background);
void slot_copies_destroy(struct slot_copies *copies); /* Its background has ended. NULL is fine. */

/* Reads the file. At the start; a damaged file is reported and counts as empty, for then the keys
 * are kept. */
void slot_copies_load(struct slot_copies *copies);

bool slot_copies_has(const struct slot_copies *copies, uint16_t slot); /* Any thread. */
void slot_copies_read(const struct slot_copies *copies, uint8_t *out); /* A bitmap. */
bool slot_copies_is_empty(const struct slot_copies *copies);           /* O(1). */

/* Adds or removes the slots of a bitmap. Everything is parked. */
void slot_copies_change(struct slot_copies *copies, const uint8_t *slots, bool are_copies);

/* Writes the set as it is now, on another thread. There done(arg, is_durable) is called; NULL:
 * nobody wants to know. A failure is logged. */
void slot_copies_save(struct slot_copies *copies, void (*done)(void *arg, bool is_durable),
                      void *arg);

/* Completes the last slot_copies_save on this thread, unless it is done. Everything is parked. */
void slot_copies_flush(struct slot_copies *copies);
