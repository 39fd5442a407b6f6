#include <math.h>
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/base/words.h"
#include "server/index/aggregate/aggregation.h"

enum { ROW_COUNT = 300 };

/* A query over the rows @k = "k000" .. "k299" with @n = 0 .. 299. */
struct trial {
    struct words words;
    struct arena arena;
    struct aggregate_plan plan;
    struct workspace workspace;
    struct buffer text; /* The result or the error. */
    size_t sent_bytes;
    size_t late_load_count;
};

static bool proceed(UNUSED void *arg, UNUSED size_t bytes) {
    return true;
}

static bool count_load(void *arg, UNUSED struct value *row, UNUSED struct arena *arena) {
    ((struct trial *)arg)->late_load_count++;
    return true;
}

static void trial_init(struct trial *trial, const char *steps) {
    *trial = (struct trial){.workspace = {.error = &trial->text, .proceed = proceed}};
    const struct plan_input inputs[] = {{.name = BYTES_LITERAL("k")}, {.name = BYTES_LITERAL("n")}};
    const struct schema schema = {0};
    struct plan_spec spec = {
        .schema = &schema, .inputs = inputs, .input_count = 2, .row_limit = UINT64_MAX};
    cr_assert_eq(words_split(&trial->words, bytes_of_text(steps), 256), STATUS_OK);
    struct clause_reader reader = {trial->words.items, (uint32_t)trial->words.count,
                                   .error = &trial->text};
    while (reader.at < reader.argc)
        cr_assert(clauses_take(&spec.clauses, &reader, &trial->arena));
    cr_assert(aggregate_plan_init(&trial->plan, &spec, &trial->arena, &trial->text));
}

static void trial_deinit(struct trial *trial) {
    aggregate_plan_deinit(&trial->plan);
    workspace_deinit(&trial->workspace);
    arena_deinit(&trial->arena);
    words_deinit(&trial->words);
    buffer_deinit(&trial->text);
}

static struct buffer run_shard(struct trial *trial, unsigned shard, unsigned shard_count) {
    struct aggregation *aggregation = aggregation_create(&trial->plan, &trial->workspace);
    for (unsigned i = shard; i < ROW_COUNT; i += shard_count) {
        unsigned n = i * 113 % ROW_COUNT;
        char key[8];
        snprintf(key, sizeof(key), "k%03u", n);
        const struct value row[] = {value_of_text(bytes_of_text(key)), value_of_number(n)};
        if (!aggregation_add(aggregation, row, 2, NULL))
            cr_assert_fail("%.*s", BYTES_PRINTED(trial->text));
    }
    struct buffer part = {0};
    cr_assert(aggregation_write(aggregation, &(struct row_loader){count_load, trial}, &part));
    aggregation_destroy(aggregation);
    return part;
}

static void print(struct buffer *out, struct value value) {
    if (value.kind == VALUE_NUMBER) buffer_append_format(out, " %.17g", value.number);
    if (value.kind == VALUE_TEXT)
        buffer_append_format(out, " %.*s", BYTES_PRINTED(value_text(value)));
    for (uint32_t i = 0; value.kind == VALUE_LIST && i < value.len; i++)
        print(out, value.items[i]);
}

static void run(struct trial *trial, unsigned shard_count) {
    struct aggregation *aggregation = aggregation_create(&trial->plan, &trial->workspace);
    for (unsigned shard = 0; shard < shard_count; shard++) {
        struct buffer part = run_shard(trial, shard, shard_count);
        cr_assert(aggregation_merge(aggregation, buffer_view(&part)));
        trial->sent_bytes += part.len;
        buffer_deinit(&part);
    }
    struct aggregation_result result;
    cr_assert(aggregation_finish(aggregation, &result));
    buffer_append_i64(&trial->text, (int64_t)result.total);
    for (size_t i = 0; i < result.row_count; i++) {
        buffer_append_u8(&trial->text, ';');
        print(&trial->text, aggregation_row(aggregation, i));
    }
    aggregation_destroy(aggregation);
    cr_assert_eq(trial->workspace.row_bytes, 0);
}

Test(aggregation, any_number_of_shards_gives_the_same_result) {
    static const char *const cases[][2] = {
        {"LOAD 1 @k LIMIT 5 2", "300; k k005; k k006"},
        {"LIMIT 0 0", "300"},
        {"GROUPBY 0", "1;"},
        {"LIMIT 0 1 SORTBY 2 @n DESC", "300; n 299"},
        {"APPLY @n%3 AS r SORTBY 2 @r DESC LIMIT 1 2", "300; n 5 r 2; n 8 r 2"},
        {"SORTBY 2 @n DESC APPLY -@n AS n LIMIT 20 1", "300; n -279"},
        {"SORTBY 2 @n DESC LIMIT 0 2 SORTBY 1 @n", "300; n 298; n 299"},
        {"SORTBY 1 @n GROUPBY 0 REDUCE SUM 1 n AS s", "1; s 45"},
        {"APPLY case(@n%3==0,0.1,case(@n%3==1,1e30,-1e30)) AS x GROUPBY 0 REDUCE SUM 1 x AS s",
         "1; s 10"},
        {"FILTER @n<3 APPLY @n+1e15 AS x GROUPBY 0 REDUCE STDDEV 1 x AS d", "1; d 1"},
        {"GROUPBY 0 REDUCE QUANTILE 2 n 0.5 AS q REDUCE MIN 1 n AS a REDUCE MAX 1 n AS b REDUCE "
         "AVG 1 n AS m",
         "1; q 149 a 0 b 299 m 149.5"},
        {"APPLY @n%3 AS r GROUPBY 0 REDUCE TOLIST 1 r AS l REDUCE COUNT_DISTINCT 1 r AS c REDUCE "
         "FIRST_VALUE 4 k BY r DESC AS f",
         "1; l 0 1 2 c 3 f k002"},
        {"GROUPBY 0 REDUCE RANDOM_SAMPLE 2 n 9 AS s GROUPBY 1 @s GROUPBY 0 REDUCE COUNT 0 AS c",
         "1; c 9"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (unsigned shard_count = 1; shard_count <= 7; shard_count += 2) {
            struct trial trial;
            trial_init(&trial, cases[i][0]);
            run(&trial, shard_count);
            cr_expect(bytes_equal_text(buffer_view(&trial.text), cases[i][1]), "%s: %.*s",
                      cases[i][0], BYTES_PRINTED(trial.text));
            trial_deinit(&trial);
        }
    }
}

Test(aggregation, a_shard_loads_and_sends_only_the_rows_that_it_keeps) {
    struct trial trial;
    trial_init(&trial, "LOAD 2 a b SORTBY 1 @b MAX 2");
    run(&trial, 3);
    cr_assert(!trial.plan.loads[0].is_early && trial.plan.loads[1].is_early);
    cr_assert_eq(trial.late_load_count, 6);
    cr_assert_lt(trial.sent_bytes, ROW_COUNT);
    trial_deinit(&trial);
}

Test(aggregation, a_truncated_part_is_refused) {
    struct trial trial;
    trial_init(
        &trial,
        "FILTER @n<2 GROUPBY 1 @k REDUCE STDDEV 1 n REDUCE TOLIST 1 k REDUCE FIRST_VALUE 1 k");
    struct buffer part = run_shard(&trial, 0, 1);
    for (size_t len = 0; len <= part.len; len++) {
        struct aggregation *aggregation = aggregation_create(&trial.plan, &trial.workspace);
        cr_assert_eq(aggregation_merge(aggregation, bytes_of(part.data, len)), len == part.len);
        aggregation_destroy(aggregation);
    }
    buffer_deinit(&part);
    trial_deinit(&trial);
}

Test(aggregation, rows_beyond_the_limit_on_memory_are_an_error) {
    struct trial trial;
    trial_init(&trial, "APPLY @k AS a APPLY @k AS b APPLY @k AS c");
    uint8_t *text = mem_alloc(AGGREGATE_BYTES_MAX / 4); // It is never touched.
    struct value key = value_of_text(bytes_of(text, AGGREGATE_BYTES_MAX / 4));
    struct aggregation *aggregation = aggregation_create(&trial.plan, &trial.workspace);
    cr_assert_not(aggregation_add(aggregation, &key, 1, NULL));
    cr_assert(
        bytes_start_with(buffer_view(&trial.text), "The rows and groups of the query exceed"));
    aggregation_destroy(aggregation);
    mem_free(text);
    trial_deinit(&trial);
}

Test(exact_sum, is_the_nearest_double_to_the_true_sum) {
    struct rng rng;
    rng_seed(&rng, 1);
    struct arena arena = {0};
    unsigned wrong = 0;
    for (unsigned round = 0; round < 50000; round++) {
        struct exact_sum sum = {0};
        __int128 truth = 0;
        for (unsigned i = 0; i < 2 + round % 8; i++) {
            double term = ldexp((double)rng_below(&rng, 7) - 3, (int)rng_below(&rng, 120));
            exact_sum_add(&sum, &arena, term);
            truth += (__int128)term;
        }
        wrong += exact_sum_round(&sum) != (double)truth;
        arena_reset(&arena);
    }
    cr_assert_eq(wrong, 0);
    arena_deinit(&arena);
}
