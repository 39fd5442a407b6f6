#include "server/index/match/matcher.h"

#include <math.h>
#include <stdlib.h>

#include "server/index/match/plan_internal.h"

static bool wants_hits(const struct matcher_options *options) {
    return options->visit != NULL ||
           (options->ranking != NULL && ranking_limit(options->ranking) > 0);
}

/* -- Hits -- */

static int compare_documents(const void *left, const void *right) {
    uint32_t a = ((const struct vector_hit *)left)->document;
    uint32_t b = ((const struct vector_hit *)right)->document;
    return (a > b) - (a < b);
}

static double distance_of(const struct vector_hits *hits, uint32_t document) {
    if (hits->count == 0) return NAN;
    struct vector_hit wanted = {.document = document};
    const struct vector_hit *found =
        bsearch(&wanted, hits->items, hits->count, sizeof(wanted), compare_documents);
    return found != NULL ? found->distance : NAN;
}

static void deliver(struct plan *plan, uint32_t offset, double score) {
    const struct matcher_options *options = plan->options;
    const struct document_row *row = plan_row(plan, offset);
    double distances[QUERY_DISTANCES_MAX];
    struct hit hit = {
        .key = document_key(row),
        .slot = row->slot,
        .number = plan->base + offset,
        .score = score,
        .distances = distances,
        .distance_count = plan->query->distance_count,
    };
    for (size_t i = 0; i < hit.distance_count; i++)
        distances[i] = distance_of(&plan->distances[i], hit.number);
    if (options->visit != NULL) {
        if (!options->visit(options->arg, &hit)) plan->state = MATCHER_STOPPED;
        return;
    }
    const struct rank_order *order = ranking_order(options->ranking);
    if (order->by == RANK_BY_VALUE)
        hit.value = index_value(plan->index, hit.number, order->position);
    ranking_offer(options->ranking, &hit);
}

/* A match with a lower score can't enter the ranking, so its key need not be read. */
static double least_useful_score(const struct ranking *ranking) {
    if (ranking == NULL || ranking_order(ranking)->by != RANK_BY_SCORE) return -INFINITY;
    const struct hit *threshold = ranking_threshold(ranking);
    return threshold != NULL ? threshold->score : -INFINITY;
}

static void report_page(struct plan *plan, const struct page_bits *matches,
                        struct matcher_result *result) {
    uint32_t count = page_count(matches);
    result->total += count;
    if (count == 0 || !wants_hits(plan->options) || !plan_spend(plan, count)) return;

    double scores[PAGE_DOCUMENTS];
    score_page(plan, scores);
    double least = least_useful_score(plan->options->ranking);
    PAGE_FOR_EACH (offset, matches) {
        if (scores[offset] < least) continue;
        if (!plan_spend(plan, DOCUMENT_COST)) return;
        if (scores[offset] > result->best_score) result->best_score = scores[offset];
        deliver(plan, offset, scores[offset]);
        least = least_useful_score(plan->options->ranking);
    }
}

/* -- Passes -- */

/* Matches the first page from `*inout_page` on that may have a match, and moves past it. NULL at the end. */
static const struct page_bits *match_next_page(struct plan *plan, uint32_t *inout_page) {
    uint32_t number = plan_skip(plan, *inout_page * PAGE_DOCUMENTS);
    if (number == NO_NUMBER) return NULL;
    uint32_t page = number / PAGE_DOCUMENTS;
    *inout_page = page + 1;
    struct page_bits candidates;
    documents_of_page(&plan->index->documents, page, &candidates);
    return plan_match_page(plan, page, &candidates);
}

static void report_all(struct plan *plan, struct matcher_result *result) {
    plan_rewind(plan);
    uint32_t page = 0;
    for (const struct page_bits *matches; (matches = match_next_page(plan, &page)) != NULL;)
        report_page(plan, matches, result);
}

static void list_matches(struct plan *plan, struct buffer *numbers) {
    plan_rewind(plan);
    uint32_t page = 0;
    for (const struct page_bits *matches; (matches = match_next_page(plan, &page)) != NULL;) {
        uint32_t *end = (uint32_t *)buffer_reserve(numbers, PAGE_DOCUMENTS * sizeof(*end));
        PAGE_FOR_EACH (offset, matches) {
            *end++ = plan->base + offset;
        }
        numbers->len = (size_t)((uint8_t *)end - numbers->data);
    }
}

static void find_nearest(struct plan *plan, struct vector_hits *out) {
    const struct query_node *clause = plan->query->nearest;
    struct vector_query query = list_vector_query(plan, clause);
    struct buffer filter = {0};
    if (plan->root.kind != NODE_ALL) {
        list_matches(plan, &filter);
        query.has_filter = true;
        query.documents = (const uint32_t *)filter.data;
        query.document_count = filter.len / sizeof(uint32_t);
        query.is_visible = NULL;
    }
    const struct vector_index *vectors = plan->index->fields[clause->field].vectors;
    if (plan->state == MATCHER_DONE &&
        vector_index_nearest(vectors, &query, clause->vectors.k, out) != STATUS_OK) {
        *out = (struct vector_hits){0};
        plan->state = MATCHER_STOPPED;
    }
    buffer_deinit(&filter);
}

/* The filter runs a second time, on the k nearest alone, so that only they are scored. */
static void report_nearest(struct plan *plan, struct matcher_result *result) {
    struct vector_hits *nearest = &plan->distances[0];
    find_nearest(plan, nearest);
    if (nearest->count == 0) return;
    qsort(nearest->items, nearest->count, sizeof(*nearest->items), compare_documents);
    plan_rewind(plan);
    for (size_t i = 0; i < nearest->count;) {
        uint32_t page = nearest->items[i].document / PAGE_DOCUMENTS;
        struct page_bits candidates = {0};
        for (; i < nearest->count && nearest->items[i].document / PAGE_DOCUMENTS == page; i++)
            page_add(&candidates, nearest->items[i].document % PAGE_DOCUMENTS);
        report_page(plan, plan_match_page(plan, page, &candidates), result);
    }
}

enum matcher_state index_match(const struct index *index, const struct query *query,
                               const struct matcher_options *options, struct matcher_result *out) {
    *out = (struct matcher_result){0};
    struct plan plan;
    plan_init(&plan, index, query, options, wants_hits(options) ? options->scorer : SCORER_NONE);
    plan_prepare(&plan);
    score_prepare(&plan);
    if (query->nearest != NULL) {
        report_nearest(&plan, out);
    } else {
        report_all(&plan, out);
    }
    plan_deinit(&plan);
    return plan.state;
}

enum matcher_state index_gather(const struct index *index, const struct query *query,
                                const struct matcher_options *options, struct statistics *sum) {
    struct plan plan;
    plan_init(&plan, index, query, options, SCORER_BM25STD); // All scorers need the same counts.
    if (plan.state == MATCHER_DONE) score_gather(&plan, sum);
    plan_deinit(&plan);
    return plan.state;
}
