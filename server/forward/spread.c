/* Commands for all shards, or for all nodes. A write for several shards takes rounds:
 *
 *     ROUND_PROBE  a PING, so that a shard that is down fails the command before it has any effect
 *     ROUND_FIRST  for a flush only: a key may move to a shard that has been flushed from one that has not
 *     ROUND_LAST
 */
#include "server/base/ledger.h"
#include "server/forward/pipeline_internal.h"

static void add_for_node(struct pipeline *pipeline, struct forwarded part,
                         const struct node_id *node, struct bytes request) {
    part.kind = KIND_NODE;
    part.is_pinned = true;
    part.has_slots = nodes_has_slots(pipeline->worker, node);
    part.lane = lane_to(pipeline, node, false);
    pipeline_add(pipeline, &part, request);
}

/* The script cache is not replicated, and a replica may take over. A primary without slots has keys
 * while its first slot arrives. */
static void add_for_others(struct pipeline *pipeline, struct forwarded part, struct bytes request) {
    bool wants_replicas = part.policy->way == WAY_NODES;
    if (!wants_replicas && !part.policy->covers_keys) return;
    const struct cluster_peer *nodes;
    uint32_t count = nodes_list(pipeline->worker, &nodes);
    part.is_optional = true;
    for (uint32_t i = 0; i < count; i++) {
        if (nodes[i].is_reachable && (wants_replicas || !nodes[i].is_replica) &&
            !nodes_has_slots(pipeline->worker, &nodes[i].id))
            add_for_node(pipeline, part, &nodes[i].id, request);
    }
}

/* A part names its shard by a slot, so that it finds the successor of a primary that fails. */
static void add_round(struct pipeline *pipeline, const struct forwarded *command, enum round round,
                      struct bytes request) {
    struct forwarded part = {.policy = command->policy,
                             .kind = KIND_PART,
                             .round = round,
                             .is_muted = command->is_muted,
                             .is_repeatable =
                                 command->policy->is_repeatable || round == ROUND_PROBE};
    part.merge = pipeline_merge_create(pipeline, &part, 0);
    const uint16_t *shards;
    uint32_t count = nodes_find_shards(pipeline->worker, &shards);
    for (uint32_t i = 0; i < count; i++) {
        part.slot = shards[i];
        pipeline_add(pipeline, &part, request);
    }
    if (round == ROUND_LAST) add_for_others(pipeline, part, request);
    const struct forwarded merge = forwarded_merge_of(&part);
    pipeline_add(pipeline, &merge, BYTES_LITERAL(""));
}

static bool has_several_primaries(struct forward_worker *worker) {
    const struct cluster_peer *nodes;
    uint32_t primaries = 0;
    for (uint32_t i = 0, count = nodes_list(worker, &nodes); i < count; i++)
        primaries += !nodes[i].is_replica && (nodes[i].has_slots || nodes[i].is_reachable);
    return primaries > 1;
}

static void add_writes(struct pipeline *pipeline, const struct forwarded *command,
                       struct bytes request) {
    bool is_repeated = command->policy->covers_keys && command->round != ROUND_FIRST &&
                       has_several_primaries(pipeline->worker);
    if (is_repeated) buffer_append_bytes(&pipeline->next_request, request);
    add_round(pipeline, command, is_repeated ? ROUND_FIRST : ROUND_LAST, request);
}

void spread_to_shards(struct pipeline *pipeline, const struct forwarded *command,
                      struct bytes request) {
    const struct command_modules *modules = pipeline_modules(pipeline);
    const struct bytes ping = command_table_name_now(modules->commands, BYTES_LITERAL("ping"));
    const uint16_t *shards;
    if (command->is_repeatable) {
        add_round(pipeline, command, ROUND_LAST, request);
    } else if (nodes_find_shards(pipeline->worker, &shards) > 1 &&
               forward_may_run(modules, pipeline->session, &ping, 1)) {
        struct buffer probe = {.account = LEDGER_CLIENTS};
        request_append(&probe, &ping, 1);
        buffer_append_bytes(&pipeline->next_request, request);
        add_round(pipeline, command, ROUND_PROBE, buffer_view(&probe));
        buffer_deinit(&probe);
    } else {
        add_writes(pipeline, command, request);
    }
}

void spread_next_round(struct pipeline *pipeline) {
    const struct forwarded command = *pipeline_at(pipeline, 0);
    struct buffer request = pipeline->next_request;
    pipeline->next_request = (struct buffer){.account = LEDGER_CLIENTS};
    buffer_deinit(&pipeline->gathered);
    pipeline_remove_first(pipeline);
    add_writes(pipeline, &command, buffer_view(&request));
    buffer_deinit(&request);
}

/* A question does without the nodes that do not answer. A change fails without them, unless the bus
 * misses them too. It is still tried there, since only the bus may be cut. */
bool spread_to_nodes(struct pipeline *pipeline, const struct forwarded *command,
                     struct bytes request) {
    const struct cluster_peer *nodes;
    uint32_t count = nodes_list(pipeline->worker, &nodes);
    if (count < 2) return false;
    struct forwarded part = *command;
    part.merge = pipeline_merge_create(pipeline, command, count);
    for (uint32_t i = 0; i < count; i++) {
        part.is_optional = i > 0 && (command->is_repeatable || !nodes[i].is_reachable);
        if (i == 0 || nodes[i].is_reachable || !command->is_repeatable) {
            add_for_node(pipeline, part, &nodes[i].id, request);
        } else {
            part.merge->missing_count++;
        }
    }
    const struct forwarded merge = forwarded_merge_of(&part);
    pipeline_add(pipeline, &merge, BYTES_LITERAL(""));
    return true;
}
