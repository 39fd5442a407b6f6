/* Shows the committed state in gossip's tables: members, roles, config epochs, owners and open
 * slots. */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

/* Nodes that were forgotten while this one was down are only in its nodes.conf. */
static bool is_left_over(const struct bus *bus, const struct node *node) {
    return node_is_from_file(bus, node) && !uses_own_topology(bus);
}

static void show_members(struct bus *bus) {
    uint32_t known = 0;
    for (uint32_t i = bus->table->count; i-- > 0;) {
        struct node *node = bus->table->nodes[i];
        bool is_member = member_of(bus, &node->id) != NULL;
        known += is_member;
        if (is_member || i == 0 || !(node->log.is_member || is_left_over(bus, node))) {
            node->log.is_member = is_member;
            continue;
        }
        if (node->log.is_member) blacklist_add(bus, &node->id, bus->config.blacklist_ttl_ms);
        node_delete(bus, node);
        bus_save_durably(bus);
    }
    const struct topology *view = bus->agreement->log.view;
    bus->agreement->lacks_nodes = known < view->member_count;
    for (uint32_t i = 0; i < view->member_count && bus->table->blacklist_count > 0; i++)
        blacklist_remove(bus, &view->members[i].id);
}

/* Returns for each shard the node that is shown as its primary, or NULL. While the log names none,
 * that is the former primary. The caller frees the array. */
static struct node **find_primaries(const struct bus *bus) {
    const struct topology *view = bus->agreement->log.view;
    struct node **primaries = mem_alloc_zero(view->shard_count * sizeof(struct node *));
    for (uint32_t i = 0; i < view->member_count; i++) {
        const struct topology_shard *shard = &view->shards[view->members[i].shard];
        struct node *node = node_find(bus, &view->members[i].id);
        if (node == NULL) continue;
        bool is_shown =
            node_id_is_zero(&shard->primary)
                ? node_is(node, BUS_NODE_PRIMARY) && node_id_equal(&node->shard_id, &shard->id)
                : node_id_equal(&node->id, &shard->primary);
        if (is_shown) primaries[view->members[i].shard] = node;
    }
    return primaries;
}

static void show_role(struct bus *bus, struct node *node, const struct topology_shard *shard,
                      struct node *primary) {
    uint16_t role = node == primary ? BUS_NODE_PRIMARY : BUS_NODE_REPLICA;
    struct node *followed = node == primary ? NULL : primary;
    if (node_is(node, role) && node->primary == followed &&
        node_id_equal(&node->shard_id, &shard->id))
        return;
    bool is_promoted = node == primary && node->primary != NULL;
    node_set_primary(node, followed);
    node_drop_flags(node, BUS_NODE_PRIMARY | BUS_NODE_REPLICA);
    node_add_flags(node, role | (is_promoted ? BUS_NODE_MIGRATE_TO : 0));
    if (node != primary) node_drop_flags(node, BUS_NODE_MIGRATE_TO);
    node_set_shard(node, &shard->id);
    node_changed(bus, node);
}

/* A node that has just won an election is alive. */
static void show_term(struct bus *bus, struct node *node, const struct topology_shard *shard) {
    bool has_won = node->log.term != 0 && node->log.term != shard->term &&
                   node_id_equal(&node->id, &shard->primary);
    node->log.term = shard->term;
    if (!has_won) return;
    node->log.elected_ms = bus->now_ms;
    detector_note_elected(bus, node);
}

static void show_others(struct bus *bus, struct node *const *primaries) {
    const struct topology *view = bus->agreement->log.view;
    for (uint32_t i = 0; i < view->member_count; i++) {
        uint16_t number = view->members[i].shard;
        struct node *node = node_find(bus, &view->members[i].id);
        if (node == NULL) continue;
        /* A former primary keeps its own epoch: another may have led the shard since. */
        if (node_id_equal(&node->id, &view->shards[number].primary))
            node_set_epoch(bus, node, view->shards[number].config_epoch);
        node->log.is_confirming = view->shards[number].is_confirming;
        if (node == bus->myself) continue;
        show_role(bus, node, &view->shards[number], primaries[number]);
        show_term(bus, node, &view->shards[number]);
    }
}

static void show_irreplaceable(struct bus *bus, struct node *const *primaries) {
    const struct topology *view = bus->agreement->log.view;
    bool before = bus->myself->log.is_irreplaceable;
    FOR_EACH_NODE (node, bus)
        node->log.is_irreplaceable = false;
    for (uint32_t i = 0; i < view->shard_count; i++)
        if (primaries[i] != NULL && !node_id_is_zero(&view->shards[i].primary))
            primaries[i]->log.is_irreplaceable = view->shards[i].is_confirming;
    for (uint32_t i = 0; i < view->member_count; i++) {
        const struct topology_member *member = &view->members[i];
        struct node *primary = primaries[member->shard];
        if (primary != NULL && member->standing != TOPOLOGY_OUTSIDE &&
            !node_id_equal(&member->id, &primary->id))
            primary->log.is_irreplaceable = false;
    }
    bus->wants_health_check |= before != bus->myself->log.is_irreplaceable;
}

static struct node *owner_of(const struct topology *view, struct node *const *primaries,
                             uint32_t slot) {
    return view->owners[slot] == TOPOLOGY_NO_SHARD ? NULL : primaries[view->owners[slot]];
}

/* This node stays a primary, and the slot goes to another shard. Later slots may go with it. */
static void hand_over(struct bus *bus, struct node *const *primaries, uint32_t first) {
    const struct topology *view = bus->agreement->log.view;
    uint8_t slots[BUS_SLOT_BYTES] = {0};
    for (uint32_t slot = first; slot < BUS_SLOT_COUNT; slot++)
        if (view->owners[slot] == view->owners[first] &&
            slot_map_owner(bus->slots, (uint16_t)slot) == bus->myself->member)
            slot_bits_add(slots, (uint16_t)slot);
    claims_hand_over(bus, slots, owner_of(view, primaries, first));
}

/* Handles 64 slots at once, as most such blocks have one owner. Returns false if it can't. Only
 * gossip marks slots as unclaimed, so a node that is current has no such marks left. */
static bool show_word(struct bus *bus, struct node *owner, uint32_t first, bool stays_primary) {
    const uint16_t *owners = &bus->agreement->log.view->owners[first];
    if (owner == NULL || memcmp(owners, owners + 1, 63 * sizeof(*owners)) != 0) return false;
    uint16_t before = slot_map_owner(bus->slots, (uint16_t)first);
    if (before == owner->member)
        return is_current(bus) && slot_map_is_uniform(bus->slots, (uint16_t)first);
    return !(stays_primary && before == bus->myself->member) &&
           slot_assign_word(bus, (uint16_t)first, owner);
}

static void show_owners(struct bus *bus, struct node *const *primaries) {
    const struct topology *view = bus->agreement->log.view;
    bool stays_primary = primaries[my_shard_number(bus)] == bus->myself;
    for (uint32_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        struct node *owner = owner_of(view, primaries, slot);
        if (slot % 64 == 0 && show_word(bus, owner, slot, stays_primary)) {
            slot += 63;
            continue;
        }
        uint16_t before = slot_map_owner(bus->slots, (uint16_t)slot);
        if (before == (owner != NULL ? owner->member : MEMBER_NONE)) {
            if (owner != NULL) slot_map_mark_unclaimed(bus->slots, (uint16_t)slot, false);
        } else if (before == bus->myself->member && stays_primary && owner != NULL) {
            hand_over(bus, primaries, slot);
        } else {
            slot_assign(bus, (uint16_t)slot, owner);
        }
    }
}

static void show_marks(struct bus *bus, struct node *const *primaries) {
    const struct topology *view = bus->agreement->log.view;
    uint16_t own = my_shard_number(bus);
    struct slot_set leaving = {0};
    struct slot_set coming = {0};
    for (uint32_t at = 0; at < view->move_count; at++) {
        const struct topology_move *move = &view->moves[at];
        bool leaves = move->kind == TOPOLOGY_MIGRATING && move->source == own;
        bool comes = move->kind == TOPOLOGY_IMPORTING && move->target == own;
        struct node *peer = primaries[leaves ? move->target : move->source];
        if (!(leaves || comes) || peer == NULL) continue;
        slot_set_add_all(leaves ? &leaving : &coming, &move->slots);
        SLOT_SET_FOR_EACH (slot, &move->slots) {
            if (leaves && slot_map_migrating(bus->slots, (uint16_t)slot) != peer->member)
                slot_set_migrating(bus, (uint16_t)slot, peer);
            if (comes && slot_map_importing(bus->slots, (uint16_t)slot) != peer->member)
                slot_set_importing(bus, (uint16_t)slot, peer);
        }
    }
    FOR_EACH_OPEN_SLOT (slot, bus->slots) {
        if (!slot_set_has(&leaving, slot)) slot_set_migrating(bus, slot, NULL);
        if (!slot_set_has(&coming, slot)) slot_set_importing(bus, slot, NULL);
    }
}

/* `is_same_shard`: this node has not changed its shard. Returns true if it has been promoted. */
static bool lead(struct bus *bus, bool is_same_shard) {
    struct agreement *agreement = bus->agreement;
    const struct topology_shard *shard = my_shard(bus);
    bool is_promoted = !i_am_primary(bus);
    if (!node_id_equal(&bus->myself->shard_id, &shard->id)) {
        node_set_shard(bus->myself, &shard->id);
        node_changed(bus, bus->myself);
    }
    if (node_id_is_zero(&shard->primary) || agreement->led_term == shard->term) return false;
    /* A primary that was cut off may learn of its replacement and its re-election together. */
    if (!is_promoted && agreement->led_term != 0) effects_add(bus->out, BUS_EFFECT_REFUSE_HELD);
    agreement->led_term = shard->term;
    agreement->candidacy.needs_pause = false;
    if (is_promoted && !is_same_shard && agreement->wants_new_shard)
        effects_add(bus->out, BUS_EFFECT_FLUSH_DATASET);
    else if (is_promoted)
        bus_log(bus, LOG_LEVEL_NOTICE, "Failover election won: I'm the new primary.");
    restart_end_wait(bus);
    role_become_primary(bus);
    data_set_origin(bus, DATA_OF_PRIMARY);
    if (is_promoted) manual_failover_become_none(bus);
    health_note_committed_election(bus);
    bus_save_durably(bus);
    return is_promoted;
}

static void follow(struct bus *bus, struct node *primary, bool is_same_shard) {
    bus->agreement->led_term = 0;
    if (bus->myself->primary == primary && is_same_shard) {
        if (!node_same_shard(bus->myself, primary)) node_changed(bus, bus->myself);
        node_set_shard(bus->myself, &primary->shard_id);
        return;
    }
    bus_log(bus, LOG_LEVEL_NOTICE,
            "Configuration change detected. Reconfiguring myself as a replica of " ID_FORMAT,
            primary->id.text);
    struct replicate_options options = {.closes_slots = true, .full_resync = !is_same_shard};
    role_become_replica(bus, primary, options);
    bus_save_durably(bus);
}

/* A joining node may have been admitted, with its replicas, under another shard id. */
static bool is_in_same_shard(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    const struct topology_member *its = primary != NULL ? member_of(bus, &primary->id) : NULL;
    return node_id_equal(&bus->myself->shard_id, &my_shard(bus)->id) ||
           (uses_own_topology(bus) && its != NULL && its->shard == my_shard_number(bus));
}

void projection_run(struct bus *bus) {
    uint64_t version = bus->version;
    uint64_t own_epoch = bus->myself->config_epoch;
    uint32_t replica_count = bus->myself->replica_count;
    uint32_t own_slot_count = node_slot_count(bus, bus->myself);
    bool is_same_shard = is_in_same_shard(bus);
    show_members(bus);
    struct node **primaries = find_primaries(bus);
    struct node *primary = primaries[my_shard_number(bus)];
    show_others(bus, primaries);
    show_irreplaceable(bus, primaries);
    show_owners(bus, primaries);
    bool is_promoted = primary == bus->myself && lead(bus, is_same_shard);
    if (primary != bus->myself && primary != NULL) follow(bus, primary, is_same_shard);
    show_marks(bus, primaries);
    if (is_promoted) strays_find(bus);
    mem_free(primaries);
    bus->agreement->log.is_changed = false;
    bus->agreement->node_count = bus->table->count;
    if (bus->version == version) return;
    bus->wants_health_check = true;
    /* The log may end while this node is down. Then nodes.conf is all that it knows of itself. */
    if (bus->myself->config_epoch != own_epoch || bus->myself->replica_count > replica_count ||
        node_slot_count(bus, bus->myself) != own_slot_count)
        bus_save_durably(bus);
    else
        bus_save(bus);
}
