#include <math.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/structs/hnsw/graph.h"

enum { DIM = 40 };

static void random_values(struct rng *rng, float *out, uint32_t dim) {
    for (uint32_t i = 0; i < dim; i++)
        out[i] = (float)rng_below(rng, 2001) / 1000.0f - 1.0f;
}

static double plain_distance(const float *a, const float *b, uint32_t dim) {
    double dot = 0;
    double left = 0;
    double right = 0;
    for (uint32_t i = 0; i < dim; i++) {
        dot += (double)a[i] * (double)b[i];
        left += (double)a[i] * (double)a[i];
        right += (double)b[i] * (double)b[i];
    }
    return 1 - dot / sqrt(left * right);
}

Test(vectors, distances_are_those_of_the_directions) {
    struct rng rng;
    rng_seed(&rng, 5);
    for (uint32_t dim = 1; dim < 150; dim++) {
        float a[150];
        float b[150];
        uint8_t encoded[2][150 * sizeof(float)];
        random_values(&rng, a, dim);
        random_values(&rng, b, dim);
        a[0] = b[0] = 0.5f; // Not all zero.
        for (int form = VECTOR_FLOATS; form <= VECTOR_BYTES; form++) {
            struct vector_shape shape = vector_shape_of((enum vector_form)form, dim);
            struct vector left = vector_encode(&shape, a, encoded[0]);
            struct vector right = vector_encode(&shape, b, encoded[1]);
            double distance = (double)vector_distance(&shape, &left, &right);
            cr_expect_float_eq(distance, plain_distance(a, b, dim),
                               form == VECTOR_FLOATS ? 1e-5 : 0.02, "%u dimensions", dim);
        }
    }
}

Test(vectors, bits_count_the_signs_that_differ) {
    struct vector_shape shape = vector_shape_of(VECTOR_BITS, 3);
    uint8_t encoded[2][8];
    struct vector a = vector_encode(&shape, (float[]){1, 2, 3}, encoded[0]);
    struct vector b = vector_encode(&shape, (float[]){1, 2, -3}, encoded[1]);
    cr_expect_float_eq(vector_distance(&shape, &a, &b), 2.0f / 3, 1e-6f);
}

Test(vectors, all_processors_round_a_dot_product_alike) {
    const struct vector_kernels *kernels = vector_shape_of(VECTOR_FLOATS, 1).kernels;
    float values[2][100];
    struct rng rng;
    rng_seed(&rng, 9);
    for (unsigned i = 0; i < 200; i++)
        values[i % 2][i / 2] = (float)rng_below(&rng, 2000001) / 1e6f - 1;
    const uint8_t *a = (const uint8_t *)values[0];
    const uint8_t *b = (const uint8_t *)values[1];
    for (uint32_t dim = 1; dim <= 100; dim++)
        cr_assert_eq(kernels->dot_floats(a, b, dim), vector_plain_kernels.dot_floats(a, b, dim));
}

Test(vectors, the_kernels_of_this_processor_are_exact_for_any_length) {
    enum { LONGEST = 3 * 65536 + 24 };
    const struct vector_kernels *kernels = vector_shape_of(VECTOR_BYTES, 1).kernels;
    uint8_t *a = mem_alloc(LONGEST);
    uint8_t *b = mem_alloc(LONGEST);
    int64_t dot = 0;
    uint32_t bits = 0;
    struct rng rng;
    rng_seed(&rng, 7);
    for (uint32_t len = 1; len <= LONGEST; len++) {
        // Beyond the random start the sum grows as fast as it can, and passes 32 bits.
        int left = len < 200 ? (int)rng_below(&rng, 255) - 127 : -127;
        int right = len < 200 ? (int)rng_below(&rng, 255) - 127 : 127;
        a[len - 1] = (uint8_t)left;
        b[len - 1] = (uint8_t)right;
        dot += (int64_t)left * right;
        bits += (uint32_t)__builtin_popcount(a[len - 1] ^ b[len - 1]);
        if (len > 200 && len % 65536 > 24) continue;
        cr_assert_eq(kernels->dot_bytes(a, b, len), dot, "%u bytes", len);
        if (len % 8 == 0) cr_assert_eq(kernels->different_bits(a, b, len), bits, "%u bytes", len);
    }
    mem_free(a);
    mem_free(b);
}

Test(vectors, what_is_no_number_is_far_away) {
    static const float odd[][2] = {{NAN, 1}, {INFINITY, 1}, {0, 0}, {3e38f, 3e38f}, {1e-40f, 0}};
    for (int form = VECTOR_FLOATS; form <= VECTOR_BITS; form++) {
        struct vector_shape shape = vector_shape_of((enum vector_form)form, 2);
        for (size_t i = 0; i < ARRAY_COUNT(odd); i++) {
            uint8_t encoded[2][8];
            struct vector a = vector_encode(&shape, odd[i], encoded[0]);
            struct vector b = vector_encode(&shape, (float[]){1, 0}, encoded[1]);
            float distance = vector_distance(&shape, &a, &b);
            cr_expect(distance >= 0 && distance <= 2);
        }
    }
}

/* Links go both ways, lead to nodes of their level, and are not too many. */
static void assert_sound(const struct graph *graph) {
    for (uint32_t node = 0; node < graph->count; node++) {
        cr_assert_leq(graph->nodes[node]->level, graph->nodes[graph->entry]->level);
        for (uint32_t level = 0; level <= graph->nodes[node]->level; level++) {
            const struct graph_links *links = graph_links_of(graph, node, level);
            cr_assert_leq(links->count, graph_links_limit(graph, level) + 1);
            for (uint32_t i = 0; i < links->count; i++) {
                uint32_t other = links->nodes[i];
                cr_assert(other != node && other < graph->count);
                cr_assert_leq(level, graph->nodes[other]->level);
                const struct graph_links *back = graph_links_of(graph, other, level);
                uint32_t times = 0;
                for (uint32_t j = 0; j < back->count; j++)
                    times += back->nodes[j] == node;
                cr_assert_eq(times, 1);
            }
        }
    }
}

static double recall(const struct graph *graph, struct rng *rng) {
    enum { QUERIES = 50, WANTED = 10 };
    unsigned hits = 0;
    for (int i = 0; i < QUERIES; i++) {
        float values[DIM];
        uint8_t data[DIM * sizeof(float)];
        struct near found[WANTED];
        struct near all[WANTED];
        random_values(rng, values, DIM);
        const struct graph_query query = {
            .target = vector_encode(&graph->shape, values, data), .count = WANTED, .ef = 100};
        cr_assert_eq(graph_search(graph, &query, found), WANTED);
        cr_assert_eq(graph_scan(graph, &query, all), WANTED);
        for (int j = 0; j < WANTED; j++)
            hits += found[j].distance <= all[WANTED - 1].distance;
    }
    return (double)hits / (QUERIES * WANTED);
}

static void add_random(struct graph *graph, struct rng *rng) {
    float values[DIM];
    uint8_t data[DIM * sizeof(float)];
    random_values(rng, values, DIM);
    struct vector vector = vector_encode(&graph->shape, values, data);
    graph_add(graph, &vector, NULL, 100, rng);
}

Test(graph, finds_the_nearest_after_many_changes) {
    for (int form = VECTOR_FLOATS; form <= VECTOR_BYTES; form++) {
        struct rng rng;
        struct graph graph;
        rng_seed(&rng, 1);
        graph_init(&graph, vector_shape_of((enum vector_form)form, DIM), 16);
        for (int i = 0; i < 1500; i++)
            add_random(&graph, &rng);
        assert_sound(&graph);
        for (int i = 0; i < 1000; i++) {
            graph_remove(&graph, (uint32_t)rng_below(&rng, graph.count));
            if (i % 2 == 0) add_random(&graph, &rng);
        }
        assert_sound(&graph);
        cr_expect_eq(graph.count, 1000);
        double found = recall(&graph, &rng);
        cr_expect_gt(found, 0.95, "form %d: %f", form, found);
        while (graph.count > 0)
            graph_remove(&graph, graph.entry);
        graph_deinit(&graph);
    }
}

Test(graph, equal_vectors_and_few_links_hold_together) {
    struct rng rng;
    struct graph graph;
    rng_seed(&rng, 2);
    graph_init(&graph, vector_shape_of(VECTOR_BYTES, DIM), 4);
    const float values[DIM] = {1, 2, 3};
    uint8_t data[DIM];
    struct vector vector = vector_encode(&graph.shape, values, data);
    for (int i = 0; i < 300; i++) {
        graph_add(&graph, &vector, NULL, 20, &rng);
        if (i % 3 == 0) add_random(&graph, &rng);
    }
    assert_sound(&graph);
    while (graph.count > 0)
        graph_remove(&graph, 0);
    graph_deinit(&graph);
}

/* -- churn in clustered data -- */

enum { CENTRES = 20, ELEMENTS = 2000, SURVIVORS = 200 };
enum churn { OLDEST_LEAVE, ANY_LEAVE, VECTORS_CHANGE };

struct clusters {
    struct rng rng;
    struct graph graph;
    float centres[CENTRES][DIM];
    uint32_t ages[ELEMENTS]; /* By node: how many were added before it. */
    uint32_t added;
};

static void add_near_a_centre(struct clusters *set) {
    float values[DIM];
    uint8_t data[DIM * sizeof(float)];
    const float *centre = set->centres[rng_below(&set->rng, CENTRES)];
    random_values(&set->rng, values, DIM);
    for (int i = 0; i < DIM; i++)
        values[i] = centre[i] + 0.15f * values[i];
    struct vector vector = vector_encode(&set->graph.shape, values, data);
    set->ages[graph_add(&set->graph, &vector, NULL, 100, &set->rng)] = set->added++;
}

static void fill_clusters(struct clusters *set, enum vector_form form, uint32_t links,
                          uint32_t count) {
    *set = (struct clusters){0};
    rng_seed(&set->rng, 3);
    graph_init(&set->graph, vector_shape_of(form, DIM), links);
    for (int i = 0; i < CENTRES; i++)
        random_values(&set->rng, set->centres[i], DIM);
    while (set->graph.count < count)
        add_near_a_centre(set);
}

static void remove_one(struct clusters *set, enum churn churn) {
    uint32_t node = (uint32_t)rng_below(&set->rng, set->graph.count);
    for (uint32_t i = 0; churn == OLDEST_LEAVE && i < set->graph.count; i++)
        if (set->ages[i] < set->ages[node]) node = i;
    graph_remove(&set->graph, node);
    set->ages[node] = set->ages[set->graph.count];
}

/* The share of the ten nearest to each node that a search finds. */
static double recall_of_members(const struct graph *graph) {
    enum { WANTED = 10 };
    unsigned hits = 0;
    for (uint32_t node = 0; node < graph->count; node++) {
        struct near found[WANTED];
        struct near all[WANTED];
        const struct graph_query query = {
            .target = graph_vector(graph, node), .count = WANTED, .ef = 50};
        cr_assert_eq(graph_search(graph, &query, found), WANTED);
        cr_assert_eq(graph_scan(graph, &query, all), WANTED);
        for (int i = 0; i < WANTED; i++)
            hits += found[i].distance <= all[WANTED - 1].distance;
    }
    return (double)hits / (graph->count * WANTED);
}

static bool accept_all(void *arg, uint32_t node) {
    (void)arg;
    (void)node;
    return true;
}

/* A search with a filter follows links only. */
static uint32_t count_reachable(const struct graph *graph) {
    struct near found[ELEMENTS];
    const struct graph_query query = {.target = graph_vector(graph, 0),
                                      .count = graph->count,
                                      .ef = graph->count,
                                      .accepts = accept_all,
                                      .steps_max = UINT64_MAX};
    return graph_search(graph, &query, found);
}

Test(graph, clusters_stay_connected_and_are_found_after_churn) {
    static const struct {
        enum vector_form form;
        uint32_t links;
    } kinds[] = {{VECTOR_FLOATS, 16}, {VECTOR_BYTES, 16}, {VECTOR_BITS, 16}, {VECTOR_BYTES, 4}};
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        for (enum churn churn = OLDEST_LEAVE; churn <= VECTORS_CHANGE; churn++) {
            struct clusters set;
            fill_clusters(&set, kinds[i].form, kinds[i].links,
                          churn == VECTORS_CHANGE ? SURVIVORS : ELEMENTS);
            for (int step = 0; step < ELEMENTS - SURVIVORS; step++) {
                remove_one(&set, churn);
                if (churn == VECTORS_CHANGE) add_near_a_centre(&set);
            }
            assert_sound(&set.graph);
            cr_expect_eq(count_reachable(&set.graph), SURVIVORS, "kind %zu, churn %d", i, churn);
            double found = recall_of_members(&set.graph);
            cr_expect_gt(found, 0.98, "kind %zu, churn %d: %f", i, churn, found);
            graph_deinit(&set.graph);
        }
    }
}

Test(graph, equal_vectors_stay_reachable) {
    struct clusters set;
    fill_clusters(&set, VECTOR_FLOATS, 4, 0);
    uint8_t data[DIM * sizeof(float)];
    for (int i = 0; i < ELEMENTS; i++) {
        struct vector vector = vector_encode(&set.graph.shape, set.centres[i % 3], data);
        graph_add(&set.graph, &vector, NULL, 50, &set.rng);
    }
    cr_expect_eq(count_reachable(&set.graph), ELEMENTS);
    while (set.graph.count > SURVIVORS)
        remove_one(&set, ANY_LEAVE);
    cr_expect_eq(count_reachable(&set.graph), SURVIVORS);
    graph_deinit(&set.graph);
}

Test(graph, islands_of_a_loaded_graph_are_joined) {
    struct clusters set;
    struct graph loaded;
    fill_clusters(&set, VECTOR_BYTES, 16, 1000);
    graph_init(&loaded, set.graph.shape, 16);
    for (uint32_t node = 0; node < set.graph.count; node++) {
        struct vector vector = graph_vector(&set.graph, node);
        graph_append(&loaded, &vector, NULL, set.graph.nodes[node]->level);
        const struct graph_links *links = graph_links_of(&set.graph, node, 0);
        for (uint32_t i = 0; i < links->count; i++) { // Only the links within a cluster.
            struct vector other = graph_vector(&set.graph, links->nodes[i]);
            if (vector_distance(&loaded.shape, &vector, &other) < 0.2f)
                graph_append_link(&loaded, node, 0, links->nodes[i]);
        }
    }
    graph_find_entry(&loaded);
    cr_assert_lt(count_reachable(&loaded), 100);
    struct near found[200];
    const struct graph_query query = {.target = graph_vector(&loaded, 0), .count = 200, .ef = 200};
    cr_expect_eq(graph_search(&loaded, &query, found), 200);
    graph_join_islands(&loaded);
    assert_sound(&loaded);
    cr_expect_eq(count_reachable(&loaded), loaded.count);
    cr_expect_gt(recall_of_members(&loaded), 0.9);
    graph_deinit(&loaded);
    graph_deinit(&set.graph);
}
