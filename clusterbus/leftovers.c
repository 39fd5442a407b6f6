/* Leftovers: slots that a failed primary of my shard still has, though I have replaced it.
 *
 * A winner leaves alone what its primary had stopped claiming, since another shard may own that. But
 * the packet without the claim may have been older than the slot's arrival, or the primary may have
 * claimed the slot again, unheard. Then nobody would ever serve it. So the winner asks all nodes, and
 * takes the slots that none of them claims.
 */
#include "clusterbus/bus_internal.h"

/* Not a slot that was migrating: some of its keys are elsewhere. */
static bool is_leftover(const struct bus *bus, const struct node *predecessor, uint16_t slot) {
    return slot_map_owner(bus->slots, slot) == predecessor->member &&
           slot_map_is_unclaimed(bus->slots, slot) &&
           slot_map_migrating(bus->slots, slot) == MEMBER_NONE;
}

static bool has_leftovers(const struct bus *bus, const struct node *node) {
    if (!node_is(node, BUS_NODE_FAILED) || !node_is_voting(bus, node) ||
        !node_same_shard(node, bus->myself) || node->config_epoch >= bus->myself->config_epoch)
        return false;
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
