/* Failed nodes and the state of the cluster (specification 4). */
#include "clusterbus/gossip/gossip.h"

#define STARTUP_WRITABLE_DELAY_MS 2000u
#define REJOIN_DELAY_MIN_MS 500u
#define REJOIN_DELAY_MAX_MS 5000u
#define TELL_MAX_MS 500u
#define RETURN_MS 2000u

/* A shard counts also between the news that its primary is a replica now, and the claim of the new
 * one. Otherwise a single vote could be a majority. */
uint32_t primary_quorum(const struct bus *bus) {
    return slot_map_owner_count(bus->slots) / 2 + 1;
}

/* A firewall may refuse connections for a node that is alive and serves clients. So a refusal counts
 * only at the operator's request, and not while writes are confirmed without a log to keep them. */
static bool trusts_refusals(const struct bus *bus) {
    return bus->config.fast_failover && (log_is_held(bus) || !bus->facts.confirms_all);
}

/* The news of a death may come before this node has dialled, and the process may be back by then. */
static bool has_just_closed(const struct bus *bus, const struct node *node) {
    return !node_is_voting(bus, bus->myself) && trusts_refusals(bus) && node->in_link == NULL &&
           !node_is_connected(node) &&
           bus->now_ms - node->data_received_ms <= bus->config.node_timeout_ms;
}

void failure_set(struct bus *bus, struct node *node) {
    node_drop_flags(node, BUS_NODE_SUSPECTED);
    node_add_flags(node, BUS_NODE_FAILED);
    node->failed_ms = bus->now_ms;
    node->is_soon_well = failure_has_died(bus, node) || has_just_closed(bus, node);
    node_changed(bus, node);
    bus->wants_health_check = true;
    if (node == bus->myself->primary) bus->gossip->primary_has_failed = true;
    data_note_failure(bus, node);
    bus->wants_log_run = true;
    bus_save(bus);
}

static bool is_gone(const struct bus *bus, const struct node *node) {
    return node_refuses(node) && trusts_refusals(bus) && node->answered_ms != 0;
}

/* Most primaries with slots suspect the node, or most voters of the log. */
static bool has_quorum(const struct bus *bus, struct node *node) {
    uint32_t count = node_count_reports(node, bus->now_ms - bus->config.node_timeout_ms * 2);
    uint32_t primaries = 0;
    uint32_t weight = 0;
    for (uint32_t i = 0; i <= count; i++) {
        const struct node *reporter = i < count ? node->reports[i].reporter : bus->myself;
        primaries += node_is_voting(bus, reporter);
        weight += reporter->log.vote_weight;
    }
    return primaries >= primary_quorum(bus) || weight > bus->log.total_weight / 2;
}

static void promote_if_quorum(struct bus *bus, struct node *node) {
    if (!node_is(node, BUS_NODE_SUSPECTED) || node_is(node, BUS_NODE_FAILED)) return;
    if (!has_quorum(bus, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Marking node " ID_FORMAT " as failing (quorum reached).",
            node->id.text);
    failure_set(bus, node);
    node->is_failure_untold = bus->gossip->news.owes_failures = true;
}

void failure_add_report(struct bus *bus, struct node *node, struct node *reporter,
                        bool is_failure) {
    if (!failure_may_report(bus, reporter) || node == reporter) return;
    if (node_add_report(bus, node, reporter, is_failure))
        bus_log(bus, LOG_LEVEL_VERBOSE,
                "Node " ID_FORMAT " reported node " ID_FORMAT " as not reachable.",
                reporter->id.text, node->id.text);
    /* The reports are counted only if this one can complete a quorum. */
    if (reporter->log.vote_weight > 0 || node->report_count + 1 >= primary_quorum(bus))
        promote_if_quorum(bus, node);
}

bool failure_has_died(const struct bus *bus, const struct node *node) {
    return is_gone(bus, node) &&
           bus->now_ms - node->data_received_ms <= bus->config.node_timeout_ms;
}

bool failure_has_candidate(const struct node *node) {
    const unsigned unfit = BUS_NODE_NOFAILOVER | BUS_NODE_SUSPECTED | BUS_NODE_FAILED;
    FOR_EACH_REPLICA (replica, node) {
        if (!node_is(replica, unfit) && replica->repl_offset > 0) return true;
    }
    return false;
}

static void report(struct bus *bus, struct node *node) {
    if (!failure_may_report(bus, bus->myself)) return;
    promote_if_quorum(bus, node);
    if (!node_is_voting(bus, node) || node_is(node, BUS_NODE_FAILED)) return;
    /* In a large cluster gossip replaces most pings, so a replica's last offset may be very old. */
    bool may_have_candidate = node_takes_lists(bus, node) && node_working_replicas(node) > 0 &&
                              bus->gossip->health.size > COLLECTORS_MAX;
    bus->gossip->news.is_owed |= failure_has_candidate(node) || may_have_candidate;
}

void failure_suspect(struct bus *bus, struct node *node) {
    if (node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) return;
    node_add_flags(node, BUS_NODE_SUSPECTED);
    node_changed(bus, node);
    bus->gossip->news.urgent_count++;
    bus->wants_health_check = true;
    report(bus, node);
}

void failure_note_end(struct bus *bus, struct node *node) {
    node->is_soon_well |= has_just_closed(bus, node);
    if (!failure_has_died(bus, node)) return;
    bus->wants_health_check = true;
    if (node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) return;
    if (!node_is_voting(bus, node) || !failure_has_candidate(node)) return;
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
    return bus->now_ms - node->data_received_ms > bus->config.node_timeout_ms / 2;
}

bool failure_is_refuted(const struct bus *bus, const struct node *node) {
    if (node == bus->myself)
        return i_am_primary(bus) && bus->gossip->health.is_ok && bus->facts.stopping_mono_ms == 0;
    /* In a large cluster gossip about a node replaces most pings. */
    uint64_t received_ms = node->data_received_ms > node->pong_received_ms ? node->data_received_ms
                                                                           : node->pong_received_ms;
    return node->claims_primary && node->claims_ok && node->in_link != NULL &&
           received_ms + bus->config.node_timeout_ms * 3 / 4 >= bus->now_ms &&
           !(node->log.reported.flags & WIRE_LOG_IS_STOPPING) && !failure_is_own_word(bus, node);
}

/* A primary that still has slots is given time in which a replica may take them. It is given less
 * after a death, of which all know at once, and when it had failed before this node started
 * (nodes.conf says so). It is given none when it serves, since no replica is elected then. Its own
 * replicas do wait: the primary may be about to find that only they hear it. */
bool failure_may_end(const struct bus *bus, const struct node *node) {
    if (!node_is(node, BUS_NODE_FAILED)) return false;
    if (node != bus->myself->primary && failure_is_refuted(bus, node)) return true;
    uint64_t wait_ms = bus->config.node_timeout_ms * 2;
    if (node->is_soon_well && wait_ms > RETURN_MS) wait_ms = RETURN_MS;
    return !failure_is_own_word(bus, node) &&
           (!node_is_voting(bus, node) || bus->now_ms - node->failed_ms > wait_ms);
}

void failure_clear_if_possible(struct bus *bus, struct node *node) {
    if (!failure_may_end(bus, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Clear FAIL state for node " ID_FORMAT ": it is reachable again",
            node->id.text);
    node_drop_flags(node, BUS_NODE_FAILED);
    node_changed(bus, node);
    bus->wants_health_check = true;
    bus_save(bus);
}

static uint64_t rejoin_delay_ms(const struct bus *bus) {
    uint64_t delay_ms = bus->config.node_timeout_ms;
    if (delay_ms > REJOIN_DELAY_MAX_MS) return REJOIN_DELAY_MAX_MS;
    return delay_ms < REJOIN_DELAY_MIN_MS ? REJOIN_DELAY_MIN_MS : delay_ms;
}

bool health_had_minority(const struct bus *bus) {
    return bus->gossip->health.minority_ms != 0 &&
           bus->now_ms - bus->gossip->health.minority_ms < rejoin_delay_ms(bus);
}

bool health_can_be_replaced(const struct bus *bus) {
    return i_am_primary(bus) && bus->myself->replica_count > 0 &&
           (bus->gossip->health.size > 1 ||
            bus->myself->log.vote_weight * 2u < bus->log.total_weight);
}

static bool is_heard(const struct bus *bus, const struct node *node) {
    if (failure_is_own_word(bus, node)) return true;
    /* If this node is cut off, the others may replace it as soon as they see it die. */
    return !node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED) &&
           !(is_gone(bus, node) && health_can_be_replaced(bus));
}

/* Suspicion counts from the first ping without an answer, up to half a node timeout later. */
static bool is_in_contact(const struct bus *bus, const struct node *node) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    bool is_silent = node->ping_sent_ms != 0 && bus->now_ms - node->ping_sent_ms > timeout_ms / 4 &&
                     bus->now_ms - node->pong_received_ms > timeout_ms &&
                     bus->now_ms - node->data_received_ms > timeout_ms;
    return is_heard(bus, node) && (!is_silent || bus->log.status.flags & WIRE_LOG_HAS_LEADER);
}

bool health_misses_replica(const struct bus *bus) {
    FOR_EACH_REPLICA (replica, bus->myself) {
        if (node_is(replica, BUS_NODE_NOFAILOVER)) continue;
        if (replica->answered_ms == 0 || !is_in_contact(bus, replica)) return true;
    }
    return false;
}

/* A majority of the log's voters will do. Without it the rule is that of Redis, unless the others
 * may be electing a replica of this node. They may do so even if they refuse connections. */
static bool hears_majority(const struct bus *bus) {
    uint32_t primaries = 0;
    uint32_t heard_primaries = 0;
    uint32_t heard_weight = 0;
    uint32_t missing_weight = 0;
    if (bus->log.forgotten_index != 0 && node_is_voting(bus, bus->myself)) return false;
    FOR_EACH_NODE (node, bus) {
        primaries += node_is_voting(bus, node);
        heard_primaries += node_is_voting(bus, node) && is_heard(bus, node);
        *(is_in_contact(bus, node) ? &heard_weight : &missing_weight) += node->log.vote_weight;
    }
    if (heard_weight > bus->log.total_weight / 2 && primaries > 0) return true;
    return heard_primaries > primaries / 2 &&
           !(missing_weight > bus->log.total_weight / 2 && health_misses_replica(bus));
}

static void set_state(struct bus *bus, bool is_ok) {
    bus->gossip->health.is_ok = is_ok;
    bus->gossip->health.has_served |= is_ok && i_am_primary(bus);
    bus->version++;
    effects_add(bus->out, BUS_EFFECT_STATE)->is_ok = is_ok;
    bus_log(bus, LOG_LEVEL_NOTICE, "Cluster state changed: %s", is_ok ? "ok" : "fail");
}

void health_note_stall(struct bus *bus) {
    if (!health_can_be_replaced(bus)) return;
    bus->gossip->health.minority_ms = bus->now_ms;
    if (!bus->gossip->health.is_ok) return;
    bus_log(bus, LOG_LEVEL_WARNING,
            "This process stood still for longer than the node timeout: it serves again when it "
            "has heard that no replica has taken over.");
    set_state(bus, false);
}

/* A new primary serves as soon as the other primaries know of it. Clients are redirected between
 * them (ASK, MOVED), and must not be told there that the cluster is down. */
static bool must_be_heard(struct bus *bus) {
    if (!bus->gossip->health.is_new_primary) return false;
    bool is_told = bus->gossip->health.reported_ms != 0;
    bool is_known = true;
    if (!is_told) bus->gossip->health.reported_ms = bus->now_ms;
    FOR_EACH_NODE (node, bus) {
        if (node == bus->myself || !node_is_voting(bus, node) || !node_is_connected(node) ||
            node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED))
            continue;
        if (!is_told) message_send_brief(bus, node->out_link, WIRE_PING);
        if (node->ping_sent_ms == 0) continue;
        is_known = false;
        bus->gossip->health.awaited = node->member;
    }
    if (!is_known && bus->now_ms - bus->gossip->health.reported_ms < TELL_MAX_MS) return true;
    bus->gossip->health.is_new_primary = false;
    return false;
}

bool health_awaits_pongs(const struct bus *bus) {
    return bus->gossip->health.is_new_primary && bus->gossip->health.reported_ms != 0 &&
           bus->now_ms - bus->gossip->health.reported_ms < TELL_MAX_MS + BUS_TICK_MS;
}

void health_update(struct bus *bus) {
    bus->wants_health_check = false;
    if (bus->gossip->health.first_evaluation_ms == 0)
        bus->gossip->health.first_evaluation_ms = bus->now_ms;

    bool is_covered = slot_map_assigned_count(bus->slots) == BUS_SLOT_COUNT;
    FOR_EACH_NODE (node, bus) {
        if (node_is(node, BUS_NODE_FAILED) && node_slot_count(bus, node) > 0) is_covered = false;
    }
    bus->gossip->health.size = slot_map_owner_count(bus->slots);

    /* A node that has started as a primary may have been replaced. */
    if (i_am_primary(bus) && !bus->gossip->health.is_ok && !bus->gossip->health.is_new_primary &&
        bus->now_ms - bus->gossip->health.first_evaluation_ms < STARTUP_WRITABLE_DELAY_MS)
        return;
    bool is_ok = is_covered || !bus->config.require_full_coverage;
    if (!hears_majority(bus)) {
        is_ok = false;
        bus->gossip->health.minority_ms = bus->now_ms;
    }
    is_ok = is_ok && !bus_awaits_successor(bus) && !bus->gossip->plan.is_forming;
    /* After a planned failover no node thinks that the cluster is down, so none is awaited. */
    if (is_ok && bus->gossip->health.is_ok) bus->gossip->health.is_new_primary = false;
    if (is_ok == bus->gossip->health.is_ok) return;
    if (is_ok && i_am_primary(bus) && health_had_minority(bus)) return;
    if (is_ok && i_am_primary(bus) && must_be_heard(bus)) return;
    set_state(bus, is_ok);
}
