/* Elections: asking for votes, voting, winning (specification 6.1 to 6.6). */
#include <string.h>

#include "clusterbus/election/election.h"

#define ELECTION_DELAY_MS 500u
#define ELECTION_RANDOM_MS 500u
#define ELECTION_RANK_MS 1000u
#define ELECTION_SHARD_MS 500u
#define ELECTION_NEWS_MS 200u
#define ELECTION_SPREAD_MS 50u /* How long FAIL takes to reach all voters. */
#define RETRY_MS 250u

static bool is_manual(const struct bus *bus) {
    return bus->elections->manual.end_ms != 0 && bus->elections->manual.can_start;
}

/* A link alone proves nothing: one to a silent primary looks alive until it times out. */
static void note_catching_up(struct bus *bus) {
    struct own_data *data = &bus->gossip->data;
    const struct node *primary = bus->myself->primary;
    if (data->out_of_sync_ms == 0) return;
    if (primary->answered_ms <= data->out_of_sync_ms) {
        message_ping_if_idle(bus, primary);
    } else if (my_offset(bus) >= primary->repl_offset) {
        data->out_of_sync_ms = 0;
        bus_save(bus);
    }
}

void failover_note_link(struct bus *bus) {
    enum bus_primary_link link = my_primary_link(bus);
    if (link == BUS_PRIMARY_LINKED) note_catching_up(bus);
    if (node_answers(bus->myself->primary) && link == BUS_PRIMARY_LINKED)
        bus->elections->current.is_explained = false;
    if (link == BUS_PRIMARY_LINKED)
        bus->elections->copied_from = bus->myself->primary->id;
    else if (bus->gossip->data.origin != DATA_OF_OTHERS)
        bus->elections->copied_from = (struct node_id){0};
    bool is_new = link != BUS_PRIMARY_NEVER_LINKED &&
                  bus->elections->linked_follow_number != bus->gossip->data.follow_number;
    if (link != BUS_PRIMARY_LINKED && !is_new) return;
    memcpy(bus->slot_state->linked, slot_map_bitmap_view(bus->slots, bus->myself->primary->member),
           BUS_SLOT_BYTES);
    bus->elections->linked_follow_number = bus->gossip->data.follow_number;
}

/* The data came from this primary when it served at least one of its current slots. */
static bool was_linked_for(const struct bus *bus, const struct node *primary) {
    uint8_t served[BUS_SLOT_BYTES]; /* Without the slots that it has given up. */
    if (my_primary_link(bus) == BUS_PRIMARY_NEVER_LINKED) return false;
    if (bus->elections->linked_follow_number != bus->gossip->data.follow_number) return false;
    slot_map_copy_claimed(bus->slots, primary->member, served);
    for (uint32_t i = 0; i < SLOT_WORDS; i++)
        if (slot_bits_word(bus->slot_state->linked, i) & slot_bits_word(served, i)) return true;
    return false;
}

/* A replaced primary deletes the keys that it loses, on its replicas too. */
static bool has_writes_of_replaced(const struct bus *bus, const struct node *primary) {
    struct bus_history mine = bus->facts.history;
    return bus->gossip->data.origin == DATA_OF_SHARD && primary->has_data_status &&
           mine.offset > history_shared(mine, primary->data.history) + bus->facts.idle_bytes;
}

/* My primary's slots may have changed while I was away, or before my files were written. Data that
 * has keys, but none of its slots, belongs to another shard. Keys of a slot that it imports count
 * as its own, and those of a slot that it has given up do not. */
static bool holds_its_keys(const struct bus *bus, const struct node *primary) {
    uint8_t served[BUS_SLOT_BYTES];
    slot_map_copy_claimed(bus->slots, primary->member, served);
    if (node_slot_count(bus, primary) == 0 || was_linked_for(bus, primary)) return true;
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        bool is_its =
            slot_bits_has(served, slot) || slot_map_importing(bus->slots, slot) != MEMBER_NONE;
        if (is_its && bus->host.slot_key_count(bus->host.context, slot) > 0) return true;
    }
    return bus->host.key_count(bus->host.context) == 0 && !has_writes_of_replaced(bus, primary);
}

bool failover_has_data(const struct bus *bus) {
    if (bus->gossip->data.origin == DATA_OF_OTHERS || bus->facts.data_are_incomplete) return false;
    return bus->myself->primary == NULL || holds_its_keys(bus, bus->myself->primary);
}

/* Very old data would lose more than an outage does. Data of unknown age may be that old. */
static bool data_are_too_old(const struct bus *bus) {
    uint32_t factor = bus->config.replica_validity_factor;
    if (factor == 0) return false;
    const struct bus_facts *facts = &bus->facts;
    if (!facts->has_received_stream) return true;
    uint64_t since_ms = facts->stream_received_mono_ms;
    uint64_t age_ms = bus->now.mono_ms > since_ms ? bus->now.mono_ms - since_ms : 0;
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    if (age_ms > timeout_ms) age_ms -= timeout_ms;
    return age_ms > bus->config.repl_ping_period_ms + timeout_ms * factor;
}

static bool may_lack_confirmed_writes(const struct bus *bus) {
    const struct own_data *data = &bus->gossip->data;
    /* An earlier primary's data will do, unless its successor may have confirmed writes without a log. */
    bool is_behind =
        data->origin != DATA_OF_PRIMARY && bus->facts.confirms_some && !log_is_held(bus);
    return (is_behind || data->out_of_sync_ms != 0) && !bus->config.allow_data_loss;
}

bool failover_has_recent_data(const struct bus *bus) {
    return !data_are_too_old(bus) && !may_lack_confirmed_writes(bus);
}

static bool may_stand(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    if (!failover_accepts_any_data(bus) && !failover_has_data(bus)) return false;
    if (is_manual(bus)) return true;
    if (!node_is_voting(bus, primary) || bus->config.replica_no_failover) return false;
    if (successor_is_chosen_by(bus, primary)) return primary->data.flags & WIRE_DATA_CHOOSES_YOU;
    /* The FAIL of a restarted primary may arrive before its data status names a successor. */
    return failover_has_recent_data(bus) ||
           (!primary->has_data_status && failure_is_own_word(bus, primary) &&
            my_advertised_offset(bus) > primary->repl_offset);
}

static bool lacks_majority(const struct bus *bus) {
    if (log_is_held(bus)) return bus->log.status.flags & WIRE_LOG_NEEDS_RELAY;
    return bus->now_ms - bus->gossip->health.minority_ms <= UINT64_C(2) * BUS_TICK_MS;
}

/* Otherwise an operator sees a shard without a primary, and a replica that does nothing. */
void failover_explain_wait(struct bus *bus, const char *finding) {
    if (bus->elections->current.is_explained) return;
    bus->elections->current.is_explained = true;
    bool lacks_data = !failover_accepts_any_data(bus) && !failover_has_data(bus);
    bus_log(bus, LOG_LEVEL_WARNING,
            "%s. The shard waits for its primary. If that is gone for good, send this node "
            "%sCLUSTER FAILOVER %s, which gives up %s.",
            finding, lacks_data ? "CONFIG SET cluster-allow-data-loss yes and " : "",
            lacks_majority(bus) ? "TAKEOVER" : "FORCE",
            lacks_data ? "the shard's data" : "the writes that only the primary has");
}

#define NOT_STANDING "This replica does not stand for election: "

void failover_explain_not_standing(struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    if (!node_is_voting(bus, primary) || successor_is_chosen_by(bus, primary)) return;
    const char *finding = NOT_STANDING "its data may be too old (cluster-replica-validity-factor)";
    if (!failover_accepts_any_data(bus) && !failover_has_data(bus))
        finding = NOT_STANDING "it has none of its primary's data";
    else if (bus->config.replica_no_failover)
        finding = NOT_STANDING "cluster-replica-no-failover is set";
    else if (may_lack_confirmed_writes(bus))
        finding = NOT_STANDING "it may lack confirmed writes, since it was not in sync when the "
                               "metadata log ended, or has not yet followed this primary";
    failover_explain_wait(bus, finding);
}

/* Whether this replica of my primary may take over in my place. */
static bool is_rival(const struct bus *bus, const struct node *sibling) {
    return sibling != bus->myself && !node_is(sibling, BUS_NODE_NOFAILOVER | BUS_NODE_FAILED) &&
           !successor_is_chosen_by(bus, bus->myself->primary);
}

static uint64_t priority_of(const struct bus *bus, const struct node *node) {
    return node == bus->myself ? bus->config.replica_priority : node->data.priority;
}

static bool lacks_indexes(const struct bus *bus, const struct node *node) {
    return node == bus->myself ? bus->gossip->data.lacks_indexes
                               : (node->data.flags & WIRE_DATA_LACKS_INDEXES) != 0;
}

bool failover_is_preferred(const struct bus *bus, const struct node *a, const struct node *b) {
    if (lacks_indexes(bus, a) != lacks_indexes(bus, b)) return lacks_indexes(bus, b);
    int order = compare_numbers(priority_of(bus, a), priority_of(bus, b));
    return order != 0 ? order < 0 : node_id_compare(&a->id, &b->id) < 0;
}

static bool goes_first(const struct bus *bus, const struct node *rival) {
    struct bus_history mine = data_history(bus);
    struct bus_history its = rival->data.history;
    struct bus_history served = bus->myself->primary->data.history;
    int order = compare_numbers(rival->repl_offset, my_advertised_offset(bus));
    if (rival->has_data_status && its.id == mine.id && mine.id != 0)
        order = compare_numbers(its.offset, mine.offset);
    else if (rival->has_data_status && (mine.id != 0) != (its.id != 0))
        order = its.id != 0 ? 1 : -1;
    else if (rival->has_data_status && mine.id != 0 && served.id != 0)
        order = compare_numbers(history_shared(served, its), history_shared(served, mine));
    return order != 0 ? order > 0 : failover_is_preferred(bus, rival, bus->myself);
}

/* Rivals that can't hear each other each believe that they have more data. Half a turn keeps their
 * requests apart. */
static uint64_t rivals_turns_ms(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    uint64_t turns_ms = 0;
    FOR_EACH_REPLICA (other, primary) {
        if (!is_rival(bus, other)) continue;
        if (goes_first(bus, other))
            turns_ms += ELECTION_RANK_MS;
        else if (other->data_received_ms < bus->elections->current.since_ms &&
                 failover_is_preferred(bus, other, bus->myself))
            turns_ms += ELECTION_RANK_MS / 2;
    }
    return turns_ms;
}

/* Beside other servers, the replicas of shards that fail together take turns: those voters grant
 * only their latest epoch. */
static uint32_t my_shards_rank(const struct bus *bus) {
    if (census_view(bus)->uses_lists) return 0;
    const struct node *primary = bus->myself->primary;
    uint32_t rank = 0;
    FOR_EACH_NODE (node, bus) {
        if (node == primary || !node_is(node, BUS_NODE_FAILED) || !node_is_voting(bus, node))
            continue;
        if (!failure_has_candidate(node)) continue;
        rank += node_id_compare(&node->shard_id, &primary->shard_id) < 0;
    }
    return rank;
}

static uint64_t my_turn_ms(const struct bus *bus) {
    return rivals_turns_ms(bus) + (uint64_t)my_shards_rank(bus) * ELECTION_SHARD_MS;
}

static void schedule(struct bus *bus) {
    struct election *election = &bus->elections->current;
    *election = (struct election){.is_scheduled = true,
                                  .since_ms = bus->now_ms,
                                  .is_quick = failure_is_evident(bus, bus->myself->primary)};
    election->turn_ms = my_turn_ms(bus);
    election->news_ms = election->is_quick
                            ? ELECTION_NEWS_MS
                            : ELECTION_DELAY_MS + rng_below(bus->rng, ELECTION_RANDOM_MS);
    election->at_ms = bus->now_ms + election->news_ms + election->turn_ms;
    bus_log(bus, LOG_LEVEL_NOTICE, "Start of election delayed for %llu milliseconds (rank #%u)",
            (unsigned long long)(election->at_ms - bus->now_ms),
            (unsigned)(rivals_turns_ms(bus) / ELECTION_RANK_MS));
    message_broadcast_pong(bus, true);
    for (uint32_t i = 0; i < bus->myself->primary->replica_count; i++)
        message_ping_if_idle(bus, bus->myself->primary->replicas[i]);
}

/* Whether all siblings that may take over have told how much they have. */
static bool has_news(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    FOR_EACH_REPLICA (other, primary) {
        if (!is_rival(bus, other)) continue;
        if (other->data_received_ms < bus->elections->current.since_ms) return false;
    }
    return true;
}

/* Siblings' offsets and news of other shards come in while we wait. When the failure is evident,
 * there is nothing else to wait for. */
static void adjust_turn(struct bus *bus) {
    struct election *election = &bus->elections->current;
    uint64_t turn_ms = my_turn_ms(bus);
    election->at_ms += turn_ms - election->turn_ms;
    election->turn_ms = turn_ms;
    if (!election->is_quick && failure_is_evident(bus, bus->myself->primary)) {
        election->is_quick = true;
        message_broadcast_pong(bus, true); /* My offset may have grown since the last one. */
    }
    if (!election->is_quick || !has_news(bus)) return;
    uint64_t wait_ms = failure_may_be_told(bus, bus->myself->primary) ? 0 : ELECTION_SPREAD_MS;
    if (election->news_ms <= wait_ms) return;
    election->at_ms -= election->news_ms - wait_ms;
    election->news_ms = wait_ms;
}

static void send_requests(struct bus *bus) {
    /* A node that has not heard of the failure yet, or has forgotten it since, would refuse its
     * vote. If the primary is back, the voters decide. */
    if (failure_may_be_told(bus, bus->myself->primary))
        message_broadcast_fail(bus, bus->myself->primary);
    message_request_votes(bus, bus->elections->current.epoch,
                          bus->elections->current.is_concurrent);
}

static void ask_for_votes(struct bus *bus, uint64_t epoch) {
    struct election *election = &bus->elections->current;
    election->epoch = epoch;
    election->is_sent = true;
    election->is_concurrent = census_view(bus)->uses_lists && !bus->gossip->runs_manual_failover;
    election->reservation = (struct reservation){0};
    election->votes = 0;
    election->quorum = primary_quorum(bus);
    bus_log(bus, LOG_LEVEL_NOTICE, "Starting a failover election for epoch %llu.",
            (unsigned long long)epoch);
    bus_save_durably(bus);
    send_requests(bus);
}

/* An operator and the clients' writes are waiting: ask at once. Ask again soon with a new epoch,
 * since another node may have asked for votes in the same one. The interval doubles, so that votes
 * from far away can arrive. */
static void run_manual_election(struct bus *bus) {
    struct election *election = &bus->elections->current;
    if (!election->is_scheduled) {
        *election = (struct election){.is_scheduled = true, .retry_ms = RETRY_MS};
        message_broadcast_pong(bus, true);
    } else if (bus->now_ms < election->at_ms) {
        return;
    }
    ask_for_votes(bus, current_epoch_increment(bus));
    election->at_ms = bus->now_ms + election->retry_ms + rng_below(bus->rng, election->retry_ms);
    election->retry_ms *= 2;
}

static uint64_t election_timeout_ms(const struct bus *bus) {
    return bus->config.node_timeout_ms * 2 > 2000 ? bus->config.node_timeout_ms * 2 : 2000;
}

static bool is_over(const struct bus *bus) {
    return bus->now_ms > bus->elections->current.at_ms + election_timeout_ms(bus);
}

/* The primary has died, and I have not applied everything that it sent: the end of its connection
 * comes after the last write. */
static bool is_catching_up(const struct bus *bus) {
    return my_primary_link(bus) == BUS_PRIMARY_LINKED &&
           failure_has_died(bus, bus->myself->primary);
}

/* Votes that are not there by now were given to another shard's replica in the same epoch, or lost.
 * Voters with little news refuse a second vote for a long time, so they are only asked again soon
 * when all know of the failure. In a concurrent election the voters say if the epoch is spent, so
 * votes that are merely slow stay valid. */
static void plan_second_request(struct bus *bus) {
    struct election *election = &bus->elections->current;
    if (!election->is_quick && !election->is_concurrent) return;
    if (bus->now_ms < election->at_ms + election->retry_ms) return;
    if (election->is_concurrent && !reservation_is_spent(bus) &&
        bus->now_ms - election->at_ms < bus->config.node_timeout_ms) {
        election->retry_ms = (bus->now_ms - election->at_ms) * 2;
        send_requests(bus);
        return;
    }
    election->is_sent = false;
    election->at_ms = bus->now_ms;
}

static void run_election(struct bus *bus) {
    struct election *election = &bus->elections->current;
    if (!election->is_sent && is_catching_up(bus)) return;
    if (!election->is_scheduled || bus->now_ms > election->at_ms + election_timeout_ms(bus) * 2)
        schedule(bus);
    if (election->is_sent)
        plan_second_request(bus);
    else
        adjust_turn(bus);
    bus_tick_at(bus, election->at_ms);
    if (election->is_sent || bus->now_ms < election->at_ms || is_over(bus)) return;
    uint64_t epoch = reservation_take_epoch(bus);
    if (epoch == 0) return;
    election->at_ms = bus->now_ms;
    ask_for_votes(bus, epoch);
    election->retry_ms = election->retry_ms == 0 ? RETRY_MS : election->retry_ms * 2;
    election->retry_ms += rng_below(bus->rng, election->retry_ms);
}

/* An election about an earlier failure that nobody has won would keep this one from starting. */
void failover_note_failure(struct bus *bus) {
    if (!bus->gossip->primary_has_failed) return;
    bus->gossip->primary_has_failed = false;
    if (!is_manual(bus)) failover_cancel(bus);
    bus->elections->wants_failover = true;
}

void failover_note_end(struct bus *bus, const struct node *node) {
    if (node == bus->myself->primary && failure_has_died(bus, node))
        bus->elections->wants_failover = true;
}

static bool has_won(const struct bus *bus) {
    const struct election *election = &bus->elections->current;
    return election->is_sent && election->votes >= election->quorum &&
           election->votes >= primary_quorum(bus) && !is_over(bus);
}

void failover_run(struct bus *bus) {
    failover_note_failure(bus);
    bus->elections->wants_failover = false;
    const struct node *primary = bus->myself->primary;
    if (i_am_primary(bus) || primary == NULL) return;
    /* Without a majority the primary is never marked as failed, so no election explains the wait. */
    if (lacks_majority(bus) && node_is_voting(bus, primary) && !node_is_connected(primary) &&
        node_is(primary, BUS_NODE_SUSPECTED | BUS_NODE_FAILED))
        failover_explain_wait(bus, NOT_STANDING "no majority of the voters answers");
    if (log_is_held(bus)) return;
    if (!node_is(primary, BUS_NODE_FAILED) && !is_manual(bus)) return;
    if (!may_stand(bus)) {
        failover_explain_not_standing(bus);
        return;
    }

    const struct election *election = &bus->elections->current;
    if (has_won(bus)) {
        bus_log(bus, LOG_LEVEL_NOTICE, "Failover election won: I'm the new primary.");
        if (bus->myself->config_epoch < election->epoch)
            node_set_epoch(bus, bus->myself, election->epoch);
        failover_replace_primary(bus);
    } else if (is_manual(bus)) {
        run_manual_election(bus);
    } else {
        run_election(bus);
    }
}

void failover_replace_primary(struct bus *bus) {
    struct node *old_primary = bus->myself->primary;
    if (i_am_primary(bus) || old_primary == NULL) return;
    role_become_primary(bus);
    /* Also those that it had stopped claiming: a voter that knew a new owner would have said so. */
    slot_assign_all(bus, old_primary, bus->myself);
    strays_find(bus); /* The old primary had such keys, or never came to delete them. */
    health_update(bus);
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
    manual_failover_reset(bus);
}

/* Another node has won an epoch that is not below ours, so we will get no votes. */
void failover_observe_epoch(struct bus *bus, const struct node *sender, uint64_t config_epoch) {
    struct election *election = &bus->elections->current;
    if (i_am_primary(bus) || !election->is_sent || config_epoch < election->epoch) return;
    if (election->is_concurrent && config_epoch > election->epoch &&
        !node_is_in_my_shard(bus, sender))
        return;
    *election = (struct election){0};
    bus->elections->wants_failover = true;
}

void failover_on_vote(struct bus *bus, struct node *sender, const struct wire_message *message) {
    struct election *election = &bus->elections->current;
    if (!election->is_sent || !node_is_voting(bus, sender)) return;
    if (message->header.current_epoch < election->epoch) return;
    if (sender->vote_epoch == election->epoch) return; /* Each voter counts once. */
    sender->vote_epoch = election->epoch;
    election->votes++;
    bus->elections->wants_failover = true;
}

/* After a vote the shard's other replicas get none until the winner is known. The candidate itself
 * may ask again: when several shards fail together, another one may have won its first epoch. */
static bool has_voted_lately(const struct bus *bus, const struct node *primary) {
    return primary->voted_ms != 0 &&
           bus->now_ms - primary->voted_ms < bus->config.node_timeout_ms * 2;
}

static bool is_concurrent_request(const struct bus *bus, const struct node *sender,
                                  const struct wire_header *header) {
    return !(header->message_flags[0] & WIRE_FORCE_VOTE) && node_takes_lists(bus, sender);
}

static bool is_epoch_open(const struct bus *bus, const struct node *sender,
                          const struct wire_header *header) {
    uint64_t epoch = header->current_epoch;
    if (epoch == bus->gossip->current_epoch) return epoch > bus->elections->last_vote_epoch;
    return is_concurrent_request(bus, sender, header) && epoch > header->config_epoch &&
           vote_record_allows(bus, epoch, header->slots);
}

/* Why a candidate gets no vote; NULL: it gets one. `*out_owner` is the node whose claim the
 * candidate does not know. */
static const char *refusal(const struct bus *bus, const struct node *sender,
                           const struct wire_header *header, const struct node **out_owner) {
    if (!node_is_voting(bus, bus->myself)) return "I have no vote";
    if (!is_epoch_open(bus, sender, header))
        return header->current_epoch < bus->gossip->current_epoch ? "its epoch is over"
                                                                  : "I have voted in this epoch";
    const struct node *primary = sender->primary;
    if (node_is(sender, BUS_NODE_PRIMARY)) return "it is a primary";
    if (primary == NULL) return "I don't know its primary";
    bool is_failed =
        node_is(primary, BUS_NODE_FAILED) || (primary == bus->myself && bus_awaits_successor(bus));
    /* By an operator. */
    bool is_forced = header->message_flags[0] & WIRE_FORCE_VOTE;
    if (!is_forced && (!is_failed || failure_is_refuted(bus, primary))) return "its primary is up";
    if (has_voted_lately(bus, primary) && !node_id_equal(&primary->voted_for, &sender->id))
        return "I have voted about its primary lately";

    const uint8_t *owned = slot_map_bitmap_view(bus->slots, primary->member);
    for (uint32_t i = 0; i < SLOT_WORDS; i++) {
        uint64_t word = slot_bits_word(header->slots, i);
        /* All slots of the candidate's primary have the same epoch. */
        if (primary->config_epoch <= header->config_epoch) word &= ~slot_bits_word(owned, i);
        for (; word != 0; word &= word - 1) {
            uint16_t slot = (uint16_t)(i * 64 + (uint32_t)__builtin_ctzll(word));
            if (slot_map_is_unclaimed(bus->slots, slot)) continue;
            const struct node *owner = slot_owner(bus, slot);
            if (owner->config_epoch <= header->config_epoch) continue;
            *out_owner = owner;
            return "it does not know who has a slot that it claims, or under which epoch";
        }
    }
    return NULL;
}

/* A sibling has asked first: two who ask at the same time share the votes, and none wins. */
static void let_sibling_go_first(struct bus *bus, const struct node *sender) {
    struct election *election = &bus->elections->current;
    bool competes = election->is_scheduled && !election->is_sent && !i_am_primary(bus) &&
                    sender->primary == bus->myself->primary;
    if (competes && election->at_ms < bus->now_ms + ELECTION_RANK_MS)
        election->at_ms = bus->now_ms + ELECTION_RANK_MS;
}

void failover_on_vote_request(struct bus *bus, struct node *sender,
                              const struct wire_message *message) {
    const struct node *owner = NULL;
    uint64_t epoch = message->header.current_epoch;
    let_sibling_go_first(bus, sender);
    const char *why = refusal(bus, sender, &message->header, &owner);
    if (owner != NULL && node_is_connected(sender))
        message_send_update(bus, sender->out_link, owner);
    if (why != NULL) {
        bus_log(bus, LOG_LEVEL_NOTICE, "Failover auth denied to " ID_FORMAT " for epoch %llu: %s",
                sender->id.text, (unsigned long long)epoch, why);
        if (node_is_voting(bus, bus->myself) &&
            is_concurrent_request(bus, sender, &message->header) &&
            !is_epoch_open(bus, sender, &message->header))
            reservation_tell_spent(bus, sender, epoch);
        return;
    }
    vote_record_add(bus, epoch, message->header.slots);
    /* A repeated vote does not extend the pause, or split votes would stay split. */
    if (!has_voted_lately(bus, sender->primary)) sender->primary->voted_ms = bus->now_ms;
    sender->primary->voted_for = sender->id;
    /* PERSIST comes first: the vote is on disk before another node hears of it. */
    bus_save_durably(bus);
    message_send_vote(bus, sender, epoch);
    bus_log(bus, LOG_LEVEL_NOTICE, "Failover auth granted to " ID_FORMAT " for epoch %llu",
            sender->id.text, (unsigned long long)epoch);
}
