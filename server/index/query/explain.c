#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/base/utf8.h"
#include "server/index/query/tree.h"
#include "server/index/text/document.h"

static void append_field(struct buffer *out, const struct schema_field *field) {
    buffer_append_text(out, " @");
    utf8_append_printable(out, field->name);
}

static void append_number(struct buffer *out, const char *label, double number) {
    char digits[NUMBER_SHORTEST_TEXT_MAX];
    buffer_append_text(out, label);
    buffer_append(out, digits, number_format_shortest(number, digits));
}

static void explain_terms(const struct schema *schema, const struct query_node *node,
                          struct buffer *out) {
    static const char spaces[][8] = {"WORD", "STEM", "MISSING", "TAG"};
    static const char kinds[][10] = {"", " PREFIX", " SUFFIX", " INFIX", " WILDCARD", " FUZZY"};
    const struct pattern *pattern = &node->terms.pattern;
    const uint8_t *name = pattern->name.data;
    uint64_t space = varint_read(&name);
    buffer_append_format(out, "%s%s \"", spaces[min_u64(space, TERMS_TAGS)], kinds[pattern->kind]);
    utf8_append_printable(out, term_name_text(pattern->name));
    buffer_append_u8(out, '"');
    if (pattern->kind == PATTERN_FUZZY) append_number(out, " edits ", pattern->edits);

    if (space < TERMS_TAGS && field_set_is_all(&node->terms.fields)) return;
    buffer_append_text(out, " in");
    size_t start = out->len;
    if (space >= TERMS_TAGS) append_field(out, &schema->fields[space - TERMS_TAGS]);
    for (size_t i = 0; space < TERMS_TAGS && i < schema->field_count; i++)
        if (field_set_has(&node->terms.fields, &schema->fields[i]))
            append_field(out, &schema->fields[i]);
    if (out->len == start) buffer_append_text(out, " no field");
}

static void explain_vectors(const struct query *query, const struct query_node *node,
                            struct buffer *out) {
    const struct vector_clause *clause = &node->vectors;
    append_field(out, &query->schema->fields[node->field]);
    if (node == query->nearest) {
        append_number(out, " nearest ", clause->k);
    } else {
        append_number(out, " within ", clause->radius);
    }
    if (clause->ef > 0) append_number(out, " ef ", clause->ef);
    if (clause->epsilon > 0) append_number(out, " epsilon ", clause->epsilon);
    if (clause->distance_name.len > 0) buffer_append_text(out, " as ");
    utf8_append_printable(out, clause->distance_name);
}

static void explain_details(const struct query *query, const struct query_node *node,
                            struct buffer *out) {
    switch (node->kind) {
    case NODE_TERMS:
        explain_terms(query->schema, node, out);
        break;
    case NODE_VECTORS:
        explain_vectors(query, node, out);
        break;
    case NODE_NUMBERS:
        append_field(out, &query->schema->fields[node->field]);
        append_number(out, " from ", number_of_key(node->numbers.min));
        append_number(out, " to ", number_of_key(node->numbers.max));
        break;
    case NODE_CIRCLE:
        append_field(out, &query->schema->fields[node->field]);
        append_number(out, " within ", node->circle.radius);
        append_number(out, " m of ", node->circle.centre.longitude);
        append_number(out, ",", node->circle.centre.latitude);
        break;
    case NODE_KEYS:
        buffer_append_format(out, " %zu", node->keys.count);
        break;
    case NODE_AND:
        if (node->proximity.slop != ANY_SLOP) append_number(out, " slop ", node->proximity.slop);
        if (node->proximity.is_in_order) buffer_append_text(out, " in order");
        break;
    default:
        break;
    }
}

static void explain_node(const struct query *query, const struct query_node *node, int depth,
                         size_t end, struct buffer *out) {
    static const char names[][10] = {
        [NODE_NOTHING] = "NOTHING",   [NODE_ALL] = "ALL",        [NODE_NUMBERS] = "NUMERIC",
        [NODE_CIRCLE] = "GEO",        [NODE_VECTORS] = "VECTOR", [NODE_KEYS] = "KEYS",
        [NODE_AND] = "INTERSECT",     [NODE_OR] = "UNION",       [NODE_NOT] = "NOT",
        [NODE_OPTIONAL] = "OPTIONAL",
    };
    if (out->len > end) return;
    buffer_append_format(out, "%*s%s", 2 * depth, "", names[node->kind]);
    explain_details(query, node, out);
    if (node->weight != 1) append_number(out, " weight ", node->weight);
    buffer_append_u8(out, '\n');
    FOR_EACH_CHILD (child, node) {
        explain_node(query, child, depth + 1, end, out);
    }
}

void query_explain(const struct query *query, struct buffer *out) {
    size_t end = out->len + QUERY_BYTES_MAX;
    if (query->nearest != NULL) explain_node(query, query->nearest, 0, end, out);
    explain_node(query, query->root, query->nearest != NULL, end, out);
    if (out->len > end) buffer_append_text(out, "...\n");
}
