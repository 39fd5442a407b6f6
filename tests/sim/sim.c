/* Virtual time, the queue of events, and the making of a cluster. */
#include "tests/sim/sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "tests/sim/sim_internal.h"

/* The read lease allows a tenth, of which whole milliseconds take some. */
#define DRIFT_MAX_PERMILLE 80u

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

bool sim_not_yet(struct sim *sim, const char *format, ...) {
    if (sim->is_broken) return false;
    va_list args;
    va_start(args, format);
    vsnprintf(sim->failure, sizeof(sim->failure), format, args);
    va_end(args);
    return false;
}

void sim_set_tracing(struct sim *sim, bool prints_trace) {
    sim->options.prints_trace = prints_trace;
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

void sim_plan(struct sim *sim, uint32_t node, enum event_type type, uint32_t index,
              uint64_t after_ms) {
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + after_ms,
                                      .type = type,
                                      .node = node,
                                      .index = index,
                                      .life = sim->machines[node].life});
}

bool sim_happens(struct sim *sim, uint32_t permille) {
    return permille > 0 && sim_draw(sim, 1000) < permille;
}

/* ---- Running ---- */

static void run_process_event(struct sim *sim, const struct event *event) {
    const struct machine *machine = &sim->machines[event->node];
    if (!sim_is_alive(sim, event->node, event->life)) return;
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
        sim_on_tick(sim, event->node);
        break;
    case EVENT_INPUT:
        sim_step(sim, event->node, &(struct bus_input){.type = (enum bus_input_type)event->index});
        break;
    case EVENT_LOG_WRITTEN:
        sim_on_log_written(sim, event->node);
        break;
    case EVENT_CONF_SYNCED:
        sim_on_conf_synced(sim, event->node);
        break;
    case EVENT_EXIT:
        sim_on_exit(sim, event);
        break;
    case EVENT_HAND_OVER:
        sim_on_hand_over(sim, event);
        break;
    case EVENT_TAKE_OVER:
        sim_on_take_over(sim, event);
        break;
    case EVENT_CLIENT:
        sim_run_clients(sim, event->node);
        break;
    case EVENT_REPLICATE:
        sim_replicate(sim, event->node);
        break;
    case EVENT_STREAM_DATA:
    case EVENT_STREAM_ACK:
    case EVENT_STREAM_CLOSED:
        sim_on_stream(sim, event);
        break;
    default:
        sim_on_network(sim, event);
        break;
    }
}

static void run_event(struct sim *sim, const struct event *event) {
    switch (event->type) {
    case EVENT_RESTART:
        if (sim->machines[event->node].life == event->life) sim_restart(sim, event->node);
        break;
    case EVENT_FAULT:
    case EVENT_AIMED_FAULT:
    case EVENT_PARTITION_ENDS:
        sim_on_fault(sim, event);
        break;
    case EVENT_RELAPSE:
        sim_on_relapse(sim, event->node);
        break;
    case EVENT_LOAD:
        sim_on_load(sim);
        break;
    case EVENT_MOVES:
        sim_run_moves(sim);
        break;
    default:
        run_process_event(sim, event);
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

static void configure(struct sim *sim) {
    const struct sim_options *options = &sim->options;
    struct bus_config *config = &sim->config;
    bus_config_init(config);
    config->node_timeout_ms = options->node_timeout_ms;
    if (options->data_never_too_old) config->replica_validity_factor = 0;
    config->fast_failover = options->fast_failover == SIM_FAST_YES;
    config->fast_if_confirmed = options->fast_failover != SIM_FAST_NO;
    config->allow_replica_migration = !options->replicas_stay;
    config->hands_over_when_late = !options->late_primaries_stay;
    config->log_is_auto = options->log_is_auto;
    config->bootstrap_expect = options->bootstrap_expect;
    memcpy(config->announce_ip, "127.0.0.1", sizeof("127.0.0.1"));
    if (options->has_seeds) memcpy(config->seeds, "all", sizeof("all"));
}

static void create_machine(struct sim *sim, uint32_t node) {
    const struct sim_options *options = &sim->options;
    struct machine *machine = &sim->machines[node];
    machine->sim = sim;
    machine->place = node;
    machine->identity = 1;
    machine->speaks_log = node + options->foreign_count < options->node_count;
    machine->disk.files = options->files == SIM_FILES_MIXED
                              ? (enum sim_files)sim_draw(sim, SIM_FILES_MIXED)
                              : options->files;
    if (options->clocks_drift) machine->drift_permille = sim_draw(sim, 2) * DRIFT_MAX_PERMILLE;
    rng_seed(&machine->rng, rng_next(&sim->rng));
    bus_effects_init(&machine->effects);
    /* A home key is named by a slot in the middle of its shard's first range. */
    uint32_t shard = node % sim_cluster_size(sim);
    if (shard < options->primary_count)
        sim->keys[sim_home_key(sim, node, shard)].slot =
            (uint16_t)((shard * 2 + 1) * BUS_SLOT_COUNT / (options->primary_count * 2) / 3 * 3);
}

static void assign_slots(struct sim *sim) {
    uint32_t primaries = sim->options.primary_count;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        uint32_t shard = i % sim_cluster_size(sim);
        if (shard >= primaries) continue;
        struct slot_range range = {(uint16_t)(shard * BUS_SLOT_COUNT / primaries),
                                   (uint16_t)((shard + 1) * BUS_SLOT_COUNT / primaries - 1)};
        sim_command(sim, i,
                    (struct bus_command){.type = BUS_COMMAND_SET_CONFIG_EPOCH, .epoch = shard + 1});
        sim_command(
            sim, i,
            (struct bus_command){.type = BUS_COMMAND_ADDSLOTS, .ranges = &range, .range_count = 1});
    }
}

/* A node can become a replica when it knows its primary, so the command is repeated. */
static void assign_replicas(struct sim *sim) {
    uint32_t size = sim_cluster_size(sim);
    uint32_t primaries = sim->options.primary_count;
    uint32_t primary_of[SIM_NODES_MAX] = {0};
    struct request requests[SIM_NODES_MAX] = {0};
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        uint32_t shard = sim->options.is_uneven ? sim_draw(sim, primaries) : i % size % primaries;
        primary_of[i] = i - i % size + shard;
        requests[i].result = i % size < primaries ? BUS_OK : BUS_UNKNOWN_NODE;
    }
    uint32_t left = 1;
    for (uint32_t round = 0; left > 0 && round < 1200 && sim_run(sim, 100); round++) {
        left = 0;
        for (uint32_t i = 0; i < sim->options.node_count; i++) {
            if (sim_has_result(sim, &requests[i]) && requests[i].result != BUS_OK)
                requests[i] =
                    sim_command(sim, i,
                                (struct bus_command){.type = BUS_COMMAND_REPLICATE,
                                                     .node = sim_id_of(sim, primary_of[i])});
            left += requests[i].result != BUS_OK;
        }
    }
    if (left > 0) sim_fail(sim, "%u nodes did not meet their primaries", left);
}

struct sim *sim_create(const struct sim_options *options) {
    struct sim *sim = mem_alloc_zero(sizeof(*sim));
    ASSERT(options->node_count <= SIM_NODES_MAX);
    ASSERT(options->cluster_count <= ARRAY_COUNT(sim->logs));
    sim->options = *options;
    if (options->acks_wanted > 0) sim->options.confirmation = SIM_CONFIRMS_ALL;
    rng_seed(&sim->rng, options->seed);
    sim->trace = mem_alloc_zero((size_t)TRACE_LINES * TRACE_CAP);
    sim->machines = mem_alloc_zero(options->node_count * sizeof(struct machine));
    sim->delay_max_ms = sim->fsync_max_ms = 5;
    sim->partitions_reject = options->partitions_reject;
    sim->has_no_keys = true;
    configure(sim);
    for (uint32_t i = 0; i < PLACES; i++)
        sim->places[i] = i < options->node_count ? i : NOBODY;
    for (uint32_t i = 0; i < options->node_count; i++)
        create_machine(sim, i);
    for (uint32_t i = 0; i < options->node_count; i++)
        sim_start(sim, i);
    if (options->bootstrap_expect > 0) return sim;

    assign_slots(sim);
    sim_settle(sim);
    uint32_t size = sim_cluster_size(sim);
    for (uint32_t i = 0; i < options->node_count; i++)
        if (i % size > 0) sim_meet(sim, i - i % size, i);
    assign_replicas(sim);
    sim->claim_count = 0; /* Epochs collide while the nodes meet. */
    return sim;
}

void sim_settle(struct sim *sim) {
    sim->has_no_keys = false;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (sim_shard_led(sim, i) != NO_SHARD) sim_fill(sim, i);
}

void sim_destroy(struct sim *sim) {
    if (sim == NULL) return;
    for (uint32_t i = 0; i < sim->heap_len; i++)
        bus_packet_unref(sim->heap[i].packet);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct machine *machine = &sim->machines[i];
        bus_destroy(machine->bus);
        bus_effects_deinit(&machine->effects);
        outbox_deinit(&machine->outbox);
        sim_disk_deinit(&machine->disk);
        buffer_deinit(&machine->refusal);
        mem_free(machine->out_conns);
    }
    mem_free(sim->machines);
    mem_free(sim->parents);
    mem_free(sim->heap);
    mem_free(sim->conns);
    mem_free(sim->streams);
    mem_free(sim->claims);
    mem_free(sim->trace);
    mem_free(sim);
}
