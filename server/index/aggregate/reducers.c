#include "server/index/aggregate/reducers.h"

#include <math.h>
#include <stdlib.h>

#include "server/base/check.h"

/* Which member of the state a reducer uses. */
enum storage { SUMS, EXTREME, NUMBERS, DISTINCT, BEST };

static const enum storage storage_of[] = {
    [REDUCE_COUNT] = SUMS,         [REDUCE_SUM] = SUMS,
    [REDUCE_AVG] = SUMS,           [REDUCE_STDDEV] = SUMS,
    [REDUCE_MIN] = EXTREME,        [REDUCE_MAX] = EXTREME,
    [REDUCE_QUANTILE] = NUMBERS,   [REDUCE_COUNT_DISTINCT] = DISTINCT,
    [REDUCE_TOLIST] = DISTINCT,    [REDUCE_FIRST_VALUE] = BEST,
    [REDUCE_RANDOM_SAMPLE] = BEST,
};

/* -- adding rows -- */

static void add_number(struct reduction *state, enum reducer_kind kind, struct arena *arena,
                       double number) {
    if (storage_of[kind] == SUMS) {
        exact_sum_add(&state->sum, arena, number);
        if (kind == REDUCE_STDDEV) exact_sum_add_product(&state->squares, arena, number, number);
    } else if (isnan(number)) {
        return; // It has no rank among the others.
    } else if (kind == REDUCE_QUANTILE) {
        state->numbers = arena_extend(arena, state->numbers, state->count, sizeof(number));
        state->numbers[state->count] = number;
    } else if (state->count == 0 || (number < state->extreme) == (kind == REDUCE_MIN)) {
        state->extreme = number + 0.0; // The two zeros are equal, so the same one must always win.
    }
    state->count++;
}

/* A list counts as its items. */
static void add_value(struct reduction *state, const struct reducer *reducer,
                      struct workspace *workspace, struct value value) {
    double number;
    if (value.kind == VALUE_LIST && reducer->kind != REDUCE_COUNT_DISTINCT) {
        for (uint32_t i = 0; i < value.len; i++)
            add_value(state, reducer, workspace, value.items[i]);
    } else if (storage_of[reducer->kind] == DISTINCT) {
        value_set_add(&state->distinct, workspace, value);
    } else if (reducer->kind == REDUCE_RANDOM_SAMPLE) {
        uint64_t lot =
            value_hash(value_of_number((double)workspace->sampled_count++), workspace->seed);
        const struct value entry[] = {value, value_of_number((double)lot)};
        top_rows_offer(&state->best, &reducer->top, workspace, entry);
    } else if (value_to_number(value, &number)) {
        add_number(state, reducer->kind, &workspace->arena, number);
    }
}

static void add_first(struct reduction *state, const struct reducer *reducer,
                      struct workspace *workspace, const struct value *row) {
    struct value entry[1 + ROW_ORDER_COLUMNS_MAX];
    entry[0] = row[reducer->column];
    for (size_t i = 0; i < reducer->by.count; i++)
        entry[1 + i] = row[reducer->by.columns[i].column];
    top_rows_offer(&state->best, &reducer->top, workspace, entry);
}

void reduction_add(struct reduction *state, const struct reducer *reducer,
                   struct workspace *workspace, const struct value *row) {
    if (reducer->kind == REDUCE_COUNT) {
        state->count++;
        return;
    }
    if (!value_exists(row[reducer->column])) return;
    if (reducer->kind == REDUCE_FIRST_VALUE) {
        add_first(state, reducer, workspace, row);
    } else {
        add_value(state, reducer, workspace, row[reducer->column]);
    }
}

/* -- between nodes -- */

void reduction_write(const struct reduction *state, const struct reducer *reducer,
                     struct buffer *out) {
    switch (storage_of[reducer->kind]) {
    case SUMS:
        value_write_count(out, state->count);
        exact_sum_write(&state->sum, out);
        exact_sum_write(&state->squares, out);
        return;
    case EXTREME:
        value_write_count(out, state->count > 0);
        if (state->count > 0) value_write(out, value_of_number(state->extreme));
        return;
    case NUMBERS:
        value_write_count(out, state->count);
        for (uint64_t i = 0; i < state->count; i++)
            value_write(out, value_of_number(state->numbers[i]));
        return;
    case DISTINCT:
        value_write_count(out, state->distinct.count);
        row_write(state->distinct.items, state->distinct.count, out);
        return;
    case BEST:
        top_rows_write(&state->best, &reducer->top, out);
        return;
    }
}

bool reduction_merge(struct reduction *state, const struct reducer *reducer,
                     struct workspace *workspace, struct value_reader *reader) {
    if (storage_of[reducer->kind] == BEST)
        return top_rows_merge(&state->best, &reducer->top, workspace, reader);
    if (storage_of[reducer->kind] == SUMS) {
        state->count += value_read_count(reader);
        exact_sum_merge(&state->sum, &workspace->arena, reader);
        exact_sum_merge(&state->squares, &workspace->arena, reader);
        return true;
    }
    for (size_t left = value_read_length(reader); left > 0; left--) {
        arena_reset(&workspace->scratch);
        add_value(state, reducer, workspace, value_read(reader, &workspace->scratch));
        if (!workspace_proceed(workspace)) return false;
    }
    return true;
}

/* -- results -- */

/* The textbook formula subtracts two nearly equal numbers, which is harmless as both are exact. */
static double standard_deviation(const struct reduction *state, struct arena *scratch) {
    if (state->count < 2) return 0;
    double n = (double)state->count;
    const struct exact_sum *sum = &state->sum;
    struct exact_sum spread = {0};
    for (uint32_t i = 0; i < state->squares.count; i++)
        exact_sum_add_product(&spread, scratch, n, state->squares.parts[i]);
    for (uint32_t i = 0; i < sum->count; i++)
        for (uint32_t j = 0; j < sum->count; j++)
            exact_sum_add_product(&spread, scratch, -sum->parts[i], sum->parts[j]);
    return sqrt(fabs(exact_sum_round(&spread)) / (n * (n - 1)));
}

static int compare_numbers(const void *a, const void *b) {
    double left = *(const double *)a;
    double right = *(const double *)b;
    return (left > right) - (left < right);
}

static double quantile(struct reduction *state, double fraction) {
    if (state->count == 0) return NAN;
    qsort(state->numbers, state->count, sizeof(double), compare_numbers);
    return state->numbers[(size_t)fmax(ceil(fraction * (double)state->count), 1) - 1];
}

static int compare_values(const void *a, const void *b) {
    return value_compare(*(const struct value *)a, *(const struct value *)b);
}

static struct value sorted_list(struct value_set *set) {
    if (set->count > 1) qsort(set->items, set->count, sizeof(*set->items), compare_values);
    return value_of_list(set->items, set->count);
}

static struct value sampled_list(const struct top_rows *best, struct arena *scratch) {
    struct value *items = arena_alloc(scratch, best->count * sizeof(*items));
    for (size_t i = 0; i < best->count; i++)
        items[i] = best->rows[i][0];
    return value_of_list(items, best->count);
}

struct value reduction_finish(struct reduction *state, const struct reducer *reducer,
                              struct arena *scratch) {
    double count = (double)state->count;
    switch (reducer->kind) {
    case REDUCE_COUNT:
        return value_of_number(count);
    case REDUCE_SUM:
        return value_of_number(count == 0 ? NAN : exact_sum_round(&state->sum));
    case REDUCE_AVG:
        return value_of_number(count == 0 ? NAN : exact_sum_round(&state->sum) / count);
    case REDUCE_STDDEV:
        return value_of_number(standard_deviation(state, scratch));
    case REDUCE_MIN:
        return value_of_number(count == 0 ? INFINITY : state->extreme);
    case REDUCE_MAX:
        return value_of_number(count == 0 ? -INFINITY : state->extreme);
    case REDUCE_QUANTILE:
        return value_of_number(quantile(state, reducer->quantile));
    case REDUCE_COUNT_DISTINCT:
        return value_of_number(state->distinct.count);
    case REDUCE_TOLIST:
        return sorted_list(&state->distinct);
    case REDUCE_FIRST_VALUE:
        return state->best.count == 0 ? value_null() : state->best.rows[0][0];
    case REDUCE_RANDOM_SAMPLE:
        return sampled_list(&state->best, scratch);
    }
    UNREACHABLE();
}

void reduction_deinit(struct reduction *state, const struct reducer *reducer,
                      struct workspace *workspace) {
    if (storage_of[reducer->kind] == BEST) top_rows_clear(&state->best, workspace);
}
