/* FT.HYBRID's ranking: the best matches of a text query and the nearest vectors become one set of rows
 * with a common score. Ranks are those of the whole cluster, so each shard sends its best rows of both
 * sides, and the coordinator fuses them and runs the whole aggregation. Failures are as in aggregation.h. */
#pragma once

#include "server/index/aggregate/aggregation.h"

enum fusion_side { SIDE_TEXT, SIDE_VECTOR, SIDE_COUNT };

/* The plan's further inputs. The last one repeats COLUMN_SCORE, for a second name. */
enum {
    COLUMN_TEXT_SCORE = COLUMN_SCORE + 1,
    COLUMN_SIMILARITY,
    COLUMN_FUSED_SCORE,
    FUSION_INPUT_COUNT
};

struct fusion_spec {
    uint64_t windows[SIDE_COUNT]; /* How many rows of each side count. */
    bool is_linear;               /* A weighted sum of scores, and not reciprocal rank fusion. */
    double weights[SIDE_COUNT];
    double rank_constant;
    enum schema_metric metric;
    bool normalizes_text;
    size_t width; /* Of the rows of the plan's first stage. */
};

/* The caller sets the first two fields, and the others start as zero. */
struct fusion {
    const struct fusion_spec *spec;
    struct workspace *workspace;
    struct top_rows sides[SIDE_COUNT];
};

void fusion_deinit(struct fusion *fusion);

/* On a shard. `measure` is the score of the text, or the distance of the vector. */
MUST_USE bool fusion_add(struct fusion *fusion, enum fusion_side side, struct bytes key,
                         double measure);
MUST_USE bool fusion_write(struct fusion *fusion, const struct row_loader *loader,
                           struct buffer *part);

/* On the coordinator. fusion_finish adds the fused rows to the aggregation. */
MUST_USE bool fusion_merge(struct fusion *fusion, struct bytes part);
MUST_USE bool fusion_finish(struct fusion *fusion, struct aggregation *aggregation);
