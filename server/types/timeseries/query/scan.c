#include "server/types/timeseries/query/scan.h"

#include "server/base/mem.h"

static const struct sample no_number = {UINT64_MAX, NAN};

struct series_snapshot series_snapshot(const struct series *series, const struct sample *latest) {
    struct series_snapshot snapshot = {samples_snapshot(&series->samples), series_horizon(series)};
    if (latest != NULL) samples_put(&snapshot.samples, *latest);
    return snapshot;
}

/* -- the samples that pass the filters -- */

static void open_cursor(const struct range_scan *scan, struct samples_cursor *cursor, uint64_t from,
                        uint64_t end) {
    const struct range *range = scan->range;
    from = max_u64(from, scan->series->horizon);
    if (range->time_count > 0) {
        from = max_u64(from, range->times[0]);
        end = min_u64(end, range->times[range->time_count - 1] + 1);
    }
    if (end == 0) from = end = 1; // The range is empty, and end - 1 must not wrap around.
    if (scan->phase == SCAN_LAST || scan->phase == SCAN_BEFORE) {
        samples_cursor_init_backward(cursor, &scan->series->samples, from, end - 1);
    } else {
        samples_cursor_init(cursor, &scan->series->samples, from, end - 1);
    }
}

static bool passes(const struct range *range, struct sample sample) {
    if (range->filters_values &&
        !(sample.value >= range->min_value && sample.value <= range->max_value))
        return false;
    const uint64_t *time = range->times;
    for (uint32_t count = range->time_count; count > 1; count -= count / 2)
        time += time[count / 2] <= sample.time ? count / 2 : 0;
    return range->time_count == 0 || *time == sample.time;
}

static bool next_run(const struct range *range, struct samples_cursor *cursor) {
    if (!samples_cursor_next(cursor)) return false;
    if (!range->filters_values && range->time_count == 0) return true;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < cursor->count; i++) {
        if (passes(range, cursor->run[i])) cursor->run[kept++] = cursor->run[i];
    }
    cursor->count = kept;
    return true;
}

/* The run's first number in the cursor's direction. */
static bool find_number(const struct samples_cursor *cursor, struct sample *out) {
    for (uint32_t i = 0; i < cursor->count; i++) {
        const struct sample *sample = &cursor->run[cursor->is_backward ? cursor->count - 1 - i : i];
        if (isnan(sample->value)) continue;
        *out = *sample;
        return true;
    }
    return false;
}

/* -- the phases before the rows; each step returns whether its phase is over -- */

static bool is_needed(const struct range_scan *scan, enum scan_phase phase) {
    const struct range *range = scan->range;
    bool looks_outside = range->fills_gaps || aggregator_is_in(AGGREGATOR_TWA, scan->set);
    if (phase == SCAN_AFTER) return looks_outside;
    if (phase == SCAN_LAST) return range->is_reversed && range->limit != UINT64_MAX;
    return phase != SCAN_BEFORE || looks_outside ||
           (aggregator_is_in(AGGREGATOR_LAST, scan->set) && (scan->set & AGGREGATORS_OF_NAN) != 0);
}

static void enter(struct range_scan *scan, enum scan_phase phase) {
    while (!is_needed(scan, phase))
        phase++;
    scan->phase = phase;
    uint64_t end = scan->range->to + 1;
    if (phase == SCAN_AFTER) open_cursor(scan, &scan->cursor, end, TIME_MAX + 1);
    if (phase == SCAN_LAST || phase == SCAN_ROWS)
        open_cursor(scan, &scan->cursor, scan->begin, end);
    if (phase == SCAN_BEFORE) open_cursor(scan, &scan->cursor, 0, scan->begin);
    if (phase == SCAN_DONE) rows_writer_finish(&scan->rows);
}

/* Begins `count` buckets before the end of the one that has `time`. */
static void begin_before(struct range_scan *scan, uint64_t time, uint64_t count) {
    const struct range *range = scan->range;
    uint64_t index = sub_or_zero(grid_index(range->grid, time), count - 1);
    scan->begin = max_u64(range->from, grid_start(range->grid, index));
}

static bool seek_last_rows(struct range_scan *scan) {
    const struct range *range = scan->range;
    if (range->fills_gaps && !isnan(scan->after.value)) {
        begin_before(scan, range->to, range->limit);
        return true;
    }
    if (!next_run(range, &scan->cursor)) return true;
    for (uint32_t i = scan->cursor.count; i-- > 0;) {
        const struct sample sample = scan->cursor.run[i];
        if (range->fills_gaps) {
            begin_before(scan, sample.time, range->limit);
            return true;
        }
        bool is_taken = scan->set == 0 || aggregators_take(scan->set, sample.value);
        if (!is_taken || (scan->found_count > 0 && sample.time >= scan->begin)) continue;
        begin_before(scan, sample.time, 1);
        if (++scan->found_count == range->limit) return true;
    }
    return false;
}

static bool seek_before(struct range_scan *scan) {
    const struct samples_cursor *cursor = &scan->cursor;
    if (!next_run(scan->range, &scan->cursor)) return true;
    bool is_found = find_number(cursor, &scan->before);
    bool is_in_range =
        cursor->count > 0 && cursor->run[cursor->count - 1].time >= scan->range->from;
    scan->has_bucket |= scan->range->fills_gaps && (is_found || is_in_range);
    scan->index = grid_index(scan->range->grid, scan->begin);
    return is_found;
}

/* -- rows -- */

/* The cursor is at the first sample after the bucket, which is nearly always the number. */
static struct sample number_from(struct range_scan *scan, uint64_t time) {
    if (scan->next.time >= time || find_number(&scan->cursor, &scan->next)) return scan->next;
    struct samples_cursor ahead;
    scan->next = scan->after;
    open_cursor(scan, &ahead, time, scan->range->to + 1);
    while (next_run(scan->range, &ahead) && !find_number(&ahead, &scan->next))
        continue;
    return scan->next;
}

static double twa_of(struct range_scan *scan) {
    const struct range *range = scan->range;
    uint64_t end = grid_start(range->grid, scan->index + 1);
    return bucket_twa(&scan->bucket, scan->before, number_from(scan, end),
                      max_u64(grid_start(range->grid, scan->index), range->from),
                      min_u64(end, range->to));
}

static inline double result_of(struct range_scan *scan, enum aggregator aggregator) {
    const struct bucket *bucket = &scan->bucket;
    // The usual case needs no call.
    if (aggregator == AGGREGATOR_AVG && bucket->count > 0 && isfinite(bucket->sum))
        return bucket->sum / (double)(int64_t)bucket->count;
    if (aggregator == AGGREGATOR_LAST && bucket->count == 0) return scan->before.value;
    return aggregator == AGGREGATOR_TWA ? twa_of(scan) : bucket_result(bucket, aggregator);
}

/* Writes the bucket's row, if it has one, and moves to the next bucket. */
static ALWAYS_INLINE void close_bucket(struct range_scan *scan) {
    struct bucket *bucket = &scan->bucket;
    if ((bucket->count > 0 && aggregators_take(scan->set, 0)) ||
        (bucket->nan_count > 0 && aggregators_take(scan->set, NAN)) || scan->range->fills_gaps) {
        double values[ROWS_COLUMNS_MAX];
        for (uint32_t i = 0; i < scan->aggregators.count; i++)
            values[i] = result_of(scan, scan->aggregators.list[i]);
        rows_writer_add(&scan->rows, scan->index, values);
    }
    if (bucket->count > 0) scan->before = bucket->last;
    bucket_clear(bucket);
    scan->index++;
}

static bool is_full(const struct range_scan *scan) {
    return scan->rows.count == scan->range->limit;
}

/* Writes some of the empty buckets before the one with the index `end`. */
static void fill_gap(struct range_scan *scan, uint64_t end) {
    uint64_t count = min_u64(end - scan->index, scan->range->limit - scan->rows.count);
    if (count > (SCAN_FILLED_MAX - scan->filled_count) / scan->aggregators.count) {
        scan->phase = SCAN_TOO_LONG;
        return;
    }
    for (count = min_u64(count, BLOCK_SAMPLES); count > 0; count--) {
        scan->filled_count += scan->aggregators.count;
        close_bucket(scan);
    }
}

static bool is_bucket_empty(const struct range_scan *scan) {
    return scan->bucket.count + scan->bucket.nan_count == 0;
}

static bool finish_buckets(struct range_scan *scan) {
    if (!is_bucket_empty(scan)) close_bucket(scan);
    if (!scan->range->fills_gaps || !scan->has_bucket || isnan(scan->after.value)) return true;
    uint64_t end = grid_index(scan->range->grid, scan->range->to) + 1;
    fill_gap(scan, end);
    return scan->index == end || is_full(scan);
}

static bool aggregate_run(struct range_scan *scan) {
    struct samples_cursor *cursor = &scan->cursor;
    const struct grid grid = scan->range->grid;
    if (cursor->count == 0 && !next_run(scan->range, cursor)) return finish_buckets(scan);
    while (cursor->count > 0 && !is_full(scan)) {
        uint64_t time = cursor->run[0].time;
        if (!scan->has_bucket ||
            (time >= grid_start(grid, scan->index + 1) && is_bucket_empty(scan))) {
            if (scan->has_bucket && scan->range->fills_gaps) {
                fill_gap(scan, grid_index(grid, time));
                break;
            }
            scan->has_bucket = true;
            scan->index = grid_index(grid, time);
        }
        uint32_t taken = bucket_add(&scan->bucket, scan->set, cursor->run, cursor->count,
                                    grid_start(grid, scan->index + 1));
        cursor->run += taken;
        cursor->count -= taken;
        if (cursor->count > 0) close_bucket(scan);
    }
    return is_full(scan);
}

static bool copy_run(struct range_scan *scan) {
    struct samples_cursor *cursor = &scan->cursor;
    if (!next_run(scan->range, cursor)) return true;
    for (uint32_t i = 0; i < cursor->count && !is_full(scan); i++)
        rows_writer_add(&scan->rows, cursor->run[i].time, &cursor->run[i].value);
    return is_full(scan);
}

/* -- the whole -- */

struct range_scan *range_scan_create(const struct range *range) {
    struct range_scan *scan = mem_alloc(sizeof(*scan));
    scan->range = range;
    scan->filled_count = 0;
    return scan;
}

void range_scan_begin(struct range_scan *scan, const struct series_snapshot *series,
                      const struct aggregators *aggregators, struct buffer *out) {
    scan->series = series;
    scan->aggregators = *aggregators;
    scan->set = 0;
    for (uint32_t i = 0; i < aggregators->count; i++)
        scan->set |= 1u << aggregators->list[i];
    scan->begin = scan->range->from;
    scan->found_count = scan->index = scan->next.time = 0;
    scan->after = scan->before = no_number;
    scan->has_bucket = false;
    bucket_clear(&scan->bucket);
    rows_writer_init(&scan->rows, out, aggregators_column_count(aggregators));
    scan->rows.seeks_decimals = aggregators->count == 0;
    enter(scan, scan->range->from <= scan->range->to ? SCAN_AFTER : SCAN_DONE);
}

static bool run_phase(struct range_scan *scan) {
    switch (scan->phase) {
    case SCAN_AFTER:
        return !next_run(scan->range, &scan->cursor) || find_number(&scan->cursor, &scan->after);
    case SCAN_LAST:
        return seek_last_rows(scan);
    case SCAN_BEFORE:
        return seek_before(scan);
    case SCAN_ROWS:
        return scan->set == 0 ? copy_run(scan) : aggregate_run(scan);
    default:
        return false;
    }
}

enum scan_phase range_scan_step(struct range_scan *scan) {
    if (run_phase(scan) && scan->phase < SCAN_DONE) enter(scan, scan->phase + 1);
    return scan->phase;
}
