/* When a primary removes a replica from the in-sync set, and when it lets it return (specification
 * 9.5). No confirmed write depends on these rules. They decide how long clients wait for a replica, and
 * whether the shard keeps a successor.
 *
 * A replica leaves only if that lets writes resume, and only if the voters' answers show that the fault
 * is not the primary's. It returns after a *probation*: a time of good behaviour that doubles with each
 * removal.
 */
#include "clusterbus/agreement/agreement_internal.h"

#define RELINK_MS 500u   /* For a replica to connect again, or to a new primary. */
#define UNASKED_MS 2000u /* Replicas that are not asked acknowledge once a second. */
#define LATE_ACK_MIN_MS 250u
/* The replica has had time to take over by then, so the primary removes it without witnesses. */
#define WITNESS_TIMEOUTS 3u
#define PROMPT_MS 2000u /* A lossy path passes so many pings in a row too rarely to matter. */
#define FIRST_PROBATION_MS 2000u
#define PROBATION_DOUBLINGS_MAX 5u
#define FORGIVE_TIMEOUTS 64u /* After so long in the set, earlier removals no longer count. */

static const char *const reason_texts[] = {
    [REMOVAL_NONE] = "another node has changed the shard",
    [REMOVAL_RESTARTED] = "it has restarted",
    [REMOVAL_STOPPING] = "it is stopping",
    [REMOVAL_NEVER_CANDIDATE] = "it has cluster-replica-no-failover",
    [REMOVAL_NEEDS_SNAPSHOT] = "it needs a full synchronisation",
    [REMOVAL_IMPAIRED] = "it was impaired as the primary",
    [REMOVAL_FAILED] = "it has failed",
    [REMOVAL_UNREACHABLE] = "this primary can't reach it",
    [REMOVAL_UNLINKED] = "it has no replication link",
    [REMOVAL_LAGGING] = "it delays confirmations",
};

bool peer_is_unavailable(const struct bus *bus, const struct shard_peer *peer) {
    const struct node *node = node_find(bus, &peer->id);
    if (node_is_down(bus, node) || node_is_stopping(bus, node)) return true;
    uint64_t seen_ms = later_of(node_packet_ms(node), bus->agreement->lease.began_ms);
    return my_shard(bus)->is_confirming && watched_ms(bus, seen_ms) > bus->config.node_timeout_ms;
}

bool peer_is_never_candidate(const struct bus *bus, const struct shard_peer *peer) {
    const struct node *node = node_find(bus, &peer->id);
    return node != NULL && node_is(node, BUS_NODE_NOFAILOVER) &&
           node != bus->elections->manual.replica;
}

/* ---- Lateness ---- */

static bool is_unlinked(const struct bus *bus, const struct shard_peer *peer) {
    return peer->link == 0 && watched_ms(bus, peer->linked_ms) > RELINK_MS;
}

/* Writes wait for its acknowledgements, and reads for its grants on the bus. */
static bool is_often_late(const struct bus *bus, const struct shard_peer *peer, uint64_t score_ms) {
    const struct node *node = node_find(bus, &peer->id);
    const struct lateness *acks = &peer->conduct.acks;
    if (!my_shard(bus)->is_confirming || node == NULL) return false;
    return node_is_often_late(bus, node, score_ms) ||
           (bus->now_ms - acks->late_ms < RECENTLY_MS && lateness_score_ms(bus, acks) >= score_ms);
}

static bool has_missed_goal(const struct bus *bus, const struct shard_peer *peer) {
    uint64_t limit_ms = bus->config.node_timeout_ms + (bus->facts.confirms_some ? 0 : UNASKED_MS);
    return peer->goal_ms != 0 && watched_ms(bus, peer->goal_ms) > limit_ms;
}

bool peer_is_lagging(const struct bus *bus, const struct shard_peer *peer) {
    return is_unlinked(bus, peer) || has_missed_goal(bus, peer) ||
           is_often_late(bus, peer, bus->config.node_timeout_ms * 3 / 4);
}

bool peer_delays_confirmations(const struct bus *bus, const struct shard_peer *peer) {
    if (peer->conduct.is_on_probation)
        return peer->conduct.reason == REMOVAL_LAGGING || peer->conduct.removal_count > 1;
    return peer_is_awaited(peer) && is_often_late(bus, peer, bus->config.node_timeout_ms / 4);
}

/* A replica that keeps acknowledging is not late, however far behind a heavy load leaves it. */
static void measure_acks(struct bus *bus, struct shard_peer *peer, const struct node *node) {
    uint64_t since_ms = later_of(later_of(peer->goal_ms, peer->conduct.progress_ms),
                                 node_lateness(bus, bus->myself).late_ms);
    uint64_t limit_ms =
        later_of(LATE_ACK_MIN_MS, bus->config.node_timeout_ms / 16) + node->timing.base_ms;
    if (peer->link != 0 && peer->goal_ms != 0 && peer->was_asked &&
        peer->acked_offset < peer->goal_offset && bus->now_ms - since_ms > limit_ms)
        lateness_add(bus, &peer->conduct.acks, since_ms);
}

static bool are_most_others_late(const struct bus *bus, const struct node *node) {
    struct witnesses others = witnesses_choose(bus, node);
    uint32_t late_count = 0;
    for (uint32_t i = 0; i < others.count; i++)
        late_count += node_was_late_within(bus, others.nodes[i], PROMPT_MS);
    return late_count * 2 > others.count;
}

/* ---- Probation ---- */

static uint64_t probation_ms(const struct bus *bus, const struct conduct *conduct) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    if (conduct->removal_count > 1) return timeout_ms << (conduct->removal_count - 1);
    return timeout_ms < FIRST_PROBATION_MS ? timeout_ms : FIRST_PROBATION_MS;
}

void removal_begin_probation(const struct bus *bus, struct shard_peer *peer) {
    struct conduct *conduct = &peer->conduct;
    if (!my_shard(bus)->is_confirming) return;
    if (bus->now_ms - conduct->entered_ms > bus->config.node_timeout_ms * FORGIVE_TIMEOUTS &&
        conduct->entered_ms > conduct->faulty_ms)
        conduct->removal_count = 0;
    conduct->removal_count += conduct->removal_count <= PROBATION_DOUBLINGS_MAX;
    conduct->is_on_probation = true;
    conduct->faulty_ms = bus->now_ms;
}

static void watch_probation(struct bus *bus, struct shard_peer *peer, struct node *node) {
    struct conduct *conduct = &peer->conduct;
    uint64_t late_ms = later_of(conduct->acks.late_ms, node_lateness(bus, node).late_ms);
    if (peer->link != 0) node_watch(bus, node);
    /* On a slow network, lateness says nothing about this replica. */
    if (late_ms > conduct->judged_ms && !are_most_others_late(bus, node))
        conduct->faulty_ms = later_of(conduct->faulty_ms, late_ms);
    conduct->judged_ms = late_ms;
    if (peer->link == 0 || peer_is_unavailable(bus, peer)) conduct->faulty_ms = bus->now_ms;
    if (bus->now_ms - conduct->faulty_ms < probation_ms(bus, conduct) &&
        node != bus->elections->manual.replica && bus->facts.confirms_some)
        return;
    conduct->is_on_probation = false;
    conduct->acks = (struct lateness){0};
    node_forget_lateness(node);
    peer->goal_ms = 0;
}

/* ---- Whose fault it is ---- */

/* Returns whether most voters have answered promptly since that moment. */
static bool ask_witnesses(struct bus *bus, uint64_t since_ms) {
    struct witnesses asked = witnesses_choose(bus, NULL);
    struct witnesses prompt = {0};
    for (uint32_t i = 0; i < asked.count; i++) {
        struct node *node = asked.nodes[i];
        node_watch(bus, node);
        if (node_answered_ms(node) < since_ms)
            message_ping_if_idle(bus, node);
        else if (!node_was_late_within(bus, node, PROMPT_MS))
            prompt.nodes[prompt.count++] = node;
    }
    return witnesses_suffice(bus, &prompt);
}

/* Whether the replica still acknowledges in time, and most other voters are late as well. Otherwise a
 * slow network would leave every shard without a successor. */
static bool shares_lateness(const struct bus *bus, const struct shard_peer *peer) {
    if (peer->conduct.reason != REMOVAL_LAGGING || has_missed_goal(bus, peer)) return false;
    return are_most_others_late(bus, node_find(bus, &peer->id));
}

void removal_watch(struct bus *bus, struct shard_peer *peer) {
    struct node *node = node_find(bus, &peer->id);
    if (node == NULL) return;
    if (my_shard(bus)->is_confirming) measure_acks(bus, peer, node);
    if (is_often_late(bus, peer, 0)) node_watch(bus, node);
    if (peer->conduct.is_on_probation) watch_probation(bus, peer, node);
    /* The witnesses' scores must be ready when the removal is due. */
    if (peer->standing == TOPOLOGY_IN_SYNC && node_state(node) != NODE_FAILED &&
        bus->now_ms == bus->agreement->ticked_ms &&
        is_often_late(bus, peer, bus->config.node_timeout_ms / 8))
        ask_witnesses(bus, 0);
}

static enum removal_reason find_reason(const struct bus *bus, const struct shard_peer *peer) {
    const struct node *node = node_find(bus, &peer->id);
    if (peer->standing == TOPOLOGY_OUTSIDE && !peer->is_offered) return REMOVAL_NONE;
    if (peer->standing == TOPOLOGY_RESTARTED) return REMOVAL_RESTARTED;
    if (node == NULL) return REMOVAL_FAILED;
    if (node_is_stopping(bus, node)) return REMOVAL_STOPPING;
    if (peer_is_never_candidate(bus, peer)) return REMOVAL_NEVER_CANDIDATE;
    if (is_unlinked(bus, peer) && node->log.reported.flags & WIRE_LOG_NEEDS_SNAPSHOT)
        return REMOVAL_NEEDS_SNAPSHOT;
    if (node_state(node) == NODE_FAILED) return REMOVAL_FAILED;
    if (peer->conduct.removal_count == 0 && my_shard(bus)->is_confirming &&
        node_id_equal(&peer->id, &bus->elections->impairment.replaced) &&
        watched_ms(bus, bus->agreement->in_sync.began_ms) < bus->config.node_timeout_ms)
        return REMOVAL_IMPAIRED;
    if (peer_is_unavailable(bus, peer)) return REMOVAL_UNREACHABLE;
    if (is_unlinked(bus, peer)) return REMOVAL_UNLINKED;
    return peer_is_lagging(bus, peer) ? REMOVAL_LAGGING : REMOVAL_NONE;
}

bool removal_decide(struct bus *bus, struct shard_peer *peer, bool is_needed) {
    struct conduct *conduct = &peer->conduct;
    enum removal_reason reason = find_reason(bus, peer);
    /* Nothing could be confirmed without it anyway, and in the set it can still take over. Only a
     * process that has ended has lost that ability. */
    const struct node *node = node_find(bus, &peer->id);
    bool has_ended = (reason == REMOVAL_FAILED || reason == REMOVAL_UNREACHABLE) &&
                     (node == NULL || node_shows(bus, node, SIGN_REFUSAL));
    if (is_needed && reason >= REMOVAL_IMPAIRED && !has_ended) reason = REMOVAL_NONE;
    if (reason == REMOVAL_NONE) {
        conduct->reason_ms = 0;
        return false;
    }
    conduct->reason = reason;
    if (conduct->reason_ms == 0) conduct->reason_ms = bus->now_ms;
    bool has_waited =
        bus->now_ms - conduct->reason_ms > bus->config.node_timeout_ms * WITNESS_TIMEOUTS;
    if (reason < REMOVAL_UNREACHABLE || peer->standing != TOPOLOGY_IN_SYNC ||
        !my_shard(bus)->is_confirming || (has_waited && !shares_lateness(bus, peer)) ||
        ask_witnesses(bus, conduct->reason_ms))
        return true;
    bus->agreement->in_sync.awaits_witnesses = true;
    return false;
}

void removal_note_standing(struct bus *bus, struct shard_peer *peer) {
    struct conduct *conduct = &peer->conduct;
    if (peer->standing == TOPOLOGY_IN_SYNC) {
        conduct->entered_ms = bus->now_ms;
        bus_log(bus, LOG_LEVEL_NOTICE,
                "Replica " ID_FORMAT " has joined the in-sync set: it has caught up.",
                peer->id.text);
    }
    if (peer->standing != TOPOLOGY_OUTSIDE) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Replica " ID_FORMAT " has left the in-sync set: %s.",
            peer->id.text, reason_texts[conduct->reason]);
    /* Its first fault was as the primary. */
    conduct->removal_count += conduct->reason == REMOVAL_IMPAIRED;
    if (conduct->reason >= REMOVAL_IMPAIRED) removal_begin_probation(bus, peer);
}
