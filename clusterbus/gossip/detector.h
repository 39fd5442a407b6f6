/* The failure detector (specification 4). It alone records when a node was last seen.
 *
 *            no packet for a node timeout             a majority of the voters
 *            after a ping, or it has exited           suspects it
 *     ALIVE -------------------------------> SUSPECTED ------------------------> FAILED
 *       ^  <------------- a pong ------------  (PFAIL)                           (FAIL)
 *       |                                                                          |
 *       +---- a pong once detector_may_clear holds, or it wins by the log ---------+
 *
 * A FAIL message from another node leads to FAILED from either of the other states.
 *
 * Five queries answer "is this node alive?". None has a side effect. A wrong answer must never lose a
 * confirmed write: votes and the log decide, and these only say when to ask.
 */
#pragma once

#include "clusterbus/gossip/node_table.h"

#define SELF_REPORT_EVERY_MS 500u /* A restarted primary repeats FAIL about itself this often. */

/* ---- Queries ---- */

/* The state that the protocol defines, and that other servers compute in the same way. Use it for
 * whatever the Redis Cluster specification bases on PFAIL or FAIL: elections, votes and coverage. */
static inline enum node_state node_state(const struct node *node) {
    return node->liveness.state;
}

/* This node's own contact with another, from best to worst. Use it to choose among nodes and to
 * decide whether to wait for one. It is a local opinion, so never send it as a failure. */
enum contact {
    CONTACT_RESPONSIVE, /* Alive, connected, and it answers pings promptly. Myself always is. */
    CONTACT_SLOW,       /* The same, but a ping is older than a quarter of the node timeout. */
    CONTACT_UNPROVEN,   /* Alive, but not connected, or it has never answered this process. */
    /* Suspected, failed or without an address, but it has sent a packet or restarted within the node
     * timeout. A restarted primary is in this state while it waits for a successor. */
    CONTACT_DOWN,
    CONTACT_LOST, /* The same without such a sign of life; or it refuses connections; or NULL. */
};
enum contact node_contact(const struct bus *bus, const struct node *node);

static inline bool node_is_down(const struct bus *bus, const struct node *node) {
    return node == NULL || node_contact(bus, node) >= CONTACT_DOWN;
}

/* Whether the node shows any of these signs of a failure. Use them to shorten a wait. */
enum failure_sign {
    /* No packet for half a node timeout. This node may have been stalled itself, so it is no proof. */
    SIGN_SILENCE = 1,
    /* Its links have ended and its address refuses connections. A firewall can do that too. */
    SIGN_REFUSAL = 2,
    /* A refusal by a node that was alive within the node timeout, if cluster-fast-failover allows
     * that conclusion. */
    SIGN_EXIT = 4,
    /* It has just sent FAIL about itself: it has restarted, and waits for a successor. */
    SIGN_SELF_REPORT = 8,
    /* Only these entitle a candidate to send FAIL about its primary to the voters. */
    SIGNS_OF_PROOF = SIGN_EXIT | SIGN_SELF_REPORT,
};
bool node_shows(const struct bus *bus, const struct node *node, unsigned signs);

/* Whether this primary has recently reported that it serves, whatever its state is here. Use it only
 * to refuse its replacement, and to count its slots as covered: automatic failover never replaces a
 * primary that most voters reach. */
bool node_is_serving(const struct bus *bus, const struct node *node);

/* Whether the node counts for the majority that this one needs to serve. Only health.c uses it. */
enum presence {
    PRESENCE_ABSENT,
    PRESENCE_OVERDUE, /* Silent for a node timeout, but not suspected yet as the ping was sent late. */
    PRESENCE_PRESENT,
};
enum presence node_presence(const struct bus *bus, const struct node *node);

/* Raw observations, for "has it reacted since X?". An answer is newer than its ping, whereas a
 * packet may have been sent long before it arrived. 0 means never. */
static inline uint64_t node_answered_ms(const struct node *node) {
    return node->liveness.answered_ms;
}

static inline uint64_t node_packet_ms(const struct node *node) {
    return node->liveness.packet_ms;
}

/* When a third node last described it as healthy, while this node was waiting for its answer. */
static inline uint64_t node_vouched_ms(const struct node *node) {
    return node->timing.vouched_ms;
}

/* When a third node last described it as neither suspected nor failed, while it had FAIL here. */
static inline uint64_t node_cleared_ms(const struct node *node) {
    return node->timing.cleared_ms;
}

static inline uint64_t node_failed_ms(const struct node *node) {
    return node->liveness.failed_ms;
}

static inline bool node_has_open_ping(const struct node *node) {
    return node->liveness.ping_sent_ms != 0;
}

static inline uint64_t node_pinged_ms(const struct node *node) { /* Of that open ping. */
    return node->liveness.ping_sent_ms;
}

/* The node's flags with its state, as in packets and in CLUSTER NODES. */
uint16_t node_wire_flags(const struct node *node);

/* ---- Observations, which drive the states ---- */

/* The initial state of a node that a gossip entry has introduced, or that nodes.conf lists. */
void detector_adopt_flags(struct bus *bus, struct node *node, unsigned flags);
void detector_restore(struct bus *bus, struct node *node, unsigned flags, bool had_ping,
                      bool had_pong);
void detector_note_dial(struct bus *bus, struct node *node);
void detector_note_connected(struct bus *bus, struct node *node);
void detector_note_closed(struct bus *bus, struct node *node, bool is_outbound, bool is_refused);
void detector_note_ping(struct node *node, uint64_t sent_ms);
void detector_note_pong(struct bus *bus, struct node *node);
void detector_note_packet(struct bus *bus, struct node *node);
void detector_note_gossip(struct bus *bus, struct node *sender); /* Before its entries. */
/* The node says that it serves as a primary. `has_decided`: it was a restarted primary until now. */
void detector_note_serving(struct bus *bus, struct node *node, bool has_decided);
void detector_note_restart(struct node *node); /* The log shows a new process of the node. */
void detector_note_elected(struct bus *bus, struct node *node); /* The log shows its election. */
/* Applies a gossip entry about `node`. `sender` is NULL if it is not a member. */
void detector_on_gossip(struct bus *bus, struct node *sender, struct node *node,
                        const struct wire_gossip *entry);
void detector_on_report(struct bus *bus, struct node *node, struct node *reporter, bool is_failure);
void detector_on_fail(struct bus *bus, const struct node *sender, struct node *node);
void detector_check_timeout(struct bus *bus, struct node *node); /* At each tick. */
void detector_suspect(struct bus *bus, struct node *node);       /* Without a timeout. */
/* Whether the next pong of this node would clear its FAIL state. */
bool detector_may_clear(const struct bus *bus, const struct node *node);

/* ---- reports.c ---- */

/* Whether this node's suspicions count towards a quorum. */
static inline bool node_may_report(const struct bus *bus, const struct node *node) {
    return node->log.vote_weight > 0 || node_is_voting(bus, node);
}

/* These two return true if the number of reports has changed. */
bool reports_add(struct bus *bus, struct node *node, struct node *reporter, bool is_failure);
bool reports_remove(struct node *node, const struct node *reporter);
void reports_prune(struct bus *bus, struct node *node); /* Drops those that no longer count. */
/* Whether the reporters and this node are a majority of those who would decide on a failover. */
enum quorum {
    QUORUM_NONE,
    /* Only of the primaries, and most of the log's voters are out of reach. They may disagree. */
    QUORUM_LOCAL,
    QUORUM_FULL,
};
enum quorum reports_find_quorum(const struct bus *bus, const struct node *node);
