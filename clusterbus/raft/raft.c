#include "clusterbus/raft/raft.h"

#include "clusterbus/raft/raft_internal.h"
#include "server/base/check.h"
#include "server/base/mem.h"

struct raft *raft_create(const struct raft_config *config, struct raft_stored *stored,
                         uint64_t now_ms, struct rng *rng) {
    ASSERT(config->heartbeat_ms > 0 && config->election_ms > config->heartbeat_ms);
    struct raft *raft = mem_alloc(sizeof(*raft));
    // The file that was read may be torn, or only in the page cache, so nothing counts as durable.
    *raft = (struct raft){
        .config = *config,
        .storage = {.change = 1, .needs_new_file = true},
        .now_ms = now_ms,
        .rng = rng,
    };
    if (stored != NULL) {
        ASSERT(node_id_equal(&stored->myself.node, &config->node));
        raft->stored = *stored;
        stored->entries = (struct raft_entries){0};
    } else {
        raft->stored.myself = (struct raft_id){config->node, 1 + rng_below(rng, UINT64_MAX)};
    }
    raft->commit_index = raft->stored.entries.snapshot.index;
    raft_reset_election_timer(raft);
    // A voter that is a majority on its own need not wait for the election timeout.
    int voter_index = raft_voters_find(&raft->stored.entries.voters, &config->node);
    if (voter_index >= 0 &&
        raft_voters_is_majority(&raft->stored.entries.voters, 1u << voter_index))
        raft->election.starts_at_ms = now_ms;
    return raft;
}

void raft_destroy(struct raft *raft) {
    if (raft == NULL) return;
    raft_entries_deinit(&raft->stored.entries);
    mem_free(raft->leader.peers);
    mem_free(raft->members);
    mem_free(raft);
}

void raft_configure(struct raft *raft, const struct raft_config *config) {
    raft->config = *config;
}

static void change_log(struct raft *raft, struct raft_log_id log) {
    raft_become_follower(raft, raft->stored.term);
    raft_store_empty_log(raft, log);
    raft->has_diverged = false;
    raft->follower = (struct raft_follower){0};
    raft->election.leaderless_terms = 0;
    raft_reset_election_timer(raft);
}

static enum status receive_without_log(struct raft *raft, const struct raft_id *from,
                                       const struct raft_message *message) {
    if (message->log.generation <= raft->stored.log.generation) return STATUS_STALE_EPOCH;
    if (message->type == RAFT_MESSAGE_SNAPSHOT) {
        change_log(raft, message->log);
        raft_store_vote(raft, message->term, NULL);
        raft_store_snapshot(raft, &message->snapshot);
    } else if (message->type == RAFT_MESSAGE_VOTE || message->type == RAFT_MESSAGE_APPEND) {
        raft_send(raft, from,
                  &(struct raft_message){.type = RAFT_MESSAGE_NO_LOG,
                                         .log = message->log,
                                         .term = message->term,
                                         .serial = message->serial});
    }
    return STATUS_OK;
}

static void on_link_down(struct raft *raft, const struct node_id *node) {
    if (raft->follower.leader.file_id == 0 || !node_id_equal(&raft->follower.leader.node, node))
        return;
    // If the leader is alive, the other voters refuse the pre-vote.
    raft->follower.leader = (struct raft_id){0};
    raft_election_start_soon(raft);
}

static enum status on_append(struct raft *raft, const struct raft_id *from,
                             const struct raft_message *append) {
    const struct raft_entries *entries = &raft->stored.entries;
    enum status status = raft_follower_on_append(raft, from, append);
    bool has_stepped_down = !raft_voters_has(&entries->voters, from) &&
                            entries->voters_index <= raft->commit_index &&
                            raft->commit_index == append->commit_index &&
                            raft_entries_term(entries, raft->commit_index) == append->term;
    if (status == STATUS_OK && has_stepped_down) on_link_down(raft, &from->node);
    return status;
}

static enum status receive_in_term(struct raft *raft, const struct raft_id *from,
                                   const struct raft_message *message) {
    switch (message->type) {
    case RAFT_MESSAGE_VOTE:
        raft_election_on_request(raft, from, message);
        break;
    case RAFT_MESSAGE_VOTE_REPLY:
        raft_election_on_reply(raft, from, message);
        break;
    case RAFT_MESSAGE_APPEND:
        return on_append(raft, from, message);
    case RAFT_MESSAGE_SNAPSHOT:
        raft_follower_on_snapshot(raft, &message->snapshot);
        break;
    case RAFT_MESSAGE_NO_LOG:
    case RAFT_MESSAGE_APPEND_REPLY:
        if (raft->role == RAFT_LEADER)
            raft_leader_on_reply(raft, from, message);
        else if (message->type == RAFT_MESSAGE_NO_LOG)
            raft_election_on_no_log(raft, from);
        break;
    case RAFT_MESSAGE_PROPOSE:
        // The sender retries.
        if (raft->role == RAFT_LEADER) (void)raft_leader_propose(raft, message->data);
        break;
    }
    return STATUS_OK;
}

static enum status receive(struct raft *raft, const struct raft_input *input) {
    const struct node_id *node = &input->node;
    struct raft_message message;
    enum status status = raft_message_decode(input->bytes, &message);
    if (status != STATUS_OK) return status;
    if (!node_id_is_valid(node) || node_id_equal(node, &raft->config.node))
        return STATUS_BAD_FORMAT;
    if (message.to_file_id != 0 && message.to_file_id != raft->stored.myself.file_id)
        return STATUS_NOT_FOUND;
    struct raft_id from = {*node, message.from_file_id};
    if (!raft_has_log(raft)) {
        // A delayed snapshot from a lost file may belong to a log that no longer exists.
        if (from.file_id != input->known_file_id) return STATUS_NOT_FOUND;
        return receive_without_log(raft, &from, &message);
    }
    if (message.log.generation != raft->stored.log.generation ||
        message.log.nonce != raft->stored.log.nonce)
        return STATUS_STALE_EPOCH;

    if (message.term > raft->stored.term) raft_become_follower(raft, message.term);
    if (message.term == raft->stored.term) return receive_in_term(raft, &from, &message);
    // The rejection carries the current term. A learner has no other way to pass on its higher
    // term, and would never follow or vote again.
    if (message.type == RAFT_MESSAGE_VOTE || message.type == RAFT_MESSAGE_APPEND)
        raft_send(raft, &from, &(struct raft_message){.type = RAFT_MESSAGE_VOTE_REPLY});
    return STATUS_OK;
}

static void on_written(struct raft *raft) {
    bool was_vote_durable = raft_is_vote_durable(raft);
    raft_storage_end_write(raft, true);
    if (!was_vote_durable && raft_is_vote_durable(raft)) raft_election_on_vote_durable(raft);
    raft_follower_acknowledge(raft);
}

static enum status propose(struct raft *raft, struct bytes command) {
    if (command.len > RAFT_COMMAND_MAX_BYTES) return STATUS_TOO_BIG;
    if (raft->role == RAFT_LEADER) return raft_leader_propose(raft, command);
    if (raft->follower.leader.file_id == 0) return STATUS_AGAIN;
    raft_send(raft, &raft->follower.leader,
              &(struct raft_message){.type = RAFT_MESSAGE_PROPOSE, .data = command});
    return STATUS_OK;
}

static void set_members(struct raft *raft, const struct node_id *members, uint32_t count) {
    if (count > 0 && count == raft->member_count &&
        memcmp(raft->members, members, count * sizeof(*members)) == 0)
        return;
    raft->members = mem_realloc(raft->members, (count + 1) * sizeof(*members));
    for (uint32_t i = 0; i < count; i++)
        raft->members[i] = members[i];
    raft->member_count = count;
    if (raft->role == RAFT_LEADER) raft_leader_update_peers(raft);
}

static enum status compact(struct raft *raft, struct bytes state) {
    const struct raft_entries *entries = &raft->stored.entries;
    if (state.len > RAFT_SNAPSHOT_MAX_BYTES) return STATUS_TOO_BIG;
    if (raft->applied_index <= entries->snapshot.index) return STATUS_OK;
    struct raft_snapshot snapshot = {
        .index = raft->applied_index,
        .term = raft_entries_term(entries, raft->applied_index),
        .state = state,
    };
    raft_entries_voters(entries, snapshot.index, &snapshot.voters);
    raft_store_snapshot(raft, &snapshot);
    return STATUS_OK;
}

static enum status bootstrap(struct raft *raft, const struct raft_input *input) {
    if (raft_has_log(raft)) return STATUS_EXISTS;
    if (input->generation <= raft->stored.log.generation) return STATUS_STALE_EPOCH;
    if (input->generation > CODEC_COUNTER_MAX ||
        !raft_voters_has(input->voters, &raft->stored.myself))
        return STATUS_OUT_OF_RANGE;
    if (input->bytes.len > RAFT_SNAPSHOT_MAX_BYTES) return STATUS_TOO_BIG;
    change_log(raft, (struct raft_log_id){input->generation, rng_next(raft->rng)});
    raft_store_snapshot(
        raft, &(struct raft_snapshot){.index = 1, .voters = *input->voters, .state = input->bytes});
    raft->election.starts_at_ms = raft->now_ms;
    return STATUS_OK;
}

static enum status end(struct raft *raft, uint64_t generation) {
    if (generation > CODEC_COUNTER_MAX) return STATUS_OUT_OF_RANGE;
    uint64_t own = raft->stored.log.generation;
    if (generation > own || (generation == own && raft_has_log(raft)))
        change_log(raft, (struct raft_log_id){.generation = generation});
    return STATUS_OK;
}

static enum status handle(struct raft *raft, const struct raft_input *input) {
    switch (input->type) {
    case RAFT_INPUT_TICK:
        break;
    case RAFT_INPUT_MESSAGE:
        return receive(raft, input);
    case RAFT_INPUT_WRITTEN:
        on_written(raft);
        break;
    case RAFT_INPUT_WRITE_FAILED:
        raft_storage_end_write(raft, false);
        break;
    case RAFT_INPUT_PROPOSE:
        return propose(raft, input->bytes);
    case RAFT_INPUT_CHANGE_VOTER:
        if (raft->role != RAFT_LEADER) return STATUS_AGAIN;
        return raft_leader_change_voter(raft, &input->server, input->weight);
    case RAFT_INPUT_MEMBERS:
        set_members(raft, input->members, input->member_count);
        break;
    case RAFT_INPUT_LINK_UP:
        if (raft->role == RAFT_LEADER) raft_leader_on_link_up(raft, &input->node);
        break;
    case RAFT_INPUT_LINK_DOWN:
        on_link_down(raft, &input->node);
        break;
    case RAFT_INPUT_SHARE:
        if (raft_has_log(raft)) raft_send_snapshot(raft, &(struct raft_id){.node = input->node});
        break;
    case RAFT_INPUT_COMPACT:
        return compact(raft, input->bytes);
    case RAFT_INPUT_FOUND:
        return bootstrap(raft, input);
    case RAFT_INPUT_END:
        return end(raft, input->generation);
    }
    return STATUS_OK;
}

static void check_invariants(const struct raft *raft) {
    const struct raft_stored *stored = &raft->stored;
    const struct raft_storage *storage = &raft->storage;
    uint64_t last_index = raft_last_index(raft);
    if (raft->role == RAFT_CANDIDATE || raft->role == RAFT_LEADER)
        ASSERT(raft_id_equal(&stored->vote, &stored->myself)); // R3
    if (raft->role == RAFT_LEADER)
        ASSERT(raft_entries_term(&stored->entries, last_index) == stored->term); // R4
    ASSERT(stored->entries.snapshot.index <= raft->applied_index);               // R7
    ASSERT(raft->applied_index == raft->commit_index && raft->commit_index <= last_index);
    ASSERT(storage->durable.change <= storage->written.change); // R8
    ASSERT(storage->written.change <= storage->change);
    ASSERT(storage->durable.index <= storage->written.index);
    ASSERT(storage->written.index <= last_index);
}

enum status raft_step(struct raft *raft, const struct raft_input *input, struct raft_effects *out) {
    raft->now_ms = input->now_ms;
    raft->rng = input->rng;
    raft->out = out;
    enum status status = handle(raft, input);
    raft_election_start_if_due(raft);
    raft_election_announce_if_due(raft);
    if (raft->role == RAFT_LEADER)
        raft_leader_advance(raft, input->type == RAFT_INPUT_MESSAGE ? &input->node : NULL);
    raft_storage_start_write(raft);
    raft_apply_committed(raft);
    check_invariants(raft);
    return status;
}

struct raft_status raft_status(const struct raft *raft) {
    return (struct raft_status){
        .role = raft->role,
        .leader = raft->role == RAFT_LEADER ? raft->config.node : raft->follower.leader.node,
        .commit_index = raft->commit_index,
        .election_at_ms = raft->election.starts_at_ms,
        .is_write_failing = raft->storage.is_failing,
        .has_diverged = raft->has_diverged,
    };
}

const struct raft_stored *raft_stored_view(const struct raft *raft) {
    return &raft->stored;
}
