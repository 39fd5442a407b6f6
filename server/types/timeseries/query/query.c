#include "server/types/timeseries/query/query.h"

#include <stdlib.h>

#include "server/base/mem.h"
#include "server/base/number.h"

struct parser {
    struct series_query *query;
    const struct bytes *at;
    const struct bytes *end;
    const struct bytes *bounds;
    const struct bytes *alignment; /* NULL: there is no ALIGN. */
};

void series_query_init(struct series_query *query, enum query_kind kind, bool is_reversed) {
    *query = (struct series_query){
        .kind = kind,
        .range = {.to = TIME_MAX, .limit = UINT64_MAX, .is_reversed = is_reversed, .grid = {1, 0}},
        .key_count = 1,
    };
}

void series_query_deinit(struct series_query *query) {
    mem_free(query->range.times);
    mem_free(query->filters);
}

static size_t left(const struct parser *parser) {
    return (size_t)(parser->end - parser->at);
}

static bool is_at(const struct parser *parser, const char *keyword) {
    return left(parser) > 0 && bytes_equal_text_nocase(*parser->at, keyword);
}

static bool take(struct parser *parser, const char *keyword) {
    bool is_there = is_at(parser, keyword);
    parser->at += is_there;
    return is_there;
}

/* -- single words -- */

bool query_parse_time(struct bytes text, uint64_t *out) {
    int64_t time = 0;
    if (!number_parse_i64(text, &time) || time < 0) return false;
    *out = (uint64_t)time;
    return true;
}

const char *query_parse_bounds(const struct bytes words[2], uint64_t *out_from, uint64_t *out_to) {
    *out_from = 0;
    *out_to = TIME_MAX;
    if (!bytes_equal_text(words[0], "-") && !query_parse_time(words[0], out_from))
        return TSDB_ERROR("wrong fromTimestamp");
    if (!bytes_equal_text(words[1], "+") && !query_parse_time(words[1], out_to))
        return TSDB_ERROR("wrong toTimestamp");
    return NULL;
}

const char *query_parse_aggregators(struct bytes list, struct aggregators *out) {
    out->count = 0;
    for (size_t begin = 0, end = 0; end <= list.len; end++) {
        if (end < list.len && list.data[end] != ',') continue;
        if (end == begin) return TSDB_ERROR("Empty aggregation type in list");
        if (out->count == ROWS_COLUMNS_MAX) return TSDB_ERROR("Too many aggregation types");
        enum aggregator aggregator = aggregator_find(bytes_part(list, begin, end - begin));
        if (aggregator == AGGREGATOR_NONE) return TSDB_ERROR("Unknown aggregation type");
        out->list[out->count++] = (uint8_t)aggregator;
        begin = end + 1;
    }
    return NULL;
}

const char *query_parse_duration(struct bytes text, uint64_t *out) {
    int64_t duration = 0;
    if (!number_parse_i64(text, &duration)) return TSDB_ERROR("Couldn't parse AGGREGATION");
    if (duration <= 0) return TSDB_ERROR("bucketDuration must be greater than zero");
    *out = (uint64_t)duration;
    return NULL;
}

/* -- the options of a range -- */

static const char *parse_count(struct parser *parser) {
    int64_t count = 0;
    if (left(parser) == 0) return TSDB_ERROR("COUNT argument is missing");
    if (!number_parse_i64(*parser->at++, &count)) return TSDB_ERROR("Couldn't parse COUNT");
    parser->query->range.limit = (uint64_t)count;
    return count > 0 ? NULL : TSDB_ERROR("Invalid COUNT value");
}

static const char *parse_values(struct parser *parser) {
    struct range *range = &parser->query->range;
    if (left(parser) < 2) return TSDB_ERROR("FILTER_BY_VALUE one or more arguments are missing");
    if (!number_parse_double(*parser->at++, &range->min_value))
        return TSDB_ERROR("Couldn't parse MIN");
    if (!number_parse_double(*parser->at++, &range->max_value))
        return TSDB_ERROR("Couldn't parse MAX");
    range->filters_values = true;
    return NULL;
}

static int compare_times(const void *a, const void *b) {
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

static const char *parse_times(struct parser *parser) {
    struct range *range = &parser->query->range;
    range->times =
        mem_realloc(range->times, min_u64(left(parser) + 1, QUERY_TIMES_MAX) * sizeof(uint64_t));
    range->time_count = 0;
    for (uint64_t time; left(parser) > 0 && query_parse_time(*parser->at, &time); parser->at++) {
        if (range->time_count == QUERY_TIMES_MAX)
            return TSDB_ERROR("FILTER_BY_TS takes at most 16384 timestamps");
        range->times[range->time_count++] = time;
    }
    qsort(range->times, range->time_count, sizeof(uint64_t), compare_times);
    return range->time_count > 0 ? NULL
                                 : TSDB_ERROR("FILTER_BY_TS one or more arguments are missing");
}

/* Client libraries also send "low" and "high". */
static const char *parse_bucket_time(struct parser *parser) {
    struct range *range = &parser->query->range;
    if (take(parser, "~") || take(parser, "mid")) {
        range->time_offset = range->grid.duration / 2;
    } else if (take(parser, "+") || take(parser, "end") || take(parser, "high")) {
        range->time_offset = range->grid.duration;
    } else if (!take(parser, "-") && !take(parser, "start") && !take(parser, "low")) {
        return TSDB_ERROR("unknown BUCKETTIMESTAMP parameter");
    }
    return NULL;
}

static bool has_list_for_each_key(const struct parser *parser) {
    size_t count = 0;
    while (count < left(parser) && !number_parse_i64(parser->at[count], &(int64_t){0}))
        count++;
    return count == left(parser) || count == parser->query->key_count;
}

static const char *parse_aggregation(struct parser *parser) {
    struct series_query *query = parser->query;
    if (query->kind == QUERY_JOIN && !has_list_for_each_key(parser))
        return TSDB_ERROR("the number of AGGREGATION arguments must be equal to numkeys");
    if (left(parser) <= query->key_count) return TSDB_ERROR("Couldn't parse AGGREGATION");
    const char *error = NULL;
    query->aggregator_lists = parser->at;
    for (uint32_t i = 0; i < query->key_count && error == NULL; i++)
        error = query_parse_aggregators(*parser->at++, &query->aggregators);
    if (error == NULL) error = query_parse_duration(*parser->at++, &query->range.grid.duration);
    query->range.fills_gaps = take(parser, "EMPTY");
    if (error == NULL && take(parser, "BUCKETTIMESTAMP")) error = parse_bucket_time(parser);
    query->range.fills_gaps |= take(parser, "EMPTY");
    return error;
}

static const char *apply_alignment(const struct parser *parser) {
    struct range *range = &parser->query->range;
    const struct parser word = {.at = parser->alignment, .end = parser->end};
    uint64_t alignment = 0;
    if (parser->query->aggregators.count == 0)
        return TSDB_ERROR("ALIGN parameter can only be used with AGGREGATION");
    if (is_at(&word, "-") || is_at(&word, "start")) {
        if (!query_parse_time(parser->bounds[0], &alignment))
            return TSDB_ERROR("start alignment can only be used with explicit start timestamp");
    } else if (is_at(&word, "+") || is_at(&word, "end")) {
        if (!query_parse_time(parser->bounds[1], &alignment))
            return TSDB_ERROR("end alignment can only be used with explicit end timestamp");
    } else if (!query_parse_time(*word.at, &alignment)) {
        return TSDB_ERROR("unknown ALIGN parameter");
    }
    range->grid = grid_of(range->grid.duration, alignment);
    return NULL;
}

static const char *parse_range_option(struct parser *parser) {
    if (take(parser, "AGGREGATION")) return parse_aggregation(parser);
    if (take(parser, "COUNT")) return parse_count(parser);
    if (take(parser, "FILTER_BY_VALUE")) return parse_values(parser);
    if (take(parser, "FILTER_BY_TS")) return parse_times(parser);
    if (take(parser, "EMPTY"))
        return TSDB_ERROR("EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag");
    if (take(parser, "BUCKETTIMESTAMP"))
        return TSDB_ERROR(
            "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag");
    if (!take(parser, "ALIGN"))
        return TSDB_ERROR("unknown argument among the options of the range");
    if (left(parser) == 0) return QUERY_ARITY_ERROR;
    parser->alignment = parser->at++;
    return NULL;
}

/* -- labels -- */

static bool ends_selection(const struct parser *parser) {
    static const char *const keywords[] = {"FILTER", "FILTER_BY_TS", "FILTER_BY_VALUE",
                                           "COUNT",  "AGGREGATION",  "GROUPBY",
                                           "REDUCE", "LIMIT"};
    // Clients put these behind the names, too. In lower case they are still names, as they are for Redis.
    static const char *const capitals[] = {"ALIGN", "LATEST", "WITHLABELS", "EXCLUDEEMPTY"};
    bool ends = left(parser) == 0;
    for (size_t i = 0; !ends && i < ARRAY_COUNT(keywords); i++)
        ends = is_at(parser, keywords[i]);
    for (size_t i = 0; !ends && i < ARRAY_COUNT(capitals); i++)
        ends = bytes_equal_text(*parser->at, capitals[i]);
    return ends;
}

static const char *parse_selection(struct parser *parser) {
    struct series_query *query = parser->query;
    query->selected = parser->at;
    for (query->selected_count = 0; !ends_selection(parser); parser->at++)
        query->selected_count++;
    if (query->selected_count > QUERY_SELECTED_MAX)
        return TSDB_ERROR("SELECTED_LABELS takes at most 50 names");
    return query->selected_count > 0 ? NULL
                                     : TSDB_ERROR("SELECT_LABELS should have at least 1 parameter");
}

static const char *parse_groups(struct parser *parser) {
    struct series_query *query = parser->query;
    if (left(parser) != 3) return QUERY_ARITY_ERROR;
    query->label = parser->at++;
    if (!take(parser, "REDUCE")) return QUERY_ARITY_ERROR;
    query->reducer = aggregator_find(*parser->at++);
    if (aggregator_is_in(query->reducer, 1 << AGGREGATOR_NONE | 1 << AGGREGATOR_FIRST |
                                             1 << AGGREGATOR_LAST | 1 << AGGREGATOR_TWA))
        return TSDB_ERROR("Invalid reducer type");
    if (query->aggregators.count > 1)
        return TSDB_ERROR("GROUPBY is not allowed when multiple aggregators are specified");
    return query->excludes_empty ? TSDB_ERROR("EXCLUDEEMPTY is not allowed with GROUPBY") : NULL;
}

/* Reads all that is left. */
static const char *parse_filters(struct parser *parser) {
    struct series_query *query = parser->query;
    bool has_matcher = false;
    query->filters =
        mem_alloc(min_u64(left(parser) + 1, QUERY_FILTERS_MAX) * sizeof(struct filter));
    while (left(parser) > 0 && !(query->kind == QUERY_RANGES && is_at(parser, "GROUPBY"))) {
        if (query->filter_count == QUERY_FILTERS_MAX)
            return TSDB_ERROR("a query takes at most 1024 filters");
        struct filter *filter = &query->filters[query->filter_count++];
        if (!filter_parse(*parser->at++, filter)) return TSDB_ERROR("failed parsing labels");
        has_matcher |= filter_is_matcher(filter);
    }
    if (query->filter_count == 0) return TSDB_ERROR("missing labels for filter argument");
    if (!has_matcher) return TSDB_ERROR("please provide at least one matcher");
    return take(parser, "GROUPBY") ? parse_groups(parser) : NULL;
}

/* -- commands -- */

static const char *parse_option(struct parser *parser) {
    struct series_query *query = parser->query;
    bool is_by_labels = query->kind >= QUERY_RANGES;
    if (take(parser, "LATEST")) {
        query->range.wants_latest = true;
    } else if (is_by_labels && take(parser, "WITHLABELS")) {
        query->shows_labels = true;
    } else if (is_by_labels && take(parser, "SELECTED_LABELS")) {
        return parse_selection(parser);
    } else if (is_by_labels && take(parser, "FILTER")) {
        return parse_filters(parser);
    } else if (query->kind == QUERY_NEWEST) {
        return QUERY_ARITY_ERROR;
    } else if (is_by_labels && take(parser, "EXCLUDEEMPTY")) {
        query->excludes_empty = true;
    } else if (is_by_labels && take(parser, "GROUPBY")) {
        return TSDB_ERROR("GROUPBY should always come after filter");
    } else {
        return parse_range_option(parser);
    }
    return NULL;
}

static const char *parse_options(struct parser *parser) {
    const struct series_query *query = parser->query;
    while (left(parser) > 0) {
        const char *error = parse_option(parser);
        if (error != NULL) return error;
    }
    if (query->shows_labels && query->selected_count > 0)
        return TSDB_ERROR("cannot accept WITHLABELS and SELECT_LABELS together");
    if (query->kind < QUERY_RANGES || query->filter_count > 0) return NULL;
    return query->kind == QUERY_NEWEST ? QUERY_ARITY_ERROR : TSDB_ERROR("missing FILTER argument");
}

static const char *parse_range(struct parser *parser, uint64_t key_count) {
    struct range *range = &parser->query->range;
    if (left(parser) < key_count + 2) return QUERY_ARITY_ERROR;
    if (key_count > QUERY_JOINED_MAX) return TSDB_ERROR("numkeys is above the limit of 4096");
    parser->query->key_count = (uint32_t)max_u64(key_count, 1);
    parser->bounds = parser->at + key_count;
    parser->at += key_count + 2;
    const char *error = query_parse_bounds(parser->bounds, &range->from, &range->to);
    if (error == NULL) error = parse_options(parser);
    return error == NULL && parser->alignment != NULL ? apply_alignment(parser) : error;
}

static const char *parse_label_listing(struct parser *parser) {
    if (take(parser, "VALUES")) {
        if (left(parser) == 0) return QUERY_ARITY_ERROR;
        parser->query->label = parser->at++;
    } else if (!take(parser, "LABELS")) {
        return TSDB_ERROR("unknown subtype, must be one of LABELS|VALUES");
    }
    if (left(parser) == 0) return NULL;
    return take(parser, "FILTER") ? parse_filters(parser) : TSDB_ERROR("missing FILTER argument");
}

const char *series_query_parse(struct series_query *query, const struct bytes *argv,
                               uint32_t argc) {
    struct parser parser = {.query = query, .at = argv + 1, .end = argv + argc};
    uint64_t key_count = query->kind == QUERY_RANGE;
    if (query->kind == QUERY_NEWEST) return parse_options(&parser);
    if (query->kind == QUERY_KEYS) return parse_filters(&parser);
    if (query->kind == QUERY_LABELS) return parse_label_listing(&parser);
    if (query->kind == QUERY_JOIN &&
        (!query_parse_time(*parser.at++, &key_count) || key_count == 0))
        return TSDB_ERROR("numkeys must be a positive integer");
    return parse_range(&parser, key_count);
}
