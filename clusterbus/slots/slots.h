/* Changes the slot map: owners, open slots and strays. The higher layers decide when. */
#pragma once

#include "clusterbus/gossip/gossip.h"

struct slot_state {
    /* Slots of others whose keys came with the data set. They are routed as importing from their
     * owner, so that tools can take the keys from here, but never claimed because of these keys.
     * Not saved: found again after a start. */
    uint8_t strays[BUS_SLOT_BYTES];
    uint32_t stray_count;
    /* Slots that had keys when this primary lost them. The keys are deleted, unless the node was
     * down: then they are strays, which a successor has too. */
    struct slot_set lost;
    uint8_t linked[BUS_SLOT_BYTES]; /* The primary's slots when this node was last linked to it. */
    uint64_t imported_ms;           /* When a command last began an import. */
    uint64_t adopted_ms;     /* When a command or a claim last gave this node a slot with keys. */
    uint64_t given_up_ms;    /* When a source was last seen to stop claiming such a slot. */
    struct slot_set moving;  /* Between BUS_COMMAND_BEGIN_MOVE and END_MOVE. */
    uint64_t settling_epoch; /* This node has served under at least this epoch */
    uint64_t settling_ms;    /* since then. */
    struct slot_set unreleased;            /* Imported slots that their source may still claim, */
    uint16_t came_from[BUS_SLOT_COUNT];    /* and that source. */
    uint64_t commanded_ms[BUS_SLOT_COUNT]; /* Each slot's last SETSLOT IMPORTING or NODE. */
};

/* The node that a slot is imported from, either by command or because its keys were found here. */
static inline struct node *slot_source(const struct bus *bus, uint16_t slot) {
    uint16_t source = slot_map_importing(bus->slots, slot);
    if (source == MEMBER_NONE && slot_bits_has(bus->slot_state->strays, slot))
        source = slot_map_owner(bus->slots, slot);
    return node_of_member(bus, source);
}

/* ---- crossing.c ---- */

enum crossing {
    CROSSING_NONE,       /* The claim counts. */
    CROSSING_MAY_BE_OLD, /* The claim counts if the answer to a new ping repeats it. */
    CROSSING_UNRELEASED, /* This node keeps the slot, and needs a higher epoch. */
    CROSSING_UNFINISHED, /* The claim counts, and this replica's shard imports the slot again. */
};

/* Records a SETSLOT. `source` is NULL unless the command completes an import of this node's shard. */
void crossing_note_command(struct bus *bus, uint16_t slot, const struct node *source);
/* Whether the current packet may have been sent before a recent SETSLOT of the slot. */
bool crossing_may_be_old(const struct bus *bus, uint16_t slot);
/* Judges a claim in the current packet that outranks the slot's owner. */
enum crossing crossing_judge(struct bus *bus, uint16_t slot, const struct node *claimant);
void crossing_note_claims(struct bus *bus, const struct node *sender, const uint8_t *claimed);
void crossing_tick(struct bus *bus);
void crossing_forget_sources(struct bus *bus);

/* ---- epochs.c ---- */

/* Raises this node's config epoch above all known ones, without a vote. Returns false if it is the
 * highest already, and unique. */
bool epoch_bump(struct bus *bus);
/* Raises the current epoch beyond any that unreachable nodes will reach on their own. */
#define EPOCH_LEAP 100000u
void epoch_leap(struct bus *bus);
/* Makes this the current epoch and this node's config epoch, without a vote. */
void epoch_take(struct bus *bus, uint64_t epoch);
void epoch_settle(struct bus *bus); /* Makes the config epoch count like that of a promotion. */
/* Applies a packet's config epoch of another node. `span`: see struct wire_header. */
void epoch_learn(struct bus *bus, struct node *node, uint64_t epoch, uint32_t span);
void epoch_note_header(struct bus *bus, struct node *sender, const struct wire_header *header);
void epoch_note_pong(struct node *node, const struct wire_header *header);
void epoch_set_replaced(struct node *node, bool is_replaced);
void epoch_tick(struct bus *bus);
/* Whether all members use settled epochs. Otherwise none may, since two rivals with different rules
 * could each yield to the other. O(nodes). */
bool epoch_all_settle(const struct bus *bus);
bool epoch_succeeds(const struct node *later, const struct node *earlier);
/* The primary that has replaced this node, whatever their config epochs; NULL: none. */
const struct node *epoch_find_successor(const struct bus *bus, const struct node *node);
/* Whether a claim that a third node passes on is older than what is known of its claimant. */
bool epoch_is_outdated(const struct bus *bus, const struct node *node, uint64_t epoch,
                       uint32_t span);

/* A Dunlin node leaves out the settled epochs until it knows that the receiver is Dunlin too. */
static inline bool header_lacks_spans(const struct wire_header *header) {
    return header->message_flags[1] & WIRE_WITHHOLDS_IDS && header->message_flags[2] != 0;
}

/* ---- owners.c ---- */

/* Makes `owner` the owner of the slot; NULL leaves it unassigned. */
void slot_assign(struct bus *bus, uint16_t slot, struct node *owner);
/* The same for the 64 slots from a multiple of 64 on. Returns false, and does nothing, if they have
 * different owners or the change is an unusual one. */
bool slot_assign_word(struct bus *bus, uint16_t first, struct node *owner);
void slot_assign_range(struct bus *bus, uint32_t first, uint32_t end, struct node *owner);
void slot_assign_all(struct bus *bus, struct node *from, struct node *to);
/* Marks a slot whose DELSLOTS the metadata log has yet to commit (bus->released_slots). */
void slot_set_released(struct bus *bus, uint16_t slot, bool is_released);
void slots_clear_released(struct bus *bus);
void slot_set_migrating(struct bus *bus, uint16_t slot, struct node *target);
void slot_set_importing(struct bus *bus, uint16_t slot, struct node *source);
void slots_close_all(struct bus *bus);
void slot_route_changed(struct bus *bus, uint16_t slot);

/* These record events in the fields of struct slot_state. */
void slots_note_import(struct bus *bus, uint16_t slot);
void slots_note_adoption(struct bus *bus);
void slots_note_given_up(struct bus *bus);
void slots_note_lost(struct bus *bus, const struct slot_set *slots);
void slots_note_link(struct bus *bus); /* To this replica's primary, with all its slots. */
void slots_note_linked_slot(struct bus *bus, uint16_t slot);
void slots_note_move(struct bus *bus, const struct slot_set *slots, bool is_moving);
void slots_note_demotion(struct bus *bus, bool closes_slots);

/* ---- strays.c ---- */

void slot_set_stray(struct bus *bus, uint16_t slot, bool is_stray);
/* Advertises for a node timeout that this node has keys of slots that are not its own. */
void strays_announce(struct bus *bus);
/* Takes slots that have keys here and no owner. */
void strays_adopt_unowned(struct bus *bus);
/* Marks exactly the slots that have keys here although another node owns them. */
void strays_find(struct bus *bus);
void strays_clear(struct bus *bus);
void strays_tick(struct bus *bus);
bool strays_have_others(const struct bus *bus); /* True when there are keys of another shard. */

/* ---- open_slots.c ---- */

void open_slots_take(struct bus *bus, const struct node *sender,
                     const struct wire_message *message);
