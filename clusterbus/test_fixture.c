#include "clusterbus/test_fixture.h"

#include <string.h>

#include "clusterbus/gossip/gossip.h"
#include "server/base/check.h"
#include "server/base/mem.h"

#define A40 "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B40 "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C40 "cccccccccccccccccccccccccccccccccccccccc"
#define D40 "dddddddddddddddddddddddddddddddddddddddd"
#define E40 "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee"

const char *const fixture_three_primaries =
    FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-5460")
        FIXTURE_LINE(B40, "7001", "master - 0 0 2 connected 5461-10922")
            FIXTURE_LINE(C40, "7002", "master - 0 0 3 connected 10923-16383")
                FIXTURE_LINE(D40, "7003", "slave " A40 " 0 0 1 connected")
                    FIXTURE_LINE(E40, "7004",
                                 "slave " B40
                                 " 0 0 2 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";

const char *const fixture_two_primaries =
    FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-8191") FIXTURE_LINE(
        B40, "7001", "master - 0 0 2 connected 8192-16383") "vars currentEpoch 2 lastVoteEpoch 0\n";

const char *const fixture_replica =
    FIXTURE_LINE(A40, "7000", "myself,slave " B40 " 0 0 1 connected")
        FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-5460")
            FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 5461-10922") FIXTURE_LINE(
                D40, "7003",
                "master - 0 0 3 connected 10923-16383") "vars currentEpoch 3 lastVoteEpoch 0\n";

static const char letters[] = "abcdefgh";

struct node_id fixture_id(char letter) {
    struct node_id id;
    memset(id.text, letter, NODE_ID_LENGTH);
    return id;
}

static uint64_t count_slot_keys(void *context, uint16_t slot) {
    const struct fixture *fixture = context;
    return slot >= fixture->first_slot_with_keys ? fixture->key_count : 0;
}

static uint64_t count_keys(void *context) {
    return ((const struct fixture *)context)->key_count;
}

static enum bus_result step(struct fixture *fixture, const struct bus_input *input) {
    bus_set_facts(fixture->bus, &fixture->facts);
    enum bus_result result =
        bus_step(fixture->bus, input, fixture->now, &fixture->rng, &fixture->effects);
    const struct bus_effect *follow = fixture_effect(fixture, BUS_EFFECT_BECOME_REPLICA);
    if (follow != NULL && !fixture->is_slow_to_follow)
        fixture->facts.follow_number = follow->follow_number;
    return result;
}

static void answer_dials(struct fixture *fixture) {
    uint64_t links[64];
    unsigned count = 0;
    for (size_t i = 0; i < fixture->effects.count; i++)
        if (fixture->effects.list[i].type == BUS_EFFECT_CONNECT)
            links[count++] = fixture->effects.list[i].link;
    for (unsigned i = 0; i < count; i++)
        step(fixture, &(struct bus_input){.type = BUS_INPUT_LINK_CONNECTED,
                                          .link = links[i],
                                          .local_ip = "127.0.0.1"});
}

void fixture_start_silent(struct fixture *fixture, const char *nodes_conf) {
    memset(fixture, 0, sizeof(*fixture));
    rng_seed(&fixture->rng, 7);
    bus_effects_init(&fixture->effects);
    bus_config_init(&fixture->config);
    fixture->config.node_timeout_ms = FIXTURE_NT;
    fixture->config.tcp_port = 7000;
    fixture->config.bus_port = 17000;
    fixture->now = (struct bus_now){.mono_ms = 5000, .wall_ms = 1700000000000};
    fixture->next_inbound = 1;
    struct bus_options options = {
        .config = fixture->config,
        .host = {fixture, count_slot_keys, count_keys},
        .nodes_conf = bytes_of_text(nodes_conf),
        .checks_invariants = true,
    };
    enum status status =
        bus_create(&options, fixture->now, &fixture->rng, &fixture->effects, &fixture->bus);
    ASSERT(status == STATUS_OK);
    step(fixture, &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED});
}

void fixture_start_fresh(struct fixture *fixture, const char *nodes_conf) {
    fixture_start_silent(fixture, nodes_conf);
    fixture_live(fixture, 2 * BUS_TICK_MS, "");
}

void fixture_start(struct fixture *fixture, const char *nodes_conf) {
    fixture_start_fresh(fixture, nodes_conf);
    fixture_live(fixture, 4000, "");
}

void fixture_start_fast(struct fixture *fixture, const char *nodes_conf) {
    fixture_start_fresh(fixture, nodes_conf);
    fixture->config.fast_failover = true;
    step(fixture, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &fixture->config});
    fixture_live(fixture, 4000, "");
}

void fixture_end(struct fixture *fixture) {
    bus_destroy(fixture->bus);
    bus_effects_deinit(&fixture->effects);
}

void fixture_input(struct fixture *fixture, struct bus_input input) {
    step(fixture, &input);
}

enum bus_result fixture_command(struct fixture *fixture, struct bus_command command) {
    return step(fixture, &(struct bus_input){.type = BUS_INPUT_COMMAND, .command = command});
}

void fixture_load(struct fixture *fixture, enum bus_loaded loaded) {
    step(fixture, &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED, .loaded = loaded});
}

void fixture_load_log(struct fixture *fixture, struct bus_position logged) {
    step(fixture, &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED,
                                      .loaded = BUS_LOADED_LOG,
                                      .position = logged});
}

void fixture_tick(struct fixture *fixture) {
    fixture->now.mono_ms += BUS_TICK_MS;
    fixture->now.wall_ms += BUS_TICK_MS;
    step(fixture, &(struct bus_input){.type = BUS_INPUT_TICK});
}

void fixture_advance(struct fixture *fixture, uint64_t ms) {
    for (; ms >= BUS_TICK_MS; ms -= BUS_TICK_MS) {
        fixture_tick(fixture);
        answer_dials(fixture);
    }
}

uint64_t fixture_accept(struct fixture *fixture) {
    uint64_t link = fixture->next_inbound++;
    step(fixture, &(struct bus_input){.type = BUS_INPUT_LINK_ACCEPTED,
                                      .link = link,
                                      .peer_ip = "127.0.0.1",
                                      .local_ip = "127.0.0.9"});
    return link;
}

static void close_link(struct fixture *fixture, uint64_t link, bool is_refused) {
    step(fixture, &(struct bus_input){
                      .type = BUS_INPUT_LINK_CLOSED, .link = link, .is_refused = is_refused});
}

void fixture_cut(struct fixture *fixture, char letter) {
    struct bus_node_view view;
    ASSERT(fixture_view(fixture, letter, &view));
    if (view.in_link != BUS_LINK_NONE) close_link(fixture, view.in_link, false);
    close_link(fixture, view.out_link, false);
}

void fixture_refuse(struct fixture *fixture, char letter) {
    struct bus_node_view view;
    ASSERT(fixture_view(fixture, letter, &view));
    close_link(fixture, view.out_link, true);
}

void fixture_die(struct fixture *fixture, char letter) {
    fixture_cut(fixture, letter);
    fixture_tick(fixture);
    fixture_refuse(fixture, letter);
}

void fixture_packet(struct fixture *fixture, uint64_t link, const uint8_t *packet, size_t len) {
    /* Allocated in the exact size, so that a sanitizer sees a read beyond it. */
    uint8_t *copy = mem_alloc(len);
    memcpy(copy, packet, len);
    step(fixture, &(struct bus_input){
                      .type = BUS_INPUT_PACKET, .link = link, .packet = bytes_of(copy, len)});
    mem_free(copy);
}

void fixture_header(struct fixture *fixture, char sender, uint16_t type, struct wire_header *out) {
    static const uint8_t no_slots[BUS_SLOT_BYTES];
    struct bus_node_view view;
    struct bus_node_view primary;
    *out = (struct wire_header){.type = type, .sender = fixture_id(sender), .slots = no_slots};
    out->message_flags[0] = WIRE_HAS_EXTENSIONS;
    out->flags = BUS_NODE_PRIMARY | BUS_NODE_MYSELF | BUS_NODE_LIGHT_PUBLISH;
    out->port = (uint16_t)(7000 + sender - 'a');
    out->bus_port = (uint16_t)(17000 + sender - 'a');
    out->current_epoch = bus_epochs_view(fixture->bus).current;
    out->state = sender == fixture->down_peer;
    if (fixture->log_primary != 0) {
        struct bus_status status;
        bus_status_view(fixture->bus, &status);
        out->cluster_id = status.cluster_id;
        out->message_flags[1] = WIRE_SPEAKS_LOG;
        out->message_flags[2] = WIRE_HAS_CLUSTER_ID | WIRE_CLUSTER_IS_AGREED;
    }
    if (fixture->peers_speak_lists) {
        out->message_flags[1] |= WIRE_SPEAKS_LISTS;
        out->message_flags[2] |= WIRE_HAS_CLUSTER_ID;
    }
    if (!fixture_view(fixture, sender, &view)) return;
    out->config_epoch = view.config_epoch;
    out->repl_offset = view.repl_offset;
    if (view.slots != NULL) out->slots = view.slots;
    if (!view.has_primary) return;
    out->flags = BUS_NODE_REPLICA | BUS_NODE_MYSELF | BUS_NODE_LIGHT_PUBLISH;
    out->replica_of = view.primary_id;
    if (bus_node_find(fixture->bus, bytes_of(view.primary_id.text, NODE_ID_LENGTH), &primary) &&
        primary.slots != NULL)
        out->slots = primary.slots;
}

void fixture_receive(struct fixture *fixture, uint64_t link, const struct wire_header *header,
                     struct bytes payload) {
    size_t len = WIRE_HEADER_SIZE + payload.len;
    uint8_t *packet = mem_alloc(len);
    uint8_t *end = wire_put_header(packet, header);
    if (payload.len > 0) memcpy(end, payload.data, payload.len);
    wire_finish(packet, packet + len);
    if (link == BUS_LINK_NONE) {
        struct bus_node_view view;
        ASSERT(fixture_view(fixture, header->sender.text[0], &view));
        link = view.out_link;
    }
    /* A peer that is Dunlin first answers the greeting that had no ids. */
    const struct link *greeted = link_find(fixture->bus, link);
    if (greeted != NULL && greeted->has_withheld_ids && !greeted->has_received &&
        header->message_flags[2] != 0 && header->type <= WIRE_MEET)
        fixture_packet(fixture, link, packet, len);
    fixture_packet(fixture, link, packet, len);
    mem_free(packet);
}

void fixture_pong(struct fixture *fixture, char sender) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(fixture, sender, WIRE_PONG, &header);
    fixture_receive(fixture, BUS_LINK_NONE, &header, none);
}

void fixture_pong_with_offset(struct fixture *fixture, char sender, uint64_t repl_offset) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(fixture, sender, WIRE_PONG, &header);
    header.repl_offset = repl_offset;
    fixture_receive(fixture, BUS_LINK_NONE, &header, none);
}

void fixture_live(struct fixture *fixture, uint64_t ms, const char *silent) {
    for (; ms >= BUS_TICK_MS; ms -= BUS_TICK_MS) {
        for (const char *letter = letters + 1; *letter != '\0'; letter++) {
            struct bus_node_view view;
            if (strchr(silent, *letter) != NULL || !fixture_view(fixture, *letter, &view)) continue;
            if (view.out_link != BUS_LINK_NONE) fixture_pong(fixture, *letter);
        }
        fixture_tick(fixture);
        if (fixture_effect(fixture, BUS_EFFECT_CONNECT) != NULL) answer_dials(fixture);
    }
}

void fixture_receive_fail(struct fixture *fixture, char sender, char about) {
    struct wire_header header;
    struct node_id id = fixture_id(about);
    fixture_header(fixture, sender, WIRE_FAIL, &header);
    fixture_receive(fixture, BUS_LINK_NONE, &header, bytes_of(id.text, NODE_ID_LENGTH));
}

void fixture_link_primary(struct fixture *fixture) {
    fixture->facts.replicates = true;
    fixture->facts.stream_number += fixture->facts.primary_link != BUS_PRIMARY_LINKED;
    fixture->facts.primary_link = BUS_PRIMARY_LINKED;
    fixture->facts.has_received_stream = true;
    fixture->facts.stream_received_mono_ms = fixture->now.mono_ms;
}

void fixture_receive_pause(struct fixture *fixture, struct wire_header header) {
    header.message_flags[0] |= WIRE_PAUSED;
    fixture_receive(fixture, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
    header.type = WIRE_PONG;
    fixture_receive(fixture, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
}

uint64_t fixture_wait_for_request(struct fixture *fixture, uint64_t limit_ms) {
    for (uint64_t ms = 0; ms <= limit_ms; ms += BUS_TICK_MS) {
        /* An election that is due begins in any step, not only in a tick. */
        for (const char *voter = "cd"; *voter != '\0'; voter++) {
            fixture_pong(fixture, *voter);
            if (fixture_sent(fixture, '*', WIRE_VOTE_REQUEST, NULL)) return ms;
        }
        fixture_tick(fixture);
        if (fixture_sent(fixture, '*', WIRE_VOTE_REQUEST, NULL)) return ms + BUS_TICK_MS;
    }
    return UINT64_MAX;
}

bool fixture_ask_for_vote(struct fixture *fixture, char sender, uint64_t epoch,
                          uint8_t message_flags) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(fixture, sender, WIRE_VOTE_REQUEST, &header);
    header.current_epoch = epoch;
    header.message_flags[0] = message_flags;
    fixture_receive(fixture, BUS_LINK_NONE, &header, none);
    return fixture_sent(fixture, sender, WIRE_VOTE, NULL);
}

void fixture_vote(struct fixture *fixture, char sender, uint64_t epoch) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(fixture, sender, WIRE_VOTE, &header);
    header.current_epoch = epoch;
    fixture_receive(fixture, BUS_LINK_NONE, &header, none);
}

const struct bus_effect *fixture_effect(const struct fixture *fixture, enum bus_effect_type type) {
    for (size_t i = 0; i < fixture->effects.count; i++)
        if (fixture->effects.list[i].type == type) return &fixture->effects.list[i];
    return NULL;
}

unsigned fixture_count(const struct fixture *fixture, enum bus_effect_type type) {
    unsigned count = 0;
    for (size_t i = 0; i < fixture->effects.count; i++)
        count += fixture->effects.list[i].type == type;
    return count;
}

bool fixture_sent(const struct fixture *fixture, char to, uint16_t type, struct wire_message *out) {
    struct bus_node_view view = {0};
    if (to != '*' && !fixture_view(fixture, to, &view)) return false;
    for (size_t i = 0; i < fixture->effects.count; i++) {
        const struct bus_effect *effect = &fixture->effects.list[i];
        if (effect->type != BUS_EFFECT_SEND) continue;
        if (to != '*' && effect->link != view.out_link) continue;
        struct wire_message message;
        static uint8_t whole[FIXTURE_LOG_MESSAGE_MAX];
        struct bytes packet = bytes_of(effect->packet->data, effect->packet->len);
        if (wire_is_packed(packet)) packet = bytes_of(whole, wire_unpack(packet, whole));
        ASSERT(wire_decode(packet, &message) == STATUS_OK);
        if (message.header.type != type) continue;
        if (out != NULL) *out = message;
        return true;
    }
    return false;
}

bool fixture_view(const struct fixture *fixture, char letter, struct bus_node_view *out) {
    struct node_id id = fixture_id(letter);
    return bus_node_find(fixture->bus, bytes_of(id.text, NODE_ID_LENGTH), out);
}

char fixture_owner(const struct fixture *fixture, uint16_t slot) {
    struct bus_slot_view view;
    bus_slot_view(fixture->bus, slot, &view);
    return view.has_owner ? view.owner.text[0] : '-';
}

size_t fixture_encode(const struct wire_message *message, uint8_t *out) {
    uint8_t *end = wire_put_header(out, &message->header);
    struct bytes cursor = message->extensions;
    struct wire_extension extension;
    struct wire_gossip entry;
    switch (message->header.type) {
    case WIRE_PING:
    case WIRE_PONG:
    case WIRE_MEET:
        for (uint16_t i = 0; i < message->header.gossip_count; i++) {
            wire_gossip_at(message, i, &entry);
            end = wire_put_gossip(end, &entry);
        }
        while (wire_extension_next(&cursor, &extension))
            end = wire_put_extension(end, extension.type, extension.data);
        break;
    case WIRE_FAIL:
        end = wire_put_fail(end, &message->failed);
        break;
    case WIRE_PUBLISH:
    case WIRE_PUBLISH_SHARD:
        end = wire_put_publish(end, message->publish.channel, message->publish.message);
        break;
    case WIRE_UPDATE:
        end = wire_put_update(end, message->update.config_epoch, &message->update.node,
                              message->update.slots);
        break;
    case WIRE_MODULE:
        end =
            wire_put_module(end, message->module.id, message->module.type, message->module.payload);
        break;
    case WIRE_LOG:
        if (message->log.len > 0) memcpy(end, message->log.data, message->log.len);
        end += message->log.len;
        break;
    default:
        break;
    }
    wire_finish(out, end);
    return (size_t)(end - out);
}
