/* Who is in the log: this process after its start or admission, and new nodes. */
#include "clusterbus/agreement/agreement_internal.h"

#define JOIN_MIN_MS 5000u
#define ALONE_MS 2000u

/* ---- This process ---- */

static bool is_alone_in_shard(const struct bus *bus) {
    const struct topology *view = bus->agreement->log.view;
    uint16_t own = my_shard_number(bus);
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->member_count; i++)
        count += view->members[i].shard == own;
    return count == 1;
}

static uint64_t join_limit_ms(const struct bus *bus) {
    return later_of(bus->config.node_timeout_ms, JOIN_MIN_MS);
}

/* Whether a joining node may take slots from this shard. A new node with such slots gets in only
 * after an operator has freed them. A forgotten one must not displace its successor. */
static bool is_abandoned(const struct bus *bus, uint16_t shard) {
    const struct topology *view = bus->agreement->log.view;
    if (bus->log.forgotten_index != 0 && !node_id_is_zero(&view->shards[shard].primary))
        return false;
    for (uint32_t i = 0; i < view->member_count; i++) {
        if (view->members[i].shard != shard) continue;
        const struct node *node = node_find(bus, &view->members[i].id);
        if (node == bus->myself || (!node_is_gone(node) && node->data_received_ms != 0))
            return false;
    }
    return true;
}

static bool brings_slots(struct bus *bus) {
    const struct topology *view = bus->agreement->log.view;
    struct topology_entry entry = entry_of(bus, TOPOLOGY_ADD_SLOTS);
    entry.other = bus->myself->id;
    uint16_t owner = TOPOLOGY_NO_SHARD;
    bool is_free = true;
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_map_owner(bus->slots, slot) != bus->myself->member) continue;
        if (view->owners[slot] != owner) {
            owner = view->owners[slot];
            is_free = owner == TOPOLOGY_NO_SHARD || is_abandoned(bus, owner);
        }
        if (!is_free) continue;
        slot_set_add(&entry.slots, slot);
        if (owner != TOPOLOGY_NO_SHARD) entry.kind = TOPOLOGY_ASSIGN_SLOTS;
    }
    if (slot_set_is_empty(&entry.slots)) return false;
    /* Gossip needs time to show the owners that are alive. */
    if (entry.kind == TOPOLOGY_ASSIGN_SLOTS &&
        watched_ms(bus, bus->agreement->admitted_ms) < join_limit_ms(bus) / 2)
        return true;
    return log_propose(bus, PROPOSER_SELF, &entry) == TOPOLOGY_VALID;
}

static bool proposes_to_follow(struct bus *bus, const struct node_id *other) {
    struct topology_entry entry = entry_of(bus, TOPOLOGY_REPLICATE);
    entry.other = *other;
    enum topology_verdict verdict = log_propose(bus, PROPOSER_SELF, &entry);
    return verdict == TOPOLOGY_VALID || verdict == TOPOLOGY_UNKNOWN_NODE;
}

/* Every node is admitted as an empty primary. True while it proposes the role or the slots that it
 * had before. */
static bool brings_own_state(struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    return primary != NULL ? proposes_to_follow(bus, &primary->id) : brings_slots(bus);
}

/* The leader sends nothing to a node that it has forgotten, but everybody still answers its pings. */
void members_note_status(struct bus *bus, const struct node *sender) {
    struct agreement *agreement = bus->agreement;
    const struct wire_log_status *reported = &sender->log.reported;
    if (reported->flags & WIRE_LOG_NOT_A_MEMBER && !agreement->is_joining &&
        reported->nonce == bus->log.status.nonce &&
        reported->applied_index > agreement->log.applied_index)
        log_note_forgotten(bus, reported->applied_index);
}

bool members_take_place(struct bus *bus) {
    struct agreement *agreement = bus->agreement;
    const struct topology_member *me = member_of(bus, &bus->myself->id);
    if (me == NULL || agreement->log.applied_index < bus->log.forgotten_index) return false;
    bool is_other_shard = !node_id_equal(&my_shard(bus)->id, &bus->myself->shard_id);
    if (me->incarnation != bus->log.status.incarnation) {
        bool was_reset = agreement->is_joining && i_am_primary(bus) && is_other_shard;
        struct topology_entry entry =
            entry_of(bus, was_reset ? TOPOLOGY_NEW_SHARD : TOPOLOGY_RESTART);
        entry.other = bus->myself->shard_id;
        entry.flag = true;
        entry.position.offset = position_now(bus).offset;
        /* Restored data is the shard's by the operator's word, so it waits for no other member. */
        if (agreement->position.is_restored && agreement->position.is_as_loaded &&
            node_id_equal(&my_shard(bus)->primary, &me->id))
            entry.complete_for = me->incarnation;
        log_propose(bus, PROPOSER_SELF, &entry);
        return false;
    }
    const struct topology_member *way_back = last_copy_way_back(bus);
    if (way_back != NULL && proposes_to_follow(bus, &way_back->id)) {
        if (agreement->is_current)
            bus_log(bus, LOG_LEVEL_WARNING,
                    "Staying in this shard: the order to leave it was committed too late.");
        agreement->is_current = false;
        return false;
    }
    /* It may have been forgotten and admitted again, and have seen neither. */
    if (is_other_shard && !i_am_primary(bus) && !agreement->wants_new_shard &&
        is_alone_in_shard(bus)) {
        agreement->is_joining = true;
        agreement->is_current = false;
    }
    if (!agreement->is_joining) return true;
    if (agreement->admitted_ms == 0) agreement->admitted_ms = bus->now_ms;
    return watched_ms(bus, agreement->admitted_ms) > join_limit_ms(bus) || !brings_own_state(bus);
}

/* Redis would serve here, and nobody was elected in this primary's place: most voters are gone, all
 * its replicas answer, and no node tells of any change since it went down. It confirms nothing. */
bool members_may_serve_alone(const struct bus *bus) {
    const struct agreement *agreement = bus->agreement;
    if (!i_am_primary(bus) || agreement->is_joining || bus->facts.confirms_some ||
        bus->gossip->data.origin == DATA_OF_OTHERS ||
        bus->gossip->current_epoch != agreement->started_epoch)
        return false;
    if (agreement->serves_alone) return true;
    if (successor_outcome(bus) != RESTART_SERVE) return false;
    uint32_t gone_weight = 0;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node_is_absent(bus, node)) gone_weight += node->log.vote_weight;
    }
    return gone_weight > bus->log.total_weight / 2 && !health_misses_replica(bus) &&
           bus->now_ms - agreement->started_ms >= ALONE_MS;
}

/* ---- Other nodes ---- */

static bool may_be_admitted(const struct bus *bus, const struct node *node) {
    const struct wire_log_status *reported = &node->log.reported;
    return node->kind == NODE_SPEAKS_LOG && node->log.reported_ms != 0 && !node_is_gone(node) &&
           (reported->generation == 0 || reported->generation == bus->log.status.generation);
}

/* It has just said that it has a new shard id and a new incarnation, as after CLUSTER RESET. */
static bool was_reset(const struct bus *bus, const struct node *node) {
    const struct topology_member *member = member_of(bus, &node->id);
    return node->log.reported.flags & WIRE_LOG_IS_JOINING &&
           !node_id_is_zero(&node->log.reported_shard) &&
           node->log.reported.incarnation != member->incarnation &&
           !node_id_equal(&node->log.reported_shard, &node->shard_id) &&
           bus->now_ms - node->log.reported_ms < BUS_TICK_MS * 5;
}

void members_admit(struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->log.is_member ? !log_is_leader(bus) || !was_reset(bus, node)
                                : !may_be_admitted(bus, node))
            continue;
        struct topology_entry entry = {.kind = node->log.is_member ? TOPOLOGY_NEW_SHARD
                                                                   : TOPOLOGY_ADMIT,
                                       .seen_index = bus->agreement->log.applied_index,
                                       .node = node->id,
                                       .incarnation = node->log.reported.incarnation,
                                       .other = node->log.reported_shard,
                                       .flag = true};
        if (node_id_is_zero(&entry.other) ||
            topology_check(bus->agreement->log.view, &entry) == TOPOLOGY_WRONG_SHARD)
            rng_hex(bus->rng, entry.other.text, NODE_ID_LENGTH);
        /* The leader has to know its address, and gossip would take seconds. */
        if (!node->log.is_member && node->met_ms != 0 && !node->log.is_introduced) {
            message_add_newcomer(bus, node);
            message_introduce_newcomers(bus);
        }
        node->log.is_introduced = true;
        if (log_propose(bus, PROPOSER_MEMBERS, &entry) == TOPOLOGY_VALID) return;
    }
}
