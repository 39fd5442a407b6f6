/* HIGHLIGHT and SUMMARIZE: the text of a field as a reply shows it (docs/reference/search.md). */
#pragma once

#include "server/index/query/query.h"

#define SUMMARY_FRAGMENTS_MAX 65535u

struct highlight_tags {
    struct bytes open;
    struct bytes close;
};

struct summary_format {
    uint32_t fragment_count; /* At most so many are shown; 1 to SUMMARY_FRAGMENTS_MAX. */
    uint32_t context_words;  /* Of a fragment, beside its matches. */
    struct bytes separator;  /* It follows each fragment. */
};

struct markup {
    size_t field;                         /* The position of a TEXT field in the schema. */
    unsigned language;                    /* Of the document. */
    const struct highlight_tags *tags;    /* For each word that the query asks for. NULL: none. */
    const struct summary_format *summary; /* NULL: the whole text is shown. */
};

/* Appends a field's text with this markup. Needs no index. Returns false, with a part appended, if `out`
 * would grow by more than `max_bytes`. */
MUST_USE bool query_mark_up(const struct query *query, const struct markup *markup,
                            struct analyzer *analyzer, struct bytes text, size_t max_bytes,
                            struct buffer *out);
