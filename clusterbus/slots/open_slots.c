/* A replica copies its primary's open slots. gossip/open_runs.c has the format. */
#include <string.h>

#include "clusterbus/slots/slots.h"
#include "server/base/mem.h"

static unsigned get_u16(const uint8_t *at) {
    return (unsigned)at[0] << 8 | at[1];
}

/* The other end of each open slot. */
struct open_table {
    uint8_t slots[BUS_SLOT_BYTES];
    uint16_t peers[OPEN_DIRECTION_COUNT][BUS_SLOT_COUNT]; /* Valid only for `slots`. */
};

static void add_slot(struct open_table *table, uint16_t slot) {
    if (slot_bits_has(table->slots, slot)) return;
    slot_bits_add(table->slots, slot);
    table->peers[OPEN_MIGRATING][slot] = table->peers[OPEN_IMPORTING][slot] = MEMBER_NONE;
}

static void read_runs(const struct bus *bus, struct bytes runs, struct open_table *out) {
    for (; runs.len >= OPEN_RUN_SIZE; runs = bytes_from(runs, OPEN_RUN_SIZE)) {
        struct node_id id;
        unsigned first = get_u16(runs.data);
        unsigned last = get_u16(runs.data + 2);
        unsigned direction = get_u16(runs.data + 4);
        if (last >= BUS_SLOT_COUNT || direction >= OPEN_DIRECTION_COUNT) continue;
        if (!node_id_parse(bytes_of(runs.data + 8, NODE_ID_LENGTH), &id)) continue;
        const struct node *peer = node_find(bus, &id);
        for (unsigned slot = first; peer != NULL && slot <= last; slot++) {
            add_slot(out, (uint16_t)slot);
            out->peers[direction][slot] = peer->member;
        }
    }
}

/* A slot moves away from its owner, and never to it. If the runs say otherwise, they were sent
 * before the slot got its owner, and the replication stream, which carries that change too, was
 * faster. It may also have been faster with the start of an import. */
static void set_peers(struct bus *bus, uint16_t slot, uint16_t target, uint16_t source) {
    if (slot_map_owner(bus->slots, slot) == bus->myself->primary->member) {
        source = MEMBER_NONE;
    } else {
        target = MEMBER_NONE;
        if (source == MEMBER_NONE && crossing_may_be_old(bus, slot))
            source = slot_map_importing(bus->slots, slot);
    }
    if (target == slot_map_migrating(bus->slots, slot) &&
        source == slot_map_importing(bus->slots, slot))
        return;
    slot_set_migrating(bus, slot, node_of_member(bus, target));
    slot_set_importing(bus, slot, node_of_member(bus, source));
    bus_save_durably(bus);
}

void open_slots_take(struct bus *bus, const struct node *sender,
                     const struct wire_message *message) {
    bool is_listed = (message->header.message_flags[2] & WIRE_LISTS_OPEN_SLOTS) != 0;
    if (!is_listed || i_am_primary(bus) || sender != bus->myself->primary) return;
    struct bytes cursor = message->extensions;
    struct wire_extension extension = {.type = 0};
    while (extension.type != WIRE_EXTENSION_OPEN_SLOTS && wire_extension_next(&cursor, &extension))
        continue;
    bool has_any = extension.type == WIRE_EXTENSION_OPEN_SLOTS;
    if (!has_any && slot_map_open_count(bus->slots) == 0) return;
    struct open_table *table = mem_alloc(sizeof(*table));
    memset(table->slots, 0, sizeof(table->slots));
    if (has_any) read_runs(bus, extension.data, table);
    FOR_EACH_OPEN_SLOT (slot, bus->slots)
        add_slot(table, slot); /* Closes those that the sender does not mention. */
    FOR_EACH_SLOT_IN (slot, table->slots)
        set_peers(bus, slot, table->peers[OPEN_MIGRATING][slot],
                  table->peers[OPEN_IMPORTING][slot]);
    mem_free(table);
}
