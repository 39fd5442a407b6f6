/* Changes the slot map: owners, open slots and strays. The rooms above decide when. */
#pragma once

#include "clusterbus/gossip/gossip.h"

struct slot_state {
    /* Slots of others whose keys came with the data set. They are shown as importing from their
     * owner, so that tools can take the keys from here, but never claimed because of these keys.
     * Not saved: found again after a start. */
    uint8_t strays[BUS_SLOT_BYTES];
    uint32_t stray_count;
    /* Slots that had keys when this primary lost them. The keys are deleted, unless the node was
     * down: then they are strays, which a successor has too. */
    struct slot_set lost;
    uint8_t linked[BUS_SLOT_BYTES]; /* The primary's slots when this node was last linked to it. */
    uint64_t imported_ms;           /* When this node was last told to import a slot, */
    uint64_t adopted_ms;            /* or to own one because it has keys. */
    uint64_t given_up_ms;           /* When a source was last seen to stop claiming such a slot. */
    uint64_t completed_ms;          /* When SETSLOT NODE last completed an import, */
    uint16_t came_from[BUS_SLOT_COUNT]; /* and each such slot's source. */
    struct slot_set moving;             /* Between BUS_COMMAND_BEGIN_MOVE and END_MOVE. */
};

/* The node that a slot is imported from, either by command or because its keys were found here. */
static inline struct node *slot_source(const struct bus *bus, uint16_t slot) {
    uint16_t source = slot_map_importing(bus->slots, slot);
    if (source == MEMBER_NONE && slot_bits_has(bus->slot_state->strays, slot))
        source = slot_map_owner(bus->slots, slot);
    return node_of_member(bus, source);
}

/* ---- owners.c ---- */

/* Raises my config epoch above all known ones without a vote. False when it is the highest already
 * and unique. */
bool epoch_bump(struct bus *bus);
/* Raises the current epoch beyond any that nodes out of reach will come to by themselves. */
#define EPOCH_LEAP 100000u
void epoch_leap(struct bus *bus);
/* Makes `owner` the owner of the slot; NULL: nobody. */
void slot_assign(struct bus *bus, uint16_t slot, struct node *owner);
/* The same for the 64 slots from a multiple of 64 on. False: nothing was done, since they differ or
 * the change is an unusual one. */
bool slot_assign_word(struct bus *bus, uint16_t first, struct node *owner);
void slot_assign_range(struct bus *bus, uint32_t first, uint32_t end, struct node *owner);
void slot_assign_all(struct bus *bus, struct node *from, struct node *to);
void slot_set_migrating(struct bus *bus, uint16_t slot, struct node *target);
void slot_set_importing(struct bus *bus, uint16_t slot, struct node *source);
void slots_close_all(struct bus *bus);
void slot_route_changed(struct bus *bus, uint16_t slot);

/* ---- strays.c ---- */

void slot_set_stray(struct bus *bus, uint16_t slot, bool is_stray);
/* Takes slots that have keys here and no owner. */
void strays_adopt_unowned(struct bus *bus);
/* Marks exactly the slots that have keys here although another node owns them. */
void strays_find(struct bus *bus);
/* Clears the mark after the slot's keys were fetched. */
void strays_forget_empty(struct bus *bus);
bool strays_have_others(const struct bus *bus); /* True when there are keys of another shard. */

/* ---- open_slots.c ---- */

void open_slots_take(struct bus *bus, const struct node *sender,
                     const struct wire_message *message);
