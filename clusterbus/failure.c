/* Failed nodes and the state of the cluster (specification 4). */
#include "clusterbus/bus_internal.h"

#define STARTUP_WRITABLE_DELAY_MS 2000u
#define REJOIN_DELAY_MIN_MS 500u
#define REJOIN_DELAY_MAX_MS 5000u
#define TELL_MAX_MS 500u
#define RETURN_MS 2000u
#define NEWS_MS_PER_VOTER 5u
#define RETRACTION_PINGS 8u /* At each tick. */

/* A shard counts also between the news that its primary is a replica now, and the claim of the new
 * one. Otherwise a single vote could be a majority. */
static uint32_t count_shards(const struct bus *bus) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < bus->node_count; i++)
        count += node_slot_count(bus, bus->nodes[i]) > 0;
    return count;
}

uint32_t bus_quorum(const struct bus *bus) {
    return count_shards(bus) / 2 + 1;
}

/* A firewall may refuse connections for a node that is alive and serves clients. So a refusal counts
 * only at the operator's request, and never while writes are confirmed as safe (adr/0066). */
static bool trusts_refusals(const struct bus *bus) {
    return bus->config.fast_failover && bus->facts.acks_wanted == 0;
}

/* The news of a death may come before this node has dialled, and the process may be back by then. */
static bool has_just_closed(const struct bus *bus, const struct node *node) {
    return !node_is_voting(bus, bus->myself) && trusts_refusals(bus) && node->in_link == NULL &&
           !node_is_reachable(node) &&
           bus->now_ms - node->data_received_ms <= bus->config.node_timeout_ms;
}

void failure_set(struct bus *bus, struct node *node) {
    node_drop_flags(node, BUS_NODE_SUSPECTED);
    node_add_flags(node, BUS_NODE_FAILED);
    node->failed_ms = bus->now_ms;
    node->is_soon_well = failure_has_died(bus, node) || has_just_closed(bus, node);
    node_changed(bus, node);
    bus->wants_state = true;
    if (node == bus->myself->primary) failover_begin(bus);
    /* It may have got my answer a moment ago, and confirm writes because of it: lease_renew. */
    if (node_is_voting(bus, bus->myself) && node_is_voting(bus, node) && node->in_link != NULL)
        message_send_fail(bus, node->in_link, node);
    node->lease_over_ms = 0;
    heirs_ask(bus, node);
    bus_save(bus);
}

static bool is_gone(const struct bus *bus, const struct node *node) {
    return node->is_refused && node->in_link == NULL && trusts_refusals(bus) &&
           node->answered_ms != 0;
}

bool failure_has_voice(const struct bus *bus, const struct node *node) {
    return bus->promoted_ms == 0 || is_gone(bus, node);
}

void failure_promote_if_quorum(struct bus *bus, struct node *node) {
    if (!node_is(node, BUS_NODE_SUSPECTED) || node_is(node, BUS_NODE_FAILED)) return;
    uint32_t voices = node_count_reports(node, bus->now_ms - bus->config.node_timeout_ms * 2);
    voices += node_is_voting(bus, bus->myself) && failure_has_voice(bus, node);
    if (voices < bus_quorum(bus)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Marking node " ID_FORMAT " as failing (quorum reached).",
            node->id.text);
    failure_set(bus, node);
    message_broadcast_fail(bus, node);
}

bool failure_has_died(const struct bus *bus, const struct node *node) {
    return is_gone(bus, node) &&
           bus->now_ms - node->data_received_ms <= bus->config.node_timeout_ms;
}

bool failure_has_heir(const struct node *node) {
    const unsigned unfit = BUS_NODE_NOFAILOVER | BUS_NODE_SUSPECTED | BUS_NODE_FAILED;
    for (uint32_t i = 0; i < node->replica_count; i++) {
        const struct node *replica = node->replicas[i];
        if (!node_is(replica, unfit) && replica->repl_offset > 0) return true;
    }
    return false;
}

/* When a machine with many primaries dies, one message to each voter tells of several. */
static void tell_voters(struct bus *bus) {
    uint64_t pause_ms = (uint64_t)bus->size * NEWS_MS_PER_VOTER;
    if (pause_ms < BUS_TICK_MS) pause_ms = BUS_TICK_MS;
    bus->owes_news = bus->now_ms - bus->news_ms < pause_ms;
    if (bus->owes_news) return;
    bus->news_ms = bus->now_ms;
    message_tell_voters(bus);
}

void failure_tell_rest(struct bus *bus) {
    if (bus->owes_news) tell_voters(bus);
}

static void voice(struct bus *bus, struct node *node) {
    if (!node_is_voting(bus, bus->myself) || !failure_has_voice(bus, node)) return;
    failure_promote_if_quorum(bus, node);
    bool is_urgent = node_is_voting(bus, node) && failure_has_heir(node);
    if (is_urgent && !node_is(node, BUS_NODE_FAILED)) tell_voters(bus);
}

void failure_find_voice(struct bus *bus) {
    if (bus->promoted_ms == 0 || bus->now_ms - bus->promoted_ms <= bus->config.node_timeout_ms)
        return;
    bus->promoted_ms = 0;
    for (uint32_t i = 0; i < bus->node_count; i++)
        if (node_is(bus->nodes[i], BUS_NODE_SUSPECTED)) voice(bus, bus->nodes[i]);
}

void failure_suspect(struct bus *bus, struct node *node) {
    if (node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) return;
    node_add_flags(node, BUS_NODE_SUSPECTED);
    node_changed(bus, node);
    bus->urgent_count++;
    bus->wants_state = true;
    voice(bus, node);
}

void failure_retract(struct bus *bus, struct node *node) {
    if (!node_is_voting(bus, bus->myself) || !node_is_voting(bus, node)) return;
    node->retracted_ms = bus->now_ms;
    bus->urgent_count++;
}

/* A later ping has been answered, so what it said has arrived. The dead don't vote. */
static bool has_heard_retraction(const struct bus *bus, const struct node *node,
                                 const struct node *other) {
    return other == node || other == bus->myself || node_is(other, BUS_NODE_HANDSHAKE) ||
           other->answered_ms > node->retracted_ms || is_gone(bus, other);
}

void failure_end_retractions(struct bus *bus) {
    uint32_t pings = 0;
    for (uint32_t i = 0; i < bus->node_count && bus->urgent_count > 0; i++) {
        struct node *node = bus->nodes[i];
        if (node->retracted_ms == 0) continue;
        bool is_over = true;
        for (uint32_t j = 0; j < bus->node_count && pings < RETRACTION_PINGS; j++) {
            const struct node *other = bus->nodes[j];
            if (has_heard_retraction(bus, node, other)) continue;
            is_over = false;
            if (other->ping_sent_ms != 0 || !node_is_reachable(other)) continue;
            message_send_gossip(bus, other->out_link, WIRE_PING);
            pings++;
        }
        is_over &= pings < RETRACTION_PINGS;
        if (is_over || bus->now_ms - node->retracted_ms > bus->config.node_timeout_ms * 2)
            node->retracted_ms = 0;
    }
}

void failure_note_end(struct bus *bus, struct node *node) {
    node->is_soon_well |= has_just_closed(bus, node);
    if (!failure_has_died(bus, node)) return;
    bus->wants_state = true;
    if (node == bus->myself->primary) bus->wants_failover = true;
    if (node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) return;
    if (!node_is_voting(bus, node) || !failure_has_heir(node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Node " ID_FORMAT " refuses connections: it has died",
            node->id.text);
    failure_suspect(bus, node);
}

bool failure_is_own_word(const struct bus *bus, const struct node *node) {
    return node->gave_up_ms != 0 &&
           bus->now_ms - node->gave_up_ms <= (uint64_t)SUCCESSOR_TELL_MS * 4;
}

bool failure_may_be_told(const struct bus *bus, const struct node *node) {
    return node_is(node, BUS_NODE_FAILED) &&
           (failure_is_own_word(bus, node) || failure_has_died(bus, node));
}

bool failure_is_evident(const struct bus *bus, const struct node *node) {
    if (!node_is(node, BUS_NODE_FAILED)) return false;
    if (failure_may_be_told(bus, node)) return true;
    return bus->config.fast_failover &&
           bus->now_ms - node->data_received_ms > bus->config.node_timeout_ms / 2;
}

/* A primary that still has slots is given time in which a replica may take them. It is given less
 * after a death, of which all know at once, and when it had failed before this node started
 * (nodes.conf says so). */
bool failure_may_end(const struct bus *bus, const struct node *node) {
    uint64_t wait_ms = bus->config.node_timeout_ms * 2;
    if (node->is_soon_well && wait_ms > RETURN_MS) wait_ms = RETURN_MS;
    return node_is(node, BUS_NODE_FAILED) && !failure_is_own_word(bus, node) &&
           (!node_is_voting(bus, node) || bus->now_ms - node->failed_ms > wait_ms);
}

void failure_clear_if_possible(struct bus *bus, struct node *node) {
    if (!failure_may_end(bus, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Clear FAIL state for node " ID_FORMAT ": it is reachable again",
            node->id.text);
    node_drop_flags(node, BUS_NODE_FAILED);
    failure_retract(bus, node);
    node_changed(bus, node);
    bus->wants_state = true;
    bus_save(bus);
}

static uint64_t rejoin_delay_ms(const struct bus *bus) {
    uint64_t delay_ms = bus->config.node_timeout_ms;
    if (delay_ms > REJOIN_DELAY_MAX_MS) return REJOIN_DELAY_MAX_MS;
    return delay_ms < REJOIN_DELAY_MIN_MS ? REJOIN_DELAY_MIN_MS : delay_ms;
}

bool state_is_doubtful(const struct bus *bus) {
    return bus->minority_ms != 0 && bus->now_ms - bus->minority_ms < rejoin_delay_ms(bus);
}

bool state_can_be_replaced(const struct bus *bus) {
    return i_am_primary(bus) && bus->myself->replica_count > 0 && bus->size > 1;
}

static void set_state(struct bus *bus, bool is_ok) {
    bus->is_ok = is_ok;
    bus->has_served |= is_ok && i_am_primary(bus);
    if (is_ok && bus->owes_term) term_begin_restarted(bus);
    bus->version++;
    effects_add(bus->out, BUS_EFFECT_STATE)->is_ok = is_ok;
    bus_log(bus, LOG_LEVEL_NOTICE, "Cluster state changed: %s", is_ok ? "ok" : "fail");
}

void state_doubt(struct bus *bus) {
    if (!state_can_be_replaced(bus)) return;
    bus->minority_ms = bus->now_ms;
    if (!bus->is_ok) return;
    bus_log(bus, LOG_LEVEL_WARNING,
            "This process stood still for longer than the node timeout: it serves again when it "
            "has heard that no replica has taken over.");
    set_state(bus, false);
}

/* A new primary serves as soon as the other primaries know of it. Clients are redirected between
 * them (ASK, MOVED), and must not be told there that the cluster is down. */
static bool must_be_heard(struct bus *bus) {
    if (!bus->is_new_primary) return false;
    bool is_told = bus->told_ms != 0;
    bool is_heard = true;
    if (!is_told) bus->told_ms = bus->now_ms;
    for (uint32_t i = 0; i < bus->node_count; i++) {
        struct node *node = bus->nodes[i];
        if (node == bus->myself || !node_is_voting(bus, node) || !node_is_reachable(node) ||
            node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED))
            continue;
        if (!is_told) message_send_gossip(bus, node->out_link, WIRE_PING);
        if (node->ping_sent_ms != 0) is_heard = false;
    }
    if (!is_heard && bus->now_ms - bus->told_ms < TELL_MAX_MS) return true;
    bus->is_new_primary = false;
    return false;
}

void state_update(struct bus *bus) {
    bus->wants_state = false;
    if (bus->first_evaluation_ms == 0) bus->first_evaluation_ms = bus->now_ms;

    uint32_t size = 0;
    uint32_t reachable = 0;
    bool is_covered = slot_map_assigned_count(bus->slots) == BUS_SLOT_COUNT;
    /* If this node is cut off, the others may replace it as soon as it sees them die. */
    bool counts_deaths = state_can_be_replaced(bus);
    for (uint32_t i = 0; i < bus->node_count; i++) {
        const struct node *node = bus->nodes[i];
        if (node_slot_count(bus, node) == 0) continue;
        if (node_is(node, BUS_NODE_FAILED)) is_covered = false;
        if (!node_is(node, BUS_NODE_PRIMARY)) continue;
        size++;
        reachable += !node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED) &&
                     !(counts_deaths && is_gone(bus, node));
    }
    bus->size = count_shards(bus);

    if (i_am_primary(bus) && !bus->is_ok &&
        bus->now_ms - bus->first_evaluation_ms < STARTUP_WRITABLE_DELAY_MS)
        return;
    bool is_ok = is_covered || !bus->config.require_full_coverage;
    if (reachable < size / 2 + 1) {
        is_ok = false;
        bus->minority_ms = bus->now_ms;
    }
    is_ok = is_ok && !bus_awaits_successor(bus) && !bootstrap_is_forming(bus);
    if (is_ok == bus->is_ok) return;
    if (is_ok && i_am_primary(bus) && state_is_doubtful(bus)) return;
    if (is_ok && i_am_primary(bus) && must_be_heard(bus)) return;
    set_state(bus, is_ok);
}
