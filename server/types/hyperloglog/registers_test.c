#include <math.h>
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/rng.h"
#include "server/types/hyperloglog/dense.h"
#include "server/types/hyperloglog/registers.h"

static struct bytes element_of(unsigned number, char out[32]) {
    return bytes_of(out, (size_t)sprintf(out, "element:%u", number));
}

static void expect_same_registers(const struct buffer *a, const struct buffer *b) {
    uint8_t left[HLL_REGISTERS] = {0};
    uint8_t right[HLL_REGISTERS] = {0};
    cr_assert(hll_collect(buffer_view(a), left));
    cr_assert(hll_collect(buffer_view(b), right));
    cr_assert_arr_eq(left, right, HLL_REGISTERS);
}

Test(hyperloglog, is_the_same_sparse_and_dense) {
    struct buffer sparse = {0};
    struct buffer dense = {0};
    hll_create(&sparse);
    hll_create(&dense);
    cr_assert_eq(hll_to_dense(&dense), HLL_CHANGED);
    for (unsigned i = 0; i < 5000; i++) {
        char text[32];
        struct bytes element = element_of(i, text);
        enum hll_result result = hll_add(&sparse, element, 3000);
        cr_assert_neq(result, HLL_CORRUPT);
        cr_assert_eq(result, hll_add_dense(dense.data, element));
        if (i % 500 == 0) expect_same_registers(&sparse, &dense);
    }
    cr_assert(hll_is_dense(buffer_view(&sparse)));
    expect_same_registers(&sparse, &dense);
    buffer_deinit(&sparse);
    buffer_deinit(&dense);
}

/* Dunlin never writes two runs of zeros in a row, but a client can SET them. */
Test(hyperloglog, finds_each_register_among_any_runs) {
    struct rng rng;
    rng_seed(&rng, 4);
    for (unsigned round = 0; round < 300; round++) {
        struct buffer sparse = {0};
        struct buffer dense = {0};
        hll_create(&sparse);
        sparse.len = HLL_HEADER_BYTES;
        for (unsigned left = HLL_REGISTERS, i = 0; left > 0; i++) {
            bool is_value = round % 2 == 0 ? i % 2 == 0 : rng_below(&rng, 2) == 0;
            unsigned most = is_value ? 4 : 8u << round % 9;
            unsigned more = (unsigned)rng_below(&rng, most < left ? most : left);
            if (more >= 64) buffer_append_u8(&sparse, (uint8_t)(0x40 | more >> 8));
            buffer_append_u8(&sparse,
                             (uint8_t)(is_value ? 0x80 | rng_next(&rng) << 2 | more : more));
            left -= more + 1;
        }
        buffer_append_bytes(&dense, buffer_view(&sparse));
        cr_assert_eq(hll_to_dense(&dense), HLL_CHANGED);
        for (unsigned i = 0; i < 50; i++) {
            unsigned index = (unsigned)rng_below(&rng, HLL_REGISTERS);
            cr_assert_eq(hll_raise(&sparse, index, 16, UINT64_MAX),
                         hll_raise(&dense, index, 16, 0));
        }
        expect_same_registers(&sparse, &dense);
        buffer_deinit(&sparse);
        buffer_deinit(&dense);
    }
}

Test(hyperloglog, estimates_within_its_error) {
    struct buffer value = {0};
    hll_create(&value);
    for (unsigned i = 1; i <= 200000; i++) {
        char text[32];
        hll_add(&value, element_of(i, text), 3000);
        if (i != 10 && i != 100 && i != 1000 && i != 10000 && i != 200000) continue;
        uint64_t count;
        cr_assert(hll_count(buffer_view(&value), &count));
        // The standard error is 0.81 %.
        cr_assert_float_eq((double)count, i, i * 0.0325 + 1, "%u counted as %llu", i,
                           (unsigned long long)count);
    }
    buffer_deinit(&value);
}

/* Arbitrary bytes: no function reads or writes outside of them. */
Test(hyperloglog, survives_bytes_that_are_none) {
    struct rng rng;
    struct buffer value = {0};
    rng_seed(&rng, 9);
    for (int round = 0; round < 3000; round++) {
        hll_create(&value);
        value.len = HLL_HEADER_BYTES;
        size_t len = rng_below(&rng, 60);
        for (size_t i = 0; i < len; i++)
            buffer_append_u8(&value, (uint8_t)rng_next(&rng));
        uint8_t registers[HLL_REGISTERS] = {0};
        uint64_t count;
        struct buffer text = {0};
        (void)hll_collect(buffer_view(&value), registers);
        (void)hll_count(buffer_view(&value), &count);
        (void)hll_describe(buffer_view(&value), &text);
        for (unsigned i = 0; i < 20; i++) {
            char element[32];
            (void)hll_add(&value, element_of((unsigned)rng_next(&rng), element), 100);
        }
        buffer_deinit(&text);
    }
    buffer_deinit(&value);
}

static void raise_one_by_one(struct buffer *value, const uint8_t max[HLL_REGISTERS],
                             uint64_t sparse_max) {
    for (unsigned i = 0; i < HLL_REGISTERS; i++) {
        if (max[i] > 0) cr_assert_neq(hll_raise(value, i, max[i], sparse_max), HLL_CORRUPT);
    }
    hll_drop_cached_count(value->data);
}

Test(hyperloglog, kernels_agree_with_single_registers) {
    const struct hll_kernels *all[] = {hll_kernels(), &hll_plain_kernels};
    struct rng rng;
    rng_seed(&rng, 5);
    for (unsigned round = 0; round < 8; round++) {
        const struct hll_kernels *kernels = all[round % 2];
        uint8_t registers[HLL_REGISTERS];
        uint8_t raised[HLL_REGISTERS];
        uint8_t expected[HLL_REGISTERS];
        unsigned occurrences[HLL_VALUES] = {0};
        for (unsigned i = 0; i < HLL_REGISTERS; i++) {
            registers[i] = round < 2 ? 63 : (uint8_t)rng_below(&rng, round < 4 ? 3 : HLL_VALUES);
            raised[i] = (uint8_t)rng_below(&rng, HLL_VALUES);
            expected[i] = raised[i] > registers[i] ? raised[i] : registers[i];
            occurrences[registers[i]]++;
        }
        struct buffer value = {0};
        hll_create(&value);
        cr_assert_eq(hll_to_dense(&value), HLL_CHANGED);
        raise_one_by_one(&value, registers, 0);
        uint8_t packed[HLL_DENSE_BYTES - HLL_HEADER_BYTES];
        kernels->pack(registers, packed);
        cr_assert_arr_eq(packed, value.data + HLL_HEADER_BYTES, sizeof(packed));
        kernels->raise_to(raised, value.data + HLL_HEADER_BYTES);
        cr_assert_arr_eq(raised, expected, HLL_REGISTERS);
        unsigned counted[HLL_VALUES];
        kernels->count_values(registers, counted);
        cr_assert_arr_eq(counted, occurrences, sizeof(counted));
        buffer_deinit(&value);
    }
}

Test(hyperloglog, a_merge_writes_the_runs_that_single_registers_would) {
    struct rng rng;
    rng_seed(&rng, 6);
    for (unsigned round = 0; round < 200; round++) {
        struct buffer merged = {0};
        struct buffer expected = {0};
        uint64_t sparse_max = round % 4 == 0 ? 200 : 3000;
        // Few values in a narrow range of registers, so that many runs are joined.
        unsigned span = 20 + (unsigned)rng_below(&rng, 400);
        unsigned first = round % 2 == 0 ? 0 : HLL_REGISTERS - span;
        uint8_t max[HLL_REGISTERS] = {0};
        hll_create(&merged);
        for (unsigned i = 0; i < span; i++) {
            unsigned index = first + (unsigned)rng_below(&rng, span);
            if (i % 2 == 0) hll_raise(&merged, index, 1 + (unsigned)rng_below(&rng, 2), 3000);
            max[first + i] = (uint8_t)rng_below(&rng, 3);
        }
        cr_assert(hll_collect(buffer_view(&merged), max));
        buffer_append_bytes(&expected, buffer_view(&merged));
        raise_one_by_one(&expected, max, sparse_max);
        hll_merge(&merged, max, sparse_max);
        cr_assert(bytes_equal(buffer_view(&merged), buffer_view(&expected)), "round %u", round);
        buffer_deinit(&merged);
        buffer_deinit(&expected);
    }
}
