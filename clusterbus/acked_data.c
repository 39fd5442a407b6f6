/* What clients were told to be safe (the server's option min-replicas-to-ack) must survive a failover.
 *
 * Two rules care for that. A primary that a majority may hold for dead confirms nothing: it has a
 * *lease*, which each answer of another primary renews. And a replica that may lack data does not
 * take over while one may live that has it (adr/0051, adr/0063).
 */
#include "clusterbus/bus_internal.h"

#define LEASE_PARTS 32u /* The lease is exact to this part of the node timeout. */
#define STRANGER_PING_MS 1000u
#define DEPARTURE_MS 1000u /* Older answers don't let a replica leave its shard. */

/* Also while no replica is known: one that has just begun to follow me acknowledges writes before the
 * bus tells of its role. */
static bool needs_lease(const struct bus *bus) {
    return i_am_primary(bus) && bus->size > 1;
}

bool lease_is_disputed(const struct bus *bus) {
    return bus->disputed_ms != 0 && bus->now_ms - bus->disputed_ms < bus->config.node_timeout_ms;
}

/* A voter that has answered a ping has heard me since that ping was sent, so it does not begin to
 * suspect me before the node timeout has passed from there; if it did so already, the answer says
 * it. While a majority, with me, is in that state, no majority can hold me for failed. */
void lease_renew(struct bus *bus) {
    uint32_t counts[LEASE_PARTS] = {0}; /* Voters by the age of the last ping they have answered. */
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    bus->lease_end_ms = 0;
    if (!needs_lease(bus)) return;
    /* In this state it waits for news of a failover. */
    if (!bus->is_ok && state_is_doubtful(bus)) return;
    /* Who holds me for failed votes for a replica, although it hears me again. It says so with each
     * answer to a ping. */
    if (lease_is_disputed(bus)) return;
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *node = bus->nodes[i];
        if (node == bus->myself || node->trusted_ms == 0 || !node_is_voting(bus, node)) continue;
        /* Its successor has its voice, and may suspect me. */
        if (node->own_flags & WIRE_IS_DISPUTED || failover_is_undecided(bus, node)) continue;
        uint64_t age_ms = bus->now_ms - node->trusted_ms;
        if (age_ms < timeout_ms) counts[age_ms * LEASE_PARTS / timeout_ms]++;
    }
    uint32_t quorum = bus_quorum(bus);
    uint32_t voices = 1;
    for (uint32_t part = 0; part < LEASE_PARTS; part++) {
        voices += counts[part];
        if (voices < quorum) continue;
        bus->lease_end_ms = bus->now_ms + timeout_ms - (part + 1) * timeout_ms / LEASE_PARTS;
        return;
    }
}

uint64_t bus_lease_end_mono_ms(const struct bus *bus) {
    if (!needs_lease(bus)) return UINT64_MAX;
    return bus->lease_end_ms > BUS_TIME_BASE ? bus->lease_end_ms - BUS_TIME_BASE : 0;
}

/* Gossip about a voter postpones my pings to it, but only its own answer renews the lease. A
 * candidate asks, too, so that it has a lease as soon as it has won. */
bool lease_needs_answer(const struct bus *bus, const struct node *node) {
    return lease_is_used(bus) && (i_am_primary(bus) || bus->election.is_sent) &&
           node_is_voting(bus, node) &&
           bus->now_ms - node->answered_ms > bus->config.node_timeout_ms / 2;
}

void lease_ask_voters(struct bus *bus) {
    for (uint32_t i = 1; i < bus->node_count; i++)
        if (lease_needs_answer(bus, bus->nodes[i])) message_ping_if_idle(bus, bus->nodes[i]);
}

/* A FAIL may come from old reports. Since that FAIL my answers have told the primary of it. */
bool lease_may_rest_on_me(const struct bus *bus, const struct node *primary) {
    if (bus->facts.acks_wanted == 0 || primary == bus->myself || failure_is_own_word(bus, primary))
        return false;
    uint64_t last_ms = primary->data_received_ms < primary->failed_ms ? primary->data_received_ms
                                                                      : primary->failed_ms;
    return bus->now_ms - last_ms < bus->config.node_timeout_ms;
}

/* ---- Heirs: the nodes of a shard that may take over from its primary ---- */

static bool protects_writes(const struct bus *bus) {
    return bus->facts.acks_wanted > 0 && !bus->config.allow_data_loss;
}

/* Also a former primary of the shard: it may acknowledge writes before its new role is known here. */
static bool is_heir(const struct node *node, const struct node *primary) {
    return node != primary && !node_is(node, BUS_NODE_HANDSHAKE | BUS_NODE_NOFAILOVER) &&
           (node->primary == primary || node_same_shard(node, primary));
}

/* Another node answers at its address. Silence and refused connections are no proof: the node may
 * be with the primary, on the other side of a partition or a firewall. */
static bool has_ended(const struct node *node) {
    return node->in_link == NULL && node_is(node, BUS_NODE_NOADDR);
}

bool heirs_have_better(const struct bus *bus, const struct node *replica, struct position data) {
    const unsigned unfit =
        BUS_NODE_NOFAILOVER | BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_NOADDR;
    const struct node *primary = replica->primary;
    if (bus->facts.acks_wanted == 0 || primary == NULL) return false;
    for (uint32_t i = 0; i < primary->replica_count; i++) {
        const struct node *other = primary->replicas[i];
        if (other != replica && other != bus->myself && position_is_after(other->position, data) &&
            node_is_reachable(other) && !node_is(other, unfit))
            return true;
    }
    return false;
}

/* A confirmed write is on `acks_wanted` replicas. A node has it if fewer than that can be ahead of
 * it. */
bool heirs_may_have_more(struct bus *bus, const struct node *rival, struct position data,
                         uint64_t since_ms) {
    const struct node *primary = rival->primary != NULL ? rival->primary : rival;
    uint32_t ahead = 0;
    if (!protects_writes(bus)) return false;
    for (uint32_t i = 1; i < bus->node_count; i++) {
        struct node *node = bus->nodes[i];
        if (node == rival || !is_heir(node, primary) || has_ended(node)) continue;
        bool has_answered = node->answered_ms >= since_ms;
        ahead += !has_answered || position_is_after(node->position, data);
        if (!has_answered) message_ping_if_idle(bus, node);
    }
    return ahead >= bus->facts.acks_wanted;
}

void heirs_ask(struct bus *bus, struct node *primary) {
    if (!protects_writes(bus) || !node_is(primary, BUS_NODE_FAILED)) return;
    if (!node_is_voting(bus, bus->myself) || !node_is_voting(bus, primary)) return;
    if (lease_may_rest_on_me(bus, primary)) {
        primary->lease_over_ms = 0;
        return;
    }
    if (primary->lease_over_ms == 0) primary->lease_over_ms = bus->now_ms;
    for (uint32_t i = 1; i < bus->node_count; i++) {
        struct node *node = bus->nodes[i];
        if (is_heir(node, primary) && node->answered_ms < primary->lease_over_ms)
            message_ping_if_idle(bus, node);
    }
}

/* My primary may have confirmed a write with my acknowledgement alone. */
bool heirs_have_my_data(struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    struct departure *departure = &bus->departure;
    if (bus->facts.acks_wanted == 0) return true;
    if (bus->now_ms - departure->asked_ms > DEPARTURE_MS)
        *departure = (struct departure){bus->now_ms, my_position(bus)};
    uint32_t count = 0;
    for (uint32_t i = 0; i < primary->replica_count; i++) {
        const struct node *other = primary->replicas[i];
        if (other == bus->myself || !is_heir(other, primary)) continue;
        count += other->answered_ms >= departure->asked_ms &&
                 !position_is_after(departure->data, other->position);
        message_ping_if_idle(bus, other);
    }
    message_ping_if_idle(bus, primary);
    return count >= bus->facts.acks_wanted && primary->answered_ms >= departure->asked_ms &&
           primary->leads_term;
}

/* ---- A new replica ---- */

bool newcomer_is_unknown(const struct bus *bus) {
    return bus->facts.acks_wanted > 0 && bus->data_origin == DATA_OF_OTHERS &&
           bus->known_follow_number != bus->follow_number && bus->myself->primary != NULL &&
           node_is_voting(bus, bus->myself->primary);
}

/* A voter also answers strangers, but it connects to members only. */
static bool knows_my_role(const struct bus *bus, const struct node *voter) {
    uint64_t since_ms = bus->facts.awaits_proof_mono_ms;
    return since_ms != 0 && voter->answered_ms >= since_ms + BUS_TIME_BASE &&
           voter->in_link != NULL && voter->answered_ms >= voter->in_link->created_ms;
}

/* The answer of a voter that has not connected yet does not count. It is asked now and then all the
 * same, because its gossip helps the nodes of a new cluster to find each other. */
bool newcomer_must_ask(const struct bus *bus, const struct node *node) {
    return bus->facts.awaits_proof_mono_ms != 0 && newcomer_is_unknown(bus) &&
           node_is_voting(bus, node) && !knows_my_role(bus, node) &&
           (node->in_link != NULL || bus->now_ms - node->answered_ms >= STRANGER_PING_MS);
}

void newcomer_count_answers(struct bus *bus) {
    if (!newcomer_is_unknown(bus) || bus->facts.follow_number != bus->follow_number) return;
    uint32_t voices = 0;
    for (uint32_t i = 1; i < bus->node_count; i++)
        voices += node_is_voting(bus, bus->nodes[i]) && knows_my_role(bus, bus->nodes[i]);
    if (voices >= bus_quorum(bus)) bus->known_follow_number = bus->follow_number;
}
