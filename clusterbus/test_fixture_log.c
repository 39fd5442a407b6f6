/* Peers that speak the metadata log: b is its leader, and b, c and d vote. */
#include "clusterbus/core/core.h"
#include "clusterbus/raft/message.h"
#include "clusterbus/test_fixture.h"
#include "clusterbus/topology/topology.h"
#include "server/base/check.h"

#define NODE_COUNT 5
#define LAST_INDEX 20u

/* The first byte of a WIRE_LOG message. */
enum { RAFT, RELAY, LAST_STATE, HEARTBEAT, LEASE_ASK, LEASE_GRANT, KIND_COUNT };

static const struct raft_log_id log_id = {.generation = 1, .nonce = 77};

/* A peer's file id and its incarnation are its letter. */
static uint64_t incarnation_of(const struct fixture *fixture, char letter) {
    return letter == 'a' ? bus_incarnation(fixture->bus) | !bus_has_log(fixture->bus)
                         : (uint64_t)letter;
}

static struct topology_entry entry_of(const struct fixture *fixture, enum topology_entry_kind kind,
                                      char node, char other) {
    return (struct topology_entry){.kind = kind,
                                   .node = fixture_id(node),
                                   .incarnation = incarnation_of(fixture, node),
                                   .other = fixture_id(other),
                                   .flag = true};
}

static void apply(struct topology *state, uint64_t *index, struct topology_entry entry) {
    entry.seen_index = (*index)++;
    enum topology_verdict verdict = topology_apply(state, *index, &entry);
    ASSERT(verdict == TOPOLOGY_VALID);
}

/* The cluster of fixture_three_primaries. The shard of a and d confirms, with both in its set. */
static struct topology *state_of(const struct fixture *fixture, bool is_in_force) {
    static const char shards[] = "abcab";
    struct slot_set slots[3] = {0};
    struct topology_founder nodes[NODE_COUNT];
    for (uint32_t slot = 0; slot < BUS_SLOT_COUNT; slot++)
        slot_set_add(&slots[(slot > 5460) + (slot > 10922)], slot);
    for (int i = 0; i < NODE_COUNT; i++)
        nodes[i] = (struct topology_founder){fixture_id((char)('a' + i)), fixture_id(shards[i]),
                                             i < 3, (uint64_t)i % 3 + 1, &slots[i % 3]};
    struct topology *state;
    enum status status = topology_create(nodes, NODE_COUNT, 3, &state);
    ASSERT(status == STATUS_OK);
    if (!is_in_force) return state;
    uint64_t index = 1;
    for (int i = 0; i < NODE_COUNT; i++)
        apply(state, &index, entry_of(fixture, TOPOLOGY_READY, (char)('a' + i), 'a'));
    apply(state, &index, entry_of(fixture, TOPOLOGY_ADD_IN_SYNC, 'a', 'd'));
    apply(state, &index, entry_of(fixture, TOPOLOGY_SET_CONFIRMING, 'a', 'a'));
    if (fixture->log_primary == 'd')
        apply(state, &index, entry_of(fixture, TOPOLOGY_ELECT, 'd', 'a'));
    return state;
}

/* Of the state in force. */
static uint64_t my_term(const struct fixture *fixture) {
    struct bus_member_view view = {0};
    struct node_id me = fixture_id('a');
    return bus_member_view(fixture->bus, &me, &view) ? view.term : 0;
}

static void put_state(const struct fixture *fixture, bool is_in_force, struct buffer *out) {
    struct topology *state = state_of(fixture, is_in_force);
    topology_encode(state, out);
    topology_destroy(state);
}

static struct raft_message raft_message_of(char sender, enum raft_message_type type,
                                           uint64_t index) {
    struct raft_message message = {.type = type,
                                   .log = log_id,
                                   .from_file_id = (uint64_t)sender,
                                   .term = 1,
                                   .index = index,
                                   .index_term = 1,
                                   .commit_index = index,
                                   .snapshot = {.index = index, .term = 1, .voters.count = 3}};
    for (int i = 0; i < 3; i++)
        message.snapshot.voters.ids[i] =
            (struct raft_id){fixture_id((char)('b' + i)), (uint64_t)('b' + i)};
    memset(message.snapshot.voters.weights, RAFT_WEIGHT_PLAIN, 3);
    return message;
}

void fixture_log_message(struct fixture *fixture, char sender, struct bytes body) {
    uint8_t packet[FIXTURE_LOG_MESSAGE_MAX];
    ASSERT(WIRE_LIGHT_HEADER_SIZE + body.len <= sizeof(packet));
    struct wire_message wire = {.header = {.type = WIRE_LOG, .is_light = true}, .log = body};
    struct bus_node_view view;
    ASSERT(fixture_view(fixture, sender, &view));
    fixture_packet(fixture, view.in_link, packet, fixture_encode(&wire, packet));
}

static void receive_raft(struct fixture *fixture, const struct raft_message *message) {
    struct buffer body = {0};
    buffer_append_u8(&body, RAFT);
    raft_message_encode(message, &body);
    fixture_log_message(fixture, 'b', buffer_view(&body));
    buffer_deinit(&body);
}

static void receive_from_leader(struct fixture *fixture, enum raft_message_type type,
                                uint64_t index) {
    struct raft_message message = raft_message_of('b', type, index);
    struct buffer state = {0};
    put_state(fixture, index > 1, &state);
    message.snapshot.state = buffer_view(&state);
    receive_raft(fixture, &message);
    buffer_deinit(&state);
}

static void commit_encoded(struct fixture *fixture, struct bytes entries, size_t count) {
    struct bus_log_view log;
    bus_log_view(fixture->bus, &log);
    struct raft_message message = raft_message_of('b', RAFT_MESSAGE_APPEND, log.applied_index);
    message.commit_index += count;
    message.data = entries;
    receive_raft(fixture, &message);
}

void fixture_commit_entry(struct fixture *fixture, const struct topology_entry *entry) {
    struct buffer command = {0};
    struct buffer entries = {0};
    topology_entry_encode(entry, &command);
    raft_entry_encode(&(struct raft_entry){1, RAFT_ENTRY_COMMAND, buffer_view(&command)}, &entries);
    commit_encoded(fixture, buffer_view(&entries), 1);
    buffer_deinit(&entries);
    buffer_deinit(&command);
}

bool fixture_proposed(const struct fixture *fixture, enum topology_entry_kind kind,
                      struct topology_entry *out) {
    for (size_t i = 0; i < fixture->effects.count; i++) {
        const struct bus_effect *effect = &fixture->effects.list[i];
        struct wire_message wire;
        struct raft_message raft;
        if (effect->type != BUS_EFFECT_SEND ||
            wire_decode(bytes_of(effect->packet->data, effect->packet->len), &wire) != STATUS_OK ||
            wire.header.type != WIRE_LOG)
            continue;
        struct bytes body = bytes_from(wire.log, 1);
        if (wire.log.data[0] == RAFT && raft_message_decode(body, &raft) == STATUS_OK &&
            raft.type == RAFT_MESSAGE_PROPOSE)
            body = raft.data;
        else if (wire.log.data[0] != RELAY)
            continue;
        if (topology_entry_decode(body, out) == STATUS_OK && out->kind == kind) return true;
    }
    return false;
}

bool fixture_wait_for_proposal(struct fixture *fixture, enum topology_entry_kind kind,
                               uint64_t limit_ms, struct topology_entry *out) {
    for (uint64_t ms = 0; ms < limit_ms; ms += BUS_TICK_MS) {
        fixture_tick(fixture);
        if (fixture_proposed(fixture, kind, out)) return true;
    }
    return false;
}

void fixture_commit_all(struct fixture *fixture, const struct fixture_entry *list, size_t count) {
    struct bus_log_view log;
    struct buffer command = {0};
    struct buffer entries = {0};
    bus_log_view(fixture->bus, &log);
    for (size_t i = 0; i < count; i++) {
        struct topology_entry entry = entry_of(fixture, list[i].kind, list[i].node, list[i].other);
        entry.seen_index = log.applied_index + i;
        entry.flag = list[i].flag;
        entry.incarnation += entry.kind == TOPOLOGY_RESTART && list[i].node != 'a';
        buffer_clear(&command);
        topology_entry_encode(&entry, &command);
        if (list[i].other == '?') buffer_append_u8(&command, 0);
        raft_entry_encode(&(struct raft_entry){1, RAFT_ENTRY_COMMAND, buffer_view(&command)},
                          &entries);
    }
    commit_encoded(fixture, buffer_view(&entries), count);
    buffer_deinit(&entries);
    buffer_deinit(&command);
}

void fixture_commit(struct fixture *fixture, enum topology_entry_kind kind, char node, char other,
                    bool flag) {
    fixture_commit_all(fixture, &(struct fixture_entry){kind, node, other, flag}, 1);
}

struct wire_log_status fixture_log_status(char sender) {
    return (struct wire_log_status){.flags = WIRE_LOG_HAS_LEADER,
                                    .file_id = (uint64_t)sender,
                                    .incarnation = (uint64_t)sender,
                                    .generation = log_id.generation,
                                    .nonce = log_id.nonce,
                                    .applied_index = LAST_INDEX};
}

void fixture_receive_status(struct fixture *fixture, char sender, struct wire_log_status status) {
    uint8_t extension[WIRE_EXTENSION_SIZE(WIRE_LOG_STATUS_LEN)];
    struct wire_header header;
    fixture_header(fixture, sender, WIRE_PING, &header);
    header.extension_count = 1;
    wire_put_log_status(extension, &status);
    fixture_receive(fixture, BUS_LINK_NONE, &header, bytes_of(extension, sizeof(extension)));
}

void fixture_grant_lease(struct fixture *fixture, char sender, uint64_t asked_mono_ms) {
    struct buffer body = {0};
    buffer_append_u8(&body, LEASE_GRANT);
    codec_write(&body, 8, my_term(fixture));
    codec_write(&body, 8, asked_mono_ms + BUS_TIME_BASE);
    codec_write(&body, 8, BUS_LEASE_MS);
    codec_write(&body, 8, incarnation_of(fixture, sender));
    fixture_log_message(fixture, sender, buffer_view(&body));
    buffer_deinit(&body);
}

void fixture_start_before_log(struct fixture *fixture, char primary) {
    fixture_start_fresh(fixture, fixture_three_primaries);
    fixture->log_primary = primary;
    for (int i = 1; i < NODE_COUNT; i++) {
        uint8_t extension[WIRE_EXTENSION_SIZE(WIRE_LOG_STATUS_LEN)];
        struct wire_log_status status = fixture_log_status((char)('a' + i));
        struct wire_header header;
        fixture_header(fixture, (char)('a' + i), WIRE_PING, &header);
        header.extension_count = 1;
        wire_put_log_status(extension, &status);
        fixture_receive(fixture, fixture_accept(fixture), &header,
                        bytes_of(extension, sizeof(extension)));
    }
}

void fixture_receive_first_snapshot(struct fixture *fixture) {
    receive_from_leader(fixture, RAFT_MESSAGE_SNAPSHOT, 1);
}

void fixture_start_with_log(struct fixture *fixture, char primary) {
    fixture_start_before_log(fixture, primary);
    /* Only a node with a log reveals its incarnation, which the state in force has to name. */
    fixture_receive_first_snapshot(fixture);
    receive_from_leader(fixture, RAFT_MESSAGE_SNAPSHOT, LAST_INDEX);
    receive_from_leader(fixture, RAFT_MESSAGE_APPEND, LAST_INDEX);
    ASSERT(my_term(fixture) != 0 && fixture_owner(fixture, 0) == primary);
}

/* ---- Random messages ---- */

static char any_node(struct rng *rng) {
    return (char)('a' + rng_below(rng, NODE_COUNT + 1));
}

static void put_any_entry(const struct fixture *fixture, struct rng *rng, struct buffer *out) {
    enum topology_entry_kind kind = (unsigned)rng_below(rng, TOPOLOGY_ENTRY_KIND_COUNT);
    char node = any_node(rng);
    struct topology_entry entry = entry_of(fixture, kind, node, any_node(rng));
    entry.seen_index = LAST_INDEX;
    entry.flag = rng_below(rng, 2) == 0;
    entry.incarnation += kind == TOPOLOGY_RESTART;
    slot_set_add(&entry.slots, (uint32_t)rng_below(rng, BUS_SLOT_COUNT));
    topology_entry_encode(&entry, out);
}

static void put_any_raft_message(const struct fixture *fixture, char sender, struct rng *rng,
                                 struct buffer *out) {
    /* Half of them bring an entry that is committed. */
    unsigned type = (unsigned)rng_below(rng, UINT64_C(2) * (RAFT_MESSAGE_PROPOSE + 1));
    if (type > RAFT_MESSAGE_PROPOSE) type = RAFT_MESSAGE_APPEND;
    struct raft_message message = raft_message_of(sender, type, LAST_INDEX);
    struct buffer state = {0};
    struct buffer command = {0};
    struct buffer entries = {0};
    put_state(fixture, true, &state);
    put_any_entry(fixture, rng, &command);
    raft_entry_encode(&(struct raft_entry){1, RAFT_ENTRY_COMMAND, buffer_view(&command)}, &entries);
    message.term += rng_below(rng, 2);
    message.commit_index++;
    message.snapshot.index++;
    message.snapshot.state = buffer_view(&state);
    message.data = buffer_view(type == RAFT_MESSAGE_APPEND ? &entries : &command);
    raft_message_encode(&message, out);
    buffer_deinit(&entries);
    buffer_deinit(&command);
    buffer_deinit(&state);
}

void fixture_any_log_message(const struct fixture *fixture, char sender, struct rng *rng,
                             struct buffer *out) {
    uint64_t kind = rng_below(rng, 2) == 0 ? RAFT : rng_below(rng, KIND_COUNT);
    buffer_append_u8(out, (uint8_t)kind);
    if (kind == RAFT) put_any_raft_message(fixture, sender, rng, out);
    if (kind == RELAY) put_any_entry(fixture, rng, out);
    if (kind == LAST_STATE) {
        codec_write(out, 8, log_id.generation);
        codec_write(out, 8, LAST_INDEX + rng_below(rng, 2));
        put_state(fixture, true, out);
    }
    if (kind == LEASE_ASK || kind == LEASE_GRANT) {
        codec_write(out, 8, my_term(fixture));
        codec_write(out, 8, fixture->now.mono_ms);
        codec_write(out, 8, BUS_LEASE_MS);
    }
    if (kind == LEASE_GRANT) codec_write(out, 8, (uint64_t)sender);
}
