/* A parsed query (docs/reference/search-queries.md).
 *
 * Parsing reads only the schema, so it needs no lock. A query copies what it needs of its source, keeps a
 * reference to the schema, and never changes: any threads may use it at once.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/index/schema/schema.h"

#define QUERY_BYTES_MAX (1u << 20) /* Of the text, with its parameters and synonyms. */
#define QUERY_DEPTH_MAX 128u
#define QUERY_NODES_MAX 65536u   /* Words, tags, ranges and operators. */
#define QUERY_PATTERNS_MAX 1024u /* Prefixes, fuzzy words and their like. */
#define QUERY_DISTANCES_MAX 8u   /* KNN and VECTOR_RANGE clauses. */
#define QUERY_NEAREST_MAX 1000000u
#define QUERY_SYNONYMS_MAX 1024u /* Of one word. */
#define QUERY_MIN_PREFIX_DEFAULT 2u

struct analyzer;
struct query;

/* FILTER field low high, or GEOFILTER field lon lat radius unit: the arguments after the keyword. */
struct query_filter {
    bool is_geo;
    const struct bytes *argv;
};

struct query_source {
    struct bytes text;
    unsigned dialect;           /* 1 to 4. */
    const struct bytes *params; /* Names and values in turn. A name that repeats is an error. */
    size_t param_count;         /* Of pairs. */
    unsigned language;          /* LANGUAGE, or the schema's. */
    uint32_t
        min_prefix_bytes;  /* A shorter prefix, suffix or infix finds nothing. 0: the default. */
    bool scores_only_text; /* Tags add nothing to a score. */
    bool is_verbatim;
    bool keeps_stop_words; /* NOSTOPWORDS */
    bool is_in_order;
    bool has_slop;
    uint32_t slop;
    const struct bytes *in_fields; /* None: all fields. */
    size_t in_field_count;
    const struct bytes *in_keys; /* NULL: all keys. */
    size_t in_key_count;
    const struct query_filter *filters;
    size_t filter_count;
};

/* Returns NULL after appending the text for a client to `error`. The analyzer lends its stemmers. */
struct query *query_parse(const struct schema *schema, const struct query_source *source,
                          struct analyzer *analyzer, struct buffer *error);
void query_destroy(struct query *query); /* NULL is fine. */

/* Whether the query has a KNN clause. Each shard then finds its own k nearest. The caller keeps the k
 * nearest of them all (RANK_BY_DISTANCE), and only then sorts and pages. */
bool query_is_nearest(const struct query *query, uint32_t *out_k);

/* Whether the default of `min_prefix_bytes` would have given another query. */
bool query_depends_on_min_prefix(const struct query *query);

/* The distances that a hit has, such as "__v_score". That of KNN is the first. */
size_t query_distance_count(const struct query *query);
struct bytes query_distance_name(const struct query *query, size_t position);

/* Appends the tree of the query, a line for each node: the reply of FT.EXPLAIN. After QUERY_BYTES_MAX
 * bytes it ends with "...". */
void query_explain(const struct query *query, struct buffer *out);
