/* A primary's hand-over at its shutdown, and its return if it starts without its successor.
 *
 * The former primary returns under the successor's own config epoch, so every later epoch wins against
 * it. When the two meet, the successor keeps the slots if it has changed any data.
 */
#include "clusterbus/election/election.h"

bool bus_hand_over_target(const struct bus *bus, uint64_t offset, bool is_ordered,
                          struct node_id *out) {
    const struct node *best = NULL;
    for (uint32_t i = 0; i < bus->facts.replica_count; i++) {
        const struct node *node = node_find(bus, &bus->facts.replicas[i].node);
        if (node == NULL || bus->facts.replicas[i].ack_offset < offset ||
            node->log.told.flags & WIRE_LOG_RESIGNS)
            continue;
        if (node_is(node, BUS_NODE_NOFAILOVER) && (!is_ordered || best != NULL)) continue;
        if (best == NULL || node_is(best, BUS_NODE_NOFAILOVER) ||
            failover_is_preferred(bus, node, best))
            best = node;
    }
    if (best != NULL) *out = best->id;
    return best != NULL && i_am_primary(bus);
}

bool bus_has_handed_over(const struct bus *bus) {
    return data_flags(bus) & WIRE_DATA_HANDED_OVER;
}

enum status bus_find_stand_in(const struct bus *bus, bool has_other_data) {
    const struct node *primary = bus->myself->primary;
    if (primary == NULL) return STATUS_NOT_FOUND;
    if (primary->answered_ms == 0) return STATUS_AGAIN;
    if (primary->data.flags & WIRE_DATA_IS_LOST && bus->gossip->data.handed_over_epoch != 0)
        return STATUS_OK;
    return has_other_data && primary->data.flags & WIRE_DATA_IS_YOURS ? STATUS_OK
                                                                      : STATUS_NOT_FOUND;
}

enum bus_result hand_over_start(struct bus *bus) {
    /* Through several hand-overs without a change, the data stays that of the first primary. */
    const struct node *primary = bus->myself->primary;
    if (primary == NULL || !(primary->data.flags & WIRE_DATA_IS_UNCHANGED))
        bus->gossip->data.predecessor = 0;
    bus->gossip->data.handed_over_epoch = 0;
    bus->elections->hand_over_end_ms = bus->now_ms + bus->config.manual_failover_timeout_ms;
    bus->elections->change_count = bus->facts.change_count;
    return i_am_primary(bus) ? BUS_OK : manual_failover_start(bus, BUS_COMMAND_FAILOVER_FORCE);
}

void hand_over_run(struct bus *bus) {
    struct own_data *data = &bus->gossip->data;
    bool is_changed = bus->facts.change_count != bus->elections->change_count;
    bool is_back = !hand_over_is_running(bus) && my_primary_link(bus) == BUS_PRIMARY_LINKED &&
                   bus->facts.stopping_mono_ms == 0;
    if (!(data->taken_over_epoch != 0 && is_changed) && !(data->handed_over_epoch != 0 && is_back))
        return;
    data->taken_over_epoch = data->handed_over_epoch = 0;
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
}

bool hand_over_may_be_undone(const struct bus *bus) {
    const struct node *successor = bus->myself->primary;
    if (successor == NULL || !bus_has_handed_over(bus) || successor->data_received_ms != 0 ||
        !node_is_voting(bus, successor) || bus->facts.confirms_some || bus->facts.shares_state)
        return false;
    /* A successor that is only silent may still have in memory what this node has not kept. */
    bool has_kept_data =
        !bus->gossip->data.is_leftover && bus->gossip->data.origin != DATA_OF_OTHERS;
    if (successor->has_changed_data || !(has_kept_data || node_refuses(successor))) return false;
    uint32_t shard_count = 1;
    uint32_t timeouts = 1;
    for (uint32_t i = 1; i < bus->table->count; i++) {
        const struct node *node = bus->table->nodes[i];
        if (node->data.flags & WIRE_DATA_OBJECTS) return false;
        if (!node_answers(node)) continue;
        shard_count += node_is_voting(bus, node) || node->data.flags & WIRE_DATA_HANDED_OVER;
        if (node->primary == successor) timeouts = 3; /* The sibling may be elected. */
    }
    uint64_t waited_ms = bus->now_ms - bus->gossip->state.first_evaluation_ms;
    return shard_count >= bus_quorum(bus) && waited_ms > timeouts * bus->config.node_timeout_ms;
}

void hand_over_undo(struct bus *bus) {
    bus_log(bus, LOG_LEVEL_WARNING,
            "The node that took over at this node's shutdown is away: serving the slots again.");
    node_set_epoch(bus, bus->myself, bus->myself->primary->config_epoch);
    failover_replace_primary(bus);
}

static void note_return(struct bus *bus, const struct node *former, uint64_t epoch) {
    if (node_slot_count(bus, former) > 0) return;
    for (uint32_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        const struct node *owner = node_of_member(bus, slot_map_owner(bus->slots, (uint16_t)slot));
        if (owner == NULL || owner->config_epoch != epoch || !node_same_shard(owner, former))
            continue;
        if (owner == bus->myself && !(data_flags(bus) & WIRE_DATA_IS_UNCHANGED)) {
            node_set_epoch(bus, bus->myself, ++bus->gossip->current_epoch);
            bus_save_durably(bus);
            message_broadcast_pong(bus, false);
        } else if (!node_has_changed_data(owner)) {
            slot_map_mark_unclaimed(bus->slots, (uint16_t)slot, true);
        }
    }
}

void hand_over_note_claim(struct bus *bus, const struct node *sender) {
    /* One whose whole folder was restored does not know that it has handed over. */
    bool is_predecessor = data_flags(bus) & WIRE_DATA_IS_UNCHANGED &&
                          bus->gossip->data.predecessor == node_id_hash(&sender->id);
    if (is_predecessor || sender->data.flags & WIRE_DATA_HANDED_OVER)
        note_return(bus, sender, sender->config_epoch);
}

void hand_over_note_update(struct bus *bus, const struct wire_message *message) {
    const struct node *node = node_find(bus, &message->update.node);
    if (node != NULL && data_flags(bus) & WIRE_DATA_IS_UNCHANGED)
        note_return(bus, node, message->update.config_epoch);
}
