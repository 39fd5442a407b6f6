#include <math.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/mem_mover.h"
#include "server/base/minmax.h"
#include "server/base/rng.h"
#include "server/index/vector/space.h"
#include "server/index/vector/vector_index.h"

enum { K = 10, CLUSTER_COUNT = 10 };

static double uniform(struct rng *rng) {
    return (double)rng_below(rng, 2001) / 1000 - 1;
}

static void append_random(struct buffer *out, const struct schema_vector *spec, struct rng *rng,
                          double offset, double spread) {
    for (uint32_t i = 0; i < spec->dimensions; i++) {
        double number = offset + spread * uniform(rng);
        if (spec->element >= SCHEMA_INT8)
            number = (double)rng_below(rng, 256) - (spec->element == SCHEMA_INT8 ? 128 : 0);
        if (!vector_append_element(out, spec->element, number)) cr_assert_fail("%g", number);
    }
}

Test(kernels, every_instruction_set_gives_the_same_right_sums) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t round = 0; round < 600; round++) {
        size_t dim = 1 + round / 6;
        const struct schema_vector spec = {.element = round % 6, .dimensions = (uint32_t)(2 * dim)};
        const struct element_kernels *fast = kernels_fastest(spec.element);
        const struct element_kernels *plain = kernels_baseline(spec.element);
        struct buffer both = {0};
        append_random(&both, &spec, &rng, 0, 1);
        float values[200];
        fast->to_floats(both.data, 2 * dim, values);
        double dot = 0;
        double distance = 0;
        for (size_t i = 0; i < dim; i++) {
            dot += values[i] * values[dim + i];
            distance += pow(values[i] - values[dim + i], 2);
        }
        const uint8_t *a = both.data;
        const uint8_t *b = a + both.len / 2;
        cr_assert_float_eq(fast->dot(a, b, dim), dot, 1e-4);
        cr_assert_float_eq(fast->squared_distance(a, b, dim), distance, 1e-4);
        cr_assert_eq(fast->dot(a, b, dim), plain->dot(a, b, dim));
        cr_assert_eq(fast->squared_distance(a, b, dim), plain->squared_distance(a, b, dim));
        buffer_deinit(&both);
    }
}

Test(kernels, every_16_bit_number_survives_a_round_trip) {
    unsigned wrong = 0;
    for (uint16_t half = 0; half < UINT16_MAX; half++) {
        float number;
        kernels_fastest(SCHEMA_FLOAT16)->to_floats((const uint8_t *)&half, 1, &number);
        wrong += !isnan(number) && float16_of(number) != half;
        kernels_fastest(SCHEMA_BFLOAT16)->to_floats((const uint8_t *)&half, 1, &number);
        wrong += !isnan(number) && bfloat16_of(number) != half;
    }
    cr_assert_eq(wrong, 0);
    cr_assert_eq(float16_of(-2), 0xc000);
    cr_assert_eq(float16_of(2049), float16_of(2048));
}

Test(space, the_quantised_copy_never_rules_out_a_vector_within_the_limit) {
    const double sizes[] = {0, 1e-30, 1e-9, 1e-4, 1, 1000, 1e13, 1e38};
    struct rng rng;
    rng_seed(&rng, 2);
    for (unsigned round = 0; round < 6000; round++) {
        const struct schema_vector spec = {
            .element = round % 4, .metric = round % 3, .dimensions = 40};
        struct space space;
        space_init(&space, &spec);
        struct buffer both = {0};
        double offset = sizes[rng_below(&rng, ARRAY_COUNT(sizes))];
        for (unsigned i = 0; i < 2; i++)
            append_random(&both, &spec, &rng, offset, sizes[rng_below(&rng, ARRAY_COUNT(sizes))]);
        uint8_t *a = space_encode(&space, both.data);
        uint8_t *b = space_encode(&space, both.data + both.len / 2);
        double exact = space_distance(&space, a, b, INFINITY);
        cr_assert_eq(space_distance(&space, a, b, exact), exact, "round %u", round);
        mem_free(a);
        mem_free(b);
        buffer_deinit(&both);
    }
}

/* The same vectors in a FLAT and an HNSW index. They form clusters, by the document's last digit. */
struct twins {
    struct schema_vector spec;
    struct vector_index *indexes[2];
    struct rng rng;
    struct buffer drawn;
};

static struct twins twins_of(enum schema_metric metric, uint32_t dim) {
    struct twins twins = {
        .spec = {
            .metric = metric, .dimensions = dim, .m = 8, .ef_construction = 32, .ef_runtime = 10}};
    rng_seed(&twins.rng, 3);
    twins.indexes[SCHEMA_FLAT] = vector_index_create(&twins.spec);
    twins.spec.algorithm = SCHEMA_HNSW;
    twins.indexes[SCHEMA_HNSW] = vector_index_create(&twins.spec);
    return twins;
}

static void twins_deinit(struct twins *twins) {
    vector_index_destroy(twins->indexes[SCHEMA_FLAT]);
    vector_index_destroy(twins->indexes[SCHEMA_HNSW]);
    buffer_deinit(&twins->drawn);
}

static struct bytes draw(struct twins *twins, uint32_t document, uint64_t count) {
    buffer_clear(&twins->drawn);
    for (uint32_t i = 0; i < count * twins->spec.dimensions; i++) {
        uint32_t axis = i % twins->spec.dimensions;
        float number = (float)(uniform(&twins->rng) / (axis < 6 ? 1 : 8)) +
                       (axis == document % CLUSTER_COUNT ? 3.0f : 0);
        buffer_append(&twins->drawn, &number, sizeof(number));
    }
    return buffer_view(&twins->drawn);
}

static void put(struct twins *twins, uint32_t document, struct bytes vectors) {
    vector_index_set(twins->indexes[SCHEMA_FLAT], document, vectors);
    vector_index_set(twins->indexes[SCHEMA_HNSW], document, vectors);
}

static void link_all(struct vector_index *index) {
    while (vector_index_backlog(index) > 0)
        vector_index_link(index, vector_index_plan(index));
}

/* Frees both lists. */
static size_t count_common(struct vector_hits hits[static 2]) {
    size_t count = 0;
    for (size_t i = 0; i < hits[0].count; i++) {
        size_t before = count;
        for (size_t j = 0; j < hits[1].count; j++)
            count += hits[0].items[i].document == hits[1].items[j].document;
        cr_assert_leq(count, before + 1);
    }
    mem_free(hits[0].items);
    mem_free(hits[1].items);
    return count;
}

static void expect_recall(struct twins *twins, struct vector_query query) {
    enum { QUERY_COUNT = 20 };
    size_t wanted = query.has_filter ? min_u64(K, query.document_count) : K;
    size_t nearest = 0;
    size_t within = 0;
    for (uint32_t round = 0; round < QUERY_COUNT; round++) {
        query.target = draw(twins, round, 1);
        struct vector_hits hits[2];
        for (size_t i = 0; i < 2; i++) {
            cr_assert_eq(vector_index_nearest(twins->indexes[i], &query, K, &hits[i]), STATUS_OK);
            cr_assert_eq(hits[i].count, wanted);
        }
        double radius = hits[SCHEMA_FLAT].items[wanted - 1].distance;
        nearest += count_common(hits);
        for (size_t i = 0; i < 2; i++)
            cr_assert_eq(vector_index_within(twins->indexes[i], &query, radius, &hits[i]),
                         STATUS_OK);
        within += count_common(hits);
    }
    cr_expect_geq(min_u64(nearest, within) * 100, wanted * QUERY_COUNT * 95,
                  "metric %d, filter of %zu: %zu and %zu", twins->spec.metric, query.document_count,
                  nearest, within);
}

Test(vector_index, recall_holds_under_filters_and_after_replacements) {
    enum { COUNT = 6000 };
    // Even strides leave whole clusters out, so the filter is far from some targets.
    const uint32_t strides[] = {1, 2, 101, COUNT};
    uint32_t documents[COUNT];
    for (enum schema_metric metric = 0; metric <= SCHEMA_COSINE; metric++) {
        struct twins twins = twins_of(metric, 32);
        for (uint32_t kept = 0; kept <= COUNT / 10; kept += COUNT / 10) {
            for (uint32_t document = kept; document < COUNT; document++)
                put(&twins, document, draw(&twins, document, 1));
            link_all(twins.indexes[SCHEMA_HNSW]);
            expect_recall(&twins, (struct vector_query){0});
            for (size_t i = 0; i < ARRAY_COUNT(strides); i++) {
                struct vector_query query = {.has_filter = true, .documents = documents};
                for (uint32_t document = 0; document < COUNT; document += strides[i])
                    documents[query.document_count++] = document;
                expect_recall(&twins, query);
            }
        }
        twins_deinit(&twins);
    }
}

Test(vector_index, plans_survive_any_changes_and_the_memory_returns) {
    enum { COUNT = 1500 };
    struct twins twins = twins_of(SCHEMA_L2, 4);
    struct vector_index *index = twins.indexes[SCHEMA_HNSW];
    struct vector_plan *plans[4] = {0};
    for (uint32_t round = 0; round < 6000; round++) {
        uint32_t document = (uint32_t)rng_below(&twins.rng, round < 2000 ? 1 + round / 100 : COUNT);
        put(&twins, document, draw(&twins, document, rng_below(&twins.rng, 4)));
        struct vector_plan **plan = &plans[rng_below(&twins.rng, ARRAY_COUNT(plans))];
        if (*plan != NULL) vector_index_link(index, *plan);
        *plan = round < 5800 ? vector_index_plan(index) : NULL;
    }
    struct mem_mover mover;
    mem_mover_init(&mover);
    mover.moves_all = true;
    for (uint32_t cursor = 0; (cursor = vector_index_compact(index, cursor, &mover)) != 0;)
        mem_mover_begin_step(&mover);
    cr_assert_geq(mover.moved, vector_index_count(index));
    cr_assert_gt(vector_index_backlog(index), 0);
    expect_recall(&twins, (struct vector_query){0});
    for (uint32_t document = 0; document < COUNT; document++)
        vector_index_remove(index, document);
    cr_assert_lt(vector_index_bytes(index), 1024);
    twins_deinit(&twins);
}

static int highest_first(UNUSED void *arg, uint32_t left, uint32_t right) {
    return (int)right - (int)left;
}

static bool is_even(UNUSED void *arg, uint32_t document) {
    return document % 2 == 0;
}

static bool always(UNUSED void *arg) {
    return true;
}

Test(vector_index, the_caller_breaks_ties_hides_documents_and_stops_a_search) {
    struct twins twins = twins_of(SCHEMA_COSINE, 4);
    struct vector_index *index = twins.indexes[SCHEMA_HNSW];
    struct vector_query query = {
        .target = draw(&twins, 0, 1), .compare = highest_first, .is_visible = is_even};
    for (uint32_t document = 0; document < 2000; document++)
        put(&twins, document, query.target);
    link_all(index);
    put(&twins, 0, query.target);
    cr_assert_eq(vector_index_backlog(index), 0, "an unchanged vector keeps its links");

    struct vector_hits hits;
    cr_assert_eq(vector_index_nearest(index, &query, K, &hits), STATUS_OK);
    for (uint32_t i = 0; i < K; i++)
        cr_assert(hits.items[i].document == 1998 - 2 * i && hits.items[i].distance == 0);
    mem_free(hits.items);
    query.should_stop = always;
    cr_assert_eq(vector_index_nearest(index, &query, K, &hits), STATUS_TIMEOUT);
    twins_deinit(&twins);
}
