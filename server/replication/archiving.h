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

/* What the archiver's heartbeats say of the archive. */
struct archive_health {
    uint64_t restorable_ms; /* On a monotonic clock; 0: no archiver has reached this node. */
    uint64_t gap_end_ms;    /* Unix time of the latest gap; 0: none is known. */
    uint64_t snapshot_failure_count;
    uint64_t copy_failure_count;
    uint64_t copy_running_ms;
    uint64_t
        gap_count; /* The node counts these itself, since an archiver's restart forgets them. */
};

/* Any thread may call these three. */
struct archive_health archiving_health(struct replication *replication);
void archiving_note_health(struct replication *replication, struct archive_health told);
/* Forgets the health, and ends the marks within a second unless an archiver reads them. */
void archiving_end(struct replication *replication);
