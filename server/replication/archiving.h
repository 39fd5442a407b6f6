/* What a primary does for an archiver (docs/internals/archive.md).
 *
 * An archiver's PSYNC makes the stream dated. It stays so for an hour without an archiver, and on a
 * replica that is promoted, so that a restarted archiver finds times in the backlog.
 */
#pragma once

#include "server/base/slot_set.h"

struct replication;

struct archived_slots {
    struct slot_set owned;
    struct slot_set open;
    struct slot_set unassigned;
};

/* After each change of a cluster's routes and role. Everything is parked. */
void archiving_note_slots(struct replication *replication, const struct archived_slots *slots);

/* On a replica: whether the primary's last ping had a time. */
void archiving_inherit(struct replication *replication, bool is_dated);

/* Appends the lines of a heartbeat that are about the stream. In a turn. */
void archiving_describe(struct replication *replication, struct buffer *out);

/* The last restorable moment as the archiver has told it, in Unix time; 0: no archiver has. Any thread. */
uint64_t archiving_restorable_ms(const struct replication *replication);
void archiving_set_restorable_ms(struct replication *replication, uint64_t time_ms);
/* Forgets that moment, and ends the marks within a second unless an archiver reads them. Any thread. */
void archiving_end(struct replication *replication);
