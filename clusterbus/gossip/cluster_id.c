/* The cluster id, which keeps two clusters apart (specification 1.10).
 *
 * Addresses are reused: a node may dial the old address of a member and reach a node of another
 * cluster. Without an id the two clusters would merge, and one would lose its slots to the other.
 * So every full header carries the id in bytes that other servers ignore.
 *
 * When all slots have owners, each owner proposes a random number, and adopts any smaller one that
 * another owner proposes. When all owners propose the same, it is *agreed*: saved, sent to all
 * nodes and never changed again. Proposals only get smaller, so two ids can't both be agreed. An
 * owner waits for those that have been silent since its start, but not for other servers, which
 * have no id. All other nodes take an agreed id from any member.
 *
 * Nodes without ids stay apart if they are new to each other and claim the same slots. So do nodes
 * with different unsharded databases, which would map one key to different slots.
 */
#include <string.h>

#include "clusterbus/gossip/gossip.h"

/* 53 bits remain, which every reader of metrics can hold. */
#define ID_SHIFT 11

static bool knows_ids(const struct wire_header *header) {
    return (header->message_flags[2] & WIRE_HAS_CLUSTER_ID) != 0;
}

static bool names_agreed_id(const struct wire_header *header) {
    return knows_ids(header) && header->cluster_id != 0 &&
           (header->message_flags[2] & WIRE_CLUSTER_IS_AGREED) != 0;
}

static bool has_any_slot(const uint8_t *slots) {
    return slot_bits_next(slots, 0, true) < BUS_SLOT_COUNT;
}

void cluster_id_fill(const struct bus *bus, struct wire_header *header) {
    header->cluster_id = bus->gossip->cluster.id;
    header->unsharded_checksum = bus->config.unsharded_checksum;
    header->message_flags[2] |= WIRE_HAS_CLUSTER_ID;
    if (bus->gossip->cluster.is_agreed) header->message_flags[2] |= WIRE_CLUSTER_IS_AGREED;
    if (bus->gossip->cluster.is_rejecting) header->message_flags[2] |= WIRE_REJECTS;
}

/* ---- Agreement ---- */

/* Another owner may agree on what this node has named, so a proposal must outlast a restart. */
static void propose(struct bus *bus, uint64_t id) {
    bus->gossip->cluster.id = id;
    bus->gossip->cluster.must_announce = true;
    bus_save_durably(bus);
}

static void agree(struct bus *bus, uint64_t id) {
    bus->gossip->cluster.id = id;
    bus->gossip->cluster.is_agreed = true;
    bus->gossip->cluster.must_announce = false;
    bus->version++;
    bus_save_durably(bus);
    bus_log(bus, LOG_LEVEL_NOTICE, "The id of this cluster is %llu", (unsigned long long)id);
}

/* If this node had been one of that cluster's owners, it would have proposed that id. */
bool cluster_id_is_overruled(const struct bus *bus, const struct wire_header *header) {
    return !bus->gossip->cluster.is_agreed && names_agreed_id(header) &&
           bus->gossip->cluster.id != header->cluster_id;
}

void cluster_id_note(struct bus *bus, struct node *sender, const struct wire_header *header) {
    sender->cluster_id = header->cluster_id;
    sender->own_flags = header->message_flags[2];
    if (bus->gossip->cluster.is_agreed || !knows_ids(header) || header->cluster_id == 0) return;
    if (names_agreed_id(header)) {
        agree(bus, header->cluster_id);
        return;
    }
    bool is_owner = header_is_primary(header) && has_any_slot(header->slots);
    if (!is_owner || !node_is_voting(bus, bus->myself)) return;
    if (bus->gossip->cluster.id != 0 && bus->gossip->cluster.id <= header->cluster_id) return;
    propose(bus, header->cluster_id);
}

/* If no known node claims a slot, an unknown one may have taken it. */
static bool knows_all_owners(const struct bus *bus) {
    for (uint32_t slot = 0; slot < BUS_SLOT_COUNT; slot++)
        if (slot_map_is_unclaimed(bus->slots, (uint16_t)slot)) return false;
    return true;
}

/* Whether every other owner has proposed this id, or runs a server without ids. */
static bool all_owners_name_it(const struct bus *bus) {
    if (bus->plan.shares) return false;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (!node_is_voting(bus, node)) continue;
        if (node->own_flags & WIRE_SHARES_SLOTS) return false;
        if (node_packet_ms(node) == 0) return false;
        if (node->own_flags & WIRE_HAS_CLUSTER_ID && node->cluster_id != bus->gossip->cluster.id)
            return false;
    }
    return knows_all_owners(bus);
}

static bool is_alone(const struct bus *bus) {
    for (uint32_t i = 1; i < bus->table->count; i++)
        if (!node_is(bus->table->nodes[i], BUS_NODE_HANDSHAKE)) return false;
    return true;
}

void cluster_id_forget(struct bus *bus) {
    if (bus->gossip->cluster.id == 0) return;
    bus->gossip->cluster = (struct cluster_identity){0};
    bus->version++;
    bus_save(bus);
}

void cluster_id_run(struct bus *bus) {
    struct cluster_identity *cluster = &bus->gossip->cluster;
    bool is_owner = node_is_voting(bus, bus->myself);
    /* A node without slots and other members has left, and may join any cluster. */
    if (cluster->id != 0 && !is_owner && is_alone(bus)) cluster_id_forget(bus);
    if (cluster->is_agreed || !is_owner) return;
    if (slot_map_assigned_count(bus->slots) != BUS_SLOT_COUNT) return;
    while (cluster->id == 0)
        propose(bus, rng_next(bus->rng) >> ID_SHIFT);
    if (all_owners_name_it(bus)) {
        agree(bus, cluster->id);
        message_broadcast_pong(bus, false);
    } else if (cluster->must_announce) {
        cluster->must_announce = false;
        message_pong_voters(bus);
    }
}

/* ---- Nodes of other clusters ---- */

/* One of the sender's slots has another owner here. A replica's header has its primary's slots. */
static bool claims_our_slots(const struct bus *bus, const struct wire_header *header) {
    const struct node *primary = node_find(bus, &header->replica_of);
    FOR_EACH_SLOT_IN (slot, header->slots) {
        uint16_t owner = slot_map_owner(bus->slots, slot);
        if (slot_bits_has(bus->released_slots, slot)) continue;
        if (owner != MEMBER_NONE && (primary == NULL || owner != primary->member)) return true;
    }
    return false;
}

static bool is_of_this_cluster(const struct bus *bus, const struct wire_header *header) {
    return bus->gossip->cluster.is_agreed && names_agreed_id(header) &&
           header->cluster_id == bus->gossip->cluster.id;
}

enum bus_result cluster_id_check(const struct bus *bus, const struct node *sender,
                                 const struct wire_header *header) {
    if (bus->gossip->cluster.is_agreed && names_agreed_id(header) &&
        !is_of_this_cluster(bus, header))
        return BUS_MEET_OTHER_CLUSTER;
    if ((knows_ids(header) ? header->unsharded_checksum : 0) != bus->config.unsharded_checksum)
        return BUS_MEET_OTHER_DATABASES;
    if (is_of_this_cluster(bus, header)) return BUS_OK;
    bool is_unknown = sender == NULL && header->type <= WIRE_MEET;
    if (is_unknown && header->message_flags[2] & WIRE_REJECTS) return BUS_MEET_REJECTED;
    return is_unknown && claims_our_slots(bus, header) ? BUS_MEET_SAME_SLOTS : BUS_OK;
}

bool cluster_id_differs(const struct bus *bus, const struct wire_header *header) {
    return bus->gossip->cluster.is_agreed && knows_ids(header) && header->cluster_id != 0 &&
           header->cluster_id != bus->gossip->cluster.id;
}

void cluster_id_log(struct bus *bus, enum bus_result why, const struct link *link,
                    const struct wire_header *header) {
    bus_log(bus, LOG_LEVEL_WARNING, "Node " ID_FORMAT " at %s:%u is turned away: %s",
            header->sender.text, address_of_sender(link, header), header->port,
            why == BUS_MEET_OTHER_CLUSTER ? "it belongs to another cluster"
            : why == BUS_MEET_OTHER_DATABASES
                ? "it has another list of cluster-unsharded-databases, or does not know that option"
            : why == BUS_MEET_SAME_SLOTS ? "it and this cluster own the same slots"
                                         : "it wants none of this cluster's nodes");
}

/* Another server would take any answer as acceptance. Dunlin learns from it that this is another
 * cluster. */
void cluster_id_send_rejection(struct bus *bus, struct link *link,
                               const struct wire_header *header) {
    if (!knows_ids(header)) return;
    bus->gossip->cluster.is_rejecting = true;
    message_send_gossip(bus, link, WIRE_PONG);
    bus->gossip->cluster.is_rejecting = false;
}
