/* The commands that create or change a Bloom filter. */
#include <math.h>

#include "server/dispatch/execution/command_room.h"
#include "server/types/bloom/bloom_internal.h"

struct settings {
    double error_rate;
    int64_t capacity;
    int64_t expansion;
    bool is_nonscaling;
    bool must_exist;
};

static struct settings default_settings(const struct command_context *context) {
    return (struct settings){
        .error_rate = context->types->bf_error_rate,
        .capacity = (int64_t)context->types->bf_initial_size,
        .expansion = (int64_t)context->types->bf_expansion_factor,
    };
}

/* -- creating and growing -- */

/* Returns the text of an error, or NULL. */
static const char *append_layer(const struct command_context *context, struct bloom *filter,
                                const struct bloom_layer *layer) {
    const char *error = filter_make_room(context, &filter->chain, layer->bit_count / 8);
    if (error != NULL) return error;
    return bloom_append_layer(filter, layer) ? NULL : NO_ROOM_ERROR;
}

/* The same. */
static COLD const char *grow(const struct command_context *context, struct bloom *filter) {
    struct bloom_layer layer;
    if ((filter->flags & BLOOM_NONSCALING) != 0) return "ERR non scaling filter is full";
    if (!bloom_plan_next_layer(filter, &layer)) return "ERR the filter can't grow any further";
    return append_layer(context, filter, &layer);
}

/* NULL after an error reply. */
static NOINLINE struct bloom *create(struct command_context *context,
                                     const struct settings *settings) {
    bool is_nonscaling = settings->is_nonscaling || settings->expansion == 0;
    uint32_t flags = BLOOM_EXACT_SIZE | BLOOM_HASH_64 | (is_nonscaling ? BLOOM_NONSCALING : 0u);
    // The rates of all layers add up to twice that of the first.
    double error_rate = fmin(settings->error_rate, BLOOM_ERROR_RATE_MAX) / (is_nonscaling ? 1 : 2);
    struct bloom *filter = bloom_create(flags, (uint32_t)settings->expansion);
    struct bloom_layer layer;
    const char *error = bloom_plan_layer(flags, (uint64_t)settings->capacity, error_rate, &layer)
                            ? append_layer(context, filter, &layer)
                            : "ERR bad error rate";
    if (error != NULL) {
        reply_error(context->reply, error);
        bloom_destroy(filter);
        return NULL;
    }
    struct buffer header = {0};
    bloom_write_header(filter, &header);
    filter_insert_take(context, RECORD_BLOOM, filter, "BF.LOADCHUNK", buffer_view(&header));
    buffer_deinit(&header);
    return filter;
}

/* Returns the text of an error, or NULL. `expansion_at`: the argument EXPANSION, or 0. */
static const char *parse_reserve(const struct command_context *context, uint32_t expansion_at,
                                 struct settings *inout) {
    if (!number_parse_double(context->argv[2], &inout->error_rate)) return "ERR bad error rate";
    if (inout->error_rate <= 0 || inout->error_rate >= 1)
        return "ERR error rate must be in the range (0.000000, 1.000000)";
    if (!number_parse_i64(context->argv[3], &inout->capacity)) return "ERR bad capacity";
    if (inout->capacity < 1 || inout->capacity > FILTER_CAPACITY_MAX)
        return "ERR capacity must be in the range [1, 1073741824]";
    inout->is_nonscaling = filter_find_keyword(context, "NONSCALING") != 0;
    if (expansion_at == 0) return NULL;
    if (expansion_at + 1 == context->argc) return "ERR no expansion";
    if (!number_parse_i64(context->argv[expansion_at + 1], &inout->expansion))
        return "ERR bad expansion";
    if (inout->expansion < 0 || inout->expansion > FILTER_EXPANSION_MAX)
        return "ERR expansion must be in the range [0, 32768]";
    return inout->is_nonscaling && inout->expansion != 0 ? "Nonscaling filters cannot expand"
                                                         : NULL;
}

void bloom_reserve_command(struct command_context *context) {
    if (context->argc > 7) return context_arity_error(context);
    struct settings settings = default_settings(context);
    uint32_t expansion_at = filter_find_keyword(context, "EXPANSION");
    const char *error = parse_reserve(context, expansion_at, &settings);
    if (error != NULL) return reply_error(context->reply, error);
    if (!filter_check_word_count(context, (expansion_at != 0 ? 6u : 4u) + settings.is_nonscaling))
        return;
    void *filter;
    if (!filter_find_for_write(context, RECORD_BLOOM, &filter)) return;
    if (filter != NULL) return reply_error(context->reply, FILTER_EXISTS_ERROR);
    if (create(context, &settings) != NULL) reply_ok(context->reply);
}

/* -- adding -- */

/* NULL after an error reply. */
static struct bloom *find_or_create(struct command_context *context, struct settings settings) {
    void *filter;
    if (!filter_find_for_write(context, RECORD_BLOOM, &filter)) return NULL;
    if (filter != NULL) return filter;
    if (!settings.must_exist) return create(context, &settings);
    reply_error(context->reply, FILTER_MISSING_ERROR);
    return NULL;
}

/* Adds the arguments from `first` on and answers for each, up to the first error. Returns the number
 * of replies. */
static uint32_t add_items(struct command_context *context, struct bloom *filter, uint32_t first) {
    const char *error = NULL;
    bool has_changed = false;
    uint32_t end = first;
    for (; end < context->argc; end++) {
        struct bloom_hash hash = bloom_hash_item(filter, context->argv[end]);
        bool is_new = !bloom_contains(filter, hash);
        if (is_new && bloom_is_full(filter)) error = grow(context, filter);
        if (error != NULL) break;
        if (is_new) bloom_add(filter, hash);
        has_changed |= is_new;
        reply_bool(context->reply, is_new);
    }
    if (error != NULL && (filter->flags & BLOOM_NONSCALING) != 0) {
        filter_reply_full(context, error);
    } else if (error != NULL) {
        reply_error(context->reply, error);
    }
    if (has_changed) filter_items_added(context, first, end);
    return end - first + (error != NULL);
}

static void add_many(struct command_context *context, struct settings settings, uint32_t first) {
    struct bloom *filter = find_or_create(context, settings);
    if (filter == NULL) return;
    size_t mark = reply_begin(context->reply);
    reply_end_array(context->reply, mark, add_items(context, filter, first));
}

void bloom_add_command(struct command_context *context) {
    struct bloom *filter = find_or_create(context, default_settings(context));
    if (filter != NULL) add_items(context, filter, 2);
}

void bloom_madd_command(struct command_context *context) {
    add_many(context, default_settings(context), 2);
}

static bool has_value(struct command_context *context, uint32_t at) {
    if (at == context->argc) context_arity_error(context);
    return at < context->argc;
}

void bloom_insert_command(struct command_context *context) {
    struct settings settings = default_settings(context);
    uint32_t at = 2;
    for (; at < context->argc && !filter_keyword_is(context, at, "ITEMS", 1); at++) {
        if (filter_keyword_is(context, at, "NOCREATE", 3)) {
            settings.must_exist = true;
        } else if (filter_keyword_is(context, at, "NONSCALING", 1)) {
            settings.is_nonscaling = true;
        } else if (filter_keyword_is(context, at, "ERROR", 2)) {
            if (!has_value(context, ++at)) return;
            if (!number_parse_double(context->argv[at], &settings.error_rate) ||
                settings.error_rate <= 0 || settings.error_rate >= 1)
                return reply_error(context->reply, "Bad error rate");
        } else if (filter_keyword_is(context, at, "EXPANSION", 1)) {
            if (!has_value(context, ++at) ||
                !context_integer_in(context, at, 0, FILTER_EXPANSION_MAX, &settings.expansion,
                                    "Bad expansion"))
                return;
        } else if (filter_keyword_is(context, at, "CAPACITY", 1)) {
            if (!has_value(context, ++at) ||
                !context_integer_in(context, at, 1, FILTER_CAPACITY_MAX, &settings.capacity,
                                    "Bad capacity"))
                return;
        } else {
            return reply_error(context->reply, "Unknown argument received");
        }
    }
    if (at + 1 >= context->argc) return context_arity_error(context);
    add_many(context, settings, at + 1);
}

/* -- LOADCHUNK; both functions return the text of an error, or NULL -- */

#define BAD_DATA_ERROR "ERR received bad data"

static const char *load_header(struct command_context *context, struct bytes header) {
    uint64_t bytes = bloom_measure_header(header);
    const char *error = bytes == 0 ? BAD_DATA_ERROR : sketch_bytes_make_room(context, bytes);
    if (error != NULL) return error;
    struct bloom *filter = bloom_create_from_header(header);
    if (filter == NULL) return NO_ROOM_ERROR;
    filter_insert_take(context, RECORD_BLOOM, filter, "BF.LOADCHUNK", header);
    return NULL;
}

static const char *load_chunk(struct command_context *context, struct bloom *filter,
                              int64_t position, struct bytes chunk) {
    if (filter == NULL) return position == 1 ? load_header(context, chunk) : FILTER_MISSING_ERROR;
    if (position <= 0 || (uint64_t)position < chunk.len) return BAD_DATA_ERROR;
    uint64_t offset = (uint64_t)position - chunk.len - 1;
    if (offset >= filter->chain.len) return "ERR invalid offset - no link found";
    if (!filter_chain_write(&filter->chain, offset, chunk))
        return "ERR invalid chunk - Too big for current filter";
    filter_changed(context);
    return NULL;
}

void bloom_loadchunk_command(struct command_context *context) {
    int64_t position;
    void *filter;
    if (!context_integer(context, 2, &position, "ERR Second argument must be numeric") ||
        !filter_find_for_write(context, RECORD_BLOOM, &filter))
        return;
    const char *error = load_chunk(context, filter, position, context->argv[3]);
    if (error != NULL) return reply_error(context->reply, error);
    reply_ok(context->reply);
}
