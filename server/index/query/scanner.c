#include <stdio.h>
#include <stdlib.h>

#include "server/base/minmax.h"
#include "server/base/utf8.h"
#include "server/index/query/parser_internal.h"
#include "server/index/text/tokenizer.h"

enum { SHOWN_BYTES_MAX = 40 };

/* -- Errors -- */

void *parser_fail(struct parser *parser, const char *format, ...) {
    if (!parser->has_failed) {
        va_list args;
        va_start(args, format);
        buffer_append_format_list(parser->error, format, args);
        va_end(args);
    }
    parser->has_failed = true;
    parser_take(parser, parser->rest.len);
    return NULL;
}

const char *parser_show(struct parser *parser, struct bytes text) {
    buffer_clear(&parser->scratch);
    utf8_append_printable(&parser->scratch,
                          bytes_part(text, 0, min_u64(text.len, SHOWN_BYTES_MAX)));
    buffer_append_u8(&parser->scratch, '\0');
    return (const char *)parser->scratch.data;
}

void *parser_fail_at(struct parser *parser, struct bytes at, const char *what) {
    size_t offset = (uintptr_t)at.data - (uintptr_t)parser->source->text.data;
    return parser_fail(parser, "%s at offset %zu near %s", what, offset,
                       at.len > 0 ? parser_show(parser, at) : "the end of the query");
}

void *parser_fail_syntax(struct parser *parser) {
    return parser_fail_at(parser, parser->rest, "Syntax error");
}

void parser_count_bytes(struct parser *parser, size_t bytes) {
    parser->text_bytes += bytes;
    if (parser->text_bytes > QUERY_BYTES_MAX)
        parser_fail(parser, "The query is longer than %u bytes, with its parameters and synonyms",
                    QUERY_BYTES_MAX);
}

/* -- Characters -- */

static size_t skip_digits(struct bytes text, size_t from) {
    while (from < text.len && text.data[from] >= '0' && text.data[from] <= '9')
        from++;
    return from;
}

static size_t skip_one_of(struct bytes text, size_t from, uint8_t one, uint8_t other) {
    return from + (from < text.len && (text.data[from] == one || text.data[from] == other));
}

size_t number_length(struct bytes text) {
    size_t start = skip_one_of(text, 0, '-', '+');
    size_t point = skip_digits(text, start);
    size_t fraction = skip_one_of(text, point, '.', '.');
    size_t end = skip_digits(text, fraction);
    if (end == fraction) end = point;
    if (end == start) return 0;

    size_t after_e = skip_one_of(text, end, 'e', 'E');
    size_t exponent = skip_one_of(text, after_e, '-', '+');
    return after_e > end && skip_digits(text, exponent) > exponent ? skip_digits(text, exponent)
                                                                   : end;
}

size_t quoted_length(struct bytes text) {
    for (size_t i = 1; i < text.len; i += text.data[i] == '\\' ? 2 : 1)
        if (text.data[i] == text.data[0]) return i + 1;
    return 0;
}

/* An apostrophe within a word, or one without a partner, quotes nothing. */
static bool is_at_single_quote(const struct parser *parser) {
    bool follows_letter =
        parser->rest.len < parser->source->text.len && tokenizer_is_letter(parser->rest.data[-1]);
    return parser->source->dialect >= 2 && !follows_letter && quoted_length(parser->rest) > 0;
}

static bool is_at_blank(const struct parser *parser) {
    uint8_t byte = parser->rest.data[0];
    if (tokenizer_is_letter(byte)) return false;
    switch (byte) {
    case '\0':
    case ' ':
        return true;
    case '\\':
        return parser->rest.len == 1;
    case '@':
    case '$':
        return tokenizer_word_length(bytes_from(parser->rest, 1)) == 0;
    case '=':
        return !bytes_start_with(parser->rest, "=>");
    case '\'':
        return !is_at_single_quote(parser);
    default:
        return strchr("(){}[]|-~:;\"%*", byte) == NULL;
    }
}

struct bytes parser_take(struct parser *parser, size_t len) {
    struct bytes taken = bytes_part(parser->rest, 0, len);
    parser->rest = bytes_from(parser->rest, len);
    return taken;
}

int parser_peek(struct parser *parser) {
    while (parser->rest.len > 0 && is_at_blank(parser))
        parser_take(parser, 1);
    return parser->rest.len > 0 ? parser->rest.data[0] : END_OF_QUERY;
}

bool parser_accept_here(struct parser *parser, const char *symbol) {
    if (parser->rest.len == 0 || parser->rest.data[0] != (uint8_t)symbol[0] ||
        !bytes_start_with(parser->rest, symbol))
        return false;
    parser_take(parser, strlen(symbol));
    return true;
}

bool parser_accept(struct parser *parser, const char *symbol) {
    parser_peek(parser);
    return parser_accept_here(parser, symbol);
}

void parser_expect(struct parser *parser, const char *symbol) {
    if (!parser_accept(parser, symbol)) parser_fail_syntax(parser);
}

bool parser_accept_keyword(struct parser *parser, const char *keyword) {
    parser_peek(parser);
    size_t len = tokenizer_word_length(parser->rest);
    if (!bytes_equal_text_nocase(bytes_part(parser->rest, 0, len), keyword)) return false;
    parser_take(parser, len);
    return true;
}

struct bytes parser_take_word(struct parser *parser) {
    size_t len = tokenizer_word_length(parser->rest);
    if (len == 0) parser_fail_syntax(parser);
    return parser_take(parser, len);
}

struct bytes parser_take_quoted(struct parser *parser) {
    size_t len = quoted_length(parser->rest);
    if (len > 0) return bytes_part(parser_take(parser, len), 1, len - 2);
    parser_fail_syntax(parser);
    return parser->rest;
}

/* A point is a blank, so that of ".5" has been skipped. */
static void return_to_point(struct parser *parser) {
    if (parser->rest.len == parser->source->text.len || parser->rest.data[-1] != '.') return;
    struct bytes from_point = bytes_of(parser->rest.data - 1, parser->rest.len + 1);
    if (number_length(from_point) > 0) parser->rest = from_point;
}

struct bytes parser_take_value(struct parser *parser) {
    if (parser_peek(parser) == '$') return parser_take_parameter(parser);
    return_to_point(parser);
    size_t len = number_length(parser->rest);
    return len > tokenizer_word_length(parser->rest) ? parser_take(parser, len)
                                                     : parser_take_word(parser);
}

/* -- Parameters and fields -- */

static int compare_parameters(const void *left, const void *right) {
    return bytes_compare(((const struct parameter *)left)->name,
                         ((const struct parameter *)right)->name);
}

void parser_read_parameters(struct parser *parser) {
    size_t count = parser->source->param_count;
    struct parameter *parameters = arena_alloc(&parser->query->arena, count * sizeof(*parameters));
    for (size_t i = 0; i < count; i++)
        parameters[i] =
            (struct parameter){parser->source->params[2 * i], parser->source->params[2 * i + 1]};
    if (count > 1) qsort(parameters, count, sizeof(*parameters), compare_parameters);
    for (size_t i = 1; i < count; i++) {
        if (bytes_equal(parameters[i - 1].name, parameters[i].name))
            parser_fail(parser, "Duplicate parameter `%s`",
                        parser_show(parser, parameters[i].name));
    }
    parser->parameters = parameters;
}

struct bytes parser_take_parameter(struct parser *parser) {
    if (parser->source->dialect < 2)
        parser_fail_at(parser, parser->rest, "Syntax error: a parameter needs DIALECT 2,");
    parser_expect(parser, "$");
    struct parameter wanted = {.name = parser_take_word(parser)};
    const struct parameter *found =
        bsearch(&wanted, parser->parameters, parser->source->param_count, sizeof(wanted),
                compare_parameters);
    if (found == NULL) {
        parser_fail(parser, "No such parameter `%s`", parser_show(parser, wanted.name));
        return parser->rest;
    }
    parser_count_bytes(parser, found->value.len);
    return parser->has_failed ? parser->rest : found->value;
}

const struct schema_field *parser_field(struct parser *parser, struct bytes written,
                                        unsigned types) {
    buffer_clear(&parser->scratch);
    tokenizer_spell(written, SPELL_UNESCAPED, &parser->scratch);
    const struct schema_field *field =
        schema_find_field(parser->schema, buffer_view(&parser->scratch));
    if (field != NULL && (field->type & types)) return field->flags & FIELD_NOINDEX ? NULL : field;
    if (parser->source->dialect < 2) return NULL;
    if (field == NULL) return parser_fail_at(parser, written, "Unknown field");
    char what[32];
    snprintf(what, sizeof(what), "Expected a %s field", schema_type_name(types));
    return parser_fail_at(parser, written, what);
}

/* -- Nodes -- */

struct query_node *parser_node(struct parser *parser, enum node_kind kind) {
    if (++parser->node_count > QUERY_NODES_MAX)
        parser_fail(parser, "The query has more than %u terms and operators", QUERY_NODES_MAX);
    struct query_node *node = arena_alloc_zero(&parser->query->arena, sizeof(*node));
    node->kind = kind;
    node->weight = 1;
    return node;
}

struct query_node *parser_field_node(struct parser *parser, enum node_kind kind,
                                     const struct schema_field *field) {
    struct query_node *node = parser_node(parser, field != NULL ? kind : NODE_NOTHING);
    if (field != NULL) node->field = (uint32_t)(field - parser->schema->fields);
    return node;
}

struct query_node *parser_wrap(struct parser *parser, enum node_kind kind,
                               struct query_node *child) {
    if (child == NULL) return NULL;
    struct query_node *node = parser_node(parser, kind);
    node->first_child = child;
    return node;
}

void operands_add(struct operands *operands, struct query_node *node) {
    if (node == NULL) return;
    *(operands->first == NULL ? &operands->first : &operands->last->next) = node;
    operands->last = node;
}

static bool is_same_operator(const struct query_node *node, const struct operands *operands) {
    return node->kind == operands->kind && node->weight == 1 &&
           node->proximity.slop == operands->proximity.slop &&
           node->proximity.is_in_order == operands->proximity.is_in_order;
}

struct query_node *operands_finish(struct parser *parser, const struct operands *operands) {
    if (operands->first == operands->last) return operands->first;
    struct query_node *node = parser_wrap(parser, operands->kind, operands->first);
    node->proximity = operands->proximity;

    // "a (b c)" becomes "a b c", so that a slop counts the gaps between all words.
    for (struct query_node **link = &node->first_child; *link != NULL; link = &(*link)->next) {
        const struct query_node *inner = *link;
        if (!is_same_operator(inner, operands)) continue;
        for (*link = inner->first_child; (*link)->next != NULL;)
            link = &(*link)->next;
        (*link)->next = inner->next;
    }
    return node;
}
