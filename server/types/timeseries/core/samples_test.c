#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/types/timeseries/core/gorilla.h"
#include "server/types/timeseries/core/samples.h"
#include "server/types/timeseries/core/series.h"

enum { TIMES = 12000 };

static double draw_value(struct rng *rng, uint64_t kind) {
    static const double odd[] = {-0.0, INFINITY, 5e-324, 0.1 + 0.2, 0x1p52, -1e300, NAN};
    double any = double_of_bits(rng_next(rng));
    if (rng_next(rng) % 40 == 0) return odd[rng_next(rng) % ARRAY_COUNT(odd)];
    if (kind % 4 == 0) return isnan(any) ? 0 : any;
    if (kind % 4 == 1) return (float)(rng_next(rng) % 1000) / 7;
    return (double)((int64_t)rng_next(rng) >> kind % 64) / pow(10, (double)(kind % 13));
}

Test(block, gives_every_bit_back) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint64_t round = 0; round < 5000; round++) {
        struct sample samples[BLOCK_SAMPLES];
        struct sample decoded[BLOCK_SAMPLES];
        uint8_t bytes[BLOCK_BYTES_MAX];
        uint32_t count = 1 + rng_next(&rng) % BLOCK_SAMPLES;
        for (uint64_t i = 0, time = 0; i < count;
             i++, time += 1 + (rng_next(&rng) >> (7 + round % 57)))
            samples[i] = (struct sample){time, draw_value(&rng, round)};
        size_t len = block_encode(samples, count, true, bytes);
        if (block_decode(bytes_of(bytes, len), decoded) != count ||
            memcmp(samples, decoded, count * sizeof(*samples)) != 0 ||
            block_decode(bytes_of(bytes, len - 1), decoded) != 0)
            cr_assert_fail("round %d", (int)round);
    }
}

Test(gorilla, writes_the_bits_of_redis) {
    static const struct sample samples[] = {{1000, 2}, {1010, 2}, {1020, 3}, {1029, 2}};
    uint64_t words[8] = {0};
    struct gorilla state = gorilla_begin(samples[0]);
    for (size_t i = 1; i < ARRAY_COUNT(samples); i++)
        gorilla_write(&state, words, samples[i]);
    cr_assert(words[0] == 0x017ec06629 && state.bit_count == 33);
    cr_assert(state.gap == 9 && state.leading == 12 && state.trailing == 51);
}

struct model {
    bool has[TIMES];
    double values[TIMES];
};

static bool agrees(const struct samples *samples, const struct model *model, uint64_t from) {
    uint64_t before = 0;
    uint64_t count = 0;
    for (uint64_t time = 0; time < TIMES; time++)
        *(time < from ? &before : &count) += model->has[time];
    struct samples_cursor cursors[2];
    samples_cursor_init(&cursors[0], samples, from, TIME_MAX);
    samples_cursor_init_backward(&cursors[1], samples, from, TIME_MAX);
    bool is_equal =
        samples_count_before(samples, from) == before && samples_count(samples) == before + count;
    for (struct samples_cursor *cursor = cursors; cursor < cursors + 2; cursor++) {
        uint64_t seen = 0;
        for (; samples_cursor_next(cursor); seen += cursor->count) {
            for (const struct sample *at = cursor->run; at < cursor->run + cursor->count; at++)
                is_equal &= model->has[at->time] &&
                            bits_of_double(model->values[at->time]) == bits_of_double(at->value);
        }
        is_equal &= seen == count;
    }
    return is_equal;
}

static void change(struct samples *samples, struct model *model, struct rng *rng) {
    uint64_t kind = rng_next(rng) % 1000;
    uint64_t from = rng_next(rng) % TIMES;
    uint64_t to = min_u64(from + (rng_next(rng) % 4096 >> rng_next(rng) % 10), TIMES - 1);
    if (kind % 3 == 0) {
        samples_delete(samples, from, to);
        memset(model->has + from, 0, to + 1 - from);
    }
    for (uint64_t time = from; kind % 3 != 0 && time <= to; time += 1 + kind % 5) {
        model->has[time] = true;
        model->values[time] = draw_value(rng, kind);
        samples_put(samples, (struct sample){time, model->values[time]});
    }
}

Test(samples, agree_with_an_array_and_leave_snapshots_alone) {
    struct rng rng;
    struct mem_mover mover;
    struct samples samples = {0};
    struct model *models = mem_alloc_zero(2 * sizeof(*models));
    rng_seed(&rng, 2);
    mem_mover_init(&mover);
    mover.moves_all = true;
    for (int round = 0; round < 400; round++) {
        struct samples snapshot =
            round % 2 == 0 ? samples_snapshot(&samples) : samples_copy(&samples);
        models[1] = models[0];
        change(&samples, &models[0], &rng);
        mem_mover_begin_step(&mover);
        samples_compact(&samples, &(uint32_t){0}, &mover);
        cr_assert(agrees(&samples, &models[0], rng_next(&rng) % TIMES) &&
                      agrees(&snapshot, &models[1], 0),
                  "round %d", round);
        samples_deinit(&snapshot);
    }
    samples_deinit(&samples);
    mem_free(models);
}

Test(series, keeps_a_gauge_in_two_bytes_a_sample_within_its_retention) {
    enum { KEPT = 20000, STEP_MS = 10000 };
    struct rng rng;
    rng_seed(&rng, 3);
    struct series *series =
        series_create(&(struct series_settings){.retention_ms = (uint64_t)KEPT * STEP_MS}, NULL);
    for (uint64_t i = 0, level = 200000; i < (uint64_t)3 * KEPT;
         i++, level += rng_next(&rng) % 21 - 10)
        series_put(series, (struct sample){1700000000000 + i * STEP_MS + rng_next(&rng) % 20,
                                           (double)level / 100});
    cr_assert_geq(series_count(series), KEPT);
    cr_assert_lt(series_memory_used(series), (size_t)2 * KEPT);
    series_destroy(series);
}
