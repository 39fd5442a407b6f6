/* A parser by recursive descent. It has no lexer, since the meaning of a character depends on the bracket
 * that it is in.
 *
 *   query.c       the whole query, and the options of the command
 *   operators.c   and, or, not, brackets and fields, with each dialect's precedence
 *   terms.c       words, phrases, patterns and tags
 *   ranges.c      numbers and circles
 *   attributes.c  =>{...}, and the clauses for vectors
 *   scanner.c     characters, parameters, errors and nodes
 *
 * The first error drops the rest of the text, so that all loops end and callers need not test each step.
 * A function that returns a node returns NULL for a part that vanishes, such as a stop word, and may do so
 * after an error.
 */
#pragma once

#include "server/index/query/tree.h"

enum { END_OF_QUERY = -1 };

struct parameter {
    struct bytes name;
    struct bytes value;
};

/* The fields that words are looked for in. */
struct text_scope {
    struct field_set words;
    struct field_set stems;
    bool is_named; /* By @field: */
};

struct parser {
    const struct query_source *source;
    const struct schema *schema;
    struct analyzer *analyzer;
    struct query *query;
    struct parameter *parameters; /* Sorted by name. */

    struct bytes rest;
    struct text_scope scope;
    struct buffer scratch;

    unsigned depth;
    size_t node_count;
    size_t pattern_count;
    size_t text_bytes; /* With the values of parameters and synonyms. */
    const struct query_node *vector_clauses[QUERY_DISTANCES_MAX];
    size_t vector_clause_count;

    bool has_failed;
    struct buffer *error;
};

/* -- scanner.c -- */

/* Both return NULL. The second adds where in the text `at` begins. */
void *parser_fail(struct parser *parser, const char *format, ...) PRINTF_LIKE(2, 3);
void *parser_fail_at(struct parser *parser, struct bytes at, const char *what);
void *parser_fail_syntax(struct parser *parser); /* At the present position. */

/* A printable beginning of a user's text, for an error. Valid until the next use of `scratch`. */
const char *parser_show(struct parser *parser, struct bytes text);

void parser_count_bytes(struct parser *parser, size_t bytes);
void parser_read_parameters(struct parser *parser);

/* These skip blanks first, and punctuation that has no meaning. */
int parser_peek(struct parser *parser); /* The next byte, or END_OF_QUERY. */
bool parser_accept(struct parser *parser, const char *symbol);
void parser_expect(struct parser *parser, const char *symbol);
bool parser_accept_keyword(struct parser *parser, const char *keyword); /* Ignores case. */
struct bytes
parser_take_value(struct parser *parser); /* A number, a word, or a parameter's value. */

/* These do not. */
struct bytes parser_take(struct parser *parser, size_t len);
bool parser_accept_here(struct parser *parser, const char *symbol);
struct bytes parser_take_word(struct parser *parser);   /* With its backslashes. */
struct bytes parser_take_quoted(struct parser *parser); /* Likewise, but without the quotes. */
struct bytes parser_take_parameter(struct parser *parser);

size_t
number_length(struct bytes text); /* Of the decimal number that the text begins with, or 0. */
size_t quoted_length(struct bytes text); /* With both quotes; 0 if the second is missing. */

/* The field with the name, as it is written in the query's text, and one of the types. NULL for a field
 * that can't match; from dialect 2 on that is an error, unless the reason is NOINDEX. */
const struct schema_field *parser_field(struct parser *parser, struct bytes written,
                                        unsigned types);

struct query_node *parser_node(struct parser *parser, enum node_kind kind); /* Never NULL. */
struct query_node *parser_field_node(struct parser *parser, enum node_kind kind,
                                     const struct schema_field *field);
struct query_node *parser_wrap(struct parser *parser, enum node_kind kind,
                               struct query_node *child);

/* The operands of an AND or an OR. */
struct operands {
    enum node_kind kind;
    struct proximity proximity;
    struct query_node *first;
    struct query_node *last;
};

void operands_add(struct operands *operands, struct query_node *node); /* NULL is fine. */
struct query_node *operands_finish(struct parser *parser, const struct operands *operands);

/* -- The grammar. `name` is that of a field, and the bracket after it has been taken. -- */

struct query_node *parse_expression(struct parser *parser);
void scope_add_field(struct text_scope *scope, const struct schema_field *field);

bool parser_is_at_plain_word(struct parser *parser);
bool parser_is_at_negative_number(const struct parser *parser);
struct query_node *parse_words(struct parser *parser); /* One word, phrase or pattern. */
struct query_node *parse_tags(struct parser *parser, struct bytes name);
struct query_node *parse_missing(struct parser *parser);

struct query_node *parse_range(struct parser *parser, struct bytes name);
struct query_node *parse_comparison(struct parser *parser, struct bytes name);
struct query_node *parse_filter(struct parser *parser, const struct query_filter *filter);

void parse_attributes(struct parser *parser, struct query_node *node); /* If there are any. */
struct query_node *parse_vector_range(struct parser *parser, struct bytes name);
void parse_nearest(struct parser *parser);
