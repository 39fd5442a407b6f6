/* A primary sends its open slots to its replicas. So a replica that takes over knows where
 * keys have gone, and where others come from.
 *
 * This is Dunlin's own extension, sent only to replicas and only while slots are open. It
 * lists runs of slots, each with the node at the other end. WIRE_LISTS_OPEN_SLOTS says that the
 * sender supports it; without the extension no slot is open then. Other servers skip both.
 *
 *   2 first slot | 2 last slot | 2 direction | 2 unused | 40 id, for each run
 */
#include <string.h>

#include "clusterbus/gossip/gossip.h"

enum { RUNS_MAX = 1024 }; /* Some servers read lengths as 16 bits. */

static uint16_t peer_of(const struct bus *bus, int direction, uint16_t slot) {
    return direction == OPEN_MIGRATING ? slot_map_migrating(bus->slots, slot)
                                       : slot_map_importing(bus->slots, slot);
}

static uint8_t *put_u16(uint8_t *at, unsigned value) {
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
    return at + 2;
}

/* Writes the runs of one direction and returns how many, at most `max`. */
static uint32_t put_runs(const struct bus *bus, int direction, uint32_t max, uint8_t *at) {
    uint32_t count = 0;
    for (uint32_t slot = slot_map_next_open(bus->slots, 0); slot < BUS_SLOT_COUNT && count < max;
         slot = slot_map_next_open(bus->slots, slot + 1)) {
        uint16_t peer = peer_of(bus, direction, (uint16_t)slot);
        if (peer == MEMBER_NONE) continue;
        uint32_t first = slot;
        while (slot + 1 < BUS_SLOT_COUNT && peer_of(bus, direction, (uint16_t)(slot + 1)) == peer)
            slot++;
        at = put_u16(at, first);
        at = put_u16(at, slot);
        at = put_u16(at, (unsigned)direction);
        at = put_u16(at, 0);
        memcpy(at, node_of_member(bus, peer)->id.text, NODE_ID_LENGTH);
        at += NODE_ID_LENGTH;
        count++;
    }
    return count;
}

size_t open_slots_size(const struct bus *bus) {
    uint32_t runs =
        slot_map_open_count(bus->slots) < RUNS_MAX ? slot_map_open_count(bus->slots) : RUNS_MAX;
    return runs > 0 ? WIRE_EXTENSION_SIZE(runs * (size_t)OPEN_RUN_SIZE) : 0;
}

uint8_t *open_slots_put(const struct bus *bus, uint8_t *at, struct wire_header *header) {
    uint8_t runs[RUNS_MAX * OPEN_RUN_SIZE];
    uint32_t count = 0;
    if (slot_map_open_count(bus->slots) > 0) {
        count = put_runs(bus, OPEN_MIGRATING, RUNS_MAX, runs);
        count +=
            put_runs(bus, OPEN_IMPORTING, RUNS_MAX - count, runs + count * (size_t)OPEN_RUN_SIZE);
    }
    /* Some runs may not have fitted: better no list than half of one. */
    if (count == RUNS_MAX) return at;
    header->message_flags[2] |= WIRE_LISTS_OPEN_SLOTS;
    if (count == 0) return at;
    header->extension_count++;
    return wire_put_extension(at, WIRE_EXTENSION_OPEN_SLOTS,
                              bytes_of(runs, count * (size_t)OPEN_RUN_SIZE));
}
