/* The commands that read a Bloom filter. */
#include <inttypes.h>

#include "server/types/bloom/bloom_internal.h"

static bool has_item(const struct bloom *filter, struct bytes item) {
    return filter != NULL && bloom_contains(filter, bloom_hash_item(filter, item));
}

void bloom_exists_command(struct command_context *context) {
    reply_bool(context->reply, has_item(filter_find(context, RECORD_BLOOM), context->argv[2]));
}

void bloom_mexists_command(struct command_context *context) {
    const struct bloom *filter = filter_find(context, RECORD_BLOOM);
    reply_array(context->reply, context->argc - 2);
    for (uint32_t i = 2; i < context->argc; i++)
        reply_bool(context->reply, has_item(filter, context->argv[i]));
}

void bloom_card_command(struct command_context *context) {
    struct key key = context_key(context, 0);
    bool has_failed = false;
    const struct record *record = context_find_typed(context, &key, RECORD_BLOOM, &has_failed);
    if (has_failed) return;
    reply_integer(context->reply,
                  record == NULL ? 0 : (int64_t)bloom_item_count(record_pointer(record)));
}

struct info_field {
    const char *keyword;
    const char *name;
    uint64_t value;
    bool is_null;
};

static void reply_field(struct reply_writer *reply, const struct info_field *field, bool has_name) {
    if (has_name) reply_simple(reply, field->name);
    if (field->is_null) return reply_null(reply);
    reply_integer(reply, (int64_t)field->value);
}

void bloom_info_command(struct command_context *context) {
    enum { FILTER_BYTES = 32, LAYER_BYTES = 64 }; // As RedisBloom counts them.
    struct reply_writer *reply = context->reply;
    if (context->argc > 3) return context_arity_error(context);
    const struct bloom *filter = filter_require(context, RECORD_BLOOM);
    if (filter == NULL) return;
    uint64_t layer_count = filter->chain.count;
    uint64_t capacity = 0;
    for (uint64_t i = 0; i < layer_count; i++)
        capacity += filter->layers[i].capacity;
    const struct info_field fields[] = {
        {"CAPACITY", "Capacity", .value = capacity},
        {"SIZE", "Size", .value = FILTER_BYTES + LAYER_BYTES * layer_count + filter->chain.len},
        {"FILTERS", "Number of filters", .value = layer_count},
        {"ITEMS", "Number of items inserted", .value = bloom_item_count(filter)},
        {"EXPANSION", "Expansion rate", .value = filter->expansion,
         .is_null = (filter->flags & BLOOM_NONSCALING) != 0},
    };
    if (context->argc == 2) {
        reply_map(reply, ARRAY_COUNT(fields));
        for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
            reply_field(reply, &fields[i], true);
        return;
    }
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
        if (!context_argument_is(context, 2, fields[i].keyword)) continue;
        (reply_is_resp3(reply) ? reply_map : reply_array)(reply, 1);
        return reply_field(reply, &fields[i], reply_is_resp3(reply));
    }
    reply_error(reply, "Invalid information value");
}

void bloom_debug_command(struct command_context *context) {
    const struct bloom *filter = filter_require(context, RECORD_BLOOM);
    if (filter == NULL) return;
    reply_array(context->reply, filter->chain.count + 1);
    reply_bulk_format(context->reply, "size:%" PRIu64, bloom_item_count(filter));
    for (uint32_t i = 0; i < filter->chain.count; i++) {
        const struct bloom_layer *layer = &filter->layers[i];
        reply_bulk_format(context->reply,
                          "bytes:%" PRIu64 " bits:%" PRIu64 " hashes:%" PRIu64
                          " hashwidth:%d capacity:%" PRIu64 " size:%" PRIu64 " ratio:%g",
                          layer->bit_count / 8, layer->bit_count, layer->probe_count,
                          (filter->flags & BLOOM_HASH_64) != 0 ? 64 : 32, layer->capacity,
                          layer->item_count, layer->error_rate);
    }
}

void bloom_scandump_command(struct command_context *context) {
    int64_t position;
    const struct bloom *filter = filter_require(context, RECORD_BLOOM);
    if (filter == NULL ||
        !context_integer(context, 2, &position, "Second argument must be numeric"))
        return;
    if (position == 0) {
        struct buffer header = {0};
        bloom_write_header(filter, &header);
        reply_array(context->reply, 2);
        reply_integer(context->reply, 1);
        reply_bulk(context->reply, buffer_view(&header));
        buffer_deinit(&header);
    } else if (!filter_reply_chunk(context->reply, &filter->chain, position)) {
        reply_array(context->reply, 2);
        reply_integer(context->reply, 0);
        reply_bulk_text(context->reply, "");
    }
}
