/* The entry's decision about each command of a client: where it runs, and in which parts. */
#include <stdlib.h>

#include "server/base/ledger.h"
#include "server/base/number.h"
#include "server/dispatch/session/transaction.h"
#include "server/forward/pipeline_internal.h"
#include "server/forward/stream_settings.h"
#include "server/resp/request.h"

/* A command on its way through this file. */
struct routing {
    struct forward_worker *worker;
    const struct cluster *cluster;
    struct session *session;
    struct pipeline *pipeline;
    struct forward_request *offer;
    const struct command_request *request;
    const struct forward_policy *policy;
    struct forwarded command; /* What its parts have in common. */
};

static enum forward_verdict refuse(const struct routing *routing, const char *text) {
    if (routing->session->awaits_owners) return FORWARD_WAITS;
    routing->offer->refusal = text;
    return FORWARD_REFUSED;
}

/* A command without keys waits for all earlier ones. So PUBLISH follows the write before it, and
 * SELECT changes nothing for a command that is sent again. */
static enum forward_verdict run_here(const struct session *session) {
    struct pipeline *pipeline = session->forwarding_state;
    if (session->awaits_owners) return FORWARD_WAITS;
    if (pipeline != NULL) pipeline->settings_version++;
    return FORWARD_HERE;
}

/* -- owners -- */

/* The first slot of each primary. A cluster without any gets slot 0, for which commands wait. */
static uint32_t find_shards(struct forward_worker *worker, const uint16_t **out) {
    const struct cluster *cluster = worker->forward->modules->cluster;
    struct buffer *shards = &worker->shards;
    if (worker->shards_version != cluster_owners_version(cluster) + 1) {
        worker->shards_version = cluster_owners_version(cluster) + 1;
        buffer_clear(shards);
        const struct node_id *previous = NULL;
        for (uint16_t slot = 0; slot < SLOT_COUNT; slot++) {
            const struct node_id *owner = cluster_slot_owner(cluster, slot);
            bool is_new = owner != NULL && owner != previous;
            for (size_t i = 0; is_new && i < shards->len / sizeof(slot); i++)
                is_new = cluster_slot_owner(cluster, ((const uint16_t *)shards->data)[i]) != owner;
            if (is_new) buffer_append(shards, &slot, sizeof(slot));
            previous = owner;
        }
        if (shards->len == 0) buffer_append(shards, &(uint16_t){0}, sizeof(uint16_t));
    }
    *out = (const uint16_t *)shards->data;
    return (uint32_t)(shards->len / sizeof(uint16_t));
}

static bool is_primary(struct forward_worker *worker, const struct node_id *node) {
    const uint16_t *shards;
    uint32_t count = find_shards(worker, &shards);
    for (uint32_t i = 0; i < count; i++) {
        const struct node_id *owner =
            cluster_slot_owner(worker->forward->modules->cluster, shards[i]);
        if (owner != NULL && node_id_equal(owner, node)) return true;
    }
    return false;
}

static bool has_several_slots(const struct forward_request *offer) {
    for (uint32_t i = 1; i < offer->key_count; i++) {
        if (offer->keys[i].slot != offer->keys[0].slot) return true;
    }
    return false;
}

/* Whether all keys belong to the owner of this slot. */
static bool are_with(const struct routing *routing, uint16_t slot) {
    const struct node_id *owner = cluster_slot_owner(routing->cluster, slot);
    for (uint32_t i = 0; i < routing->offer->key_count; i++) {
        if (cluster_slot_owner(routing->cluster, routing->offer->keys[i].slot) != owner)
            return false;
    }
    return true;
}

/* Notes the command's slots; one without keys goes to the owner of slot 0. False: they have several
 * owners. */
static bool take_slots(struct routing *routing) {
    const struct forward_request *offer = routing->offer;
    struct forwarded *command = &routing->command;
    if (offer->key_count > 0) command->slot = offer->keys[0].slot;
    if (LIKELY(offer->key_count < 2) || !has_several_slots(offer)) return true;
    if (!are_with(routing, command->slot)) return false;
    command->slots = ledger_alloc(LEDGER_CLIENTS, offer->key_count * sizeof(*command->slots));
    for (uint32_t i = 1; i < offer->key_count; i++)
        command->slots[command->slot_count++] = offer->keys[i].slot;
    return true;
}

/* -- one owner -- */

static bool may_block(const struct command_request *request) {
    const struct command *row = request->entry->row;
    if (row->group != GROUP_STREAM) return true;
    // XREAD has its options first, XREADGROUP after the names of the group and the consumer.
    for (uint32_t i = (row->flags & COMMAND_WRITE) != 0 ? 4 : 1; i < request->argc; i++) {
        if (bytes_equal_text_nocase(request->argv[i], "STREAMS")) break;
        if (bytes_equal_text_nocase(request->argv[i], "BLOCK")) return true;
    }
    return false;
}

/* As lane_prepare_script, for the lane of the command's slot. */
static bool prepare_script(const struct routing *routing, const struct command_request *request,
                           struct buffer *out) {
    if (LIKELY(request->entry->row->group != GROUP_SCRIPTING)) return false;
    const struct node_id *owner = cluster_slot_owner(routing->cluster, routing->command.slot);
    return owner != NULL &&
           lane_prepare_script(lane_to(routing->pipeline, owner, false), request, out);
}

static enum forward_verdict send_whole(struct routing *routing) {
    if (!take_slots(routing)) return refuse(routing, CROSS_SLOT);
    struct buffer eval = {.account = LEDGER_CLIENTS};
    if (UNLIKELY(prepare_script(routing, routing->request, &eval))) {
        pipeline_add(routing->pipeline, &routing->command, buffer_view(&eval));
        buffer_deinit(&eval);
    } else {
        pipeline_add(routing->pipeline, &routing->command, routing->request->wire);
    }
    return FORWARD_SENT;
}

static enum forward_verdict send_scan(struct routing *routing) {
    uint64_t cursor = 0;
    if (number_parse_u64(routing->request->argv[1], &cursor))
        routing->command.slot = cluster_scan_slot(cursor);
    return send_whole(routing);
}

/* -- parts -- */

static struct merge *merge_create(const struct routing *routing, uint32_t key_count) {
    struct merge *merge =
        ledger_alloc(LEDGER_CLIENTS, sizeof(*merge) + key_count * sizeof(merge->parts[0]));
    *merge = (struct merge){.kind = routing->policy->merge,
                            .is_write = !routing->policy->is_repeatable,
                            .random = (uint32_t)rng_next(&routing->worker->rng),
                            .key_count = key_count};
    return merge;
}

static void add_part(struct routing *routing, struct merge *merge, struct bytes request) {
    if (routing->command.kind == KIND_PLAIN) routing->command.kind = KIND_PART;
    pipeline_add(routing->pipeline, &routing->command, request);
    merge->part_count++;
}

static enum forward_verdict end_parts(const struct routing *routing, struct merge *merge) {
    pipeline_at(routing->pipeline, routing->pipeline->count - 1)->merge = merge;
    return FORWARD_SENT;
}

static int compare_numbers(const void *a, const void *b) {
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

/* By slot and not by node, so that each part stays whole when its slot moves. */
static enum forward_verdict send_split(struct routing *routing) {
    const struct command_request *request = routing->request;
    uint32_t count = routing->offer->key_count;
    uint32_t step = (uint32_t)request->entry->row->keys[0].step;
    // No part of an MSET that lacks its last value may run.
    if ((request->argc - 1) % step != 0)
        return refuse(routing, "ERR wrong number of arguments for 'mset' command");
    if (!has_several_slots(routing->offer)) return send_whole(routing);
    uint64_t *order = ledger_alloc(LEDGER_CLIENTS, count * sizeof(*order)); // Slot, then index.
    for (uint32_t i = 0; i < count; i++)
        order[i] = (uint64_t)routing->offer->keys[i].slot << 32 | i;
    qsort(order, count, sizeof(*order), compare_numbers);
    struct merge *merge = merge_create(routing, count);
    struct buffer part = {.account = LEDGER_CLIENTS};
    for (uint32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && order[end] >> 32 == order[first] >> 32)
            end++;
        buffer_clear(&part);
        buffer_append_u8(&part, '*');
        buffer_append_i64(&part, 1 + (int64_t)(end - first) * step);
        buffer_append_text(&part, "\r\n");
        request_append_word(&part, request->argv[0]);
        for (uint32_t i = first; i < end; i++) {
            uint32_t key = (uint32_t)order[i];
            merge->parts[key] = merge->part_count;
            for (uint32_t word = 0; word < step; word++)
                request_append_word(&part, request->argv[1 + key * step + word]);
        }
        routing->command.slot = (uint16_t)(order[first] >> 32);
        add_part(routing, merge, buffer_view(&part));
    }
    buffer_deinit(&part);
    ledger_free(LEDGER_CLIENTS, order);
    return end_parts(routing, merge);
}

/* The script cache is not replicated, and a replica may take over. Their replies do not count. */
static void send_to_others(const struct routing *routing) {
    struct cluster *cluster = routing->worker->forward->modules->cluster;
    struct cluster_peer peer;
    for (size_t i = 0; cluster_peer_at(cluster, i, &peer); i++) {
        if (!peer.is_reachable || is_primary(routing->worker, &peer.id)) continue;
        const struct forwarded command = {.lane = lane_to(routing->pipeline, &peer.id, false),
                                          .is_muted = true,
                                          .is_repeatable = true,
                                          .is_pinned = true};
        pipeline_add(routing->pipeline, &command, routing->request->wire);
    }
}

/* A part names its shard by a slot, so that it finds the successor of a primary that fails. */
static enum forward_verdict send_to_shards(struct routing *routing) {
    if (routing->policy->way == WAY_NODES) send_to_others(routing);
    const uint16_t *shards;
    uint32_t count = find_shards(routing->worker, &shards);
    struct merge *merge = merge_create(routing, 0);
    for (uint32_t i = 0; i < count; i++) {
        routing->command.slot = shards[i];
        add_part(routing, merge, routing->request->wire);
    }
    return end_parts(routing, merge);
}

static enum forward_verdict send_wait(struct routing *routing) {
    struct pipeline *pipeline = routing->pipeline;
    bool has_written = false;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->has_written && (lane->has_ended || !is_primary(routing->worker, &lane->node)))
            lane_lose_writes(lane);
        has_written |= lane->has_written;
    }
    if (pipeline->has_lost_writes) {
        pipeline->has_lost_writes = false;
        return refuse(routing, "UNCERTAIN A node that has taken writes of this client was lost or "
                               "replaced since");
    }
    if (!has_written) return send_whole(routing);
    struct merge *merge = merge_create(routing, 0);
    routing->command.kind = KIND_WAIT;
    routing->command.is_pinned = true;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        routing->command.lane = lane;
        if (lane->has_written) add_part(routing, merge, routing->request->wire);
    }
    return end_parts(routing, merge);
}

/* -- transactions -- */

/* An ASK holds only for the key that got it. Another key of that slot may still be at the source,
 * and the target would take it for missing. */
static void lose_watch_if_apart(const struct routing *routing) {
    struct pipeline *pipeline = routing->pipeline;
    if (!routing->session->watches_at_owner || !pipeline->is_watch_asked) return;
    for (uint32_t i = 0; i < routing->offer->key_count; i++) {
        if (!bytes_equal(routing->offer->keys[i].name, buffer_view(&pipeline->watch_key)))
            pipeline->watch_lane = NULL;
    }
}

/* The command goes where the watches are. False: its keys belong to another node. */
static bool join_watches(struct routing *routing) {
    struct pipeline *pipeline = routing->pipeline;
    if (!routing->session->watches_at_owner || pipeline->watch_lane == NULL) return true;
    if (!are_with(routing, pipeline->watch_slot)) return false;
    routing->command.lane = pipeline->watch_lane;
    if (pipeline->is_watch_asked) lane_tell(pipeline->watch_lane, STREAM_ASKING);
    return true;
}

static enum forward_verdict send_watch(struct routing *routing) {
    routing->command.kind = KIND_WATCH;
    if (!routing->session->watches_at_owner) {
        buffer_deinit(&routing->pipeline->watch_key);
        buffer_append_bytes(&routing->pipeline->watch_key, routing->request->argv[1]);
    }
    lose_watch_if_apart(routing);
    return join_watches(routing) ? send_whole(routing) : refuse(routing, CROSS_SLOT);
}

/* The transaction is queued here and sent with its EXEC. Returns why the command can't be in it. */
static const char *check_queued(const struct routing *routing) {
    const uint16_t *shards;
    switch (routing->policy->way) {
    case WAY_SCAN:
        return "ERR SCAN is not allowed inside a transaction on the forwarding port";
    case WAY_SHARDS:
    case WAY_NODES:
        return find_shards(routing->worker, &shards) == 1
                   ? NULL
                   : "CROSSSLOT The command needs several shards, so it can't be in a transaction";
    default:
        return routing->offer->key_count == 0 || are_with(routing, routing->offer->keys[0].slot)
                   ? NULL
                   : CROSS_SLOT;
    }
}

static void send_transaction(struct routing *routing, const struct transaction_view *view) {
    const struct bytes multi =
        command_table_name_now(routing->worker->forward->modules->commands, BYTES_LITERAL("multi"));
    struct buffer request = {.account = LEDGER_CLIENTS};
    request_append(&request, &multi, 1);
    for (uint32_t i = 0; i < view->count; i++) {
        const struct command_request queued = transaction_command_at(routing->session, i);
        if (!prepare_script(routing, &queued, &request))
            request_append(&request, queued.argv, queued.argc);
    }
    buffer_append_bytes(&request, routing->request->wire);
    routing->command.kind = KIND_EXEC;
    routing->command.prelude = 1 + view->count;
    routing->command.db = view->db;
    routing->command.is_pinned = routing->command.lane != NULL;
    if (routing->command.lane != NULL) routing->command.lane->is_watching = false;
    pipeline_add(routing->pipeline, &routing->command, buffer_view(&request));
    buffer_deinit(&request);
}

static enum forward_verdict send_exec(struct routing *routing) {
    struct session *session = routing->session;
    if (session->transaction == NULL) return run_here(session);
    const struct transaction_view view = transaction_view(session);
    if (view.is_failed)
        return refuse(routing, "EXECABORT Transaction discarded because of previous errors.");
    bool needs_owner = session->watches_at_owner;
    bool may_travel = true;
    routing->command.is_repeatable = true;
    for (uint32_t i = 0; i < view.count; i++) {
        const struct command_entry *entry = transaction_command_at(session, i).entry;
        const struct forward_policy *policy = &routing->worker->forward->policies[entry->id];
        needs_owner |= policy->may_travel && policy->way != WAY_HERE;
        may_travel &= policy->may_travel;
        routing->command.is_repeatable &= policy->is_repeatable;
    }
    if (!needs_owner) return run_here(session);
    if (!may_travel)
        return refuse(routing, "EXECABORT Transaction discarded because of: it has both keys and a "
                               "command that can't be forwarded");
    lose_watch_if_apart(routing);
    if (session->watches_at_owner && routing->pipeline->watch_lane == NULL) {
        reply_null_array(&session->reply); // Nobody knows whether the watched keys have changed.
        session->commands_run++;
    } else if (join_watches(routing) && take_slots(routing)) {
        send_transaction(routing, &view);
    } else {
        return refuse(routing, CROSS_SLOT);
    }
    transaction_discard(session);
    session->watches_at_owner = false;
    return FORWARD_SENT;
}

/* -- the decision -- */

static enum forward_verdict send_by_way(struct routing *routing) {
    switch (routing->policy->way) {
    case WAY_SPLIT:
        return send_split(routing);
    case WAY_SHARDS:
    case WAY_NODES:
        return send_to_shards(routing);
    case WAY_SCAN:
        return send_scan(routing);
    case WAY_WAIT:
        return send_wait(routing);
    case WAY_WATCH:
        return send_watch(routing);
    case WAY_EXEC:
        return send_exec(routing);
    default:
        return send_whole(routing);
    }
}

static enum forward_verdict send_away(struct routing *routing) {
    struct session *session = routing->session;
    const struct command *row = routing->request->entry->row;
    enum forward_way way = routing->policy->way;
    struct pipeline *pipeline = routing->pipeline = pipeline_of(routing->worker, session);
    bool blocks = way == WAY_WAIT ||
                  (UNLIKELY((row->flags & COMMAND_BLOCKING) != 0) && may_block(routing->request));
    // The others depend on what comes before them, or on more than their own slots.
    bool runs_alone =
        blocks || (way != WAY_OWNER && way != WAY_SPLIT) || routing->offer->key_count == 0;
    if (runs_alone ? pipeline->count > 0 : !pipeline_has_room(pipeline)) return FORWARD_WAITS;
    if (UNLIKELY(pipeline->has_watches)) pipeline_follow_watches(pipeline);
    routing->command.is_muted = session->reply.is_muted;
    routing->command.is_repeatable = routing->policy->is_repeatable;
    routing->command.is_blocking = blocks;
    enum forward_verdict verdict = send_by_way(routing);
    if (verdict != FORWARD_SENT) return verdict;
    routing->worker->stats.commands++;
    pipeline->is_sealed = runs_alone && pipeline->count > 0;
    if (blocks) {
        session->block = SESSION_BLOCKED_OWNER;
        session->errors_when_blocked = session->reply.error_count;
    }
    return verdict;
}

static bool is_refused(const struct forward_policy *policy, const struct command_request *request) {
    for (size_t i = 0; i < ARRAY_COUNT(policy->only_with) && policy->only_with[i] != NULL; i++) {
        if (bytes_equal_text_nocase(request->argv[2], policy->only_with[i])) return true;
    }
    return policy->only_with[0] == NULL;
}

/* With cluster-shared-state, a change of libraries at this node reaches all. */
static bool is_shared(const struct routing *routing) {
    const struct command *row = routing->request->entry->row;
    struct dispatcher *dispatcher = routing->worker->forward->modules->dispatcher;
    return routing->policy->way == WAY_SHARDS && row->container != NULL &&
           dispatcher_hooks(dispatcher)->is_shared(routing->cluster, row);
}

enum forward_verdict route_request(struct forward_worker *worker, struct session *session,
                                   struct forward_request *offer) {
    if (!offer->may_leave) return run_here(session);
    const struct command_request *request = offer->request;
    const struct forward_policy *policy = &worker->forward->policies[request->entry->id];
    struct routing routing = {.worker = worker,
                              .cluster = worker->forward->modules->cluster,
                              .session = session,
                              .offer = offer,
                              .request = request,
                              .policy = policy};
    if (UNLIKELY(policy->way == WAY_REFUSED))
        return is_refused(policy, request) ? refuse(&routing, policy->refusal) : run_here(session);
    if (policy->way == WAY_HERE || is_shared(&routing)) return run_here(session);
    // The ordinary path tells a RESP2 subscriber what it may send.
    if (session_is_subscriber(session) && !reply_is_resp3(&session->reply))
        return run_here(session);
    if (LIKELY(session->transaction == NULL) || policy->way == WAY_EXEC) return send_away(&routing);
    const char *refusal = policy->way == WAY_WATCH ? NULL : check_queued(&routing);
    return refusal == NULL ? run_here(session) : refuse(&routing, refusal);
}
