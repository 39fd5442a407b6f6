/* VSIM: the elements whose vectors are the most similar to another one. */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/dispatch/execution/command_room.h"
#include "server/types/vectorset/filter.h"
#include "server/types/vectorset/vectorset_internal.h"

/* With this EF the ten nearest of 100,000 vectors are found, as with the default of Redis. */
enum { COUNT_DEFAULT = 10, EF_DEFAULT = 200, FILTER_EFFORT = 100 };

struct similarity {
    const struct vectorset *set;
    uint8_t *data; /* The vector that is looked for, as the set stores vectors. */
    struct vector target;
    struct filter *filter;
    int64_t count;
    int64_t ef;
    int64_t filter_ef; /* How many nodes a search with a filter visits; 0: not given. */
    double distance_max;
    bool has_scores;
    bool has_attributes;
    bool is_exact;
};

static bool fail(struct command_context *context, const char *error) {
    reply_error(context->reply, error);
    return false;
}

/* -- what is looked for -- */

static void set_target(struct similarity *query, const float *values) {
    const struct vector_shape *shape = &query->set->graph.shape;
    query->data = mem_alloc(shape->bytes);
    query->target = vector_encode(shape, values, query->data);
}

static bool read_element(struct command_context *context, struct similarity *query) {
    const struct vectorset *set = query->set;
    uint32_t node = vectorset_find(set, context->argv[3]);
    if (node == VECTORSET_NONE) return fail(context, "ERR element not found in set");
    struct vector vector = graph_vector(&set->graph, node);
    float *values = mem_alloc(set->graph.shape.dim * sizeof(float));
    vector_decode(&set->graph.shape, &vector, values);
    set_target(query, values);
    mem_free(values);
    return true;
}

static bool take_values(struct command_context *context, struct similarity *query,
                        const struct vector_words *words) {
    const struct vectorset *set = query->set;
    uint32_t dim = set->graph.shape.dim;
    if (set->projection != NULL && words->dim == set->input_dim) {
        float *projected = mem_alloc(dim * sizeof(float));
        vectorset_project(set, words->values, projected);
        set_target(query, projected);
        mem_free(projected);
        return true;
    }
    if (words->dim == dim) {
        set_target(query, words->values);
        return true;
    }
    if (set->projection != NULL) {
        reply_error_format(context->reply,
                           "ERR Input dimension mismatch for projection - got %u but projection "
                           "expects %u",
                           words->dim, set->input_dim);
    } else {
        reply_error_format(context->reply, "ERR Vector dimension mismatch - got %u but set has %u",
                           words->dim, dim);
    }
    return false;
}

static bool read_target(struct command_context *context, struct similarity *query,
                        uint32_t *out_next) {
    *out_next = 4;
    if (context_argument_is(context, 2, "ELE")) return read_element(context, query);
    struct vector_words words;
    if (!vector_words_read(context, 2, &words))
        return fail(context, "ERR invalid vector specification");
    bool is_read = take_values(context, query, &words);
    mem_free(words.values);
    *out_next = words.next;
    return is_read;
}

/* -- options -- */

static bool read_filter(struct command_context *context, struct bytes text,
                        struct similarity *query) {
    struct bytes near;
    if (!command_room_require(context, filter_needed_bytes(text.len))) return false;
    filter_destroy(query->filter);
    query->filter = filter_create(text, &near);
    if (query->filter != NULL) return true;
    if (text.len > FILTER_MAX_BYTES) return fail(context, "ERR FILTER expression is too long");
    reply_error_format(context->reply, "ERR syntax error in FILTER expression near: %.*s",
                       BYTES_PRINTED(near));
    return false;
}

/* The largest score is 1 for distance 0, the smallest 0 for distance 2. */
static bool read_epsilon(struct command_context *context, uint32_t argument,
                         struct similarity *query) {
    double epsilon = 0;
    if (!number_parse_double(context->argv[argument], &epsilon) || epsilon <= 0)
        return fail(context, "ERR invalid EPSILON");
    query->distance_max = epsilon * 2;
    return true;
}

static bool read_option(struct command_context *context, uint32_t *inout_at,
                        struct similarity *query) {
    uint32_t at = (*inout_at)++;
    bool has_value = at + 1 < context->argc;
    if (context_argument_is(context, at, "WITHSCORES")) return query->has_scores = true;
    if (context_argument_is(context, at, "WITHATTRIBS")) return query->has_attributes = true;
    if (context_argument_is(context, at, "TRUTH")) return query->is_exact = true;
    if (context_argument_is(context, at, "NOTHREAD")) return true; // Workers are threads already.
    if (!has_value) return fail(context, "ERR syntax error in VSIM command");
    uint32_t value = (*inout_at)++;
    if (context_argument_is(context, at, "COUNT"))
        return context_integer_in(context, value, 1, INT64_MAX, &query->count, "ERR invalid COUNT");
    if (context_argument_is(context, at, "EF"))
        return context_integer_in(context, value, 1, INT64_MAX, &query->ef, "ERR invalid EF");
    if (context_argument_is(context, at, "FILTER-EF"))
        return context_integer_in(context, value, 1, INT64_MAX, &query->filter_ef,
                                  "ERR invalid FILTER-EF");
    if (context_argument_is(context, at, "EPSILON")) return read_epsilon(context, value, query);
    if (context_argument_is(context, at, "FILTER"))
        return read_filter(context, context->argv[value], query);
    return fail(context, "ERR syntax error in VSIM command");
}

/* -- the reply -- */

static void reply_element(struct reply_writer *reply, const struct similarity *query,
                          const struct near *near) {
    reply_bulk(reply, vectorset_name(query->set, near->node));
    // With both, RESP3 has them in an array as the value of the element's name.
    if (query->has_scores && query->has_attributes && reply_is_resp3(reply)) reply_array(reply, 2);
    if (query->has_scores) vectorset_reply_number(reply, 1.0 - (double)near->distance / 2);
    if (!query->has_attributes) return;
    struct bytes attributes = vectorset_attributes(query->set, near->node);
    if (attributes.len == 0) {
        reply_null(reply);
    } else {
        reply_bulk(reply, attributes);
    }
}

static void reply_elements(struct reply_writer *reply, const struct similarity *query,
                           const struct near *near, uint32_t count) {
    while (count > 0 && (double)near[count - 1].distance > query->distance_max)
        count--;
    size_t parts = 1u + query->has_scores + query->has_attributes;
    if (parts > 1 && reply_is_resp3(reply)) {
        reply_map(reply, count);
    } else {
        reply_array(reply, count * parts);
    }
    for (uint32_t i = 0; i < count; i++)
        reply_element(reply, query, &near[i]);
}

/* -- the search -- */

static bool accept_element(void *arg, uint32_t node) {
    const struct similarity *query = arg;
    return filter_matches(query->filter, vectorset_attributes(query->set, node));
}

static uint32_t at_most(int64_t wanted, uint32_t limit) {
    return wanted < limit ? (uint32_t)wanted : limit;
}

static void search(struct command_context *context, struct similarity *query) {
    const struct graph *graph = &query->set->graph;
    struct graph_query wanted = {
        .target = query->target,
        .count = at_most(query->count, graph->count),
        .ef = at_most(query->ef > query->count ? query->ef : query->count, graph->count),
        .accepts = query->filter == NULL ? NULL : accept_element,
        .arg = query,
        .steps_max = (uint64_t)query->filter_ef,
    };
    if (wanted.steps_max == 0) wanted.steps_max = (uint64_t)wanted.count * FILTER_EFFORT;
    struct near *near = mem_alloc(wanted.count * sizeof(*near));
    uint32_t count =
        query->is_exact ? graph_scan(graph, &wanted, near) : graph_search(graph, &wanted, near);
    reply_elements(context->reply, query, near, count);
    mem_free(near);
}

void vectorset_vsim(struct command_context *context) {
    struct key key = context_key(context, 0);
    bool failed;
    const struct record *record = context_find_typed(context, &key, RECORD_VECTORSET, &failed);
    if (failed) return;
    if (record == NULL) {
        reply_empty_array(context->reply);
        return;
    }
    struct similarity query = {
        .set = vectorset_of(record),
        .count = COUNT_DEFAULT,
        .ef = EF_DEFAULT,
        .distance_max = 2,
    };
    uint32_t at = 0;
    bool is_read = read_target(context, &query, &at);
    while (is_read && at < context->argc)
        is_read = read_option(context, &at, &query);
    if (is_read) search(context, &query);
    filter_destroy(query.filter);
    mem_free(query.data);
}
