/* Changes the owners and open states of slots, and emits the effects that follow. */
#include <string.h>

#include "clusterbus/slots/slots.h"

static bool any_primary_has_replica(const struct bus *bus) {
    for (uint32_t i = 0; i < bus->table->count; i++)
        if (bus->table->nodes[i]->replica_count > 0) return true;
    return false;
}

void slot_route_changed(struct bus *bus, uint16_t slot) {
    slot_bits_add(effects_slots(bus->out, BUS_EFFECT_ROUTES), slot);
    bus->version++;
}

void slot_set_released(struct bus *bus, uint16_t slot, bool is_released) {
    if (is_released)
        slot_bits_add(bus->released_slots, slot);
    else
        slot_bits_remove(bus->released_slots, slot);
}

void slots_clear_released(struct bus *bus) {
    memset(bus->released_slots, 0, sizeof(bus->released_slots));
}

void slot_assign(struct bus *bus, uint16_t slot, struct node *owner) {
    uint16_t before = slot_map_owner(bus->slots, slot);
    uint16_t member = owner != NULL ? owner->member : MEMBER_NONE;
    slot_map_assign(bus->slots, slot, member);
    if (owner == bus->myself) {
        slot_set_stray(bus, slot, false);
        /* A DELSLOTS from before the slot came must not take it away. */
        slot_bits_remove(bus->released_slots, slot);
        slot_set_remove(&bus->slot_state->lost, slot);
    }
    if (before == member) return;
    /* The primary may die before the next tick records this. */
    if (owner != NULL && owner == bus->myself->primary &&
        my_primary_link(bus) == BUS_PRIMARY_LINKED)
        slot_bits_add(bus->slot_state->linked, slot);
    slot_route_changed(bus, slot);
    bus->wants_health_check = true;
    if (before != MEMBER_NONE)
        slot_bits_add(effects_slots(bus->out, BUS_EFFECT_DROP_CHANNELS), slot);
    if (owner != NULL && node_slot_count(bus, owner) == 1 && any_primary_has_replica(bus))
        node_add_flags(owner, BUS_NODE_MIGRATE_TO);
}

bool slot_assign_word(struct bus *bus, uint16_t first, struct node *owner) {
    uint16_t before = slot_map_owner(bus->slots, first);
    if (owner == NULL || owner->member == before || node_slot_count(bus, owner) == 0 ||
        bus->slot_state->stray_count > 0 || !slot_map_is_uniform(bus->slots, first))
        return false;
    slot_map_assign_word(bus->slots, first, owner->member);
    if (owner == bus->myself) {
        memset(bus->released_slots + first / 8, 0, 8);
        bus->slot_state->lost.words[first / 64] = 0;
    }
    if (owner == bus->myself->primary && my_primary_link(bus) == BUS_PRIMARY_LINKED)
        memset(bus->slot_state->linked + first / 8, 0xff, 8);
    memset(effects_slots(bus->out, BUS_EFFECT_ROUTES) + first / 8, 0xff, 8);
    if (before != MEMBER_NONE)
        memset(effects_slots(bus->out, BUS_EFFECT_DROP_CHANNELS) + first / 8, 0xff, 8);
    bus->version++;
    bus->wants_health_check = true;
    return true;
}

void slot_assign_range(struct bus *bus, uint32_t first, uint32_t end, struct node *owner) {
    for (uint32_t slot = first; slot < end;) {
        if (slot % 64 == 0 && slot + 64 <= end && slot_assign_word(bus, (uint16_t)slot, owner))
            slot += 64;
        else
            slot_assign(bus, (uint16_t)slot++, owner);
    }
}

void slot_assign_all(struct bus *bus, struct node *from, struct node *to) {
    if (node_slot_count(bus, from) == 0) return;
    uint8_t bitmap[BUS_SLOT_BYTES];
    memcpy(bitmap, slot_map_bitmap_view(bus->slots, from->member), sizeof(bitmap));
    for (uint32_t first = slot_bits_next(bitmap, 0, true); first < BUS_SLOT_COUNT;) {
        uint32_t end = slot_bits_next(bitmap, first, false);
        slot_assign_range(bus, first, end, to);
        first = slot_bits_next(bitmap, end, true);
    }
}

void slot_set_migrating(struct bus *bus, uint16_t slot, struct node *target) {
    slot_map_set_migrating(bus->slots, slot, target != NULL ? target->member : MEMBER_NONE);
    slot_route_changed(bus, slot);
}

void slot_set_importing(struct bus *bus, uint16_t slot, struct node *source) {
    slot_map_set_importing(bus->slots, slot, source != NULL ? source->member : MEMBER_NONE);
    slot_route_changed(bus, slot);
}

void slots_close_all(struct bus *bus) {
    strays_clear(bus);
    FOR_EACH_OPEN_SLOT (slot, bus->slots) {
        if (slot_map_migrating(bus->slots, slot) != MEMBER_NONE)
            slot_set_migrating(bus, slot, NULL);
        if (slot_map_importing(bus->slots, slot) != MEMBER_NONE)
            slot_set_importing(bus, slot, NULL);
    }
}

void slots_note_import(struct bus *bus, uint16_t slot) {
    bus->slot_state->imported_ms = bus->now_ms;
    crossing_note_command(bus, slot, NULL);
}

void slots_note_adoption(struct bus *bus) {
    bus->slot_state->adopted_ms = bus->now_ms;
}

void slots_note_given_up(struct bus *bus) {
    bus->slot_state->given_up_ms = bus->now_ms;
}

void slots_note_lost(struct bus *bus, const struct slot_set *slots) {
    slot_set_add_all(&bus->slot_state->lost, slots);
}

void slots_note_link(struct bus *bus) {
    memcpy(bus->slot_state->linked, slot_map_bitmap_view(bus->slots, bus->myself->primary->member),
           BUS_SLOT_BYTES);
}

void slots_note_linked_slot(struct bus *bus, uint16_t slot) {
    slot_bits_add(bus->slot_state->linked, slot);
}

void slots_note_move(struct bus *bus, const struct slot_set *slots, bool is_moving) {
    (is_moving ? slot_set_add_all : slot_set_remove_all)(&bus->slot_state->moving, slots);
    bus->slot_summary.is_handing_over = !slot_set_is_empty(&bus->slot_state->moving);
}

void slots_note_demotion(struct bus *bus, bool closes_slots) {
    bus->slot_state->lost = (struct slot_set){0};
    if (closes_slots) slots_close_all(bus);
    strays_clear(bus); /* The data will be the primary's. A promotion looks for strays again. */
}
