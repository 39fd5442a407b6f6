/* Only silence may cost writes (clusterbus/README.md, invariant 15).
 *
 * Every acknowledged write to a home key must build on the previous one, whether it was confirmed or
 * not. The check ends for the rest of a run at the first event that may cost writes. Silence is taken
 * from the virtual network, not from the buses.
 */
#include "tests/sim/sim_internal.h"

void sim_allow_loss(struct sim *sim, uint32_t node, const char *cause) {
    if (!sim->may_lose_writes) sim_trace(sim, node, "writes may be lost from now on: %s", cause);
    sim->may_lose_writes = true;
}

void sim_check_acknowledged(struct sim *sim, uint32_t node, uint32_t key, uint32_t write) {
    struct key *state = &sim->keys[key];
    if (sim->may_lose_writes || key < MOVING_KEYS) return;
    if (sim_write_includes(sim, write, state->acknowledged))
        state->acknowledged = write;
    else if (!sim_write_includes(sim, state->acknowledged, write))
        sim_fail(sim, "node %u lacks the acknowledged write %u, although no primary was silent",
                 node, state->acknowledged);
}

/* ---- Silence ---- */

void sim_note_question(struct sim *sim, uint32_t node, uint32_t peer) {
    if (peer < SMALL_CLUSTER_MAX && sim->machines[node].unanswered_ms[peer] == 0)
        sim->machines[node].unanswered_ms[peer] = sim->now_ms;
}

void sim_note_heard(struct sim *sim, uint32_t node, uint32_t peer) {
    if (peer >= SMALL_CLUSTER_MAX) return;
    struct machine *machine = &sim->machines[node];
    sim_watch_silence(sim, node);
    machine->heard_ms[peer] = sim->now_ms;
}

void sim_note_answered(struct sim *sim, uint32_t node, uint32_t peer) {
    if (peer < SMALL_CLUSTER_MAX) sim->machines[node].unanswered_ms[peer] = 0;
}

/* A failure report counts for two node timeouts. */
static bool is_silent_for_most(const struct sim *sim, uint32_t primary, uint32_t viewer) {
    uint32_t votes = 0;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        uint64_t silent_ms = sim->machines[i].silent_ms[primary];
        if (silent_ms != 0 && sim->now_ms - silent_ms <= sim->config.node_timeout_ms * 2)
            votes += sim_votes_of(sim, i);
    }
    return votes * 2 > sim_total_votes(sim, viewer);
}

void sim_watch_silence(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (sim->options.node_count > SMALL_CLUSTER_MAX)
        sim_allow_loss(sim, node, "the cluster is too large for this check");
    for (uint32_t i = 0; i < sim->options.node_count && !sim->may_lose_writes; i++) {
        if (sim_passes(sim, i, node) || machine->cut_ms[i] == 0)
            machine->cut_ms[i] = sim_passes(sim, i, node) ? 0 : sim->now_ms;
        uint64_t since_ms = machine->unanswered_ms[i];
        if (since_ms == 0 || (machine->cut_ms[i] != 0 && machine->cut_ms[i] < since_ms))
            since_ms = machine->cut_ms[i];
        if (since_ms == 0) continue;
        if (machine->heard_ms[i] > since_ms) since_ms = machine->heard_ms[i];
        uint64_t silence_ms = sim->now_ms - since_ms;
        silence_ms += silence_ms * machine->drift_permille / 1000 + 1; /* By the node's clock. */
        if (silence_ms < sim->config.node_timeout_ms) continue;
        machine->silent_ms[i] = sim->now_ms;
        if (!sim->machines[i].server.replicates && is_silent_for_most(sim, i, node))
            sim_allow_loss(sim, i, "it has been silent for a majority");
    }
}
