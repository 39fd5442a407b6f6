/* Automatic failover never replaces a serving primary that most voters reach.
 *
 * Reachability is taken from the virtual network, not from the buses. An election that was begun for
 * a good reason may end after that reason, so the primary must have been healthy for some time.
 */
#include "tests/sim/sim_internal.h"

#define SETTLE_MS 1500u /* With the node timeout: until links are back and elections have ended. */
#define CALM_DELAY_MS 64u

static bool is_calm(const struct sim *sim, uint32_t node) {
    return sim->loss_permille == 0 && sim->delay_max_ms <= CALM_DELAY_MS &&
           sim->fsync_max_ms <= CALM_DELAY_MS && !sim_is_syncing(&sim->machines[node].disk) &&
           sim->machines[node].disk.fails_until_ms <= sim->now_ms;
}

static void keep_since(uint64_t *since_ms, bool holds, uint64_t now_ms) {
    if (!holds || *since_ms == 0) *since_ms = holds ? now_ms : 0;
}

void sim_watch_incumbent(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (sim->options.node_count > SMALL_CLUSTER_MAX) return;
    if (!is_calm(sim, node)) sim->disturbed_ms = sim->now_ms;
    keep_since(&machine->serving_ms, machine->server.is_serving, sim->now_ms);
    for (uint32_t i = 0; i < sim->options.node_count && machine->serving_ms != 0; i++)
        keep_since(&machine->received_ms[i], i == node || sim_has_sound_path(sim, node, i),
                   sim->now_ms);
}

static bool has_run_since(const struct sim *sim, uint32_t node, uint64_t since_ms) {
    const struct machine *machine = &sim->machines[node];
    return machine->bus != NULL && machine->started_ms <= since_ms &&
           machine->paused_until_ms <= since_ms;
}

/* The voters are those of the log, or without one the primaries with slots. */
static bool is_reached_by_most(const struct sim *sim, uint32_t primary, uint64_t since_ms) {
    const struct machine *machine = &sim->machines[primary];
    struct bus_log_view log;
    struct bus_status status;
    bus_log_view(machine->bus, &log);
    bus_status_view(machine->bus, &status);
    bool has_log = bus_has_log(machine->bus);
    uint32_t total = has_log ? log.total_weight : status.size;
    uint32_t weight = 0;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view view;
        if (machine->received_ms[i] == 0 || machine->received_ms[i] > since_ms ||
            !has_run_since(sim, i, since_ms) || !sim_reaches(sim, primary, i) ||
            !bus_node_find(machine->bus, sim_id_of(sim, i), &view))
            continue;
        bus_log_view(sim->machines[i].bus, &log);
        weight += has_log ? log.own_weight : view.slot_count > 0;
    }
    return weight * 2 > total;
}

void sim_check_incumbent(struct sim *sim, uint32_t winner, const struct node_id *former) {
    const struct machine *machine = &sim->machines[winner];
    uint64_t span_ms = sim->config.node_timeout_ms + SETTLE_MS;
    if (sim->now_ms < span_ms + ORDER_MS) return;
    uint64_t since_ms = sim->now_ms - span_ms;
    if (machine->ordered_ms > since_ms - ORDER_MS || machine->paused_until_ms > since_ms ||
        sim->disturbed_ms > since_ms)
        return;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        if (i != winner && node_id_equal(&other->id, former) && other->server.is_serving &&
            other->serving_ms != 0 && other->serving_ms <= since_ms &&
            has_run_since(sim, i, since_ms) && is_reached_by_most(sim, i, since_ms))
            sim_fail(sim, "node %u is elected over node %u, which serves and most voters reach",
                     winner, i);
    }
}
