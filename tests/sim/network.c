/* The connections of the bus, and what the network does to them. */
#include <string.h>

#include "clusterbus/wire/wire.h"
#include "server/base/check.h"
#include "server/base/mem.h"
#include "tests/sim/sim_internal.h"

#define CONNECT_TIMEOUT_MS 1000u
#define SYN_RETRANSMIT_FACTOR 5u /* A lost SYN is first repeated after a second. */

uint16_t sim_type_of(struct bytes packet) {
    bool is_light;
    uint16_t type = wire_peek_type(packet, &is_light);
    return wire_is_packed(packet) ? (uint16_t)(type - WIRE_PACKED_PING) : type;
}

uint64_t sim_delay_ms(struct sim *sim) {
    return 1 + sim_draw(sim, sim->delay_max_ms);
}

bool sim_passes(const struct sim *sim, uint32_t from, uint32_t to) {
    return sim->machines[from].island == sim->machines[to].island && !sim->is_cut[from][to] &&
           !sim_suffers(sim, from, SIM_FLAPPING) && !sim_suffers(sim, to, SIM_FLAPPING);
}

bool sim_reaches(const struct sim *sim, uint32_t a, uint32_t b) {
    return sim_passes(sim, a, b) && sim_passes(sim, b, a) && !sim->machines[a].is_off &&
           !sim->machines[b].is_off;
}

void sim_join(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        sim->machines[i].island = 0;
        memset(sim->is_cut[i], 0, sizeof(sim->is_cut[i]));
    }
    sim->partition_until_ms = 0;
}

static bool is_rejected(const struct sim *sim, uint32_t from, uint32_t to) {
    return sim->partitions_reject && !sim_passes(sim, from, to);
}

/* ---- Closing ---- */

static void notify_closed(struct sim *sim, uint32_t index, uint32_t end) {
    const struct conn *conn = &sim->conns[index];
    if (!conn->is_open[end]) return;
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + sim_delay_ms(sim),
                                      .type = EVENT_CLOSED,
                                      .node = conn->ends[end],
                                      .life = conn->lives[end],
                                      .index = index * 2 + end});
}

/* An unreachable peer notices the closed connection when it next sends. */
static void close_end(struct sim *sim, uint32_t index, uint32_t end) {
    struct conn *conn = &sim->conns[index];
    if (!conn->is_open[end]) return;
    conn->is_open[end] = false;
    if (conn->is_open[1 - end] && sim_reaches(sim, conn->ends[0], conn->ends[1]))
        notify_closed(sim, index, 1 - end);
}

static uint32_t conn_of_link(const struct machine *machine, uint64_t link) {
    return link >= BUS_LINK_OUTBOUND ? machine->out_conns[link - BUS_LINK_OUTBOUND]
                                     : (uint32_t)(link - 1);
}

static uint32_t end_of_link(uint64_t link) {
    return link >= BUS_LINK_OUTBOUND ? 0 : 1;
}

static void close_link(struct sim *sim, uint32_t node, uint64_t link) {
    close_end(sim, conn_of_link(&sim->machines[node], link), end_of_link(link));
}

void sim_close_links(struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < sim->conn_count; i++)
        for (uint32_t end = 0; end < 2; end++)
            if (sim->conns[i].ends[end] == node) close_end(sim, i, end);
}

void sim_reset_links(struct sim *sim, uint32_t node) {
    sim->disturbed_ms = sim->now_ms;
    for (uint32_t i = 0; i < sim->conn_count; i++) {
        const struct conn *conn = &sim->conns[i];
        if (conn->ends[0] != node && conn->ends[1] != node) continue;
        if (!conn->is_open[1] || sim_happens(sim, 500)) continue;
        notify_closed(sim, i, 0);
        notify_closed(sim, i, 1);
    }
}

/* ---- Effects ---- */

static void send_packet(struct sim *sim, uint32_t node, const struct outgoing *effect) {
    sim_check_packet(sim, node, effect->packet);
    uint32_t index = conn_of_link(&sim->machines[node], effect->link);
    struct conn *conn = &sim->conns[index];
    uint32_t end = end_of_link(effect->link);
    uint32_t peer = conn->ends[1 - end];
    if (!conn->is_open[end] || peer == NOBODY) return;
    uint16_t type = sim_type_of(bytes_of(effect->packet->data, effect->packet->len));
    if (type == WIRE_PING || type == WIRE_MEET) sim_note_question(sim, node, peer);
    sim->counts.packets++;
    sim->counts.bytes += effect->packet->len;
    if (is_rejected(sim, node, peer) || (!conn->is_open[1 - end] && sim_reaches(sim, node, peer))) {
        if (conn->lives[1] != 0) notify_closed(sim, index, end);
        if (is_rejected(sim, peer, node)) notify_closed(sim, index, 1 - end);
        return;
    }
    if (!conn->is_open[1 - end]) return;
    if (sim->observe != NULL && type < BUS_MESSAGE_TYPE_COUNT)
        sim->observe(sim->observer, node, peer, type);
    conn->is_blocked[end] |= sim_blocks(sim, node, peer, effect->packet->len) ||
                             sim_suffers(sim, conn->ends[1], SIM_BLOCKS_BUS_PORT);
    if (conn->is_blocked[end] || sim_happens(sim, sim->loss_permille)) return;
    uint32_t copies = sim_happens(sim, sim->duplicate_permille) ? 2 : 1;
    for (uint32_t i = 0; i < copies; i++) {
        uint64_t at_ms = sim->now_ms + sim_delay_ms(sim);
        at_ms += sim_retransmit_ms(sim, node, peer, effect->packet->len);
        at_ms += sim_queue_ms(sim, node, peer, effect->packet->len);
        if (!sim_happens(sim, sim->reorder_permille)) {
            if (at_ms < conn->busy_until_ms[end]) at_ms = conn->busy_until_ms[end];
            conn->busy_until_ms[end] = at_ms;
        }
        sim_add_event(sim, (struct event){.at_ms = at_ms,
                                          .type = EVENT_DELIVER,
                                          .node = peer,
                                          .life = conn->lives[1 - end],
                                          .index = index * 2 + 1 - end,
                                          .packet = bus_packet_ref(effect->packet)});
    }
}

/* Whether a SYN gets an answer of any kind. */
static bool is_answered(const struct sim *sim, uint32_t node, uint32_t peer) {
    return peer != NOBODY && !sim_suffers(sim, peer, SIM_BLOCKS_BUS_PORT) &&
           (sim_reaches(sim, node, peer) || is_rejected(sim, node, peer));
}

static void dial(struct sim *sim, uint32_t node, const struct outgoing *effect) {
    struct machine *machine = &sim->machines[node];
    uint32_t place = effect->port - (FIRST_PORT + BUS_PORT_OFFSET);
    ASSERT(place < PLACES);
    uint32_t peer = sim->places[place];
    if (sim->conn_count == sim->conn_cap) {
        sim->conn_cap = sim->conn_cap == 0 ? 64 : sim->conn_cap * 2;
        sim->conns = mem_realloc(sim->conns, sim->conn_cap * sizeof(struct conn));
    }
    if (machine->out_count == machine->out_cap) {
        machine->out_cap = machine->out_cap == 0 ? 64 : machine->out_cap * 2;
        machine->out_conns =
            mem_realloc(machine->out_conns, machine->out_cap * sizeof(*machine->out_conns));
    }
    ASSERT(effect->link == BUS_LINK_OUTBOUND + machine->out_count);
    machine->out_conns[machine->out_count++] = sim->conn_count;
    sim->conns[sim->conn_count] = (struct conn){.ends = {node, peer},
                                                .lives = {machine->life, 0},
                                                .links = {effect->link, sim->conn_count + 1},
                                                .is_open = {true, false}};
    sim_note_question(sim, node, peer);
    uint64_t after_ms = CONNECT_TIMEOUT_MS;
    if (is_answered(sim, node, peer)) {
        after_ms = sim_delay_ms(sim) * 2;
        after_ms += sim_queue_ms(sim, node, peer, 1) + sim_queue_ms(sim, peer, node, 1);
        after_ms += sim_retransmit_ms(sim, node, peer, 1) * SYN_RETRANSMIT_FACTOR;
        after_ms += sim_retransmit_ms(sim, peer, node, 1) * SYN_RETRANSMIT_FACTOR;
    }
    sim_plan(sim, node, EVENT_DIALLED, sim->conn_count++, after_ms);
}

void sim_flush_outbox(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct outgoing *effect = outbox_detach(&machine->outbox, machine->disk.durable_state.version,
                                            sim->now_ms, sim->config.node_timeout_ms);
    for (; effect != NULL; effect = outgoing_destroy(effect)) {
        if (effect->type == BUS_EFFECT_SEND) send_packet(sim, node, effect);
        if (effect->type == BUS_EFFECT_CONNECT) dial(sim, node, effect);
        if (effect->type == BUS_EFFECT_CLOSE) close_link(sim, node, effect->link);
    }
}

/* Each name resolves to all nodes. */
void sim_look_up(struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < PLACES; i++)
        if (sim->places[i] != NOBODY) sim_plan(sim, node, EVENT_FOUND, i, sim_delay_ms(sim));
}

/* ---- Events ---- */

static void on_dialled(struct sim *sim, uint32_t index) {
    struct conn *conn = &sim->conns[index];
    uint32_t node = conn->ends[0];
    uint32_t peer = conn->ends[1];
    if (!conn->is_open[0]) return;
    if (!is_answered(sim, node, peer) || sim->machines[peer].bus == NULL ||
        !sim_reaches(sim, node, peer)) {
        conn->is_open[0] = false;
        if (is_answered(sim, node, peer) && sim->options.fast_failover != SIM_FAST_NO)
            sim_allow_loss(sim, peer, "it refuses connections, and cluster-fast-failover applies");
        sim_step(sim, node,
                 &(struct bus_input){.type = BUS_INPUT_LINK_CLOSED,
                                     .link = conn->links[0],
                                     .is_refused = is_answered(sim, node, peer)});
        return;
    }
    conn->lives[1] = sim->machines[peer].life;
    conn->is_open[1] = true;
    sim_plan(sim, peer, EVENT_ACCEPTED, index, 0);
    sim_step(sim, node,
             &(struct bus_input){.type = BUS_INPUT_LINK_CONNECTED,
                                 .link = conn->links[0],
                                 .local_ip = "127.0.0.1"});
}

static void on_accepted(struct sim *sim, uint32_t index) {
    struct conn *conn = &sim->conns[index];
    if (conn->is_accepted || !conn->is_open[1]) return;
    conn->is_accepted = true;
    sim_step(sim, conn->ends[1],
             &(struct bus_input){.type = BUS_INPUT_LINK_ACCEPTED,
                                 .link = conn->links[1],
                                 .peer_ip = "127.0.0.1",
                                 .local_ip = "127.0.0.1"});
}

static void on_packet_or_close(struct sim *sim, const struct event *event) {
    uint32_t end = event->index % 2;
    if (end == 1) on_accepted(sim, event->index / 2); /* It may be overdue after a pause. */
    struct conn *conn = &sim->conns[event->index / 2];
    if (!conn->is_open[end]) return;
    struct bus_input input = {.type = BUS_INPUT_LINK_CLOSED, .link = conn->links[end]};
    if (event->type == EVENT_CLOSED) {
        conn->is_open[end] = false;
    } else {
        input.type = BUS_INPUT_PACKET;
        input.packet = bytes_of(event->packet->data, event->packet->len);
        if (!sim_passes(sim, conn->ends[1 - end], conn->ends[end])) {
            uint16_t type = sim_type_of(input.packet);
            if (type == WIRE_PING || type == WIRE_PONG) sim->ping_dropped_ms = sim->now_ms;
            return;
        }
        /* The ping that names the sender is missing. TCP would have delivered it, or broken. */
        if (!conn->has_delivered && sim_type_of(input.packet) == WIRE_LOG) {
            notify_closed(sim, event->index / 2, 0);
            notify_closed(sim, event->index / 2, 1);
        } else {
            sim_note_heard(sim, event->node, conn->ends[1 - end]);
        }
        conn->has_delivered = true;
        if (end == 0 && sim_type_of(input.packet) == WIRE_PONG)
            sim_note_answered(sim, event->node, conn->ends[1]);
    }
    sim_step(sim, event->node, &input);
}

void sim_on_network(struct sim *sim, const struct event *event) {
    switch (event->type) {
    case EVENT_DIALLED:
        on_dialled(sim, event->index);
        break;
    case EVENT_ACCEPTED:
        on_accepted(sim, event->index);
        break;
    case EVENT_FOUND:
        sim_step(
            sim, event->node,
            &(struct bus_input){.type = BUS_INPUT_ADDRESS,
                                .peer_ip = "127.0.0.1",
                                .port = (uint16_t)(FIRST_PORT + BUS_PORT_OFFSET + event->index)});
        break;
    default:
        on_packet_or_close(sim, event);
        break;
    }
}
