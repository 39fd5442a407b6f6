/* The samples of a series, ordered by time (adr/0204).
 *
 *     tail    the newest samples, not packed, so that most writes and late samples encode nothing.
 *             It is empty only if there are no samples at all
 *     chunk   about 2 KB of blocks (block.h). It never changes: a write replaces it
 *
 * Chunks and their list are counted references. So a snapshot costs a copy of the tail, and any
 * thread can read it without a lock. An all-zero struct is empty.
 */
#pragma once

#include "server/base/mem_mover.h"
#include "server/types/timeseries/core/block.h"

enum { SAMPLES_TAIL_MAX = BLOCK_SAMPLES + 16 };

struct samples {
    struct chunk_list *chunks; /* NULL: none. */
    struct sample *tail;
    uint32_t tail_count;
    uint16_t tail_cap;
    bool has_had_nan; /* Older servers can't load such a value. */
};

void samples_deinit(struct samples *samples);
/* Later changes of either do not reach the other. O(1) */
struct samples samples_snapshot(const struct samples *samples);
/* The same without shared memory. */
struct samples samples_copy(const struct samples *samples);

/* NULL: there is none. The pointer ends with the next change. */
static inline const struct sample *samples_newest(const struct samples *samples) {
    return samples->tail_count == 0 ? NULL : &samples->tail[samples->tail_count - 1];
}

uint64_t samples_count(const struct samples *samples); /* O(1) */
/* O(chunks on the shorter side of `time`) */
uint64_t samples_count_before(const struct samples *samples, uint64_t time);
bool samples_find(const struct samples *samples, uint64_t time, double *out_value);

/* -- changing -- */

/* Adds the sample, or replaces the one of its time. */
void samples_put(struct samples *samples, struct sample sample);
/* Includes both bounds, and returns how many samples it has deleted. */
uint64_t samples_delete(struct samples *samples, uint64_t from, uint64_t to);
/* Deletes the samples before `time` once they fill a block, so it is cheap after each write. The newest
 * sample is not before `time`. */
void samples_trim(struct samples *samples, uint64_t time);

/* -- reading -- */

/* The place of a block. The tail counts as the chunk after the last one. */
struct block_place {
    uint32_t chunk;
    uint32_t offset;
};

/* Reads a range in runs, in one direction. The samples must not change meanwhile. */
struct samples_cursor {
    const struct samples *samples;
    uint64_t from;
    uint64_t to;
    struct block_place place;
    bool is_backward;
    bool has_ended;
    /* The last run, with rising times in either direction. It may be empty, and the reader may change it. */
    struct sample *run;
    uint32_t count;
    struct sample decoded[SAMPLES_TAIL_MAX];
};

/* Both bounds are included. */
void samples_cursor_init(struct samples_cursor *cursor, const struct samples *samples,
                         uint64_t from, uint64_t to);
void samples_cursor_init_backward(struct samples_cursor *cursor, const struct samples *samples,
                                  uint64_t from, uint64_t to);
bool samples_cursor_next(struct samples_cursor *cursor); /* False at the end. */

/* -- storage -- */

/* A chunk or the tail. */
struct samples_part {
    uint64_t first_time;
    uint64_t last_time;
    uint32_t count;
    uint32_t bytes;
};

uint32_t samples_part_count(const struct samples *samples); /* At least 1. */
struct samples_part samples_part(const struct samples *samples, uint32_t index);
size_t samples_memory_used(const struct samples *samples); /* O(1) */

/* Defragments from chunk `*inout_index` on, until the mover is spent. True at the end. */
bool samples_compact(struct samples *samples, uint32_t *inout_index, struct mem_mover *mover);
