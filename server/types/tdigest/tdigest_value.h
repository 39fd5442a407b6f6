/* A t-digest: centroids sorted by mean, which are small near both ends.
 *
 * There is no buffer of unmerged values, so reading and saving change nothing, and a file holds the
 * whole state. Every value is kept until the capacity is reached. After that a value joins the nearest
 * centroid if that may still grow.
 */
#pragma once

#include "server/structs/cow.h"

enum { TDIGEST_COMPRESSION_MAX = 100000, TDIGEST_PART_CENTROIDS = 128 };

/* Files hold weights as doubles. */
#define TDIGEST_WEIGHT_MAX (UINT64_C(1) << 53)

struct centroid {
    double mean;
    uint64_t weight;
};

struct tdigest_summary {
    double min; /* Without values DBL_MAX, */
    double max; /* and -DBL_MAX. */
    uint64_t compress_count;
};

struct tdigest {
    struct centroid *centroids; /* Means are finite and within min .. max; weights are above 0. */
    size_t count;
    size_t cap;
    uint64_t weight;
    uint32_t compression;
    struct tdigest_summary summary;
    struct cow_reader *readers; /* Of all images. */
    struct cow_reader
        *weight_readers; /* An RDB image reads the centroids again for their weights. */
};

/* `compression`: 1 .. TDIGEST_COMPRESSION_MAX. */
struct tdigest *tdigest_create(uint32_t compression);
struct tdigest *tdigest_copy(const struct tdigest *tdigest);
void tdigest_destroy(struct tdigest *tdigest);
void tdigest_reset(struct tdigest *tdigest);

/* The most centroids that Redis can load. */
static inline size_t tdigest_capacity(uint32_t compression) {
    return 6 * (size_t)compression + 10;
}

size_t tdigest_memory_used(const struct tdigest *tdigest);

/* About the most memory that adding or merging needs, if `count` centroids take part. */
size_t tdigest_peak_bytes(uint32_t compression, size_t count);

/* The values are finite. The weight must stay within TDIGEST_WEIGHT_MAX. */
void tdigest_add(struct tdigest *tdigest, const double *values, size_t count);

/* A new digest with the values of all sources. Their weight must be within TDIGEST_WEIGHT_MAX. */
struct tdigest *tdigest_create_merged(uint32_t compression, const struct tdigest *const *sources,
                                      size_t count);

/* Sets the summary and appends centroids, from the bytes of their structs. False: the digest would be
 * invalid, and nothing has changed. */
MUST_USE bool tdigest_load_chunk(struct tdigest *tdigest, struct bytes summary,
                                 struct bytes centroids);

/* The number at `share` (0 .. 1) of the way from `low` up to `high`. Never outside them. */
double tdigest_interpolate(double low, double high, double share);
