/* The input is a line of steps, and then a shard's part. Any steps are refused or can be run, a part of
 * our own can be merged, and any other is merged or refused. */
#include "server/base/check.h"
#include "server/base/words.h"
#include "server/index/aggregate/fusion.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool proceed(void *arg, UNUSED size_t bytes) {
    int *calls_left = arg;
    return --*calls_left > 0;
}

static bool load(void *arg, struct value *row, UNUSED struct arena *arena) {
    const struct aggregate_plan *plan = arg;
    for (size_t i = 0; i < plan->load_count; i++)
        row[plan->loads[i].column] = row[plan->loads[i].name.len % FUSION_INPUT_COUNT];
    return true;
}

static bool run_shard(struct aggregate_plan *plan, struct workspace *workspace,
                      struct buffer *part) {
    const struct row_loader loader = {load, plan};
    struct aggregation *shard = aggregation_create(plan, workspace);
    bool is_good = true;
    for (unsigned i = 0; i < 5 && is_good; i++) {
        const struct value inputs[] = {value_of_text(bytes_of("1,b,c", i)), value_of_number(i % 3)};
        is_good = aggregation_add(shard, inputs, ARRAY_COUNT(inputs), &loader);
    }
    is_good = is_good && aggregation_write(shard, &loader, part);
    aggregation_destroy(shard);
    return is_good;
}

static void run(struct aggregate_plan *plan, struct bytes foreign, struct buffer *error) {
    int calls_left = 2000;
    struct workspace workspace = {.error = error, .proceed = proceed, .arg = &calls_left};
    const struct fusion_spec spec = {
        .windows = {3, 2}, .normalizes_text = true, .width = plan->stages[0].top.width};
    struct fusion fusion = {.spec = &spec, .workspace = &workspace};
    struct aggregation *aggregation = aggregation_create(plan, &workspace);
    struct buffer part = {0};
    if (run_shard(plan, &workspace, &part))
        ASSERT(aggregation_merge(aggregation, buffer_view(&part)) || calls_left <= 0);
    bool is_merged = fusion_merge(&fusion, foreign)
                         ? fusion_finish(&fusion, aggregation)
                         : foreign.len == 0 || aggregation_merge(aggregation, foreign);
    struct aggregation_result result;
    if (is_merged && aggregation_finish(aggregation, &result)) {
        for (size_t i = 0; i < result.row_count; i++)
            value_write(&part, aggregation_row(aggregation, i));
    }
    buffer_deinit(&part);
    aggregation_destroy(aggregation);
    fusion_deinit(&fusion);
    workspace_deinit(&workspace);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes line = bytes_of(data, 0);
    while (line.len < size && data[line.len++] != '\n') {
    }
    const struct plan_input inputs[FUSION_INPUT_COUNT] = {{.name = BYTES_LITERAL("k")},
                                                          {.name = BYTES_LITERAL("n")}};
    const struct schema schema = {0};
    struct plan_spec spec = {.schema = &schema,
                             .inputs = inputs,
                             .input_count = FUSION_INPUT_COUNT,
                             .row_limit = UINT64_MAX,
                             .normalizes_score = line.len % 8 == 0};
    struct words words = {0};
    struct arena arena = {0};
    struct buffer error = {0};
    struct aggregate_plan plan = {0};
    bool is_good = words_split(&words, line, 256) == STATUS_OK;
    struct clause_reader reader = {
        .argv = words.items, .argc = (uint32_t)words.count, .error = &error};
    while (is_good && reader.at < reader.argc)
        is_good = clauses_take(&spec.clauses, &reader, &arena);
    if (is_good && aggregate_plan_init(&plan, &spec, &arena, &error))
        run(&plan, bytes_from(bytes_of(data, size), line.len), &error);
    aggregate_plan_deinit(&plan);
    buffer_deinit(&error);
    arena_deinit(&arena);
    words_deinit(&words);
    return 0;
}
