#include "server/index/aggregate/plan.h"

#include "server/base/minmax.h"
#include "server/base/number.h"

enum { SORTBY_DEFAULT_ROWS = 10, NAME_BYTES_MAX = EXPRESSION_BYTES_MAX };

/* A *scope* is the part of a plan between two groupings. Its rows have the same columns. */
struct planner {
    struct aggregate_plan
        *plan; /* Its last stage is being built, and `shown` has the scope's names. */
    const struct plan_spec *spec;
    struct arena *arena;
    struct buffer *error;
    bool has_failed;

    size_t scope_stage; /* The first stage of the scope. In that of documents it is 0. */
    uint32_t width;
    struct row_order order;
    bool is_order_new; /* No stage has sorted by it. */
};

#define APPEND(planner, items, count, ...)                                                         \
    do {                                                                                           \
        (items) = arena_extend((planner)->arena, (items), (count), sizeof(*(items)));              \
        (items)[(count)++] = (__VA_ARGS__);                                                        \
    } while (0)

static PRINTF_LIKE(2, 3) void fail(struct planner *planner, const char *format, ...) {
    if (planner->has_failed) return;
    planner->has_failed = true;
    va_list args;
    va_start(args, format);
    buffer_append_format_list(planner->error, format, args);
    va_end(args);
}

/* -- names and columns -- */

static struct bytes without_at(struct bytes name) {
    return bytes_from(name, bytes_start_with(name, "@"));
}

static uint32_t add_column(struct planner *planner) {
    if (planner->width == AGGREGATE_COLUMNS_MAX)
        fail(planner, "A row has more than %u columns", AGGREGATE_COLUMNS_MAX);
    return planner->width++;
}

static struct plan_name *find_name(const struct aggregate_plan *plan, struct bytes name) {
    for (size_t i = 0; i < plan->shown_count; i++)
        if (bytes_equal(plan->shown[i].name, name)) return &plan->shown[i];
    return NULL;
}

/* A name that is bound again keeps its place in the reply. */
static void bind_name(struct planner *planner, struct bytes name, uint32_t column) {
    struct aggregate_plan *plan = planner->plan;
    struct plan_name *known = find_name(plan, name);
    const struct plan_name bound = {.name = name, .column = column, .group_key = NO_COLUMN};
    if (known != NULL) {
        *known = bound;
    } else if (plan->shown_count == AGGREGATE_COLUMNS_MAX || name.len > NAME_BYTES_MAX) {
        fail(planner, "A row may have %u names of %d bytes", AGGREGATE_COLUMNS_MAX, NAME_BYTES_MAX);
    } else {
        APPEND(planner, plan->shown, plan->shown_count, bound);
    }
}

static void show_inputs(struct planner *planner, enum input_display display) {
    const struct plan_input *inputs = planner->spec->inputs;
    for (uint32_t i = 0; i < planner->spec->input_count; i++)
        if (inputs[i].display == display && inputs[i].name.len > 0)
            bind_name(planner, inputs[i].name, i);
}

static uint32_t find_input(const struct planner *planner, struct bytes name) {
    for (uint32_t i = 0; i < planner->spec->input_count && name.len > 0; i++)
        if (bytes_equal(planner->spec->inputs[i].name, name)) return i;
    return NO_COLUMN;
}

static uint32_t add_load(struct planner *planner, struct bytes name, bool is_sort_key) {
    struct aggregate_plan *plan = planner->plan;
    const struct plan_load load = {
        .name = name, .column = add_column(planner), .is_sort_key = is_sort_key};
    APPEND(planner, plan->loads, plan->load_count, load);
    return load.column;
}

static bool is_shown_as_array(const struct planner *planner, struct bytes name) {
    const struct schema_field *field = schema_find_field(planner->spec->schema, name);
    return planner->spec->steps_show_arrays && (field == NULL || !(field->flags & FIELD_SORTABLE));
}

/* The column for a name that a step is the first to mention, or NO_COLUMN. */
static uint32_t load_implicitly(struct planner *planner, struct bytes name) {
    const struct schema *schema = planner->spec->schema;
    if (planner->scope_stage > 0) return NO_COLUMN;
    if (find_input(planner, name) != NO_COLUMN) return find_input(planner, name);
    if (planner->plan->shows_document && !schema->is_json) return add_load(planner, name, false);
    if (schema_find_field(schema, name) == NULL) return NO_COLUMN;
    return add_load(planner, name, !is_shown_as_array(planner, name));
}

/* Steps read the first match of a loaded path, from a column of its own. With the text of the array,
 * "[10]" would sort before "[9]", and be no number for SUM. */
static uint32_t first_match_of(struct planner *planner, uint32_t column) {
    const struct aggregate_plan *plan = planner->plan;
    size_t at = 0;
    while (at < plan->load_count && plan->loads[at].column != column)
        at++;
    if (at == plan->load_count) return column;
    struct bytes source = plan->loads[at].name;
    for (size_t i = 0; i < plan->load_count; i++)
        if (plan->loads[i].is_sort_key && bytes_equal(plan->loads[i].name, source))
            return plan->loads[i].column;
    return add_load(planner, source, true);
}

static void note_read(struct aggregate_plan *plan, uint32_t column) {
    for (size_t i = 0; i < plan->load_count && plan->stage_count == 1; i++)
        plan->loads[i].is_early |= plan->loads[i].column == column;
}

/* The column that a step reads under this name. */
static uint32_t resolve(struct planner *planner, struct bytes name) {
    struct aggregate_plan *plan = planner->plan;
    const struct plan_name *known = find_name(plan, name);
    if (known != NULL && known->group_key != NO_COLUMN) return known->group_key;
    uint32_t column = known != NULL ? known->column : load_implicitly(planner, name);
    bind_name(planner, name, column);
    if (column == NO_COLUMN)
        fail(planner, "Property `%.*s` not loaded nor in %s", BYTES_PRINTED(name),
             planner->scope_stage > 0 ? "pipeline" : "schema");
    if (planner->spec->loads_arrays && planner->scope_stage == 0)
        column = first_match_of(planner, column);
    note_read(plan, column);
    return column;
}

static uint32_t resolve_property(struct planner *planner, const char *step, struct bytes word) {
    if (!bytes_start_with(word, "@"))
        fail(planner, "Bad arguments for %s: the property `%.*s` must begin with @", step,
             (int)min_u64(word.len, 128), (const char *)word.data);
    return resolve(planner, without_at(word));
}

/* -- stages and orders -- */

static struct plan_stage *open_stage(const struct planner *planner) {
    return &planner->plan->stages[planner->plan->stage_count - 1];
}

static void begin_stage(struct planner *planner) {
    APPEND(planner, planner->plan->stages, planner->plan->stage_count, (struct plan_stage){0});
}

static void end_scope(struct planner *planner) {
    while (planner->scope_stage < planner->plan->stage_count)
        planner->plan->stages[planner->scope_stage++].top.width = planner->width;
}

static void count_open_stage(struct planner *planner) {
    planner->plan->counted_stage = planner->plan->stage_count - 1;
}

/* Keeps `count` rows after the first `offset`. */
static void cut(struct planner *planner, uint64_t offset, uint64_t count) {
    struct plan_stage *stage = open_stage(planner);
    stage->top = (struct top_spec){.order = planner->order, .limit = offset + count};
    stage->offset = offset;
    planner->is_order_new = false;
    begin_stage(planner);
}

static void extend_order(struct planner *planner, struct row_order *order, struct sort_column by) {
    if (order->count == ROW_ORDER_COLUMNS_MAX)
        fail(planner, "Rows are sorted or grouped by more than %u columns", ROW_ORDER_COLUMNS_MAX);
    APPEND(planner, order->columns, order->count, by);
}

static void break_ties_as_before(struct planner *planner, struct row_order *order) {
    for (size_t i = 0; i < planner->order.count; i++)
        extend_order(planner, order, planner->order.columns[i]);
}

/* Steps past ASC or DESC if that is the next argument, and tells whether it was DESC. */
static bool take_direction(const struct clause *clause, size_t *inout_at) {
    if (*inout_at == clause->argc) return false;
    bool is_descending = bytes_equal_text_nocase(clause->argv[*inout_at], "DESC");
    *inout_at += is_descending || bytes_equal_text_nocase(clause->argv[*inout_at], "ASC");
    return is_descending;
}

/* -- steps -- */

static const struct clause *end_of_clauses(const struct planner *planner) {
    return planner->spec->clauses.items + planner->spec->clauses.count;
}

static void plan_load(struct planner *planner, const struct clause *clause) {
    struct aggregate_plan *plan = planner->plan;
    if (planner->scope_stage > 0) fail(planner, "LOAD cannot be applied after GROUPBY");
    if (clause->subject.len > 0 && !plan->shows_document) {
        plan->document_column = add_column(planner);
        plan->shows_document = true;
    }
    for (size_t at = 0; at < clause->argc && !planner->has_failed;) {
        struct bytes source = without_at(clause->argv[at++]);
        struct bytes name = source;
        if (at < clause->argc && bytes_equal_text_nocase(clause->argv[at], "AS")) {
            if (++at == clause->argc) {
                fail(planner, "Bad arguments for LOAD: expected a name after AS");
                return;
            }
            name = clause->argv[at++];
        }
        uint32_t input = find_input(planner, source);
        bind_name(planner, name, input != NO_COLUMN ? input : add_load(planner, source, false));
    }
}

static void plan_expression(struct planner *planner, const struct clause *clause) {
    struct plan_step step = {.expression = expression_parse(clause->subject, planner->error),
                             .result = NO_COLUMN};
    if (step.expression == NULL) {
        planner->has_failed = true;
        return;
    }
    size_t count = expression_field_count(step.expression);
    step.columns = arena_alloc(planner->arena, count * sizeof(*step.columns));
    for (size_t i = 0; i < count; i++)
        step.columns[i] = resolve(planner, expression_field_name(step.expression, i));
    if (clause->kind == CLAUSE_APPLY) {
        step.result = add_column(planner);
        bind_name(planner, clause->alias != NULL ? *clause->alias : clause->subject, step.result);
    } else {
        count_open_stage(planner);
    }
    struct plan_stage *stage = open_stage(planner);
    APPEND(planner, stage->steps, stage->step_count, step);
}

static bool has_limit_in_scope(const struct planner *planner, const struct clause *clause) {
    while (clause > planner->spec->clauses.items && clause[-1].kind != CLAUSE_GROUPBY)
        clause--;
    for (; clause < end_of_clauses(planner) && clause->kind != CLAUSE_GROUPBY; clause++)
        if (clause->kind == CLAUSE_LIMIT) return true;
    return false;
}

static void plan_sort(struct planner *planner, const struct clause *clause) {
    struct row_order order = {0};
    for (size_t at = 0; at < clause->argc && !planner->has_failed;) {
        uint32_t column = resolve_property(planner, "SORTBY", clause->argv[at++]);
        extend_order(planner, &order, (struct sort_column){column, take_direction(clause, &at)});
    }
    break_ties_as_before(planner, &order);
    planner->order = order;
    planner->is_order_new = true;
    if (clause->count > 0) {
        cut(planner, 0, clause->count);
    } else if (clause->argc > 0 && !has_limit_in_scope(planner, clause)) {
        cut(planner, 0, SORTBY_DEFAULT_ROWS);
    }
}

/* -- groups -- */

static const struct reducer_syntax {
    const char *name;
    enum reducer_kind kind;
    size_t argc_min;
    size_t argc_max;
} reducer_syntaxes[] = {
    {"COUNT", REDUCE_COUNT, 0, 0},
    {"SUM", REDUCE_SUM, 1, 1},
    {"AVG", REDUCE_AVG, 1, 1},
    {"STDDEV", REDUCE_STDDEV, 1, 1},
    {"MIN", REDUCE_MIN, 1, 1},
    {"MAX", REDUCE_MAX, 1, 1},
    {"QUANTILE", REDUCE_QUANTILE, 2, 2},
    {"COUNT_DISTINCT", REDUCE_COUNT_DISTINCT, 1, 1},
    {"COUNT_DISTINCTISH", REDUCE_COUNT_DISTINCT, 1, 1},
    {"TOLIST", REDUCE_TOLIST, 1, 1},
    {"FIRST_VALUE", REDUCE_FIRST_VALUE, 1, 4},
    {"RANDOM_SAMPLE", REDUCE_RANDOM_SAMPLE, 2, 2},
};

static const struct reducer_syntax *find_reducer(struct planner *planner,
                                                 const struct clause *clause) {
    struct bytes name = bytes_part(clause->subject, 0, min_u64(clause->subject.len, 128));
    for (size_t i = 0; i < ARRAY_COUNT(reducer_syntaxes); i++) {
        const struct reducer_syntax *syntax = &reducer_syntaxes[i];
        if (!bytes_equal_text_nocase(name, syntax->name)) continue;
        if (clause->argc >= syntax->argc_min && clause->argc <= syntax->argc_max) return syntax;
        fail(planner, "Wrong number of arguments for the reducer %s", syntax->name);
    }
    if (bytes_equal_text_nocase(name, "COLLECT"))
        fail(planner, "The reducer COLLECT is not supported");
    fail(planner, "No such reducer: %.*s", BYTES_PRINTED(name));
    return NULL;
}

static void plan_first_row(struct planner *planner, struct reducer *reducer) {
    break_ties_as_before(planner, &reducer->by);
    reducer->top = (struct top_spec){.width = 1 + reducer->by.count, .limit = 1};
    for (uint32_t i = 0; i < reducer->by.count; i++)
        extend_order(planner, &reducer->top.order,
                     (struct sort_column){1 + i, reducer->by.columns[i].is_descending});
}

static void plan_first_value(struct planner *planner, const struct clause *clause,
                             struct reducer *reducer) {
    size_t at = 1;
    if (clause->argc >= 3 && bytes_equal_text_nocase(clause->argv[1], "BY")) {
        uint32_t column = resolve(planner, without_at(clause->argv[2]));
        at = 3;
        extend_order(planner, &reducer->by,
                     (struct sort_column){column, take_direction(clause, &at)});
    }
    if (at < clause->argc)
        fail(planner, "Bad arguments for FIRST_VALUE: expected BY, a property, and ASC or DESC");
    plan_first_row(planner, reducer);
}

static void plan_reducer(struct planner *planner, const struct clause *clause) {
    const struct reducer_syntax *syntax = find_reducer(planner, clause);
    if (syntax == NULL) return;
    struct reducer reducer = {.kind = syntax->kind};
    if (clause->argc > 0) reducer.column = resolve(planner, without_at(clause->argv[0]));
    if (reducer.kind == REDUCE_FIRST_VALUE) {
        plan_first_value(planner, clause, &reducer);
    } else if (reducer.kind == REDUCE_QUANTILE) {
        if (!number_parse_double(clause->argv[1], &reducer.quantile) || reducer.quantile < 0 ||
            reducer.quantile > 1)
            fail(planner, "Bad arguments for QUANTILE: expected a number from 0 to 1");
    } else if (reducer.kind == REDUCE_RANDOM_SAMPLE) {
        if (!number_parse_u64(clause->argv[1], &reducer.top.limit) ||
            reducer.top.limit > AGGREGATE_SAMPLE_MAX)
            fail(planner, "Bad arguments for RANDOM_SAMPLE: expected a size up to %u",
                 AGGREGATE_SAMPLE_MAX);
        reducer.top.width = 2;
        extend_order(planner, &reducer.top.order, (struct sort_column){.column = 1});
    }
    struct plan_stage *stage = open_stage(planner);
    APPEND(planner, stage->reducers, stage->reducer_count, reducer);
}

static struct bytes name_of_reducer(struct planner *planner, const struct clause *clause) {
    if (clause->alias != NULL) return *clause->alias;
    struct buffer text = {0};
    buffer_append_text(&text, "__generated_alias");
    buffer_append_bytes(&text, clause->subject);
    for (size_t i = 0; i < clause->argc; i++) {
        if (i > 0) buffer_append_u8(&text, ',');
        buffer_append_bytes(&text, without_at(clause->argv[i]));
    }
    bytes_lower(buffer_view(&text), (char *)text.data);
    struct bytes name = arena_copy(planner->arena, buffer_view(&text));
    buffer_deinit(&text);
    return name;
}

static void add_group_column(struct planner *planner, struct bytes name) {
    if (find_name(planner->plan, name) != NULL)
        fail(planner, "Property `%.*s` specified more than once", BYTES_PRINTED(name));
    bind_name(planner, name, add_column(planner));
}

/* Rows are grouped by the first match of a path, and a group shows all matches of its first row. This
 * adds a reducer for them. False: the key is shown as it is. */
static bool plan_array_of_key(struct planner *planner, struct bytes name, uint32_t key_index) {
    struct plan_stage *stage = open_stage(planner);
    const struct plan_name *known = find_name(planner->plan, name);
    if (known == NULL || known->column == stage->keys[key_index] ||
        !is_shown_as_array(planner, name))
        return false;
    struct reducer reducer = {.kind = REDUCE_FIRST_VALUE, .column = known->column};
    note_read(planner->plan, reducer.column);
    plan_first_row(planner, &reducer);
    APPEND(planner, stage->reducers, stage->reducer_count, reducer);
    return true;
}

/* Plans a GROUPBY with the reducers that follow it, and returns the number of those. */
static size_t plan_group(struct planner *planner, const struct clause *clause) {
    struct plan_stage *stage = open_stage(planner);
    struct row_order order = {0};
    stage->is_grouping = true;
    for (uint32_t i = 0; i < clause->argc && !planner->has_failed; i++) {
        uint32_t column = resolve_property(planner, "GROUPBY", clause->argv[i]);
        APPEND(planner, stage->keys, stage->key_count, column);
        extend_order(planner, &order, (struct sort_column){.column = i});
    }
    const struct clause *reducers = clause + 1;
    size_t count = 0;
    while (reducers + count < end_of_clauses(planner) && reducers[count].kind == CLAUSE_REDUCE)
        plan_reducer(planner, &reducers[count++]);
    if (planner->has_failed) return count;
    bool has_array[ROW_ORDER_COLUMNS_MAX] = {false};
    for (uint32_t i = 0; i < clause->argc; i++)
        has_array[i] = plan_array_of_key(planner, without_at(clause->argv[i]), i);

    end_scope(planner);
    begin_stage(planner);
    count_open_stage(planner);
    planner->order = order;
    planner->width = 0;
    planner->plan->shown_count = 0;
    planner->plan->shows_document = false;
    for (size_t i = 0; i < clause->argc; i++)
        add_group_column(planner, without_at(clause->argv[i]));
    for (size_t i = 0; i < count; i++)
        add_group_column(planner, name_of_reducer(planner, &reducers[i]));
    for (uint32_t i = 0; i < clause->argc && !planner->has_failed; i++) {
        if (!has_array[i]) continue;
        planner->plan->shown[i].column = add_column(planner);
        planner->plan->shown[i].group_key = i;
    }
    return count;
}

/* -- the whole -- */

/* Returns how many clauses it has used. */
static size_t plan_clause(struct planner *planner, const struct clause *clause) {
    switch (clause->kind) {
    case CLAUSE_LOAD:
        plan_load(planner, clause);
        break;
    case CLAUSE_APPLY:
    case CLAUSE_FILTER:
        plan_expression(planner, clause);
        break;
    case CLAUSE_SORTBY:
        plan_sort(planner, clause);
        break;
    case CLAUSE_LIMIT:
        cut(planner, clause->offset, clause->count);
        break;
    case CLAUSE_REDUCE:
        fail(planner, "REDUCE must follow GROUPBY");
        break;
    case CLAUSE_GROUPBY:
        return 1 + plan_group(planner, clause);
    }
    return 1;
}

static void plan_inputs(struct planner *planner) {
    const struct plan_spec *spec = planner->spec;
    show_inputs(planner, SHOWN_FIRST);
    show_inputs(planner, SHOWN_SECOND);
    extend_order(planner, &planner->order, spec->first_order);
    if (spec->first_order.column != COLUMN_KEY)
        extend_order(planner, &planner->order, (struct sort_column){.column = COLUMN_KEY});
    begin_stage(planner);
    if (spec->row_limit == UINT64_MAX && !spec->normalizes_score) return;
    // Only the coordinator knows which rows are the nearest, or which score is the highest.
    open_stage(planner)->normalizes_score = spec->normalizes_score;
    cut(planner, 0, spec->row_limit);
    count_open_stage(planner);
}

/* The open stage gathers the reply's rows, unless the one before has them all in order. */
static void plan_result(struct planner *planner) {
    struct aggregate_plan *plan = planner->plan;
    if (open_stage(planner)->step_count > 0 || planner->is_order_new ||
        plan->counted_stage == plan->stage_count - 1)
        cut(planner, 0, UINT64_MAX);
    plan->stage_count--;
    end_scope(planner);
}

bool aggregate_plan_init(struct aggregate_plan *plan, const struct plan_spec *spec,
                         struct arena *arena, struct buffer *error) {
    *plan = (struct aggregate_plan){.document_column = NO_COLUMN};
    struct planner planner = {
        .plan = plan, .spec = spec, .arena = arena, .error = error, .width = spec->input_count};
    const struct clauses *clauses = &spec->clauses;
    size_t at = 0;
    plan_inputs(&planner);
    while (at < clauses->count && clauses->items[at].kind == CLAUSE_LOAD)
        plan_load(&planner, &clauses->items[at++]);
    show_inputs(&planner, SHOWN_AFTER_LOADS);
    while (at < clauses->count && !planner.has_failed)
        at += plan_clause(&planner, &clauses->items[at]);
    plan_result(&planner);
    return !planner.has_failed;
}

void aggregate_plan_deinit(struct aggregate_plan *plan) {
    for (size_t i = 0; i < plan->stage_count; i++)
        for (size_t step = 0; step < plan->stages[i].step_count; step++)
            expression_destroy(plan->stages[i].steps[step].expression);
}
