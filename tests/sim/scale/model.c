#include "tests/sim/scale/model.h"

#include <string.h>

#include "clusterbus/bus.h"
#include "clusterbus/core/core.h"
#include "server/base/check.h"
#include "server/base/mem.h"

/* Costs in nanoseconds. docs/internals/testing.md says where they come from. */
enum {
    MS = 1000000,
    PACKET_NS = 20000, /* To send one, and again to receive it, */
    BYTE_NS = 4,       /* and for each of its bytes. */
    DIAL_NS = 40000,
    TICK_NS_PER_NODE = 300,
    CHANGE_NS_PER_NODE = 300, /* A step that changes the topology. */
    WRITE_NS_PER_NODE = 1000, /* Formats nodes.conf. */
    WIRE_NS_PER_BYTE = 8,     /* 1 Gbit/s, in each direction. */
    LATENCY_NS = MS,
    FSYNC_NS = 2 * MS,
    SYNC_PACE_NS = 10 * MS,
    FIRST_PORT = 1000,
    FIRST_BUS_PORT = 11000,
};

struct arrival {
    uint64_t at_ns, order;
    enum bus_input_type type;
    bool is_refused;
    uint64_t link;
    struct bus_packet *packet;
};

struct host {
    struct bus *bus; /* NULL: it has died. */
    struct node_id id;
    struct bus_facts facts;
    struct arrival *heap;
    uint32_t heap_len, heap_cap;
    uint32_t *dialled; /* The peer of each outbound link. */
    uint32_t dial_count, dial_cap;
    uint64_t tick_ms;
    uint64_t core_ns, sending_ns, receiving_ns; /* Each is busy until then. */
    uint64_t write_ns, durable_ns; /* When the last write of nodes.conf begins and ends. */
};

struct model {
    struct host *hosts;
    uint32_t count;
    bool has_log;
    uint32_t straggler; /* Where model_is_served stopped last. */
    uint64_t now_ms, last_order;
    struct rng rng;
    struct bus_effects effects;
    struct model_counts counts;
};

static uint64_t later(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

/* ---- A host's queue ---- */

static bool is_before(const struct arrival *a, const struct arrival *b) {
    return a->at_ns != b->at_ns ? a->at_ns < b->at_ns : a->order < b->order;
}

static void post(struct model *model, struct host *host, struct arrival arrival) {
    if (host->bus == NULL) return;
    if (host->heap_len == host->heap_cap) {
        host->heap_cap = host->heap_cap * 2 + 16;
        host->heap = mem_realloc(host->heap, host->heap_cap * sizeof(arrival));
    }
    if (arrival.packet != NULL) bus_packet_ref(arrival.packet);
    arrival.order = ++model->last_order;
    uint32_t i = host->heap_len++;
    for (; i > 0 && is_before(&arrival, &host->heap[(i - 1) / 2]); i = (i - 1) / 2)
        host->heap[i] = host->heap[(i - 1) / 2];
    host->heap[i] = arrival;
}

static struct arrival take(struct host *host) {
    struct arrival *heap = host->heap;
    struct arrival first = heap[0];
    uint32_t len = --host->heap_len;
    uint32_t i = 0;
    for (uint32_t child = 1; child < len; i = child, child = child * 2 + 1) {
        child += child + 1 < len && is_before(&heap[child + 1], &heap[child]);
        if (!is_before(&heap[child], &heap[len])) break;
        heap[i] = heap[child];
    }
    heap[i] = heap[len];
    return first;
}

/* ---- Effects ---- */

/* Sends an input to the other end of a link. An inbound link's number holds its dialler, and that
 * host's number for it. */
static void transmit(struct model *model, struct host *host, struct arrival arrival) {
    uint64_t len = arrival.packet != NULL ? arrival.packet->len : 0;
    uint32_t number = (uint32_t)arrival.link;
    bool is_outbound = arrival.link >= BUS_LINK_OUTBOUND;
    uint64_t peer = is_outbound ? host->dialled[number] : (arrival.link >> 32) - 1;
    host->core_ns += PACKET_NS + len * BYTE_NS;
    host->sending_ns =
        later(host->sending_ns, later(host->core_ns, host->durable_ns)) + len * WIRE_NS_PER_BYTE;
    arrival.at_ns = host->sending_ns + LATENCY_NS;
    arrival.link =
        number | (is_outbound ? (uint64_t)(host - model->hosts + 1) << 32 : BUS_LINK_OUTBOUND);
    post(model, &model->hosts[peer], arrival);
}

/* A packet is allocated before its slots are packed, and millions can be on their way. */
static void send_packet(struct model *model, struct host *host, const struct bus_effect *effect) {
    struct bus_packet *packet = effect->packet;
    if (packet->len < BUS_SLOT_BYTES) {
        packet = packet_create(packet->len);
        memcpy(packet->data, effect->packet->data, packet->len);
    }
    model->counts.packets++;
    model->counts.bytes += packet->len;
    transmit(model, host,
             (struct arrival){.type = BUS_INPUT_PACKET, .link = effect->link, .packet = packet});
    if (packet != effect->packet) bus_packet_unref(packet);
}

static void dial(struct model *model, struct host *host, const struct bus_effect *effect) {
    if (host->dial_count == host->dial_cap) {
        host->dial_cap = host->dial_cap * 2 + model->count;
        host->dialled = mem_realloc(host->dialled, host->dial_cap * sizeof(*host->dialled));
    }
    uint32_t peer = host->dialled[host->dial_count++] = (uint32_t)effect->port - FIRST_BUS_PORT;
    bool is_refused = model->hosts[peer].bus == NULL;
    model->counts.dials++;
    host->core_ns += DIAL_NS;
    transmit(model, host, (struct arrival){.type = BUS_INPUT_LINK_ACCEPTED, .link = effect->link});
    post(model, host,
         (struct arrival){.at_ns = host->sending_ns + LATENCY_NS + LATENCY_NS,
                          .type = is_refused ? BUS_INPUT_LINK_CLOSED : BUS_INPUT_LINK_CONNECTED,
                          .is_refused = is_refused,
                          .link = effect->link});
}

/* Steps share a write that has not begun yet. */
static void persist(const struct model *model, struct host *host, bool must_fsync) {
    uint64_t format_ns = (uint64_t)model->count * WRITE_NS_PER_NODE;
    host->core_ns += (uint64_t)model->count * CHANGE_NS_PER_NODE;
    if (!must_fsync || host->core_ns < host->write_ns) return;
    host->write_ns = later(host->core_ns, host->durable_ns + SYNC_PACE_NS);
    host->durable_ns = host->write_ns + format_ns + FSYNC_NS;
    host->core_ns += format_ns;
}

static void carry_out(struct model *model, struct host *host, const struct bus_effect *effect) {
    switch (effect->type) {
    case BUS_EFFECT_PERSIST:
        persist(model, host, effect->must_fsync);
        break;
    case BUS_EFFECT_SEND:
        send_packet(model, host, effect);
        break;
    case BUS_EFFECT_CONNECT:
        dial(model, host, effect);
        break;
    case BUS_EFFECT_CLOSE:
        transmit(model, host,
                 (struct arrival){.type = BUS_INPUT_LINK_CLOSED, .link = effect->link});
        break;
    case BUS_EFFECT_WRITE_LOG:
        post(model, host,
             (struct arrival){.at_ns = later(host->core_ns, host->durable_ns) + FSYNC_NS,
                              .type = BUS_INPUT_LOG_WRITTEN});
        break;
    case BUS_EFFECT_BECOME_REPLICA:
        host->facts.replicates = host->facts.has_received_stream = true;
        host->facts.follow_number = effect->follow_number;
        host->facts.primary_link = BUS_PRIMARY_LINKED;
        host->facts.stream_number++;
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
        host->facts.replicates = false;
        break;
    default:
        break;
    }
}

/* ---- Running ---- */

static struct bus_now now_of(const struct model *model) {
    return (struct bus_now){model->now_ms, UINT64_C(1700000000000) + model->now_ms};
}

static void step(struct model *model, struct host *host, const struct bus_input *input) {
    model->counts.steps++;
    if (host->facts.primary_link == BUS_PRIMARY_LINKED)
        host->facts.stream_received_mono_ms = model->now_ms;
    bus_set_facts(host->bus, &host->facts);
    bus_step(host->bus, input, now_of(model), &model->rng, &model->effects);
    for (size_t i = 0; i < model->effects.count; i++)
        carry_out(model, host, &model->effects.list[i]);
    uint64_t due_ms = bus_due_mono_ms(host->bus);
    if (due_ms != 0 && due_ms < host->tick_ms) host->tick_ms = due_ms;
    model->counts.epoch = later(model->counts.epoch, bus_epochs_view(host->bus).current);
}

static void receive(struct model *model, struct host *host, struct arrival arrival) {
    struct bus_input input = {.type = arrival.type,
                              .link = arrival.link,
                              .is_refused = arrival.is_refused,
                              .peer_ip = "127.0.0.1",
                              .local_ip = "127.0.0.1"};
    if (arrival.packet != NULL) input.packet = bytes_of(arrival.packet->data, arrival.packet->len);
    host->receiving_ns =
        later(host->receiving_ns, arrival.at_ns) + input.packet.len * WIRE_NS_PER_BYTE;
    host->core_ns =
        later(host->core_ns, host->receiving_ns) + PACKET_NS + input.packet.len * BYTE_NS;
    step(model, host, &input);
    bus_packet_unref(arrival.packet);
}

/* No packet arrives within the millisecond in which it is sent, so hosts can run in any order. */
static void run_millisecond(struct model *model, struct host *host) {
    uint64_t end_ns = (model->now_ms + 1) * MS;
    if (host->core_ns < end_ns && host->tick_ms <= model->now_ms) {
        host->tick_ms = model->now_ms + BUS_TICK_MS;
        host->core_ns =
            later(host->core_ns, end_ns - MS) + (uint64_t)model->count * TICK_NS_PER_NODE;
        step(model, host, &(struct bus_input){.type = BUS_INPUT_TICK});
    }
    while (host->core_ns < end_ns && host->heap_len > 0 && host->heap[0].at_ns < end_ns)
        receive(model, host, take(host));
}

void model_run(struct model *model, uint64_t duration_ms) {
    for (uint64_t end_ms = model->now_ms + duration_ms; model->now_ms < end_ms; model->now_ms++)
        for (struct host *host = model->hosts; host < model->hosts + model->count; host++)
            if (host->bus != NULL) run_millisecond(model, host);
}

static void end_process(struct host *host) {
    while (host->heap_len > 0)
        bus_packet_unref(take(host).packet);
    bus_destroy(host->bus);
    host->bus = NULL;
}

void model_kill(struct model *model, uint32_t count) {
    uint32_t shards = model->count / 2;
    for (uint32_t shard = 0; shard < shards; shard++) {
        if (rng_below(&model->rng, shards - shard) >= count) continue;
        struct host *host = &model->hosts[shard];
        host->core_ns = later(host->core_ns, model->now_ms * MS);
        for (size_t i = 1; i < bus_node_count(host->bus); i++) {
            struct bus_node_view peer;
            bus_node_view_at(host->bus, i, &peer);
            const uint64_t links[] = {peer.in_link, peer.out_link};
            for (size_t k = 0; k < ARRAY_COUNT(links); k++)
                if (links[k] != BUS_LINK_NONE)
                    transmit(model, host,
                             (struct arrival){.type = BUS_INPUT_LINK_CLOSED, .link = links[k]});
        }
        end_process(host);
        model->hosts[shards + shard].facts.primary_link = BUS_PRIMARY_LOST;
        count--;
    }
}

static uint16_t first_slot_of(const struct model *model, uint32_t shard) {
    return (uint16_t)(shard * BUS_SLOT_COUNT / (model->count / 2));
}

static bool serves_all(const struct model *model, const struct bus *bus) {
    struct bus_member_view member;
    if (!bus_is_ok(bus) || bus_member_view(bus, &model->hosts[0].id, &member) != model->has_log)
        return false;
    for (uint32_t shard = 0; shard < model->count / 2; shard++) {
        uint32_t owner = model->hosts[shard].bus != NULL ? shard : shard + model->count / 2;
        struct bus_slot_view slot;
        bus_slot_view(bus, first_slot_of(model, shard), &slot);
        if (!node_id_equal(&slot.owner, &model->hosts[owner].id)) return false;
    }
    return true;
}

bool model_is_served(struct model *model) {
    for (uint32_t left = model->count; left > 0; left--) {
        const struct bus *bus = model->hosts[model->straggler].bus;
        if (bus != NULL && !serves_all(model, bus)) return false;
        model->straggler = (model->straggler + 1) % model->count;
    }
    return true;
}

struct model_counts model_counts_view(const struct model *model) {
    return model->counts;
}

/* ---- Life ---- */

static void write_nodes_conf(const struct model *model, uint32_t me, struct buffer *out) {
    uint32_t shards = model->count / 2;
    for (uint32_t k = 0; k < model->count; k++) {
        uint32_t i = (me + k) % model->count;
        const char *primary = model->hosts[i % shards].id.text;
        buffer_append_format(out,
                             "%.40s 127.0.0.1:%u@%u,,shard-id=%.40s %s%s %.40s 0 0 %u connected",
                             model->hosts[i].id.text, FIRST_PORT + i, FIRST_BUS_PORT + i, primary,
                             i == me ? "myself," : "", i < shards ? "master" : "slave",
                             i < shards ? "-" : primary, i % shards + 1);
        if (i < shards)
            buffer_append_format(out, " %d-%d", first_slot_of(model, i),
                                 first_slot_of(model, i + 1) - 1);
        buffer_append_u8(out, '\n');
    }
    buffer_append_format(out, "vars currentEpoch %u lastVoteEpoch 0 clusterId 1\n", shards);
}

static uint64_t no_keys(void *context) {
    (void)context;
    return 0;
}

static uint64_t no_slot_keys(void *context, uint16_t slot) {
    (void)slot;
    return no_keys(context);
}

static void start(struct model *model, uint32_t index) {
    struct host *host = &model->hosts[index];
    struct buffer text = {0};
    write_nodes_conf(model, index, &text);
    struct bus_options options = {.host = {NULL, no_slot_keys, no_keys},
                                  .nodes_conf = buffer_view(&text)};
    bus_config_init(&options.config);
    options.config.node_timeout_ms = MODEL_NODE_TIMEOUT_MS;
    options.config.log_is_auto = !model->has_log;
    options.config.tcp_port = (uint16_t)(FIRST_PORT + index);
    options.config.bus_port = (uint16_t)(FIRST_BUS_PORT + index);
    enum status status =
        bus_create(&options, now_of(model), &model->rng, &model->effects, &host->bus);
    ASSERT(status == STATUS_OK);
    buffer_deinit(&text);
    host->facts = (struct bus_facts){.repl_offset = 1, .history = {.id = 1, .offset = 1}};
    host->tick_ms = model->now_ms + rng_below(&model->rng, 1000);
    step(model, host,
         &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED,
                             .loaded = BUS_LOADED_LOG,
                             .has_stopped_cleanly = true});
}

struct model *model_create(uint32_t node_count, bool has_log, uint64_t seed) {
    struct model *model = mem_alloc(sizeof(*model));
    *model = (struct model){.hosts = mem_alloc_zero(node_count * sizeof(struct host)),
                            .count = node_count,
                            .has_log = has_log,
                            .now_ms = 1000};
    rng_seed(&model->rng, seed);
    bus_effects_init(&model->effects);
    for (uint32_t i = 0; i < node_count; i++)
        rng_hex(&model->rng, model->hosts[i].id.text, NODE_ID_LENGTH);
    for (uint32_t i = 0; i < node_count; i++)
        start(model, i);
    return model;
}

void model_destroy(struct model *model) {
    for (struct host *host = model->hosts; host < model->hosts + model->count; host++) {
        end_process(host);
        mem_free(host->heap);
        mem_free(host->dialled);
    }
    bus_effects_deinit(&model->effects);
    mem_free(model->hosts);
    mem_free(model);
}
