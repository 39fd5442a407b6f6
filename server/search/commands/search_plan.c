#include "server/search/commands/search_plan.h"

#include <inttypes.h>

#include "server/base/number.h"

enum { DEFAULT_LIMIT = 10, FILTER_ARGUMENTS = 3, GEOFILTER_ARGUMENTS = 5 };
enum { DEFAULT_FRAGMENTS = 3, DEFAULT_CONTEXT_WORDS = 20 };

struct parser {
    struct search_request *request;
    struct search_plan *plan;
    uint32_t at;
    const struct bytes *returned; /* The arguments of RETURN, or NULL. */
    size_t returned_count;
    struct bytes sort_name; /* Its data is NULL without SORTBY. */
    struct query_filter *filters;
};

/* -- options -- */

static bool is_at(const struct parser *parser, const char *keyword) {
    return parser->at < parser->request->argc &&
           bytes_equal_text_nocase(parser->request->argv[parser->at], keyword);
}

static bool take_keyword(struct parser *parser, const char *keyword) {
    bool is_there = is_at(parser, keyword);
    parser->at += is_there;
    return is_there;
}

static bool parse_limit(struct parser *parser) {
    struct search_request *request = parser->request;
    struct search_plan *plan = parser->plan;
    const struct bytes *numbers = request_take_arguments(request, &parser->at, 2);
    if (numbers == NULL || !number_parse_u64(numbers[0], &plan->offset) ||
        !number_parse_u64(numbers[1], &plan->limit))
        return request_fail(request, "LIMIT needs two numeric arguments");
    if (plan->limit == 0 && plan->offset != 0)
        return request_fail(request, "The `offset` of the LIMIT must be 0 when `num` is 0");
    if (plan->limit > request->rows_max || plan->offset > request->rows_max)
        return request_fail(request, "%s exceeds maximum of %" PRIu64,
                            plan->limit > request->rows_max ? "LIMIT" : "OFFSET",
                            request->rows_max);
    return true;
}

static bool parse_sortby(struct parser *parser) {
    if (parser->sort_name.data != NULL)
        return request_fail(parser->request, "Multiple SORTBY steps are not allowed");
    const struct bytes *name = request_take_arguments(parser->request, &parser->at, 1);
    if (name == NULL) return false;
    parser->sort_name = bytes_from(*name, bytes_start_with(*name, "@"));
    parser->plan->order.is_descending =
        !take_keyword(parser, "ASC") && take_keyword(parser, "DESC");
    return true;
}

static bool parse_filter(struct parser *parser, bool is_geo) {
    struct search_request *request = parser->request;
    struct query_source *source = &parsed_of(request)->source;
    const struct bytes *argv = request_take_arguments(
        request, &parser->at, is_geo ? GEOFILTER_ARGUMENTS : FILTER_ARGUMENTS);
    if (argv == NULL) return false;
    source->filters = parser->filters = arena_extend(
        &request->arena, parser->filters, source->filter_count, sizeof(*parser->filters));
    parser->filters[source->filter_count++] = (struct query_filter){is_geo, argv};
    return true;
}

/* `option` is HIGHLIGHT or SUMMARIZE. */
static bool parse_field_choice(struct parser *parser, const char *option,
                               struct field_choice *choice) {
    struct search_request *request = parser->request;
    if (request->schema->is_json)
        return request_fail(request, "%s is not supported with JSON indexes", option);
    *choice = (struct field_choice){.is_on = true};
    if (!is_at(parser, "FIELDS")) return true;
    if (!request_take_list(request, &parser->at, &choice->names, &choice->count)) return false;
    if (choice->count > SEARCH_RETURN_MAX)
        return request_fail(request, "ERR %s takes at most %d fields", option, SEARCH_RETURN_MAX);
    for (size_t i = 0; i < choice->count; i++) {
        if (schema_find_field(request->schema, choice->names[i]) == NULL)
            return request_fail(request, "Property `%.*s` is not in schema",
                                QUOTED(choice->names[i]));
    }
    return true;
}

static bool parse_highlight(struct parser *parser) {
    struct search_plan *plan = parser->plan;
    plan->tags = (struct highlight_tags){BYTES_LITERAL("<b>"), BYTES_LITERAL("</b>")};
    if (!parse_field_choice(parser, "HIGHLIGHT", &plan->highlighted)) return false;
    if (!is_at(parser, "TAGS")) return true;
    const struct bytes *tags = request_take_arguments(parser->request, &parser->at, 2);
    if (tags != NULL) plan->tags = (struct highlight_tags){tags[0], tags[1]};
    return tags != NULL;
}

static bool parse_count(struct parser *parser, uint32_t min, uint32_t max, uint32_t *out) {
    struct bytes option = parser->request->argv[parser->at];
    const struct bytes *digits = request_take_arguments(parser->request, &parser->at, 1);
    uint64_t count;
    if (digits == NULL || !number_parse_u64(*digits, &count) || count < min || count > max)
        return request_fail(parser->request, "ERR %.*s needs a number from %u to %u",
                            QUOTED(option), min, max);
    *out = (uint32_t)count;
    return true;
}

static bool parse_separator(struct parser *parser) {
    const struct bytes *separator = request_take_arguments(parser->request, &parser->at, 1);
    if (separator != NULL) parser->plan->summary.separator = *separator;
    return separator != NULL;
}

static bool parse_summarize(struct parser *parser) {
    struct summary_format *summary = &parser->plan->summary;
    *summary =
        (struct summary_format){DEFAULT_FRAGMENTS, DEFAULT_CONTEXT_WORDS, BYTES_LITERAL("... ")};
    bool is_fine = parse_field_choice(parser, "SUMMARIZE", &parser->plan->summarized);
    while (is_fine) {
        if (is_at(parser, "FRAGS"))
            is_fine = parse_count(parser, 1, SUMMARY_FRAGMENTS_MAX, &summary->fragment_count);
        else if (is_at(parser, "LEN"))
            is_fine = parse_count(parser, 0, UINT32_MAX, &summary->context_words);
        else if (is_at(parser, "SEPARATOR"))
            is_fine = parse_separator(parser);
        else
            break;
    }
    return is_fine;
}

static bool parse_flag(struct parser *parser) {
    struct search_plan *plan = parser->plan;
    if (take_keyword(parser, "NOCONTENT")) {
        plan->has_fields = false;
    } else if (take_keyword(parser, "WITHSCORES")) {
        plan->has_scores = true;
    } else if (take_keyword(parser, "WITHPAYLOADS")) {
        plan->has_payloads = true;
    } else if (take_keyword(parser, "WITHSORTKEYS")) {
        plan->has_sort_keys = true;
    } else {
        return false;
    }
    return true;
}

static bool parse_option(struct parser *parser) {
    struct search_request *request = parser->request;
    if (is_at(parser, "LIMIT")) return parse_limit(parser);
    if (is_at(parser, "SORTBY")) return parse_sortby(parser);
    if (is_at(parser, "RETURN"))
        return request_take_list(request, &parser->at, &parser->returned, &parser->returned_count);
    if (take_keyword(parser, "SUMMARIZE")) return parse_summarize(parser);
    if (parse_flag(parser)) return true;
    enum option_result result = request_take_option(request, &parser->at);
    if (result != OPTION_IS_OTHER) return result == OPTION_IS_TAKEN;
    if (is_at(parser, "FILTER")) return parse_filter(parser, false);
    if (is_at(parser, "GEOFILTER")) return parse_filter(parser, true);
    if (take_keyword(parser, "HIGHLIGHT")) return parse_highlight(parser);
    return request_fail(request, "Unknown argument `%.*s` at position %u for <main>",
                        QUOTED(request->argv[parser->at]), parser->at - 2);
}

/* -- what the options mean for the parsed query -- */

static bool find_distance(const struct search_plan *plan, struct bytes name, size_t *out_position) {
    for (size_t i = 0; i < search_query_distance_count(plan->query); i++) {
        if (!bytes_equal(search_query_distance_name(plan->query, i), name)) continue;
        *out_position = i;
        return true;
    }
    return false;
}

static bool resolve_order(const struct parser *parser) {
    struct search_request *request = parser->request;
    struct search_plan *plan = parser->plan;
    if (parser->sort_name.data == NULL) return true;
    plan->order.by = RANK_BY_DISTANCE;
    if (find_distance(plan, parser->sort_name, &plan->order.position)) return true;
    const struct schema_field *field = schema_find_field(request->schema, parser->sort_name);
    if (field == NULL)
        return request_fail(request, "Property `%.*s` not loaded nor in schema",
                            QUOTED(parser->sort_name));
    plan->order.by = RANK_BY_VALUE;
    plan->order.position = (size_t)(field - request->schema->fields);
    if (!index_keeps_value(field))
        plan->sort_column = request_add_column(request, field->name, true);
    return true;
}

static size_t add_column(const struct parser *parser, struct bytes name) {
    struct search_plan *plan = parser->plan;
    plan->columns = arena_extend(&parser->request->arena, plan->columns, plan->column_count,
                                 sizeof(struct search_column *));
    plan->columns[plan->column_count] =
        parsed_request_add_column(parsed_of(parser->request), name, COLUMN_FOR_REPLY);
    return plan->column_count++;
}

static bool is_named(const struct field_choice *choice, struct bytes name) {
    for (size_t i = 0; i < choice->count; i++) {
        if (bytes_equal(choice->names[i], name)) return true;
    }
    return false;
}

/* Distances come first, then the fields that SUMMARIZE or HIGHLIGHT names, and then that of SORTBY. */
static int precedence_of(const struct parser *parser, const struct output *output) {
    if (output->is_distance) return 0;
    if (is_named(&parser->plan->summarized, output->name) ||
        is_named(&parser->plan->highlighted, output->name))
        return 1;
    return parser->sort_name.data != NULL && bytes_equal(parser->sort_name, output->name) ? 2 : 3;
}

static void add_output(const struct parser *parser, struct bytes source, struct bytes name) {
    struct search_plan *plan = parser->plan;
    for (size_t i = 0; i < plan->output_count; i++) {
        if (bytes_equal(plan->outputs[i].name, name)) return;
    }
    struct output output = {.name = name};
    output.is_distance = find_distance(plan, source, &output.position);
    if (!output.is_distance) output.position = add_column(parser, source);
    output.precedence = precedence_of(parser, &output);
    plan->outputs =
        arena_extend(&parser->request->arena, plan->outputs, plan->output_count, sizeof(output));
    size_t at = plan->output_count++;
    for (; at > 0 && plan->outputs[at - 1].precedence > output.precedence; at--)
        plan->outputs[at] = plan->outputs[at - 1];
    plan->outputs[at] = output;
}

static bool add_returned_outputs(const struct parser *parser) {
    const struct bytes *words = parser->returned;
    for (size_t i = 0, fields = 0; i < parser->returned_count; i++) {
        struct bytes source = words[i];
        if (i + 1 < parser->returned_count && bytes_equal_text_nocase(words[i + 1], "AS")) i += 2;
        if (i == parser->returned_count)
            return request_fail(parser->request,
                                "RETURN path AS name - must be accompanied with NAME");
        if (++fields > SEARCH_RETURN_MAX)
            return request_fail(parser->request, "ERR RETURN takes at most %d fields",
                                SEARCH_RETURN_MAX);
        add_output(parser, source, words[i]);
    }
    return true;
}

static void add_default_outputs(const struct parser *parser) {
    struct search_plan *plan = parser->plan;
    plan->has_whole_document = true;
    for (size_t i = 0; i < search_query_distance_count(plan->query); i++) {
        struct bytes name = search_query_distance_name(plan->query, i);
        add_output(parser, name, name);
    }
    for (size_t i = 0; i < plan->summarized.count; i++)
        add_output(parser, plan->summarized.names[i], plan->summarized.names[i]);
    for (size_t i = 0; i < plan->highlighted.count; i++)
        add_output(parser, plan->highlighted.names[i], plan->highlighted.names[i]);
    if (plan->order.by == RANK_BY_VALUE) add_output(parser, parser->sort_name, parser->sort_name);
}

static bool resolve_outputs(const struct parser *parser) {
    struct search_plan *plan = parser->plan;
    const struct schema *schema = parser->request->schema;
    if (plan->has_payloads && schema->payload_field.len > 0)
        plan->payload_column = add_column(parser, schema->payload_field);
    if (parser->returned != NULL && parser->returned_count == 0) plan->has_fields = false;
    if (!plan->has_fields) return true;
    if (search_plan_marks_up(plan) && schema->language_field.len > 0)
        plan->language_column = add_column(parser, schema->language_field);
    if (parser->returned != NULL) return add_returned_outputs(parser);
    add_default_outputs(parser);
    return true;
}

bool field_choice_has(const struct field_choice *choice, const struct schema_field *field) {
    return choice->is_on && (choice->count == 0 || is_named(choice, field->name));
}

bool search_plan_parse(struct search_request *request) {
    if (request->argc < 3) return request_fail(request, "No query string provided");
    struct search_plan *plan = request->plan = arena_alloc(&request->arena, sizeof(*plan));
    *plan = (struct search_plan){
        .limit = DEFAULT_LIMIT,
        .order.by = RANK_BY_SCORE,
        .has_fields = true,
        .payload_column = NO_COLUMN,
        .language_column = NO_COLUMN,
    };
    struct parser parser = {.request = request, .plan = plan, .at = 3};
    while (parser.at < request->argc) {
        if (!parse_option(&parser)) return false;
    }
    bool is_scored = plan->limit > 0 && (plan->has_scores || parser.sort_name.data == NULL);
    plan->query = request_add_query(request, request->argv[2], is_scored);
    return plan->query != NULL && resolve_order(&parser) && resolve_outputs(&parser);
}
