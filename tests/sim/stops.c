/* Clean stops: as by SHUTDOWN, or as by SIGTERM, at which a primary hands its slots over first. */
#include "tests/sim/sim_internal.h"

#define POLL_MS 2u
#define HAND_OVER_POLL_MS 20u
#define CATCH_UP_MS 2000u  /* shutdown-timeout */
#define HAND_OVER_MS 7000u /* As in the server. */

void sim_shut_down(struct sim *sim, uint32_t node, uint32_t down_ms) {
    struct server *server = &sim->machines[node].server;
    if (!sim_is_awake(sim, node) || server->stopping_mono_ms != 0) return;
    sim_trace(sim, node, "operator: SHUTDOWN");
    server->stopping_mono_ms = sim_now_of(sim, node).mono_ms;
    sim_plan(sim, node, EVENT_EXIT, down_ms, 0);
    sim_step(sim, node, &(struct bus_input){.type = BUS_INPUT_FACTS});
}

void sim_on_exit(struct sim *sim, const struct event *event) {
    uint32_t node = event->node;
    if (bus_is_resigning(sim->machines[node].bus, sim_now_of(sim, node).mono_ms)) {
        sim_plan(sim, node, EVENT_EXIT, event->index, POLL_MS);
        return;
    }
    sim_save(sim, node);
    sim->machines[node].has_stop_record = sim->machines[node].server.has_led && !sim_confirms(sim);
    sim_crash(sim, node);
    if (event->index != 0) sim_restart_in(sim, node, event->index);
}

void sim_terminate(struct sim *sim, uint32_t node, uint32_t down_ms) {
    struct server *server = &sim->machines[node].server;
    if (!sim_is_awake(sim, node) || server->stopping_mono_ms != 0 || server->hand_over_end_ms != 0)
        return;
    if (!server->has_led || server->stream_count == 0) return sim_shut_down(sim, node, down_ms);
    sim_trace(sim, node, "operator: SIGTERM");
    server->writes_are_paused = true;
    server->hand_over_end_ms = sim->now_ms + CATCH_UP_MS;
    sim_ask_acks(sim, node);
    sim_plan(sim, node, EVENT_HAND_OVER, down_ms, 0);
}

/* The order goes through the replication stream, so it comes after all data. */
static void order_take_over(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    struct node_id target;
    sim_step(sim, node, &(struct bus_input){.type = BUS_INPUT_FACTS});
    if (machine->bus == NULL ||
        !bus_hand_over_target(machine->bus, server->memory.offset, false, &target))
        return;
    server->has_ordered = true;
    server->hand_over_end_ms = sim->now_ms + HAND_OVER_MS;
    for (uint32_t i = 0; i < server->stream_count; i++) {
        const struct stream *stream = &sim->streams[server->streams[i]];
        if (node_id_equal(&stream->link.node, &target) &&
            sim_is_alive(sim, stream->replica, stream->replica_life))
            sim_plan(sim, stream->replica, EVENT_TAKE_OVER, server->streams[i], sim_delay_ms(sim));
    }
    sim_aim_fault(sim, node, 100);
}

void sim_on_hand_over(struct sim *sim, const struct event *event) {
    uint32_t node = event->node;
    const struct server *server = &sim->machines[node].server;
    if (server->replicates || sim->now_ms >= server->hand_over_end_ms) {
        sim->counts.hand_overs += server->replicates && server->has_ordered;
        sim_shut_down(sim, node, event->index);
        return;
    }
    sim_plan(sim, node, EVENT_HAND_OVER, event->index, HAND_OVER_POLL_MS);
    if (!server->has_ordered && server->stopping_mono_ms == 0) order_take_over(sim, node);
}

/* Unlike an operator's FORCE, this order is no excuse for the loss of a confirmed write. */
void sim_on_take_over(struct sim *sim, const struct event *event) {
    const struct stream *stream = &sim->streams[event->index];
    uint32_t node = event->node;
    if (!stream->is_open_at_replica || !sim_passes(sim, stream->primary, node)) return;
    sim_trace(sim, node, "n%u orders it to take over", stream->primary);
    sim->machines[node].ordered_ms = sim->now_ms;
    sim_aim_fault(sim, node, 100);
    sim_command(sim, node, (struct bus_command){.type = BUS_COMMAND_FAILOVER_UNATTENDED});
}
