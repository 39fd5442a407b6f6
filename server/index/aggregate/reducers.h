/* The functions of REDUCE. Each keeps a state for a group, which a shard writes and the coordinator
 * merges. Except for RANDOM_SAMPLE, the result depends only on the set of rows, and not on their order
 * or their shards. */
#pragma once

#include "server/index/aggregate/exact_sum.h"
#include "server/index/aggregate/top_rows.h"
#include "server/index/aggregate/value_set.h"

enum reducer_kind {
    REDUCE_COUNT,
    REDUCE_SUM,
    REDUCE_AVG,
    REDUCE_STDDEV,
    REDUCE_MIN,
    REDUCE_MAX,
    REDUCE_QUANTILE,
    REDUCE_COUNT_DISTINCT,
    REDUCE_TOLIST,
    REDUCE_FIRST_VALUE,
    REDUCE_RANDOM_SAMPLE,
};

struct reducer {
    enum reducer_kind kind;
    uint32_t column;
    double quantile;
    /* FIRST_VALUE and RANDOM_SAMPLE keep the best rows of their own: the value, followed by the columns
     * of `by`, or by a random number. */
    struct top_spec top;
    struct row_order by;
};

/* All zero at first. */
struct reduction {
    uint64_t count; /* Of rows for COUNT, and of numbers for the kinds up to QUANTILE. */
    union {
        struct {
            struct exact_sum sum;
            struct exact_sum squares;
        };
        double extreme;
        double *numbers;
        struct value_set distinct;
        struct top_rows best;
    };
};

void reduction_add(struct reduction *state, const struct reducer *reducer,
                   struct workspace *workspace, const struct value *row);

void reduction_write(const struct reduction *state, const struct reducer *reducer,
                     struct buffer *out);

/* Adds a state that was written. It may reset the scratch arena. */
MUST_USE bool reduction_merge(struct reduction *state, const struct reducer *reducer,
                              struct workspace *workspace, struct value_reader *reader);

/* The result, which points into the state or `scratch`. Nothing may be added afterwards. */
struct value reduction_finish(struct reduction *state, const struct reducer *reducer,
                              struct arena *scratch);

void reduction_deinit(struct reduction *state, const struct reducer *reducer,
                      struct workspace *workspace);
