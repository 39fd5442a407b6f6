/* Describes the members to raft/voter_choice.h, and moves the voters towards its choice. */
#include "clusterbus/agreement/agreement_internal.h"
#include "clusterbus/raft/voter_choice.h"
#include "server/base/mem.h"

#define RETURN_MS 2000u /* A voter that refuses connections may be restarting. */

static uint64_t name_digest(const char *name) {
    uint64_t digest = 0;
    for (; name != NULL && *name != '\0'; name++)
        digest = (digest ^ (uint8_t)*name) * 0x100000001b3u;
    return digest;
}

/* The node as a candidate, provided that it works. */
static struct raft_candidate candidate_of(const struct bus *bus, const struct node *node) {
    const struct node *primary = node_is(node, BUS_NODE_PRIMARY) ? node : node->primary;
    bool has_slots = primary != NULL && node_is_voting(bus, primary);
    return (struct raft_candidate){
        .id = {node->id, file_of(bus, node)},
        .domains = {[RAFT_DOMAIN_ZONE] = name_digest(node->names[NAME_ZONE]),
                    [RAFT_DOMAIN_MACHINE] = name_digest(node->names[NAME_MACHINE]),
                    [RAFT_DOMAIN_ADDRESS] = name_digest(node->ip)},
        .shard = node_id_hash(&node->shard_id),
        .is_primary = node_is_voting(bus, node),
        .fitness = has_slots ? RAFT_FIT : RAFT_WITHOUT_SLOTS,
    };
}

/* In the order of gossip's table. The caller frees `members`. */
static struct raft_candidates list_candidates(const struct bus *bus) {
    struct raft_candidates candidates = {.count = bus->table->count};
    candidates.members = mem_alloc(candidates.count * sizeof(*candidates.members));
    for (uint32_t i = 0; i < candidates.count; i++) {
        const struct node *node = bus->table->nodes[i];
        candidates.members[i] = candidate_of(bus, node);
        candidates.needs_plain_weights |=
            node->log.told_ms != 0 && !(node->log.told.flags & WIRE_LOG_KNOWS_WEIGHTS);
    }
    return candidates;
}

/* The founder has to vote. It takes the place of the last choice, and the leader corrects that. */
struct raft_voters voting_first_voters(const struct bus *bus) {
    struct raft_candidates candidates = list_candidates(bus);
    struct raft_voters voters = raft_voters_choose(&candidates);
    struct raft_id founder = {bus->myself->id, bus->log.status.file_id};
    if (!raft_voters_has(&voters, &founder)) voters.ids[voters.count - 1] = founder;
    mem_free(candidates.members);
    return voters;
}

static bool can_vote(const struct bus *bus, const struct node *node, bool is_voter) {
    const struct wire_log_status *told = node == bus->myself ? &bus->log.status : &node->log.told;
    if (!node->log.is_member || told->flags & WIRE_LOG_CANNOT_WRITE) return false;
    if (!is_voter) return !node_is_gone(node) && told->nonce == bus->log.status.nonce;
    return !node_is_gone(node) ||
           (!node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_NOADDR) &&
            watched_ms(bus, node->data_received_ms) < RETURN_MS);
}

/* After a start the leader knows too little of the others to choose among them. */
static bool has_heard_voters(const struct bus *bus) {
    for (uint32_t i = 1; i < bus->table->count; i++) {
        const struct node *node = bus->table->nodes[i];
        if (node->log.vote_weight > 0 && node->log.told_ms == 0 && can_vote(bus, node, true))
            return false;
    }
    return true;
}

void voting_run(struct bus *bus) {
    const struct raft_voters *voters = &raft_stored_view(bus->agreement->log.raft)->entries.voters;
    if (bus->agreement->log.is_changed || !has_heard_voters(bus)) return;
    struct raft_candidates candidates = list_candidates(bus);
    for (uint32_t i = 0; i < candidates.count; i++) {
        const struct node *node = bus->table->nodes[i];
        struct raft_candidate *member = &candidates.members[i];
        int seat = raft_voters_find(voters, &node->id);
        if (member->id.file_id == 0 && seat >= 0) member->id = voters->ids[seat];
        bool is_voter = seat >= 0 && voters->ids[seat].file_id == member->id.file_id;
        if (!can_vote(bus, node, is_voter))
            member->fitness =
                is_voter && member->is_primary && node_is_gone(node) ? RAFT_MISSED : RAFT_UNFIT;
    }
    struct raft_input change = {.type = RAFT_INPUT_CHANGE_VOTER};
    bool is_needed = raft_voters_plan(voters, &candidates, &change.server, &change.weight);
    mem_free(candidates.members);
    if (is_needed) log_step(bus, change);
}
