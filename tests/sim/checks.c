/* What must be true with and without a log: after each step, and when the cluster has recovered. */
#include <string.h>

#include "clusterbus/core/slot_map.h"
#include "clusterbus/wire/wire.h"
#include "server/base/mem.h"
#include "tests/sim/sim_internal.h"

#define GIVEN_UP_MS                                                                                \
    1100u /* Well within the time that a restarted primary gives a failed replica. */

/* ---- Epochs and votes ---- */

static void check_vote(struct sim *sim, uint32_t node, const struct bus_packet *packet) {
    struct machine *machine = &sim->machines[node];
    if (packet->data[13] != WIRE_VOTE || packet->data[12] != 0) return;
    uint64_t epoch = wire_get_u64(packet->data + 16);
    if (epoch <= machine->votes_sent[epoch % VOTES_KEPT])
        sim_fail(sim, "node %u voted a second time in epoch %llu", node, (unsigned long long)epoch);
    if (machine->disk.durable_state.epochs.last_vote < epoch)
        sim_fail(sim, "node %u sent its vote in epoch %llu before it was durable", node,
                 (unsigned long long)epoch);
    machine->votes_sent[epoch % VOTES_KEPT] = epoch;
}

/* No packet reveals an epoch, a promotion or a vote that a power cut could undo. */
void sim_check_packet(struct sim *sim, uint32_t node, const struct bus_packet *packet) {
    const struct disk *disk = &sim->machines[node].disk;
    const struct bus_epochs *durable = &disk->durable_state.epochs;
    struct bytes bytes = bytes_of(packet->data, packet->len);
    check_vote(sim, node, packet);
    if (!sim_is_syncing(disk)) return;
    if (wire_peek_current_epoch(bytes) > durable->current)
        sim_fail(sim, "node %u sent a current epoch before it was durable", node);
    uint8_t *whole = mem_alloc(bytes.len + BUS_SLOT_BYTES);
    struct wire_message message;
    if (wire_is_packed(bytes)) bytes = bytes_of(whole, wire_unpack(bytes, whole));
    if (wire_decode(bytes, &message) == STATUS_OK && message.header.flags & BUS_NODE_PRIMARY &&
        message.header.config_epoch > durable->mine)
        sim_fail(sim, "node %u sent its claim before it was durable", node);
    mem_free(whole);
}

static bool bitmaps_meet(const uint8_t *a, const uint8_t *b) {
    for (uint32_t i = 0; i < SLOT_WORDS; i++)
        if (slot_bits_word(a, i) & slot_bits_word(b, i)) return true;
    return false;
}

/* All changes of epochs and owners come with a PERSIST or a ROUTES effect. */
static void check_claim(struct sim *sim, uint32_t node, const struct bus_epochs *epochs) {
    struct machine *machine = &sim->machines[node];
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    if (!epochs->is_primary || me.slots == NULL || epochs->mine == 0) return;
    if (epochs->mine < machine->top_claim_epoch)
        sim_fail(sim, "node %u went back to config epoch %llu from %llu", node,
                 (unsigned long long)epochs->mine, (unsigned long long)machine->top_claim_epoch);
    machine->top_claim_epoch = epochs->mine;
    struct claim *own = NULL;
    for (uint32_t i = sim->claim_count; i-- > 0;) {
        struct claim *claim = &sim->claims[i];
        if (claim->epoch != epochs->mine || !sim_in_same_cluster(sim, claim->node, node)) continue;
        if (claim->node == node)
            own = claim;
        else if (!sim->has_taken_epoch && !sim->has_moved_without_log &&
                 bitmaps_meet(claim->slots, me.slots))
            sim_fail(sim, "nodes %u and %u own a slot under config epoch %llu", node, claim->node,
                     (unsigned long long)epochs->mine);
    }
    if (own == NULL) {
        if (sim->claim_count == sim->claim_cap) {
            sim->claim_cap = sim->claim_cap == 0 ? 32 : sim->claim_cap * 2;
            sim->claims = mem_realloc(sim->claims, sim->claim_cap * sizeof(struct claim));
        }
        own = &sim->claims[sim->claim_count++];
        *own = (struct claim){.epoch = epochs->mine, .node = node};
    }
    for (uint32_t i = 0; i < BUS_SLOT_BYTES; i++)
        own->slots[i] |= me.slots[i];
}

/* An agreed cluster id never changes. */
static void check_cluster_id(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct bus_status status;
    bus_status_view(machine->bus, &status);
    if (machine->cluster_id != 0 && status.cluster_id != machine->cluster_id)
        sim_fail(sim, "node %u went from cluster %llx to %llx", node,
                 (unsigned long long)machine->cluster_id, (unsigned long long)status.cluster_id);
    machine->cluster_id = status.cluster_id;
}

/* Two clusters never merge. */
static void check_other_cluster(struct sim *sim, uint32_t node) {
    struct bus_node_view seen;
    for (uint32_t i = 0; sim->options.cluster_count > 1 && i < sim->options.node_count; i++) {
        struct bytes id = bytes_of(sim->machines[i].id.text, NODE_ID_LENGTH);
        if (!sim_in_same_cluster(sim, node, i) && bus_node_find(sim->machines[node].bus, id, &seen))
            sim_fail(sim, "node %u has learnt of node %u of another cluster", node, i);
    }
}

static void note_replicas(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (machine->server.has_synced && machine->server.replicates) machine->served_branch = 0;
    if (!machine->server.has_led || sim->options.node_count > SMALL_CLUSTER_MAX) return;
    machine->served_branch = machine->server.memory.branch;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view view;
        machine->had_replica[i] = bus_node_find(machine->bus, sim_id_of(sim, i), &view) &&
                                  view.has_primary && node_id_equal(&view.primary_id, &machine->id);
    }
}

void sim_check_step(struct sim *sim, uint32_t node) {
    check_other_cluster(sim, node);
    struct machine *machine = &sim->machines[node];
    check_cluster_id(sim, node);
    struct bus_epochs epochs = bus_epochs_view(machine->bus);
    if (epochs.current < machine->shown.current)
        sim_fail(sim, "current epoch of node %u went back", node);
    if (epochs.last_vote < machine->shown.last_vote)
        sim_fail(sim, "last vote epoch of node %u went back", node);
    check_claim(sim, node, &epochs);
    machine->shown = epochs;
    note_replicas(sim, node);
}

/* ---- Data ---- */

/* A node of the winner's shard that has that shard's keys, in memory or on its disk; or NOBODY. */
static uint32_t find_holder(const struct sim *sim, uint32_t winner, uint32_t shard) {
    const struct bus *bus = sim->machines[winner].bus;
    struct bus_node_view me;
    bus_node_view_at(bus, 0, &me);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        const struct data_set *data =
            other->bus != NULL ? &other->server.memory : &other->disk.data.data;
        struct bus_node_view view;
        /* The log may have elected the winner a lease's time ago, so that moment counts. */
        bool is_back_late = bus_has_log(bus) && other->started_term == other->standing.term;
        if (other->has_died_empty && (other->bus == NULL || is_back_late)) continue;
        if (i != winner && data->shard == shard &&
            data->values[HOME_VALUE].write > sim->empty_starts[shard] &&
            !other->server.needs_full_sync && !other->server.has_led &&
            bus_node_find(bus, sim_id_of(sim, i), &view) &&
            node_id_equal(&view.shard_id, &me.shard_id))
            return i;
    }
    return NOBODY;
}

void sim_note_answers(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    uint64_t waited_ms = sim->now_ms - machine->started_ms;
    uint64_t timeout_ms = sim->config.node_timeout_ms;
    if (machine->server.has_led || machine->server.replicates || waited_ms > timeout_ms) return;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct bus_node_view view;
        uint32_t report_count = 0;
        if (!bus_node_find(machine->bus, sim_id_of(sim, i), &view)) continue;
        bus_failure_report_count(machine->bus, sim_id_of(sim, i), sim_now_of(sim, node),
                                 &report_count);
        machine->is_given_up[i] |= view.flags & BUS_NODE_FAILED || report_count > 0;
        if (waited_ms <= timeout_ms * 3 / 4 &&
            (!machine->is_given_up[i] || waited_ms <= GIVEN_UP_MS))
            machine->has_answered_in_time[i] = view.answered_mono_ms != 0;
    }
}

/* Invariant 2 of cluster-bus.md 10.1, when a restarted primary begins to serve. */
static void check_continuations(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    const struct data_set *loaded = &machine->server.memory;
    uint64_t waited_ms = sim->now_ms - machine->started_ms;
    uint64_t timeout_ms = sim->config.node_timeout_ms * 9 / 10; /* Clocks drift. */
    bool is_unplaced = machine->disk.files == SIM_FILES_AOF && loaded->shard != NO_SHARD &&
                       machine->server.logged.offset == 0;
    if (is_unplaced || machine->had_clean_stop || waited_ms > timeout_ms * 4 ||
        bus_config_view(machine->bus)->allow_data_loss)
        return;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        const struct server *replica = &other->server;
        if (other->bus == NULL || !machine->had_replica[i] || !replica->replicates ||
            replica->primary != node || replica->needs_full_sync || machine->served_branch == 0 ||
            replica->memory.branch != machine->served_branch ||
            replica->memory.values[HOME_VALUE].write <= loaded->values[HOME_VALUE].write ||
            other->started_ms > machine->started_ms)
            continue;
        /* A replica can't show a write that is still on its way from the dead process. */
        if (machine->writes_at_start[i] <= loaded->values[HOME_VALUE].write) continue;
        if (waited_ms <
                (machine->is_given_up[i] && timeout_ms > GIVEN_UP_MS ? GIVEN_UP_MS : timeout_ms) ||
            machine->has_answered_in_time[i])
            sim_fail(sim, "node %u serves its files, whose history node %u continues", node, i);
    }
}

/* Redis's rule for a replica whose primary has simply gone: cluster-replica-validity-factor. */
static void check_age(struct sim *sim, uint32_t node) {
    const struct server *server = &sim->machines[node].server;
    uint64_t factor = sim->config.replica_validity_factor;
    if (factor == 0 || !server->has_synced || bus_has_log(sim->machines[node].bus) ||
        sim->machines[server->received_from].life != server->received_from_life)
        return;
    uint64_t age_ms = sim->now_ms - server->received_ms;
    if (age_ms >
        sim->config.repl_ping_period_ms + sim->config.node_timeout_ms * (factor + 1) + 1000)
        sim_fail(sim, "node %u took over with data that is %.1f s old", node,
                 (double)age_ms / 1000);
}

/* A winner never has another shard's data, and is empty only if its whole shard is. */
void sim_check_winner(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    const struct server *server = &machine->server;
    uint32_t shard = sim_shard_led(sim, node);
    bool is_empty = server->memory.shard == NO_SHARD || server->is_incomplete ||
                    (server->memory.shard != shard && sim_key_count(&server->memory) == 0);
    bool is_confirming = bus_confirmation_view(machine->bus).is_confirming;
    bool takes_any = sim->config.replica_validity_factor == 0 && !is_confirming;
    bool is_restart = !server->replicates && !is_confirming;
    /* The log may end between its election of this node and the node's first write. */
    bool is_chosen_by_log = machine->elected_ms > machine->started_ms;
    if (is_restart && !is_chosen_by_log) check_continuations(sim, node);
    if (!is_empty && server->memory.shard != shard && !takes_any)
        sim_fail(sim, "node %u leads shard %u with the data of shard %u", node, shard,
                 server->memory.shard);
    if (server->is_incomplete && machine->is_log_on && !takes_any &&
        !bus_config_view(machine->bus)->allow_data_loss)
        sim_fail(sim, "node %u leads shard %u in the middle of a synchronisation", node, shard);
    bool starts_empty = is_empty && shard != NO_SHARD;
    uint32_t holder =
        starts_empty && !takes_any && !is_restart ? find_holder(sim, node, shard) : NOBODY;
    if (holder != NOBODY)
        sim_fail(sim, "node %u leads shard %u without data, which node %u has", node, shard,
                 holder);
    if (starts_empty) sim->empty_starts[shard] = sim->write_count;
    bool was_ordered = machine->ordered_ms != 0 && sim->now_ms - machine->ordered_ms <= ORDER_MS;
    if (!was_ordered) check_age(sim, node);
    if (server->replicates && !bus_has_log(machine->bus))
        sim_check_incumbent(sim, node, &sim->machines[server->primary].id);
}

/* A snapshot must come from the node that the bus gives as this one's primary. */
void sim_check_new_data(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    if (me.has_primary && node_id_equal(&me.primary_id, &sim->machines[machine->server.primary].id))
        return;
    sim_fail(sim, "node %u takes the data of another node at its primary's address", node);
}

/* A node can't know that it has entered the set by its own election until it applies that entry. So
 * that is a loss of data like a crash, and the node must not lead afterwards: sim_check_winner. */
void sim_check_discard(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    if (!sim_log_is_in_force(sim, node)) return;
    if (machine->standing.is_in_set && !machine->is_in_set_by_election)
        sim_fail(sim, "node %u discards its data while it is in the set", node);
    sim_note_data_loss(sim, node);
}

/* ---- After recovery ---- */

static bool same_node(struct sim *sim, uint32_t viewer, const struct bus_node_view *seen,
                      const struct bus_node_view *self) {
    const uint16_t bad =
        BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_HANDSHAKE | BUS_NODE_NOADDR;
    const uint16_t roles = BUS_NODE_PRIMARY | BUS_NODE_REPLICA;
    const char *what = NULL;
    if (seen->flags & bad)
        what = "flags";
    else if ((seen->flags & roles) != (self->flags & roles))
        what = "role";
    else if (seen->config_epoch != self->config_epoch)
        what = "config epoch";
    else if (seen->has_primary != self->has_primary ||
             (seen->has_primary && !node_id_equal(&seen->primary_id, &self->primary_id)))
        what = "primary";
    else if (seen->slot_count != self->slot_count)
        what = "slot count";
    else if (seen->slots != NULL && memcmp(seen->slots, self->slots, BUS_SLOT_BYTES) != 0)
        what = "slots";
    if (what == NULL) return true;
    return sim_not_yet(sim, "node %u sees node %.40s with another %s", viewer, self->id.text, what);
}

bool sim_views_agree(struct sim *sim) {
    if (sim->is_broken) return false;
    uint32_t up = 0;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        up += sim->machines[i].bus != NULL;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct bus *bus = sim->machines[i].bus;
        if (bus == NULL) continue;
        if (!bus_is_ok(bus)) return sim_not_yet(sim, "node %u is in state fail", i);
        if (sim->machines[i].cluster_id == 0 ||
            sim->machines[i].cluster_id != sim->machines[i - i % sim_cluster_size(sim)].cluster_id)
            return sim_not_yet(sim, "node %u says that the cluster's id is %llx", i,
                               (unsigned long long)sim->machines[i].cluster_id);
        if (up == sim->options.node_count && bus_node_count(bus) != sim_cluster_size(sim))
            return sim_not_yet(sim, "node %u knows %zu nodes", i, bus_node_count(bus));
        for (uint32_t j = 0; j < sim->options.node_count; j++) {
            if (sim->machines[j].bus == NULL) continue;
            struct bus_node_view self;
            struct bus_node_view seen;
            bus_node_view_at(sim->machines[j].bus, 0, &self);
            if (!sim_in_same_cluster(sim, i, j)) continue;
            if (!bus_node_find(bus, bytes_of(self.id.text, NODE_ID_LENGTH), &seen))
                return sim_not_yet(sim, "node %u does not know node %u", i, j);
            if (!same_node(sim, i, &seen, &self)) return false;
            if (!self.has_primary && self.slot_count == 0 && sim->options.bootstrap_expect == 0)
                return sim_not_yet(sim, "node %u is a primary without slots", j);
        }
    }
    return true;
}

static bool all_speak_log(const struct sim *sim, uint32_t node) {
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (sim_in_same_cluster(sim, node, i) && sim->machines[i].has_foreign_process) return false;
    return true;
}

static bool needs_log(const struct sim_options *options) {
    bool has_few_primaries =
        options->bootstrap_expect == 0 && options->primary_count < 3 && options->node_count >= 3;
    return !options->log_is_auto || options->confirmation != SIM_CONFIRMS_NOTHING ||
           options->acks_wanted > 0 || has_few_primaries;
}

static bool has_whole_log(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    struct bus_log_view log;
    bus_log_view(machine->bus, &log);
    bool is_wanted = all_speak_log(sim, node) && needs_log(&sim->options);
    if (strcmp(log.state, is_wanted ? "on" : "off") != 0)
        return sim_not_yet(sim, "the log of node %u is %s %s", node, log.state, log.reason);
    if (!is_wanted) return true;
    if (!sim_log_is_in_force(sim, node))
        return sim_not_yet(sim, "node %u holds a log that another node has left", node);
    if (!log.has_leader || log.reachable_voter_count != log.voter_count ||
        (log.total_weight % 2 == 0 && log.total_weight != log.voter_count * 2) ||
        log.is_write_failing)
        return sim_not_yet(sim, "node %u reaches %u of %u voters, has %s leader, and its writes %s",
                           node, log.reachable_voter_count, log.voter_count,
                           log.has_leader ? "a" : "no", log.is_write_failing ? "fail" : "work");
    struct bus_member_view me;
    if (!bus_member_view(machine->bus, &machine->id, &me))
        return sim_not_yet(sim, "node %u is no member of its log", node);
    if (!machine->standing.is_in_sync || strcmp(me.standing, "in-sync") != 0)
        return sim_not_yet(sim, "node %u is not in sync: %s", node, me.problem);
    if (sim->options.confirmation == SIM_CONFIRMS_ALL && sim_confirms(sim) &&
        !machine->standing.is_confirming)
        return sim_not_yet(sim, "the shard of node %u is not marked as confirming", node);
    return true;
}

bool sim_is_whole(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (!sim_is_awake(sim, i)) return sim_not_yet(sim, "node %u does not run", i);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct server *server = &sim->machines[i].server;
        if (!server->has_led && server->stream == 0)
            return sim_not_yet(sim, "node %u neither leads nor is linked", i);
    }
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (!has_whole_log(sim, i)) return false;
    return sim_all_are_served(sim) && sim_views_agree(sim); /* The costliest comes last. */
}
