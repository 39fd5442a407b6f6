#include "server/base/minmax.h"
#include "server/index/match/plan_internal.h"

/* -- Terms -- */

static bool is_in_fields(const struct plan *plan, const struct plan_term *term,
                         struct posting posting) {
    if (LIKELY(posting.fields & term->field_bits)) return true;
    return (posting.fields & field_bit(FIELD_BIT_SHARED)) &&
           positions_has_term(plan, term, posting.document - plan->base);
}

/* Adds the candidates that have the term to `matches`. Returns the number of postings that it has read. */
static size_t match_term(struct plan *plan, struct plan_term *term,
                         const struct page_bits *candidates, struct page_bits *matches) {
    const uint32_t base = plan->base;
    const double weight = term->weight;
    size_t most = min_u64(term_head(term->term)->count, PAGE_DOCUMENTS);
    struct occurrence *first =
        (struct occurrence *)buffer_reserve(&plan->occurrences, most * sizeof(*first));
    struct occurrence *end = first;
    size_t read = 0;

    struct posting_cursor *cursor = &term->cursor;
    for (; cursor->posting.document < base + PAGE_DOCUMENTS; read++) {
        uint32_t offset = cursor->posting.document - base;
        if (cursor->posting.document < base || !page_has(candidates, offset)) {
            uint32_t next = page_next(candidates, cursor->posting.document < base ? 0 : offset);
            if (next == PAGE_DOCUMENTS) break;
            posting_cursor_seek(cursor, base + next);
            continue;
        }
        if (is_in_fields(plan, term, cursor->posting)) {
            page_add(matches, offset);
            *end++ = (struct occurrence){offset, cursor->posting.frequency, weight};
        }
        posting_cursor_next(cursor);
    }
    if (weight > 0) plan->occurrences.len += (size_t)(end - first) * sizeof(*first);
    return read;
}

static void match_terms(struct plan *plan, struct plan_node *node,
                        const struct page_bits *candidates) {
    struct term_union *terms = &node->terms;
    const uint32_t page_end = plan->base + PAGE_DOCUMENTS;
    terms->first_occurrence = terms->occurrence_end =
        plan->occurrences.len / sizeof(struct occurrence);
    if (terms->next_document >= page_end || !plan_spend(plan, terms->count / 8)) return;

    uint32_t *documents = terms->documents;
    uint32_t next = NO_NUMBER;
    for (size_t i = 0, count = terms->count; i < count; i++) {
        if (documents[i] < page_end) {
            size_t read = match_term(plan, &terms->items[i], candidates, &node->matches);
            if (!plan_spend(plan, read) || !plan_fits(plan, &plan->occurrences)) return;
            documents[i] = terms->items[i].cursor.posting.document;
        }
        if (documents[i] < next) next = documents[i];
    }
    terms->next_document = next;
    terms->occurrence_end = plan->occurrences.len / sizeof(struct occurrence);
}

/* -- Operators -- */

static const struct page_bits *match(struct plan *plan, struct plan_node *node,
                                     const struct page_bits *candidates);

static void match_all_of(struct plan *plan, struct plan_node *node,
                         const struct page_bits *candidates) {
    for (size_t i = 0; i < node->child_count; i++) {
        candidates = match(plan, node->rarest_first[i], candidates);
        if (page_is_empty(candidates)) return;
    }
    node->matches = *candidates;
    if (!proximity_restricts(node->source->proximity)) return;
    PAGE_FOR_EACH (offset, candidates) {
        PREFETCH(plan_row(plan, offset)->entry.item);
    }
    PAGE_FOR_EACH (offset, candidates) {
        if (!positions_are_near(plan, node, offset)) page_remove(&node->matches, offset);
    }
}

static const struct page_bits *match(struct plan *plan, struct plan_node *node,
                                     const struct page_bits *candidates) {
    node->matches = (struct page_bits){0};
    if (!plan_spend(plan, NODE_COST)) return &node->matches;
    switch (node->kind) {
    case NODE_NOTHING:
        break;
    case NODE_ALL:
        node->matches = *candidates;
        break;
    case NODE_TERMS:
        match_terms(plan, node, candidates);
        break;
    case NODE_NUMBERS:
    case NODE_CIRCLE:
    case NODE_VECTORS:
    case NODE_KEYS:
        list_match(plan, node, candidates);
        break;
    case NODE_AND:
        match_all_of(plan, node, candidates);
        break;
    case NODE_OR:
        for (size_t i = 0; i < node->child_count; i++)
            page_unite(&node->matches, match(plan, &node->children[i], candidates));
        break;
    case NODE_NOT:
        node->matches = *candidates;
        page_subtract(&node->matches, match(plan, node->children, candidates));
        break;
    case NODE_OPTIONAL:
        node->matches = *candidates;
        if (node->weight > 0) match(plan, node->children, candidates);
        break;
    }
    return &node->matches;
}

const struct page_bits *plan_match_page(struct plan *plan, uint32_t page,
                                        const struct page_bits *candidates) {
    plan->base = page * PAGE_DOCUMENTS;
    buffer_clear(&plan->occurrences);
    match(plan, &plan->root, candidates);
    if (plan->state != MATCHER_DONE) plan->root.matches = (struct page_bits){0};
    documents_keep_visible(&plan->index->documents, page, &plan->scope, &plan->root.matches);
    return &plan->root.matches;
}

/* -- Moving between pages -- */

/* A cursor may lag behind, because its AND had no candidates left for it. It is a lower bound even so. */
static uint32_t lower_bound(const struct plan_node *node) {
    if (node->estimate == 0) return NO_NUMBER;
    if (node->kind == NODE_TERMS) return node->terms.next_document;
    if (node_is_list(node) && node->list.items != NULL)
        return node->list.position < node->list.count ? node->list.items[node->list.position]
                                                      : NO_NUMBER;
    if (node->kind != NODE_AND && node->kind != NODE_OR) return 0;

    uint32_t bound = lower_bound(&node->children[0]);
    for (size_t i = 1; i < node->child_count; i++) {
        uint32_t other = lower_bound(&node->children[i]);
        if (node->kind == NODE_AND ? other > bound : other < bound) bound = other;
    }
    return bound;
}

uint32_t plan_skip(const struct plan *plan, uint32_t from) {
    if (plan->state != MATCHER_DONE) return NO_NUMBER;
    return name_table_next(&plan->index->documents.rows,
                           (uint32_t)max_u64(from, lower_bound(&plan->root)));
}

static void rewind_node(struct plan_node *node) {
    for (size_t i = 0; i < node->child_count; i++)
        rewind_node(&node->children[i]);
    if (node_is_list(node)) node->list.position = 0;
    if (node->kind != NODE_TERMS) return;

    struct term_union *terms = &node->terms;
    terms->next_document = NO_NUMBER;
    for (size_t i = 0; i < terms->count; i++) {
        terms->items[i].cursor = posting_cursor_open(terms->items[i].term);
        terms->documents[i] = terms->items[i].cursor.posting.document;
        if (terms->documents[i] < terms->next_document) terms->next_document = terms->documents[i];
    }
}

void plan_rewind(struct plan *plan) {
    rewind_node(&plan->root);
}
