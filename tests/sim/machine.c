/* A process: it starts, gives its bus inputs, carries out the effects, and dies. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "clusterbus/wire/wire.h"
#include "tests/sim/sim_internal.h"

#define ANSWER_MIN_MS 5000u /* A pending command may take this long, or a node timeout. */
#define ANSWER_SLACK_MS 1000u

static const struct bus_effect save_durably = {.must_fsync = true, .is_barrier = true};

struct bus_now sim_now_of(const struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    uint64_t up_ms = sim->now_ms - machine->booted_ms;
    return (struct bus_now){.mono_ms =
                                START_MONO_MS + up_ms + up_ms * machine->drift_permille / 1000,
                            .wall_ms = START_WALL_MS + sim->now_ms};
}

/* ---- Slots ---- */

bool sim_owns(const struct sim *sim, uint32_t node, uint16_t slot) {
    const struct bus *bus = sim->machines[node].bus;
    if (bus == NULL || !bus_epochs_view(bus).is_primary) return false;
    struct bus_slot_view view;
    bus_slot_view(bus, slot, &view);
    return view.is_mine;
}

uint32_t sim_shard_led(const struct sim *sim, uint32_t node) {
    for (uint32_t shard = 0; shard < sim->options.primary_count; shard++)
        if (sim_owns(sim, node, sim->keys[sim_home_key(sim, node, shard)].slot)) return shard;
    return NO_SHARD;
}

uint32_t sim_owner_of(const struct sim *sim, uint16_t slot) {
    uint32_t best = NOBODY;
    for (uint32_t i = 0; i < sim_cluster_size(sim); i++)
        if (sim_owns(sim, i, slot) &&
            (best == NOBODY || bus_epochs_view(sim->machines[i].bus).mine >
                                   bus_epochs_view(sim->machines[best].bus).mine))
            best = i;
    return best;
}

uint32_t sim_primary_of(const struct sim *sim, uint32_t shard) {
    return sim_owner_of(sim, sim->keys[sim_home_key(sim, 0, shard)].slot);
}

static uint64_t slot_key_count(void *context, uint16_t slot) {
    const struct machine *machine = context;
    const struct sim *sim = machine->sim;
    const struct data_set *memory = &machine->server.memory;
    for (uint32_t key = 0; sim->has_moving_keys && key < MOVING_KEYS; key++)
        if (sim->keys[key].slot == slot)
            return memory->values[key].write != 0 && memory->values[key].label == SLOT_LABEL_NONE;
    return sim_slot_has_keys(slot) && memory->shard == sim_shard_of_slot(sim, slot) &&
           memory->values[HOME_VALUE].write != 0;
}

uint64_t sim_key_count(const struct data_set *data) {
    uint64_t count = 0;
    for (uint32_t i = 0; i <= HOME_VALUE; i++)
        count += data->values[i].write != 0 && data->values[i].label == SLOT_LABEL_NONE;
    return count;
}

static uint64_t key_count(void *context) {
    const struct machine *machine = context;
    return sim_key_count(&machine->server.memory);
}

/* ---- Commands ---- */

static void note_refusal(struct machine *machine, enum bus_result result,
                         const struct bus_result_args *args) {
    buffer_clear(&machine->refusal);
    if (result > BUS_PENDING) bus_result_write(result, args, &machine->refusal);
}

static struct answer *find_answer(const struct sim *sim, uint32_t node, uint64_t ticket) {
    struct machine *machine = &sim->machines[node];
    for (uint32_t i = 0; i < ANSWERS_MAX; i++)
        if (machine->answers[i].ticket == ticket) return &machine->answers[i];
    return NULL;
}

static void on_answer(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct machine *machine = &sim->machines[node];
    struct answer *answer = find_answer(sim, node, effect->ticket);
    if (answer == NULL && machine->answer_count > ANSWERS_MAX) return;
    if (answer == NULL || answer->result != BUS_PENDING || effect->answer == BUS_PENDING) {
        sim_fail(sim, "node %u answered a command that was not pending", node);
        return;
    }
    answer->result = effect->answer;
    answer->epoch = effect->answer_args.epoch;
    note_refusal(machine, effect->answer, &effect->answer_args);
    if (machine->refusal.len > 0)
        sim_trace(sim, node, "answers: %.*s", BYTES_PRINTED(buffer_view(&machine->refusal)));
}

/* A pause of the process begins the wait anew. */
static void check_pending(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    uint64_t timeout_ms = sim->config.node_timeout_ms;
    uint64_t limit_ms = (timeout_ms > ANSWER_MIN_MS ? timeout_ms : ANSWER_MIN_MS) + ANSWER_SLACK_MS;
    for (uint32_t i = 0; i < machine->answer_count && i < ANSWERS_MAX; i++) {
        struct answer *answer = &machine->answers[i];
        if (machine->paused_until_ms == sim->now_ms) answer->waited_ticks = 0;
        if (answer->result == BUS_PENDING && ++answer->waited_ticks > limit_ms / BUS_TICK_MS)
            sim_fail(sim, "node %u does not answer a pending command", node);
    }
}

struct request sim_command(struct sim *sim, uint32_t node, struct bus_command what) {
    struct machine *machine = &sim->machines[node];
    struct request request = {.node = node, .life = machine->life, .result = BUS_NO_MAJORITY};
    if (machine->bus == NULL) return request;
    if (what.type == BUS_COMMAND_FORGET || what.type == BUS_COMMAND_FAILOVER_TAKEOVER)
        sim->may_end_log = true;
    if (what.type == BUS_COMMAND_FAILOVER_FORCE || what.type == BUS_COMMAND_FAILOVER_UNATTENDED ||
        what.type == BUS_COMMAND_FAILOVER_TAKEOVER)
        sim_allow_loss(sim, node, "the operator forces a failover");
    enum bus_result result =
        sim_step(sim, node, &(struct bus_input){.type = BUS_INPUT_COMMAND, .command = what});
    // The server syncs the file before it replies.
    if (what.type == BUS_COMMAND_SAVECONFIG && sim->machines[node].bus != NULL)
        (void)sim_persist(sim, node, &save_durably);
    if (machine->bus == NULL) return request;
    request.result = result;
    request.epoch = machine->effects.result_args.epoch;
    note_refusal(machine, result, &machine->effects.result_args);
    if (result != BUS_PENDING) return request;
    request.ticket = machine->effects.result_args.ticket;
    machine->answers[machine->answer_count++ % ANSWERS_MAX] =
        (struct answer){.ticket = request.ticket, .result = BUS_PENDING};
    return request;
}

bool sim_has_result(const struct sim *sim, struct request *request) {
    if (request->result != BUS_PENDING) return true;
    const struct answer *answer = sim_is_alive(sim, request->node, request->life)
                                      ? find_answer(sim, request->node, request->ticket)
                                      : NULL;
    request->result = answer != NULL ? answer->result : BUS_NO_MAJORITY;
    request->epoch = answer != NULL ? answer->epoch : 0;
    return request->result != BUS_PENDING;
}

bool sim_await(struct sim *sim, struct request *request) {
    while (!sim_has_result(sim, request)) /* check_pending bounds this. */
        if (!sim_run(sim, 1)) return false;
    return !sim->is_broken;
}

enum bus_result sim_order(struct sim *sim, uint32_t node, struct bus_command what) {
    struct request request = sim_command(sim, node, what);
    sim_await(sim, &request);
    return request.result;
}

/* ---- Steps ---- */

static void run_effect(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct machine *machine = &sim->machines[node];
    switch (effect->type) {
    case BUS_EFFECT_SEND:
    case BUS_EFFECT_CONNECT:
    case BUS_EFFECT_CLOSE:
        outbox_add(&machine->outbox, effect);
        sim_flush_outbox(sim, node);
        break;
    case BUS_EFFECT_LOOK_UP:
        sim_look_up(sim, node);
        break;
    case BUS_EFFECT_BECOME_REPLICA:
        if (sim->migration.blocked == node) sim->migration.blocked = NOBODY; /* MIGRATE fails. */
        sim_follow(sim, node, effect);
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
        if (bus_awaits_successor(machine->bus))
            sim_stop_following(sim, node);
        else if (!machine->server.has_led)
            sim_lead(sim, node);
        sim->counts.failovers++;
        break;
    case BUS_EFFECT_STATE:
        machine->outage_count += !effect->is_ok;
        break;
    case BUS_EFFECT_REFUSE_HELD:
        machine->server.reply_count = 0;
        break;
    case BUS_EFFECT_PAUSE_WRITES:
    case BUS_EFFECT_UNPAUSE_WRITES:
        machine->server.writes_are_paused =
            effect->type == BUS_EFFECT_PAUSE_WRITES || machine->server.hand_over_end_ms != 0;
        break;
    case BUS_EFFECT_DELETE_KEYS:
        sim_delete_keys(sim, node, machine->effects.deleted_keys);
        break;
    case BUS_EFFECT_FLUSH_DATASET:
        sim_fail(sim, "node %u deletes its data without an order", node);
        break;
    case BUS_EFFECT_ANSWER:
        on_answer(sim, node, effect);
        break;
    case BUS_EFFECT_WRITE_LOG:
        sim_write_log(sim, node, effect);
        break;
    case BUS_EFFECT_ASK_ACKS:
        sim_ask_acks(sim, node);
        break;
    case BUS_EFFECT_DELIVER:
        machine->delivered_count++;
        break;
    case BUS_EFFECT_LOG:
        sim_trace(sim, node, "%s", effect->text);
        break;
    default:
        break;
    }
}

/* False: the process has died, and this step has no effect. */
static bool persist_if_asked(struct sim *sim, uint32_t node) {
    const struct bus_effects *effects = &sim->machines[node].effects;
    return effects->count == 0 || effects->list[0].type != BUS_EFFECT_PERSIST ||
           sim_persist(sim, node, &effects->list[0]);
}

static void run_effects(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    bool is_new_picture = false;
    for (size_t i = 0; i < machine->effects.count; i++) {
        const struct bus_effect *effect = &machine->effects.list[i];
        is_new_picture |= effect->type == BUS_EFFECT_PERSIST || effect->type == BUS_EFFECT_ROUTES;
        if (effect->type == BUS_EFFECT_PERSIST && i != 0)
            sim_fail(sim, "PERSIST is not the first effect");
        run_effect(sim, node, effect);
    }
    sim_flush_outbox(sim, node);
    if (is_new_picture) sim_check_step(sim, node);
}

static void plan_early_tick(struct sim *sim, uint32_t node, uint64_t now_ms) {
    struct machine *machine = &sim->machines[node];
    uint64_t due_ms = bus_due_mono_ms(machine->bus);
    if (due_ms <= now_ms || due_ms == machine->due_mono_ms) return;
    machine->due_mono_ms = due_ms;
    sim_plan(sim, node, EVENT_INPUT, BUS_INPUT_TICK, due_ms - now_ms);
}

/* Most steps are heartbeats that change nothing, so the log is not checked after them. */
static bool is_routine(const struct bus_input *input, const struct bus_effects *effects) {
    return input->type == BUS_INPUT_PACKET && sim_type_of(input->packet) <= WIRE_PONG &&
           (effects->count == 0 ||
            (effects->count == 1 && effects->list[0].type == BUS_EFFECT_SEND));
}

enum bus_result sim_step(struct sim *sim, uint32_t node, const struct bus_input *input) {
    struct machine *machine = &sim->machines[node];
    struct server *server = &machine->server;
    struct bus_now now = sim_now_of(sim, node);
    struct bus_facts facts;
    sim->counts.steps++;
    struct bus_input tick = {.type = BUS_INPUT_TICK};
    if (input->type == BUS_INPUT_TICK) {
        sim_watch_silence(sim, node);
        tick.usage = sim_usage_of(sim, node);
        input = &tick;
    }
    sim_read_facts(sim, node, &facts);
    bus_set_facts(machine->bus, &facts);
    enum bus_result result = bus_step(machine->bus, input, now, &machine->rng, &machine->effects);
    sim_digest_step(sim, node, input);
    if (!persist_if_asked(sim, node)) return result;
    if (!is_routine(input, &machine->effects)) sim_watch_log(sim, node);
    run_effects(sim, node);
    plan_early_tick(sim, node, now.mono_ms);
    if (server->replicates) return result;
    /* A primary that has restarted begins a new branch, as a replica does that takes over. */
    if (!server->has_led && bus_epochs_view(machine->bus).is_primary &&
        !bus_awaits_successor(machine->bus))
        sim_lead(sim, node);
    /* Clients are quick to find a new primary. */
    bool was_serving = server->is_serving;
    server->is_serving = sim_is_serving(sim, node);
    if (server->is_serving && !was_serving) sim_plan(sim, node, EVENT_CLIENT, 0, 0);
    sim_release_replies(sim, node);
    return result;
}

void sim_on_tick(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (!machine->server.replicates)
        sim_plan(sim, node, EVENT_CLIENT, 0, sim_draw(sim, BUS_TICK_MS));
    sim_plan(sim, node, EVENT_TICK, 0, BUS_TICK_MS);
    sim_replicate(sim, node);
    if (machine->bus == NULL) return;
    sim_note_answers(sim, node);
    sim_step(sim, node, &(struct bus_input){.type = BUS_INPUT_TICK});
    if (machine->bus == NULL) return;
    check_pending(sim, node);
    sim_watch_incumbent(sim, node);
    sim_save_if_due(sim, node);
}

/* ---- Start and end ---- */

static void check_epochs_are_kept(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    struct bus_epochs epochs = bus_epochs_view(machine->bus);
    if (epochs.current < machine->shown.current)
        sim_fail(sim, "node %u came back with current epoch %" PRIu64 ", it had shown %" PRIu64,
                 node, epochs.current, machine->shown.current);
    if (epochs.last_vote < machine->shown.last_vote)
        sim_fail(sim, "node %u has forgotten its vote in epoch %" PRIu64, node,
                 machine->shown.last_vote);
}

void sim_start(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct bus_options options = {.config = sim->config,
                                  .host = {machine, slot_key_count, key_count},
                                  .nodes_conf = buffer_view(&machine->disk.durable),
                                  .log_file = buffer_view(&machine->disk.log),
                                  .checks_invariants = true};
    options.config.tcp_port = (uint16_t)(FIRST_PORT + machine->place);
    options.config.bus_port = (uint16_t)(FIRST_PORT + BUS_PORT_OFFSET + machine->place);
    options.config.speaks_log = machine->speaks_log;
    options.config.speaks_lists = machine->speaks_log || !sim->options.has_other_servers;
    snprintf(options.config.announce_machine, BUS_NAME_CAP, "m%u", node);
    uint32_t zones = sim->options.zone_count;
    if (zones > 0)
        snprintf(options.config.availability_zone, BUS_NAME_CAP, "z%u",
                 (node + node / zones) % zones);
    machine->life++;
    machine->started_term = machine->standing.term;
    machine->has_foreign_process = !machine->speaks_log;
    sim->may_end_log |= machine->has_foreign_process;
    if (machine->is_off) machine->booted_ms = sim->now_ms;
    machine->is_off = false;
    machine->started_ms = sim->now_ms;
    machine->had_clean_stop = machine->has_stop_record;
    machine->has_stop_record = false;
    memset(machine->has_answered_in_time, 0, sizeof(machine->has_answered_in_time));
    memset(machine->is_given_up, 0, sizeof(machine->is_given_up));
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        machine->writes_at_start[i] = sim->machines[i].server.memory.values[HOME_VALUE].write;
    machine->out_count = machine->answer_count = 0;
    machine->paused_until_ms = machine->due_mono_ms = 0;
    memset(machine->answers, 0, sizeof(machine->answers));
    if (bus_create(&options, sim_now_of(sim, node), &machine->rng, &machine->effects,
                   &machine->bus) != STATUS_OK) {
        sim_fail(sim, "node %u cannot read its own nodes.conf", node);
        return;
    }
    const struct bus_input loaded = sim_load(sim, node);
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    machine->id = me.id;
    if (machine->life == 1 || options.nodes_conf.len == 0)
        sim_trace(sim, node, "is %.40s", me.id.text);
    check_epochs_are_kept(sim, node);
    machine->disk.durable_state.epochs = bus_epochs_view(machine->bus);
    outbox_init(&machine->outbox, machine->disk.durable_state.epochs.current);
    if (!persist_if_asked(sim, node)) return;
    if (loaded.loaded == BUS_LOADED_NOTHING && bus_note_no_data(machine->bus) &&
        !sim_persist(sim, node, &save_durably))
        return;
    machine->server.has_files = true;
    run_effects(sim, node);
    sim_plan(sim, node, EVENT_TICK, 0, 1 + sim_draw(sim, BUS_TICK_MS));
    sim_aim_fault(sim, node, 100);
    sim_step(sim, node, &loaded);
}

void sim_crash(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (machine->bus == NULL) return;
    sim_trace(sim, node, machine->is_off ? "loses power" : "crash");
    sim->counts.crashes++;
    sim_allow_loss(sim, node, "its process ends");
    sim_crash_disk(sim, node);
    outbox_deinit(&machine->outbox);
    sim_close_links(sim, node);
    sim_close_streams(sim, node);
    bus_destroy(machine->bus);
    machine->bus = NULL;
    machine->is_log_on = false;
    machine->has_died_empty = machine->server.is_incomplete;
    machine->server = (struct server){.memory.shard = NO_SHARD};
    bus_effects_clear(&machine->effects);
}

void sim_power_off(struct sim *sim, uint32_t node) {
    sim->machines[node].is_off = true;
    sim_crash(sim, node);
}

void sim_restart(struct sim *sim, uint32_t node) {
    if (sim->machines[node].bus != NULL) return;
    sim_trace(sim, node, sim->machines[node].speaks_log ? "restart" : "restart without the log");
    sim_start(sim, node);
}

void sim_restart_in(struct sim *sim, uint32_t node, uint64_t after_ms) {
    sim_plan(sim, node, EVENT_RESTART, 0, after_ms);
}
