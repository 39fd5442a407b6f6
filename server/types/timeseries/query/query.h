/* The arguments of the commands that read ranges or search by labels. */
#pragma once

#include "server/types/timeseries/core/bucket.h"
#include "server/types/timeseries/query/filter.h"
#include "server/types/timeseries/query/rows.h"

#define TSDB_ERROR(text) "ERR TSDB: " text

/* As a parser's result, this stands for the error that names the command. */
#define QUERY_ARITY_ERROR ""

enum {
    QUERY_TIMES_MAX = 16384,
    QUERY_FILTERS_MAX = 1024,
    QUERY_SELECTED_MAX = 50,
    QUERY_JOINED_MAX = 4096,
};

enum query_kind {
    QUERY_RANGE,  /* TS.RANGE */
    QUERY_JOIN,   /* TS.NRANGE */
    QUERY_RANGES, /* TS.MRANGE */
    QUERY_NEWEST, /* TS.MGET */
    QUERY_KEYS,   /* TS.QUERYINDEX */
    QUERY_LABELS, /* TS.QUERYLABELS */
};

/* The aggregators of a series, one for each column of its rows. */
struct aggregators {
    uint32_t count; /* 0: the rows are samples. */
    uint8_t list[ROWS_COLUMNS_MAX];
};

/* What applies to each series. It borrows nothing from the arguments. */
struct range {
    uint64_t from;
    uint64_t to;
    uint64_t limit; /* COUNT, or UINT64_MAX. */
    bool is_reversed;
    bool wants_latest;
    bool filters_values;
    bool fills_gaps; /* EMPTY */
    double min_value;
    double max_value;
    uint64_t *times; /* FILTER_BY_TS, sorted. */
    uint32_t time_count;
    struct grid grid;     /* Without AGGREGATION each time is a bucket. */
    uint64_t time_offset; /* BUCKETTIMESTAMP */
};

struct series_query {
    enum query_kind kind;
    struct range range;
    struct aggregators aggregators;
    /* The rest borrows from the arguments. */
    uint32_t key_count;
    const struct bytes *aggregator_lists; /* One for each key; NULL without AGGREGATION. */
    struct filter *filters;
    uint32_t filter_count;
    const struct bytes *selected; /* SELECTED_LABELS */
    uint32_t selected_count;
    bool shows_labels; /* WITHLABELS */
    bool excludes_empty;
    const struct bytes *label; /* Of GROUPBY or VALUES; or NULL. */
    enum aggregator reducer;   /* AGGREGATOR_NONE: there are no groups. */
};

/* A query for all samples. */
void series_query_init(struct series_query *query, enum query_kind kind, bool is_reversed);
void series_query_deinit(struct series_query *query);

/* The parsers return NULL, or the text of an error. This one takes a command's whole line, which has
 * at least the length that its arity demands. */
const char *series_query_parse(struct series_query *query, const struct bytes *argv, uint32_t argc);
const char *query_parse_bounds(const struct bytes words[2], uint64_t *out_from, uint64_t *out_to);
const char *query_parse_aggregators(struct bytes list, struct aggregators *out);
const char *query_parse_duration(struct bytes text, uint64_t *out);

/* An integer from 0 to TIME_MAX. */
bool query_parse_time(struct bytes text, uint64_t *out);

static inline uint32_t aggregators_column_count(const struct aggregators *aggregators) {
    return aggregators->count == 0 ? 1 : aggregators->count;
}

/* The time that a reply shows for a row. */
static inline uint64_t range_row_time(const struct range *range, uint64_t position) {
    return min_u64(grid_start(range->grid, position) + range->time_offset, TIME_MAX);
}
