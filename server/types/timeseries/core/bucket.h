/* Buckets of time, and the aggregators that sum up their samples.
 *
 * A *number* is a value that is not NaN. Samples are always added one by one in the order of their
 * times. So a result does not depend on how they are stored, and replicas get the same bits.
 */
#pragma once

#include <math.h>

#include "server/base/minmax.h"
#include "server/types/timeseries/core/block.h"

/* Files have these codes. */
enum aggregator {
    AGGREGATOR_NONE,
    AGGREGATOR_MIN,
    AGGREGATOR_MAX,
    AGGREGATOR_SUM,
    AGGREGATOR_AVG,
    AGGREGATOR_COUNT,
    AGGREGATOR_FIRST,
    AGGREGATOR_LAST,
    AGGREGATOR_RANGE,
    AGGREGATOR_STD_P,
    AGGREGATOR_STD_S,
    AGGREGATOR_VAR_P,
    AGGREGATOR_VAR_S,
    AGGREGATOR_TWA,
    AGGREGATOR_COUNT_NAN,
    AGGREGATOR_COUNT_ALL,
    AGGREGATOR_END,
};

/* Sets of aggregators. */
enum {
    AGGREGATORS_OF_NAN = 1 << AGGREGATOR_COUNT_NAN | 1 << AGGREGATOR_COUNT_ALL,
    AGGREGATORS_OF_COUNT = 1 << AGGREGATOR_COUNT | AGGREGATORS_OF_NAN,
    AGGREGATORS_OF_EXTREMES = 1 << AGGREGATOR_MIN | 1 << AGGREGATOR_MAX | 1 << AGGREGATOR_RANGE,
    AGGREGATORS_OF_SPREAD = 15 << AGGREGATOR_STD_P,
};

static inline bool aggregator_is_in(enum aggregator aggregator, unsigned set) {
    return (set >> aggregator & 1) != 0;
}

/* Whether any aggregator of the set takes the value. */
static inline bool aggregators_take(unsigned set, double value) {
    return (set & (isnan(value) ? AGGREGATORS_OF_NAN : ~(1u << AGGREGATOR_COUNT_NAN))) != 0;
}

enum aggregator aggregator_find(struct bytes name); /* In any case. */
const char *aggregator_name(enum aggregator aggregator);
const char *aggregator_upper_name(enum aggregator aggregator);

/* A variance or deviation of `count` numbers, from their squared distances to their mean. */
double aggregator_spread(enum aggregator aggregator, double squares, double count);

/* -- where buckets lie -- */

/* Bucket 0 has the time 0, and would begin at -shift. */
struct grid {
    uint64_t duration; /* 1 .. TIME_MAX */
    uint64_t shift;
};

static inline struct grid grid_of(uint64_t duration, uint64_t alignment) {
    return (struct grid){duration,
                         alignment == 0 ? 0 : (duration - alignment % duration) % duration};
}

static inline uint64_t grid_index(struct grid grid, uint64_t time) {
    return (time + grid.shift) / grid.duration;
}

/* The bucket after that of TIME_MAX has a start, too. */
static inline uint64_t grid_start(struct grid grid, uint64_t index) {
    return index == 0 ? 0 : index * grid.duration - grid.shift;
}

/* -- the line of twa -- */

/* The point at `time` on the straight line from `left` to `right`. */
static inline struct sample line_at(struct sample left, struct sample right, uint64_t time) {
    if (time <= left.time) return left;
    if (time >= right.time) return right;
    double rise = (right.value - left.value) * (double)(time - left.time);
    return (struct sample){time, left.value + rise / (double)(right.time - left.time)};
}

static inline double line_area(struct sample left, struct sample right) {
    return right.time <= left.time
               ? 0
               : (left.value / 2 + right.value / 2) * (double)(right.time - left.time);
}

/* -- summing up -- */

/* An average stays finite by way of a second sum, of the values times this. */
#define OVERFLOW_SCALE 0x1p-64

/* The members after the counts are valid if there is a number, and if an aggregator needs them. */
struct bucket {
    uint64_t count; /* Of numbers. */
    uint64_t nan_count;
    struct sample first;
    struct sample last;
    double sum;
    double scaled_sum;
    double min;
    double max;
    double offsets; /* The sum of the distances from the first value, */
    double squares; /* and of their squares. Squares of the values themselves would cancel out. */
    double area;    /* Under the line from the first number to the last. */
};

static inline void bucket_clear(struct bucket *bucket) {
    bucket->count = bucket->nan_count = 0;
}

/* What the less common aggregators need of a run of numbers. */
void bucket_add_details(struct bucket *bucket, unsigned aggregators, const struct sample *run,
                        uint32_t count);

/* As bucket_add, but stops at a NaN. The first sample is a number before `end`. */
static inline uint32_t bucket_add_numbers(struct bucket *bucket, unsigned aggregators,
                                          const struct sample *run, uint32_t count, uint64_t end) {
    if (bucket->count == 0) {
        bucket->first = bucket->last = run[0];
        bucket->min = bucket->max = run[0].value;
        bucket->sum = bucket->scaled_sum = bucket->offsets = bucket->squares = bucket->area = 0;
    }
    double sum = bucket->sum;
    double scaled_sum = bucket->scaled_sum;
    uint32_t taken = 0;
    do {
        sum += run[taken].value;
        scaled_sum += run[taken].value * OVERFLOW_SCALE;
    } while (++taken < count && run[taken].time < end && !isnan(run[taken].value));
    if ((aggregators & (AGGREGATORS_OF_EXTREMES | AGGREGATORS_OF_SPREAD | 1 << AGGREGATOR_TWA)) !=
        0)
        bucket_add_details(bucket, aggregators, run, taken);
    bucket->sum = sum;
    bucket->scaled_sum = scaled_sum;
    bucket->count += taken;
    bucket->last = run[taken - 1];
    return taken;
}

/* Adds the samples of the run that are before `end`, and returns how many these are. A bucket may have
 * only a few, so this is inline. */
static inline uint32_t bucket_add(struct bucket *bucket, unsigned aggregators,
                                  const struct sample *run, uint32_t count, uint64_t end) {
    uint32_t at = 0;
    while (at < count && run[at].time < end) {
        if (UNLIKELY(isnan(run[at].value))) {
            bucket->nan_count++;
            at++;
        } else {
            at += bucket_add_numbers(bucket, aggregators, run + at, count - at, end);
        }
    }
    return at;
}

/* For all aggregators but twa. */
double bucket_result(const struct bucket *bucket, enum aggregator aggregator);

/* The mean height of the line within `from` and `to`. `before` and `after` are the nearest numbers
 * outside the bucket; the value NaN says that there is none. */
double bucket_twa(const struct bucket *bucket, struct sample before, struct sample after,
                  uint64_t from, uint64_t to);
