#include <math.h>

#include "server/base/merge_sort.h"
#include "server/base/number.h"
#include "server/index/query/parser_internal.h"

enum { CIRCLE_NUMBERS = 3 }; // Longitude, latitude and radius.

struct bound {
    double value;
    bool is_excluded;
};

/* Reads "5" or "(5". */
static bool read_bound(struct bytes text, struct bound *out) {
    out->is_excluded = bytes_start_with(text, "(");
    return number_parse_double(bytes_from(text, out->is_excluded), &out->value);
}

static struct bound take_bound(struct parser *parser) {
    bool is_excluded = parser_accept(parser, "(");
    bool is_negated = parser_accept(parser, "-");
    struct bytes start = parser->rest;
    struct bound bound = {0};
    if (!read_bound(parser_take_value(parser), &bound))
        parser_fail_at(parser, start, "Syntax error: expected a number");
    return (struct bound){is_negated ? -bound.value : bound.value,
                          is_excluded || bound.is_excluded};
}

static struct query_node *numbers_node(struct parser *parser, const struct schema_field *field,
                                       struct bound low, struct bound high) {
    if (low.value > high.value)
        return parser_fail(parser, "Invalid numeric range (min > max): [%.17g %.17g]", low.value,
                           high.value);
    struct query_node *node = parser_field_node(parser, NODE_NUMBERS, field);
    node->numbers = (struct key_range){sort_key_of_double(low.value) + low.is_excluded,
                                       sort_key_of_double(high.value) - high.is_excluded};
    return node;
}

static double metres_of(struct bytes unit) {
    static const struct {
        char name[3];
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    for (size_t i = 0; i < ARRAY_COUNT(units); i++)
        if (bytes_equal_text_nocase(unit, units[i].name)) return units[i].metres;
    return 0;
}

static struct query_node *circle_node(struct parser *parser, const struct schema_field *field,
                                      const struct bound numbers[CIRCLE_NUMBERS],
                                      struct bytes unit) {
    struct geo_point centre = {numbers[0].value, numbers[1].value};
    if (fabs(centre.longitude) > 180 || fabs(centre.latitude) > 90)
        return parser_fail(parser, "Invalid GeoFilter lat/lon");
    if (numbers[2].value <= 0) return parser_fail(parser, "Invalid GeoFilter radius");
    if (metres_of(unit) == 0) return parser_fail(parser, "Invalid GeoFilter unit");
    struct query_node *node = parser_field_node(parser, NODE_CIRCLE, field);
    node->circle =
        (struct geo_area){.centre = centre, .radius = numbers[2].value * metres_of(unit)};
    return node;
}

struct query_node *parse_range(struct parser *parser, struct bytes name) {
    struct bound numbers[CIRCLE_NUMBERS];
    numbers[0] = take_bound(parser);
    bool is_single =
        parser->source->dialect >= 2 && !numbers[0].is_excluded && parser_peek(parser) == ']';
    numbers[1] = is_single ? numbers[0] : take_bound(parser);
    if (parser_accept(parser, "]"))
        return numbers_node(parser, parser_field(parser, name, FIELD_NUMERIC), numbers[0],
                            numbers[1]);

    numbers[2] = take_bound(parser);
    struct bytes unit = parser_take_value(parser);
    parser_expect(parser, "]");
    return circle_node(parser, parser_field(parser, name, FIELD_GEO), numbers, unit);
}

struct query_node *parse_comparison(struct parser *parser, struct bytes name) {
    while (parser_accept_here(parser, " "))
        continue;
    uint8_t sign = parser_take(parser, 1).data[0];
    bool is_strict = !parser_accept_here(parser, "=");
    if (is_strict && (sign == '=' || sign == '!')) return parser_fail_syntax(parser);
    struct bound bound = take_bound(parser);
    if (bound.is_excluded) return parser_fail_syntax(parser);
    bound.is_excluded = is_strict;

    struct bound low = sign == '<' ? (struct bound){.value = -INFINITY} : bound;
    struct bound high = sign == '>' ? (struct bound){.value = INFINITY} : bound;
    struct query_node *node =
        numbers_node(parser, parser_field(parser, name, FIELD_NUMERIC), low, high);
    return sign == '!' ? parser_wrap(parser, NODE_NOT, node) : node;
}

struct query_node *parse_filter(struct parser *parser, const struct query_filter *filter) {
    enum field_type type = filter->is_geo ? FIELD_GEO : FIELD_NUMERIC;
    const struct schema_field *field = schema_find_field(parser->schema, filter->argv[0]);
    bool fits = field != NULL && field->type == type;
    if (!fits && parser->source->dialect >= 2)
        return parser_fail(parser, "Unknown %s field `%s`", schema_type_name(type),
                           parser_show(parser, filter->argv[0]));
    if (!fits || (field->flags & FIELD_NOINDEX)) field = NULL;

    struct bound numbers[CIRCLE_NUMBERS] = {0};
    for (size_t i = 0; i < (filter->is_geo ? CIRCLE_NUMBERS : 2); i++) {
        if (!read_bound(filter->argv[1 + i], &numbers[i]))
            return parser_fail(parser, "Bad number in a filter: %s",
                               parser_show(parser, filter->argv[1 + i]));
    }
    return filter->is_geo ? circle_node(parser, field, numbers, filter->argv[1 + CIRCLE_NUMBERS])
                          : numbers_node(parser, field, numbers[0], numbers[1]);
}
