#include <float.h>
#include <math.h>

#include "server/base/number.h"
#include "server/index/query/parser_internal.h"
#include "server/index/text/tokenizer.h"

struct attribute {
    struct bytes name;
    struct bytes value;
};

static bool is_named(struct attribute attribute, const char *name) {
    return bytes_equal_text_nocase(attribute.name, name);
}

/* -- Values. The name is one that the parser knows, so it is printable. -- */

static double read_number(struct parser *parser, struct attribute attribute, double min,
                          double max) {
    double number;
    if (number_parse_double(attribute.value, &number) && number >= min && number <= max)
        return number;
    parser_fail(parser, "Invalid value (%s) for `%.*s`: expected a number from %g to %g",
                parser_show(parser, attribute.value), BYTES_PRINTED(attribute.name), min, max);
    return min;
}

static int64_t read_integer(struct parser *parser, struct attribute attribute, int min, int max) {
    int64_t number;
    if (number_parse_i64(attribute.value, &number) && number >= min && number <= max) return number;
    parser_fail(parser, "Invalid value (%s) for `%.*s`: expected an integer from %d to %d",
                parser_show(parser, attribute.value), BYTES_PRINTED(attribute.name), min, max);
    return min;
}

/* Returns whether the value is the first of the two. */
static bool read_choice(struct parser *parser, struct attribute attribute, const char *first,
                        const char *second) {
    if (bytes_equal_text_nocase(attribute.value, first)) return true;
    if (bytes_equal_text_nocase(attribute.value, second)) return false;
    parser_fail(parser, "Invalid value (%s) for `%.*s`: expected %s or %s",
                parser_show(parser, attribute.value), BYTES_PRINTED(attribute.name), first, second);
    return false;
}

static bool read_truth(struct parser *parser, struct attribute attribute) {
    if (attribute.value.len == 1) return read_choice(parser, attribute, "1", "0");
    return read_choice(parser, attribute, "true", "false");
}

static struct bytes read_name(struct parser *parser, struct attribute attribute) {
    buffer_clear(&parser->scratch);
    tokenizer_spell(attribute.value, SPELL_UNESCAPED, &parser->scratch);
    return arena_copy(&parser->query->arena, buffer_view(&parser->scratch));
}

/* -- Attributes. The two setters return false for a name that the node does not take. -- */

static bool set_vector_attribute(struct parser *parser, struct query_node *node,
                                 struct attribute attribute) {
    struct vector_clause *clause = &node->vectors;
    bool is_nearest = node == parser->query->nearest;
    bool has_graph = parser->schema->fields[node->field].vector.algorithm == SCHEMA_HNSW;
    if (is_named(attribute, "YIELD_DISTANCE_AS") || is_named(attribute, "AS")) {
        if (clause->distance_name.len > 0) parser_fail(parser, "The distance is named twice");
        clause->distance_name = read_name(parser, attribute);
    } else if (is_named(attribute, "EF_RUNTIME") && has_graph && is_nearest) {
        clause->ef = (uint32_t)read_integer(parser, attribute, 1, SCHEMA_CANDIDATES_MAX);
    } else if (is_named(attribute, "EPSILON") && has_graph && !is_nearest) {
        clause->epsilon = read_number(parser, attribute, DBL_MIN, DBL_MAX);
    } else if (is_named(attribute, "HYBRID_POLICY")) {
        read_choice(parser, attribute, "ADHOC_BF", "BATCHES"); // This and the next are only hints.
    } else if (is_named(attribute, "BATCH_SIZE")) {
        read_integer(parser, attribute, 1, INT32_MAX);
    } else {
        return false;
    }
    return true;
}

static bool set_attribute(struct parser *parser, struct query_node *node,
                          struct attribute attribute) {
    if (is_named(attribute, "weight")) {
        double weight = read_number(parser, attribute, 0, FLT_MAX);
        node->weight = fmin(node->weight * weight, FLT_MAX);
    } else if (is_named(attribute, "slop")) {
        int64_t slop = read_integer(parser, attribute, -1, INT32_MAX);
        if (node->kind == NODE_AND) node->proximity.slop = slop < 0 ? ANY_SLOP : (uint32_t)slop;
    } else if (is_named(attribute, "inorder")) {
        bool is_in_order = read_truth(parser, attribute);
        if (node->kind == NODE_AND) node->proximity.is_in_order = is_in_order;
    } else if (is_named(attribute, "phonetic")) {
        if (read_truth(parser, attribute))
            parser_fail(parser, "PHONETIC matching is not supported");
    } else {
        return node->kind == NODE_VECTORS && set_vector_attribute(parser, node, attribute);
    }
    return true;
}

static bool accept_attribute_list(struct parser *parser) {
    struct bytes start = parser->rest;
    if (parser_accept(parser, "=>") && parser_accept(parser, "{")) return true;
    parser->rest = start;
    return false;
}

void parse_attributes(struct parser *parser, struct query_node *node) {
    while (parser_peek(parser) == '=' && accept_attribute_list(parser)) {
        if (node == NULL) node = parser_node(parser, NODE_NOTHING);
        while (parser_accept(parser, "$")) {
            struct attribute attribute = {.name = parser_take_word(parser)};
            parser_expect(parser, ":");
            attribute.value = parser_take_value(parser);
            if (!set_attribute(parser, node, attribute))
                parser_fail_at(parser, attribute.name, "Invalid attribute");
            if (!parser_accept(parser, ";")) break;
        }
        parser_expect(parser, "}");
    }
}

/* -- Vectors -- */

/* Takes the parameter with the vector. Returns NULL only after an error. */
static struct query_node *vectors_node(struct parser *parser, struct bytes name) {
    const struct schema_field *field = parser_field(parser, name, FIELD_VECTOR);
    parser_peek(parser);
    struct bytes target = parser_take_parameter(parser);
    if (field == NULL) return parser_fail_at(parser, name, "Expected an indexed VECTOR field");
    if (target.len != schema_vector_bytes(&field->vector)) {
        return parser_fail(parser,
                           "Error parsing vector similarity query: query vector blob size (%zu) "
                           "does not match index's expected size (%zu).",
                           target.len, schema_vector_bytes(&field->vector));
    }
    if (parser->vector_clause_count == QUERY_DISTANCES_MAX)
        return parser_fail(parser, "The query has more than %u vector clauses",
                           QUERY_DISTANCES_MAX);
    struct query_node *node = parser_field_node(parser, NODE_VECTORS, field);
    node->vectors.target = arena_copy(&parser->query->arena, target);
    parser->vector_clauses[parser->vector_clause_count++] = node;
    return node;
}

struct query_node *parse_vector_range(struct parser *parser, struct bytes name) {
    struct attribute attribute = {BYTES_LITERAL("VECTOR_RANGE"), parser_take_value(parser)};
    double radius = read_number(parser, attribute, 0, INFINITY);
    struct query_node *node = vectors_node(parser, name);
    parser_expect(parser, "]");
    if (node != NULL) node->vectors.radius = radius;
    return node;
}

static struct bytes default_distance_name(struct parser *parser, const struct query_node *node) {
    buffer_clear(&parser->scratch);
    buffer_append_text(&parser->scratch, "__");
    buffer_append_bytes(&parser->scratch, parser->schema->fields[node->field].name);
    buffer_append_text(&parser->scratch, "_score");
    return arena_copy(&parser->query->arena, buffer_view(&parser->scratch));
}

void parse_nearest(struct parser *parser) {
    parser_expect(parser, "[");
    if (!parser_accept_keyword(parser, "KNN")) parser_fail_syntax(parser);
    struct attribute count = {BYTES_LITERAL("KNN"), parser_take_value(parser)};
    parser_expect(parser, "@");
    struct query_node *node = vectors_node(parser, parser_take_word(parser));
    if (node == NULL) return;
    parser->query->nearest = node;
    node->vectors.k = (uint32_t)read_integer(parser, count, 0, QUERY_NEAREST_MAX);

    while (!parser->has_failed && !parser_accept(parser, "]")) {
        struct attribute option = {.name = parser_take_word(parser)};
        option.value = parser_take_value(parser);
        if (!set_vector_attribute(parser, node, option))
            parser_fail_at(parser, option.name, "Invalid option for this vector field");
    }
    parse_attributes(parser, node);
    if (node->vectors.distance_name.len == 0)
        node->vectors.distance_name = default_distance_name(parser, node);
}
