/* The running result of a compaction rule. It has just what Redis's files have for each aggregator,
 * so a restart or a move changes no later result. */
#pragma once

#include "server/types/timeseries/core/bucket.h"

#define BUCKET_NOT_OPEN UINT64_MAX

struct open_bucket {
    uint64_t start; /* Or BUCKET_NOT_OPEN. */
    uint64_t count; /* Of the samples taken; kept for avg, twa and the spreads. */
    double value;   /* The result so far; for avg and the spreads the sum, for twa the area. */
    double squares; /* Of the values, for the spreads. */
    double min;     /* These two are the result of min, max and range. */
    double max;
    struct sample last;  /* For twa: the latest number, which may be of an earlier bucket, */
    uint64_t area_start; /* and the time at which the area begins. */
    bool has_taken;
    bool has_earlier; /* For twa: a number came before the bucket. */
    bool is_mean;     /* For avg: the sum has overflowed, so `value` is the mean. */
};

struct open_bucket open_bucket_at(uint64_t start);

/* Begins a later bucket, into which the line of twa continues. */
void open_bucket_advance(struct open_bucket *open, enum aggregator aggregator, uint64_t start);

/* The sample is in the bucket, and later than those before it. */
void open_bucket_add(struct open_bucket *open, enum aggregator aggregator, struct sample sample);

/* Of a bucket that has taken something. The line of twa ends at its last number. */
double open_bucket_result(const struct open_bucket *open, enum aggregator aggregator);

/* Makes a bucket that has taken something give this result. False: it takes more than a result to
 * continue this aggregator. */
bool open_bucket_set_result(struct open_bucket *open, enum aggregator aggregator, double result);

/* Applies a change to a bucket of which retention has removed the first samples. `before` and `after`
 * sum up the samples that are left, before and after the change. */
void open_bucket_amend(struct open_bucket *open, enum aggregator aggregator,
                       const struct open_bucket *before, const struct open_bucket *after);
