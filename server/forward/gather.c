/* Turns the replies to a command's parts into the client's reply.
 *
 * Short replies are collected and merged. A long array stays in its lane, where flow control bounds it,
 * and its elements are passed on as the client reads.
 */
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/forward/pipeline_internal.h"

/* The elements that are left of one part. */
struct source {
    struct lane *lane; /* NULL: they are in `rest`. */
    struct bytes rest;
    int64_t count;
};

struct relay {
    bool is_dropped; /* The client wants no reply, or has got an error. */
    uint64_t done;
    uint64_t total;
    struct reply_end element_end;
    struct source sources[];
};

/* -- parts -- */

/* A server of another kind or version can't take part, and the others are served without it. */
static bool is_left_out(const struct forwarded *part, struct bytes reply) {
    return forwarded_is_for_node(part) && reply.data[0] == '-' &&
           (part->kind == KIND_OPTIONAL || bytes_start_with(reply, "-" NOT_TAKEN) ||
            bytes_start_with(reply, "-" NO_TUNNELS));
}

/* A message that was sent again may have gone to a node that is also asked for its receivers. */
static bool is_counted_twice(const struct pipeline *pipeline, const struct forwarded *part) {
    return part->policy->counts_receivers && forwarded_is_for_node(part) && part->lane != NULL &&
           node_id_equal(&part->lane->node, &pipeline->publisher);
}

void gather_part(struct pipeline *pipeline) {
    const struct forwarded *part = pipeline_at(pipeline, 0);
    struct merge *merge = part->merge;
    struct bytes reply = bytes_from(buffer_view(&pipeline->gathered), pipeline->head.gathered_len);
    if (bytes_start_with(reply, "-" KEYS_MOVE)) pipeline->parts = PARTS_MOVED;
    if (part->policy->counts_receivers && part->kind == KIND_PART && part->lane != NULL)
        pipeline->publisher = part->lane->node;
    if (is_left_out(part, reply) || is_counted_twice(pipeline, part)) {
        pipeline->gathered.len = pipeline->head.gathered_len;
        merge->missing_count++;
    } else {
        if (merge->kind == MERGE_INFO)
            merge->parts[merge->part_count] =
                part->lane != NULL && nodes_has_slots(pipeline->worker, &part->lane->node);
        merge->part_count++;
    }
    // An invalidation of a key that this part has read must follow the merged reply.
    if (part->policy->way == WAY_SPLIT && part->policy->is_repeatable)
        pipeline->session->is_answering = true;
    pipeline_remove_first(pipeline);
}

bool gather_later(struct pipeline *pipeline) {
    const struct forwarded *part = pipeline_at(pipeline, 0);
    struct lane *lane = part->lane;
    struct bytes rest = lane_unread(lane);
    int64_t count;
    if (part->merge == NULL ||
        (part->merge->kind != MERGE_BY_KEY && part->merge->kind != MERGE_JOIN) ||
        !merge_take_number(&rest, '*', &count))
        return false;
    // The lane still counts the part, so no other part is sent behind it.
    lane->array =
        (struct lane_array){.is_open = true, .part = part->merge->part_count, .count = count};
    lane->read = lane->replies.len - rest.len;
    lane->answered += part->len;
    buffer_append_text(&pipeline->gathered, "*0\r\n");
    gather_part(pipeline);
    return true;
}

/* -- long arrays -- */

static bool has_open_array(const struct pipeline *pipeline) {
    const struct lane *lane = pipeline->lanes;
    while (lane != NULL && !lane->array.is_open)
        lane = lane->next;
    return lane != NULL;
}

static void begin_relay(struct pipeline *pipeline, const struct merge *merge,
                        struct reply_writer *out) {
    struct relay *relay = ledger_alloc_zero(
        LEDGER_CLIENTS, sizeof(*relay) + merge->part_count * sizeof(struct source));
    struct bytes replies = buffer_view(&pipeline->gathered);
    bool fits = true;
    for (uint32_t i = 0; i < merge->part_count; i++) {
        struct source *source = &relay->sources[i];
        int64_t count = 0;
        fits = fits && merge_take_reply(&replies, &source->rest) &&
               merge_take_number(&source->rest, '*', &count);
        source->count = fits ? count : 0;
        relay->total += (uint64_t)source->count;
    }
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (!lane->array.is_open) continue;
        relay->sources[lane->array.part] =
            (struct source){.lane = lane, .count = lane->array.count};
        relay->total += (uint64_t)lane->array.count;
    }
    fits = fits && (merge->kind == MERGE_JOIN || relay->total == merge->key_count);
    if (fits) {
        reply_array(out, relay->total);
    } else {
        merge_replies(merge, buffer_view(&pipeline->gathered), out);
    }
    relay->is_dropped = !fits || out->is_muted;
    pipeline->relay = relay;
    pipeline->session->is_answering = true;
}

static struct source *next_source(struct relay *relay, const struct merge *merge) {
    if (merge->kind == MERGE_BY_KEY && !relay->is_dropped)
        return &relay->sources[merge->parts[relay->done]];
    struct source *source = relay->sources;
    while (source->count == 0)
        source++;
    return source;
}

static bool relay_elements(struct pipeline *pipeline, const struct merge *merge) {
    struct relay *relay = pipeline->relay;
    for (; relay->done < relay->total; relay->done++) {
        if (!pipeline_may_relay(pipeline)) return false;
        struct source *source = next_source(relay, merge);
        struct lane *lane = source->lane;
        struct bytes input = lane != NULL ? lane_unread(lane) : source->rest;
        size_t len = 0;
        enum reply_end_result result = source->count > 0
                                           ? reply_end_find(&relay->element_end, input, &len)
                                           : REPLY_END_INVALID;
        if (!relay->is_dropped) buffer_append(pipeline->session->out, input.data, len);
        if (lane != NULL) lane->read += len;
        source->rest = bytes_from(input, len);
        pipeline->has_progress |= len > 0;
        if (result == REPLY_END_NEEDS_MORE && lane != NULL && lane->state != LANE_ENDED)
            return false;
        if (result != REPLY_END_FOUND) {
            pipeline_close(pipeline, "a forwarded reply has broken off");
            return true;
        }
        source->count--;
    }
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        lane->count -= lane->array.is_open;
        lane->array.is_open = false;
    }
    pipeline_answered(pipeline);
    return true;
}

/* -- the whole -- */

/* Whether the reply to PROBE_SLOTS shows that the nodes which were asked have each slot once. */
static bool covers_slots(const struct pipeline *pipeline, struct bytes reply) {
    const uint16_t *shards;
    int64_t sum;
    nodes_find_shards(pipeline->worker, &shards);
    return pipeline->owners_version ==
               cluster_owners_version(pipeline_modules(pipeline)->cluster) &&
           merge_take_number(&reply, ':', &sum) && sum == pipeline->worker->all_slots_sum;
}

static void read_again_later(struct pipeline *pipeline) {
    struct forwarded *command = pipeline_at(pipeline, 0);
    pipeline->parts = PARTS_FINE;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->array.is_open) lane_reset(lane);
    }
    // The time for which WAIT was blocked does not count as time without an owner.
    if (command->policy->way == WAY_WAIT)
        pipeline->rounds_began_ms += clock_monotonic_ms() - command->taken_ms;
    if (clock_monotonic_ms() <
        pipeline->rounds_began_ms + forward_timeout_ms(pipeline->worker->forward)) {
        pipeline->worker->stats.retries++;
        command->round = ROUND_PAUSE;
        pipeline_pause(pipeline);
        return;
    }
    pipeline->worker->stats.timeouts++;
    if (!command->is_muted)
        tunnels_explain(pipeline->worker, NULL, TIMED_OUT, pipeline->session->out);
    pipeline_answered(pipeline);
}

static void merge_gathered(struct pipeline *pipeline, const struct forwarded *command) {
    struct buffer *out = pipeline->session->out;
    size_t begin = out->len;
    merge_replies(command->merge, buffer_view(&pipeline->gathered),
                  &(struct reply_writer){.out = out, .resp = pipeline->session->reply.resp});
    struct bytes reply = bytes_from(buffer_view(out), begin);
    if (command->round != ROUND_LAST && reply.data[0] != '-') {
        if (spread_reads_all_keys(command->policy) && !covers_slots(pipeline, reply))
            pipeline->parts = PARTS_MOVED;
        out->len = begin;
        if (pipeline->parts != PARTS_MOVED) spread_next_round(pipeline);
    } else if (pipeline->parts == PARTS_LATE && bytes_start_with(reply, "-UNCERTAIN") &&
               pipeline_close_if_uncertain(pipeline)) {
        out->len = begin;
    } else {
        if (command->is_muted) out->len = begin;
        pipeline_answered(pipeline);
    }
}

bool gather_reply(struct pipeline *pipeline) {
    const struct forwarded *command = pipeline_at(pipeline, 0);
    const struct session *session = pipeline->session;
    if (command->policy->way == WAY_SCAN) {
        scan_gather(pipeline);
        return true;
    }
    if (pipeline->parts == PARTS_MOVED) {
        read_again_later(pipeline);
        return true;
    }
    if (command->round == ROUND_PAUSE && clock_monotonic_ms() >= deadline_of(pipeline, command)) {
        if (!command->is_muted) buffer_append_text(session->out, pipeline->deadline.reply);
        pipeline_answered(pipeline);
        return true;
    }
    if (command->round == ROUND_PAUSE && pipeline->state == PIPELINE_PAUSED) {
        pipeline_set_waiting(pipeline);
        return false;
    }
    if (command->round == ROUND_PAUSE) {
        spread_next_round(pipeline);
        return true;
    }
    if (!has_open_array(pipeline)) {
        merge_gathered(pipeline, command);
        return true;
    }
    struct reply_writer out = {
        .out = session->out, .resp = session->reply.resp, .is_muted = command->is_muted};
    if (pipeline->relay == NULL) begin_relay(pipeline, command->merge, &out);
    return relay_elements(pipeline, command->merge);
}
