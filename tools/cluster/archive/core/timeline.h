/* Which moments an archive can restore, and from which snapshots and segments. No IO.
 *
 * A shard can be replayed to a moment if unbroken segments lead there from a snapshot, also through the
 * forks of failovers. The moment is restorable if such shards have all assigned slots.
 *
 * Times only select a state. Stream positions and the order of the log files say which state is later.
 */
#pragma once

#include "server/base/slot_set.h"
#include "tools/cluster/archive/core/format.h"

/* The two ends of a move may date it this far apart, since each has its own clock. */
enum { TIMELINE_SKEW_MAX_MS = 30000 };
/* Without an archiver a node dates its writes this long, so a moment may be recorded that much later. */
enum { TIMELINE_ABSENCE_MAX_MS = 3600 * 1000 };

struct timeline;

/* Both arrays are borrowed, and in the order in which they were written. O(n log n). */
struct timeline *timeline_create(const struct segment *segments, size_t segment_count,
                                 const struct archived_snapshot *snapshots, size_t snapshot_count);
void timeline_destroy(struct timeline *timeline); /* NULL is fine. */

/* From now on only these slots decide whether a moment is restorable, and only their shards get chains. */
void timeline_select_slots(struct timeline *timeline, const struct slot_set *slots);

struct time_range {
    uint64_t from_ms;
    uint64_t to_ms; /* Inclusive. */
};

static inline bool time_ranges_overlap(struct time_range a, struct time_range b) {
    return a.from_ms <= b.to_ms && b.from_ms <= a.to_ms;
}

/* A shard's clock was set back, or its new primary has a clock that is behind. */
struct clock_step {
    const struct segment *segment; /* The first one after the step. */
    struct time_range repeated;
};

/* Returns how many steps there are. They belong to the timeline, and are in the order of the files. */
size_t timeline_list_steps(const struct timeline *timeline, const struct clock_step **out);

/* Returns how many ranges are restorable. They are in order, with a gap between any two. The caller
 * releases `*out` with mem_free. */
size_t timeline_find_ranges(const struct timeline *timeline, struct time_range **out);

struct stream_position {
    uint64_t history;
    uint64_t offset;
};

/* The bytes of a segment between two offsets of the stream. */
struct slice {
    const struct segment *segment;
    uint64_t begin;
    uint64_t end;
};

/* How one shard is replayed, and which of its keys then count. */
struct chain {
    const struct archived_snapshot *snapshot;
    struct slice *slices; /* At least one. The first begins at the snapshot. */
    size_t slice_count;
    uint64_t until_ms;         /* The last slice ends before a time mark above this. */
    struct slot_set owned;     /* No two chains own a slot. */
    struct slot_set migrating; /* Owned slots of which another shard may have keys. */
    struct slot_set importing; /* Another chain's slots of which this shard may have keys. */
    /* NULL, or an offset for each slot. If it is not 0, the shard gave the slot away there, but the next
     * owner does not have it yet. The replay must then skip the deletion of its keys. */
    uint64_t *given_away_at;
};

struct chains {
    struct chain *items;
    size_t count;
};

/* Plans the restore of a moment. A shard whose stream leads on to one of the `cuts` is replayed up to
 * there instead. False: the moment is not restorable, and `out` is empty. */
MUST_USE bool timeline_find_chains(const struct timeline *timeline, uint64_t time_ms,
                                   const struct stream_position *cuts, size_t cut_count,
                                   struct chains *out);
void chains_deinit(struct chains *chains);

struct latest_moment {
    uint64_t time_ms; /* If the shards end at different times: the earliest. */
    /* 0: all shards are cut at that time. Otherwise a clock has stepped, or the clocks have no time in
     * common. Each shard then ends with one log file, which ends after this many segments. */
    size_t segment_count;
};

/* Plans the restore of the last restorable state. False: there is none, and `out` is empty. */
MUST_USE bool timeline_find_latest(const struct timeline *timeline,
                                   struct latest_moment *out_moment, struct chains *out);
/* If the chain's shard was recorded anew from a snapshot: its last segment before that. Otherwise NULL. */
const struct segment *timeline_find_break(const struct timeline *timeline,
                                          const struct chain *chain);

/* Parses one of a segment's texts of slots. A damaged one has none. */
struct slot_set timeline_read_slots(struct bytes text);
