/* How far each replication history of the source is recorded: where a reader goes on, which shard needs
 * a snapshot, and up to when all slots can be restored. No IO. An all-zero struct is empty.
 *
 * Each shard has its own clock, which may step. So recordings are compared by their *steady time*, which
 * is that of the archiver's monotonic clock.
 */
#pragma once

#include "tools/cluster/archive/core/format.h"

struct recording {
    struct recording *older;
    struct checkpoint checkpoint;
    struct buffer texts; /* Of the checkpoint. */
    /* When its end was the present. The caller sets this; it begins as the checkpoint's time. */
    uint64_t steady_ms;
    bool is_read;                    /* A reader has it. The caller clears this. */
    uint64_t snapshot_failure_count; /* Since its last snapshot. The caller raises this. */
};

struct recordings {
    struct recording *newest;
    uint64_t restorable_steady_ms; /* The steady time of the summary's `restorable_ms`. */
};

/* `history` begins with the data that `parent` had at `offset`. */
struct history_fork {
    uint64_t history;
    uint64_t parent;
    uint64_t offset;
};

/* What a primary says of its stream. */
struct stream_offer {
    uint64_t history;
    uint64_t backlog_begin; /* It can send the bytes between these two offsets. */
    uint64_t offset;
    bool has_slots;
    const struct history_fork *forks; /* Oldest first. */
    size_t fork_count;
};

void recordings_deinit(struct recordings *recordings);
struct recording *recordings_find(const struct recordings *recordings, uint64_t history);
/* Replaces the recording of that history. It copies the texts, as does the next. */
struct recording *recordings_put(struct recordings *recordings,
                                 const struct checkpoint *checkpoint);
void recording_advance(struct recording *recording, const struct segment *next);

static inline bool recording_has_segments(const struct recording *recording) {
    return recording->checkpoint.next.end_ms != 0;
}

/* The recording that reaches furthest in steady time, or NULL. */
const struct recording *recordings_latest(const struct recordings *recordings);
/* Whether the offered stream is this history, or has come from it by forks. */
bool stream_offer_descends(const struct stream_offer *offer, uint64_t history);

/* Finds where to read the offered stream, and returns the recording that this continues. NULL: there is
 * none, and `out` is at the present offset, without a snapshot. */
const struct recording *recordings_resume(const struct recordings *recordings,
                                          const struct stream_offer *offer, struct checkpoint *out);

enum snapshot_verdict { SNAPSHOT_TAKEN, SNAPSHOT_AHEAD /* Of its segments. */, SNAPSHOT_USELESS };
enum snapshot_verdict recordings_offer_snapshot(struct recordings *recordings,
                                                const struct archived_snapshot *snapshot);
/* Every shard needs a snapshot again. */
void recordings_begin_generation(struct recordings *recordings);

/* Updates `restorable_ms` and `base_ms`, and forgets the histories that have ended long before. */
void recordings_summarise(struct recordings *recordings, struct archive_summary *summary);
