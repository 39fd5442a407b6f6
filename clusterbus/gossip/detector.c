#include "clusterbus/gossip/detector.h"

#include "clusterbus/gossip/gossip.h"

#define QUICK_CLEAR_MS 2000u
#define CLOCK_SKEW_MS 500u /* A pong that another node received may be this far in the future. */

/* ---- Queries ---- */

static uint64_t silence_ms(const struct bus *bus, const struct node *node) {
    return bus->now_ms - node->liveness.packet_ms;
}

static bool refuses(const struct node *node) {
    return node->liveness.is_refused && node->in_link == NULL;
}

/* A firewall may refuse connections for a node that is alive and serves clients. So a refusal counts
 * only at the operator's request, and not if a wrong failover could lose confirmed writes. */
static bool trusts_refusals(const struct bus *bus) {
    return bus->config.fast_failover &&
           (consensus_of(bus)->keeps_confirmed_writes || !bus->facts.confirms_all);
}

static bool is_trusted_refusal(const struct bus *bus, const struct node *node) {
    return refuses(node) && trusts_refusals(bus) && node->liveness.answered_ms != 0;
}

static bool is_ping_overdue(const struct bus *bus, const struct node *node) {
    return node_has_open_ping(node) &&
           bus->now_ms - node->liveness.ping_sent_ms > bus->config.node_timeout_ms / 4;
}

enum contact node_contact(const struct bus *bus, const struct node *node) {
    if (node == bus->myself) return CONTACT_RESPONSIVE;
    if (node == NULL || refuses(node)) return CONTACT_LOST;
    if (node_state(node) != NODE_ALIVE || node_is(node, BUS_NODE_NOADDR)) {
        uint64_t seen_ms = later_of(node->liveness.packet_ms, node->log.restarted_ms);
        return bus->now_ms - seen_ms > bus->config.node_timeout_ms ? CONTACT_LOST : CONTACT_DOWN;
    }
    if (node->liveness.answered_ms == 0 || !node_is_connected(node)) return CONTACT_UNPROVEN;
    return is_ping_overdue(bus, node) ? CONTACT_SLOW : CONTACT_RESPONSIVE;
}

bool node_shows(const struct bus *bus, const struct node *node, unsigned signs) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    unsigned shown = 0;
    if (silence_ms(bus, node) > timeout_ms / 2) shown |= SIGN_SILENCE;
    if (refuses(node)) shown |= SIGN_REFUSAL;
    if (is_trusted_refusal(bus, node) && silence_ms(bus, node) <= timeout_ms) shown |= SIGN_EXIT;
    if (bus->now_ms - node->liveness.self_report_ms <= UINT64_C(4) * SELF_REPORT_EVERY_MS)
        shown |= SIGN_SELF_REPORT;
    return (shown & signs) != 0;
}

bool node_is_serving(const struct bus *bus, const struct node *node) {
    if (node == bus->myself)
        return i_am_primary(bus) && bus->gossip->health.is_ok && bus->facts.stopping_mono_ms == 0;
    /* In a large cluster, gossip about a node replaces most pings. */
    uint64_t seen_ms = later_of(node->liveness.packet_ms, node->liveness.pong_ms);
    return node->claims_primary && node->claims_ok && node->in_link != NULL &&
           seen_ms + bus->config.node_timeout_ms * 3 / 4 >= bus->now_ms &&
           !(node->log.reported.flags & WIRE_LOG_IS_STOPPING) &&
           !node_shows(bus, node, SIGN_SELF_REPORT);
}

enum presence node_presence(const struct bus *bus, const struct node *node) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    /* If this node is the one that is cut off, the others may replace it on the same evidence. */
    bool is_absent = node_state(node) != NODE_ALIVE ||
                     (is_trusted_refusal(bus, node) && health_can_be_replaced(bus));
    if (is_absent && !node_shows(bus, node, SIGN_SELF_REPORT)) return PRESENCE_ABSENT;
    bool is_overdue = is_ping_overdue(bus, node) &&
                      bus->now_ms - node->liveness.pong_ms > timeout_ms &&
                      silence_ms(bus, node) > timeout_ms;
    return is_overdue ? PRESENCE_OVERDUE : PRESENCE_PRESENT;
}

uint16_t node_wire_flags(const struct node *node) {
    static const uint16_t flags[] = {
        [NODE_SUSPECTED] = BUS_NODE_SUSPECTED, [NODE_FAILED] = BUS_NODE_FAILED};
    return node->flags | flags[node_state(node)];
}

/* FAIL about a node that has exited may arrive before this one has dialled it, and the process may be
 * back by then. */
static bool has_just_closed(const struct bus *bus, const struct node *node) {
    return !node_is_voting(bus, bus->myself) && trusts_refusals(bus) && node->in_link == NULL &&
           !node_is_connected(node) && silence_ms(bus, node) <= bus->config.node_timeout_ms;
}

/* A primary with slots stays FAILED for two node timeouts, so that a replica can take over. The wait
 * is shorter after an exit, which all nodes notice at once, and if the state is from nodes.conf. There
 * is none if the primary serves, since no replica is elected then. Its own replicas do wait: the
 * primary may be about to find that only they can reach it. */
bool detector_may_clear(const struct bus *bus, const struct node *node) {
    if (node_state(node) != NODE_FAILED) return false;
    if (node != bus->myself->primary && node_is_serving(bus, node)) return true;
    uint64_t wait_ms = bus->config.node_timeout_ms * 2;
    if (node->liveness.may_return_soon && wait_ms > QUICK_CLEAR_MS) wait_ms = QUICK_CLEAR_MS;
    return !node_shows(bus, node, SIGN_SELF_REPORT) &&
           (!node_is_voting(bus, node) || bus->now_ms - node->liveness.failed_ms > wait_ms);
}

/* ---- Transitions ---- */

static void set_state(struct bus *bus, struct node *node, enum node_state state) {
    INVARIANT(9, node != bus->myself && node_state(node) != state);
    node->liveness.state = state;
    node_changed(bus, node);
    bus->wants_health_check = true;
}

static void become_alive(struct bus *bus, struct node *node) {
    set_state(bus, node, NODE_ALIVE);
    bus_save(bus);
}

static void become_suspected(struct bus *bus, struct node *node) {
    INVARIANT(9, node_state(node) == NODE_ALIVE);
    set_state(bus, node, NODE_SUSPECTED);
    bus->gossip->lists.suspect_count++;
}

static void become_failed(struct bus *bus, struct node *node) {
    set_state(bus, node, NODE_FAILED);
    node->liveness.failed_ms = bus->now_ms;
    node->liveness.may_return_soon = node_shows(bus, node, SIGN_EXIT) || has_just_closed(bus, node);
    bus->gossip->primary_failure_count += node == bus->myself->primary;
    data_note_failure(bus, node);
    bus->wants_log_run = true;
    bus_save(bus);
}

static void fail_on_quorum(struct bus *bus, struct node *node) {
    if (node_state(node) != NODE_SUSPECTED) return;
    reports_prune(bus, node);
    enum quorum quorum = reports_find_quorum(bus, node);
    if (quorum == QUORUM_NONE) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Marking node " ID_FORMAT " as failing (quorum reached).",
            node->id.text);
    become_failed(bus, node);
    if (quorum == QUORUM_FULL) failure_lists_add_failure(bus, node);
}

static void clear_if_allowed(struct bus *bus, struct node *node) {
    if (!detector_may_clear(bus, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Clear FAIL state for node " ID_FORMAT ": it is reachable again",
            node->id.text);
    become_alive(bus, node);
}

void detector_suspect(struct bus *bus, struct node *node) {
    if (node_state(node) != NODE_ALIVE) return;
    become_suspected(bus, node);
    if (!node_may_report(bus, bus->myself)) return;
    fail_on_quorum(bus, node);
    if (node_state(node) == NODE_SUSPECTED) failure_lists_add_suspect(bus, node);
}

void detector_check_timeout(struct bus *bus, struct node *node) {
    /* A node without an address can't be pinged. Unless it shows up elsewhere, it has failed. */
    uint64_t since_ms =
        node_is(node, BUS_NODE_NOADDR) ? node->created_ms : node->liveness.ping_sent_ms;
    if (since_ms == 0 || node_state(node) != NODE_ALIVE) return;
    since_ms = later_of(since_ms, node->liveness.packet_ms);
    /* The ping may be queued behind a long message that the node is still receiving. */
    if (node->out_link != NULL) since_ms = later_of(since_ms, node->out_link->progress_ms);
    if (bus->now_ms - since_ms <= bus->config.node_timeout_ms) {
        if (node_is_voting(bus, node)) bus_tick_at(bus, since_ms + bus->config.node_timeout_ms + 1);
        return;
    }
    bus_log(bus, LOG_LEVEL_DEBUG, "*** NODE " ID_FORMAT " possibly failing", node->id.text);
    detector_suspect(bus, node);
}

/* ---- What this node observes ---- */

void detector_adopt_flags(struct bus *bus, struct node *node, unsigned flags) {
    if (flags & BUS_NODE_SUSPECTED) node->liveness.state = NODE_SUSPECTED;
    if (!(flags & BUS_NODE_FAILED)) return;
    node->liveness.state = NODE_FAILED;
    node->liveness.failed_ms = bus->now_ms;
}

void detector_restore(struct bus *bus, struct node *node, unsigned flags, bool had_ping,
                      bool had_pong) {
    if (node == bus->myself) return;
    detector_adopt_flags(bus, node, flags);
    node->liveness.may_return_soon = node_state(node) == NODE_FAILED;
    if (had_ping) node->liveness.ping_sent_ms = bus->now_ms;
    if (had_pong) node->liveness.pong_ms = bus->now_ms;
}

/* A connection attempt counts as a ping. Otherwise a node without a link would never be suspected. */
void detector_note_dial(struct bus *bus, struct node *node) {
    node->liveness.dialled_ms = bus->now_ms;
    if (!node_has_open_ping(node)) detector_note_ping(node, bus->now_ms);
}

void detector_note_connected(struct bus *bus, struct node *node) {
    bus->wants_health_check |= node->liveness.is_refused;
    node->liveness.is_refused = false;
}

void detector_note_closed(struct bus *bus, struct node *node, bool is_outbound, bool is_refused) {
    if (is_outbound) node->liveness.is_refused = is_refused;
    if (refuses(node)) lateness_forget(node); /* It describes a process that has ended. */
    node->liveness.may_return_soon |= has_just_closed(bus, node);
    if (!node_shows(bus, node, SIGN_EXIT)) return;
    bus->wants_health_check = true;
    /* Without a candidate it is better to wait: other servers keep FAIL long after a node is back. */
    if (node_state(node) != NODE_ALIVE || !node_is_voting(bus, node) || !node_has_candidate(node))
        return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Node " ID_FORMAT " refuses connections: it has died",
            node->id.text);
    detector_suspect(bus, node);
}

void detector_note_ping(struct node *node, uint64_t sent_ms) {
    node->liveness.ping_sent_ms = sent_ms;
}

void detector_note_pong(struct bus *bus, struct node *node) {
    lateness_note_pong(bus, node);
    node->liveness.pong_ms = bus->now_ms;
    bus->answered_ping_ms = node->liveness.ping_sent_ms;
    if (node_has_open_ping(node)) node->liveness.answered_ms = node->liveness.ping_sent_ms;
    node->liveness.ping_sent_ms = 0;
    health_note_pong(bus, node);
    diagnosis_note_pong(bus, node);
    if (node_state(node) == NODE_SUSPECTED) become_alive(bus, node);
    clear_if_allowed(bus, node);
}

void detector_note_packet(struct bus *bus, struct node *node) {
    node->liveness.packet_ms = bus->now_ms;
}

void detector_note_gossip(struct bus *bus, struct node *sender) {
    sender->liveness.gossip_ms = bus->now_ms;
}

void detector_note_serving(struct bus *bus, struct node *node, bool has_decided) {
    node->liveness.self_report_ms = 0;
    if (!has_decided) return;
    node->liveness.failed_ms = 0; /* No replica needs time for an election. */
    clear_if_allowed(bus, node);
}

void detector_note_restart(struct node *node) {
    node->liveness.is_refused = false;
}

void detector_note_elected(struct bus *bus, struct node *node) {
    if (node_state(node) == NODE_FAILED) become_alive(bus, node);
}

/* ---- What other nodes report ---- */

void detector_on_report(struct bus *bus, struct node *node, struct node *reporter,
                        bool is_failure) {
    if (!node_may_report(bus, reporter) || node == reporter) return;
    if (reports_add(bus, node, reporter, is_failure))
        bus_log(bus, LOG_LEVEL_VERBOSE,
                "Node " ID_FORMAT " reported node " ID_FORMAT " as not reachable.",
                reporter->id.text, node->id.text);
    /* The reports are counted only if this one can complete a quorum. */
    if (reporter->log.vote_weight > 0 || node->report_count + 1 >= primary_quorum(bus))
        fail_on_quorum(bus, node);
}

void detector_on_gossip(struct bus *bus, struct node *sender, struct node *node,
                        const struct wire_gossip *entry) {
    if (entry->flags & (BUS_NODE_SUSPECTED | BUS_NODE_FAILED)) {
        if (sender != NULL) detector_on_report(bus, node, sender, entry->flags & BUS_NODE_FAILED);
        return;
    }
    if (sender != NULL && node_may_report(bus, sender) && reports_remove(node, sender))
        bus_log(bus, LOG_LEVEL_VERBOSE,
                "Node " ID_FORMAT " reported node " ID_FORMAT " is back online.", sender->id.text,
                node->id.text);
    if (sender != NULL && node_state(node) == NODE_FAILED) node->timing.cleared_ms = bus->now_ms;
    if (sender != NULL && entry->ping_sent_s == 0 &&
        (node_has_late_ping(bus, node) || node_state(node) != NODE_ALIVE))
        diagnosis_note_voucher(bus, node, sender);
    /* A recent pong to the sender postpones this node's own ping, unless anyone suspects the node. */
    if (node_has_open_ping(node) || entry->pong_received_s == 0) return;
    if (node->report_count > 0) reports_prune(bus, node);
    uint64_t pong_wall_ms = (uint64_t)entry->pong_received_s * 1000;
    if (node->report_count > 0 || pong_wall_ms > bus->now.wall_ms + CLOCK_SKEW_MS) return;
    node->liveness.pong_ms =
        later_of(node->liveness.pong_ms, bus->now_ms + pong_wall_ms - bus->now.wall_ms);
}

/* A replica that was stalled may act on refusals that ended long ago. And FAIL about a node that was
 * elected a moment ago may be older than that election. Both are ignored if the node is in contact. */
static bool is_stale_fail(const struct bus *bus, const struct node *sender,
                          const struct node *node) {
    uint64_t half_ms = bus->config.node_timeout_ms / 2;
    bool is_doubtful =
        !node_may_report(bus, sender) || bus->now_ms - node->log.elected_ms < half_ms;
    return sender != node && is_doubtful && node_is_voting(bus, node) && node->in_link != NULL &&
           silence_ms(bus, node) < half_ms;
}

void detector_on_fail(struct bus *bus, const struct node *sender, struct node *node) {
    if (node == sender) {
        /* A restarted primary's heartbeat that it serves can overtake its FAIL on the other link. */
        if (node->has_data_status && !(node->data.flags & WIRE_DATA_IS_UNDECIDED)) return;
        node->liveness.self_report_ms = bus->now_ms;
    }
    if (node == NULL || node == bus->myself || node_state(node) == NODE_FAILED) return;
    if (is_stale_fail(bus, sender, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "FAIL message received from " ID_FORMAT " about " ID_FORMAT,
            sender->id.text, node->id.text);
    become_failed(bus, node);
}
