/* Links with a bandwidth and a queue, and the load that fills them: see load.h. */
#include "tests/sim/load.h"

#include "tests/sim/sim_internal.h"

#define STEP_MS 20u
#define RUN_MS 100u /* Between two pauses of a process. */
#define RETRANSMIT_MS 200u
/* TCP fills a queue until it overflows, and then backs off. */
#define FILL_MIN_PERCENT 70u
#define FILL_MAX_PERCENT 101u

/* ---- Links ---- */

void sim_limit_links(struct sim *sim, struct sim_link_speed speed) {
    sim->link_speed = speed;
    sim_trace(sim, 0, "links carry %u bytes/ms, with queues of %u ms", speed.bytes_per_ms,
              speed.queue_ms);
}

static uint64_t backlog_us(const struct sim *sim, const struct pipe *pipe) {
    uint64_t now_us = sim->now_ms * 1000;
    return pipe->empty_at_us > now_us ? pipe->empty_at_us - now_us : 0;
}

/* Returns how long the bytes take to pass. */
static uint64_t enqueue_ms(struct sim *sim, struct pipe *pipe, uint64_t len) {
    uint64_t wait_us = backlog_us(sim, pipe);
    bool is_dropped = wait_us > (uint64_t)sim->link_speed.queue_ms * 1000;
    wait_us += len * 1000 / sim->link_speed.bytes_per_ms;
    pipe->empty_at_us = sim->now_ms * 1000 + wait_us;
    return is_dropped ? RETRANSMIT_MS + wait_us * 2 / 1000 : wait_us / 1000;
}

uint64_t sim_queue_ms(struct sim *sim, uint32_t from, uint32_t to, uint64_t len) {
    if (sim->link_speed.bytes_per_ms == 0) return 0;
    uint64_t output_ms = enqueue_ms(sim, &sim->machines[from].output, len);
    uint64_t input_ms = enqueue_ms(sim, &sim->machines[to].input, len);
    return output_ms > input_ms ? output_ms : input_ms;
}

/* ---- Load ---- */

static void fill(struct sim *sim, struct pipe *pipe) {
    uint64_t percent = FILL_MIN_PERCENT + sim_draw(sim, FILL_MAX_PERCENT - FILL_MIN_PERCENT + 1);
    uint64_t goal_us = sim->link_speed.queue_ms * percent * 10;
    if (goal_us <= backlog_us(sim, pipe)) return;
    uint64_t len = (goal_us - backlog_us(sim, pipe)) * sim->link_speed.bytes_per_ms / 1000;
    pipe->data_bytes += len;
    enqueue_ms(sim, pipe, len);
}

static void load_machine(struct sim *sim, struct machine *machine) {
    const struct sim_load *load = &sim->load;
    if (load->fills_output) fill(sim, &machine->output);
    if (load->fills_input) fill(sim, &machine->input);
    if (load->pause_ms == 0 || sim->now_ms < machine->paused_until_ms + RUN_MS) return;
    machine->paused_until_ms = sim->now_ms + load->pause_ms;
    machine->cpu_us += (uint64_t)(load->pause_ms + RUN_MS) * load->cpu_quota_permille;
}

void sim_on_load(struct sim *sim) {
    const struct sim_load *load = &sim->load;
    if (sim->loaded_count == 0) return;
    sim_plan(sim, 0, EVENT_LOAD, 0, STEP_MS);
    if (load->rest_ms != 0 && sim->now_ms % (load->burst_ms + load->rest_ms) >= load->burst_ms)
        return;
    for (uint32_t shard = 0; shard < sim->loaded_count; shard++) {
        uint32_t primary = sim_primary_of(sim, shard);
        if (primary != NOBODY) load_machine(sim, &sim->machines[primary]);
    }
}

void sim_set_load(struct sim *sim, uint32_t shard_count, struct sim_load load) {
    if (sim->loaded_count == 0) sim_plan(sim, 0, EVENT_LOAD, 0, 0);
    sim->loaded_count = shard_count;
    sim->load = load;
    sim_trace(sim, 0,
              "load on %u shards: output %d, input %d, pauses of %u ms, quota %u, bursts of %u ms, "
              "rests of %u ms, values of %u bytes",
              shard_count, load.fills_output, load.fills_input, load.pause_ms,
              load.cpu_quota_permille, load.burst_ms, load.rest_ms, load.value_bytes);
}

struct bus_usage sim_usage_of(const struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    return (struct bus_usage){.cpu_us = machine->cpu_us,
                              .sent_bytes = machine->output.data_bytes,
                              .received_bytes = machine->input.data_bytes,
                              .cpu_quota_permille = sim->load.cpu_quota_permille,
                              .was_stalled = machine->sickness.ailment == SIM_BUSY};
}

uint32_t sim_value_bytes(const struct sim *sim, uint32_t node) {
    return sim->machines[node].server.memory.shard < sim->loaded_count ? sim->load.value_bytes : 0;
}

/* ---- The check ---- */

/* On a full link, one stream can stall again and again while its sibling's flows. */
static bool may_leave_set(const struct sim *sim, uint32_t node) {
    if (!sim->load.fills_output && !sim->load.fills_input) return false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        if (other->standing.is_in_sync && other->server.replicates &&
            other->server.primary == sim->machines[node].server.primary)
            return true;
    }
    return false;
}

bool sim_check_load(struct sim *sim, uint64_t duration_ms, uint32_t failovers_max) {
    uint32_t primaries[SIM_NODES_MAX];
    uint32_t failover_counts[SIM_NODES_MAX] = {0};
    bool was_in_sync[SIM_NODES_MAX];
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        primaries[i] = i < sim->options.primary_count ? sim_primary_of(sim, i) : NOBODY;
        was_in_sync[i] = sim->machines[i].standing.is_in_sync;
    }
    uint64_t failovers = sim->counts.failovers;
    uint64_t end_ms = sim->now_ms + duration_ms;
    while (sim->now_ms < end_ms && sim_run(sim, STEP_MS) && !sim->may_lose_writes) {
        for (uint32_t shard = 0; shard < sim->options.primary_count; shard++) {
            uint32_t primary = sim_primary_of(sim, shard);
            if (primary == NOBODY || primary == primaries[shard]) continue;
            primaries[shard] = primary;
            if (++failover_counts[shard] > failovers_max)
                sim_fail(sim, "load causes failover %u of shard %u", failover_counts[shard], shard);
        }
        for (uint32_t i = 0; i < sim->options.node_count && sim->counts.failovers == failovers; i++)
            if (was_in_sync[i] && !sim->machines[i].standing.is_in_sync && !may_leave_set(sim, i))
                sim_fail(sim, "load takes node %u out of the in-sync set", i);
    }
    return !sim->is_broken;
}
