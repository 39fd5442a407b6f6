/* The spans of a timeline, for timeline.c and clock_steps.c. */
#pragma once

#include "tools/cluster/archive/core/timeline.h"

#define NEVER UINT64_MAX

/* Consecutive segments of one history, with the same slots and no gap. A jump is a span of its own. */
struct span {
    const struct segment **segments;
    size_t count;
    struct segment whole;  /* The first segment, extended to the end of the last. */
    struct span *previous; /* Has the bytes before this span's; NULL: they are not archived. */
    struct span *next;
    /* `previous`, or else the last span that had its slots before the shard was recorded anew. */
    const struct span *predecessor;
    bool is_set_back; /* It begins at a time that its predecessor had passed. */
    /* It lacks these moments, because a wrong clock has jumped over them. All zero: it lacks none. */
    struct time_range skipped;
    uint64_t inherited_ms; /* The time of the oldest snapshot that leads to its beginning, */
    uint64_t base_ms;      /* and to its end. Either may be NEVER. */
    uint64_t handover_ms;  /* How far from its beginning the other end of a move may be dated. */
};

struct timeline {
    const struct segment *segments; /* In the order in which they were written. */
    size_t segment_count;
    const struct segment **sorted; /* By history and offset, as are the spans. */
    struct span *spans;
    size_t span_count;
    const struct archived_snapshot *snapshots;
    size_t snapshot_count;
    struct slot_set selected;
    struct buffer steps; /* Of struct clock_step. */
};

/* One shard at a moment. */
struct shard {
    const struct span *span;
    uint64_t time_ms;
    uint64_t cut;       /* An offset that takes the place of the time, or NEVER. */
    bool is_superseded; /* Another state of the same shard is preferred. */
};

static inline bool shard_can_replay(const struct shard *shard) {
    return shard->span->base_ms <= shard->time_ms;
}

static inline bool span_has_moment(const struct span *span, uint64_t time_ms) {
    return span->whole.begin_ms < time_ms && time_ms <= span->whole.end_ms &&
           (time_ms < span->skipped.from_ms || time_ms > span->skipped.to_ms);
}

static inline const struct segment *span_last_segment(const struct span *span) {
    return span->segments[span->count - 1];
}

/* Returns the span of one of the timeline's segments. */
const struct span *timeline_span_of(const struct timeline *timeline, const struct segment *segment);

/* Sets `predecessor`, `is_set_back` and `skipped` of the linked spans, and lists the steps. */
void clock_steps_find(struct timeline *timeline);
/* If a shard is listed twice because its clock has shown the time twice, this marks one as superseded. */
void clock_steps_choose(const struct timeline *timeline, struct shard *shards, size_t count);
/* Marks each shard as superseded that has a successor in the list. All of them have cuts. */
void clock_steps_choose_last(const struct timeline *timeline, struct shard *shards, size_t count);
