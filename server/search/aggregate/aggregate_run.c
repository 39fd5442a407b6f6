/* FT.AGGREGATE on a shard: turns the matches into rows, and runs the plan's first stage on them.
 *
 * Changes of the index are queued while a query matches, and the query must not lock keys then. So a match
 * is added at once only if the index has its values and the work is small. The others are noted for later.
 */
#include <math.h>

#include "server/search/aggregate/aggregate_internal.h"
#include "server/search/query/shard.h"

/* With more reducers, or with more memory for groups, a row takes much longer than its match. */
enum { PROMPT_REDUCERS_MAX = 8, PROMPT_BYTES_MAX = 1 << 20 };

struct shard_run {
    struct search_request *request;
    const struct aggregate *aggregate;
    const struct plan_stage *stage;
    struct search_shard *shard;
    struct workspace workspace;
    struct aggregation *aggregation;
    bool uses_index; /* The index keeps the values of all early loads. */
    bool is_prompt;

    struct value *row;
    size_t input_count;
    /* Each is its length (8 bytes), the inputs, and the early loads if the index had them. */
    struct row_file noted_matches;
    struct buffer note;

    size_t rank; /* Of the next row that is written to the part. */
    struct run_writer runs;
};

/* -- while the query matches -- */

static void fill_inputs(struct shard_run *run, const struct hit *hit) {
    run->row[COLUMN_KEY] = value_of_text(hit->key);
    run->row[COLUMN_SCORE] = value_of_number(hit->score);
    for (size_t i = COLUMN_FIRST_DISTANCE; i < run->input_count; i++) {
        double distance = hit->distances[i - COLUMN_FIRST_DISTANCE];
        run->row[i] = isnan(distance) ? (struct value){0} : value_of_number(distance);
    }
}

static bool note_match(struct shard_run *run, bool has_values) {
    const struct load_list *early = &run->aggregate->steps.early;
    uint64_t len = sizeof(len) + row_size(run->row, run->input_count);
    for (size_t i = 0; has_values && i < early->count; i++)
        len += row_size(&run->row[early->columns[i]], 1);
    if (!request_proceed_writing(run->request, &run->noted_matches.tail, 2 * len)) return false;
    buffer_clear(&run->note);
    row_write(run->row, run->input_count, &run->note);
    for (size_t i = 0; has_values && i < early->count; i++)
        value_write(&run->note, run->row[early->columns[i]]);
    len = run->note.len;
    row_file_append(&run->noted_matches, bytes_of(&len, sizeof(len)));
    row_file_append(&run->noted_matches, buffer_view(&run->note));
    return true;
}

static bool take_match(void *arg, const struct hit *hit) {
    enum { NOTED_TEXT_MAX = 64 }; // Copies of longer texts for all matches would take much memory.
    struct shard_run *run = arg;
    const struct load_list *early = &run->aggregate->steps.early;
    bool is_prompt = run->is_prompt && run->workspace.reported_bytes < PROMPT_BYTES_MAX;
    bool has_values = run->uses_index;
    fill_inputs(run, hit);
    for (size_t i = 0; has_values && i < early->count; i++) {
        struct value *value = &run->row[early->columns[i]];
        has_values = shard_read_kept(run->shard, hit, early->sources[i], value) &&
                     (is_prompt || value->len <= NOTED_TEXT_MAX);
    }
    if (!has_values) shard_expect_many_loads(run->shard);
    return has_values && is_prompt ? aggregation_add_whole(run->aggregation, run->row)
                                   : note_match(run, has_values);
}

/* -- afterwards -- */

static bool read_note(struct shard_run *run, struct row_reader *reader, size_t len) {
    buffer_clear(&run->note);
    return row_file_read(&run->noted_matches, reader, len, &run->note) ||
           cursor_fail_reading(&run->request->error);
}

static bool add_noted_match(struct shard_run *run, struct row_reader *reader) {
    const struct load_list *early = &run->aggregate->steps.early;
    uint64_t len;
    if (!read_note(run, reader, sizeof(len))) return false;
    memcpy(&len, run->note.data, sizeof(len));
    if (!read_note(run, reader, len)) return false;
    struct value_reader values = {.rest = buffer_view(&run->note)};
    for (size_t i = 0; i < run->input_count; i++)
        run->row[i] = value_read(&values, &run->workspace.scratch);
    if (values.rest.len == 0) {
        const struct row_loader loader = {steps_load, &(struct loading){run->shard, early}};
        return aggregation_add(run->aggregation, run->row, run->input_count, &loader);
    }
    for (size_t i = 0; i < early->count; i++)
        run->row[early->columns[i]] = value_read(&values, &run->workspace.scratch);
    return aggregation_add(run->aggregation, run->row, run->stage->top.width, NULL);
}

static bool add_noted_matches(struct shard_run *run) {
    struct row_reader reader = {.end = row_file_len(&run->noted_matches)};
    bool is_good = true;
    while (is_good && reader.offset < reader.end)
        is_good = add_noted_match(run, &reader);
    buffer_deinit(&reader.window);
    row_file_deinit(&run->noted_matches);
    return is_good;
}

static bool load_late(const struct shard_run *run, struct value *row, struct arena *arena) {
    return steps_load(&(struct loading){run->shard, &run->aggregate->steps.late}, row, arena);
}

static bool load_if_on_page(void *arg, struct value *row, struct arena *arena) {
    struct shard_run *run = arg;
    struct page_range page;
    bool is_wanted =
        !aggregate_has_page(run->aggregate, &page) ||
        paging_loads(&run->request->paging, page, aggregation_passed_count(run->aggregation),
                     run->rank++, value_text(row[COLUMN_KEY]));
    return !is_wanted || load_late(run, row, arena);
}

static bool write_stage(struct shard_run *run, struct buffer *part) {
    if (!add_noted_matches(run)) return false;
    if (run->stage->offset > 0) aggregation_sort_first(run->aggregation);
    return aggregation_write(run->aggregation, &(struct row_loader){load_if_on_page, run}, part);
}

static bool load_into_run(void *arg, struct value *row, struct arena *arena) {
    struct shard_run *run = arg;
    return load_late(run, row, arena) &&
           cursor_result_add(run->request, &run->runs, run->aggregation, 0, row);
}

static bool write_runs(struct shard_run *run, uint64_t match_count, struct buffer *part) {
    const struct row_sink sink = {load_into_run, run};
    // A limit that drops most rows is applied before their documents are loaded.
    if (run->stage->top.limit >= match_count / 2) aggregation_divert(run->aggregation, 0, sink);
    return add_noted_matches(run) && aggregation_drain(run->aggregation, 0, sink) &&
           cursor_result_write_part(run->request, &run->runs,
                                    aggregation_passed_count(run->aggregation), part);
}

static bool index_keeps_all(const struct search_shard *shard, const struct load_list *list) {
    for (size_t i = 0; i < list->count; i++)
        if (!shard_keeps(shard, list->sources[i])) return false;
    return true;
}

bool aggregate_run(struct search_request *request, struct search_shard *shard,
                   struct buffer *part) {
    const struct aggregate *aggregate = request->plan;
    const struct steps *steps = &aggregate->steps;
    const struct plan_stage *stage = &steps->plan.stages[0];
    // PAGING_ALL also stands for paging that this node does not understand, so it gets plain rows.
    bool has_runs = aggregate_has_runs(aggregate) && request->paging.mode != PAGING_ALL;
    struct row_disk *disk = has_runs ? cursors_disk(search_cursors(request->search)) : NULL;
    struct shard_run run = {
        .request = request,
        .aggregate = aggregate,
        .stage = stage,
        .shard = shard,
        .workspace = steps_workspace(request),
        .uses_index = index_keeps_all(shard, &steps->early),
        .is_prompt =
            !has_runs && stage->step_count == 0 && stage->reducer_count <= PROMPT_REDUCERS_MAX,
        .input_count = COLUMN_FIRST_DISTANCE + search_query_distance_count(aggregate->query),
        .noted_matches.disk = disk,
        .runs.file.disk = disk,
    };
    run.aggregation = aggregation_create(&steps->plan, &run.workspace);
    run.row = arena_alloc_zero(&run.workspace.arena, stage->top.width * sizeof(*run.row));
    if (!run.uses_index || (!stage->is_grouping && !load_list_is_empty(&steps->late)))
        shard_expect_many_loads(shard);
    uint64_t match_count;
    bool is_good = shard_visit(shard, aggregate->query, take_match, &run, &match_count) &&
                   (has_runs ? write_runs(&run, match_count, part) : write_stage(&run, part));
    run_writer_deinit(&run.runs);
    row_file_deinit(&run.noted_matches);
    buffer_deinit(&run.note);
    aggregation_destroy(run.aggregation);
    workspace_deinit(&run.workspace);
    return is_good;
}
