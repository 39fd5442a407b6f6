/* A primary that starts with older data than its replicas have, or with none, lets a replica take
 * over before its own data counts as the shard's.
 *
 * It says of itself that it has failed, which all servers understand: a replica stands for election
 * at once, and the others vote. Until then it serves no client and synchronises no replica. When no
 * replica takes over, either nothing was lost or the newer data is gone, and it serves what it has.
 * If it has nothing, it waits until it knows that its replicas have nothing either.
 *
 * An append-only file counts as having everything, and so do restored files (adr/0130). With a
 * metadata log an election does all this: see agreement/candidacy.c.
 */
#include "clusterbus/election/election.h"

#define TELL_EVERY (SUCCESSOR_TELL_MS / BUS_TICK_MS) /* Number of ticks. */
#define ELECTION_MS 5000u
/* So many elections may fail while a majority answers. One more would fail, too. */
#define ELECTIONS_MAX 6u
/* A longer time between two ticks does not count: this process was suspended. */
#define STEP_MS 1000u
#define WARN_FIRST 50u /* Number of ticks. */
#define WARN_EVERY 600u
#define HEAR_MS 1500u /* How long nodes may take to say whose replicas they are. */

void successor_await(struct bus *bus, enum bus_loaded loaded) {
    if (!i_am_primary(bus)) return;
    /* An earlier start may have found no data and saved files without keys. */
    bool is_lost = loaded == BUS_LOADED_NOTHING || bus->gossip->data.origin == DATA_OF_OTHERS;
    bool has_place = node_slot_count(bus, bus->myself) > 0 && bus->table->count > 1;
    bool is_snapshot = loaded == BUS_LOADED_SNAPSHOT || loaded == BUS_LOADED_FINAL_SNAPSHOT;
    is_lost = is_lost && loaded != BUS_LOADED_RESTORED && has_place &&
              bus->host.key_count(bus->host.context) == 0;
    role_set_data_origin(bus, is_lost ? DATA_OF_OTHERS : DATA_OF_PRIMARY);
    bus->gossip->data.awaits_successor = is_lost || (has_place && is_snapshot);
    bus->elections->successor.may_be_old = loaded == BUS_LOADED_SNAPSHOT;
    bus->elections->successor.end_ms = 0;
    bus->elections->successor.election_count = 0;
    bus->elections->successor.run_ms = bus->now_ms;
    bus->elections->successor.loaded_offset = my_offset(bus);
}

static bool is_away(const struct node *node) {
    return node_is(node,
                   BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_NOADDR | BUS_NODE_HANDSHAKE);
}

/* A replica that is marked as failed or refuses connections counts too: it may be loading. */
bool successor_awaits_answer(const struct bus *bus) {
    if (!bus->gossip->data.awaits_successor || !bus->elections->successor.may_be_old ||
        bus->now_ms - bus->gossip->state.first_evaluation_ms > bus->config.node_timeout_ms)
        return false;
    for (uint32_t i = 0; i < bus->myself->replica_count; i++)
        if (bus->myself->replicas[i]->answered_ms == 0) return true;
    return false;
}

/* My replicas are known when every node has been heard. */
static bool has_heard_all(const struct bus *bus) {
    if (bus->now_ms - bus->gossip->state.first_evaluation_ms > HEAR_MS) return true;
    for (uint32_t i = 0; i < bus->table->count; i++) {
        const struct node *node = bus->table->nodes[i];
        if (node != bus->myself && !is_away(node) && node->answered_ms == 0) return false;
    }
    return true;
}

/* A replica that can take over and has more data than I have. */
static bool has_candidate(const struct bus *bus) {
    const struct node *me = bus->myself;
    for (uint32_t i = 0; i < me->replica_count; i++) {
        const struct node *replica = me->replicas[i];
        if (replica->answered_ms != 0 &&
            replica->repl_offset > bus->elections->successor.loaded_offset && !is_away(replica) &&
            !node_is(replica, BUS_NODE_NOFAILOVER))
            return true;
    }
    return false;
}

/* True when enough voters answer to elect a replica, whatever state they say they are in. */
static bool hears_majority(const struct bus *bus) {
    uint32_t voices = 1;
    for (uint32_t i = 0; i < bus->table->count; i++) {
        const struct node *node = bus->table->nodes[i];
        voices += node != bus->myself && node_is_voting(bus, node) && node_is_reachable(node) &&
                  bus->now_ms - node->data_received_ms <= bus->config.node_timeout_ms;
    }
    return voices >= bus_quorum(bus);
}

void successor_note_election(struct bus *bus) {
    if (!bus_awaits_successor(bus)) return;
    /* An election may fail, and is then repeated. */
    if (hears_majority(bus) && ++bus->elections->successor.election_count > ELECTIONS_MAX) return;
    bus->elections->successor.end_ms = bus->now_ms + bus->config.node_timeout_ms * 4 + ELECTION_MS;
}

/* A replica that can take over asks for votes soon, so after a while I stop waiting. Time in which
 * few nodes answered, or this process was suspended, does not count. */
static void ask_to_take_over(struct bus *bus) {
    if (bus->elections->successor.end_ms == 0) {
        bus_log(bus, LOG_LEVEL_WARNING,
                "A replica has newer data than this primary had at its start: waiting for it to "
                "take over.");
        bus->elections->successor.end_ms = bus->now_ms + ELECTION_MS;
    }
    if (!hears_majority(bus) && bus->elections->successor.end_ms < bus->now_ms + ELECTION_MS)
        bus->elections->successor.end_ms = bus->now_ms + ELECTION_MS;
    if (bus->tick_count % TELL_EVERY == 0) message_broadcast_fail(bus, bus->myself);
}

static void serve_all_the_same(struct bus *bus) {
    if (bus->gossip->data.origin == DATA_OF_OTHERS)
        bus_log(bus, LOG_LEVEL_WARNING,
                "There was nothing to load, and no replica has taken over: this node serves its "
                "slots, without keys.");
    bus->gossip->data.awaits_successor = false;
    role_set_data_origin(bus, DATA_OF_PRIMARY);
    bus->wants_state = true;
}

/* Nodes that have missed my election still follow the former primary, or think that they are it.
 * One that has kept some slots is a shard of its own, whatever its id says. */
static bool may_have_my_data(const struct bus *bus, const struct node *node) {
    bool is_mate = node_same_shard(node, bus->myself);
    bool follows_former = node->primary != NULL && is_mate && !node_is_voting(bus, node->primary);
    /* A primary that has restarted may tell no offset. It does when it has become my replica. */
    if (node->primary == bus->myself || follows_former)
        return node->answered_ms == 0 || node->repl_offset > 0 || node->claims_primary;
    bool has_own_shard_id = node->tells_shard || node->own_flags & WIRE_TELLS_CLUSTER;
    return is_mate && node->primary == NULL && has_own_shard_id && node_slot_count(bus, node) == 0;
}

/* After this node has lost its data, only a replica can have any. It is waited for without a limit,
 * also while nobody knows what it has, because an operator can't undo what follows otherwise. */
static bool must_wait_for_data(const struct bus *bus) {
    if (bus->gossip->data.origin != DATA_OF_OTHERS || bus->config.allow_data_loss) return false;
    for (uint32_t i = 1; i < bus->table->count; i++)
        if (may_have_my_data(bus, bus->table->nodes[i])) return true;
    return false;
}

void successor_warn_of_waiting(struct bus *bus, const char *problem) {
    struct successor_wait *wait = &bus->elections->successor;
    if (bus->tick_count % WARN_EVERY != WARN_FIRST || wait->warned_tick == bus->tick_count) return;
    wait->warned_tick = bus->tick_count;
    bus_log(bus, LOG_LEVEL_WARNING,
            "This primary %s and waits for a replica that may have them. If that one does not take "
            "over by itself: CLUSTER FAILOVER FORCE there. If there is none: CONFIG "
            "SET cluster-allow-data-loss yes.",
            problem);
}

static void leave_out_standstill(struct bus *bus) {
    uint64_t step_ms = bus->now_ms - bus->elections->successor.run_ms;
    bus->elections->successor.run_ms = bus->now_ms;
    if (bus->elections->successor.end_ms != 0 && step_ms > STEP_MS)
        bus->elections->successor.end_ms += step_ms - STEP_MS;
}

void successor_run(struct bus *bus) {
    if (!bus_awaits_successor(bus) || i_am_bound(bus)) return;
    leave_out_standstill(bus);
    /* A replica that was seen is waited for, even if it does not answer now: as soon as this node
     * serves, its data replaces the newer one. But only a replica that answers is asked. */
    if (has_candidate(bus)) ask_to_take_over(bus);
    bool is_expected = bus->elections->successor.end_ms != 0;
    bool is_over =
        is_expected ? bus->now_ms > bus->elections->successor.end_ms : has_heard_all(bus);
    is_over = is_over && !successor_awaits_answer(bus);
    if (is_over && must_wait_for_data(bus)) {
        successor_warn_of_waiting(bus, "has lost its data");
        is_over = false;
    }
    if (node_slot_count(bus, bus->myself) == 0 || is_over) serve_all_the_same(bus);
}
