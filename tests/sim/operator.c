/* What operators do to a cluster, and failures of its machines. */
#include "clusterbus/core/slot_map.h"
#include "server/base/minmax.h"
#include "tests/sim/sim_internal.h"

static bool knows(const struct sim *sim, uint32_t node, struct bytes id) {
    struct bus_node_view view;
    return bus_node_find(sim->machines[node].bus, id, &view);
}

void sim_meet(struct sim *sim, uint32_t node, uint32_t other) {
    sim_command(sim, node,
                (struct bus_command){.type = BUS_COMMAND_MEET,
                                     .ip = BYTES_LITERAL("127.0.0.1"),
                                     .port = FIRST_PORT + sim->machines[other].place});
}

struct request sim_order_failover(struct sim *sim, uint32_t node, enum bus_command_type type) {
    struct machine *machine = &sim->machines[node];
    sim_trace(sim, node, "operator: FAILOVER%s",
              type == BUS_COMMAND_FAILOVER         ? ""
              : type == BUS_COMMAND_FAILOVER_FORCE ? " FORCE"
                                                   : " TAKEOVER");
    machine->ordered_ms = sim->now_ms;
    machine->is_forced |= type != BUS_COMMAND_FAILOVER;
    sim->has_taken_epoch |= type == BUS_COMMAND_FAILOVER_TAKEOVER;
    return sim_command(sim, node, (struct bus_command){.type = type});
}

/* ---- Slots ---- */

static bool has_slots(const struct sim *sim, uint32_t node, struct bus_node_view *out) {
    if (sim->machines[node].bus == NULL) return false;
    bus_node_view_at(sim->machines[node].bus, 0, out);
    return (out->flags & BUS_NODE_PRIMARY) && out->slot_count > 1;
}

static void move_slot(struct sim *sim, uint32_t source, uint32_t target, uint16_t slot) {
    struct bytes source_id = bytes_of(sim->machines[source].id.text, NODE_ID_LENGTH);
    struct bytes target_id = bytes_of(sim->machines[target].id.text, NODE_ID_LENGTH);
    const struct {
        uint32_t node;
        enum bus_command_type type;
        struct bytes peer;
    } steps[] = {{target, BUS_COMMAND_SETSLOT_IMPORTING, source_id},
                 {source, BUS_COMMAND_SETSLOT_MIGRATING, target_id},
                 {target, BUS_COMMAND_SETSLOT_NODE, target_id},
                 {source, BUS_COMMAND_SETSLOT_NODE, target_id}};
    sim_trace(sim, source, "operator: slot %u moves to n%u", slot, target);
    for (unsigned i = 0; i < 4; i++) {
        struct bus_command what = {.type = steps[i].type, .slot = slot, .node = steps[i].peer};
        enum bus_result result = sim_order(sim, steps[i].node, what);
        if (result != BUS_OK) sim_fail(sim, "SETSLOT refused with %d", (int)result);
        sim_run(sim, 50);
    }
}

void sim_move_slots(struct sim *sim, uint32_t count) {
    for (uint32_t moved = 0, tries = 0; moved < count && tries < 1000 && !sim->is_broken; tries++) {
        uint32_t source = (uint32_t)rng_below(&sim->rng, sim->options.node_count);
        uint32_t target = (uint32_t)rng_below(&sim->rng, sim->options.node_count);
        uint16_t slot = (uint16_t)rng_below(&sim->rng, BUS_SLOT_COUNT);
        struct bus_node_view view;
        if (source == target || slot % 3 != 2) continue;
        if (!has_slots(sim, target, &view) || !has_slots(sim, source, &view)) continue;
        if (!slot_bits_has(view.slots, slot)) continue;
        move_slot(sim, source, target, slot);
        moved++;
    }
}

/* ---- Machines ---- */

void sim_cut_power(struct sim *sim) {
    uint32_t last = sim_any_node(sim);
    uint64_t last_ms = 5000 + rng_below(&sim->rng, 60000);
    sim_trace(sim, last, "the power fails; this machine comes back last");
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        sim_power_off(sim, i);
        sim_restart_in(sim, i, i == last ? last_ms : 1 + rng_below(&sim->rng, 3000));
    }
}

void sim_meet_other_cluster(struct sim *sim) {
    for (uint32_t i = 0; i < 10; i++) {
        uint32_t node = sim_any_node(sim);
        uint32_t other = sim_any_node(sim);
        if (sim->machines[node].bus != NULL && !sim_in_same_cluster(sim, node, other))
            sim_meet(sim, node, other);
    }
}

void sim_change_addresses(struct sim *sim) {
    uint32_t count = sim->options.node_count;
    uint32_t places = count + 1 + (uint32_t)rng_below(&sim->rng, count);
    sim_trace(sim, 0, "all machines get new addresses");
    for (uint32_t i = 0; i < count; i++)
        sim_power_off(sim, i);
    for (uint32_t i = 0; i < PLACES; i++)
        sim->places[i] = NOBODY;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t place = (uint32_t)rng_below(&sim->rng, places);
        while (sim->places[place] != NOBODY)
            place = (place + 1) % places;
        sim->places[place] = i;
        sim->machines[i].place = place;
        sim_restart_in(sim, i, 1 + rng_below(&sim->rng, 3000));
    }
}

/* A primary with a replica that has all data and runs. */
static bool is_covered(const struct sim *sim, uint32_t node) {
    struct bus_node_view view;
    if (!has_slots(sim, node, &view)) return false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct server *server = &sim->machines[i].server;
        if (server->stream != 0 && server->primary == node && server->memory.shard != NO_SHARD)
            return true;
    }
    return false;
}

static void lose_folder_of(struct sim *sim, uint32_t node) {
    sim_crash(sim, node);
    sim_lose_all_files(sim, node);
    sim_restart_in(sim, node, 1 + rng_below(&sim->rng, 500));
}

void sim_lose_folder(struct sim *sim) {
    uint32_t node = sim_any_node(sim);
    for (uint32_t i = 0; i < 100 && !is_covered(sim, node); i++)
        node = sim_any_node(sim);
    if (!is_covered(sim, node)) return;
    sim->may_need_force = sim->has_faults || sim->options.primary_count < 3;
    lose_folder_of(sim, node);
}

void sim_lose_planner(struct sim *sim) {
    for (uint32_t step = 0; step < 2000 && sim_run(sim, 10); step++)
        for (uint32_t i = 0; i < sim->options.node_count; i++) {
            struct bus_node_view view;
            if (!has_slots(sim, i, &view) || view.slot_count < BUS_SLOT_COUNT) continue;
            lose_folder_of(sim, i);
            /* It took its epoch without a vote, and has served no client under it. */
            for (uint32_t j = 0; j < sim->claim_count; j++)
                if (sim->claims[j].node == i) sim->claims[j].epoch = 0;
            return;
        }
}

void sim_lose_data(struct sim *sim) {
    uint32_t node = sim_any_node(sim);
    for (uint32_t i = 0; i < 100 && !is_covered(sim, node); i++)
        node = sim_any_node(sim);
    if (!is_covered(sim, node)) return;
    sim_crash(sim, node);
    sim_lose_data_file(sim, node);
    sim_restart_in(sim, node, 1 + rng_below(&sim->rng, 500));
}

void sim_lose_log_files(struct sim *sim) {
    uint32_t permille = 100 + sim_draw(sim, 1000);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (!sim_happens(sim, permille)) continue;
        sim_crash(sim, i);
        sim_lose_log_file(sim, i);
        sim_restart_in(sim, i, 1 + sim_draw(sim, 3000));
    }
}

static bool has_running_peer(const struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (i != node && sim->machines[i].bus != NULL && sim->machines[i].island == 0 &&
            node_id_equal(&sim->machines[i].shard_primary, &sim->machines[node].shard_primary))
            return true;
    return false;
}

/* How long a shard may be without service. With confirm-writes, one death costs a second and one
 * silence a node timeout from the voters' next pings (invariant 15). The rest is for the next client to
 * come by. A link whose ping the recent faults have dropped stays useless for up to a node timeout. */
static uint64_t outage_limit_ms(const struct sim *sim, uint32_t victims, bool is_silent) {
    const struct sim_options *options = &sim->options;
    if (victims > 1 || options->confirmation != SIM_CONFIRMS_ALL || options->acks_wanted > 0 ||
        options->fast_failover == SIM_FAST_NO)
        return options->node_timeout_ms * 4 + 5000;
    uint64_t dropped_ms = max_u64(sim->disturbed_ms, sim->ping_dropped_ms);
    uint64_t links_ms = sub_or_zero(dropped_ms + options->node_timeout_ms, sim->now_ms);
    return links_ms + (is_silent ? options->node_timeout_ms * 3 / 2 : 1000) +
           UINT64_C(6) * BUS_TICK_MS;
}

/* Invariant 4 of the log. */
void sim_lose_minority(struct sim *sim) {
    if (!sim_log_is_in_force(sim, 0)) return;
    struct bus_log_view log;
    bus_log_view(sim->machines[0].bus, &log);
    if (log.voter_count < 3) return;
    uint32_t wanted = 1 + sim_draw(sim, log.voter_count / 2);
    uint32_t victims = 0;
    uint32_t lost_weight = 0;
    bool is_silent = sim_happens(sim, 500);
    sim->partitions_reject = false;
    for (uint32_t tries = 0; victims < wanted && tries < 100; tries++) {
        uint32_t node = sim_any_node(sim);
        struct machine *machine = &sim->machines[node];
        if (machine->bus == NULL || machine->island != 0 || !has_running_peer(sim, node)) continue;
        bus_log_view(machine->bus, &log);
        if ((lost_weight + log.own_weight) * 2 >= log.total_weight) continue;
        lost_weight += log.own_weight;
        victims++;
        if (!is_silent) {
            sim_crash(sim, node);
        } else if (sim_confirms(sim) && sim_happens(sim, 500)) {
            sim_trace(sim, node, "is cut off");
            machine->island = 1;
        } else {
            sim_power_off(sim, node);
        }
    }
    uint64_t limit_ms = outage_limit_ms(sim, victims, is_silent);
    sim->probe_ms = sim->now_ms + 1;
    for (uint64_t ms = 0; !sim_all_are_served(sim) && sim_run(sim, 50); ms += 50) {
        if (ms < limit_ms || sim_all_are_served(sim)) continue;
        sim_trace(sim, 0, "%s", sim_failure_view(sim));
        sim_fail(sim, "a shard is not served %.1f s after the loss of %u nodes", (double)ms / 1000,
                 victims);
    }
    sim_join(sim);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim_restart(sim, i);
}

/* ---- Replicas ---- */

void sim_order_replicate(struct sim *sim, uint32_t replica, uint32_t primary) {
    if (!sim->machines[replica].server.replicates) return;
    sim_trace(sim, replica, "operator: REPLICATE n%u", primary);
    sim_command(
        sim, replica,
        (struct bus_command){.type = BUS_COMMAND_REPLICATE, .node = sim_id_of(sim, primary)});
}

void sim_move_replica(struct sim *sim) {
    struct bus_node_view view;
    uint32_t replica = sim_any_node(sim);
    uint32_t primary = sim_any_node(sim);
    for (uint32_t i = 0; i < 100 && !sim->machines[replica].server.replicates; i++)
        replica = sim_any_node(sim);
    for (uint32_t i = 0; i < 100 && (!has_slots(sim, primary, &view) ||
                                     sim->machines[replica].server.primary == primary);
         i++)
        primary = sim_any_node(sim);
    sim_order_replicate(sim, replica, primary);
    if (!sim_run(sim, rng_below(&sim->rng, 3000))) return;
    sim_crash(sim, primary);
    sim_restart_in(sim, primary, 5000 + rng_below(&sim->rng, 60000));
}

static bool leads(const struct sim *sim, uint32_t node) {
    struct bus_node_view view;
    return has_slots(sim, node, &view);
}

/* A replica that is connected to a primary of this shard; NOBODY: there is none. */
static uint32_t replica_of_shard(const struct sim *sim, uint32_t shard, const bool *is_taken) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct server *server = &sim->machines[i].server;
        if (server->stream != 0 && server->memory.shard == shard && !is_taken[i]) return i;
    }
    return NOBODY;
}

/* Orders a failover in several shards at once. All must have been carried out after ORDER_MS. */
static bool order_failovers(struct sim *sim, uint32_t shards) {
    uint32_t winners[SIM_NODES_MAX];
    bool is_taken[SIM_NODES_MAX] = {false};
    uint32_t count = 0;
    for (uint32_t shard = 0; shard < sim->options.primary_count && count < shards; shard++) {
        uint32_t node = replica_of_shard(sim, shard, is_taken);
        if (node == NOBODY) continue;
        if (sim_order_failover(sim, node, BUS_COMMAND_FAILOVER).result != BUS_OK)
            sim_fail(sim, "FAILOVER of node %u refused", node);
        is_taken[node] = true;
        winners[count++] = node;
    }
    for (uint64_t ms = 0; ms < ORDER_MS && !sim->is_broken; ms += 20) {
        uint32_t done = 0;
        for (uint32_t i = 0; i < count; i++)
            done += leads(sim, winners[i]);
        if (done == count) return true;
        if (!sim_run(sim, 20)) return false;
    }
    sim_fail(sim, "an ordered failover did not come about in %.1f s", (double)ORDER_MS / 1000);
    return false;
}

void sim_fail_over_in_a_row(struct sim *sim) {
    uint32_t shards = 1 + (uint32_t)rng_below(&sim->rng, sim->options.primary_count);
    uint32_t rounds = 2 + (uint32_t)rng_below(&sim->rng, 3);
    for (uint32_t i = 0; i < rounds; i++) {
        if (!order_failovers(sim, shards)) return;
        /* The old primaries learn of the result after a short time. */
        if (!sim_run(sim, 20 + rng_below(&sim->rng, 3000))) return;
    }
}

void sim_switch_sites(struct sim *sim) {
    bool was_primary[SIM_NODES_MAX] = {false};
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        was_primary[i] = leads(sim, i);
    sim->delay_max_ms = 1 + sim_draw(sim, 20);
    if (!order_failovers(sim, sim->options.primary_count)) return;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (was_primary[i]) sim_power_off(sim, i);
    /* A primary without a majority serves until it notices that. */
    if (!sim_run(sim, sim->config.node_timeout_ms * 3)) return;
    sim->probe_ms = sim->now_ms + 1;
    if (sim_run(sim, 10000) && !sim_all_are_served(sim))
        sim_fail(sim, "a shard is not served after the loss of the old site");
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim_restart(sim, i);
}

/* Within this time a replica that may take over does so, even if a first election fails. */
static uint64_t patience_ms(const struct sim *sim) {
    return sim->config.node_timeout_ms * 12 + 20000;
}

static bool wait_for_other_primary(struct sim *sim, uint32_t shard, uint32_t old) {
    for (uint64_t ms = 0; ms < patience_ms(sim); ms += 100) {
        uint32_t now = sim_primary_of(sim, shard);
        if (now != NOBODY && now != old) return true;
        if (!sim_run(sim, 100)) return false;
    }
    return false;
}

void sim_miss_epoch(struct sim *sim) {
    const bool is_taken[SIM_NODES_MAX] = {false};
    uint32_t shard = (uint32_t)rng_below(&sim->rng, sim->options.primary_count);
    uint32_t primary = sim_primary_of(sim, shard);
    uint32_t replica = replica_of_shard(sim, shard, is_taken);
    if (primary == NOBODY || replica == NOBODY) return;
    uint32_t other = sim_primary_of(sim, (shard + 1) % sim->options.primary_count);
    if (other == NOBODY) return;
    sim_crash(sim, replica);
    /* A node that is already the primary stays it, so another one takes over first. */
    sim_command(sim, other, (struct bus_command){.type = BUS_COMMAND_BUMPEPOCH});
    if (!sim_run(sim, 3000)) return;
    sim_command(sim, primary, (struct bus_command){.type = BUS_COMMAND_BUMPEPOCH});
    if (!sim_run(sim, 5000 + rng_below(&sim->rng, 5000))) return;
    sim_crash(sim, primary);
    sim_restart(sim, replica);
    if (!sim_run(sim, sim->config.node_timeout_ms * 3)) return;
    if (!sim->options.data_never_too_old || sim_confirms(sim))
        sim_order_failover(sim, replica, BUS_COMMAND_FAILOVER_FORCE);
    if (!wait_for_other_primary(sim, shard, primary))
        sim_fail(sim, "nobody took shard %u over from node %u", shard, primary);
    sim_restart(sim, primary);
}

static bool is_known_to_all(const struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (sim->machines[i].bus != NULL && !knows(sim, i, sim_id_of(sim, node))) return false;
    return true;
}

/* A node that the stopped ones have never met becomes a replica of this primary. */
static void add_new_replica(struct sim *sim, uint32_t primary) {
    uint32_t node = sim_any_node(sim);
    for (uint32_t i = 0; i < 100 && (sim->machines[node].server.stream == 0 ||
                                     sim->machines[node].server.primary == primary);
         i++)
        node = sim_any_node(sim);
    if (sim->machines[node].server.stream == 0) return;
    lose_folder_of(sim, node);
    const struct server *server = &sim->machines[node].server;
    for (uint64_t ms = 0; ms < patience_ms(sim); ms += 500) {
        bool may_take_over =
            !sim_log_is_in_force(sim, node) || sim->machines[node].standing.is_in_sync;
        if (server->stream != 0 && may_take_over && is_known_to_all(sim, node)) return;
        if (!sim_run(sim, 500)) return;
        if (!knows(sim, primary, sim_id_of(sim, node)))
            sim_meet(sim, primary, node);
        else if (!server->replicates)
            sim_command(sim, node,
                        (struct bus_command){.type = BUS_COMMAND_REPLICATE,
                                             .node = sim_id_of(sim, primary)});
    }
}

void sim_lose_primaries(struct sim *sim) {
    uint32_t shard = (uint32_t)rng_below(&sim->rng, sim->options.primary_count);
    for (uint32_t i = 0; i < 3; i++) {
        const bool is_taken[SIM_NODES_MAX] = {false};
        uint32_t primary = sim_primary_of(sim, shard);
        uint32_t replica = replica_of_shard(sim, shard, is_taken);
        if (primary == NOBODY || replica == NOBODY) break;
        sim_crash(sim, primary);
        if (!wait_for_other_primary(sim, shard, primary))
            sim_fail(sim, "nobody took shard %u over from node %u", shard, primary);
        if (!sim_run(sim, 10000)) return;
        primary = sim_primary_of(sim, shard);
        if (i == 0 && primary != NOBODY) add_new_replica(sim, primary);
    }
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim_restart(sim, i);
}

/* ---- Maintenance ---- */

/* The id of a node that lost its folder is forgotten when no node routes clients to it any more. */
static void forget_lost(struct sim *sim) {
    for (uint32_t i = 0; i < sim->lost_count; i++) {
        struct bytes id = bytes_of(sim->lost_ids[i].text, NODE_ID_LENGTH);
        bool has_slots_still = false;
        struct bus_node_view view;
        for (uint32_t j = 0; j < sim->options.node_count; j++)
            has_slots_still |=
                sim->machines[j].bus == NULL || (bus_node_find(sim->machines[j].bus, id, &view) &&
                                                 (view.slot_count > 0 || view.replica_count > 0));
        if (has_slots_still) continue;
        for (uint32_t j = 0; j < sim->options.node_count; j++)
            if (sim->machines[j].bus != NULL && knows(sim, j, id))
                sim_command(sim, j, (struct bus_command){.type = BUS_COMMAND_FORGET, .node = id});
    }
}

/* New nodes are met, and become replicas of the primary that has the fewest. */
static void employ(struct sim *sim, uint32_t node) {
    struct bus_node_view view;
    uint32_t best = NOBODY;
    uint32_t fewest = UINT32_MAX;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (!has_slots(sim, i, &view)) continue;
        if (!knows(sim, i, sim_id_of(sim, node)))
            sim_meet(sim, i, node);
        else if (knows(sim, node, sim_id_of(sim, i)) && view.replica_count < fewest) {
            fewest = view.replica_count;
            best = i;
        }
    }
    if (best == NOBODY) return;
    sim_command(sim, node,
                (struct bus_command){.type = BUS_COMMAND_REPLICATE, .node = sim_id_of(sim, best)});
}

void sim_reassign_drained(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view me;
        if (!sim_is_awake(sim, i)) continue;
        bus_node_view_at(sim->machines[i].bus, 0, &me);
        if (me.has_primary || me.slot_count > 0) continue;
        /* Stray keys also keep a node a primary, until `--cluster fix` has taken them. */
        struct value *strays = &sim->machines[i].server.memory.values[HOME_VALUE];
        if (!sim->options.replicas_stay && !sim->options.data_never_too_old && strays->write == 0)
            continue;
        strays->write = 0;
        employ(sim, i);
    }
}

static void allow_data_loss(struct sim *sim, uint32_t node, bool is_allowed) {
    if (sim->machines[node].bus == NULL) return;
    struct bus_config config = *bus_config_view(sim->machines[node].bus);
    if (config.allow_data_loss == is_allowed) return;
    sim_trace(sim, node, "operator: cluster-allow-data-loss %s", is_allowed ? "yes" : "no");
    config.allow_data_loss = is_allowed;
    sim_step(sim, node, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &config});
}

/* No machine has the keys of this primary's shard, in memory or on its disk. */
static bool is_data_gone(const struct sim *sim, uint32_t viewer, const struct node_id *primary) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *machine = &sim->machines[i];
        const struct data_set *data =
            machine->bus != NULL ? &machine->server.memory : &machine->disk.data.data;
        if (data->values[HOME_VALUE].write == 0) continue;
        struct bus_slot_view view;
        bus_slot_view(sim->machines[viewer].bus, sim->keys[sim_home_key(sim, i, data->shard)].slot,
                      &view);
        if (view.has_owner && node_id_equal(&view.owner, primary)) return false;
    }
    return true;
}

/* Without a majority, or without a member of the set, only the operator can replace a primary that
 * will never return. */
static void replace_lost_primaries(struct sim *sim, enum bus_command_type how) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view me;
        if (!sim_is_awake(sim, i)) continue;
        bus_node_view_at(sim->machines[i].bus, 0, &me);
        for (uint32_t j = 0; me.has_primary && j < sim->lost_count; j++) {
            if (!node_id_equal(&me.primary_id, &sim->lost_ids[j])) continue;
            if (sim->machines[i].server.memory.values[HOME_VALUE].write == 0 &&
                is_data_gone(sim, i, &me.primary_id))
                allow_data_loss(sim, i, true);
            if (sim_order_failover(sim, i, how).result == BUS_OK) return;
        }
    }
}

static void note_healed(struct sim *sim) {
    sim->lost_count = 0;
    sim->may_need_force = sim->may_end_log = false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        sim->machines[i].is_forced = sim->machines[i].is_forgotten = false;
        allow_data_loss(sim, i, false);
    }
}

bool sim_heal(struct sim *sim, uint64_t limit_ms) {
    uint64_t start_ms = sim->probe_ms = sim->now_ms + 1;
    for (uint32_t round = 1; sim_run(sim, 500); round++) {
        if (sim_is_whole(sim)) {
            note_healed(sim);
            return true;
        }
        uint64_t waited_ms = sim->now_ms - start_ms;
        if (waited_ms >= limit_ms) break;
        if (round % 2 != 0) continue;
        forget_lost(sim);
        for (uint32_t i = 0; i < sim->options.node_count; i++)
            if (sim->machines[i].bus != NULL && sim->machines[i].is_new &&
                sim->options.bootstrap_expect == 0)
                employ(sim, i);
        /* A replica may have won before it knew its shard's id or slots. */
        if (sim->options.data_never_too_old && round % 40 == 0) sim_reassign_drained(sim);
        if (sim->may_need_force && round % 20 == 0 && waited_ms > sim->config.node_timeout_ms * 4)
            replace_lost_primaries(sim, round % 40 != 0 ? BUS_COMMAND_FAILOVER_FORCE
                                                        : BUS_COMMAND_FAILOVER_TAKEOVER);
    }
    return false;
}
