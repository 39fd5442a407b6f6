/* FT.SEARCH on a shard: finds the best documents, and loads their fields. */
#include <math.h>

#include "server/base/minmax.h"
#include "server/search/commands/search_plan.h"
#include "server/search/query/shard.h"

enum { MARKUP_GROWTH_MAX = 16 << 20 }; /* Of one field, by tags and separators. */

struct row_builder {
    struct search_request *request;
    const struct search_plan *plan;
    struct arena arena; /* For one row. */
    unsigned language;
    struct value *items;
    size_t item_count;
};

/* -- fields -- */

static size_t most_added_bytes(const struct markup *markup, size_t text_len) {
    size_t word_count = text_len / 2 + 1;
    size_t bytes = 0;
    if (markup->tags != NULL)
        bytes += word_count * (markup->tags->open.len + markup->tags->close.len);
    if (markup->summary != NULL)
        bytes +=
            min_u64(word_count, markup->summary->fragment_count) * markup->summary->separator.len;
    return min_u64(bytes, MARKUP_GROWTH_MAX);
}

static struct value mark_up(struct row_builder *builder, const struct schema_field *field,
                            struct value value) {
    struct search_request *request = builder->request;
    const struct search_plan *plan = builder->plan;
    if (field == NULL || field->type != FIELD_TEXT || value.kind != VALUE_TEXT) return value;
    const struct markup markup = {
        .field = (size_t)(field - request->schema->fields),
        .language = builder->language,
        .tags = field_choice_has(&plan->highlighted, field) ? &plan->tags : NULL,
        .summary = field_choice_has(&plan->summarized, field) ? &plan->summary : NULL,
    };
    if (markup.tags == NULL && markup.summary == NULL) return value;
    size_t most = value.len + most_added_bytes(&markup, value.len);
    struct buffer text = {0};
    if (request_proceed(request, 2 * most) &&
        !query_mark_up(plan->query->query, &markup, search_analyzer(request->search),
                       value_text(value), most, &text))
        request_fail(request, "ERR the %s add more than 16 MB to a field",
                     markup.summary != NULL ? "separators and tags of a summary"
                                            : "tags of HIGHLIGHT");
    value = value_of_text(arena_copy(&builder->arena, buffer_view(&text)));
    buffer_deinit(&text);
    return value;
}

static void add_field(struct row_builder *builder, struct bytes name, struct value value) {
    if (value.kind == VALUE_MISSING) return;
    builder->items[builder->item_count++] = value_of_text(name);
    builder->items[builder->item_count++] = value;
}

static const struct schema_field *text_field_of(const struct schema *schema, struct bytes source) {
    for (size_t i = 0; i < schema->field_count; i++) {
        const struct schema_field *field = &schema->fields[i];
        if (field->type == FIELD_TEXT && bytes_equal(field->source, source)) return field;
    }
    return NULL;
}

static bool is_hidden(const struct schema *schema, struct bytes name) {
    return name.len > 0 &&
           (bytes_equal(name, schema->score_field) || bytes_equal(name, schema->payload_field));
}

/* A field that is an output already keeps its place, and gets the value as it is stored. */
static void add_document(struct row_builder *builder, struct value document) {
    const struct schema *schema = builder->request->schema;
    size_t output_items = builder->item_count;
    for (size_t i = 0; i < document.len; i += 2) {
        struct bytes name = value_text(document.items[i]);
        struct value value = document.items[i + 1];
        if (is_hidden(schema, name)) continue;
        if (search_plan_marks_up(builder->plan))
            value = mark_up(builder, text_field_of(schema, name), value);
        size_t at = 0;
        while (at < output_items && !bytes_equal(value_text(builder->items[at]), name))
            at += 2;
        if (at == output_items) {
            add_field(builder, name, value);
        } else if (builder->items[at + 1].kind != VALUE_NUMBER) { // Only distances are numbers.
            builder->items[at + 1] = value;
        }
    }
}

static unsigned language_of(const struct row_builder *builder, const struct value *values) {
    size_t column = builder->plan->language_column;
    unsigned language;
    bool has_own = column != NO_COLUMN && values[column].kind == VALUE_TEXT &&
                   schema_find_language(value_text(values[column]), &language);
    return has_own ? language : builder->request->schema->language;
}

static bool load_row(struct row_builder *builder, struct search_shard *shard,
                     struct result_row *row) {
    const struct search_plan *plan = builder->plan;
    struct value *values = arena_alloc(&builder->arena, plan->column_count * sizeof(*values));
    struct value document = value_of_list(NULL, 0);
    if (!shard_load(shard, row->hit.key, plan->columns, plan->column_count, &builder->arena, values,
                    plan->has_whole_document ? &document : NULL))
        return false;
    builder->language = language_of(builder, values);
    builder->items =
        arena_alloc(&builder->arena, (2 * plan->output_count + document.len) * sizeof(*values));
    builder->item_count = 0;
    for (size_t i = 0; i < plan->output_count; i++) {
        const struct output *output = &plan->outputs[i];
        size_t at = output->position;
        if (!output->is_distance) {
            add_field(builder, output->name,
                      mark_up(builder, plan->columns[at]->field, values[at]));
        } else if (!isnan(row->hit.distances[at])) {
            add_field(builder, output->name, value_of_number(row->hit.distances[at]));
        }
    }
    add_document(builder, document);
    if (plan->payload_column != NO_COLUMN) row->payload = values[plan->payload_column];
    row->fields = value_of_list(builder->items, builder->item_count);
    return true;
}

/* -- rows -- */

static bool rank_by_loaded_values(struct row_builder *builder, struct search_shard *shard,
                                  struct ranking *ranking, struct matcher_result *out) {
    const struct search_plan *plan = builder->plan;
    struct search_hits hits;
    if (!shard_match(shard, plan->query, SIZE_MAX, &hits)) return false;
    *out = (struct matcher_result){.total = hits.total};
    for (size_t i = 0; i < hits.count; i++) {
        const struct search_hit *found = &hits.items[i];
        struct value value;
        if (!shard_load(shard, found->key, &plan->sort_column, 1, &builder->arena, &value, NULL))
            return false;
        const struct hit hit = {
            .key = found->key,
            .score = found->score,
            .value = sort_value_of(value),
            .distances = found->distances,
            .distance_count = search_query_distance_count(plan->query),
        };
        ranking_offer(ranking, &hit);
        if (hit.score > out->best_score) out->best_score = hit.score;
        arena_reset(&builder->arena);
    }
    return true;
}

/* In a cluster, the other shards decide which of this one's rows are on the page. They may even displace
 * any of its nearest neighbours, unless the nearest come first. */
static bool may_be_on_page(const struct search_plan *plan, size_t rank) {
    const struct rank_order *order = &plan->order;
    return rank < plan->offset + plan->limit || order->by != RANK_BY_DISTANCE ||
           order->position != 0 || order->is_descending;
}

static bool write_rows(struct row_builder *builder, struct search_shard *shard,
                       struct ranking *ranking, uint64_t match_count, struct buffer *part) {
    const struct search_plan *plan = builder->plan;
    const struct page_range page = {plan->offset, plan->limit};
    for (size_t rank = 0, count = ranking_finish(ranking); rank < count; rank++) {
        struct result_row row = {.hit = *ranking_at(ranking, rank),
                                 .fields = value_of_list(NULL, 0)};
        bool loads = search_plan_loads(plan) && may_be_on_page(plan, rank) &&
                     paging_loads(&builder->request->paging, page, match_count, rank, row.hit.key);
        if (loads && !load_row(builder, shard, &row)) return false;
        if (!request_proceed_writing(builder->request, part,
                                     row.hit.key.len + builder->arena.used_bytes))
            return false;
        result_row_write(&row, part);
        arena_reset(&builder->arena);
    }
    return true;
}

bool search_plan_run(struct search_request *request, struct search_shard *shard,
                     struct buffer *part) {
    const struct search_plan *plan = request->plan;
    struct row_builder builder = {.request = request, .plan = plan};
    uint64_t wanted;
    if (!search_query_is_knn(plan->query, &wanted)) wanted = plan->offset + plan->limit;
    struct ranking *ranking =
        plan->limit > 0 && wanted > 0 ? ranking_create(plan->order, wanted) : NULL;
    struct matcher_result totals = {0};
    bool is_fine = ranking != NULL && plan->sort_column != NULL
                       ? rank_by_loaded_values(&builder, shard, ranking, &totals)
                       : shard_rank(shard, plan->query, ranking, &totals);
    value_write_count(part, totals.total);
    value_write_number(part, totals.best_score);
    if (is_fine && ranking != NULL)
        is_fine = write_rows(&builder, shard, ranking, totals.total, part);
    ranking_destroy(ranking);
    arena_deinit(&builder.arena);
    return is_fine;
}
