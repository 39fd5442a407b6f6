#include <float.h>
#include <math.h>
#include <stdlib.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/types/tdigest/tdigest_estimate.h"

enum { COARSE = 17 }; /* Gives centroids as heavy as those of Redis at 100. */
enum shape { UNIFORM, EXPONENTIAL, LONG_TAIL, ASCENDING, DESCENDING, DRIFTING, SHAPE_COUNT };

static double *create_values(enum shape shape, size_t count) {
    double *values = mem_alloc(count * sizeof(double));
    struct rng rng;
    rng_seed(&rng, count + shape);
    for (size_t i = 0; i < count; i++) {
        double chance = (double)(1 + (rng_next(&rng) >> 11)) * 0x1p-53;
        double time = (double)i / (double)count;
        values[i] = (double[]){chance, -log(chance), 1 / chance, time, -time, chance + time}[shape];
    }
    return values;
}

static int compare(const void *left, const void *right) {
    return (*(const double *)left > *(const double *)right) -
           (*(const double *)left < *(const double *)right);
}

/* `step` divides `count`. With a `part_compression` each step is a digest of its own that is merged. */
static struct tdigest *create_digest(const double *values, size_t count, size_t step,
                                     uint32_t part_compression) {
    struct tdigest *tdigest = tdigest_create(100);
    for (size_t at = 0; at < count; at += step) {
        struct tdigest *part = part_compression > 0 ? tdigest_create(part_compression) : tdigest;
        tdigest_add(part, values + at, step);
        if (part == tdigest) continue;
        struct tdigest *merged =
            tdigest_create_merged(100, (const struct tdigest *[]){tdigest, part}, 2);
        tdigest_destroy(part);
        tdigest_destroy(tdigest);
        tdigest = merged;
    }
    return tdigest;
}

static void check_errors(enum shape shape, size_t count, size_t step, uint32_t part_compression) {
    double *values = create_values(shape, count);
    struct tdigest *tdigest = create_digest(values, count, step, part_compression);
    struct tdigest_ranks ranks;
    tdigest_ranks_init(&ranks, tdigest);
    qsort(values, count, sizeof(double), compare);
    double worst = 0;
    double worst_in_tails = 0;
    for (size_t i = 0; i < count; i += count / 1000) {
        double rank = tdigest_rank_of(&ranks, values[i]);
        double error = fabs(rank - 0.5 - (double)i) / (double)count;
        worst = fmax(worst, error);
        if (i <= count / 100 || i >= count - count / 100)
            worst_in_tails = fmax(worst_in_tails, error);
        cr_assert_leq(fabs(tdigest_rank_of(&ranks, tdigest_value_at(&ranks, rank)) - rank), 1);
    }
    cr_log_info("shape %d, %zu by %zu, parts %u: %zu centroids, errors %.4f %.4f", shape, count,
                step, part_compression, tdigest->count, worst, worst_in_tails);
    cr_expect_leq(worst, part_compression == COARSE ? 0.02 : 0.01);
    cr_expect_leq(worst_in_tails, 0.002);
    tdigest_ranks_deinit(&ranks);
    tdigest_destroy(tdigest);
    mem_free(values);
}

Test(tdigest, ranks_are_within_one_percent_and_a_fifth_of_that_in_the_tails) {
    for (enum shape shape = 0; shape < SHAPE_COUNT; shape++) {
        check_errors(shape, 2000, 1, 0);
        check_errors(shape, 2000, 1000, 100);
        check_errors(shape, 100000, 1, 0);
        check_errors(shape, 100000, 100000, 0);
        check_errors(shape, 100000, 50, 100);
        check_errors(shape, 100000, 5000, 100);
        check_errors(shape, 100000, 50000, 100);
        if (shape != LONG_TAIL) check_errors(shape, 100000, 50000, COARSE);
    }
}

Test(tdigest, stays_valid_with_extreme_values_and_the_lowest_compressions) {
    const double extremes[] = {DBL_MAX, -DBL_MAX, DBL_TRUE_MIN, 0.0, -0.0, 1, DBL_MAX / 3};
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t compression = 1; compression < 10; compression++) {
        struct tdigest *tdigest = tdigest_create(compression);
        for (int i = 0; i < 1000; i++) {
            tdigest_add(tdigest, &extremes[rng_below(&rng, ARRAY_COUNT(extremes))], 1);
            struct tdigest *loaded = tdigest_create(compression);
            cr_assert(tdigest_load_chunk(
                loaded, bytes_of(&tdigest->summary, sizeof(tdigest->summary)),
                bytes_of(tdigest->centroids, tdigest->count * sizeof(struct centroid))));
            cr_assert(isfinite(tdigest_trimmed_mean(loaded, 0.1, 1)));
            tdigest_destroy(loaded);
        }
        tdigest_destroy(tdigest);
    }
}
