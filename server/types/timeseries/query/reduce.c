#include "server/types/timeseries/query/reduce.h"

#include "server/base/mem.h"
#include "server/types/timeseries/query/heap.h"

/* The columns of a partial result. A reducer has the first so many. A sum takes two. */
enum { COUNT, MIN, MAX, SUM, SCALED_SUM = SUM + 2, SQUARES, COLUMNS = SQUARES + 2 };

/* Members mostly have the same buckets. So the heap is used once for this many positions. */
enum { WINDOW = 64 };

struct member {
    struct rows_reader reader;
    void *owned;
};

struct group_by {
    enum aggregator reducer;
    enum reduction_stage stage;
    uint32_t column_count;
    bool has_met_damage;
    struct heap members; /* By the position of their next row. */
    uint64_t first;      /* The window's first position. */
    uint64_t used;       /* A bit for each of its positions that has a row. */
    double window[WINDOW][COLUMNS];
    struct rows_writer rows;
};

uint32_t group_by_column_count(enum aggregator reducer) {
    if (aggregator_is_in(reducer, AGGREGATORS_OF_COUNT)) return MIN;
    if (aggregator_is_in(reducer, AGGREGATORS_OF_EXTREMES)) return SUM;
    return aggregator_is_in(reducer, AGGREGATORS_OF_SPREAD) ? COLUMNS : SQUARES;
}

/* -- arithmetic -- */

/* Knuth's two-sum: the second double gathers what rounding takes from the first. */
static void add_exactly(double sum[2], double high, double low) {
    double total = sum[0] + high;
    double added = total - sum[0];
    sum[1] += (sum[0] - (total - added)) + (high - added) + low;
    sum[0] = total;
}

static void add_value(const struct group_by *reduction, double *partial, double value) {
    if (!aggregators_take(1u << reduction->reducer, value)) return;
    partial[COUNT]++;
    partial[MIN] = value < partial[MIN] ? value : partial[MIN];
    partial[MAX] = value > partial[MAX] ? value : partial[MAX];
    if (reduction->column_count <= SUM) return;
    add_exactly(partial + SUM, value, 0);
    partial[SCALED_SUM] += value * OVERFLOW_SCALE;
    if (reduction->column_count <= SQUARES) return;
    double square = value * value;
    add_exactly(partial + SQUARES, square, fma(value, value, -square));
}

static void add_partial(double *partial, const struct rows_reader *reader) {
    double other[COLUMNS] = {0};
    for (uint32_t i = 0; i < reader->column_count; i++)
        other[i] = rows_reader_value(reader, i);
    partial[COUNT] += other[COUNT];
    partial[MIN] = other[MIN] < partial[MIN] ? other[MIN] : partial[MIN];
    partial[MAX] = other[MAX] > partial[MAX] ? other[MAX] : partial[MAX];
    add_exactly(partial + SUM, other[SUM], other[SUM + 1]);
    partial[SCALED_SUM] += other[SCALED_SUM];
    add_exactly(partial + SQUARES, other[SQUARES], other[SQUARES + 1]);
}

/* The squared distances from the mean: (count * squares - sum * sum) / count. */
static double squared_distances(const double *partial) {
    if (partial[MIN] == partial[MAX]) return 0;
    const double *sum = partial + SUM;
    const double *squares = partial + SQUARES;
    double count = partial[COUNT];
    double left = count * squares[0];
    double right = sum[0] * sum[0];
    double difference[2] = {left, fma(count, squares[0], -left) + count * squares[1]};
    add_exactly(difference, -right, -fma(sum[0], sum[0], -right) - (2 * sum[0] + sum[1]) * sum[1]);
    return (difference[0] + difference[1]) / count;
}

static double result_of(enum aggregator reducer, const double *partial) {
    if (aggregator_is_in(reducer, AGGREGATORS_OF_COUNT)) return partial[COUNT];
    if (partial[COUNT] == 0) return NAN;
    if (reducer == AGGREGATOR_MIN) return partial[MIN];
    if (reducer == AGGREGATOR_MAX) return partial[MAX];
    if (reducer == AGGREGATOR_RANGE) return partial[MAX] - partial[MIN];
    if (aggregator_is_in(reducer, AGGREGATORS_OF_SPREAD))
        return aggregator_spread(reducer, squared_distances(partial), partial[COUNT]);
    double sum = partial[SUM] + partial[SUM + 1];
    double divisor = reducer == AGGREGATOR_AVG ? partial[COUNT] : 1;
    return isfinite(sum) ? sum / divisor : partial[SCALED_SUM] / divisor / OVERFLOW_SCALE;
}

/* -- joining -- */

static bool is_before(const void *left, const void *right) {
    return ((const struct member *)left)->reader.row->time <
           ((const struct member *)right)->reader.row->time;
}

struct group_by *group_by_create(enum aggregator reducer, enum reduction_stage stage) {
    struct group_by *reduction = mem_alloc_zero(sizeof(*reduction));
    reduction->reducer = reducer;
    reduction->stage = stage;
    reduction->column_count = group_by_column_count(reducer);
    reduction->members.is_before = is_before;
    return reduction;
}

static void member_destroy(struct member *member) {
    rows_reader_deinit(&member->reader);
    mem_free(member->owned);
    mem_free(member);
}

void group_by_destroy(struct group_by *reduction) {
    if (reduction == NULL) return;
    while (heap_first(&reduction->members) != NULL)
        member_destroy(heap_pop(&reduction->members));
    buffer_deinit(&reduction->members.items);
    mem_free(reduction);
}

void group_by_begin(struct group_by *reduction, struct buffer *out) {
    rows_writer_init(&reduction->rows, out,
                     reduction->stage == REDUCE_MEMBERS ? reduction->column_count : 1);
}

static void queue_member(struct group_by *reduction, struct member *member) {
    if (member->reader.row != NULL) return heap_push(&reduction->members, member);
    reduction->has_met_damage |= member->reader.left > 0;
    member_destroy(member);
}

void group_by_add(struct group_by *reduction, struct rows rows, void *owned) {
    struct member *member = mem_alloc(sizeof(*member));
    member->owned = owned;
    rows_reader_init(&member->reader, rows, false);
    rows_reader_next(&member->reader);
    queue_member(reduction, member);
}

static bool is_in_window(const struct group_by *reduction, const struct rows_reader *reader) {
    return reader->row != NULL && reader->row->time - reduction->first < WINDOW;
}

static void read_window(struct group_by *reduction, struct rows_reader *reader) {
    static const double nothing[COLUMNS] = {[MIN] = INFINITY, [MAX] = -INFINITY};
    for (; is_in_window(reduction, reader); rows_reader_next(reader)) {
        uint64_t at = reader->row->time - reduction->first;
        if ((reduction->used >> at & 1) == 0)
            memcpy(reduction->window[at], nothing, sizeof(nothing));
        reduction->used |= UINT64_C(1) << at;
        if (reduction->stage == REDUCE_MEMBERS) {
            add_value(reduction, reduction->window[at], reader->row->value);
        } else {
            add_partial(reduction->window[at], reader);
        }
    }
}

static void write_window(struct group_by *reduction) {
    for (; reduction->used != 0; reduction->used &= reduction->used - 1) {
        unsigned at = (unsigned)__builtin_ctzll(reduction->used);
        double *row = reduction->window[at];
        if (reduction->stage == REDUCE_PARTIALS) row[0] = result_of(reduction->reducer, row);
        rows_writer_add(&reduction->rows, reduction->first + at, row);
    }
}

bool group_by_step(struct group_by *reduction) {
    struct member *member = heap_pop(&reduction->members);
    if (member == NULL) {
        write_window(reduction);
        rows_writer_finish(&reduction->rows);
        return true;
    }
    if (!is_in_window(reduction, &member->reader)) {
        write_window(reduction);
        reduction->first = member->reader.row->time;
    }
    read_window(reduction, &member->reader);
    queue_member(reduction, member);
    return false;
}

uint64_t group_by_row_count(const struct group_by *reduction) {
    return reduction->rows.count;
}

bool group_by_has_met_damage(const struct group_by *reduction) {
    return reduction->has_met_damage;
}
