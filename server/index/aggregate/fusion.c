#include "server/index/aggregate/fusion.h"

/* Until the rows are fused, COLUMN_SCORE holds the measure of their side. */
static struct top_spec spec_of_side(const struct fusion *fusion, enum fusion_side side,
                                    struct sort_column out_order[static 2]) {
    out_order[0] = (struct sort_column){.column = COLUMN_SCORE, .is_descending = side == SIDE_TEXT};
    out_order[1] = (struct sort_column){.column = COLUMN_KEY};
    return (struct top_spec){{out_order, 2}, fusion->spec->width, fusion->spec->windows[side]};
}

void fusion_deinit(struct fusion *fusion) {
    for (enum fusion_side side = 0; side < SIDE_COUNT; side++)
        top_rows_clear(&fusion->sides[side], fusion->workspace);
}

bool fusion_add(struct fusion *fusion, enum fusion_side side, struct bytes key, double measure) {
    struct sort_column order[2];
    const struct top_spec spec = spec_of_side(fusion, side, order);
    arena_reset(&fusion->workspace->scratch);
    struct value *row = arena_alloc_zero(&fusion->workspace->scratch, spec.width * sizeof(*row));
    row[COLUMN_KEY] = value_of_text(key);
    row[COLUMN_SCORE] = value_of_number(measure);
    top_rows_offer(&fusion->sides[side], &spec, fusion->workspace, row);
    return workspace_proceed(fusion->workspace);
}

bool fusion_write(struct fusion *fusion, const struct row_loader *loader, struct buffer *part) {
    for (enum fusion_side side = 0; side < SIDE_COUNT; side++)
        if (!rows_load_and_write(&fusion->sides[side], fusion->spec->width, fusion->workspace,
                                 loader, part))
            return false;
    return true;
}

bool fusion_merge(struct fusion *fusion, struct bytes part) {
    struct value_reader reader = {.rest = part};
    for (enum fusion_side side = 0; side < SIDE_COUNT; side++) {
        struct sort_column order[2];
        const struct top_spec spec = spec_of_side(fusion, side, order);
        if (!top_rows_merge(&fusion->sides[side], &spec, fusion->workspace, &reader)) return false;
    }
    return workspace_end_part(fusion->workspace, &reader);
}

static double score_of(const struct fusion_spec *spec, enum fusion_side side,
                       const struct value *row) {
    double measure;
    if (!value_to_number(row[COLUMN_SCORE], &measure)) return 0;
    if (side == SIDE_TEXT) return measure;
    return spec->metric == SCHEMA_L2 ? 1 / (1 + measure) : 1 - measure / 2;
}

/* Adds a side's shares to the scores. `fused` has the row for each of `keys`. */
static void fuse_side(struct fusion *fusion, enum fusion_side side, struct value_set *keys,
                      struct value **fused) {
    const struct fusion_spec *spec = fusion->spec;
    struct top_rows *ranked = &fusion->sides[side];
    struct sort_column order[2];
    const struct top_spec top = spec_of_side(fusion, side, order);
    top_rows_sort(ranked, &top);
    if (side == SIDE_TEXT && spec->normalizes_text) top_rows_normalize(ranked, COLUMN_SCORE);
    for (size_t rank = 1; rank <= ranked->count; rank++) {
        struct value *own = ranked->rows[rank - 1];
        double score = score_of(spec, side, own);
        double sum = spec->is_linear ? spec->weights[side] * score
                                     : 1 / (spec->rank_constant + (double)rank);
        struct value **row = &fused[value_set_add(keys, fusion->workspace, own[COLUMN_KEY])];
        if (*row == NULL) {
            *row = own;
        } else {
            sum += (*row)[COLUMN_SCORE].number;
        }
        (*row)[COLUMN_TEXT_SCORE + side] = value_of_number(score);
        (*row)[COLUMN_SCORE] = (*row)[COLUMN_FUSED_SCORE] = value_of_number(sum);
    }
}

bool fusion_finish(struct fusion *fusion, struct aggregation *aggregation) {
    size_t most = fusion->sides[SIDE_TEXT].count + fusion->sides[SIDE_VECTOR].count;
    struct value **fused =
        arena_alloc_zero(&fusion->workspace->arena, most * sizeof(struct value *));
    struct value_set keys = {0};
    fuse_side(fusion, SIDE_TEXT, &keys, fused);
    fuse_side(fusion, SIDE_VECTOR, &keys, fused);
    for (uint32_t i = 0; i < keys.count; i++)
        if (!aggregation_add(aggregation, fused[i], fusion->spec->width, NULL)) return false;
    return true;
}
