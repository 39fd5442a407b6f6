/* The arguments of FT.SEARCH, parsed. */
#pragma once

#include "server/index/query/markup.h"
#include "server/search/query/parsed.h"

enum { SEARCH_RETURN_MAX = 1024 };

/* A field of each document in the reply. */
struct output {
    struct bytes name;
    int precedence; /* The lowest comes first. */
    bool is_distance;
    size_t position; /* Among the query's distances, or the plan's columns. */
};

/* The fields to which HIGHLIGHT or SUMMARIZE applies. */
struct field_choice {
    bool is_on;
    const struct bytes *names; /* None: all TEXT fields. */
    size_t count;
};

bool field_choice_has(const struct field_choice *choice, const struct schema_field *field);

#define NO_COLUMN SIZE_MAX

struct search_plan {
    const struct search_query *query;
    uint64_t offset;
    uint64_t limit;
    struct rank_order order;
    /* For SORTBY on a field whose values the index does not keep, and otherwise NULL. */
    const struct search_column *sort_column;

    bool has_scores;
    bool has_payloads;
    bool has_sort_keys;
    bool has_fields;
    bool has_whole_document; /* It follows the outputs. */
    struct output *outputs;
    size_t output_count;
    struct field_choice highlighted;
    struct highlight_tags tags;
    struct field_choice summarized;
    struct summary_format summary;

    /* What is loaded from each document of the reply. */
    const struct search_column **columns;
    size_t column_count;
    size_t payload_column;
    size_t language_column;
};

static inline bool search_plan_loads(const struct search_plan *plan) {
    return plan->has_fields || plan->has_payloads;
}

static inline bool search_plan_marks_up(const struct search_plan *plan) {
    return plan->highlighted.is_on || plan->summarized.is_on;
}

/* Sets the request's plan. */
bool search_plan_parse(struct search_request *request);

/* A shard's part: the number of matches, the best score, and its rows (struct result_row) in order. */
bool search_plan_run(struct search_request *request, struct search_shard *shard,
                     struct buffer *part);
