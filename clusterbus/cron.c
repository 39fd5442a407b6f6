/* What happens ten times a second (specification 3.2). */
#include "clusterbus/bus_internal.h"

#define RANDOM_PING_EVERY 10u /* Number of ticks. */
#define RANDOM_PING_DRAWS 5u
#define PREFETCH_AHEAD 16u
#define REDIALS_PER_TICK 4u
#define REDIALS_PER_TIMEOUT_MIN 10u /* For each node. */

static uint64_t handshake_timeout_ms(const struct bus *bus) {
    return bus->config.node_timeout_ms > 1000 ? bus->config.node_timeout_ms : 1000;
}

/* The back-off doubles, up to a limit that grows with the number of missing nodes. A node that returns
 * dials this one, which ends its back-off. */
static bool is_dial_due(const struct bus *bus, const struct node *node) {
    if (node->ping_sent_ms == 0 || node->data_received_ms >= node->dialled_ms ||
        node_is_in_my_shard(bus, node))
        return true;
    uint64_t waited_ms = bus->now_ms - node->dialled_ms;
    return node->ping_sent_ms + waited_ms >= node->dialled_ms ||
           waited_ms / BUS_TICK_MS + 1 >= bus->gossip->links.missing_count / REDIALS_PER_TICK ||
           waited_ms >= bus->config.node_timeout_ms / REDIALS_PER_TIMEOUT_MIN;
}

/* Between two ticks the clients' work has pushed the nodes out of the cache. */
static void prefetch_node(const struct bus *bus, uint32_t index) {
    if (index >= bus->table->count) return;
    PREFETCH(bus->table->nodes[index]);
    PREFETCH(&bus->table->nodes[index]->dialled_ms);
}

static void keep_links(struct bus *bus) {
    uint32_t missing_count = 0;
    bus->gossip->news.urgent_count = 0;
    for (uint32_t i = 0; i < bus->table->count;) {
        struct node *node = bus->table->nodes[i];
        prefetch_node(bus, i + PREFETCH_AHEAD);
        bus->gossip->news.urgent_count += node_is(node, BUS_NODE_SUSPECTED);
        if (node == bus->myself || node_is(node, BUS_NODE_NOADDR)) {
            i++;
            continue;
        }
        if (node_is(node, BUS_NODE_HANDSHAKE) &&
            bus->now_ms - node->created_ms > handshake_timeout_ms(bus)) {
            node_delete(bus, node); /* The last node has moved into its place. */
            continue;
        }
        missing_count += node->out_link == NULL;
        if (node->out_link == NULL && node->ip[0] != '\0' && node->bus_port != 0 &&
            is_dial_due(bus, node))
            link_dial(bus, node);
        i++;
    }
    bus->gossip->links.missing_count = missing_count;
}

static void ping_someone(struct bus *bus) {
    struct node *oldest = NULL;
    for (uint32_t i = 0; i < RANDOM_PING_DRAWS; i++) {
        struct node *node = bus->table->nodes[rng_below(bus->rng, bus->table->count)];
        if (!node_is_connected(node) || node->ping_sent_ms != 0) continue;
        if (node == bus->myself || node_is(node, BUS_NODE_HANDSHAKE)) continue;
        if (oldest == NULL || node->pong_received_ms < oldest->pong_received_ms) oldest = node;
    }
    if (oldest != NULL) message_send_gossip(bus, oldest->out_link, WIRE_PING);
}

/* A link on which no answer comes may be broken without an error, even if the node still reaches us
 * on its own link. */
static void drop_stale_link(struct bus *bus, struct node *node) {
    uint64_t half_ms = bus->config.node_timeout_ms / 2;
    if (node->out_link == NULL || node->ping_sent_ms == 0) return;
    if (bus->now_ms - node->out_link->created_ms <= bus->config.node_timeout_ms) return;
    if (bus->now_ms - node->ping_sent_ms <= half_ms) return;
    if (bus->now_ms - node->out_link->received_ms <= half_ms) return;
    /* A closed link loses the message that is being sent, so a slow one gets the full node
     * timeout. */
    if (bus->now_ms - node->out_link->progress_ms <= bus->config.node_timeout_ms) return;
    link_end(bus, node->out_link, false);
}

/* A node that answers, has no link to us, and has never treated us as a member has not completed its
 * half of the handshake: send a MEET. A node that did treat us so and no longer connects was told to
 * forget us, and only an operator may undo that. */
static void meet_again(struct bus *bus, struct node *node) {
    const unsigned unusual =
        BUS_NODE_HANDSHAKE | BUS_NODE_MEET | BUS_NODE_SUSPECTED | BUS_NODE_FAILED;
    uint64_t timeout_ms = handshake_timeout_ms(bus);
    if (!node->is_awaited) return;
    /* The end of a link may get lost, and nothing is sent on this one that would show it. */
    if (node->in_link != NULL && bus->now_ms - node->in_link->received_ms <= timeout_ms) return;
    if (!node_is_connected(node) || node_is(node, unusual)) return;
    if (!node_is(node, BUS_NODE_LIGHT_MODULE)) return; /* These handle a second MEET correctly. */
    /* Another node may have its address by now, perhaps one of another cluster. */
    if (node->answered_ms < node->out_link->created_ms) return;
    if (bus->now_ms - node->created_ms <= timeout_ms) return;
    if (node->meet_sent_ms != 0 && bus->now_ms - node->meet_sent_ms <= timeout_ms) return;
    message_send_gossip(bus, node->out_link, WIRE_MEET);
}

static uint64_t ping_interval_ms(const struct bus *bus) {
    return bus->config.ping_interval_ms != 0 ? bus->config.ping_interval_ms
                                             : bus->config.node_timeout_ms / 2;
}

/* `asked_ms`: since when we have been waiting for an answer. */
static void suspect_if_silent(struct bus *bus, struct node *node, uint64_t asked_ms) {
    uint64_t ask_age_ms = bus->now_ms - asked_ms;
    uint64_t data_age_ms = bus->now_ms - node->data_received_ms;
    uint64_t silence_ms = ask_age_ms < data_age_ms ? ask_age_ms : data_age_ms;
    /* Our ping is queued behind a long message that the node is still receiving. */
    if (node->out_link != NULL && bus->now_ms - node->out_link->progress_ms < silence_ms)
        silence_ms = bus->now_ms - node->out_link->progress_ms;
    if (node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) return;
    if (silence_ms <= bus->config.node_timeout_ms) {
        if (node_is_voting(bus, node))
            bus_tick_at(bus, bus->now_ms + bus->config.node_timeout_ms - silence_ms + 1);
        return;
    }
    bus_log(bus, LOG_LEVEL_DEBUG, "*** NODE " ID_FORMAT " possibly failing", node->id.text);
    failure_suspect(bus, node);
}

/* An answer of my primary proves that it still has its address. */
static bool is_to_prove_itself(const struct bus *bus, const struct node *node) {
    uint64_t since_ms = bus->facts.awaits_proof_mono_ms;
    return node == bus->myself->primary && since_ms != 0 &&
           bus_primary_proven_mono_ms(bus) < since_ms;
}

static void watch_node(struct bus *bus, struct node *node) {
    drop_stale_link(bus, node);
    meet_again(bus, node);
    /* A source needs each node's own answer to end a hand-over. Gossip about the node is not enough. */
    bool needs_answer = bus->gossip->hands_slots_over && !log_is_held(bus);
    uint64_t received_ms = needs_answer ? node->answered_ms : node->pong_received_ms;
    if (node->ping_sent_ms == 0 &&
        (bus->now_ms - received_ms > ping_interval_ms(bus) || watch_is_due(bus, node) ||
         is_to_prove_itself(bus, node) || failure_may_end(bus, node)) &&
        node_is_connected(node)) {
        message_send_gossip(bus, node->out_link, WIRE_PING);
        return;
    }
    if (bus->elections->manual.end_ms != 0 && bus->elections->manual.replica == node &&
        node_is_connected(node)) {
        message_send_gossip(bus, node->out_link, WIRE_PING);
        return;
    }
    if (node->ping_sent_ms != 0) suspect_if_silent(bus, node, node->ping_sent_ms);
}

static void run_as_replica(struct bus *bus) {
    if (bus->myself->primary != NULL) failover_note_link(bus);
    if (bus->myself->primary != NULL) watch_run(bus);
    uint32_t orphaned = 0;
    uint32_t max_replicas = 0;
    uint32_t mine = 0;
    bool has_sibling = bus->myself->primary != NULL && bus->myself->primary->replica_count > 1;
    for (uint32_t i = 0; has_sibling && i < bus->table->count; i++) {
        const struct node *node = bus->table->nodes[i];
        if (!node_is(node, BUS_NODE_PRIMARY) || node_is(node, BUS_NODE_FAILED)) continue;
        uint32_t replicas = node_working_replicas(node);
        orphaned +=
            replicas == 0 && node_slot_count(bus, node) > 0 && node_is(node, BUS_NODE_MIGRATE_TO);
        if (replicas > max_replicas) max_replicas = replicas;
        if (node == bus->myself->primary) mine = replicas;
    }
    manual_failover_run(bus);
    failover_run(bus);
    if (i_am_primary(bus)) return;
    if (orphaned > 0 && max_replicas >= 2 && mine == max_replicas &&
        bus->config.allow_replica_migration)
        replica_migration_run(bus, max_replicas);
}

void cron_run(struct bus *bus) {
    bus->tick_count++;
    bus->gossip->tick_ping_count = 0;
    keep_links(bus);
    message_introduce_newcomers(bus);
    if (bus->tick_count % RANDOM_PING_EVERY == 0) ping_someone(bus);
    FOR_EACH_NODE (node, bus) {
        replica_migration_note(bus, node);
        if (node == bus->myself || node_is(node, BUS_NODE_HANDSHAKE)) continue;
        /* Another node answers at its address. If the node lives elsewhere, we will hear of it;
         * else it has failed, and its replicas must know. */
        if (node_is(node, BUS_NODE_NOADDR))
            suspect_if_silent(bus, node, node->created_ms);
        else
            watch_node(bus, node);
    }
    if (!i_am_primary(bus) && !bus->facts.replicates) role_follow_again(bus, false);
    successor_run(bus);
    if (!i_am_primary(bus)) run_as_replica(bus);
    seeds_run(bus);
    bootstrap_run(bus);
    cluster_id_run(bus);
    if (!bus->gossip->health.is_ok) bus->wants_health_check = true;
}
