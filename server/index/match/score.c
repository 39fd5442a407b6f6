/* The formulas are in docs/reference/search-queries.md. */
#include <math.h>
#include <stdlib.h>

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/index/match/plan_internal.h"

#define BM25_K1 1.2
#define BM25_B 0.75
#define OLD_BM25_B 0.5
#define TANH_FACTOR 4

bool scorer_find(struct bytes name, enum scorer *out) {
    static const char names[][16] = {
        [SCORER_BM25STD] = "BM25STD",
        [SCORER_BM25STD_NORM] = "BM25STD.NORM",
        [SCORER_BM25STD_TANH] = "BM25STD.TANH",
        [SCORER_TFIDF] = "TFIDF",
        [SCORER_TFIDF_DOCNORM] = "TFIDF.DOCNORM",
        [SCORER_BM25] = "BM25",
        [SCORER_DISMAX] = "DISMAX",
        [SCORER_DOCSCORE] = "DOCSCORE",
    };
    for (size_t i = SCORER_BM25STD; i < ARRAY_COUNT(names); i++) {
        if (!bytes_equal_text_nocase(name, names[i])) continue;
        *out = (enum scorer)i;
        return true;
    }
    return false;
}

static bool is_standard(enum scorer scorer) {
    return scorer == SCORER_BM25STD || scorer == SCORER_BM25STD_NORM ||
           scorer == SCORER_BM25STD_TANH;
}

static bool is_tfidf(enum scorer scorer) {
    return scorer == SCORER_TFIDF || scorer == SCORER_TFIDF_DOCNORM;
}

/* Whether a node without terms counts as one occurrence. */
static bool counts_once(enum scorer scorer, enum node_kind kind) {
    return kind == NODE_ALL ||
           ((kind == NODE_NUMBERS || kind == NODE_CIRCLE) && !is_standard(scorer));
}

static bool depends_on_statistics(enum scorer scorer, const struct query_node *node) {
    if (node->weight == 0 || node->kind == NODE_NOT) return false;
    FOR_EACH_CHILD (child, node) {
        if (depends_on_statistics(scorer, child)) return true;
    }
    return node->kind == NODE_TERMS || (counts_once(scorer, node->kind) && !is_tfidf(scorer));
}

bool scorer_needs_statistics(enum scorer scorer, const struct query *query) {
    return (is_standard(scorer) || is_tfidf(scorer) || scorer == SCORER_BM25) &&
           depends_on_statistics(scorer, query->root);
}

/* -- Statistics -- */

static struct corpus_size measure_corpus(struct plan *plan) {
    const struct documents *documents = &plan->index->documents;
    if (scope_shows_all(&plan->scope))
        return (struct corpus_size){documents->rows.count, documents->total_length};
    const struct hidden_documents *hidden = plan->scope.hidden;
    if (!scope_tests_rows(&plan->scope))
        return (struct corpus_size){documents->rows.count - hidden->count,
                                    documents->total_length - hidden->total_length};
    struct corpus_size size = {0};
    for (uint32_t page = 0;
         page < documents_page_count(documents) && plan_spend(plan, PAGE_DOCUMENTS); page++) {
        struct page_bits bits;
        documents_of_page(documents, page, &bits);
        documents_keep_visible(documents, page, &plan->scope, &bits);
        PAGE_FOR_EACH (offset, &bits) {
            size.document_count++;
            size.total_length += documents_row(documents, page * PAGE_DOCUMENTS + offset)->length;
        }
    }
    return size;
}

static uint64_t count_documents(struct plan *plan, const struct term *term) {
    if (scope_shows_all(&plan->scope)) return term_head(term)->count;
    uint64_t count = 0;
    struct posting_cursor cursor = posting_cursor_open(term);
    for (; cursor.posting.document != NO_NUMBER && plan_spend(plan, 1);
         posting_cursor_next(&cursor))
        count +=
            documents_is_visible(&plan->index->documents, cursor.posting.document, &plan->scope);
    return count;
}

static void list_scored_terms(const struct plan_node *node, struct buffer *numbers) {
    if (node->weight == 0) return;
    for (size_t i = 0; i < node->child_count; i++)
        list_scored_terms(&node->children[i], numbers);
    for (size_t i = 0; node->kind == NODE_TERMS && i < node->terms.count; i++)
        buffer_append(numbers, &node->terms.items[i].number, sizeof(uint32_t));
}

static int compare_numbers(const void *left, const void *right) {
    return memcmp(left, right, sizeof(uint32_t));
}

void score_gather(struct plan *plan, struct statistics *sum) {
    statistics_add_size(sum, measure_corpus(plan));
    struct buffer list = {0};
    list_scored_terms(&plan->root, &list);
    uint32_t *numbers = (uint32_t *)list.data;
    size_t count = list.len / sizeof(*numbers);
    if (count > 1) qsort(numbers, count, sizeof(*numbers), compare_numbers);
    for (size_t i = 0; i < count && plan_spend(plan, NODE_COST); i++) {
        if (i > 0 && numbers[i] == numbers[i - 1]) continue; // The query has the term twice.
        const struct term *term =
            name_table_entry(&plan->index->dictionary.terms, numbers[i])->item;
        statistics_add_term(sum, item_name(term), count_documents(plan, term));
    }
    buffer_deinit(&list);
}

/* The inverse document frequency. Writes after the statistics were gathered can make a count 0. */
static double rarity(enum scorer scorer, uint64_t with_term, uint64_t document_count) {
    double n = (double)max_u64(with_term, 1);
    double all = fmax((double)document_count, n);
    return is_standard(scorer) ? log(1 + (all - n + 0.5) / (n + 0.5)) : logb(1 + (all + 1) / n);
}

static void weigh_terms(struct plan *plan, struct plan_node *node, uint64_t document_count) {
    if (node->weight == 0) return;
    for (size_t i = 0; i < node->child_count; i++)
        weigh_terms(plan, &node->children[i], document_count);
    const struct statistics *given = plan->options->statistics;
    for (size_t i = 0; node->kind == NODE_TERMS && i < node->terms.count; i++) {
        struct plan_term *term = &node->terms.items[i];
        uint64_t count = given != NULL ? statistics_of_term(given, item_name(term->term))
                                       : count_documents(plan, term->term);
        term->weight *= rarity(plan->scorer, count, document_count);
    }
}

void score_prepare(struct plan *plan) {
    if (plan->state != MATCHER_DONE || !scorer_needs_statistics(plan->scorer, plan->query)) return;
    const struct statistics *given = plan->options->statistics;
    struct corpus_size size = given != NULL ? statistics_size(given) : measure_corpus(plan);
    weigh_terms(plan, &plan->root, size.document_count);

    double mean_length = (double)size.total_length / (double)max_u64(size.document_count, 1);
    if (plan->scorer == SCORER_BM25) {
        plan->damping = BM25_K1 * (1 - OLD_BM25_B + OLD_BM25_B * mean_length);
    } else if (mean_length > 0) {
        plan->damping = BM25_K1 * (1 - BM25_B);
        plan->damping_per_word = BM25_K1 * BM25_B / mean_length;
    } else {
        plan->damping = BM25_K1; // Without any words, each document has the mean length.
    }
}

/* -- The scores of a page -- */

static ALWAYS_INLINE double score_of(const struct plan *plan, struct occurrence occurrence) {
    double frequency = occurrence.frequency;
    if (is_tfidf(plan->scorer)) return occurrence.weight * frequency;
    double length = plan_row(plan, occurrence.offset)->length;
    return occurrence.weight * frequency /
           (frequency + plan->damping + plan->damping_per_word * length);
}

static struct occurrence occurrence_at(const struct plan *plan, size_t position) {
    return ((const struct occurrence *)plan->occurrences.data)[position];
}

/* Adds the node's share to the scores of those documents of `bits` that it matches. */
static void add_scores(const struct plan *plan, const struct plan_node *node, struct page_bits bits,
                       double *restrict scores) {
    page_intersect(&bits, &node->matches);
    if (node->weight == 0 || page_is_empty(&bits)) return;
    for (size_t i = 0; i < node->child_count; i++)
        add_scores(plan, &node->children[i], bits, scores);
    if (node->kind == NODE_TERMS) {
        for (size_t i = node->terms.first_occurrence; i < node->terms.occurrence_end; i++) {
            struct occurrence occurrence = occurrence_at(plan, i);
            if (page_has(&bits, occurrence.offset))
                scores[occurrence.offset] += score_of(plan, occurrence);
        }
    } else if (counts_once(plan->scorer, node->kind)) {
        PAGE_FOR_EACH (offset, &bits) {
            scores[offset] += score_of(plan, (struct occurrence){offset, 1, node->weight});
        }
    }
}

/* The same for DISMAX, where only the best part of a union counts. The scores are 0 at first. */
static void set_dismax_scores(const struct plan *plan, const struct plan_node *node,
                              struct page_bits bits, double *scores) {
    page_intersect(&bits, &node->matches);
    if (node->weight == 0 || page_is_empty(&bits)) return;
    for (size_t i = 0; i < node->child_count; i++) {
        double *part = mem_alloc_zero(PAGE_DOCUMENTS * sizeof(*part));
        set_dismax_scores(plan, &node->children[i], bits, part);
        PAGE_FOR_EACH (offset, &bits) {
            scores[offset] = node->kind == NODE_OR ? fmax(scores[offset], part[offset])
                                                   : scores[offset] + part[offset];
        }
        mem_free(part);
    }
    if (node->kind == NODE_TERMS) {
        for (size_t i = node->terms.first_occurrence; i < node->terms.occurrence_end; i++) {
            struct occurrence one = occurrence_at(plan, i);
            if (page_has(&bits, one.offset))
                scores[one.offset] = fmax(scores[one.offset], one.weight * one.frequency);
        }
    } else if (counts_once(plan->scorer, node->kind)) {
        PAGE_FOR_EACH (offset, &bits) {
            scores[offset] = node->weight;
        }
    }
}

static double finish_score(struct plan *plan, uint32_t offset, double sum) {
    const struct document_row *row = plan_row(plan, offset);
    double own = row->has_score ? document_details(row).score : 1;
    if (plan->scorer == SCORER_DOCSCORE) return own;
    if (sum == 0) return 0; // The document's own score may be infinite.
    if (is_standard(plan->scorer)) {
        double score = (BM25_K1 + 1) * sum * own;
        return plan->scorer == SCORER_BM25STD_TANH ? tanh(score / TANH_FACTOR) : score;
    }
    double score = sum * own;
    if (plan->scorer == SCORER_TFIDF) score /= document_details(row).max_frequency;
    if (plan->scorer == SCORER_TFIDF_DOCNORM) score /= (double)max_u64(row->length, 1);
    return score / positions_spread(plan, &plan->root, offset);
}

void score_page(struct plan *plan, double scores[PAGE_DOCUMENTS]) {
    const struct page_bits *matches = &plan->root.matches;
    PAGE_FOR_EACH (offset, matches) {
        scores[offset] = 0;
    }
    if (plan->scorer == SCORER_DISMAX) {
        set_dismax_scores(plan, &plan->root, *matches, scores);
    } else if (plan->scorer != SCORER_NONE) {
        add_scores(plan, &plan->root, *matches, scores);
        PAGE_FOR_EACH (offset, matches) {
            scores[offset] = finish_score(plan, offset, scores[offset]);
        }
    }
}
