/* Drives Raft: carries out its effects, applies what it commits, and adopts and drops logs. */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

#define ELECTION_MIN_MS 250u
#define ELECTION_MAX_MS 2000u
#define REPEAT_MS 500u           /* A proposal that was not applied by then may be lost. */
#define COMPACT_ENTRIES 256u     /* Applied entries that a snapshot replaces. */
#define COMPACT_BYTES (2u << 20) /* Changes of the shared state can be long. */
#define RELAY_ASK_MS 300u

/* A silent leader is replaced well before a silent primary is suspected. */
uint32_t log_election_ms(const struct bus *bus) {
    uint64_t ms = bus->config.node_timeout_ms / 5;
    return (uint32_t)(ms > ELECTION_MAX_MS ? ELECTION_MAX_MS : later_of(ms, ELECTION_MIN_MS));
}

static struct raft_config config_of(const struct bus *bus) {
    uint32_t election_ms = log_election_ms(bus);
    return (struct raft_config){.node = bus->myself->id,
                                .heartbeat_ms = election_ms / 4,
                                .learner_heartbeat_ms = election_ms / 2,
                                .election_ms = election_ms};
}

static void create_raft(struct bus *bus, struct raft_stored *stored) {
    struct raft_config config = config_of(bus);
    struct log_driver *log = &bus->agreement->log;
    log->raft = raft_create(&config, stored, bus->now_ms, bus->rng);
    bus->log.status.file_id = raft_stored_view(log->raft)->myself.file_id;
    bus->log.status.incarnation = 1 + rng_below(bus->rng, UINT64_MAX);
}

/* nodes.conf says which generation counts. Ignoring a file is always safe. */
void log_open(struct bus *bus, struct bytes file) {
    struct raft_stored stored = {0};
    enum status status = log_is_held(bus) ? raft_file_decode(file, &stored) : STATUS_NOT_FOUND;
    bool is_mine = status == STATUS_OK && node_id_equal(&stored.myself.node, &bus->myself->id) &&
                   stored.log.generation == bus->log.status.generation &&
                   stored.entries.snapshot.index > 0;
    if (log_is_held(bus) && !is_mine)
        bus_log(bus, LOG_LEVEL_WARNING,
                "The file of the metadata log is %s: this node gets the log from the others.",
                file.len == 0         ? "missing"
                : status == STATUS_OK ? "outdated"
                                      : "damaged");
    create_raft(bus, is_mine ? &stored : NULL);
    if (status == STATUS_OK) raft_entries_deinit(&stored.entries);
}

void log_close(struct bus *bus) {
    struct log_driver *log = &bus->agreement->log;
    raft_destroy(log->raft);
    topology_destroy(log->view);
    buffer_deinit(&log->last_state);
    held_elections_clear(bus);
}

/* A lost node gets only pings. If it is this node that can't receive, its other messages would keep
 * the voters from finding it silent. */
static void send_counted(struct bus *bus, const struct node *to, enum log_message kind,
                         struct bytes body, bool passes_barriers) {
    if (node_contact(bus, to) == CONTACT_LOST) return;
    uint32_t len = message_send_log(bus, to, (uint8_t)kind, body, passes_barriers);
    bus->agreement->log.sent += len > 0;
    bus->agreement->log.sent_bytes += len;
}

void log_send(struct bus *bus, const struct node *to, enum log_message kind, struct bytes body) {
    send_counted(bus, to, kind, body, false);
}

/* ---- Raft's effects ---- */

static void restore(struct bus *bus, struct bytes state) {
    struct log_driver *log = &bus->agreement->log;
    struct topology *view = NULL;
    log->is_unreadable = topology_decode(state, &view) != STATUS_OK;
    if (log->is_unreadable) {
        bus_log(bus, LOG_LEVEL_WARNING, "The metadata log has a state that this node can't read.");
        return;
    }
    topology_destroy(log->view);
    log->view = view;
    memset(log->proposals, 0, sizeof(log->proposals));
    log->is_changed = true;
}

/* For must_yield in request_entries.c. */
static void count_stale(struct bus *bus, uint64_t index, struct topology_entry entry,
                        enum topology_verdict verdict) {
    struct node *node = node_find(bus, &entry.node);
    if (node == NULL || entry.kind < TOPOLOGY_ADD_SLOTS || entry.kind == TOPOLOGY_SHARE) return;
    entry.seen_index = index;
    bool will_retry = verdict == TOPOLOGY_STALE &&
                      topology_check(bus->agreement->log.view, &entry) == TOPOLOGY_VALID;
    node->log.stale_count = will_retry ? node->log.stale_count + 1 : 0;
    node->log.stale_ms = bus->now_ms;
}

static void apply(struct bus *bus, uint64_t index, struct bytes bytes) {
    struct log_driver *log = &bus->agreement->log;
    struct topology_entry entry;
    log->applied_bytes += bytes.len;
    if (log->view == NULL || log->is_unreadable) return;
    if (topology_entry_decode(bytes, &entry) != STATUS_OK) {
        bus_log(bus, LOG_LEVEL_WARNING, "This node can't read entry %llu of the metadata log.",
                (unsigned long long)index);
        log->is_unreadable = true;
        log->applied_index = index - 1;
        return;
    }
    enum topology_verdict verdict = topology_apply(log->view, index, &entry);
    bus_log(bus, LOG_LEVEL_VERBOSE, "Metadata log entry %llu, %s of " ID_FORMAT ": %s",
            (unsigned long long)index, topology_entry_kind_text(entry.kind), entry.node.text,
            topology_verdict_text(verdict));
    count_stale(bus, index, entry, verdict);
    log->is_changed |= verdict == TOPOLOGY_VALID;
    if (verdict == TOPOLOGY_VALID && entry.kind == TOPOLOGY_ELECT) log->elected_ms = bus->now_ms;
    if (entry.request_id == log->barrier_id) log->barrier_id = 0;
    for (int i = 0; i < PROPOSER_COUNT; i++)
        if (log->proposals[i].request_id == entry.request_id) log->proposals[i].sent_ms = 0;
}

static void carry_out(struct bus *bus, const struct raft_effect *effect) {
    struct bytes bytes = buffer_view(&effect->bytes);
    switch (effect->type) {
    case RAFT_EFFECT_SEND:
        /* A leader that syncs its own promotion must still announce the commit, and stay the leader. */
        send_counted(bus, node_find(bus, &effect->node), LOG_MESSAGE_RAFT, bytes,
                     !effect->has_payload);
        break;
    case RAFT_EFFECT_APPEND_FILE:
    case RAFT_EFFECT_REPLACE_FILE: {
        struct bytes copy = effects_copy_bytes(bus->out, bytes);
        struct bus_effect *write = effects_add(bus->out, BUS_EFFECT_WRITE_LOG);
        write->log_bytes = copy;
        write->replaces_log = effect->type == RAFT_EFFECT_REPLACE_FILE;
        bus->agreement->log.running_writes++;
        bus->agreement->log.writing_ms = bus->now_ms;
        break;
    }
    case RAFT_EFFECT_RESTORE:
        restore(bus, bytes);
        break;
    case RAFT_EFFECT_APPLY:
        apply(bus, effect->index, bytes);
        break;
    }
}

static void note_leader(struct bus *bus, const struct node_id *leader) {
    struct log_driver *log = &bus->agreement->log;
    if (!node_id_is_zero(leader))
        log->leaderless_ms = 0;
    else if (log->leaderless_ms == 0)
        log->leaderless_ms = bus->now_ms;
    if (node_id_equal(leader, &log->leader)) return;
    log->leader = *leader;
    held_elections_clear(bus);
    bus->agreement->voting = (struct voting){0};
    memset(log->proposals, 0, sizeof(log->proposals));
    bus->wants_log_run = true;
    if (!node_id_is_zero(leader))
        bus_log(bus, LOG_LEVEL_NOTICE, "The leader of the metadata log is " ID_FORMAT,
                leader->text);
}

/* Raft holds a log that nodes.conf does not name yet. */
static void adopt_generation(struct bus *bus, uint64_t generation) {
    bus->log.status.generation = generation;
    bus->log.status.consent = 0;
    if (bus->agreement->membership == MEMBERSHIP_NONE) membership_become_joining(bus);
    election_become_idle(bus);
    bus->version++;
    bus_save_durably(bus);
}

static void note_view(struct bus *bus, uint64_t index) {
    const struct topology *view = bus->agreement->log.view;
    if (view != NULL) current_epoch_raise(bus, view->epoch);
    membership_note_view(bus, index);
    bus->wants_log_run = true;
}

enum status log_step(struct bus *bus, struct raft_input input) {
    struct log_driver *log = &bus->agreement->log;
    struct raft_effects effects = {0};
    input.now_ms = bus->now_ms;
    input.rng = bus->rng;
    enum status status = raft_step(log->raft, &input, &effects);
    for (size_t i = 0; i < effects.count; i++)
        carry_out(bus, &effects.items[i]);
    raft_effects_deinit(&effects);

    const struct raft_stored *stored = raft_stored_view(log->raft);
    if (stored->entries.snapshot.index == 0) return status;
    struct raft_status now = raft_status(log->raft);
    if (stored->log.generation != bus->log.status.generation)
        adopt_generation(bus, stored->log.generation);
    bus->log.status.nonce = stored->log.nonce;
    if (now.commit_index != log->applied_index) note_view(bus, now.commit_index);
    if (!log->is_unreadable) log->applied_index = now.commit_index;
    note_leader(bus, &now.leader);
    if (now.role != RAFT_LEADER) bus_tick_at(bus, now.election_at_ms);
    return status;
}

void log_on_message(struct bus *bus, const struct node *sender, struct bytes message) {
    const struct wire_log_status *mine = &bus->log.status;
    uint64_t over = later_of(mine->ended, log_is_held(bus) ? mine->generation - 1 : 0);
    if (raft_stored_view(bus->agreement->log.raft)->log.generation < over)
        log_step(bus, (struct raft_input){.type = RAFT_INPUT_END, .generation = over});
    log_step(bus, (struct raft_input){.type = RAFT_INPUT_MESSAGE,
                                      .node = sender->id,
                                      .known_file_id = sender->log.reported.file_id,
                                      .bytes = message});
}

void log_on_written(struct bus *bus, bool has_failed) {
    struct log_driver *log = &bus->agreement->log;
    if (log->running_writes == 0) return;
    log->running_writes--;
    if (log->void_writes > 0) {
        log->void_writes--;
        return;
    }
    log_step(bus, (struct raft_input){.type = has_failed ? RAFT_INPUT_WRITE_FAILED
                                                         : RAFT_INPUT_WRITTEN});
}

bool log_can_write(const struct bus *bus) {
    const struct log_driver *log = &bus->agreement->log;
    bool hangs =
        log->running_writes > 0 && watched_ms(bus, log->writing_ms) > bus->config.node_timeout_ms;
    return !hangs && !raft_status(log->raft).is_write_failing;
}

/* ---- The leader, and nodes that can't reach it ---- */

bool log_is_leader(const struct bus *bus) {
    return node_id_equal(&bus->agreement->log.leader, &bus->myself->id);
}

void log_send_status_to_leader(struct bus *bus) {
    message_send_pong(bus, node_find(bus, &bus->agreement->log.leader));
}

static const struct node *find_relay(const struct bus *bus) {
    const struct node *relay = NULL;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->log.reported.flags & WIRE_LOG_HAS_LEADER && node_is_connected(node) &&
            node->log.reported_ms > bus->agreement->log.leaderless_ms &&
            bus->now_ms - node->log.reported_ms < log_election_ms(bus) + RELAY_ASK_MS &&
            (relay == NULL || node->log.reported_ms > relay->log.reported_ms))
            relay = node;
    }
    return relay;
}

bool log_has_leader(const struct bus *bus) {
    return !node_id_is_zero(&bus->agreement->log.leader) || find_relay(bus) != NULL;
}

static bool send_proposal(struct bus *bus, struct bytes entry) {
    const struct node *leader = node_find(bus, &bus->agreement->log.leader);
    if (leader == bus->myself ||
        (leader != NULL && (node_is_connected(leader) || leader->in_link != NULL)))
        return log_step(bus, (struct raft_input){.type = RAFT_INPUT_PROPOSE, .bytes = entry}) ==
               STATUS_OK;
    const struct node *relay = find_relay(bus);
    log_send(bus, relay, LOG_MESSAGE_RELAY, entry);
    return relay != NULL;
}

void log_relay(struct bus *bus, struct bytes entry) {
    if (!log_is_leader(bus) || !held_elections_add(bus, entry))
        log_step(bus, (struct raft_input){.type = RAFT_INPUT_PROPOSE, .bytes = entry});
}

/* An operator's election reaches the leader as a relay, so that the leader can hold it back. */
static bool send_planned_election(struct bus *bus, struct bytes entry) {
    const struct node *leader = node_find(bus, &bus->agreement->log.leader);
    if (leader == bus->myself) return held_elections_add(bus, entry);
    if (leader == NULL || !node_is_connected(leader)) return send_proposal(bus, entry);
    /* The PONG shows the leader that both nodes hold the same log. */
    message_send_gossip(bus, leader->out_link, WIRE_PONG);
    log_send(bus, leader, LOG_MESSAGE_RELAY, entry);
    return true;
}

enum topology_verdict log_propose(struct bus *bus, enum proposer proposer,
                                  struct topology_entry *entry) {
    struct log_driver *log = &bus->agreement->log;
    struct proposal *last = &log->proposals[proposer];
    entry->seen_index = log->applied_index;
    enum topology_verdict verdict = topology_check(log->view, entry);
    bool is_under_way =
        last->sent_ms != 0 && last->kind == entry->kind && bus->now_ms - last->sent_ms < REPEAT_MS;
    if (verdict != TOPOLOGY_VALID || is_under_way) return verdict;
    /* The last proposal got lost. If this node dialled before the leader knew it, the leader
     * ignores that link until a packet on it names its sender. Gossip may replace such pings for a
     * long time. */
    const struct node *leader = node_find(bus, &log->leader);
    if (last->sent_ms != 0 && last->kind == entry->kind && leader != NULL &&
        node_is_connected(leader))
        message_send_gossip(bus, leader->out_link,
                            !node_has_open_ping(leader) ? WIRE_PING : WIRE_PONG);
    struct buffer bytes = {0};
    entry->request_id = rng_next(bus->rng);
    topology_entry_encode(entry, &bytes);
    bool is_ordered = manual_failover_is_electing(bus) && !bus->elections->manual.is_automatic;
    bool is_planned = entry->kind == TOPOLOGY_ELECT && (proposer == PROPOSER_REQUEST || is_ordered);
    if (is_planned ? send_planned_election(bus, buffer_view(&bytes))
                   : send_proposal(bus, buffer_view(&bytes)))
        *last = (struct proposal){entry->request_id, bus->now_ms, entry->kind};
    buffer_deinit(&bytes);
    return verdict;
}

static bool propose_barrier(struct bus *bus) {
    struct log_driver *log = &bus->agreement->log;
    struct buffer bytes = {0};
    /* Every release skips the FORGET of a node that does not exist. */
    struct topology_entry entry = {.kind = TOPOLOGY_FORGET, .seen_index = log->applied_index};
    rng_hex(bus->rng, entry.node.text, NODE_ID_LENGTH);
    entry.request_id = log->barrier_id;
    topology_entry_encode(&entry, &bytes);
    bool is_sent = send_proposal(bus, buffer_view(&bytes));
    buffer_deinit(&bytes);
    log->barrier_ms = bus->now_ms;
    return is_sent;
}

bool log_send_barrier(struct bus *bus) {
    bus->agreement->log.barrier_id = rng_next(bus->rng) | 1;
    if (propose_barrier(bus)) return true;
    bus->agreement->log.barrier_id = 0;
    return false;
}

void log_repeat_barrier(struct bus *bus) {
    const struct log_driver *log = &bus->agreement->log;
    if (log->barrier_id != 0 && bus->now_ms - log->barrier_ms >= REPEAT_MS) propose_barrier(bus);
}

static void compact(struct bus *bus) {
    struct buffer state = {0};
    if (bus->agreement->log.is_unreadable) return;
    bus->agreement->log.applied_bytes = 0;
    topology_encode(bus->agreement->log.view, &state);
    log_step(bus, (struct raft_input){.type = RAFT_INPUT_COMPACT, .bytes = buffer_view(&state)});
    buffer_deinit(&state);
}

void log_watch_leader(struct bus *bus) {
    struct agreement *agreement = bus->agreement;
    struct log_driver *log = &agreement->log;
    struct raft_config config = config_of(bus);
    raft_configure(log->raft, &config);
    const struct node *leader = node_find(bus, &log->leader);
    bool is_cut = !node_id_is_zero(&log->leader) && leader != bus->myself &&
                  (leader == NULL || leader->in_link == NULL);
    log_step(bus, (struct raft_input){.type = is_cut ? RAFT_INPUT_LINK_DOWN : RAFT_INPUT_TICK,
                                      .node = log->leader});
    uint64_t first_index = raft_stored_view(log->raft)->entries.snapshot.index;
    if (log->view != NULL &&
        (log->applied_index - first_index > COMPACT_ENTRIES || log->applied_bytes > COMPACT_BYTES))
        compact(bus);
    /* The ping reports that this node has no leader, and the answer shows whether the other node
     * has one. */
    if (log->leaderless_ms != 0 && bus->now_ms - log->leaderless_ms > RELAY_ASK_MS &&
        bus->now_ms - agreement->asked_ms > RELAY_ASK_MS && bus->table->count > 1) {
        const struct node *relay = find_relay(bus);
        agreement->asked_ms = bus->now_ms;
        message_ping_if_idle(
            bus, relay != NULL ? relay
                               : bus->table->nodes[1 + rng_below(bus->rng, bus->table->count - 1)]);
    }
}

void log_serve(struct bus *bus, const struct node *node) {
    const struct log_driver *log = &bus->agreement->log;
    const struct wire_log_status *reported = &node->log.reported;
    if (log_is_leader(bus)) {
        log_step(bus, (struct raft_input){.type = RAFT_INPUT_LINK_UP, .node = node->id});
    } else if (is_current(bus) && !node_id_is_zero(&log->leader) &&
               reported->flags & WIRE_LOG_NEEDS_RELAY && node->log.is_member &&
               reported->applied_index < log->applied_index) {
        compact(bus);
        log_step(bus, (struct raft_input){.type = RAFT_INPUT_SHARE, .node = node->id});
    }
}

void log_show_voters(struct bus *bus) {
    const struct raft_voters *voters = &raft_stored_view(bus->agreement->log.raft)->entries.voters;
    uint32_t total_weight = 0;
    for (uint32_t i = 0; i < bus->table->count; i++)
        bus->table->nodes[i]->log.vote_weight = 0;
    for (uint32_t i = 0; i < voters->count; i++) {
        struct node *node = node_find(bus, &voters->ids[i].node);
        if (node != NULL) node->log.vote_weight = voters->weights[i];
        total_weight += voters->weights[i];
    }
    /* Without a leader, the passing of time alone can make a primary stop: see reaches_majority. */
    bus->wants_health_check |=
        bus->log.total_weight != total_weight || bus->agreement->log.leaderless_ms != 0;
    bus->log.voter_count = voters->count;
    bus->log.total_weight = total_weight;
}

/* ---- The end of a log ---- */

void log_send_last_state(struct bus *bus, const struct node *to) {
    const struct buffer *state = &bus->agreement->log.last_state;
    if (state->len > 0) log_send(bus, to, LOG_MESSAGE_LAST_STATE, buffer_view(state));
}

static void drop_log(struct bus *bus, uint64_t ended) {
    struct agreement *agreement = bus->agreement;
    struct log_driver *log = &agreement->log;
    struct wire_log_status *status = &bus->log.status;
    topology_destroy(log->view);
    log->view = NULL;
    log->leader = (struct node_id){0};
    log->applied_index = log->members_index = log->leaderless_ms = 0;
    *status = (struct wire_log_status){
        .file_id = status->file_id, .incarnation = status->incarnation, .ended = ended};
    agreement->founding = (struct founding){.obstacle = ""};
    membership_become_none(bus);
    agreement->led_term = agreement->in_sync.term = 0;
    for (uint32_t i = 0; i < bus->table->count; i++) {
        struct node_log *its = &bus->table->nodes[i]->log;
        *its = (struct node_log){.reported = its->reported,
                                 .reported_ms = its->reported_ms,
                                 .reported_shard = its->reported_shard};
    }
    log_step(bus, (struct raft_input){.type = RAFT_INPUT_END, .generation = ended});
    bus->log.voter_count = bus->log.total_weight = 0;
    log->is_unreadable = bus->log.knows_all_members = false;
    bus->wants_log_run = bus->wants_health_check = true;
    bus->version++;
    effects_add(bus->out, BUS_EFFECT_MOVE_ENDED);
    bus_save_durably(bus);
}

/* An operator who ends the log for one shard has not given up the confirmed writes of the others. */
static void remember_in_sync_state(struct bus *bus) {
    const struct topology_member *me = member_of(bus, &bus->myself->id);
    if (me == NULL || (i_am_primary(bus) && !bus_awaits_successor(bus))) return;
    /* A view without this replica's restart may lack its removal from the set, too. */
    bool is_stale = !i_am_primary(bus) && me->incarnation != bus->log.status.incarnation;
    if (my_shard(bus)->is_confirming || (is_stale && bus->facts.confirms_some))
        data_set_out_of_sync(bus, me->standing != TOPOLOGY_IN_SYNC || is_stale);
}

void log_end(struct bus *bus, uint64_t generation, const char *why) {
    struct log_driver *log = &bus->agreement->log;
    bool was_leader = log_is_leader(bus);
    bus_log(bus, LOG_LEVEL_WARNING,
            "The metadata log has ended: %s. Until there is a new one, failovers are as in Redis.",
            why);
    buffer_clear(&log->last_state);
    if (log->view != NULL) {
        codec_write(&log->last_state, 8, bus->log.status.generation);
        codec_write(&log->last_state, 8, log->applied_index);
        topology_encode(log->view, &log->last_state);
        remember_in_sync_state(bus);
    }
    drop_log(bus, generation);
    for (uint32_t i = 1; i < bus->table->count && was_leader; i++)
        log_send_last_state(bus, bus->table->nodes[i]);
    message_broadcast_pong(bus, false);
}

void log_reset(struct bus *bus) {
    struct log_driver *log = &bus->agreement->log;
    bool had_file = log_is_held(bus) || bus->log.status.ended != 0;
    raft_destroy(log->raft);
    create_raft(bus, NULL);
    log->void_writes = log->running_writes;
    buffer_clear(&log->last_state);
    if (had_file) drop_log(bus, 0);
}
