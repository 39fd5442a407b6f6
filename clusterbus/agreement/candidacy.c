/* When a node proposes itself as its shard's primary (rules 2 and 4).
 *
 * The log refuses a candidate that may lack confirmed writes. The rest is for writes that were not
 * confirmed: a primary that may be alive is left alone, and the node with the most data goes first.
 */
#include "clusterbus/agreement/agreement_internal.h"

#define FAIL_DELAY_MS 500u /* For a primary that has failed, and that this node still hears. */
#define DIAL_MS 300u       /* For a new primary to connect. */
/* How long a candidate waits for the positions of the others. */
#define IN_SYNC_NEWS_MS 100u
#define REPLICA_NEWS_MS 500u
#define RESTARTED_NEWS_MS 1500u
#define WARN_FIRST_TICKS 50u
#define WARN_EVERY_MS 60000u
#define ASK_AGAIN_MS 20u
#define TURN_MIN_MS 5000u /* For each better node to win. */

static bool is_safe_successor(const struct bus *bus) {
    return my_shard(bus)->is_confirming &&
           member_of(bus, &bus->myself->id)->standing == TOPOLOGY_IN_SYNC;
}

static bool needs_primary(struct bus *bus) {
    const struct bus_config *config = &bus->config;
    if (node_id_is_zero(&my_shard(bus)->primary)) return true;
    const struct node *primary = node_find(bus, &my_shard(bus)->primary);
    if (primary == NULL || node_slot_count(bus, primary) == 0) return false;
    uint64_t silence_ms = watched_ms(bus, primary->data_received_ms);
    /* A wrong suspicion loses nothing here, so this node does not wait for the mark FAIL. */
    if (is_safe_successor(bus) && bus->facts.confirms_all) {
        bool has_died =
            node_refuses(primary) && (primary->data_received_ms > primary->log.elected_ms ||
                                      bus->now_ms - primary->log.elected_ms > DIAL_MS);
        has_died |= node_is_stopping(bus, primary);
        if (has_died && (config->fast_failover || config->fast_if_confirmed)) return true;
        if (silence_ms > config->node_timeout_ms &&
            bus->now_ms - bus->agreement->lease.began_ms > config->node_timeout_ms)
            return true;
    }
    return node_is(primary, BUS_NODE_FAILED) &&
           (node_refuses(primary) || silence_ms > config->node_timeout_ms / 2 ||
            watched_ms(bus, primary->failed_ms) > FAIL_DELAY_MS);
}

/* Its status is from after the shard's last change. A new process can't say whether it stands until
 * its RESTART has committed. */
static bool is_up_to_date(const struct bus *bus, const struct shard_peer *peer,
                          const struct node *node) {
    return node->log.reported.applied_index >= my_shard(bus)->version &&
           node->log.reported.incarnation == peer->incarnation;
}

/* Positive: the node has told a later position than this one's. */
static int compare_positions(const struct bus *bus, const struct node *node) {
    const struct wire_log_status *its = &node->log.reported;
    const struct wire_log_status *mine = &bus->log.status;
    return topology_position_compare((struct topology_position){its->term, its->offset},
                                     (struct topology_position){mine->term, mine->offset});
}

/* An older word does not count: the member may have been synchronised since. */
static bool is_none_ahead(const struct bus *bus) {
    FOR_EACH_SHARD_PEER (peer, bus) {
        const struct node *node = node_find(bus, &peer->id);
        if (node == NULL || !is_up_to_date(bus, peer, node) || compare_positions(bus, node) > 0)
            return false;
    }
    return true;
}

/* For is_none_ahead. Gossip's own pace would take half a node timeout. */
static void ask_outdated(struct bus *bus) {
    FOR_EACH_SHARD_PEER (peer, bus) {
        const struct node *node = node_find(bus, &peer->id);
        if (node != NULL && !is_up_to_date(bus, peer, node) &&
            bus->now_ms - node->log.reported_ms >= ASK_AGAIN_MS)
            message_ping_if_idle(bus, node);
    }
}

/* It has lost its data, or its file may be from before the first write. In a confirming shard the
 * log compares the files. */
static bool may_lack_all_keys(const struct bus *bus) {
    if (bus->host.key_count(bus->host.context) > 0) return false;
    return bus->log.status.offset == 0 ||
           (member_of(bus, &bus->myself->id)->standing != TOPOLOGY_IN_SYNC &&
            !my_shard(bus)->is_confirming);
}

/* The log may show a primary's restart before the primary itself has told of it. */
static bool may_have_restarted_as_primary(const struct bus *bus, const struct node *node) {
    return node != NULL && !node_is_absent(bus, node) &&
           (node->answered_ms == 0 || (node->has_data_status && node->claims_primary));
}

/* The restarted primary that decides whether this replica stands; NULL: none. */
static const struct node *find_chooser(const struct bus *bus) {
    const struct topology_shard *shard = my_shard(bus);
    const struct node *primary = bus->myself->primary;
    if (shard->is_confirming) return NULL;
    if (!node_id_is_zero(&shard->primary))
        return primary != NULL && successor_is_chosen_by(bus, primary) ? primary : NULL;
    if (may_have_restarted_as_primary(bus, primary)) return primary;
    if (primary != NULL && primary->config_epoch >= shard->config_epoch) return NULL;
    /* This replica has missed an election, and the log no longer names its winner. */
    FOR_EACH_SHARD_PEER (peer, bus) {
        const struct node *node = node_find(bus, &peer->id);
        if (may_have_restarted_as_primary(bus, node)) return node;
    }
    return NULL;
}

static bool accepts_any_data(const struct bus *bus) {
    return my_shard(bus)->is_confirming ? bus->config.allow_data_loss
                                        : failover_accepts_any_data(bus);
}

static bool has_fit_data(const struct bus *bus) {
    const struct topology_shard *shard = my_shard(bus);
    const struct node *primary = bus->myself->primary;
    if (i_am_primary(bus) && !shard->is_confirming) return successor_outcome(bus) == RESTART_SERVE;
    if (i_am_primary(bus))
        return bus->log.status.offset > 0 || accepts_any_data(bus) || is_none_ahead(bus);
    if (is_safe_successor(bus)) return !bus->facts.data_are_incomplete;
    const struct node *chooser = find_chooser(bus);
    if (chooser != NULL)
        return chooser->data.flags & WIRE_DATA_CHOOSES_YOU && failover_has_data(bus);
    if (node_id_is_zero(&shard->primary) && !accepts_any_data(bus) && may_lack_all_keys(bus))
        return !bus->facts.data_are_incomplete && is_none_ahead(bus);
    /* Age does not matter if there is no primary to wait for, or if it has kept this node in the set. */
    bool is_any_age_fit = (node_id_is_zero(&shard->primary) &&
                           (shard->is_confirming || !bus->gossip->data.is_leftover)) ||
                          member_of(bus, &bus->myself->id)->standing == TOPOLOGY_IN_SYNC;
    return (accepts_any_data(bus) || failover_has_data(bus)) &&
           (is_any_age_fit || (primary != NULL && failover_has_recent_data(bus)));
}

static bool has_living_successor(const struct bus *bus) {
    FOR_EACH_SHARD_PEER (peer, bus) {
        if (peer->standing == TOPOLOGY_IN_SYNC && !node_is_gone(node_find(bus, &peer->id)))
            return true;
    }
    return false;
}

/* An operator's word overrides the in-sync set only when none of its members is left. */
static struct topology_entry election_of(const struct bus *bus) {
    struct topology_entry entry = entry_of(bus, TOPOLOGY_ELECT);
    entry.flag = (bus->elections->manual.is_forced || bus->config.allow_data_loss) &&
                 !has_living_successor(bus);
    return entry;
}

static bool may_be_elected(const struct bus *bus) {
    struct topology_entry entry = election_of(bus);
    entry.seen_index = bus->agreement->log.applied_index;
    return topology_check(bus->agreement->log.view, &entry) == TOPOLOGY_VALID;
}

bool candidacy_may_stand(const struct bus *bus) {
    bool may_lead = i_am_primary(bus) || !bus->config.replica_no_failover;
    return may_lead && bus->facts.stopping_mono_ms == 0 && may_be_elected(bus) && has_fit_data(bus);
}

/* Of equal positions the former primary's goes first. */
static bool is_better(const struct bus *bus, const struct node *rival) {
    int order = compare_positions(bus, rival);
    if (order != 0) return order > 0;
    /* Each goes by the role that the other tells of itself, so that both come to the same result. */
    bool is_rival_primary = !node_id_is_zero(&rival->log.reported_shard);
    if (i_am_primary(bus) != is_rival_primary) return is_rival_primary;
    return failover_is_preferred(bus, rival, bus->myself);
}

static uint64_t news_ms(const struct bus *bus) {
    if (!i_am_primary(bus) && is_safe_successor(bus)) return IN_SYNC_NEWS_MS;
    /* In a confirming shard the whole set has restarted then, and positions decide. */
    if (!i_am_primary(bus))
        return my_shard(bus)->is_confirming ? RESTARTED_NEWS_MS : REPLICA_NEWS_MS;
    return bus->log.status.offset == OFFSET_COMPLETE ? 0 : RESTARTED_NEWS_MS;
}

/* Asks the other members for their positions. */
static bool is_my_turn(struct bus *bus) {
    uint64_t since_ms = bus->agreement->candidate_ms;
    uint64_t waited_ms = watched_ms(bus, later_of(since_ms, bus->agreement->blocked_ms));
    bool lacks_news = false;
    uint32_t rank = 0;
    FOR_EACH_SHARD_PEER (peer, bus) {
        const struct node *node = node_find(bus, &peer->id);
        if (node == NULL || node_id_equal(&peer->id, &my_shard(bus)->primary)) continue;
        bool has_told = node->log.reported_ms >= since_ms;
        bool is_informed = has_told && is_up_to_date(bus, peer, node);
        bool may_stand = is_informed
                             ? node->log.reported.flags & WIRE_LOG_IS_ELIGIBLE
                             : !node_is(node, BUS_NODE_NOFAILOVER) && !is_safe_successor(bus);
        bool is_rival = has_told && may_stand && is_better(bus, node);
        /* A former primary waits for a better replica that is gone again. */
        rank += is_rival && (i_am_primary(bus) || !node_is_absent(bus, node));
        /* The log may show the restart of a restored primary before that has told its position. */
        rank += !is_informed && node == bus->myself->primary &&
                peer->standing == TOPOLOGY_IN_SYNC && !node_refuses(node);
        /* A later primary has restarted too, and has yet to decide. */
        rank += i_am_primary(bus) && bus->myself->config_epoch < my_shard(bus)->config_epoch &&
                !my_shard(bus)->is_confirming && successor_is_chosen_by(bus, node);
        lacks_news |= !is_informed && !node_is_absent(bus, node);
        if (bus->now_ms - node->log.reported_ms >= (is_informed ? BUS_TICK_MS : ASK_AGAIN_MS))
            message_ping_if_idle(bus, node);
    }
    if ((lacks_news && waited_ms < news_ms(bus)) || successor_outcome(bus) == RESTART_WAIT) {
        bus_tick_at(bus, bus->now_ms + ASK_AGAIN_MS);
        return false;
    }
    return waited_ms >= rank * later_of(bus->config.node_timeout_ms, TURN_MIN_MS);
}

/* Asks the voters whether they hear the primary serve. This node's own finding may be from a partition
 * that has ended, or be about a single link. True when at least half of the votes have said no. */
static bool is_failure_confirmed(struct bus *bus) {
    const struct node *primary = node_find(bus, &my_shard(bus)->primary);
    if (primary == NULL) return true;
    uint64_t since_ms = later_of(later_of(bus->agreement->candidate_ms, bus->agreement->blocked_ms),
                                 bus->now_ms - bus->config.node_timeout_ms);
    uint32_t weight = failure_is_refuted(bus, primary) ? 0 : bus->myself->log.vote_weight;
    FOR_EACH_OTHER_NODE (voter, bus) {
        if (voter->log.vote_weight == 0) continue;
        bool has_answered = voter->answered_ms >= since_ms;
        if (has_answered && !(voter->log.reported.flags & WIRE_LOG_PRIMARY_SERVES))
            weight += voter->log.vote_weight;
        if (!has_answered || bus->now_ms - voter->answered_ms >= BUS_TICK_MS)
            message_ping_if_idle(bus, voter);
    }
    return weight * 2 >= bus->log.total_weight;
}

/* The end of a dead primary's connection comes after its last write. */
static bool is_catching_up(const struct bus *bus) {
    return my_primary_link(bus) == BUS_PRIMARY_LINKED && bus->myself->primary != NULL &&
           node_refuses(bus->myself->primary) && !is_safe_successor(bus) &&
           bus->now_ms - bus->agreement->candidate_ms < bus->config.node_timeout_ms;
}

/* Confirmed writes are given up only by an operator. */
static void tell_of_waiting(struct bus *bus) {
    if (bus->now_ms - bus->agreement->candidate_ms > RESTARTED_NEWS_MS) successor_tell_outage(bus);
    if (bus->tick_count < WARN_FIRST_TICKS ||
        bus->now_ms - bus->agreement->warned_ms < WARN_EVERY_MS)
        return;
    bus->agreement->warned_ms = bus->now_ms;
    bus_log(
        bus, LOG_LEVEL_WARNING,
        "This primary may lack confirmed writes and waits for a replica that has them. If that "
        "one does not take over by itself: CLUSTER FAILOVER FORCE there. If there is none: CONFIG "
        "SET cluster-allow-data-loss yes.");
}

static void explain_not_standing(struct bus *bus) {
    if (bus->now_ms - bus->agreement->candidate_ms < REPLICA_NEWS_MS ||
        bus->now_ms != bus->agreement->ticked_ms)
        return;
    if (i_am_primary(bus)) {
        if (my_shard(bus)->is_confirming) tell_of_waiting(bus);
    } else if (may_be_elected(bus)) {
        if (bus->myself->primary != NULL && find_chooser(bus) == NULL)
            failover_explain_not_standing(bus);
    } else {
        failover_explain_wait(
            bus, "Not taking over: another node may have acknowledged writes that this one lacks");
    }
}

/* A proposal can't be taken back, and may commit at any time. By then a full synchronisation may
 * have deleted the data, or a manual failover may have timed out and its primary taken writes again.
 * In a confirming shard this node has had to acknowledge those. */
bool candidacy_must_decline(const struct bus *bus) {
    const struct topology_member *me = member_of(bus, &bus->myself->id);
    if (me == NULL || i_am_primary(bus) || bus->agreement->is_joining) return false;
    const struct topology_shard *shard = my_shard(bus);
    if (!node_id_equal(&shard->primary, &me->id) ||
        !node_id_equal(&shard->id, &bus->myself->shard_id))
        return false;
    return (bus->facts.data_are_incomplete && !accepts_any_data(bus)) ||
           (bus->agreement->needs_pause && !bus->elections->manual.can_start &&
            !shard->is_confirming);
}

static void stand(struct bus *bus, bool needs_pause) {
    struct topology_entry entry = election_of(bus);
    bus->agreement->needs_pause = needs_pause;
    log_propose(bus, PROPOSER_ELECTION, &entry);
}

void candidacy_run(struct bus *bus) {
    struct agreement *agreement = bus->agreement;
    if (bus->facts.stopping_mono_ms != 0) return;
    if (bus->elections->manual.end_ms != 0 && bus->elections->manual.can_start) {
        stand(bus, !bus->elections->manual.is_forced);
        return;
    }
    if (!needs_primary(bus)) {
        agreement->candidate_ms = 0;
        return;
    }
    if (agreement->candidate_ms == 0) agreement->candidate_ms = bus->now_ms;
    bool may_stand = candidacy_may_stand(bus);
    if (!may_stand || !log_has_leader(bus)) agreement->blocked_ms = bus->now_ms;
    if (!may_stand) {
        ask_outdated(bus);
        explain_not_standing(bus);
        return;
    }
    /* Both ask other nodes, and neither is to wait for the other. */
    bool is_confirmed = is_failure_confirmed(bus);
    if (is_my_turn(bus) && is_confirmed && !is_catching_up(bus)) stand(bus, false);
}
