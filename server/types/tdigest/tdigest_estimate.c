#include "server/types/tdigest/tdigest_estimate.h"

#include <math.h>

#include "server/base/mem.h"

struct point {
    double rank;
    double value;
};

void tdigest_ranks_init(struct tdigest_ranks *ranks, const struct tdigest *tdigest) {
    *ranks = (struct tdigest_ranks){tdigest, mem_alloc((tdigest->count + 1) * sizeof(double))};
    ranks->below[0] = 0;
    for (size_t i = 0; i < tdigest->count; i++)
        ranks->below[i + 1] = ranks->below[i] + (double)tdigest->centroids[i].weight;
}

void tdigest_ranks_deinit(struct tdigest_ranks *ranks) {
    mem_free(ranks->below);
}

/* How far a centroid's mean is from its edges, in ranks. */
static double spread_of(struct centroid centroid) {
    return centroid.weight == 1 ? 0 : (double)centroid.weight / 2;
}

/* The ends of the line that leads up to centroid `at`, or from the last one to the maximum. */
static struct point line_start(const struct tdigest_ranks *ranks, size_t at) {
    if (at == 0) return (struct point){0, ranks->tdigest->summary.min};
    struct centroid centroid = ranks->tdigest->centroids[at - 1];
    return (struct point){ranks->below[at] - spread_of(centroid), centroid.mean};
}

static struct point line_end(const struct tdigest_ranks *ranks, size_t at) {
    if (at == ranks->tdigest->count)
        return (struct point){ranks->below[at], ranks->tdigest->summary.max};
    struct centroid centroid = ranks->tdigest->centroids[at];
    return (struct point){ranks->below[at] + spread_of(centroid), centroid.mean};
}

double tdigest_value_at(const struct tdigest_ranks *ranks, double rank) {
    const struct tdigest *tdigest = ranks->tdigest;
    if (tdigest->count == 0) return NAN;
    if (rank < 1) return tdigest->summary.min;
    if (rank >= (double)(tdigest->weight - 1)) return tdigest->summary.max;
    size_t low = 0;
    for (size_t high = tdigest->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (line_end(ranks, middle).rank <= rank) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    struct point start = line_start(ranks, low);
    struct point end = line_end(ranks, low);
    if (rank <= start.rank) return start.value;
    return tdigest_interpolate(start.value, end.value,
                               (rank - start.rank) / (end.rank - start.rank));
}

static size_t count_means_below(const struct tdigest *tdigest, double value) {
    size_t low = 0;
    for (size_t high = tdigest->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (tdigest->centroids[middle].mean < value) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

double tdigest_rank_of(const struct tdigest_ranks *ranks, double value) {
    const struct tdigest *tdigest = ranks->tdigest;
    if (tdigest->count == 0) return NAN;
    if (value < tdigest->summary.min) return 0;
    if (value > tdigest->summary.max) return (double)tdigest->weight;
    size_t at = count_means_below(tdigest, value);
    size_t after = count_means_below(tdigest, nextafter(value, INFINITY));
    if (at < after) return (ranks->below[at] + ranks->below[after]) / 2;
    struct point start = line_start(ranks, at);
    struct point end = line_end(ranks, at);
    // The difference of two doubles may not fit into one.
    long double share = ((long double)value - start.value) / ((long double)end.value - start.value);
    return tdigest_interpolate(start.rank, end.rank, (double)share);
}

/* The sum of the values between two ranks, each divided by `divisor`. */
static double sum_between(const struct tdigest *tdigest, double first, double end, double divisor) {
    double sum = 0;
    double below = 0;
    for (size_t i = 0; i < tdigest->count && below < end; i++) {
        double above = below + (double)tdigest->centroids[i].weight;
        if (above > first)
            sum += tdigest->centroids[i].mean / divisor * (fmin(above, end) - fmax(below, first));
        below = above;
    }
    return sum;
}

double tdigest_trimmed_mean(const struct tdigest *tdigest, double low, double high) {
    if (tdigest->count == 0) return NAN;
    double first = floor(low * (double)tdigest->weight);
    double end = fmax(ceil(high * (double)tdigest->weight), first + 1);
    double sum = sum_between(tdigest, first, end, 1);
    if (isfinite(sum)) return sum / (end - first);
    double mean = sum_between(tdigest, first, end, end - first);
    return fmin(fmax(mean, tdigest->summary.min), tdigest->summary.max);
}
