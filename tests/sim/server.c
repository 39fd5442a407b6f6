/* A model of the server around a bus: its role, and how replication copies its data.
 *
 * A replica on its primary's branch of the history continues. Any other needs a full
 * synchronisation, which takes time, and for a part of that time the replica has no data. A stream
 * is a TCP connection: a partition delays its messages or resets it, and never loses one.
 */
#include <string.h>

#include "clusterbus/core/slot_map.h"
#include "server/base/check.h"
#include "server/base/mem.h"
#include "tests/sim/sim_internal.h"

#define SYNC_MIN_MS 200u
#define SYNC_RANDOM_MS 2500u
#define SYNC_EMPTY_MS 400u /* The old data is deleted so long before the new data is complete. */
#define ACK_EVERY_MS 1000u
#define RETRANSMIT_MS 200u
#define REPL_TIMEOUT_MS 60000u
#define PART_MS 20u /* A long message travels in parts that occupy the link for so long. */
#define BACKLOG_WRITES_MAX 8u /* Clients that outrun the stream further would end its link. */

void sim_read_facts(struct sim *sim, uint32_t node, struct bus_facts *out) {
    struct server *server = &sim->machines[node].server;
    uint32_t count = 0;
    for (uint32_t i = 0; i < server->stream_count; i++) {
        const struct stream *stream = &sim->streams[server->streams[i]];
        if (stream->has_acked) server->links[count++] = stream->link;
    }
    *out = (struct bus_facts){
        .repl_offset = server->memory.offset,
        .history = {server->memory.branch, server->memory.offset, server->memory.parent,
                    server->memory.left_at},
        .full_offset = server->memory.offset,
        .replicas = server->links,
        .replica_count = count,
        .is_syncing = sim_is_syncing(&sim->machines[node].disk),
        .replicates = server->replicates,
        .follow_number = server->follow_number,
        .primary_link = server->stream != 0  ? BUS_PRIMARY_LINKED
                        : server->has_synced ? BUS_PRIMARY_LOST
                                             : BUS_PRIMARY_NEVER_LINKED,
        .stream_number = server->stream_number,
        .stream_progress = server->stream_progress,
        .has_received_stream = server->was_linked,
        .stream_received_mono_ms = server->received_mono_ms,
        .data_are_incomplete = server->is_incomplete,
        .awaits_proof_mono_ms = server->awaits_proof ? server->connected_mono_ms : 0,
        .stopping_mono_ms = server->stopping_mono_ms,
        .acks_wanted = sim_confirms(sim) ? sim->options.acks_wanted : 0,
        .confirms_all = sim_confirms(sim) && sim->options.confirmation == SIM_CONFIRMS_ALL,
        .confirms_some = sim_confirms(sim),
    };
}

static void send_facts(struct sim *sim, uint32_t node) {
    sim_plan(sim, node, EVENT_INPUT, BUS_INPUT_FACTS, sim_draw(sim, 3));
}

/* ---- Streams ---- */

static void plan_at_primary(struct sim *sim, uint32_t id, enum event_type type, uint64_t after_ms) {
    const struct stream *stream = &sim->streams[id];
    if (sim_is_alive(sim, stream->primary, stream->primary_life))
        sim_plan(sim, stream->primary, type, id, after_ms);
}

static void plan_at_replica(struct sim *sim, uint32_t id, enum event_type type, uint64_t after_ms) {
    const struct stream *stream = &sim->streams[id];
    if (sim_is_alive(sim, stream->replica, stream->replica_life))
        sim_plan(sim, stream->replica, type, id, after_ms);
}

static void close_at_primary(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    struct server *server = &sim->machines[stream->primary].server;
    if (!stream->is_open_at_primary) return;
    stream->is_open_at_primary = false;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < server->stream_count; i++)
        if (server->streams[i] != id) server->streams[kept++] = server->streams[i];
    server->stream_count = kept;
    send_facts(sim, stream->primary);
    if (sim_reaches(sim, stream->primary, stream->replica))
        plan_at_replica(sim, id, EVENT_STREAM_CLOSED, sim_delay_ms(sim));
}

/* Ends the connection to the primary, at whatever stage it is. */
static void disconnect(struct sim *sim, uint32_t node) {
    struct server *server = &sim->machines[node].server;
    uint32_t id = server->stream;
    server->stream = 0;
    server->awaits_proof = false;
    server->connected_mono_ms = server->sync_ends_ms = 0;
    if (id == 0) return;
    sim->streams[id].is_open_at_replica = false;
    send_facts(sim, node);
    if (sim_reaches(sim, node, sim->streams[id].primary))
        plan_at_primary(sim, id, EVENT_STREAM_CLOSED, sim_delay_ms(sim));
}

static void drop_replicas(struct sim *sim, uint32_t node) {
    struct server *server = &sim->machines[node].server;
    while (server->stream_count > 0)
        close_at_primary(sim, server->streams[0]);
}

void sim_close_streams(struct sim *sim, uint32_t node) {
    disconnect(sim, node);
    drop_replicas(sim, node);
}

static void send_part(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    uint64_t len = (uint64_t)sim->link_speed.bytes_per_ms * PART_MS;
    if (len == 0 || len > stream->unsent_bytes) len = stream->unsent_bytes;
    stream->unsent_bytes -= len;
    sim->machines[stream->primary].output.data_bytes += len;
    sim->machines[stream->replica].input.data_bytes += len;
    uint64_t lost_ms = sim_retransmit_ms(sim, stream->primary, stream->replica, 1);
    uint64_t queue_ms = sim_queue_ms(sim, stream->primary, stream->replica, len);
    plan_at_replica(sim, id, EVENT_STREAM_DATA, sim_delay_ms(sim) + lost_ms + queue_ms);
}

static void send_data(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    const struct data_set *memory = &sim->machines[stream->primary].server.memory;
    if (!stream->is_open_at_primary || stream->is_sending) return;
    if (stream->sent.offset == memory->offset && !stream->wants_ack) return;
    uint64_t writes = memory->offset - stream->sent.offset;
    stream->unsent_bytes = (writes < BACKLOG_WRITES_MAX ? writes : BACKLOG_WRITES_MAX) *
                           sim_value_bytes(sim, stream->primary);
    stream->sent = *memory;
    stream->asks_ack = stream->wants_ack;
    stream->wants_ack = false;
    stream->is_sending = true;
    send_part(sim, id);
}

static void feed_replicas(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    for (uint32_t i = 0; i < server->stream_count; i++)
        send_data(sim, server->streams[i]);
}

void sim_ask_acks(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    for (uint32_t i = 0; i < server->stream_count; i++)
        sim->streams[server->streams[i]].wants_ack = true;
    feed_replicas(sim, node);
}

static void send_ack(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    const struct machine *replica = &sim->machines[stream->replica];
    if (!stream->is_open_at_replica || stream->is_acking || !stream->owes_ack) return;
    stream->owes_ack = false;
    stream->is_acking = true;
    stream->acked_ms = sim->now_ms;
    stream->sent_ack_offset = replica->server.memory.offset;
    stream->sent_incarnation = bus_incarnation(replica->bus);
    uint64_t lost_ms = sim_retransmit_ms(sim, stream->replica, stream->primary, 1);
    uint64_t queue_ms = sim_queue_ms(sim, stream->replica, stream->primary, 1);
    plan_at_primary(sim, id, EVENT_STREAM_ACK, sim_delay_ms(sim) + lost_ms + queue_ms);
}

static void note_stream_received(struct sim *sim, uint32_t node) {
    struct server *server = &sim->machines[node].server;
    server->received_mono_ms = sim_now_of(sim, node).mono_ms;
    server->received_ms = sim->now_ms;
    server->received_from = server->primary;
    server->received_from_life = server->primary_life;
}

static void on_data(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    sim->machines[stream->replica].server.stream_progress++;
    note_stream_received(sim, stream->replica);
    if (stream->unsent_bytes > 0) {
        send_part(sim, id);
        return;
    }
    stream->is_sending = false;
    sim->machines[stream->replica].server.memory = stream->sent;
    feed_replicas(sim, stream->replica);
    stream->owes_ack |= stream->asks_ack;
    send_ack(sim, id);
    send_data(sim, id);
}

static void on_ack(struct sim *sim, uint32_t id) {
    struct stream *stream = &sim->streams[id];
    uint32_t node = stream->primary;
    bool is_update =
        !stream->has_acked || bus_confirmation_view(sim->machines[node].bus).wants_acks;
    stream->is_acking = false;
    stream->has_acked = true;
    stream->link.ack_offset = stream->sent_ack_offset;
    stream->link.incarnation = stream->sent_incarnation;
    stream->link.ack_mono_ms = sim_now_of(sim, node).mono_ms;
    send_ack(sim, id);
    if (is_update) send_facts(sim, node);
    sim_release_replies(sim, node);
}

/* Clients write large values, so the stream has full-size segments. */
static bool is_data_held_up(const struct sim *sim, const struct stream *stream) {
    return sim_drops_large(sim, stream->primary, stream->replica) ||
           sim_suffers(sim, stream->replica, SIM_SLOW_READS);
}

void sim_on_stream(struct sim *sim, const struct event *event) {
    uint32_t id = event->index;
    const struct stream *stream = &sim->streams[id];
    bool is_at_primary = event->node == stream->primary;
    if (!(is_at_primary ? stream->is_open_at_primary : stream->is_open_at_replica)) return;
    bool passes = sim_passes(sim, is_at_primary ? stream->replica : stream->primary, event->node);
    if (event->type == EVENT_STREAM_CLOSED || (!passes && sim->partitions_reject)) {
        if (is_at_primary)
            close_at_primary(sim, id);
        else
            disconnect(sim, event->node);
    } else if (!passes || (!is_at_primary && is_data_held_up(sim, stream))) {
        sim_plan(sim, event->node, event->type, id, RETRANSMIT_MS);
    } else if (is_at_primary) {
        on_ack(sim, id);
    } else {
        on_data(sim, id);
    }
}

/* ---- Synchronisation ---- */

static void open_stream(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    struct server *primary = &sim->machines[server->primary].server;
    if (primary->stream_count == LINKS_MAX) close_at_primary(sim, primary->streams[0]);
    if (sim->stream_count + 1 >= sim->stream_cap) {
        sim->stream_cap = sim->stream_cap == 0 ? 64 : sim->stream_cap * 2;
        sim->streams = mem_realloc(sim->streams, sim->stream_cap * sizeof(struct stream));
    }
    uint32_t id = ++sim->stream_count;
    /* A replica that continues takes its primary's replication id at once. */
    server->memory.branch = primary->memory.branch;
    server->memory.parent = primary->memory.parent;
    server->memory.left_at = primary->memory.left_at;
    sim->streams[id] = (struct stream){
        .primary = server->primary,
        .primary_life = server->primary_life,
        .replica = node,
        .replica_life = machine->life,
        .link = {.id = id,
                 .node = machine->id,
                 .ack_mono_ms = sim_now_of(sim, server->primary).mono_ms},
        .is_open_at_primary = true,
        .is_open_at_replica = true,
        .owes_ack = true,
        .sent = server->memory,
    };
    primary->streams[primary->stream_count++] = server->stream = id;
    server->was_linked = server->has_synced = true;
    server->stream_number++;
    if (!machine->standing.is_in_set) machine->has_lost_data = false;
    note_stream_received(sim, node);
    send_facts(sim, node);
    send_ack(sim, id);
    send_data(sim, id);
    sim_aim_fault(sim, sim_happens(sim, 500) ? node : server->primary, 100);
}

static bool can_continue(const struct server *server, const struct data_set *from) {
    const struct data_set *mine = &server->memory;
    if (server->needs_full_sync || mine->branch == 0) return false;
    return (mine->branch == from->branch && mine->offset <= from->offset) ||
           (mine->branch == from->parent && mine->offset <= from->left_at);
}

/* False while it continues. */
static bool sync_fully(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    if (server->sync_ends_ms == 0) {
        server->awaits_proof = bus_primary_proven_mono_ms(machine->bus) < server->connected_mono_ms;
        if (server->awaits_proof) return false;
        sim_check_new_data(sim, node);
        server->sync_ends_ms = sim->now_ms + SYNC_MIN_MS + sim_draw(sim, SYNC_RANDOM_MS);
        sim_aim_fault(sim, node, 100);
    }
    if (sim->now_ms + SYNC_EMPTY_MS >= server->sync_ends_ms && !server->is_incomplete) {
        sim_trace(sim, node, "deletes its data for those of n%u", server->primary);
        sim_check_discard(sim, node);
        memset(server->memory.values, 0, sizeof(server->memory.values));
        server->is_incomplete = server->needs_full_sync = true;
        drop_replicas(sim, node);
    }
    if (sim->now_ms < server->sync_ends_ms) return false;
    server->memory = sim->machines[server->primary].server.memory;
    server->is_incomplete = server->needs_full_sync = false;
    server->sync_ends_ms = 0;
    sim_trace(sim, node, "has the data of n%u", server->primary);
    sim_note_full_sync(sim, node);
    return true;
}

static bool accepts_replicas(const struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    return sim_is_awake(sim, node) && !bus_awaits_successor(machine->bus) &&
           (!machine->server.replicates || machine->server.stream != 0);
}

static void connect_to_primary(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    const struct machine *primary = &sim->machines[server->primary];
    if (server->primary == node || bus_primary_is_gone(machine->bus) ||
        sim_drops_large(sim, server->primary, node) || !sim_reaches(sim, node, server->primary) ||
        !accepts_replicas(sim, server->primary)) {
        disconnect(sim, node);
    } else if (server->connected_mono_ms == 0 || server->primary_life != primary->life) {
        disconnect(sim, node);
        server->primary_life = primary->life;
        server->connected_mono_ms = sim_now_of(sim, node).mono_ms;
        sim_plan(sim, node, EVENT_REPLICATE, 0, sim_delay_ms(sim) * 2);
    } else if (can_continue(server, &primary->server.memory) || sync_fully(sim, node)) {
        open_stream(sim, node);
    }
}

static void keep_stream(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    struct stream *stream = &sim->streams[server->stream];
    bool is_reachable = stream->is_open_at_primary && sim_is_awake(sim, stream->primary) &&
                        sim_passes(sim, stream->primary, node);
    if (is_reachable && !stream->is_sending) note_stream_received(sim, node);
    bool is_due = sim->now_ms >= stream->acked_ms + ACK_EVERY_MS;
    bool is_reset = sim_passes(sim, node, stream->primary)
                        ? !stream->is_open_at_primary && sim_reaches(sim, node, stream->primary)
                        : sim->partitions_reject;
    if ((is_due && is_reset) || sim->now_ms > server->received_ms + REPL_TIMEOUT_MS) {
        disconnect(sim, node);
        return;
    }
    stream->owes_ack |= is_due;
    send_ack(sim, server->stream);
}

/* A primary finds out that a replica has closed its end when it sends something. */
static void drop_dead_replicas(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    for (uint32_t i = server->stream_count; i-- > 0;) {
        const struct stream *stream = &sim->streams[server->streams[i]];
        bool is_reset = sim_passes(sim, node, stream->replica)
                            ? !stream->is_open_at_replica && sim_reaches(sim, node, stream->replica)
                            : sim->partitions_reject;
        if ((is_reset && sim_happens(sim, 300)) ||
            sim_now_of(sim, node).mono_ms > stream->link.ack_mono_ms + REPL_TIMEOUT_MS)
            close_at_primary(sim, server->streams[i]);
    }
}

void sim_replicate(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    drop_dead_replicas(sim, node);
    if (server->stream != 0)
        keep_stream(sim, node);
    else if (server->replicates)
        connect_to_primary(sim, node);
}

/* ---- Roles ---- */

void sim_follow(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct server *server = &sim->machines[node].server;
    ASSERT(effect->primary_port - FIRST_PORT < PLACES);
    uint32_t primary = sim->places[effect->primary_port - FIRST_PORT];
    if (primary == NOBODY) primary = node; /* It can't follow that primary. */
    server->follow_number = effect->follow_number;
    if (server->replicates && server->primary == primary && !effect->full_resync) return;
    sim_trace(sim, node, "follows n%u", primary);
    sim_close_streams(sim, node);
    sim->machines[node].is_new = false;
    server->replicates = true;
    server->primary = primary;
    server->needs_full_sync |= effect->full_resync;
    server->has_synced = server->has_led = server->is_serving = server->writes_are_paused = false;
    server->reply_count = 0; /* Their clients are disconnected. */
    sim_plan(sim, node, EVENT_REPLICATE, 0, 0);
}

static void begin_branch(struct sim *sim, uint32_t node) {
    struct data_set *memory = &sim->machines[node].server.memory;
    memory->parent = memory->branch;
    memory->left_at = memory->offset;
    memory->branch = ++sim->branch_count;
}

void sim_stop_following(struct sim *sim, uint32_t node) {
    struct server *server = &sim->machines[node].server;
    sim_close_streams(sim, node);
    server->replicates = server->has_synced = false;
}

void sim_lead(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    uint32_t shard = sim->has_no_keys ? NO_SHARD : sim_shard_led(sim, node);
    if (shard != NO_SHARD) {
        sim_trace(sim, node, "leads shard %u with write %u", shard,
                  server->memory.values[HOME_VALUE].write);
        sim_check_winner(sim, node);
        sim_check_leases(sim, node, sim_home_key(sim, node, shard));
        server->memory.shard = shard;
    }
    sim_stop_following(sim, node);
    begin_branch(sim, node);
    machine->served_branch = 0; /* Until nodes.conf names the new one. */
    server->has_led = true;
    server->is_incomplete = server->needs_full_sync = false;
    sim_check_without_log(sim, node);
    if (machine->is_log_on) machine->has_lost_data = false;
    machine->is_in_set_by_election = false;
    sim_aim_fault(sim, node, 200);
}

/* ---- Writes ---- */

void sim_set_value(struct sim *sim, uint32_t node, uint32_t key, uint32_t write) {
    struct data_set *memory = &sim->machines[node].server.memory;
    sim_value(sim, node, key)->write = write;
    if (memory->offset == 0) memory->offset++; /* No real write ends at offset 1. */
    sim_value(sim, node, key)->offset = ++memory->offset;
    feed_replicas(sim, node);
}

void sim_fill(struct sim *sim, uint32_t node) {
    uint32_t shard = sim_shard_led(sim, node);
    sim->machines[node].server.memory.shard = shard;
    sim_set_value(sim, node, sim_home_key(sim, node, shard), sim_new_write(sim, 0));
    sim_save(sim, node);
}

void sim_delete_keys(struct sim *sim, uint32_t node, const uint8_t *slots) {
    struct server *server = &sim->machines[node].server;
    if (server->replicates) return;
    for (uint32_t key = 0; sim->has_moving_keys && key < MOVING_KEYS; key++) {
        if (!slot_bits_has(slots, sim->keys[key].slot)) continue;
        sim_trace(sim, node, "deletes key %u", key);
        sim_set_value(sim, node, key, 0);
    }
    if (server->memory.shard == NO_SHARD) return;
    uint32_t home = sim_home_key(sim, node, server->memory.shard);
    if (!slot_bits_has(slots, sim->keys[home].slot)) return;
    sim_trace(sim, node, "deletes the keys of shard %u", server->memory.shard);
    server->memory.shard = NO_SHARD;
    sim_set_value(sim, node, home, 0);
}
