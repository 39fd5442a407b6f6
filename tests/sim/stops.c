/* Clean stops, without a hand-over of slots: as by SHUTDOWN. */
#include "tests/sim/sim_internal.h"

#define POLL_MS 2u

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
