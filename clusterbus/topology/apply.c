/* The rules that all entries share, and the phases of a log. */
#include "clusterbus/topology/shared_state.h"
#include "clusterbus/topology/topology_internal.h"
#include "server/base/check.h"

const char *topology_verdict_text(enum topology_verdict verdict) {
#define VERDICT_TEXT(name, meaning) meaning,
    static const char *const texts[] = {TOPOLOGY_VERDICT_LIST(VERDICT_TEXT)};
#undef VERDICT_TEXT
    return texts[verdict];
}

static struct topology_request request_of(const struct topology *topology,
                                          const struct topology_entry *entry) {
    return (struct topology_request){
        .entry = entry,
        .node = topology_find_member(topology, &entry->node),
        .other = topology_entry_names_other(entry->kind)
                     ? topology_find_member(topology, &entry->other)
                     : NULL,
    };
}

static bool is_stale_for(const struct topology *topology, const struct topology_member *member,
                         const struct topology_entry *entry) {
    return member != NULL && topology->shards[member->shard].version > entry->seen_index;
}

static enum topology_verdict check_ready(const struct topology_request *request) {
    if (request->entry->incarnation == 0) return TOPOLOGY_WRONG_INCARNATION;
    return request->node->incarnation != 0 ? TOPOLOGY_UNCHANGED : TOPOLOGY_VALID;
}

static enum topology_verdict check_share(const struct topology *topology, struct bytes change) {
    struct buffer next = {0};
    enum status status = shared_state_apply(buffer_view(&topology->shared), change, &next);
    buffer_deinit(&next);
    return status == STATUS_OK ? TOPOLOGY_VALID : TOPOLOGY_STALE;
}

static void share(struct topology *topology, struct bytes change) {
    struct buffer next = {0};
    struct shared_state state;
    bool is_valid =
        shared_state_apply(buffer_view(&topology->shared), change, &next) == STATUS_OK &&
        shared_state_decode(buffer_view(&next), &state) == STATUS_OK;
    ASSERT(is_valid);
    buffer_deinit(&topology->shared);
    topology->shared = next;
    topology->shared_version = state.version;
}

enum topology_verdict topology_check(const struct topology *topology,
                                     const struct topology_entry *entry) {
    if (topology->phase == TOPOLOGY_ENDED)
        return entry->kind == TOPOLOGY_END ? TOPOLOGY_UNCHANGED : TOPOLOGY_WRONG_PHASE;
    if (entry->kind == TOPOLOGY_END) return TOPOLOGY_VALID;
    if (topology->phase == TOPOLOGY_PREPARING && entry->kind != TOPOLOGY_READY)
        return TOPOLOGY_WRONG_PHASE;
    if (topology->epoch >= CODEC_COUNTER_MAX - 1) return TOPOLOGY_FULL;
    if (entry->kind == TOPOLOGY_ADMIT) return topology_check_admit(topology, entry);

    struct topology_request request = request_of(topology, entry);
    if (request.node == NULL)
        return entry->kind == TOPOLOGY_FORGET ? TOPOLOGY_UNCHANGED : TOPOLOGY_UNKNOWN_NODE;
    if (request.other == NULL && topology_entry_names_other(entry->kind))
        return TOPOLOGY_UNKNOWN_NODE;
    if (entry->kind == TOPOLOGY_SHARE) return check_share(topology, entry->change);
    if (entry->kind == TOPOLOGY_READY) return check_ready(&request);
    if (is_stale_for(topology, request.node, entry) || is_stale_for(topology, request.other, entry))
        return TOPOLOGY_STALE;
    if (entry->kind >= TOPOLOGY_ELECT && entry->incarnation != request.node->incarnation)
        return TOPOLOGY_WRONG_INCARNATION;
    if (entry->kind > TOPOLOGY_ELECT && !topology_is_primary(topology, request.node))
        return TOPOLOGY_NOT_PRIMARY;
    return entry->kind >= TOPOLOGY_ADD_SLOTS ? topology_check_slots(topology, &request)
                                             : topology_check_shard(topology, &request);
}

static void note_ready(struct topology *topology, const struct topology_request *request) {
    topology->members[request->node - topology->members].incarnation = request->entry->incarnation;
    for (uint32_t i = 0; i < topology->member_count; i++)
        if (topology->members[i].incarnation == 0) return;
    topology->phase = TOPOLOGY_IN_FORCE;
    topology->epoch++;
    for (uint32_t i = 0; i < topology->shard_count; i++)
        topology->shards[i].term = topology->epoch;
}

enum topology_verdict topology_apply(struct topology *topology, uint64_t index,
                                     const struct topology_entry *entry) {
    // Otherwise a duplicate of the entry could be applied again.
    if (entry->seen_index >= index) return TOPOLOGY_STALE;
    enum topology_verdict verdict = topology_check(topology, entry);
    if (verdict != TOPOLOGY_VALID) return verdict;
    struct topology_request request = request_of(topology, entry);
    if (entry->kind == TOPOLOGY_END)
        topology->phase = TOPOLOGY_ENDED;
    else if (entry->kind == TOPOLOGY_READY)
        note_ready(topology, &request);
    else if (entry->kind == TOPOLOGY_ADMIT)
        topology_admit(topology, index, entry);
    else if (entry->kind == TOPOLOGY_SHARE)
        share(topology, entry->change);
    else if (entry->kind >= TOPOLOGY_ADD_SLOTS)
        topology_change_slots(topology, index, &request);
    else
        topology_change_shard(topology, index, &request);
    return TOPOLOGY_VALID;
}
