/* Rounds of the fan-out in a simulated cluster of three primaries and three replicas. Slots move
 * atomically and key by key, moves are cancelled, primaries fail, news spreads late, and messages
 * are delayed or lost. Every round that ends must have counted each key once. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/fanout/core/coverage.h"

enum { NODES = 6, SLOTS = 3, SLOT_KEYS = 3, KEYS = SLOTS * SLOT_KEYS, NONE = -1 };
enum { STEPS = 3000, CALM_STEPS_MAX = 2000, SEEDS = 150 };

/* A safeguard that a run leaves out, to show that the simulation needs it. */
enum flaw { NO_FLAW, NO_CHECK_OF_CLAIMS, NO_REFERRALS, NO_SKIPPED_KEYS, NO_QUIET_TIME };

/* Sets of keys are masks. Nodes 2n and 2n + 1 are a shard. */
struct node {
    bool is_primary;
    uint32_t keys;
    int owner[SLOTS]; /* As it believes. */
    int target[SLOTS];
    bool is_handing_over[SLOTS];
    struct departures *departures;
};

struct task {
    enum { UNUSED_TASK, SENT, RUNNING, ANSWERED } stage;
    struct assignment assignment;
    struct pending_claim pending;
    uint32_t skipped, listed, part;
    int next_key;
};

struct sim {
    struct rng rng;
    enum flaw flaw;
    uint64_t now_us;
    struct node nodes[NODES];
    int owner[SLOTS]; /* In truth. */

    int entry;
    struct coverage coverage;
    struct task tasks[SLOTS];
    uint32_t skipped, counted;
    bool is_wrong;
    unsigned round_count;
};

static int draw(struct sim *sim, int bound) {
    return (int)rng_below(&sim->rng, (uint64_t)bound);
}

static uint32_t keys_of(int slot) {
    return ((1u << SLOT_KEYS) - 1) << slot * SLOT_KEYS;
}

/* The nodes' clocks do not agree. */
static uint64_t clock_of(const struct sim *sim, int node) {
    return sim->now_us + (uint64_t)node * 1000000;
}

/* -- the cluster -- */

static void note_departure(struct sim *sim, int node, int slot) {
    departures_note(sim->nodes[node].departures, (uint32_t)slot, clock_of(sim, node));
}

static void learn(struct sim *sim, int index, int slot) {
    struct node *node = &sim->nodes[index];
    if (node->owner[slot] == sim->owner[slot]) return;
    const struct route_change change = {
        .me = node,
        .old_owner = &sim->nodes[node->owner[slot]],
        .new_owner = &sim->nodes[sim->owner[slot]],
        .old_target = node->target[slot] == NONE ? NULL : &sim->nodes[node->target[slot]],
        .has_keys = (node->keys & keys_of(slot)) != 0,
    };
    if (route_change_is_departure(&change)) note_departure(sim, index, slot);
    if (node->owner[slot] == index) node->keys &= ~keys_of(slot);
    node->owner[slot] = sim->owner[slot];
    node->target[slot] = NONE;
    node->is_handing_over[slot] = false;
}

static void begin_move(struct sim *sim, int slot) {
    struct node *source = &sim->nodes[sim->owner[slot]];
    int target = draw(sim, NODES);
    if (!sim->nodes[target].is_primary || target == sim->owner[slot]) return;
    learn(sim, target, slot);
    if (draw(sim, 3) > 0) {
        source->target[slot] = target;
        return;
    }
    source->is_handing_over[slot] = true;
    sim->nodes[target].keys |= keys_of(slot);
    sim->owner[slot] = target;
    learn(sim, target, slot);
}

/* One half of a MIGRATE. Between the two a key is on both nodes, perhaps for long. */
static void migrate(struct sim *sim, int slot, int from, int to) {
    uint32_t key = sim->nodes[from].keys & 1u << (slot * SLOT_KEYS + draw(sim, SLOT_KEYS));
    if ((sim->nodes[to].keys & key) != 0) {
        note_departure(sim, from, slot);
        sim->nodes[from].keys &= ~key;
    }
    sim->nodes[to].keys |= key;
}

static void advance_move(struct sim *sim, int slot) {
    int source = sim->owner[slot];
    int target = sim->nodes[source].target[slot];
    if (target == NONE) {
        begin_move(sim, slot);
    } else if ((sim->nodes[source].keys & keys_of(slot)) == 0) {
        sim->owner[slot] = target;
        learn(sim, target, slot);
    } else if (draw(sim, 3) > 0) {
        migrate(sim, slot, source, target);
    } else if ((sim->nodes[target].keys & keys_of(slot)) != 0) {
        // A source takes no new key while its slot is open, so the mark is taken off for a moment.
        note_departure(sim, source, slot);
        migrate(sim, slot, target, source);
    } else {
        sim->nodes[source].target[slot] = NONE;
        note_departure(sim, source, slot);
    }
}

static void fail_over(struct sim *sim, int old) {
    int new = old ^ 1;
    if (!sim->nodes[old].is_primary) return;
    for (int slot = 0; slot < SLOTS; slot++) {
        learn(sim, old, slot);
        int *target = &sim->nodes[sim->owner[slot]].target[slot];
        if (*target == old) *target = new;
        if (sim->owner[slot] == old) sim->owner[slot] = new;
        sim->nodes[new].target[slot] = sim->nodes[old].target[slot];
        sim->nodes[old].target[slot] = NONE;
        sim->nodes[new].owner[slot] = sim->nodes[old].owner[slot] = sim->owner[slot];
    }
    sim->nodes[new].keys = sim->nodes[old].keys;
    sim->nodes[new].is_primary = true;
    sim->nodes[old].keys = 0; // It loads its new primary's data.
    sim->nodes[old].is_primary = false;
    departures_note(sim->nodes[old].departures, HASH_SLOT_COUNT, clock_of(sim, old));
    departures_note(sim->nodes[new].departures, HASH_SLOT_COUNT, clock_of(sim, new));
}

static struct slot_set *slots_of(struct slot_groups *groups, int node) {
    return slot_groups_add(groups, &(struct node_id){{(char)('a' + node)}});
}

static struct coverage_view view_create(const struct sim *sim, int index) {
    const struct node *node = &sim->nodes[index];
    struct coverage_view view = {.me = {{(char)('a' + index)}}};
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        slot_set_add(slots_of(&view.owners, node->owner[slot]), slot);
        if (node->target[slot] != NONE && sim->flaw != NO_REFERRALS)
            slot_set_add(slots_of(&view.targets, node->target[slot]), slot);
    }
    return view;
}

static void view_destroy(struct coverage_view *view) {
    slot_groups_clear(&view->owners);
    slot_groups_clear(&view->targets);
}

/* -- a shard -- */

static void begin_task(struct sim *sim, struct task *task, int index) {
    const struct node *node = &sim->nodes[index];
    struct assignment ready = task->assignment;
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        if (!node->is_primary || node->is_handing_over[slot]) slot_set_remove(&ready.slots, slot);
    }
    struct coverage_view view = view_create(sim, index);
    claim_begin(&task->pending, &view, &ready, node->departures, clock_of(sim, index));
    view_destroy(&view);
    const struct slot_groups *referrals = &task->pending.claim.referrals;
    for (uint32_t i = 0; i < referrals->count; i++) {
        SLOT_SET_FOR_EACH (slot, &referrals->items[i].slots) {
            uint32_t keys = node->keys & keys_of((int)slot);
            task->listed |= keys;
            if (keys == 0) slot_set_remove(&task->pending.scanned, slot);
        }
    }
    task->stage = RUNNING;
}

/* Looks at one key, so that the cluster changes in the middle of a task. */
static void step_task(struct sim *sim, struct task *task, int index) {
    const struct node *node = &sim->nodes[index];
    struct claim *claim = &task->pending.claim;
    while (task->next_key < KEYS &&
           !slot_set_has(&task->pending.scanned, (unsigned)task->next_key / SLOT_KEYS))
        task->next_key++;
    if (task->next_key < KEYS) {
        task->part |= node->keys & ~task->skipped & 1u << task->next_key++;
        return;
    }
    struct coverage_view view = view_create(sim, index);
    if (!claim_check(&task->pending, &view, node->departures, clock_of(sim, index)) &&
        sim->flaw != NO_CHECK_OF_CLAIMS)
        claim->counted = (struct slot_set){0};
    view_destroy(&view);
    if (sim->flaw == NO_QUIET_TIME) claim->quiet_us = UINT64_MAX;
    task->stage = ANSWERED;
}

/* -- the entry -- */

static void begin_round(struct sim *sim) {
    struct slot_set slots = {0};
    for (unsigned slot = 0; slot < SLOTS; slot++)
        slot_set_add(&slots, slot);
    coverage_deinit(&sim->coverage);
    coverage_init(&sim->coverage, &slots);
    sim->entry = draw(sim, NODES);
    sim->skipped = sim->counted = 0;
    sim->round_count++;
}

static void send_task(struct sim *sim, struct task *task) {
    struct coverage_view view = view_create(sim, sim->entry);
    *task = (struct task){.skipped = sim->flaw == NO_SKIPPED_KEYS ? 0 : sim->skipped};
    if (coverage_assign(&sim->coverage, &view, clock_of(sim, sim->entry), &task->assignment))
        task->stage = SENT;
    view_destroy(&view);
}

static void end_task(struct sim *sim, struct task *task, bool is_lost) {
    if (task->stage == UNUSED_TASK) return;
    if (is_lost) {
        coverage_abandon(&sim->coverage, &task->assignment);
    } else if (coverage_accept(&sim->coverage, &task->assignment, &task->pending.claim,
                               clock_of(sim, sim->entry))) {
        sim->is_wrong |= (sim->counted & task->part) != 0;
        sim->counted |= task->part;
        sim->skipped |= task->listed;
    }
    slot_groups_clear(&task->pending.claim.referrals);
    task->stage = UNUSED_TASK;
    if (!slot_set_is_empty(&sim->coverage.incomplete)) return;
    sim->is_wrong |= sim->counted != (1u << KEYS) - 1;
    begin_round(sim);
}

/* -- a run -- */

static void step_round(struct sim *sim) {
    struct task *task = &sim->tasks[draw(sim, SLOTS)];
    int node = task->assignment.node.text[0] - 'a';
    sim->now_us++;
    switch (task->stage) {
    case UNUSED_TASK:
        return send_task(sim, task);
    case SENT:
        return begin_task(sim, task, node);
    case RUNNING:
        return step_task(sim, task, node);
    case ANSWERED:
        return end_task(sim, task, false);
    }
}

static void gossip(struct sim *sim) {
    int node = draw(sim, NODES);
    learn(sim, node, draw(sim, SLOTS));
}

/* Moves come in bursts, so that much can happen between two messages. */
static void disturb(struct sim *sim) {
    int slot = draw(sim, SLOTS);
    for (int count = draw(sim, 10) == 0 ? 1 << draw(sim, 6) : 0; count > 0; count--)
        advance_move(sim, slot);
    if (draw(sim, 200) == 0) fail_over(sim, draw(sim, NODES));
    if (draw(sim, 100) == 0) end_task(sim, &sim->tasks[slot], true);
    if (draw(sim, 2) == 0) gossip(sim);
}

static void sim_init(struct sim *sim, uint64_t seed, enum flaw flaw) {
    *sim = (struct sim){.flaw = flaw};
    rng_seed(&sim->rng, seed);
    for (int i = 0; i < NODES; i++) {
        struct node *node = &sim->nodes[i];
        node->is_primary = i % 2 == 0;
        node->keys = node->is_primary ? keys_of(i / 2) : 0;
        node->departures = departures_create(true, clock_of(sim, i));
        for (int slot = 0; slot < SLOTS; slot++) {
            sim->owner[slot] = node->owner[slot] = 2 * slot;
            node->target[slot] = NONE;
        }
    }
    begin_round(sim);
}

static bool is_exact(uint64_t seed, enum flaw flaw) {
    struct sim sim;
    sim_init(&sim, seed, flaw);
    for (int i = 0; i < STEPS; i++) {
        disturb(&sim);
        step_round(&sim);
    }
    // Once nothing changes any more the round must end, even if slots stay open.
    unsigned disturbed_count = sim.round_count;
    for (int i = 0; i < CALM_STEPS_MAX && sim.round_count == disturbed_count; i++) {
        gossip(&sim);
        step_round(&sim);
    }
    cr_assert_gt(disturbed_count, 3, "seed %d: rounds starve", (int)seed);
    cr_assert_gt(sim.round_count, disturbed_count, "seed %d: the round never ends", (int)seed);
    for (int i = 0; i < NODES; i++)
        mem_free(sim.nodes[i].departures);
    coverage_deinit(&sim.coverage);
    return !sim.is_wrong;
}

Test(fanout_simulation, each_key_is_counted_once_under_moves_and_failovers) {
    for (int seed = 1; seed <= SEEDS; seed++)
        cr_assert(is_exact((uint64_t)seed, NO_FLAW), "seed %d", seed);
}

Test(fanout_simulation, each_safeguard_is_needed) {
    for (enum flaw flaw = NO_CHECK_OF_CLAIMS; flaw <= NO_QUIET_TIME; flaw++) {
        uint64_t seed = 1;
        while (seed <= SEEDS && is_exact(seed, flaw))
            seed++;
        cr_assert_leq(seed, SEEDS, "flaw %d goes unnoticed", flaw);
    }
}
