/* Leftovers: slots that a failed primary of my shard still has, though I have replaced it.
 *
 * A winner leaves alone what its primary had stopped claiming, since another shard may own that. But
 * the packet without the claim may have been older than the slot's arrival, or the primary may have
 * claimed the slot again, unheard. Then nobody would ever serve it. So the winner asks all nodes, and
 * takes the slots that none of them claims.
 *
 * The winner may also never have heard of a slot: Redis answers SETSLOT before it tells the bus, and a
 * tool tells only the primaries. These send the winner an UPDATE about its predecessor.
 */
#include "clusterbus/bus_internal.h"

#define TELL_EVERY 5u /* Ticks. */

static bool is_predecessor(const struct node *node, const struct node *winner) {
    return node_is(node, BUS_NODE_FAILED) && node_same_shard(node, winner) &&
           node->config_epoch < winner->config_epoch;
}

/* ---- Other nodes ---- */

/* Also names the slots that the failed node has stopped claiming: its last packet may have been
 * older than a tool's SETSLOT. */
static void tell_winner(struct bus *bus, const struct node *failed) {
    const uint8_t *slots = slot_map_bitmap_view(bus->slots, failed->member);
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *node = bus->nodes[i];
        /* Only Dunlin makes anything of it. */
        if (node != bus->myself && node->own_flags != 0 && node_is_voting(bus, node) &&
            is_predecessor(failed, node) && node_is_reachable(node))
            message_send_slots(bus, node->out_link, failed, slots);
    }
}

static void tell_winners(struct bus *bus) {
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *node = bus->nodes[i];
        if (node_is(node, BUS_NODE_FAILED) && node_is_voting(bus, node)) tell_winner(bus, node);
    }
}

/* ---- The winner ---- */

bool leftovers_on_update(struct bus *bus, struct node *node, const uint8_t *slots) {
    if (!node_is_voting(bus, bus->myself) || !is_predecessor(node, bus->myself)) return false;
    if (!bus->has_whole_stream) return true; /* I may lack their keys. */
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (!slot_bits_has(slots, slot)) continue;
        uint16_t owner = slot_map_owner(bus->slots, slot);
        if (owner == bus->myself->member || owner == node->member) continue;
        if (owner != MEMBER_NONE && !slot_map_is_unclaimed(bus->slots, slot)) continue;
        slot_assign(bus, slot, node);
        slot_map_mark_unclaimed(bus->slots, slot, true);
        bus->leftovers_ms = 0; /* Earlier answers say nothing of this slot. */
    }
    return true;
}

/* Not a slot that was migrating: some of its keys are elsewhere. */
static bool is_leftover(const struct bus *bus, const struct node *predecessor, uint16_t slot) {
    return slot_map_owner(bus->slots, slot) == predecessor->member &&
           slot_map_is_unclaimed(bus->slots, slot) &&
           slot_map_migrating(bus->slots, slot) == MEMBER_NONE;
}

static bool has_leftovers(const struct bus *bus, const struct node *node) {
    if (!is_predecessor(node, bus->myself) || !node_is_voting(bus, node)) return false;
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++)
        if (is_leftover(bus, node, slot)) return true;
    return false;
}

static const struct node *find_predecessor(const struct bus *bus) {
    if (!node_is_voting(bus, bus->myself)) return NULL;
    for (uint32_t i = 0; i < bus->node_count; i++)
        if (has_leftovers(bus, bus->nodes[i])) return bus->nodes[i];
    return NULL;
}

static bool has_living_shard(const struct bus *bus, const struct node *node) {
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *other = bus->nodes[i];
        if (node_is(other, BUS_NODE_PRIMARY) && !node_is(other, BUS_NODE_FAILED) &&
            node_same_shard(other, node))
            return true;
    }
    return false;
}

/* A failed node may own the slots, even one that has none as far as I know. That is so until another
 * node answers for its shard. */
static bool may_own(const struct bus *bus, const struct node *node) {
    if (node == bus->myself || node_is(node, BUS_NODE_HANDSHAKE)) return false;
    return !node_is(node, BUS_NODE_FAILED) || !has_living_shard(bus, node);
}

/* Pings who has not answered yet. An owner's answer takes the slot from the predecessor. */
static bool all_have_answered(struct bus *bus) {
    bool have_answered = true;
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *node = bus->nodes[i];
        if (node->answered_ms >= bus->leftovers_ms || !may_own(bus, node)) continue;
        message_ping_if_idle(bus, node);
        have_answered = false;
    }
    return have_answered;
}

/* Under my own epoch: a claim that is newer than my election still wins. */
static void take_leftovers(struct bus *bus, const struct node *predecessor) {
    uint32_t count = 0;
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (!is_leftover(bus, predecessor, slot)) continue;
        slot_set_importing(bus, slot, NULL);
        slot_assign(bus, slot, bus->myself);
        count++;
    }
    bus_log(bus, LOG_LEVEL_NOTICE, "Took %u more slots over from " ID_FORMAT ": nobody claims them",
            count, predecessor->id.text);
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
}

void leftovers_run(struct bus *bus) {
    if (bus->tick_count % TELL_EVERY == 0 && i_am_primary(bus)) tell_winners(bus);
    const struct node *predecessor = find_predecessor(bus);
    if (predecessor == NULL) {
        bus->leftovers_ms = 0;
        return;
    }
    /* Slots may move from a node that answers late to one that has answered long before. */
    if (bus->leftovers_ms == 0 || bus->now_ms - bus->leftovers_ms > bus->config.node_timeout_ms)
        bus->leftovers_ms = bus->now_ms;
    if (!all_have_answered(bus)) return;
    take_leftovers(bus, predecessor);
    bus->leftovers_ms = 0;
}
