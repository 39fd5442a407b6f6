/* Postings have no positions. These come from the stored body of a document that has all the words. */
#include <math.h>
#include <stdlib.h>

#include "server/base/minmax.h"
#include "server/index/match/plan_internal.h"

enum { VALUE_GAP = 99 }; // Empty positions between two texts, so that no phrase spans both.

/* The ascending positions of one part of an AND, as a range of the plan's `positions`. */
struct span {
    size_t at;
    size_t end;
};

static bool is_field_of(const struct plan *plan, const struct plan_term *term, size_t field) {
    return field_set_has(term->fields, &plan->index->schema->fields[field]);
}

/* Takes the tokens up to and including the term's next one. False: there is none. */
static bool skip_past(struct bytes *tokens, const struct plan_term *term) {
    struct token wanted = {term->number, item_name(term->term).data[0] == TERMS_STEMS};
    uint8_t code[VARINT_BYTES_MAX];
    varint_put(code, token_code(wanted));
    const uint8_t *end = tokens->data + tokens->len;
    for (const uint8_t *at = tokens->data;
         (at = memchr(at, code[0], (size_t)(end - at))) != NULL;) {
        bool begins_token = at == tokens->data || at[-1] < 0x80;
        if (varint_read(&at) != token_code(wanted) || !begins_token) continue;
        *tokens = bytes_of(at, (size_t)(end - at));
        return true;
    }
    return false;
}

bool positions_has_term(const struct plan *plan, const struct plan_term *term, uint32_t offset) {
    struct bytes body = document_body(plan_row(plan, offset));
    for (struct section text; section_next_of(&body, SECTION_WORDS, &text);)
        if (is_field_of(plan, term, text.field) && skip_past(&text.contents, term)) return true;
    return false;
}

/* -- Phrases of plain words, which are found without decoding the whole text -- */

static bool is_plain_phrase(const struct plan_node *node) {
    if (node->source->proximity.slop != 0 || !node->source->proximity.is_in_order) return false;
    for (size_t i = 0; i < node->child_count; i++) {
        const struct plan_node *child = &node->children[i];
        if (child->kind != NODE_TERMS || child->terms.count != 1) return false;
        if (item_name(child->terms.items->term).data[0] != TERMS_WORDS) return false;
    }
    return true;
}

static bool begins_with_rest_of_phrase(struct plan *plan, const struct plan_node *node,
                                       struct section text) {
    size_t found = 1;
    for (struct token token; found < node->child_count && token_next(&text.contents, &token);) {
        if (token.is_stem) continue;
        const struct plan_term *term = node->children[found].terms.items;
        if (token.term != term->number || !is_field_of(plan, term, text.field)) break;
        found++;
    }
    return !plan_spend(plan, found) || found == node->child_count;
}

static bool has_phrase(struct plan *plan, const struct plan_node *node, struct bytes body) {
    const struct plan_term *first = node->children[0].terms.items;
    for (struct section text; section_next_of(&body, SECTION_WORDS, &text);) {
        while (is_field_of(plan, first, text.field) && skip_past(&text.contents, first))
            if (begins_with_rest_of_phrase(plan, node, text)) return true;
    }
    return false;
}

/* -- The positions of any node -- */

static int compare_numbers(const void *left, const void *right) {
    uint32_t a = (*(const struct plan_term *const *)left)->number;
    uint32_t b = (*(const struct plan_term *const *)right)->number;
    return (a > b) - (a < b);
}

static void sort_by_number(struct plan *plan, struct term_union *terms) {
    terms->by_number = arena_alloc(&plan->arena, terms->count * sizeof(void *));
    for (size_t i = 0; i < terms->count; i++)
        terms->by_number[i] = &terms->items[i];
    qsort(terms->by_number, terms->count, sizeof(void *), compare_numbers);
}

static bool union_has(struct plan *plan, struct term_union *terms, uint32_t number, size_t field) {
    if (terms->by_number == NULL) sort_by_number(plan, terms);
    size_t at = 0;
    for (size_t end = terms->count; at < end;) {
        size_t middle = (at + end) / 2;
        if (terms->by_number[middle]->number < number) {
            at = middle + 1;
        } else {
            end = middle;
        }
    }
    for (; at < terms->count && terms->by_number[at]->number == number; at++)
        if (is_field_of(plan, terms->by_number[at], field)) return true;
    return false;
}

/* Whether the term is one of those by which the node matches the document. */
static bool uses_term(struct plan *plan, struct plan_node *node, uint32_t offset, uint32_t number,
                      size_t field) {
    if (!page_has(&node->matches, offset)) return false;
    if (node->kind == NODE_TERMS) return union_has(plan, &node->terms, number, field);
    if (node->kind != NODE_AND && node->kind != NODE_OR) return false;
    for (size_t i = 0; i < node->child_count; i++)
        if (uses_term(plan, &node->children[i], offset, number, field)) return true;
    return false;
}

static struct span collect_positions(struct plan *plan, struct plan_node *node, uint32_t offset) {
    uint32_t position = 0;
    struct span span = {.at = plan->positions.len / sizeof(position)};
    struct bytes body = document_body(plan_row(plan, offset));
    for (struct section text; section_next_of(&body, SECTION_WORDS, &text); position += VALUE_GAP) {
        for (struct token token;
             token_next(&text.contents, &token) && plan_spend(plan, 1 + node->child_count);) {
            position += !token.is_stem;
            if (uses_term(plan, node, offset, token.term, text.field))
                buffer_append(&plan->positions, &position, sizeof(position));
        }
    }
    span.end = plan->positions.len / sizeof(position);
    return span;
}

/* Fills `spans`, and returns their number. Parts without positions, such as tags, are left out. */
static size_t collect_spans(struct plan *plan, struct plan_node *node, uint32_t offset) {
    buffer_clear(&plan->positions);
    buffer_clear(&plan->spans);
    for (size_t i = 0; i < node->child_count && plan_fits(plan, &plan->positions); i++) {
        struct span span = collect_positions(plan, &node->children[i], offset);
        if (span.at < span.end) buffer_append(&plan->spans, &span, sizeof(span));
    }
    return plan->spans.len / sizeof(struct span);
}

/* -- Windows. Each function returns the least distance from the first to the last of one position of
 * each span, and uses the spans up. -- */

static uint64_t window_in_order(struct plan *plan, struct span *spans, size_t count) {
    const uint32_t *positions = (const uint32_t *)plan->positions.data;
    uint64_t least = UINT64_MAX;
    for (; spans[0].at < spans[0].end && plan_spend(plan, count); spans[0].at++) {
        for (size_t i = 1; i < count; i++) {
            while (positions[spans[i].at] <= positions[spans[i - 1].at])
                if (++spans[i].at == spans[i].end) return least;
        }
        least = min_u64(least, positions[spans[count - 1].at] - positions[spans[0].at]);
    }
    return least;
}

static uint64_t window_in_any_order(struct plan *plan, struct span *spans, size_t count) {
    const uint32_t *positions = (const uint32_t *)plan->positions.data;
    uint64_t least = UINT64_MAX;
    while (plan_spend(plan, count)) {
        struct span *first = spans;
        uint64_t last = 0;
        for (size_t i = 0; i < count; i++) {
            if (positions[spans[i].at] < positions[first->at]) first = &spans[i];
            last = max_u64(last, positions[spans[i].at]);
        }
        least = min_u64(least, last - positions[first->at]);
        if (++first->at == first->end) break;
    }
    return least;
}

bool positions_are_near(struct plan *plan, struct plan_node *node, uint32_t offset) {
    struct bytes body = document_body(plan_row(plan, offset));
    if (!plan_spend(plan, DOCUMENT_COST + body.len / CACHE_LINE)) return false;
    if (is_plain_phrase(node)) return has_phrase(plan, node, body);

    size_t count = collect_spans(plan, node, offset);
    if (count < 2) return true;
    struct proximity proximity = node->source->proximity;
    struct span *spans = (struct span *)plan->spans.data;
    uint64_t window = proximity.is_in_order ? window_in_order(plan, spans, count)
                                            : window_in_any_order(plan, spans, count);
    return window <= proximity.slop + (count - 1);
}

double positions_spread(struct plan *plan, struct plan_node *node, uint32_t offset) {
    size_t count = node->kind == NODE_AND ? collect_spans(plan, node, offset) : 0;
    const struct span *spans = (const struct span *)plan->spans.data;
    double sum = 0;
    for (size_t i = 1; i < count; i++) {
        struct span pair[] = {spans[i - 1], spans[i]};
        double distance = (double)window_in_any_order(plan, pair, ARRAY_COUNT(pair));
        sum += distance * distance;
    }
    return sum > 1 ? floor(sqrt(sum)) : 1;
}
