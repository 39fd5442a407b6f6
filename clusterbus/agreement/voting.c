/* Describes the members to raft/voter_choice.h, and moves the voters towards its choice.
 *
 * Votes move before a planned event: a stopping node waits for the changes, and so does an
 * operator's election. */
#include "clusterbus/agreement/agreement_internal.h"
#include "clusterbus/raft/voter_choice.h"
#include "server/base/mem.h"

#define RETURN_MS 2000u  /* A voter that refuses connections may be restarting. */
#define TOGETHER_MS 200u /* Nodes that are stopped together learn of each other within this time. */
#define RESIGN_MAX_MS 3000u
#define HOLD_MAX_MS 2500u
#define SETTLE_MAX_MS 2000u /* After an election: see postpones_changes. */

static uint64_t name_digest(const char *name) {
    uint64_t digest = 0;
    for (; name != NULL && *name != '\0'; name++)
        digest = (digest ^ (uint8_t)*name) * 0x100000001b3u;
    return digest;
}

static const struct wire_log_status *status_of(const struct bus *bus, const struct node *node) {
    return node == bus->myself ? &bus->log.status : &node->log.reported;
}

static bool has_resigned(const struct bus *bus, const struct node *node) {
    return status_of(bus, node)->flags & WIRE_LOG_RESIGNS;
}

/* Describes the node as if it were working. assess_candidates corrects that. */
static struct raft_candidate candidate_of(const struct bus *bus, const struct node *node) {
    const struct node *primary = node_is(node, BUS_NODE_PRIMARY) ? node : node->primary;
    bool has_slots = primary != NULL && node_is_voting(bus, primary);
    return (struct raft_candidate){
        .id = {node->id, file_of(bus, node)},
        .domains = {[RAFT_DOMAIN_ZONE] = name_digest(node->names[NAME_ZONE]),
                    [RAFT_DOMAIN_MACHINE] = name_digest(node->names[NAME_MACHINE]),
                    [RAFT_DOMAIN_ADDRESS] = name_digest(node->ip)},
        .shard = node_id_hash(&node->shard_id),
        .is_primary = has_slots && held_elections_winner(bus, primary) == node,
        .is_down = node_is_down(bus, node),
        .has_resigned = has_resigned(bus, node),
        .is_leader = node_id_equal(&node->id, &bus->agreement->log.leader),
        .fitness = has_slots ? RAFT_FIT : RAFT_WITHOUT_SLOTS,
    };
}

/* In the order of gossip's table. The caller frees `members`. */
static struct raft_candidates list_candidates(const struct bus *bus) {
    struct raft_candidates candidates = {.count = bus->table->count};
    candidates.members = mem_alloc(candidates.count * sizeof(*candidates.members));
    for (uint32_t i = 0; i < candidates.count; i++)
        candidates.members[i] = candidate_of(bus, bus->table->nodes[i]);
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

/* Whether others reach a voter that the leader doesn't. In such a partial partition the leader can't
 * know who reaches whom. If it moved votes, it could cut off primaries that have a majority. */
static bool is_partitioned_partly(const struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->log.vote_weight > 0 && node_has_late_ping(bus, node) &&
            node_vouched_ms(node) != 0 && watched_ms(bus, node_vouched_ms(node)) < RETURN_MS)
            return true;
    }
    return false;
}

/* `keeps_votes`: being down is no reason for a voter to lose its vote. */
static bool can_vote(const struct bus *bus, const struct node *node, bool is_voter,
                     bool keeps_votes) {
    const struct wire_log_status *reported = status_of(bus, node);
    if (!node->log.is_member || reported->flags & (WIRE_LOG_CANNOT_WRITE | WIRE_LOG_RESIGNS))
        return false;
    if (!is_voter) return !node_is_down(bus, node) && reported->nonce == bus->log.status.nonce;
    if (keeps_votes) return true;
    return !node_is_down(bus, node) ||
           (node_state(node) == NODE_ALIVE && !node_is(node, BUS_NODE_NOADDR) &&
            watched_ms(bus, node_packet_ms(node)) < RETURN_MS);
}

/* After a start the leader knows too little of the others to choose among them. */
static bool has_status_of_all_voters(const struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->log.vote_weight > 0 && node->log.reported_ms == 0 &&
            can_vote(bus, node, true, false))
            return false;
    }
    return true;
}

static const struct raft_entries *entries_of(const struct bus *bus) {
    return &raft_stored_view(bus->agreement->log.raft)->entries;
}

bool voting_has_lost_file(const struct bus *bus, const struct node *node) {
    const struct raft_voters *voters = &entries_of(bus)->voters;
    if (node->log.vote_weight == 0 || file_of(bus, node) == 0) return false;
    int seat = raft_voters_find(voters, &node->id);
    return seat >= 0 && voters->ids[seat].file_id != file_of(bus, node);
}

/* The candidates with their present fitness. The caller frees `members`. */
static struct raft_candidates assess_candidates(const struct bus *bus) {
    const struct raft_voters *voters = &entries_of(bus)->voters;
    struct raft_candidates candidates = list_candidates(bus);
    /* A planned event can't wait for a voter that may be restarting. */
    bool is_urgent = bus->agreement->held.count > 0;
    bool keeps_votes = is_partitioned_partly(bus);
    for (uint32_t i = 0; i < candidates.count; i++)
        is_urgent |= candidates.members[i].has_resigned && !candidates.members[i].is_down;
    for (uint32_t i = 0; i < candidates.count; i++) {
        const struct node *node = bus->table->nodes[i];
        struct raft_candidate *member = &candidates.members[i];
        int seat = raft_voters_find(voters, &node->id);
        if (member->id.file_id == 0 && seat >= 0) member->id = voters->ids[seat];
        member->is_voter = seat >= 0 && voters->ids[seat].file_id == member->id.file_id;
        if (can_vote(bus, node, member->is_voter, keeps_votes) && !(is_urgent && member->is_down))
            continue;
        bool is_missed =
            member->is_voter && member->is_primary && (member->is_down || member->has_resigned);
        member->fitness = is_missed ? RAFT_MISSED : RAFT_UNFIT;
    }
    return candidates;
}

/* Covers all that raft_voters_plan reads. */
static uint64_t digest_of_choice(const struct bus *bus, const struct raft_candidates *candidates) {
    uint64_t digest = digest_mix(entries_of(bus)->voters_index, bus->log.status.nonce);
    for (uint32_t i = 0; i < candidates->count; i++) {
        const struct raft_candidate *member = &candidates->members[i];
        const uint64_t fields[] = {member->id.file_id, member->shard,   member->fitness,
                                   member->is_primary, member->is_down, member->has_resigned,
                                   member->is_leader};
        for (size_t k = 0; k < ARRAY_COUNT(fields); k++)
            digest = digest_mix(digest, fields[k]);
        for (int kind = 0; kind < RAFT_DOMAIN_COUNT; kind++)
            digest = digest_mix(digest, member->domains[kind]);
    }
    return digest;
}

/* Returns false if the voters need no change. `out_digest` describes what was planned from. */
static bool plan_change(const struct bus *bus, struct raft_input *out, uint64_t *out_digest) {
    struct raft_candidates candidates = assess_candidates(bus);
    *out_digest = digest_of_choice(bus, &candidates);
    *out = (struct raft_input){.type = RAFT_INPUT_CHANGE_VOTER};
    bool is_needed =
        *out_digest != bus->agreement->voting.settled_digest &&
        raft_voters_plan(&entries_of(bus)->voters, &candidates, &out->server, &out->weight);
    mem_free(candidates.members);
    return is_needed;
}

/* ---- The leader ---- */

/* Like plan_change, but remembers a settled state, so that later ticks skip the planning. */
static bool take_next_change(struct bus *bus, struct raft_input *out) {
    uint64_t digest;
    if (plan_change(bus, out, &digest)) return true;
    bus->agreement->voting.settled_digest = digest;
    return false;
}

/* Whether the votes stay although a new primary would get more of them. In a partial partition, moving
 * them could take the majority from a primary that serves. And the fault behind an election may have
 * begun others, whose candidates have counted the present votes. A planned event can't wait, and
 * neither can the removal of a voter. */
static bool postpones_changes(const struct bus *bus) {
    uint64_t since_ms = bus->now_ms - bus->agreement->log.elected_ms;
    bool is_settling = since_ms < SETTLE_MAX_MS && since_ms < bus->config.node_timeout_ms / 2;
    bool keeps_votes = is_partitioned_partly(bus);
    if (!(is_settling || keeps_votes) || bus->agreement->held.count > 0) return false;
    FOR_EACH_NODE (node, bus) {
        if (node->log.vote_weight == 0) continue;
        if (!can_vote(bus, node, true, keeps_votes) || voting_has_lost_file(bus, node) ||
            (!keeps_votes && node_is_down(bus, node)))
            return false;
    }
    return true;
}

/* Returns true when the log has the last change, committed or not. */
static bool move_votes(struct bus *bus) {
    struct voting *voting = &bus->agreement->voting;
    struct raft_input change;
    if (bus->agreement->log.is_changed || !has_status_of_all_voters(bus) || postpones_changes(bus))
        return false;
    if (!take_next_change(bus, &change)) {
        voting->barrier_index = 0;
        return true;
    }
    voting->subject = change.server.node;
    /* Raft gives a majority only to servers with all committed entries. So a new entry keeps the
     * majority away from nodes that have died unnoticed. */
    if (voting->barrier_index == 0) {
        if (log_send_barrier(bus)) voting->barrier_index = raft_entries_last(entries_of(bus));
        return false;
    }
    return bus->agreement->log.applied_index >= voting->barrier_index &&
           log_step(bus, change) == STATUS_OK && !take_next_change(bus, &change);
}

/* The primary's writes are paused meanwhile, and the election must commit before that ends. */
static bool is_overdue(const struct bus *bus, const struct held_election *election) {
    uint64_t held_ms = bus->now_ms - election->since_ms;
    return held_ms >= HOLD_MAX_MS || held_ms >= bus->config.manual_failover_timeout_ms / 2;
}

static void release_elections(struct bus *bus, bool have_votes_moved) {
    struct held_elections *held = &bus->agreement->held;
    for (uint32_t i = 0; i < held->count; i++) {
        struct held_election *election = &held->items[i];
        if (election->index != 0 || !(have_votes_moved || is_overdue(bus, election))) continue;
        struct buffer bytes = {0};
        topology_entry_encode(&election->entry, &bytes);
        election->index = raft_entries_last(entries_of(bus)) + 1;
        log_step(bus,
                 (struct raft_input){.type = RAFT_INPUT_PROPOSE, .bytes = buffer_view(&bytes)});
        buffer_deinit(&bytes);
    }
}

/* An election counts for the choice of voters until it is applied, or its candidate stops. */
static void drop_ended_elections(struct bus *bus) {
    struct held_elections *held = &bus->agreement->held;
    for (uint32_t i = held->count; i-- > 0;) {
        const struct node *node = node_find(bus, &held->items[i].entry.node);
        uint64_t index = held->items[i].index;
        if (node == NULL || node_shows(bus, node, SIGN_REFUSAL) || has_resigned(bus, node) ||
            (index != 0 && index <= bus->agreement->log.applied_index))
            held->items[i] = held->items[--held->count];
    }
}

bool voting_awaits(const struct bus *bus, const struct node *node) {
    const struct voting *voting = &bus->agreement->voting;
    return voting->barrier_index != 0 &&
           (node->log.vote_weight > 0 || node_id_equal(&node->id, &voting->subject));
}

/* The witnesses' answers show whether they reach a voter that this leader doesn't. */
static void ask_about_missing_voters(struct bus *bus) {
    bool is_any_missing = false;
    FOR_EACH_OTHER_NODE (node, bus)
        is_any_missing |= node->log.vote_weight > 0 && node_has_late_ping(bus, node);
    if (!is_any_missing) return;
    struct witnesses witnesses = witnesses_choose(bus, NULL);
    for (uint32_t i = 0; i < witnesses.count; i++)
        node_watch(bus, witnesses.nodes[i]);
}

void voting_run(struct bus *bus) {
    if (bus->now_ms == bus->agreement->ticked_ms) ask_about_missing_voters(bus);
    drop_ended_elections(bus);
    release_elections(bus, move_votes(bus));
}

/* ---- A stopping node ---- */

static bool has_quorum(const struct bus *bus) {
    struct raft_candidates candidates = assess_candidates(bus);
    bool has = raft_voters_have_quorum(&entries_of(bus)->voters, &candidates);
    mem_free(candidates.members);
    return has;
}

bool bus_is_resigning(const struct bus *bus, uint64_t mono_ms) {
    const struct log_driver *log = &bus->agreement->log;
    uint64_t waited_ms = mono_ms - bus->facts.stopping_mono_ms;
    if (!has_resigned(bus, bus->myself) || log->view == NULL ||
        log->view->phase != TOPOLOGY_IN_FORCE || waited_ms >= RESIGN_MAX_MS || !has_quorum(bus))
        return false;
    const struct raft_stored *stored = raft_stored_view(log->raft);
    struct raft_voters committed;
    raft_entries_voters(&stored->entries, raft_status(log->raft).commit_index, &committed);
    if (!raft_voters_has(&committed, &stored->myself) &&
        !raft_voters_has(&stored->entries.voters, &stored->myself))
        return false;
    /* A primary that keeps its vote is needed for the removal of the replicas that stop with it.
     * Where all writes are confirmed, that wait would only delay its successor. */
    if (waited_ms < TOGETHER_MS && !bus->facts.confirms_all) return true;
    struct raft_input change;
    uint64_t digest;
    return stored->entries.voters_index > log->applied_index || plan_change(bus, &change, &digest);
}
