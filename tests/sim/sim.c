#include "tests/sim/sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "clusterbus/nodes_conf.h"
#include "clusterbus/slot_map.h"
#include "clusterbus/wire.h"
#include "server/base/check.h"
#include "server/base/mem.h"
#include "tests/sim/sim_internal.h"

/* ---- Trace and failures ---- */

void sim_trace(struct sim *sim, uint32_t node, const char *format, ...) {
    char *line = sim->trace[sim->trace_count++ % TRACE_LINES];
    int len = snprintf(line, TRACE_CAP, "%8.3f n%-3u ", (double)sim->now_ms / 1000, node);
    va_list args;
    va_start(args, format);
    vsnprintf(line + len, TRACE_CAP - (size_t)len, format, args);
    va_end(args);
    if (sim->options.prints_trace) fprintf(stderr, "%s\n", line);
}

void sim_fail(struct sim *sim, const char *format, ...) {
    if (sim->is_broken) return;
    sim->is_broken = true;
    va_list args;
    va_start(args, format);
    vsnprintf(sim->failure, sizeof(sim->failure), format, args);
    va_end(args);
    sim_trace(sim, 0, "FAILURE %s", sim->failure);
}

const char *sim_failure_view(const struct sim *sim) {
    return sim->failure;
}

void sim_print_trace(const struct sim *sim) {
    uint64_t first = sim->trace_count > TRACE_LINES ? sim->trace_count - TRACE_LINES : 0;
    for (uint64_t i = first; i < sim->trace_count; i++)
        fprintf(stderr, "%s\n", sim->trace[i % TRACE_LINES]);
}

void sim_observe(struct sim *sim, sim_observer *observe, void *observer) {
    sim->observe = observe;
    sim->observer = observer;
}

struct sim_counts sim_counts_view(const struct sim *sim) {
    return sim->counts;
}

/* ---- Events ---- */

static bool is_before(const struct event *a, const struct event *b) {
    return a->at_ms != b->at_ms ? a->at_ms < b->at_ms : a->order < b->order;
}

void sim_add_event(struct sim *sim, struct event event) {
    if (sim->heap_len == sim->heap_cap) {
        sim->heap_cap = sim->heap_cap == 0 ? 256 : sim->heap_cap * 2;
        sim->heap = mem_realloc(sim->heap, sim->heap_cap * sizeof(struct event));
    }
    event.order = sim->next_order++;
    uint32_t i = sim->heap_len++;
    for (; i > 0 && is_before(&event, &sim->heap[(i - 1) / 2]); i = (i - 1) / 2)
        sim->heap[i] = sim->heap[(i - 1) / 2];
    sim->heap[i] = event;
}

static struct event take_event(struct sim *sim) {
    struct event first = sim->heap[0];
    struct event last = sim->heap[--sim->heap_len];
    uint32_t i = 0;
    for (;;) {
        uint32_t child = i * 2 + 1;
        if (child >= sim->heap_len) break;
        if (child + 1 < sim->heap_len && is_before(&sim->heap[child + 1], &sim->heap[child]))
            child++;
        if (!is_before(&sim->heap[child], &last)) break;
        sim->heap[i] = sim->heap[child];
        i = child;
    }
    if (sim->heap_len > 0) sim->heap[i] = last;
    return first;
}

static uint64_t delay_ms(struct sim *sim) {
    return 1 + rng_below(&sim->rng, sim->delay_max_ms);
}

bool sim_happens(struct sim *sim, uint32_t permille) {
    return permille > 0 && rng_below(&sim->rng, 1000) < permille;
}

bool sim_reaches(const struct sim *sim, uint32_t a, uint32_t b) {
    return sim->machines[a].island == sim->machines[b].island;
}

static bool is_rejected(const struct sim *sim, uint32_t a, uint32_t b) {
    return sim->options.partitions_reject && !sim_reaches(sim, a, b);
}

/* ---- Machines ---- */

uint32_t sim_shard_of_slot(const struct sim *sim, uint16_t slot) {
    return (uint32_t)(((uint64_t)slot + 1) * sim->options.primary_count - 1) / BUS_SLOT_COUNT;
}

static uint64_t slot_key_count(void *context, uint16_t slot) {
    const struct machine *machine = context;
    int set = sim_set_of_slot(machine->sim, slot);
    if (set >= 0)
        return sim_set_counts(machine->sim, (uint32_t)(machine - machine->sim->machines),
                              (uint32_t)set);
    return sim_slot_has_keys(slot) &&
           machine->server.memory.shard == sim_shard_of_slot(machine->sim, slot);
}

static uint64_t key_count(void *context) {
    const struct machine *machine = context;
    return machine->server.memory.shard != NO_SHARD;
}

struct bus_now sim_now_of(const struct sim *sim, uint32_t node) {
    uint64_t up_ms = sim->now_ms - sim->machines[node].booted_ms;
    return (struct bus_now){.mono_ms = START_MONO_MS + up_ms,
                            .wall_ms = START_WALL_MS + sim->now_ms};
}

/* Returns a new branch for the node's term in this shard. */
static uint64_t begin_term(struct sim *sim, uint32_t node, uint32_t shard) {
    const struct data_set *memory = &sim->machines[node].server.memory;
    uint64_t branch = ++sim->branch_count;
    sim->branches = mem_realloc(sim->branches, (branch + 1) * sizeof(*sim->branches));
    sim->branches[branch] = (struct branch){memory->branch, memory->offset};
    if (shard != NO_SHARD) *sim_term_of(sim, node, shard) = (struct term){branch, node};
    sim->machines[node].has_loaded = false;
    return branch;
}

/* A primary that has restarted begins a new history, as a replica does that takes over. */
static void lead_again(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (!bus_epochs_view(machine->bus).is_primary || bus_awaits_successor(machine->bus)) return;
    uint32_t shard = machine->server.memory.shard;
    bool is_replaced = shard == NO_SHARD || sim_term_of(sim, node, shard)->primary != node;
    if (!is_replaced) sim_check_loaded_data(sim, node);
    server_lead(&machine->server, begin_term(sim, node, is_replaced ? NO_SHARD : shard));
}

static void plan_early_tick(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    uint64_t due_ms = bus_due_mono_ms(machine->bus);
    uint64_t now_ms = sim_now_of(sim, node).mono_ms;
    if (due_ms <= now_ms || due_ms == machine->due_mono_ms) return;
    machine->due_mono_ms = due_ms;
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + due_ms - now_ms,
                                      .type = EVENT_EARLY_TICK,
                                      .node = node,
                                      .life = machine->life});
}

static void run_effects(struct sim *sim, uint32_t node);

static enum bus_result step(struct sim *sim, uint32_t node, const struct bus_input *input) {
    struct machine *machine = &sim->machines[node];
    sim->counts.steps++;
    struct bus_facts facts;
    server_read_facts(&machine->server, &facts);
    facts.acks_wanted = sim->options.confirms_nothing ? 0 : 1;
    bus_set_facts(machine->bus, &facts);
    enum bus_result result =
        bus_step(machine->bus, input, sim_now_of(sim, node), &machine->rng, &machine->effects);
    run_effects(sim, node);
    if (machine->bus == NULL) return result;
    if (machine->has_loaded) lead_again(sim, node);
    if (machine->latest_branch < machine->server.memory.branch)
        machine->latest_branch = machine->server.memory.branch;
    plan_early_tick(sim, node);
    return result;
}

enum bus_result sim_command(struct sim *sim, uint32_t node, struct bus_command what) {
    return step(sim, node, &(struct bus_input){.type = BUS_INPUT_COMMAND, .command = what});
}

static void start(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct bus_options options = {.config = sim->config,
                                  .host = {machine, slot_key_count, key_count},
                                  .nodes_conf = buffer_view(&machine->durable)};
    options.config.tcp_port = (uint16_t)(FIRST_PORT + machine->place);
    options.config.bus_port = (uint16_t)(FIRST_PORT + BUS_PORT_OFFSET + machine->place);
    machine->life++;
    machine->out_count = 0;
    machine->writes_are_paused = machine->was_led = false;
    memset(machine->exports, 0, sizeof(machine->exports));
    memset(machine->is_claiming, 0, sizeof(machine->is_claiming));
    if (sim->options.has_log && machine->server.memory.branch != 0 &&
        !machine->server.is_incomplete)
        machine->server.disk = machine->server.memory;
    server_start(&machine->server);
    machine->has_loaded = machine->server.memory.branch != 0;
    static const char unreached[] = "termOffset 18446744073709551615";
    machine->distrusts_dump =
        machine->durable.len > 0 &&
        memmem(machine->durable.data, machine->durable.len, unreached, strlen(unreached)) != NULL;
    if (machine->has_booted) machine->booted_ms = sim->now_ms;
    machine->has_booted = false;
    enum status status = bus_create(&options, sim_now_of(sim, node), &machine->rng,
                                    &machine->effects, &machine->bus);
    if (status != STATUS_OK) {
        sim_fail(sim, "node %u cannot read its own nodes.conf", node);
        return;
    }
    struct bus_epochs epochs = bus_epochs_view(machine->bus);
    if (epochs.current < machine->shown.current)
        sim_fail(sim, "node %u came back with current epoch %llu, it had shown %llu", node,
                 (unsigned long long)epochs.current, (unsigned long long)machine->shown.current);
    if (epochs.last_vote < machine->shown.last_vote)
        sim_fail(sim, "node %u has forgotten its vote in epoch %llu", node,
                 (unsigned long long)machine->shown.last_vote);
    run_effects(sim, node);
    if (machine->bus == NULL) return;
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    machine->id = me.id;
    step(sim, node,
         &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED,
                             .loaded = machine->server.disk.branch == 0 ? BUS_LOADED_NOTHING
                                       : sim->options.has_log           ? BUS_LOADED_LOG
                                                                        : BUS_LOADED_SNAPSHOT});
    if (machine->bus != NULL) sim_restore_grants(sim, node);
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 1 + rng_below(&sim->rng, BUS_TICK_MS),
                                      .type = EVENT_TICK,
                                      .node = node,
                                      .life = machine->life});
}

static void close_end(struct sim *sim, uint32_t index, int end) {
    struct conn *conn = &sim->conns[index];
    if (!conn->is_open[end]) return;
    conn->is_open[end] = false;
    int other = 1 - end;
    if (conn->is_open[other])
        sim_add_event(sim, (struct event){.at_ms = sim->now_ms + delay_ms(sim),
                                          .type = EVENT_CLOSED,
                                          .node = conn->ends[other],
                                          .life = conn->lives[other],
                                          .conn = index * 2 + (uint32_t)other});
}

void sim_crash(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (machine->bus == NULL) return;
    sim_trace(sim, node, "crash");
    sim->counts.crashes++;
    bus_destroy(machine->bus);
    machine->bus = NULL;
    bus_effects_clear(&machine->effects);
    if (sim_happens(sim, 500)) {
        /* Data that was not synced may also reach the disk. */
        buffer_clear(&machine->durable);
        buffer_append_bytes(&machine->durable, buffer_view(&machine->pending));
    }
    for (uint32_t i = 0; i < sim->conn_count; i++)
        for (int end = 0; end < 2; end++)
            if (sim->conns[i].ends[end] == node && sim->conns[i].lives[end] == machine->life)
                close_end(sim, i, end);
}

void sim_restart(struct sim *sim, uint32_t node) {
    if (sim->machines[node].bus != NULL) return;
    sim_trace(sim, node, "restart");
    start(sim, node);
}

/* ---- Effects ---- */

static uint32_t conn_of_link(const struct machine *machine, uint64_t link) {
    return link >= BUS_LINK_OUTBOUND ? machine->out_conns[link - BUS_LINK_OUTBOUND]
                                     : (uint32_t)(link - 1);
}

/* The file is written beside the old one and renamed: after a crash there is the old one or the new
 * one. */
static bool persist(struct sim *sim, uint32_t node, bool must_fsync) {
    struct machine *machine = &sim->machines[node];
    if (sim_happens(sim, sim->torn_permille)) {
        sim_trace(sim, node, "the write is torn");
        sim->counts.torn_writes++;
        sim_crash(sim, node);
        sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 500 + rng_below(&sim->rng, 10000),
                                          .type = EVENT_RESTART,
                                          .node = node});
        return false;
    }
    buffer_clear(&machine->pending);
    nodes_conf_write(machine->bus, &machine->pending);
    if (!must_fsync) return true;
    buffer_clear(&machine->durable);
    buffer_append_bytes(&machine->durable, buffer_view(&machine->pending));
    machine->durable_vote = bus_epochs_view(machine->bus).last_vote;
    return true;
}

static void send_packet(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct machine *machine = &sim->machines[node];
    sim_check_vote(sim, node, effect->packet);
    uint32_t index = conn_of_link(machine, effect->link);
    struct conn *conn = &sim->conns[index];
    int end = effect->link >= BUS_LINK_OUTBOUND ? 0 : 1;
    if (!conn->is_open[end] || !conn->is_open[1 - end]) return;
    sim->counts.packets++;
    if (sim->observe != NULL && effect->packet->data[12] == 0)
        sim->observe(sim->observer, node, conn->ends[1 - end], effect->packet->data[13]);
    if (sim_happens(sim, sim->loss_permille)) return;
    uint32_t copies = sim_happens(sim, sim->duplicate_permille) ? 2 : 1;
    for (uint32_t i = 0; i < copies; i++) {
        uint64_t at_ms = sim->now_ms + delay_ms(sim);
        if (!sim_happens(sim, sim->reorder_permille)) {
            if (at_ms < conn->busy_until_ms[end]) at_ms = conn->busy_until_ms[end];
            conn->busy_until_ms[end] = at_ms;
        }
        sim_add_event(sim, (struct event){.at_ms = at_ms,
                                          .type = EVENT_DELIVER,
                                          .node = conn->ends[1 - end],
                                          .life = conn->lives[1 - end],
                                          .conn = index * 2 + (uint32_t)(1 - end),
                                          .packet = bus_packet_ref(effect->packet)});
    }
}

static void dial(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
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
    bool is_refused =
        peer != NOBODY && (sim->machines[peer].bus == NULL || is_rejected(sim, node, peer));
    uint64_t wait_ms =
        is_refused || (peer != NOBODY && sim_reaches(sim, node, peer)) ? delay_ms(sim) * 2 : 1000;
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + wait_ms,
                                      .type = EVENT_DIALLED,
                                      .node = node,
                                      .life = machine->life,
                                      .conn = sim->conn_count++});
}

static void follow(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct machine *machine = &sim->machines[node];
    ASSERT(effect->primary_port - FIRST_PORT < PLACES);
    uint32_t primary = sim->places[effect->primary_port - FIRST_PORT];
    if (primary == NOBODY) primary = node; /* Which it can't follow. */
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (!node_id_equal(&sim->machines[i].id, &effect->node)) continue;
        machine->was_led &= machine->leader == i;
        machine->leader = i;
    }
    server_follow(&machine->server, effect, primary);
    machine->writes_are_paused = false;
}

/* Each name has the addresses of all. */
static void look_up(struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < PLACES; i++)
        if (sim->places[i] != NOBODY)
            sim_add_event(sim, (struct event){.at_ms = sim->now_ms + delay_ms(sim),
                                              .type = EVENT_FOUND,
                                              .node = node,
                                              .life = sim->machines[node].life,
                                              .conn = i});
}

static void run_effects(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    bool is_new_picture = false;
    for (size_t i = 0; i < machine->effects.count; i++) {
        const struct bus_effect *effect = &machine->effects.list[i];
        switch (effect->type) {
        case BUS_EFFECT_PERSIST:
            if (i != 0) sim_fail(sim, "PERSIST is not the first effect");
            if (!persist(sim, node, effect->must_fsync)) return;
            is_new_picture = true;
            break;
        case BUS_EFFECT_SEND:
            send_packet(sim, node, effect);
            break;
        case BUS_EFFECT_CONNECT:
            dial(sim, node, effect);
            break;
        case BUS_EFFECT_LOOK_UP:
            look_up(sim, node);
            break;
        case BUS_EFFECT_CLOSE: {
            uint32_t index = conn_of_link(machine, effect->link);
            close_end(sim, index, effect->link >= BUS_LINK_OUTBOUND ? 0 : 1);
            break;
        }
        case BUS_EFFECT_BECOME_REPLICA:
            follow(sim, node, effect);
            break;
        case BUS_EFFECT_BECOME_PRIMARY:
            sim_check_promotion(sim, node);
            sim_note_old_sets(sim, node);
            if (machine->server.replicates)
                server_lead(&machine->server, begin_term(sim, node, machine->server.memory.shard));
            sim->counts.failovers++;
            break;
        case BUS_EFFECT_PAUSE_WRITES:
            machine->writes_are_paused = true;
            break;
        case BUS_EFFECT_UNPAUSE_WRITES:
            machine->writes_are_paused = false;
            break;
        case BUS_EFFECT_ROUTES:
            is_new_picture = true;
            break;
        case BUS_EFFECT_DELETE_KEYS:
            sim_delete_sets(sim, node, machine->effects.deleted_keys);
            break;
        case BUS_EFFECT_LOG:
            sim_trace(sim, node, "%s", effect->text);
            break;
        default:
            break;
        }
    }
    if (is_new_picture) sim_check_step(sim, node);
}

/* ---- The world ---- */

/* A replica that has just read its primary's stream acknowledges it. */
static void confirm(struct sim *sim, uint32_t node) {
    struct server *server = &sim->machines[node].server;
    const struct machine *primary = &sim->machines[server->primary];
    if (!sim->options.confirms_nothing && server->is_linked && !primary->server.replicates &&
        bus_is_ok(primary->bus) &&
        sim_now_of(sim, server->primary).mono_ms < bus_lease_end_mono_ms(primary->bus) &&
        server->stream_number <= bus_acknowledged_stream(sim->machines[node].bus))
        server->confirmed = server->memory;
}

static void run_server(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    uint32_t other = machine->server.primary;
    const struct machine *primary = &sim->machines[other];
    bool is_up = primary->bus != NULL && !bus_primary_is_gone(machine->bus) &&
                 sim_reaches(sim, node, other) && primary->paused_until_ms <= sim->now_ms &&
                 other != node && !bus_awaits_successor(primary->bus) &&
                 (!primary->server.replicates || primary->server.is_linked);
    struct server_tick tick = {
        .now_ms = sim->now_ms,
        .mono_ms = sim_now_of(sim, node).mono_ms,
        .proven_mono_ms = bus_primary_proven_mono_ms(machine->bus),
        .may_write = bus_is_ok(machine->bus) && bus_epochs_view(machine->bus).is_primary &&
                     !machine->writes_are_paused,
        .primary = is_up ? &primary->server : NULL,
        .primary_life = primary->life,
        .rng = &sim->rng,
    };
    uint32_t shard = machine->server.memory.shard;
    bool is_new = server_run(&machine->server, &tick);
    machine->was_led |= machine->server.is_linked && other == machine->leader;
    confirm(sim, node);
    sim_replicate_sets(sim, node, is_new);
    if (is_new) {
        sim_trace(sim, node, "has the data of n%u", other);
        if (shard != NO_SHARD && machine->server.memory.shard == NO_SHARD)
            sim_fail(sim, "node %u gave the data of shard %u for nothing", node, shard);
        if (machine->bus != NULL) sim_check_new_data(sim, node); /* A torn write ends a process. */
    }
}

static void on_tick(struct sim *sim, const struct event *event) {
    struct machine *machine = &sim->machines[event->node];
    run_server(sim, event->node);
    if (machine->bus == NULL) return;
    step(sim, event->node, &(struct bus_input){.type = BUS_INPUT_TICK});
    if (machine->bus == NULL || machine->life != event->life) return;
    confirm(sim, event->node); /* The step may have allowed it. */
    struct event next = *event;
    next.at_ms = sim->now_ms + BUS_TICK_MS;
    sim_add_event(sim, next);
}

static void on_dialled(struct sim *sim, const struct event *event) {
    struct conn *conn = &sim->conns[event->conn];
    struct machine *peer = conn->ends[1] == NOBODY ? NULL : &sim->machines[conn->ends[1]];
    if (!conn->is_open[0]) return;
    if (peer == NULL || peer->bus == NULL || !sim_reaches(sim, conn->ends[0], conn->ends[1])) {
        conn->is_open[0] = false;
        bool is_refused = peer != NULL && (sim->options.partitions_reject ||
                                           sim_reaches(sim, conn->ends[0], conn->ends[1]));
        step(sim, event->node,
             &(struct bus_input){
                 .type = BUS_INPUT_LINK_CLOSED, .link = conn->links[0], .is_refused = is_refused});
        return;
    }
    conn->lives[1] = peer->life;
    conn->is_open[1] = true;
    struct bus_input accepted = {.type = BUS_INPUT_LINK_ACCEPTED,
                                 .link = conn->links[1],
                                 .peer_ip = "127.0.0.1",
                                 .local_ip = "127.0.0.1"};
    step(sim, conn->ends[1], &accepted);
    conn = &sim->conns[event->conn];
    struct bus_input connected = {
        .type = BUS_INPUT_LINK_CONNECTED, .link = conn->links[0], .local_ip = "127.0.0.1"};
    step(sim, event->node, &connected);
}

static void on_deliver(struct sim *sim, const struct event *event) {
    const struct conn *conn = &sim->conns[event->conn / 2];
    int end = (int)(event->conn % 2);
    if (conn->is_open[end] && is_rejected(sim, conn->ends[0], conn->ends[1])) {
        for (uint32_t each = 0; each < 2; each++)
            sim_add_event(sim, (struct event){.at_ms = sim->now_ms + delay_ms(sim),
                                              .type = EVENT_CLOSED,
                                              .node = conn->ends[each],
                                              .life = conn->lives[each],
                                              .conn = event->conn / 2 * 2 + each});
    }
    if (!conn->is_open[end] || !sim_reaches(sim, conn->ends[0], conn->ends[1])) return;
    struct bus_input input = {.type = BUS_INPUT_PACKET,
                              .link = conn->links[end],
                              .packet = bytes_of(event->packet->data, event->packet->len)};
    step(sim, event->node, &input);
}

static void on_closed(struct sim *sim, const struct event *event) {
    struct conn *conn = &sim->conns[event->conn / 2];
    int end = (int)(event->conn % 2);
    if (!conn->is_open[end]) return;
    conn->is_open[end] = false;
    step(sim, event->node,
         &(struct bus_input){.type = BUS_INPUT_LINK_CLOSED, .link = conn->links[end]});
}

/* ---- Faults ---- */

static void make_islands(struct sim *sim) {
    uint32_t count = 2 + (uint32_t)rng_below(&sim->rng, 2);
    sim_trace(sim, 0, "partition into %u", count);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        sim->machines[i].island = (uint32_t)rng_below(&sim->rng, count);
        sim_trace(sim, i, "is on island %u", sim->machines[i].island);
    }
    sim->island_until_ms = sim->now_ms + 500 + rng_below(&sim->rng, 25000);
}

static void join_islands(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim->machines[i].island = 0;
    sim->island_until_ms = 0;
}

static void change_weather(struct sim *sim) {
    sim->delay_max_ms = 1u << rng_below(&sim->rng, 10);
    sim->loss_permille = sim_happens(sim, 500) ? 0 : (uint32_t)rng_below(&sim->rng, 200);
    sim->duplicate_permille = sim_happens(sim, 500) ? 0 : (uint32_t)rng_below(&sim->rng, 100);
    sim->reorder_permille = sim_happens(sim, 500) ? 0 : (uint32_t)rng_below(&sim->rng, 200);
    sim->torn_permille = sim_happens(sim, 500) ? 0 : (uint32_t)rng_below(&sim->rng, 100);
    sim_trace(sim, 0,
              "weather: delay %u ms, loss %u, duplicates %u, reordering %u, torn %u permille",
              sim->delay_max_ms, sim->loss_permille, sim->duplicate_permille, sim->reorder_permille,
              sim->torn_permille);
}

static void on_fault(struct sim *sim) {
    if (!sim->has_faults) return;
    if (sim->island_until_ms != 0 && sim->island_until_ms <= sim->now_ms) join_islands(sim);
    uint32_t node = (uint32_t)rng_below(&sim->rng, sim->options.node_count);
    struct machine *machine = &sim->machines[node];
    switch (rng_below(&sim->rng, 10)) {
    case 0:
        make_islands(sim);
        break;
    case 1:
        change_weather(sim);
        break;
    case 2:
    case 3:
        sim_crash(sim, node);
        sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 100 + rng_below(&sim->rng, 20000),
                                          .type = EVENT_RESTART,
                                          .node = node});
        break;
    case 4:
        machine->paused_until_ms = sim->now_ms + rng_below(&sim->rng, 15000);
        sim_trace(sim, node, "paused until %.3f", (double)machine->paused_until_ms / 1000);
        break;
    case 5:
    case 6:
        if (machine->bus == NULL || machine->paused_until_ms > sim->now_ms) break;
        enum bus_command_type how = sim_happens(sim, 700) || sim->options.has_careful_operator
                                        ? BUS_COMMAND_FAILOVER
                                        : BUS_COMMAND_FAILOVER_FORCE;
        sim_trace(sim, node, "operator: FAILOVER%s", how == BUS_COMMAND_FAILOVER ? "" : " FORCE");
        machine->ordered_ms = sim->now_ms;
        sim_command(sim, node, (struct bus_command){.type = how});
        break;
    case 7:
        /* Rarely: a power cut. */
        if (sim_happens(sim, 200)) sim_cut_power(sim);
        break;
    case 8:
        if (machine->bus == NULL || machine->paused_until_ms > sim->now_ms) break;
        if (sim->options.has_careful_operator) break;
        sim_order_replicate(sim, node, (uint32_t)rng_below(&sim->rng, sim->options.node_count));
        break;
    default:
        for (uint32_t i = 0; i < 4 && sim->conn_count > 0; i++) {
            uint32_t index = (uint32_t)rng_below(&sim->rng, sim->conn_count);
            for (int end = 0; end < 2; end++)
                if (sim->conns[index].is_open[end])
                    sim_add_event(sim, (struct event){.at_ms = sim->now_ms,
                                                      .type = EVENT_CLOSED,
                                                      .node = sim->conns[index].ends[end],
                                                      .life = sim->conns[index].lives[end],
                                                      .conn = index * 2 + (uint32_t)end});
        }
        break;
    }
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + rng_below(&sim->rng, 8000),
                                      .type = EVENT_FAULT});
}

void sim_set_faults(struct sim *sim, bool are_on) {
    if (sim->has_faults == are_on) return;
    sim->has_faults = are_on;
    if (are_on) {
        change_weather(sim);
        sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 1, .type = EVENT_FAULT});
        return;
    }
    sim_trace(sim, 0, "healed");
    join_islands(sim);
    sim->loss_permille = sim->duplicate_permille = sim->reorder_permille = 0;
    sim->torn_permille = 0;
    sim->delay_max_ms = 5;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        sim->machines[i].paused_until_ms = 0;
        sim_restart(sim, i);
    }
}

/* ---- Running ---- */

static void run_event(struct sim *sim, const struct event *event) {
    struct machine *machine = &sim->machines[event->node];
    if (event->type == EVENT_FAULT) {
        on_fault(sim);
        return;
    }
    if (event->type == EVENT_MOVES) {
        sim_run_moves(sim);
        return;
    }
    if (event->type == EVENT_RESTART) {
        sim_restart(sim, event->node);
        return;
    }
    if (machine->bus == NULL || machine->life != event->life) return;
    if (machine->paused_until_ms > sim->now_ms) {
        /* A process that was paused finds all messages that have arrived meanwhile. */
        struct event later = *event;
        later.at_ms = machine->paused_until_ms;
        if (later.packet != NULL) bus_packet_ref(later.packet);
        sim_add_event(sim, later);
        return;
    }
    switch (event->type) {
    case EVENT_TICK:
        on_tick(sim, event);
        break;
    case EVENT_EARLY_TICK:
        step(sim, event->node, &(struct bus_input){.type = BUS_INPUT_TICK});
        break;
    case EVENT_DELIVER:
        on_deliver(sim, event);
        break;
    case EVENT_DIALLED:
        on_dialled(sim, event);
        break;
    case EVENT_CLOSED:
        on_closed(sim, event);
        break;
    case EVENT_FOUND:
        step(sim, event->node,
             &(struct bus_input){.type = BUS_INPUT_ADDRESS,
                                 .peer_ip = "127.0.0.1",
                                 .port = (uint16_t)(FIRST_PORT + BUS_PORT_OFFSET + event->conn)});
        break;
    default:
        break;
    }
}

bool sim_run(struct sim *sim, uint64_t duration_ms) {
    uint64_t end_ms = sim->now_ms + duration_ms;
    while (!sim->is_broken && sim->heap_len > 0 && sim->heap[0].at_ms <= end_ms) {
        struct event event = take_event(sim);
        sim->now_ms = event.at_ms;
        run_event(sim, &event);
        bus_packet_unref(event.packet);
    }
    sim->now_ms = end_ms;
    return !sim->is_broken;
}

bool sim_run_until_views_agree(struct sim *sim, uint64_t limit_ms) {
    uint64_t end_ms = sim->now_ms + limit_ms;
    while (sim_run(sim, 1000)) {
        if (sim_views_agree(sim)) return true;
        if (sim->now_ms >= end_ms) break;
    }
    return false;
}

/* ---- Life ---- */

struct sim *sim_create(const struct sim_options *options) {
    ASSERT(options->node_count <= SIM_NODES_MAX);
    struct sim *sim = mem_alloc_zero(sizeof(*sim));
    sim->options = *options;
    rng_seed(&sim->rng, options->seed);
    sim->trace = mem_alloc_zero((size_t)TRACE_LINES * TRACE_CAP);
    sim->claims = mem_alloc(CLAIMS_MAX * sizeof(struct claim));
    sim->delay_max_ms = 5;
    bus_config_init(&sim->config);
    sim->config.node_timeout_ms = options->node_timeout_ms;
    if (options->data_never_too_old) sim->config.replica_validity_factor = 0;
    sim->config.fast_failover = options->fast_failover;
    sim->config.allow_replica_migration = !options->replicas_stay;
    memcpy(sim->config.announce_ip, "127.0.0.1", sizeof("127.0.0.1"));

    if (options->has_seeds) memcpy(sim->config.seeds, "all", sizeof("all"));
    sim->config.bootstrap_expect = options->bootstrap_expect;
    for (uint32_t i = 0; i < PLACES; i++)
        sim->places[i] = i < options->node_count ? i : NOBODY;

    uint32_t primaries = options->primary_count;
    for (uint32_t i = 0; i < options->node_count; i++) {
        sim->machines[i].sim = sim;
        sim->machines[i].place = i;
        rng_seed(&sim->machines[i].rng, rng_next(&sim->rng));
        bus_effects_init(&sim->machines[i].effects);
        start(sim, i);
    }
    sim->has_no_keys = options->bootstrap_expect > 0;
    if (sim->has_no_keys) return sim;
    uint32_t size = sim_cluster_size(sim);
    uint32_t left = 0;
    for (uint32_t i = 0; i < options->node_count; i++) {
        uint32_t shard = i % size;
        left += shard >= primaries;
        if (shard >= primaries) continue;
        struct slot_range range = {(uint16_t)(shard * BUS_SLOT_COUNT / primaries),
                                   (uint16_t)((shard + 1) * BUS_SLOT_COUNT / primaries - 1)};
        sim_command(sim, i,
                    (struct bus_command){.type = BUS_COMMAND_SET_CONFIG_EPOCH, .epoch = shard + 1});
        sim_command(
            sim, i,
            (struct bus_command){.type = BUS_COMMAND_ADDSLOTS, .ranges = &range, .range_count = 1});
        server_serve_shard(&sim->machines[i].server, shard, begin_term(sim, i, shard));
    }
    for (uint32_t i = 0; i < options->node_count; i++)
        if (i % size > 0)
            sim_command(sim, i - i % size,
                        (struct bus_command){.type = BUS_COMMAND_MEET,
                                             .ip = BYTES_LITERAL("127.0.0.1"),
                                             .port = FIRST_PORT + i});
    /* A node can become a replica when it knows its primary. */
    bool is_done[SIM_NODES_MAX] = {false};
    for (uint32_t round = 0; left > 0 && round < 600 && sim_run(sim, 100); round++) {
        for (uint32_t i = 0; i < options->node_count; i++) {
            if (is_done[i] || i % size < primaries) continue;
            uint32_t primary = i - i % size + (i % size - primaries) % primaries;
            struct bus_command what = {
                .type = BUS_COMMAND_REPLICATE,
                .node = bytes_of(sim->machines[primary].id.text, NODE_ID_LENGTH)};
            is_done[i] = sim_command(sim, i, what) == BUS_OK;
            left -= is_done[i];
        }
    }
    if (left > 0) sim_fail(sim, "%u nodes did not meet their primaries", left);
    return sim;
}

void sim_settle(struct sim *sim) {
    sim->has_no_keys = false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view me;
        bus_node_view_at(sim->machines[i].bus, 0, &me);
        if (me.slot_count == 0) continue;
        uint32_t shard = sim_shard_of_slot(sim, (uint16_t)slot_bits_next(me.slots, 0, true));
        server_serve_shard(&sim->machines[i].server, shard, begin_term(sim, i, shard));
    }
}

void sim_destroy(struct sim *sim) {
    if (sim == NULL) return;
    while (sim->heap_len > 0)
        bus_packet_unref(take_event(sim).packet);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct machine *machine = &sim->machines[i];
        bus_destroy(machine->bus);
        bus_effects_deinit(&machine->effects);
        buffer_deinit(&machine->durable);
        buffer_deinit(&machine->pending);
        mem_free(machine->out_conns);
    }
    mem_free(sim->moves);
    mem_free(sim->branches);
    mem_free(sim->heap);
    mem_free(sim->conns);
    mem_free(sim->claims);
    mem_free(sim->trace);
    mem_free(sim);
}
