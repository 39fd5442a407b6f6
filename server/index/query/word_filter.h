/* Finds the words of a TEXT field that a query asks for, without an index. */
#pragma once

#include "server/index/query/query.h"

struct word_filter {
    const struct schema *schema;
    const struct schema_field *field;
    unsigned language;
    struct analyzer *analyzer;
    struct buffer names;    /* struct bytes, sorted: the exact terms. */
    struct buffer patterns; /* struct pattern: the others. */
    struct buffer name;
};

/* `field` is a position in the schema, and `language` is that of the document. */
void word_filter_init(struct word_filter *filter, const struct query *query, size_t field,
                      unsigned language, struct analyzer *analyzer);
void word_filter_deinit(struct word_filter *filter);

#define NO_TERM SIZE_MAX

/* A number for the query's term that matches a word as it is written in the text, or NO_TERM. */
size_t word_filter_find_term(struct word_filter *filter, struct bytes written);
