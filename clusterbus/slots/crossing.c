/* Claims that cross a key-by-key move (adr/0159).
 *
 * A config epoch covers all slots of a node. So a node that takes one slot also renews its claim
 * for another that it is giving away, and that claim may outrank the new owner's. A claim therefore
 * undoes a SETSLOT only if it was made afterwards. The claim of the move's source does so only after
 * the source has given the slot up.
 */
#include "clusterbus/slots/slots.h"

void crossing_note_command(struct bus *bus, uint16_t slot, const struct node *source) {
    struct slot_state *state = bus->slot_state;
    state->commanded_ms[slot] = bus->now_ms;
    if (source == NULL) return;
    state->came_from[slot] = source->member;
    slot_set_add(&state->unreleased, slot);
}

static bool answers_later_ping(const struct bus *bus, uint16_t slot) {
    return bus->answered_ping_ms > bus->slot_state->commanded_ms[slot];
}

static bool is_recent(const struct bus *bus, uint16_t slot) {
    return bus->now_ms - bus->slot_state->commanded_ms[slot] <= bus->config.node_timeout_ms;
}

bool crossing_may_be_old(const struct bus *bus, uint16_t slot) {
    return is_recent(bus, slot) && !answers_later_ping(bus, slot);
}

/* The source that may still claim this slot of this node's shard, or NULL. */
static const struct node *find_source(const struct bus *bus, uint16_t slot) {
    const struct slot_state *state = bus->slot_state;
    const struct node *served = my_primary(bus);
    if (!slot_set_has(&state->unreleased, slot) || served == NULL ||
        slot_map_owner(bus->slots, slot) != served->member)
        return NULL;
    return node_of_member(bus, state->came_from[slot]);
}

static bool is_returning(const struct bus *bus, uint16_t slot, const struct node *source) {
    const struct node *target = slot_target(bus, slot);
    return slot_set_has(&bus->slot_state->moving, slot) ||
           (target != NULL && node_same_shard(target, source));
}

enum crossing crossing_judge(struct bus *bus, uint16_t slot, const struct node *claimant) {
    const struct node *owner = slot_owner(bus, slot);
    if (owner == NULL || node_same_shard(owner, claimant)) return CROSSING_NONE;
    if (crossing_may_be_old(bus, slot)) return CROSSING_MAY_BE_OLD;
    const struct node *source = find_source(bus, slot);
    if (source == NULL || !node_same_shard(source, claimant) || is_returning(bus, slot, source))
        return CROSSING_NONE;
    /* A replica can't outbid the source, nor know that its primary has run the command. */
    if (!i_am_primary(bus)) return CROSSING_UNFINISHED;
    /* Otherwise two nodes that were each given the other's slot would outbid each other forever. */
    if (!is_recent(bus, slot) && !bus->slot_summary.is_handing_over)
        slot_set_remove(&bus->slot_state->unreleased, slot);
    return CROSSING_UNRELEASED;
}

void crossing_note_claims(struct bus *bus, const struct node *sender, const uint8_t *claimed) {
    if (bus->answered_ping_ms == 0) return;
    SLOT_SET_FOR_EACH (number, &bus->slot_state->unreleased) {
        uint16_t slot = (uint16_t)number;
        const struct node *source = find_source(bus, slot);
        if (source == sender && answers_later_ping(bus, slot) && !slot_bits_has(claimed, slot))
            slot_set_remove(&bus->slot_state->unreleased, slot);
    }
}

void crossing_tick(struct bus *bus) {
    SLOT_SET_FOR_EACH (slot, &bus->slot_state->unreleased) {
        const struct node *source = find_source(bus, (uint16_t)slot);
        if (source == NULL)
            slot_set_remove(&bus->slot_state->unreleased, slot);
        else
            message_ping_if_idle(bus, source);
    }
}

void crossing_forget_sources(struct bus *bus) {
    bus->slot_state->unreleased = (struct slot_set){0};
}
