/* Slots that move as a whole, with the servers' side as clusterbus/bus.h describes it.
 *
 * The source copies the slot, begins the move, stops serving the slot and sends the rest under the
 * move's id. The target commits. The source waits for the end of the move, and gives it up when that
 * takes too long. Without a log the target just takes the slot, and a source that hears nothing of
 * that takes it back. What the clients see meanwhile is judged by confirmed.c.
 */
#include <inttypes.h>

#include "tests/sim/sim_internal.h"

enum {
    STEP_MS = 30,      /* So often both sides look at a move. */
    BEGIN_STEPS = 40,  /* An idle owner begins a move within about so many steps, */
    SWEEP_STEPS = 10,  /* and deletes a copy within about so many. */
    COPY_MAX_MS = 500, /* For the first copy. */
    PATIENCE_MS = 3000,
    CLAIM_EPOCHS = 10, /* Without a log, a claim is to be newer than elections meanwhile. */
};

bool sim_is_handing_over(const struct sim *sim, uint32_t node, uint32_t key) {
    enum move_stage stage = sim->machines[node].server.moves[key].stage;
    return stage == MOVE_HANDING || stage == MOVE_GIVEN_UP;
}

static struct request command(struct sim *sim, uint32_t node, uint32_t key,
                              struct bus_command what) {
    struct slot_range range = {sim->keys[key].slot, sim->keys[key].slot};
    what.ranges = &range;
    what.range_count = 1;
    return sim_command(sim, node, what);
}

static bool may_write(const struct sim *sim, uint32_t node) {
    return sim_is_serving(sim, node) && !sim->machines[node].server.writes_are_paused;
}

/* ---- The source ---- */

static void end_export(struct sim *sim, uint32_t node, uint32_t key) {
    bool is_mine = sim_owns(sim, node, sim->keys[key].slot);
    sim_trace(sim, node, "key %u: the move has ended, %s", key, is_mine ? "mine" : "not mine");
    sim->counts.whole_moves += !is_mine;
    bool is_given_up = sim->machines[node].server.moves[key].stage == MOVE_GIVEN_UP;
    sim->machines[node].server.moves[key].stage = MOVE_NONE;
    if (!is_given_up) command(sim, node, key, (struct bus_command){.type = BUS_COMMAND_END_MOVE});
}

static void begin_copy(struct sim *sim, uint32_t node, uint32_t key) {
    uint32_t target = sim_primary_of(sim, sim_draw(sim, sim->options.primary_count));
    if (target == NOBODY || target == node) return;
    sim_set_value(sim, node, key, sim_value(sim, node, key)->write, true);
    sim->machines[node].server.moves[key] =
        (struct move_part){.stage = MOVE_COPYING,
                           .target = target,
                           .until_ms = sim->now_ms + sim_draw(sim, COPY_MAX_MS)};
}

static void hand_over(struct sim *sim, uint32_t node, uint32_t key) {
    struct move_part *part = &sim->machines[node].server.moves[key];
    part->stage = MOVE_HANDING;
    part->id = part->request.epoch;
    /* Some sources are impatient, so that their abort races with the commit. */
    part->until_ms = sim->now_ms + (sim_happens(sim, 200) ? sim_draw(sim, 200) : PATIENCE_MS);
    sim_trace(sim, node, "key %u: move %" PRIu64 " to n%u", key, part->id, part->target);
    sim->parcels[key] = (struct parcel){.arrives_ms = sim->now_ms + sim_delay_ms(sim),
                                        .source = node,
                                        .target = part->target,
                                        .target_life = sim->machines[part->target].life,
                                        .id = part->id,
                                        .write = sim_value(sim, node, key)->write};
    sim_aim_fault(sim, sim_happens(sim, 500) ? node : part->target, 100);
}

static struct request take_slot(struct sim *sim, uint32_t node, uint32_t key, uint64_t epochs) {
    uint64_t epoch = bus_epochs_view(sim->machines[node].bus).current + epochs;
    sim->has_moved_without_log = true;
    return command(sim, node, key,
                   (struct bus_command){.type = BUS_COMMAND_TAKE_SLOTS, .epoch = epoch});
}

static void await_claim(struct sim *sim, uint32_t node, uint32_t key) {
    struct machine *machine = &sim->machines[node];
    uint64_t limit_ms = machine->server.moves[key].until_ms + 2000 + sim->config.node_timeout_ms;
    sim->has_moved_without_log = true;
    if (machine->is_log_on || !sim_owns(sim, node, sim->keys[key].slot) ||
        (sim->now_ms >= limit_ms && bus_is_ok(machine->bus) &&
         take_slot(sim, node, key, CLAIM_EPOCHS * 2).result == BUS_OK))
        end_export(sim, node, key);
}

static void await_end(struct sim *sim, uint32_t node, uint32_t key) {
    struct machine *machine = &sim->machines[node];
    struct move_part *part = &machine->server.moves[key];
    enum bus_move_state state =
        part->id != 0 ? bus_move_state(machine->bus, part->id) : BUS_MOVE_UNKNOWN;
    if (state == BUS_MOVE_ENDED) {
        end_export(sim, node, key);
    } else if (state == BUS_MOVE_UNKNOWN) {
        await_claim(sim, node, key);
    } else if (sim->now_ms >= part->until_ms && part->stage == MOVE_HANDING) {
        sim_trace(sim, node, "key %u: gives the move up", key);
        part->stage = MOVE_GIVEN_UP;
        command(sim, node, key, (struct bus_command){.type = BUS_COMMAND_END_MOVE});
    }
}

/* ---- The target ---- */

static void receive_parcel(struct sim *sim, uint32_t key) {
    struct parcel parcel = sim->parcels[key];
    uint32_t node = parcel.target;
    struct machine *machine = &sim->machines[node];
    struct move_part *part = &machine->server.moves[key];
    bool is_alive = sim_is_alive(sim, node, parcel.target_life);
    if (is_alive && (!sim_is_awake(sim, node) || !sim_passes(sim, parcel.source, node))) return;
    sim->parcels[key].arrives_ms = 0;
    if (!is_alive || !may_write(sim, node) || part->stage != MOVE_NONE ||
        sim_owns(sim, node, sim->keys[key].slot))
        return;
    sim_trace(sim, node, "key %u: has write %u by move %" PRIu64, key, parcel.write, parcel.id);
    sim_set_value(sim, node, key, parcel.write, true);
    if (parcel.id == 0 ||
        (!bus_is_bound(machine->bus) && bus_move_state(machine->bus, parcel.id) != BUS_MOVE_OPEN)) {
        if (sim->now_ms < parcel.arrives_ms + PATIENCE_MS) take_slot(sim, node, key, CLAIM_EPOCHS);
        return;
    }
    struct request request = command(
        sim, node, key, (struct bus_command){.type = BUS_COMMAND_COMMIT_MOVE, .epoch = parcel.id});
    if (request.result == BUS_PENDING)
        *part = (struct move_part){.stage = MOVE_COMMITTING, .id = parcel.id, .request = request};
}

/* ---- Both ---- */

static void run_idle_part(struct sim *sim, uint32_t node, uint32_t key) {
    const struct value *value = sim_value(sim, node, key);
    if (!sim->machines[node].server.has_led) return;
    if (value->is_copy) {
        if (sim_draw(sim, SWEEP_STEPS) != 0 || !may_write(sim, node)) return;
        bool is_mine = sim_owns(sim, node, sim->keys[key].slot);
        if (!is_mine) sim_trace(sim, node, "key %u: deletes its copy", key);
        sim_set_value(sim, node, key, is_mine ? value->write : 0, false);
    } else if (sim->begins_moves && sim_draw(sim, BEGIN_STEPS) == 0 && may_write(sim, node) &&
               sim_owns(sim, node, sim->keys[key].slot)) {
        begin_copy(sim, node, key);
    }
}

static void run_part(struct sim *sim, uint32_t node, uint32_t key) {
    struct machine *machine = &sim->machines[node];
    struct move_part *part = &machine->server.moves[key];
    switch (part->stage) {
    case MOVE_NONE:
        run_idle_part(sim, node, key);
        break;
    case MOVE_COPYING:
        if (sim->now_ms < part->until_ms) break;
        part->stage = MOVE_BEGINNING;
        part->request = command(sim, node, key,
                                (struct bus_command){.type = BUS_COMMAND_BEGIN_MOVE,
                                                     .node = sim_id_of(sim, part->target)});
        break;
    case MOVE_BEGINNING:
        if (!sim_has_result(sim, &part->request)) break;
        if (part->request.result == BUS_OK && machine->server.has_led)
            hand_over(sim, node, key);
        else
            end_export(sim, node, key);
        break;
    case MOVE_HANDING:
    case MOVE_GIVEN_UP:
        await_end(sim, node, key);
        break;
    case MOVE_COMMITTING:
        if (sim_has_result(sim, &part->request)) part->stage = MOVE_COMMITTED;
        break;
    case MOVE_COMMITTED:
        if (bus_move_state(machine->bus, part->id) != BUS_MOVE_OPEN) part->stage = MOVE_NONE;
        break;
    }
}

void sim_run_moves(struct sim *sim) {
    if (!sim->has_moving_keys) return;
    for (uint32_t key = 0; key < WHOLE_KEYS; key++) {
        uint64_t arrives_ms = sim->parcels[key].arrives_ms;
        if (arrives_ms != 0 && arrives_ms <= sim->now_ms) receive_parcel(sim, key);
        for (uint32_t i = 0; i < sim->options.node_count; i++)
            if (sim_is_awake(sim, i)) run_part(sim, i, key);
    }
    sim_run_migration(sim);
    sim_plan(sim, 0, EVENT_MOVES, 0, STEP_MS);
}

void sim_start_moves(struct sim *sim) {
    sim->has_moving_keys = sim->begins_moves = true;
    sim->migration.blocked = NOBODY;
    for (uint32_t key = 0; key < MOVING_KEYS; key++) {
        struct key *state = &sim->keys[key];
        state->slot = (uint16_t)(key * BUS_SLOT_COUNT / MOVING_KEYS / 3 * 3 + 301);
        uint32_t owner = sim_owner_of(sim, state->slot);
        state->has_owner = true;
        state->owner = sim->machines[owner].id;
        sim_set_value(sim, owner, key, sim_new_write(sim, 0), false);
    }
    sim_plan(sim, 0, EVENT_MOVES, 0, STEP_MS);
}

/* ---- The end ---- */

/* What `--cluster fix` does. A move without a log, or one that an exception has hit, may leave
 * marks and keys behind; only the former may leave a slot without an owner. */
static void fix_slot(struct sim *sim, uint32_t key) {
    uint16_t slot = sim->keys[key].slot;
    uint32_t owner = sim_owner_of(sim, slot);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (!sim_is_awake(sim, i) || !sim->machines[i].server.has_led) continue;
        struct bus_slot_view view;
        bus_slot_view(sim->machines[i].bus, slot, &view);
        const struct value *value = sim_value(sim, i, key);
        if (!view.is_mine && owner != NOBODY && value->write != 0 && !value->is_copy)
            sim_set_value(sim, i, key, 0, false);
        if (view.is_migrating || view.is_importing)
            sim_command(sim, i,
                        (struct bus_command){.type = BUS_COMMAND_SETSLOT_STABLE, .slot = slot});
        if (owner == NOBODY && sim->has_moved_without_log && i == sim_primary_of(sim, 0)) {
            sim_trace(sim, i, "operator: takes slot %u, which has no owner", slot);
            sim_begin_era(sim, key);
            sim_command(sim, i,
                        (struct bus_command){.type = BUS_COMMAND_SETSLOT_NODE,
                                             .slot = slot,
                                             .node = sim_id_of(sim, i)});
            sim_command(sim, i, (struct bus_command){.type = BUS_COMMAND_BUMPEPOCH});
        }
    }
}

static bool has_ended(struct sim *sim, uint32_t key) {
    if (key == MIGRATED_KEY)
        return sim->migration.step == MIGRATION_NONE ||
               sim_not_yet(sim, "the move key by key stays at step %d", (int)sim->migration.step);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        enum move_stage stage = sim->machines[i].server.moves[key].stage;
        if (stage != MOVE_NONE)
            return sim_not_yet(sim, "the move of key %u stays at stage %d on node %u", key,
                               (int)stage, i);
    }
    return true;
}

static bool is_at_rest(struct sim *sim, uint32_t key) {
    uint32_t owners = 0;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (sim->machines[i].bus == NULL) continue;
        struct bus_slot_view view;
        bus_slot_view(sim->machines[i].bus, sim->keys[key].slot, &view);
        owners += view.is_mine;
        if (view.is_migrating || view.is_importing || sim_value(sim, i, key)->is_copy)
            return sim_not_yet(sim, "the move of key %u has left a mark or a copy on node %u", key,
                               i);
    }
    return owners == 1 || sim_not_yet(sim, "key %u has %u owners", key, owners);
}

bool sim_end_moves(struct sim *sim, uint64_t limit_ms) {
    uint64_t end_ms = sim->now_ms + limit_ms;
    sim->begins_moves = false;
    while (sim->now_ms < end_ms && sim_run(sim, 1000)) {
        bool is_done = true;
        bool may_fix = sim->now_ms + limit_ms >= end_ms + PATIENCE_MS;
        for (uint32_t key = 0; key < MOVING_KEYS; key++) {
            bool is_over = has_ended(sim, key);
            if (may_fix && (is_over || sim_owner_of(sim, sim->keys[key].slot) == NOBODY))
                fix_slot(sim, key);
            is_done = is_done && is_over && is_at_rest(sim, key);
        }
        if (is_done && may_fix && sim_views_agree(sim)) return true;
    }
    return false;
}
