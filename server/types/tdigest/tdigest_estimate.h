/* Estimates from a t-digest.
 *
 * A rank is a position in the sorted values, from 0 to their number: value i covers i .. i + 1. A centroid
 * of weight 1 is such a value. A heavier one has its mean at its middle, with straight lines to its
 * neighbours. All estimates are NaN for an empty digest.
 */
#pragma once

#include "server/types/tdigest/tdigest_value.h"

/* Valid while the digest does not change. */
struct tdigest_ranks {
    const struct tdigest *tdigest;
    double *below; /* The weight before each centroid, and then the whole weight. */
};

void tdigest_ranks_init(struct tdigest_ranks *ranks,
                        const struct tdigest *tdigest); /* O(centroids) */
void tdigest_ranks_deinit(struct tdigest_ranks *ranks);

/* The value at a rank. O(log centroids) */
double tdigest_value_at(const struct tdigest_ranks *ranks, double rank);
/* The number of smaller values, plus half the number of equal ones. O(log centroids) */
double tdigest_rank_of(const struct tdigest_ranks *ranks, double value);

/* The mean of the values between two quantiles, 0 <= low < high <= 1. O(centroids) */
double tdigest_trimmed_mean(const struct tdigest *tdigest, double low, double high);
