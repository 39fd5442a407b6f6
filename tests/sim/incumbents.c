/* Automatic failover never replaces a serving primary that most voters reach.
 *
 * Reachability is taken from the virtual network, not from the buses. An election that was begun for
 * a good reason may end after that reason, so the primary must have been healthy for some time.
 */
#include "server/base/minmax.h"
#include "tests/sim/sim_internal.h"

#define SETTLE_MS 1500u /* With the node timeout: until links are back and elections have ended. */
#define CALM_DELAY_MS 64u
#define LATENESS_CALM_MS 2000u /* The least calm time (cluster-bus.md, 4.9). */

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

/* Whether a replica of the node has won an election, of which the node may not know. */
static bool is_replaced(const struct sim *sim, uint32_t node) {
    struct bus_node_view own, view;
    if (!bus_node_find(sim->machines[node].bus, sim_id_of(sim, node), &own)) return false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        if (i != node && other->bus != NULL &&
            other->server.memory.shard == sim->machines[node].server.memory.shard &&
            bus_node_find(other->bus, sim_id_of(sim, i), &view) && view.slot_count > 0 &&
            view.config_epoch > own.config_epoch)
            return true;
    }
    return false;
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
        weight += has_log ? log.own_weight : view.slot_count > 0 && !is_replaced(sim, i);
    }
    return weight * 2 > total;
}

/* A handover may rest on late answers, which a node remembers for the calm time. */
static uint64_t reason_lasts_ms(const struct sim *sim, const struct machine *primary) {
    uint64_t timeout_ms = sim->config.node_timeout_ms;
    return primary->server.writes_are_paused ? max_u64(timeout_ms, LATENESS_CALM_MS) : timeout_ms;
}

static void check_primary(struct sim *sim, uint32_t winner, uint32_t primary) {
    const struct machine *machine = &sim->machines[winner];
    const struct machine *other = &sim->machines[primary];
    uint64_t span_ms = reason_lasts_ms(sim, other) + SETTLE_MS;
    if (sim->now_ms < span_ms + ORDER_MS) return;
    uint64_t since_ms = sim->now_ms - span_ms;
    if (machine->ordered_ms > since_ms - ORDER_MS || machine->paused_until_ms > since_ms ||
        sim->disturbed_ms > since_ms)
        return;
    /* A cut delays a handover that was requested before it. */
    uint64_t linked_ms = other->received_ms[winner];
    if (other->server.writes_are_paused && (linked_ms == 0 || linked_ms > since_ms)) return;
    if (other->server.is_serving && other->serving_ms != 0 && other->serving_ms <= since_ms &&
        has_run_since(sim, primary, since_ms) && is_reached_by_most(sim, primary, since_ms))
        sim_fail(sim, "node %u is elected over node %u, which serves and most voters reach", winner,
                 primary);
}

void sim_check_incumbent(struct sim *sim, uint32_t winner, const struct node_id *former) {
    if (sim->options.node_count > SMALL_CLUSTER_MAX) return;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (i != winner && node_id_equal(&sim->machines[i].id, former))
            check_primary(sim, winner, i);
    }
}
