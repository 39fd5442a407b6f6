#include "server/search/query/parsed.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/search/indexing/extractor.h"
#include "server/search/room.h"

enum {
    ROUNDS_PER_CHECK = 32,
    SMALL_ROUND_BYTES = 8 << 10,
    PARSED_BYTES_PER_BYTE = 64, /* The nodes of a query or a path, for each byte of its text. */
};

/* -- life -- */

struct analyzer *search_analyzer(struct search *search) {
    struct analyzer *analyzer = pthread_getspecific(search->analyzer_key);
    if (analyzer == NULL) {
        analyzer = analyzer_create();
        pthread_setspecific(search->analyzer_key, analyzer);
    }
    return analyzer;
}

void search_analyzer_destroy(void *analyzer) {
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    analyzer_destroy(analyzer);
    ledger_leave(account);
}

static bool copy_arguments(struct search_request *request, const struct task_message *message) {
    size_t bytes = message->argc * sizeof(struct bytes);
    for (uint32_t i = 0; i < message->argc; i++)
        bytes += message->argv[i].len;
    if (!request_proceed(request, bytes)) return false;
    struct bytes *argv = arena_alloc(&request->arena, bytes);
    uint8_t *text = (uint8_t *)(argv + message->argc);
    for (uint32_t i = 0; i < message->argc; i++) {
        argv[i] = bytes_of(text, message->argv[i].len);
        text = bytes_put(text, message->argv[i]);
    }
    request->argv = argv;
    request->argc = message->argc;
    request->user = arena_copy(&request->arena, message->user);
    return true;
}

bool parsed_request_init(struct parsed_request *request, struct search *search,
                         const struct search_command *command, const struct schema *schema,
                         const struct task_message *message) {
    *request = (struct parsed_request){
        .base.search = search,
        .base.db = message->db,
        .base.schema = schema_ref(schema),
        .base.dialect = message->defaults.dialect,
        .base.rows_max = message->defaults.rows_max,
        .base.steps_show_arrays = message->steps_show_arrays,
        .reader = schema_data_type(schema, search->modules->databases)->fields,
        .source.language = schema->language,
        .source.min_prefix_bytes = message->defaults.min_prefix_bytes,
        .source.scores_only_text = command->scores_only_text,
        .scorer = (enum scorer)message->defaults.scorer,
        .timeout_ms = search_bound_timeout(search->options, search->options->timeout_ms),
    };
    parsed_request_bound(request, (struct request_bounds){.until_us = UINT64_MAX});
    if (search->lacks_stemmer)
        return request_fail(
            &request->base,
            "ERR libstemmer could not be loaded. Install it, and restart the server");
    if (!copy_arguments(&request->base, message)) return false;
    request->command = command;
    return command->parse == NULL || command->parse(&request->base);
}

void parsed_request_deinit(struct parsed_request *request) {
    const struct search_command *command = request->command;
    if (command != NULL && command->destroy != NULL) command->destroy(&request->base);
    for (size_t i = 0; i < request->query_count; i++) {
        query_destroy(request->queries[i].query);
        statistics_destroy(request->queries[i].statistics);
    }
    for (struct search_column *column = request->columns; column != NULL; column = column->next)
        field_selector_destroy(request->reader, column->selector);
    paging_deinit(&request->base.paging);
    buffer_deinit(&request->next_round.question);
    arena_deinit(&request->base.arena);
    buffer_deinit(&request->base.error);
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    schema_unref(request->base.schema);
    ledger_leave(account);
    *request = (struct parsed_request){0};
}

/* -- bounds -- */

bool request_fail(struct search_request *request, const char *format, ...) {
    if (request->error.len > 0) return false;
    va_list arguments;
    va_start(arguments, format);
    buffer_append_format_list(&request->error, format, arguments);
    va_end(arguments);
    return false;
}

void parsed_request_bound(struct parsed_request *request, struct request_bounds bounds) {
    request->bounds = bounds;
    request->is_out_of_time = false;
    request->granted_bytes = mem_thread_allocated_bytes() + COMMAND_ROOM_LONG_BYTES;
    buffer_clear(&request->base.error);
}

struct request_bounds parsed_request_timeout(const struct parsed_request *request) {
    uint64_t until_us = clock_monotonic_us() + request->timeout_ms * 1000;
    return (struct request_bounds){.until_us = request->timeout_ms > 0 ? until_us : UINT64_MAX};
}

static bool has_room(struct parsed_request *request, size_t bytes) {
    int64_t needed = mem_thread_allocated_bytes() + (int64_t)bytes;
    if (needed <= request->granted_bytes) return true;
    request->granted_bytes = needed + COMMAND_ROOM_STEP;
    return search_room_fits(bytes + COMMAND_ROOM_STEP);
}

bool parsed_request_check(struct parsed_request *request, size_t bytes) {
    const struct request_bounds *bounds = &request->bounds;
    if (request->base.error.len > 0) return false;
    request->is_out_of_time = clock_monotonic_us() >= bounds->until_us ||
                              (bounds->is_cancelled != NULL && bounds->is_cancelled(bounds->arg));
    if (request->is_out_of_time) return request_fail(&request->base, SEARCH_TIMEOUT_ERROR);
    return has_room(request, bytes) || request_fail(&request->base, NO_ROOM_ERROR);
}

bool request_proceed(struct search_request *request, size_t bytes) {
    struct parsed_request *parsed = parsed_of(request);
    if (LIKELY(++parsed->round_count % ROUNDS_PER_CHECK != 0 && bytes < SMALL_ROUND_BYTES))
        return request->error.len == 0;
    return parsed_request_check(parsed, bytes);
}

/* -- further rounds -- */

void request_ask_shards(struct search_request *request) {
    parsed_of(request)->next_round.kind = NEXT_ASKS_SHARDS;
}

struct buffer *request_ask_node(struct search_request *request,
                                const struct fanout_service *service, const struct node_id *node) {
    struct next_round *next = &parsed_of(request)->next_round;
    next->kind = NEXT_ASKS_NODE;
    next->service = service;
    next->node = *node;
    buffer_clear(&next->question);
    return &next->question;
}

/* -- options -- */

const struct bytes *request_take_arguments(struct search_request *request, uint32_t *inout_at,
                                           size_t count) {
    const struct bytes *keyword = &request->argv[*inout_at];
    if (count >= request->argc - *inout_at) {
        request_fail(request, "Bad arguments for %.*s: too few arguments", QUOTED(*keyword));
        return NULL;
    }
    *inout_at += 1 + (uint32_t)count;
    return keyword + 1;
}

bool request_take_list(struct search_request *request, uint32_t *inout_at,
                       const struct bytes **out_items, size_t *out_count) {
    const struct bytes *first = request_take_arguments(request, inout_at, 1);
    uint64_t count;
    if (first == NULL) return false;
    if (!number_parse_u64(*first, &count) || count > request->argc - *inout_at)
        return request_fail(request,
                            "Bad arguments for %.*s: expected a count and so many arguments",
                            QUOTED(first[-1]));
    *inout_at += (uint32_t)count;
    *out_items = first + 1;
    *out_count = count;
    return true;
}

static bool set_dialect(struct parsed_request *request, struct bytes value) {
    uint64_t dialect;
    if (!number_parse_u64(value, &dialect) || dialect < 1 || dialect > REQUEST_DIALECT_MAX)
        return request_fail(&request->base, "DIALECT requires a non negative integer >=1 and <= 4");
    request->base.dialect = (unsigned)dialect;
    return true;
}

static bool set_timeout(struct parsed_request *request, struct bytes value) {
    uint64_t timeout_ms;
    if (!number_parse_u64(value, &timeout_ms))
        return request_fail(&request->base, "TIMEOUT requires a non negative integer");
    request->timeout_ms =
        search_bound_timeout(request->base.search->options, min_u64(timeout_ms, INT32_MAX));
    return true;
}

static bool set_scorer(struct parsed_request *request, struct bytes value) {
    if (bytes_equal_text_nocase(value, "HAMMING"))
        return request_fail(&request->base, "ERR SCORER HAMMING is not supported");
    request->names_scorer = true;
    return scorer_find(value, &request->scorer) ||
           request_fail(&request->base, "No such scorer %.*s", QUOTED(value));
}

static bool set_language(struct parsed_request *request, struct bytes value) {
    if (bytes_equal_text_nocase(value, "chinese"))
        return request_fail(&request->base, "ERR LANGUAGE chinese is not supported");
    return schema_find_language(value, &request->source.language) ||
           request_fail(&request->base, "No such language");
}

static bool set_slop(struct parsed_request *request, struct bytes value) {
    int64_t slop;
    if (!number_parse_i64(value, &slop) || slop > INT32_MAX)
        return request_fail(&request->base, "Bad arguments for SLOP: expected an integer");
    request->source.has_slop = slop >= 0;
    request->source.slop = slop >= 0 ? (uint32_t)slop : 0;
    return true;
}

static bool set_format(struct parsed_request *request, struct bytes value) {
    return bytes_equal_text_nocase(value, "STRING") ||
           request_fail(&request->base, "ERR FORMAT %.*s is not supported", QUOTED(value));
}

static bool take_parameters(struct parsed_request *request, uint32_t *inout_at) {
    size_t count = 0;
    if (request->source.params != NULL)
        return request_fail(&request->base, "Multiple PARAMS are not allowed");
    if (!request_take_list(&request->base, inout_at, &request->source.params, &count)) return false;
    request->source.param_count = count / 2;
    return count % 2 == 0 ||
           request_fail(&request->base, "Parameters must be specified in PARAM VALUE pairs");
}

/* Totals are always exact, so WITHCOUNT and its opposite change nothing. */
static bool take_flag(struct query_source *source, struct bytes word) {
    bool *flag = NULL;
    if (bytes_equal_text_nocase(word, "VERBATIM")) flag = &source->is_verbatim;
    if (bytes_equal_text_nocase(word, "NOSTOPWORDS")) flag = &source->keeps_stop_words;
    if (bytes_equal_text_nocase(word, "INORDER")) flag = &source->is_in_order;
    if (flag != NULL) *flag = true;
    return flag != NULL || bytes_equal_text_nocase(word, "WITHCOUNT") ||
           bytes_equal_text_nocase(word, "WITHOUTCOUNT");
}

static enum option_result taken_if(bool is_fine) {
    return is_fine ? OPTION_IS_TAKEN : OPTION_IS_WRONG;
}

enum option_result request_take_option(struct search_request *request, uint32_t *inout_at) {
    static const struct {
        const char *name;
        bool (*set)(struct parsed_request *request, struct bytes value); /* NULL: it is refused. */
    } options[] = {
        {"DIALECT", set_dialect},   {"TIMEOUT", set_timeout}, {"SCORER", set_scorer},
        {"LANGUAGE", set_language}, {"SLOP", set_slop},       {"FORMAT", set_format},
        {"SUMMARIZE", NULL},        {"EXPLAINSCORE", NULL},   {"EXPANDER", NULL},
        {"PAYLOAD", NULL},
    };
    struct parsed_request *parsed = parsed_of(request);
    struct query_source *source = &parsed->source;
    struct bytes word = request->argv[*inout_at];
    if (bytes_equal_text_nocase(word, "PARAMS")) return taken_if(take_parameters(parsed, inout_at));
    for (size_t i = 0; i < ARRAY_COUNT(options); i++) {
        if (!bytes_equal_text_nocase(word, options[i].name)) continue;
        if (options[i].set == NULL)
            return taken_if(request_fail(request, "ERR %s is not supported", options[i].name));
        const struct bytes *value = request_take_arguments(request, inout_at, 1);
        return taken_if(value != NULL && options[i].set(parsed, *value));
    }
    if (bytes_equal_text_nocase(word, "INKEYS"))
        return taken_if(
            request_take_list(request, inout_at, &source->in_keys, &source->in_key_count));
    if (bytes_equal_text_nocase(word, "INFIELDS"))
        return taken_if(
            request_take_list(request, inout_at, &source->in_fields, &source->in_field_count));
    if (!take_flag(source, word)) return OPTION_IS_OTHER;
    ++*inout_at;
    return OPTION_IS_TAKEN;
}

/* -- queries and columns -- */

const struct search_query *request_add_query(struct search_request *request, struct bytes text,
                                             bool is_scored) {
    struct parsed_request *parsed = parsed_of(request);
    ASSERT(parsed->query_count < REQUEST_QUERIES_MAX);
    if (!request_proceed(request, PARSED_BYTES_PER_BYTE * min_u64(text.len, QUERY_BYTES_MAX / 4)))
        return NULL;
    parsed->source.text = text;
    parsed->source.dialect = request->dialect;
    struct query *query = query_parse(request->schema, &parsed->source,
                                      search_analyzer(request->search), &request->error);
    if (query == NULL) return NULL;
    struct search_query *added = &parsed->queries[parsed->query_count++];
    *added = (struct search_query){query, is_scored ? parsed->scorer : SCORER_NONE, NULL};
    return added;
}

size_t search_query_distance_count(const struct search_query *query) {
    return query_distance_count(query->query);
}

struct bytes search_query_distance_name(const struct search_query *query, size_t index) {
    return query_distance_name(query->query, index);
}

bool search_query_is_knn(const struct search_query *query, uint64_t *out_k) {
    uint32_t k;
    if (!query_is_nearest(query->query, &k)) return false;
    *out_k = k;
    return true;
}

bool search_query_is_normalized(const struct search_query *query) {
    return query->scorer == SCORER_BM25STD_NORM;
}

const struct search_column *parsed_request_add_column(struct parsed_request *request,
                                                      struct bytes name, enum column_use use) {
    const struct schema *schema = request->base.schema;
    struct search_column *column = arena_alloc(&request->base.arena, sizeof(*column));
    *column = (struct search_column){
        .next = request->columns,
        .use = use,
        .is_key = bytes_equal_text(name, "__key"),
        .field = schema_find_field(schema, name),
    };
    request->columns = column;
    // In JSON, a name that is neither in the schema nor a path finds nothing.
    if (column->field == NULL && schema->is_json && !bytes_start_with(name, "$")) return column;
    struct bytes source =
        column->field != NULL ? column->field->source : arena_copy(&request->base.arena, name);
    column->selector = field_selector_create(request->reader, source);
    return column;
}

const struct search_column *request_add_column(struct search_request *request, struct bytes name,
                                               bool is_sort_key) {
    return parsed_request_add_column(parsed_of(request), name,
                                     is_sort_key ? COLUMN_FOR_SORTING : COLUMN_FOR_COMPUTING);
}
