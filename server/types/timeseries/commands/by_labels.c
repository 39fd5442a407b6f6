/* The commands that find series by their labels, at the client's node. shard.c has each shard's work. */
#include "server/base/mem.h"
#include "server/fanout/fanout.h"
#include "server/types/timeseries/commands/commands_internal.h"
#include "server/types/timeseries/query/merge.h"

struct label_call {
    struct series_query query;
    bool has_asked;
    struct item_merge *merge;
    struct buffer larger; /* See series_make_room. */
};

static void release(void *state) {
    struct label_call *own = state;
    item_merge_destroy(own->merge);
    series_query_deinit(&own->query);
    buffer_deinit(&own->larger);
    mem_free(own);
}

static enum fanout_progress ask_shards(struct fanout_call *call, struct command_context *context) {
    struct label_call *own = call->state;
    if (series_refuse(context, series_query_parse(&own->query, context->argv, context->argc)))
        return FANOUT_DONE;
    const struct label_request request = {(uint8_t)own->query.kind, own->query.range.is_reversed};
    own->has_asked = true;
    return fanout_ask(call, &(struct fanout_round){.service = &label_service,
                                                   .request = bytes_of(&request, sizeof(request))});
}

static enum fanout_progress merge(struct fanout_call *call, struct command_context *context) {
    struct label_call *own = call->state;
    if (!own->has_asked) return ask_shards(call, context);
    if (own->merge == NULL) {
        own->merge = item_merge_create(&own->query);
        for (uint32_t i = 0; i < call->part_count; i++)
            item_merge_add(own->merge, call->parts[i].bytes);
    }
    do {
        struct buffer *growing = item_merge_growing_buffer(own->merge);
        enum room_state room =
            growing == NULL ? ROOM_IS_THERE : series_make_room(context, growing, &own->larger);
        if (room == ROOM_IS_REFUSED) return FANOUT_DONE;
        if (room == ROOM_IS_COMING) continue;
        for (int i = 0; i < SERIES_STEPS_A_ROUND; i++) {
            if (item_merge_step(own->merge, context->reply)) return FANOUT_DONE;
        }
    } while (!fanout_should_yield(context));
    return FANOUT_AGAIN;
}

static void begin(struct command_context *context, enum query_kind kind, bool is_reversed) {
    struct label_call *own = mem_alloc_zero(sizeof(*own));
    series_query_init(&own->query, kind, is_reversed);
    fanout_begin(context, &(struct fanout_caller){.merge = merge, .release = release, .state = own},
                 NULL);
}

void ts_mget_command(struct command_context *context) {
    begin(context, QUERY_NEWEST, false);
}

void ts_mrange_command(struct command_context *context) {
    begin(context, QUERY_RANGES, false);
}

void ts_mrevrange_command(struct command_context *context) {
    begin(context, QUERY_RANGES, true);
}

void ts_queryindex_command(struct command_context *context) {
    begin(context, QUERY_KEYS, false);
}

void ts_querylabels_command(struct command_context *context) {
    begin(context, QUERY_LABELS, false);
}

/* The fan-out always knows the cluster, but scripts that were written for Redis 8.8 send this. */
void ts_refreshcluster_command(struct command_context *context) {
    reply_ok(context->reply);
}
