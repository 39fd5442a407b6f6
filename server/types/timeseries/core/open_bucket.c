#include "server/types/timeseries/core/open_bucket.h"

#include <float.h>

struct open_bucket open_bucket_at(uint64_t start) {
    return (struct open_bucket){.start = start, .min = DBL_MAX, .max = -DBL_MAX};
}

void open_bucket_advance(struct open_bucket *open, enum aggregator aggregator, uint64_t start) {
    struct open_bucket next = open_bucket_at(start);
    next.has_earlier = aggregator == AGGREGATOR_TWA && (open->has_earlier || open->has_taken);
    if (next.has_earlier) next.last = open->last;
    *open = next;
}

static void add_to_average(struct open_bucket *open, double value) {
    double before = (double)open->count++;
    if (!open->is_mean && isinf(open->value + value) && before > 0) {
        open->is_mean = true;
        open->value /= before;
    }
    open->value = open->is_mean ? open->value * (before / (before + 1)) + value / (before + 1)
                                : open->value + value;
}

static void add_to_line(struct open_bucket *open, struct sample sample) {
    if (!open->has_taken) {
        open->last = open->has_earlier ? line_at(open->last, sample, open->start) : sample;
        open->area_start = open->last.time;
    }
    open->value += line_area(open->last, sample);
    open->last = sample;
    open->count++;
}

void open_bucket_add(struct open_bucket *open, enum aggregator aggregator, struct sample sample) {
    double value = sample.value;
    if (!aggregators_take(1u << aggregator, value)) return;
    if (aggregator_is_in(aggregator, AGGREGATORS_OF_EXTREMES)) {
        if (aggregator != AGGREGATOR_MAX && (!open->has_taken || value < open->min))
            open->min = value;
        if (aggregator != AGGREGATOR_MIN && (!open->has_taken || value > open->max))
            open->max = value;
    } else if (aggregator_is_in(aggregator, AGGREGATORS_OF_COUNT)) {
        open->value++;
    } else if (aggregator_is_in(aggregator, AGGREGATORS_OF_SPREAD)) {
        open->value += value;
        open->squares += value * value;
        open->count++;
    } else if (aggregator == AGGREGATOR_SUM) {
        open->value += value;
    } else if (aggregator == AGGREGATOR_AVG) {
        add_to_average(open, value);
    } else if (aggregator == AGGREGATOR_TWA) {
        add_to_line(open, sample);
    } else if (aggregator == AGGREGATOR_LAST || !open->has_taken) {
        open->value = value;
    }
    open->has_taken = true;
}

double open_bucket_result(const struct open_bucket *open, enum aggregator aggregator) {
    double count = (double)open->count;
    if (aggregator_is_in(aggregator, AGGREGATORS_OF_SPREAD))
        return aggregator_spread(aggregator, open->squares - open->value * open->value / count,
                                 count);
    switch (aggregator) {
    case AGGREGATOR_MIN:
        return open->min;
    case AGGREGATOR_MAX:
        return open->max;
    case AGGREGATOR_RANGE:
        return open->max - open->min;
    case AGGREGATOR_AVG:
        return open->is_mean ? open->value : open->value / count;
    case AGGREGATOR_TWA:
        if (open->last.time <= open->area_start) return open->last.value;
        return open->value / (double)(open->last.time - open->area_start);
    default:
        return open->value;
    }
}

bool open_bucket_set_result(struct open_bucket *open, enum aggregator aggregator, double result) {
    const unsigned composite =
        AGGREGATORS_OF_SPREAD | 1 << AGGREGATOR_AVG | 1 << AGGREGATOR_RANGE | 1 << AGGREGATOR_TWA;
    if (aggregator_is_in(aggregator, composite)) return false;
    *(aggregator == AGGREGATOR_MIN   ? &open->min
      : aggregator == AGGREGATOR_MAX ? &open->max
                                     : &open->value) = result;
    open->has_taken = true;
    return true;
}

static double share_of_mean(const struct open_bucket *open, uint64_t count) {
    return open->value / (double)count * (open->is_mean ? (double)open->count : 1);
}

/* The areas of `before` and `after` begin at the same time, unless the change is a new first sample. */
static void amend_line(struct open_bucket *open, const struct open_bucket *before,
                       const struct open_bucket *after) {
    if (!before->has_taken) return add_to_line(open, after->last);
    if (after->area_start == before->area_start) open->value += after->value - before->value;
    open->count += after->count - before->count;
    open->last = after->last;
}

void open_bucket_amend(struct open_bucket *open, enum aggregator aggregator,
                       const struct open_bucket *before, const struct open_bucket *after) {
    uint64_t count = open->count + after->count - before->count;
    bool has_lost_nothing = before->has_taken && open->value == before->value &&
                            open->count == before->count && open->min == before->min &&
                            open->max == before->max;
    if (!open->has_taken || has_lost_nothing) {
        *open = *after;
    } else if (aggregator_is_in(aggregator, AGGREGATORS_OF_EXTREMES)) {
        // An extreme that the remaining samples lacked belongs to a removed one, and still counts.
        open->min = open->min < before->min ? fmin(open->min, after->min) : after->min;
        open->max = open->max > before->max ? fmax(open->max, after->max) : after->max;
    } else if (aggregator == AGGREGATOR_LAST) {
        if (after->has_taken) open->value = after->value;
    } else if (aggregator == AGGREGATOR_TWA) {
        if (after->has_taken) amend_line(open, before, after);
    } else if (open->is_mean || before->is_mean || after->is_mean) {
        open->value =
            share_of_mean(open, count) - share_of_mean(before, count) + share_of_mean(after, count);
        open->is_mean = true;
        open->count = count;
    } else if (aggregator != AGGREGATOR_FIRST) {
        open->value += after->value - before->value;
        open->squares += after->squares - before->squares;
        open->count = count;
    }
}
