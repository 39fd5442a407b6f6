#include <stdlib.h>

#include "server/index/query/tree.h"
#include "server/index/text/document.h"
#include "server/index/text/tokenizer.h"

/* What a query asks of one field. */
struct highlighter {
    const struct schema *schema;
    const struct schema_field *field;
    unsigned language;
    struct analyzer *analyzer;
    struct buffer names;    /* struct bytes, sorted: the exact terms. */
    struct buffer patterns; /* struct pattern: the others. */
    struct buffer name;
};

static void collect_terms(struct highlighter *highlighter, const struct query_node *node) {
    if (node->kind == NODE_NOT) return;
    FOR_EACH_CHILD (child, node) {
        collect_terms(highlighter, child);
    }
    if (node->kind != NODE_TERMS || !field_set_has(&node->terms.fields, highlighter->field)) return;
    const struct pattern *pattern = &node->terms.pattern;
    if (!term_name_is_text(pattern->name)) return;
    if (pattern->kind == PATTERN_EXACT) {
        buffer_append(&highlighter->names, &pattern->name, sizeof(pattern->name));
    } else {
        buffer_append(&highlighter->patterns, pattern, sizeof(*pattern));
    }
}

static int compare_names(const void *left, const void *right) {
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

static bool wants_term(const struct highlighter *highlighter, struct bytes name) {
    const struct pattern *patterns = (const struct pattern *)highlighter->patterns.data;
    for (size_t i = 0; i < highlighter->patterns.len / sizeof(*patterns); i++)
        if (pattern_matches(&patterns[i], name)) return true;
    size_t count = highlighter->names.len / sizeof(name);
    return count > 0 && bsearch(&name, highlighter->names.data, count, sizeof(name), compare_names);
}

static struct bytes make_name(struct highlighter *highlighter, size_t space, struct bytes text,
                              unsigned spelling) {
    buffer_clear(&highlighter->name);
    varint_append(&highlighter->name, space);
    tokenizer_spell(text, spelling, &highlighter->name);
    return buffer_view(&highlighter->name);
}

static bool wants_word(struct highlighter *highlighter, struct bytes written) {
    struct bytes name = make_name(highlighter, TERMS_WORDS, written, SPELL_WORD);
    struct bytes word = term_name_text(name);
    if (schema_is_stop_word(highlighter->schema, word)) return false;
    if (wants_term(highlighter, name)) return true;
    if (!word_is_stemmed(highlighter->field, word)) return false;
    struct bytes stem = analyzer_stem(highlighter->analyzer, highlighter->language, word);
    return !bytes_equal(stem, word) &&
           wants_term(highlighter, make_name(highlighter, TERMS_STEMS, stem, 0));
}

bool query_highlight(const struct query *query, const struct query_highlight *highlight,
                     struct analyzer *analyzer, struct bytes text, size_t max_bytes,
                     struct buffer *out) {
    struct highlighter highlighter = {
        .schema = query->schema,
        .field = &query->schema->fields[highlight->field],
        .language = highlight->language,
        .analyzer = analyzer,
    };
    collect_terms(&highlighter, query->root);
    size_t count = highlighter.names.len / sizeof(struct bytes);
    if (count > 1) qsort(highlighter.names.data, count, sizeof(struct bytes), compare_names);

    size_t size = text.len;
    for (struct bytes rest = text, word; size <= max_bytes && tokenizer_next(&rest, &word);) {
        if (!wants_word(&highlighter, word)) continue;
        size += highlight->open.len + highlight->close.len;
        if (size > max_bytes) break;
        buffer_append(out, text.data, (size_t)(word.data - text.data));
        buffer_append_bytes(out, highlight->open);
        buffer_append_bytes(out, word);
        buffer_append_bytes(out, highlight->close);
        text = rest;
    }
    if (size <= max_bytes) buffer_append_bytes(out, text);
    buffer_deinit(&highlighter.names);
    buffer_deinit(&highlighter.patterns);
    buffer_deinit(&highlighter.name);
    return size <= max_bytes;
}
