/* The commands that read a cuckoo filter. */
#include <inttypes.h>

#include "server/types/cuckoo/cuckoo_internal.h"

static bool has_item(const struct cuckoo *filter, struct bytes item) {
    return filter != NULL && cuckoo_contains(filter, cuckoo_hash_item(item));
}

void cuckoo_exists_command(struct command_context *context) {
    reply_bool(context->reply, has_item(filter_find(context, RECORD_CUCKOO), context->argv[2]));
}

void cuckoo_mexists_command(struct command_context *context) {
    const struct cuckoo *filter = filter_find(context, RECORD_CUCKOO);
    uint64_t count = context->argc - 2;
    if (filter != NULL && count * filter->chain.count > cuckoo_steps_max(count))
        return reply_error(context->reply, CUCKOO_WORK_ERROR);
    reply_array(context->reply, count);
    for (uint32_t i = 2; i < context->argc; i++)
        reply_bool(context->reply, has_item(filter, context->argv[i]));
}

void cuckoo_count_command(struct command_context *context) {
    const struct cuckoo *filter = filter_find(context, RECORD_CUCKOO);
    uint64_t count = filter == NULL ? 0 : cuckoo_count(filter, cuckoo_hash_item(context->argv[2]));
    reply_integer(context->reply, (int64_t)count);
}

void cuckoo_info_command(struct command_context *context) {
    enum { FILTER_BYTES = 40, TABLE_BYTES = 16 }; // As RedisBloom counts them.
    const struct cuckoo *filter = filter_require(context, RECORD_CUCKOO);
    if (filter == NULL) return;
    uint64_t table_count = filter->chain.count;
    const struct {
        const char *name;
        uint64_t value;
    } fields[] = {
        {"Size", FILTER_BYTES + TABLE_BYTES * table_count + filter->chain.len},
        {"Number of buckets", filter->shape.bucket_count},
        {"Number of filters", table_count},
        {"Number of items inserted", filter->item_count},
        {"Number of items deleted", filter->deleted_count},
        {"Bucket size", filter->shape.bucket_size},
        {"Expansion rate", filter->shape.expansion},
        {"Max iterations", filter->shape.max_iterations},
    };
    reply_map(context->reply, ARRAY_COUNT(fields));
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
        reply_simple(context->reply, fields[i].name);
        reply_integer(context->reply, (int64_t)fields[i].value);
    }
}

void cuckoo_debug_command(struct command_context *context) {
    const struct cuckoo *filter = filter_require(context, RECORD_CUCKOO);
    if (filter == NULL) return;
    const struct cuckoo_shape *shape = &filter->shape;
    reply_bulk_format(context->reply,
                      "bktsize:%" PRIu64 " buckets:%" PRIu64 " items:%" PRIu64 " deletes:%" PRIu64
                      " filters:%u max_iterations:%" PRIu64 " expansion:%" PRIu64,
                      shape->bucket_size, shape->bucket_count, filter->item_count,
                      filter->deleted_count, filter->chain.count, shape->max_iterations,
                      shape->expansion);
}

void cuckoo_scandump_command(struct command_context *context) {
    struct reply_writer *reply = context->reply;
    int64_t position;
    if (!context_integer_in(context, 2, 0, INT64_MAX, &position, "Invalid position")) return;
    const struct cuckoo *filter = filter_require(context, RECORD_CUCKOO);
    if (filter == NULL) return;
    if (filter->item_count > 0 && position == 0) {
        const struct cuckoo_header header = cuckoo_header_of(filter);
        reply_array(reply, 2);
        reply_integer(reply, 1);
        reply_bulk(reply, bytes_of(&header, sizeof(header)));
    } else if (filter->item_count == 0 || !filter_reply_chunk(reply, &filter->chain, position)) {
        reply_array(reply, 2);
        reply_integer(reply, 0);
        reply_null(reply);
    }
}
