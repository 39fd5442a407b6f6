/* Strays: keys in slots that other nodes own.
 *
 * They come with a data set: from a move that was aborted, from files older than nodes.conf, or
 * from the primary that this node has replaced. They may be the only copy, so they stay until a
 * tool fetches them; only a newer claim that arrives while a slot is served deletes its keys. Their
 * slots are routed as importing, but CLUSTER NODES does not show that: `redis-cli --cluster fix`
 * would give an open slot to the node with most keys, however stale they are.
 */
#include "clusterbus/slots/slots.h"

#define CHECK_EVERY_TICKS 10u

void strays_announce(struct bus *bus) {
    bool is_first = bus->now_ms >= bus->slot_summary.has_strays_until_ms;
    bus->slot_summary.has_strays_until_ms = bus->now_ms + bus->config.node_timeout_ms;
    if (is_first) message_broadcast_pong(bus, false);
}

void slot_set_stray(struct bus *bus, uint16_t slot, bool is_stray) {
    if (slot_bits_has(bus->slot_state->strays, slot) == is_stray) return;
    if (is_stray) {
        slot_bits_add(bus->slot_state->strays, slot);
        bus->slot_state->stray_count++;
    } else {
        slot_bits_remove(bus->slot_state->strays, slot);
        bus->slot_state->stray_count--;
    }
    slot_route_changed(bus, slot);
}

void strays_adopt_unowned(struct bus *bus) {
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_map_owner(bus->slots, slot) != MEMBER_NONE || slot_key_count(bus, slot) == 0)
            continue;
        if (slot_map_importing(bus->slots, slot) != MEMBER_NONE) continue;
        slot_assign(bus, slot, bus->myself);
        bus_save_durably(bus);
    }
}

void strays_find(struct bus *bus) {
    uint64_t stray_keys = 0;
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        uint16_t owner = slot_map_owner(bus->slots, slot);
        bool is_mine_to_have = owner == MEMBER_NONE || owner == bus->myself->member ||
                               slot_map_importing(bus->slots, slot) != MEMBER_NONE;
        uint64_t keys = is_mine_to_have ? 0 : slot_key_count(bus, slot);
        slot_set_stray(bus, slot, keys > 0);
        stray_keys += keys;
    }
    if (stray_keys == 0) return;
    bus_log(bus, LOG_LEVEL_WARNING,
            "The data hold %llu keys of %u slots that other nodes own. They are kept: "
            "'dunlin-cli --cluster fix' takes them to the owners.",
            (unsigned long long)stray_keys, bus->slot_state->stray_count);
}

void strays_clear(struct bus *bus) {
    FOR_EACH_SLOT_IN (slot, bus->slot_state->strays)
        slot_set_stray(bus, slot, false);
}

/* A slot's mark goes when a tool has fetched its keys. */
void strays_tick(struct bus *bus) {
    if (bus->slot_state->stray_count == 0) return;
    FOR_EACH_SLOT_IN (slot, bus->slot_state->strays)
        if (bus->tick_count % CHECK_EVERY_TICKS == 0 && slot_key_count(bus, slot) == 0)
            slot_set_stray(bus, slot, false);
    if (bus->slot_state->stray_count > 0) strays_announce(bus);
}

/* Keys in slots that this shard serves are not strays: the owner has the shard's data, and these
 * are an older copy. An UPDATE, which lacks the claimant's shard id, marks them before that is
 * known. */
bool strays_have_others(const struct bus *bus) {
    FOR_EACH_SLOT_IN (slot, bus->slot_state->strays) {
        if (slot_set_has(&bus->slot_state->lost, slot)) continue;
        const struct node *owner = slot_owner(bus, slot);
        if (owner == NULL || !node_same_shard(owner, bus->myself)) return true;
    }
    return false;
}
