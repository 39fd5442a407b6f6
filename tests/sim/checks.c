/* Checks what must be true after each step, and when the cluster has recovered. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "clusterbus/slot_map.h"
#include "clusterbus/wire.h"
#include "tests/sim/sim_internal.h"

/* ---- Epochs and votes ---- */

void sim_check_vote(struct sim *sim, uint32_t node, const struct bus_packet *packet) {
    struct machine *machine = &sim->machines[node];
    if (packet->data[13] != WIRE_VOTE || packet->data[12] != 0) return;
    uint64_t epoch = wire_get_u64(packet->data + 16);
    sim->counts.votes++;
    if (epoch <= machine->last_vote_sent)
        sim_fail(sim, "node %u voted a second time in epoch %llu", node, (unsigned long long)epoch);
    if (machine->durable_vote < epoch)
        sim_fail(sim, "node %u told of its vote in epoch %llu before it was durable", node,
                 (unsigned long long)epoch);
    machine->last_vote_sent = epoch;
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
        if (claim->epoch != epochs->mine || !sim_are_mates(sim, claim->node, node)) continue;
        if (claim->node == node)
            own = claim;
        else if (bitmaps_meet(claim->slots, me.slots))
            sim_fail(sim, "nodes %u and %u own a slot under config epoch %llu", node, claim->node,
                     (unsigned long long)epochs->mine);
    }
    if (own == NULL) {
        if (sim->claim_count == CLAIMS_MAX) {
            sim_fail(sim, "more than %u claims", CLAIMS_MAX);
            return;
        }
        own = &sim->claims[sim->claim_count++];
        *own = (struct claim){.epoch = epochs->mine, .node = node};
    }
    for (uint32_t i = 0; i < BUS_SLOT_BYTES; i++)
        own->slots[i] |= me.slots[i];
}

/* What is agreed stays. */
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
static void check_strangers(struct sim *sim, uint32_t node) {
    struct bus_node_view seen;
    for (uint32_t i = 0; sim->options.cluster_count > 1 && i < sim->options.node_count; i++) {
        struct bytes id = bytes_of(sim->machines[i].id.text, NODE_ID_LENGTH);
        if (!sim_are_mates(sim, node, i) && bus_node_find(sim->machines[node].bus, id, &seen))
            sim_fail(sim, "node %u has learnt of node %u of another cluster", node, i);
    }
}

void sim_check_step(struct sim *sim, uint32_t node) {
    check_strangers(sim, node);
    struct machine *machine = &sim->machines[node];
    check_cluster_id(sim, node);
    struct bus_epochs epochs = bus_epochs_view(machine->bus);
    if (epochs.current < machine->shown.current)
        sim_fail(sim, "current epoch of node %u went back", node);
    if (epochs.last_vote < machine->shown.last_vote)
        sim_fail(sim, "last vote epoch of node %u went back", node);
    check_claim(sim, node, &epochs);
    machine->shown = epochs;
}

/* ---- Data ---- */

/* The shard to which most slots of a primary belong; NO_SHARD: it has none. */
static uint32_t shard_served(const struct sim *sim, const struct bus_node_view *view) {
    uint32_t counts[SIM_NODES_MAX] = {0};
    uint32_t best = NO_SHARD;
    for (uint16_t slot = 0; view->slots != NULL && slot < BUS_SLOT_COUNT; slot++) {
        if (!slot_bits_has(view->slots, slot)) continue;
        uint32_t shard = sim_shard_of_slot(sim, slot);
        counts[shard]++;
        if (best == NO_SHARD || counts[shard] > counts[best]) best = shard;
    }
    return best;
}

/* The primary that is replaced, if it is alive, must know that it may be: until then it tells clients
 * that their writes are safe. */
static void check_lease(struct sim *sim, uint32_t node) {
    uint32_t old = sim->machines[node].leader;
    const struct bus *bus = sim->machines[old].bus;
    if (bus == NULL || !bus_is_ok(bus) || !bus_epochs_view(bus).is_primary) return;
    uint64_t end_ms = bus_lease_end_mono_ms(bus);
    uint64_t now_ms = sim_now_of(sim, old).mono_ms;
    if (end_ms > now_ms)
        sim_fail(sim, "node %u took over from node %u, which may confirm writes for %llu ms", node,
                 old, (unsigned long long)(end_ms - now_ms));
}

/* Whether the history that ends on this branch at this offset has all writes of `part`. */
static bool includes(const struct sim *sim, uint64_t branch, uint64_t offset,
                     const struct data_set *part) {
    uint64_t its_branch = part->branch;
    uint64_t its_offset = part->offset;
    while (branch != its_branch) {
        if (branch > its_branch) {
            offset = sim->branches[branch].left_at;
            branch = sim->branches[branch].parent;
        } else if (its_offset == sim->branches[its_branch].left_at) { /* A term without writes. */
            its_branch = sim->branches[its_branch].parent;
        } else {
            return false;
        }
    }
    return branch != 0 && offset >= its_offset;
}

/* One replica's acknowledgement confirms a write. The next primary has it, unless that replica has
 * died or left the shard. Writes that an earlier term has lost in such a way do not count again. */
static void check_confirmed(struct sim *sim, uint32_t node, const char *deed) {
    const struct data_set *mine = &sim->machines[node].server.memory;
    if (mine->shard == NO_SHARD) return;
    uint64_t latest = sim_term_of(sim, node, mine->shard)->branch;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct server *other = &sim->machines[i].server;
        const struct data_set *confirmed = &other->confirmed;
        const struct server *its_leader = &sim->machines[sim->machines[i].leader].server;
        /* A replica follows a former primary that is sent to another shard. */
        bool is_leaving = other->needs_full_sync || its_leader->memory.shard != mine->shard ||
                          (its_leader->replicates &&
                           sim->machines[its_leader->primary].server.memory.shard != mine->shard);
        bool has_it = sim->machines[i].bus != NULL && !is_leaving &&
                      includes(sim, other->memory.branch, other->memory.offset, confirmed);
        if (has_it && includes(sim, latest, UINT64_MAX, confirmed) &&
            !includes(sim, mine->branch, mine->offset, confirmed))
            sim_fail(sim, "node %u %s without confirmed writes that node %u has", node, deed, i);
    }
}

void sim_check_loaded_data(struct sim *sim, uint32_t node) {
    struct bus_node_view me;
    bus_node_view_at(sim->machines[node].bus, 0, &me);
    if (me.slot_count > 0) check_confirmed(sim, node, "serves again");
}

/* The data of a restarted replica is as good as that of a sibling that has less of it, and was linked
 * to their primary. The sibling may have died during the election. */
static bool is_ahead_of_sibling(const struct sim *sim, const struct machine *machine) {
    const struct data_set *mine = &machine->server.memory;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *other = &sim->machines[i];
        const struct data_set *its = &other->server.memory;
        if (other != machine && other->leader == machine->leader && other->was_led &&
            includes(sim, mine->branch, mine->offset, its) && its->offset < mine->offset)
            return true;
    }
    return false;
}

/* The winner of an election must have the data of the shard that it serves from now on. Unless its
 * operator forced it, or the configuration allows data of any age, they must not be older than
 * allowed, and there must have been no primary after the one that they come from. */
void sim_check_promotion(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    const struct server *server = &machine->server;
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    uint32_t shard = shard_served(sim, &me);
    if (shard == NO_SHARD || sim->has_no_keys) return;
    if (server->memory.shard != shard)
        sim_fail(sim, "node %u took shard %u over with the data of shard %d", node, shard,
                 (int)server->memory.shard);
    if (server->is_incomplete)
        sim_fail(sim, "node %u took shard %u over while its data were incomplete", node, shard);
    uint64_t factor = sim->config.replica_validity_factor;
    bool was_ordered = machine->ordered_ms != 0 && sim->now_ms - machine->ordered_ms <= ORDER_MS;
    if (!was_ordered && !sim->options.confirms_nothing) check_lease(sim, node);
    if (!was_ordered) check_confirmed(sim, node, "took over");
    if (factor == 0 || was_ordered) return;
    const struct machine *leader = &sim->machines[machine->leader];
    const struct data_set *its = &leader->server.memory;
    bool is_not_newer = its->branch < machine->latest_branch ||
                        its->offset == server->memory.offset || leader->distrusts_dump;
    if (its->offset < server->memory.offset || (leader->has_loaded && is_not_newer))
        return; /* The primary has restarted with old data, and wants to be replaced. */
    if (!machine->was_led && is_ahead_of_sibling(sim, machine)) return;
    uint64_t age_ms = sim->now_ms - server->memory.as_of_ms;
    if (age_ms >
        sim->config.repl_ping_period_ms + sim->config.node_timeout_ms * (factor + 1) + 1000)
        sim_fail(sim, "node %u took shard %u over with data that are %.1f s old", node, shard,
                 (double)age_ms / 1000);
    if (!machine->was_led)
        sim_fail(sim, "node %u took shard %u over, not linked to its primary since its start", node,
                 shard);
}

/* The received snapshot must come from the node that the bus gives as this one's primary. */
void sim_check_new_data(struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    if (me.has_primary && node_id_equal(&me.primary_id, &sim->machines[machine->server.primary].id))
        return;
    sim_fail(sim, "node %u replaced its data by those of a stranger at its primary's address",
             node);
}

/* ---- After recovery ---- */

static void differ(struct sim *sim, const char *format, ...) PRINTF_LIKE(2, 3);
static void differ(struct sim *sim, const char *format, ...) {
    va_list args;
    va_start(args, format);
    vsnprintf(sim->failure, sizeof(sim->failure), format, args);
    va_end(args);
}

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
    differ(sim, "node %u sees node %.40s with another %s", viewer, self->id.text, what);
    return false;
}

bool sim_views_agree(struct sim *sim) {
    if (sim->is_broken) return false;
    uint32_t up = 0;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        up += sim->machines[i].bus != NULL;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct bus *bus = sim->machines[i].bus;
        if (bus == NULL) continue;
        if (!bus_is_ok(bus)) {
            differ(sim, "node %u is in state fail", i);
            return false;
        }
        if (sim->machines[i].cluster_id == 0 ||
            sim->machines[i].cluster_id !=
                sim->machines[i - i % sim_cluster_size(sim)].cluster_id) {
            differ(sim, "node %u says that the cluster's id is %llx", i,
                   (unsigned long long)sim->machines[i].cluster_id);
            return false;
        }
        if (up == sim->options.node_count && bus_node_count(bus) != sim_cluster_size(sim)) {
            differ(sim, "node %u knows %zu nodes", i, bus_node_count(bus));
            return false;
        }
        for (uint32_t j = 0; j < sim->options.node_count; j++) {
            if (sim->machines[j].bus == NULL) continue;
            struct bus_node_view self;
            struct bus_node_view seen;
            bus_node_view_at(sim->machines[j].bus, 0, &self);
            if (!sim_are_mates(sim, i, j)) continue;
            if (!bus_node_find(bus, bytes_of(self.id.text, NODE_ID_LENGTH), &seen)) {
                differ(sim, "node %u does not know node %u", i, j);
                return false;
            }
            if (!same_node(sim, i, &seen, &self)) return false;
            if (!self.has_primary && self.slot_count == 0 && sim->options.bootstrap_expect == 0) {
                differ(sim, "node %u is a primary without slots", j);
                return false;
            }
        }
    }
    return true;
}
