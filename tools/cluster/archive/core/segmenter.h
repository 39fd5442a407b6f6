/* Divides one primary's replication stream into segments, and finds the moments of each. No IO.
 *
 * It holds about SEGMENT_BYTES, or else one transaction.
 */
#pragma once

#include "server/resp/request.h"
#include "tools/cluster/archive/core/format.h"

enum { SEGMENT_BYTES = 1 << 20 };

/* The owner sets `emit` and `arg`, and zeroes the rest. */
struct segmenter {
    /* `next` is the empty beginning of the following segment. */
    void (*emit)(void *arg, const struct segment *segment, struct bytes stream,
                 const struct segment *next);
    void *arg;

    struct segment open; /* It ends after the last whole transaction. */
    struct buffer texts; /* Of `open`. */
    uint64_t db;         /* These two hold at its end. */
    uint64_t mark_ms;    /* 0: the time is not known. */
    bool knows_slots;
    bool awaits_first_mark; /* Of a history that has a parent. */
    struct {
        uint64_t offset, time_ms;
    } heartbeat; /* The last one, until the stream reaches it. */

    struct buffer input;
    uint64_t input_begin; /* Offsets, like the next two. */
    uint64_t parsed_end;
    uint64_t needed_end; /* The next command is not whole before this one. */
    struct request request;
    struct {
        uint64_t db, flush_count, deletion_count;
        bool is_open, has_flusher;
    } transaction; /* The commands between `open.end` and `parsed_end`. */
};

/* `next` is that of a checkpoint. If it has no time yet, segments begin at the first mark of slots. */
void segmenter_begin(struct segmenter *segmenter, const struct segment *next);
void segmenter_deinit(struct segmenter *segmenter);

/* Takes the next bytes of the stream. False: they are no commands. */
MUST_USE bool segmenter_feed(struct segmenter *segmenter, struct bytes bytes);
/* All writes before this time lie before this offset. So time advances on a shard without writes. */
void segmenter_hear(struct segmenter *segmenter, uint64_t offset, uint64_t time_ms);
/* Emits the open segment, unless it has neither bytes nor moments. */
void segmenter_cut(struct segmenter *segmenter);

/* Copies the segment's texts into `texts`, where they may lie already, and points it there. */
void segment_keep_texts(struct segment *segment, struct buffer *texts);
