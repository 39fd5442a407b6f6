#include "server/index/match/ranking.h"

#include <math.h>

#include "server/base/check.h"
#include "server/base/mem.h"

/* A hit with the memory that it points to. */
struct kept_hit {
    struct hit hit;
    size_t room;
    double data[]; /* The distances, the key and the text. */
};

struct ranking {
    struct rank_order order;
    size_t limit;
    size_t count;
    size_t cap;
    struct kept_hit **heap; /* Has the worst hit at its top, until ranking_finish sorts it. */
};

static int compare_numbers(double a, double b) {
    return (a > b) - (a < b);
}

static int compare_values(const struct index_value *a, const struct index_value *b,
                          bool is_descending) {
    if (a->kind != b->kind || a->kind == INDEX_NO_VALUE) return (int)b->kind - (int)a->kind;
    if (is_descending) return compare_values(b, a, false);
    return a->kind == INDEX_NUMBER ? compare_numbers(a->number, b->number)
                                   : bytes_compare(a->text, b->text);
}

static int compare_distances(const struct hit *a, const struct hit *b, size_t position,
                             bool is_descending) {
    bool a_has = position < a->distance_count && !isnan(a->distances[position]);
    bool b_has = position < b->distance_count && !isnan(b->distances[position]);
    if (!a_has || !b_has) return b_has - a_has;
    int order = compare_numbers(a->distances[position], b->distances[position]);
    return is_descending ? -order : order;
}

int hit_compare(const struct rank_order *order, const struct hit *a, const struct hit *b) {
    int result;
    if (order->by == RANK_BY_SCORE) {
        if (a->score != b->score) return a->score > b->score ? -1 : 1;
        result = compare_distances(a, b, 0, false);
    } else if (order->by == RANK_BY_VALUE) {
        result = compare_values(&a->value, &b->value, order->is_descending);
    } else {
        result = compare_distances(a, b, order->position, order->is_descending);
    }
    return result != 0 ? result : bytes_compare(a->key, b->key);
}

struct ranking *ranking_create(struct rank_order order, size_t k) {
    struct ranking *ranking = mem_alloc(sizeof(*ranking));
    *ranking = (struct ranking){.order = order, .limit = k};
    return ranking;
}

void ranking_destroy(struct ranking *ranking) {
    if (ranking == NULL) return;
    for (size_t i = 0; i < ranking->count; i++)
        mem_free(ranking->heap[i]);
    mem_free(ranking->heap);
    mem_free(ranking);
}

const struct rank_order *ranking_order(const struct ranking *ranking) {
    return &ranking->order;
}

size_t ranking_limit(const struct ranking *ranking) {
    return ranking->limit;
}

/* Copies a hit. It takes the memory of `kept`, which may be NULL. */
static struct kept_hit *keep(struct kept_hit *kept, const struct hit *hit) {
    struct bytes distances = bytes_of(hit->distances, hit->distance_count * sizeof(double));
    struct bytes text = hit->value.kind == INDEX_TEXT ? hit->value.text : (struct bytes){0};
    size_t size = distances.len + hit->key.len + text.len;
    if (kept == NULL || kept->room < size) {
        mem_free(kept);
        kept = mem_alloc(sizeof(*kept) + size);
        kept->room = size;
    }
    uint8_t *key = bytes_put((uint8_t *)kept->data, distances);
    bytes_put(bytes_put(key, hit->key), text);
    kept->hit = *hit;
    kept->hit.distances = kept->data;
    kept->hit.key.data = key;
    kept->hit.value.text = bytes_of(key + hit->key.len, text.len);
    return kept;
}

static bool is_worse(const struct ranking *ranking, const struct kept_hit *a,
                     const struct kept_hit *b) {
    return hit_compare(&ranking->order, &a->hit, &b->hit) > 0;
}

static void push(struct ranking *ranking, struct kept_hit *kept) {
    if (ranking->count == ranking->cap) {
        ranking->cap = ranking->cap * 2 + 16;
        ranking->heap = mem_realloc(ranking->heap, ranking->cap * sizeof(void *));
    }
    size_t at = ranking->count++;
    for (; at > 0 && is_worse(ranking, kept, ranking->heap[(at - 1) / 2]); at = (at - 1) / 2)
        ranking->heap[at] = ranking->heap[(at - 1) / 2];
    ranking->heap[at] = kept;
}

/* Replaces the top of the heap's first `count` hits. */
static void replace_top(struct ranking *ranking, size_t count, struct kept_hit *kept) {
    struct kept_hit **heap = ranking->heap;
    size_t at = 0;
    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        if (child + 1 < count && is_worse(ranking, heap[child + 1], heap[child])) child++;
        if (!is_worse(ranking, heap[child], kept)) break;
        heap[at] = heap[child];
    }
    heap[at] = kept;
}

void ranking_offer(struct ranking *ranking, const struct hit *hit) {
    if (ranking->count < ranking->limit) {
        push(ranking, keep(NULL, hit));
    } else if (ranking->count > 0 &&
               hit_compare(&ranking->order, hit, &ranking->heap[0]->hit) < 0) {
        replace_top(ranking, ranking->count, keep(ranking->heap[0], hit));
    }
}

const struct hit *ranking_threshold(const struct ranking *ranking) {
    return ranking->count > 0 && ranking->count == ranking->limit ? &ranking->heap[0]->hit : NULL;
}

size_t ranking_finish(struct ranking *ranking) {
    for (size_t count = ranking->count; count > 1; count--) {
        struct kept_hit *worst = ranking->heap[0];
        replace_top(ranking, count - 1, ranking->heap[count - 1]);
        ranking->heap[count - 1] = worst;
    }
    return ranking->count;
}

const struct hit *ranking_at(const struct ranking *ranking, size_t rank) {
    ASSERT(rank < ranking->count);
    return &ranking->heap[rank]->hit;
}
