#include "server/types/timeseries/core/bucket.h"

static const struct {
    const char *lower;
    const char *upper;
} names[AGGREGATOR_END] = {
    [AGGREGATOR_MIN] = {"min", "MIN"},
    [AGGREGATOR_MAX] = {"max", "MAX"},
    [AGGREGATOR_SUM] = {"sum", "SUM"},
    [AGGREGATOR_AVG] = {"avg", "AVG"},
    [AGGREGATOR_COUNT] = {"count", "COUNT"},
    [AGGREGATOR_FIRST] = {"first", "FIRST"},
    [AGGREGATOR_LAST] = {"last", "LAST"},
    [AGGREGATOR_RANGE] = {"range", "RANGE"},
    [AGGREGATOR_STD_P] = {"std.p", "STD.P"},
    [AGGREGATOR_STD_S] = {"std.s", "STD.S"},
    [AGGREGATOR_VAR_P] = {"var.p", "VAR.P"},
    [AGGREGATOR_VAR_S] = {"var.s", "VAR.S"},
    [AGGREGATOR_TWA] = {"twa", "TWA"},
    [AGGREGATOR_COUNT_NAN] = {"countnan", "COUNTNAN"},
    [AGGREGATOR_COUNT_ALL] = {"countall", "COUNTALL"},
};

enum aggregator aggregator_find(struct bytes name) {
    for (enum aggregator aggregator = AGGREGATOR_MIN; aggregator < AGGREGATOR_END; aggregator++) {
        if (bytes_equal_text_nocase(name, names[aggregator].lower)) return aggregator;
    }
    return AGGREGATOR_NONE;
}

const char *aggregator_name(enum aggregator aggregator) {
    return names[aggregator].lower;
}

const char *aggregator_upper_name(enum aggregator aggregator) {
    return names[aggregator].upper;
}

double aggregator_spread(enum aggregator aggregator, double squares, double count) {
    if (count <= 1 || squares <= 0) return 0;
    bool is_of_sample = aggregator == AGGREGATOR_STD_S || aggregator == AGGREGATOR_VAR_S;
    double variance = squares / (count - is_of_sample);
    return aggregator >= AGGREGATOR_VAR_P ? variance : sqrt(variance);
}

void bucket_add_details(struct bucket *bucket, unsigned aggregators, const struct sample *run,
                        uint32_t count) {
    struct bucket sums = *bucket;
    for (uint32_t i = 0; (aggregators & AGGREGATORS_OF_EXTREMES) != 0 && i < count; i++) {
        sums.min = run[i].value < sums.min ? run[i].value : sums.min;
        sums.max = run[i].value > sums.max ? run[i].value : sums.max;
    }
    for (uint32_t i = 0; (aggregators & AGGREGATORS_OF_SPREAD) != 0 && i < count; i++) {
        double offset = run[i].value - sums.first.value;
        sums.offsets += offset;
        sums.squares += offset * offset;
    }
    for (uint32_t i = 0; aggregator_is_in(AGGREGATOR_TWA, aggregators) && i < count; i++)
        sums.area += line_area(i == 0 ? sums.last : run[i - 1], run[i]);
    *bucket = sums;
}

double bucket_result(const struct bucket *bucket, enum aggregator aggregator) {
    double count = (double)(int64_t)bucket->count;
    if (bucket->count == 0 && !aggregator_is_in(aggregator, AGGREGATORS_OF_COUNT))
        return aggregator == AGGREGATOR_SUM ? 0 : NAN;
    switch (aggregator) {
    case AGGREGATOR_COUNT:
        return count;
    case AGGREGATOR_COUNT_NAN:
        return (double)bucket->nan_count;
    case AGGREGATOR_COUNT_ALL:
        return count + (double)bucket->nan_count;
    case AGGREGATOR_MIN:
        return bucket->min;
    case AGGREGATOR_MAX:
        return bucket->max;
    case AGGREGATOR_RANGE:
        return bucket->max - bucket->min;
    case AGGREGATOR_SUM:
        return bucket->sum;
    case AGGREGATOR_AVG:
        return isfinite(bucket->sum) ? bucket->sum / count
                                     : bucket->scaled_sum / count / OVERFLOW_SCALE;
    case AGGREGATOR_FIRST:
        return bucket->first.value;
    case AGGREGATOR_LAST:
        return bucket->last.value;
    default:
        return aggregator_spread(
            aggregator, bucket->squares - bucket->offsets * bucket->offsets / count, count);
    }
}

double bucket_twa(const struct bucket *bucket, struct sample before, struct sample after,
                  uint64_t from, uint64_t to) {
    if (bucket->count == 0) {
        if (isnan(before.value) || isnan(after.value)) return NAN;
        return line_at(before, after, from).value / 2 + line_at(before, after, to).value / 2;
    }
    struct sample left = isnan(before.value) ? bucket->first : line_at(before, bucket->first, from);
    struct sample right = isnan(after.value) ? bucket->last : line_at(bucket->last, after, to);
    if (left.time == right.time) return left.value;
    double area = line_area(left, bucket->first) + bucket->area + line_area(bucket->last, right);
    return area / (double)(right.time - left.time);
}
