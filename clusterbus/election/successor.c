/* Gathers the facts for restart_decide, and acts on its outcome.
 *
 * A primary that does not serve says that it has failed, which all servers understand. With a metadata
 * log it serves only after an election of its own: see agreement/candidacy.c.
 */
#include "clusterbus/election/election.h"

#define STEP_MAX_MS 500u /* A longer time between two ticks means that the process was suspended. */
#define HEAR_MS 1500u    /* How long any node may take to say whose replica it is. */

void successor_await(struct bus *bus, enum bus_loaded loaded, bool has_stopped_cleanly) {
    struct own_data *data = &bus->gossip->data;
    if (!i_am_primary(bus)) return;
    bool has_place = node_slot_count(bus, bus->myself) > 0 && bus->table->count > 1;
    /* An earlier start may have found no data and saved files without keys. */
    bool is_lost = (loaded == BUS_LOADED_NOTHING || data->origin == DATA_OF_OTHERS) && has_place &&
                   loaded != BUS_LOADED_RESTORED && bus->host.key_count(bus->host.context) == 0;
    role_set_data_origin(bus, is_lost ? DATA_OF_OTHERS : DATA_OF_PRIMARY);
    /* The nodes.conf of another server or an earlier release names no history. */
    if (data->served.id == 0 && !is_lost) data->served.id = bus->facts.history.parent_id;
    if (has_stopped_cleanly || loaded == BUS_LOADED_RESTORED) {
        data->served = bus->facts.history; /* Also if this process ends before it serves. */
        bus_save_durably(bus);
    }
    bool is_log = loaded == BUS_LOADED_LOG && data->log_offset != 0;
    uint64_t offset = is_log ? data->log_offset : history_shared(data->served, bus->facts.history);
    struct restart_facts facts = {
        .may_lack_writes =
            !has_stopped_cleanly && (is_lost || is_log || loaded == BUS_LOADED_SNAPSHOT),
        .loaded_offset = is_lost ? 0 : offset,
    };
    data->awaits_successor = has_place && (facts.may_lack_writes || log_is_held(bus));
    data->chosen = (struct node_id){0};
    bus->elections->successor =
        (struct successor_wait){.facts = facts, .outcome = RESTART_WAIT, .run_ms = bus->now_ms};
    if (!data->awaits_successor) role_set_data_origin(bus, DATA_OF_PRIMARY);
}

static uint64_t shown_offset(const struct bus *bus, const struct node *replica) {
    const struct own_data *data = &bus->gossip->data;
    /* Other servers name no history, and stand only if they have followed this node. */
    if (!replica->has_data_status) return replica->repl_offset;
    /* The replica has seen a later nodes.conf of this node, so the folder was restored. */
    if (replica->data.history.id == data->served.id &&
        replica->data.stored_offset > data->served.offset)
        return 0;
    bool is_comparable = bus->elections->successor.facts.loaded_offset > 0;
    if (!is_comparable && replica->data.flags & WIRE_DATA_IS_EMPTY) return 0;
    if (data->served.id == 0 && data->origin == DATA_OF_OTHERS) return replica->data.history.offset;
    /* Keys from before a primary's first replica are at the offset 0. */
    struct bus_history history = replica->data.history;
    if (history.id != 0 && history.id == data->served.id && history.offset == 0) return 1;
    return history_shared(data->served, history);
}

/* The node's mark is from nodes.conf. Of a failure since the crash, other nodes tell by gossip. */
static bool is_given_up(const struct node *node) {
    for (uint32_t i = 0; i < node->report_count; i++)
        if (node->reports[i].is_failure) return true;
    return node_is(node, BUS_NODE_FAILED);
}

/* Whether a replica that has failed may have confirmed writes that this node's files lack. */
static bool may_need_failed_replica(const struct bus *bus, const struct restart_facts *facts) {
    const struct own_data *data = &bus->gossip->data;
    if (data->out_of_sync_ms != 0) return true;
    if (data->given_up_offset != 0) return facts->loaded_offset < data->given_up_offset;
    return (bus->facts.confirms_some || bus->log.is_confirming) && !data->is_from_log;
}

/* Returns the replica with most of the served history. One that has shown it counts even if it is
 * silent now, but comes after those that answer. */
static const struct node *survey_replicas(struct bus *bus, struct restart_facts *facts) {
    const struct node *best = NULL;
    facts->is_replica_silent = false;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node_slot_count(bus, node) > 0 || node_is(node, BUS_NODE_NOFAILOVER)) continue;
        bool follows_other = node->primary != NULL && node->primary != bus->myself &&
                             node_is_voting(bus, node->primary);
        bool is_awaited =
            node->answered_ms != 0 || !is_given_up(node) || may_need_failed_replica(bus, facts);
        if (!node_is_in_my_shard(bus, node) || follows_other || !is_awaited) {
            facts->is_replica_silent |= node->answered_ms == 0 && facts->waited_ms < HEAR_MS;
        } else if (node->answered_ms == 0 || node->claims_primary) {
            facts->is_replica_silent |= !bus->config.allow_data_loss;
        } else if (shown_offset(bus, node) > facts->loaded_offset) {
            int order = best == NULL ? 1 : node_answers(node) - node_answers(best);
            if (order == 0)
                order = compare_numbers(shown_offset(bus, node), shown_offset(bus, best));
            if (order > 0 || (order == 0 && failover_is_preferred(bus, node, best))) best = node;
        }
    }
    facts->replica_offset = best != NULL ? shown_offset(bus, best) : 0;
    facts->may_lack_confirmed_writes = best != NULL
                                           ? (best->data.flags & WIRE_DATA_IS_OUT_OF_SYNC) != 0
                                           : bus->gossip->data.out_of_sync_ms != 0;
    return best;
}

void successor_end_wait(struct bus *bus) {
    struct own_data *data = &bus->gossip->data;
    if (!data->awaits_successor) return;
    if (data->origin == DATA_OF_OTHERS)
        bus_log(bus, LOG_LEVEL_WARNING,
                "There was nothing to load, and no replica has taken over: this node serves its "
                "slots, without keys.");
    data->awaits_successor = false;
    data->out_of_sync_ms = 0;
    role_set_data_origin(bus, DATA_OF_PRIMARY);
    message_broadcast_pong(bus, false);
    bus->wants_health_check = true;
}

void successor_tell_outage(struct bus *bus) {
    struct successor_wait *wait = &bus->elections->successor;
    if (bus->now_ms - wait->reported_ms < SUCCESSOR_TELL_MS) return;
    wait->reported_ms = bus->now_ms;
    message_broadcast_pong(bus, false);
    message_broadcast_fail(bus, bus->myself);
}

void successor_run(struct bus *bus) {
    struct successor_wait *wait = &bus->elections->successor;
    struct restart_facts *facts = &wait->facts;
    if (!bus->gossip->data.awaits_successor) return;
    uint64_t step_ms = bus->now_ms - wait->run_ms;
    if (step_ms > STEP_MAX_MS) step_ms = STEP_MAX_MS;
    wait->run_ms = bus->now_ms;
    facts->node_timeout_ms = bus->config.node_timeout_ms;
    facts->waited_ms += step_ms;
    if (wait->outcome == RESTART_YIELD && !health_had_minority(bus)) facts->yielded_ms += step_ms;

    const struct node *best = survey_replicas(bus, facts);
    enum restart_outcome outcome = restart_decide(facts);
    if (outcome == RESTART_YIELD && wait->outcome != RESTART_YIELD)
        bus_log(bus, LOG_LEVEL_WARNING,
                "A replica has newer data than this primary had at its start: waiting for it to "
                "take over.");
    wait->outcome = outcome;
    bus->gossip->data.chosen = outcome == RESTART_YIELD && best ? best->id : (struct node_id){0};

    bool may_serve = outcome == RESTART_SERVE || node_slot_count(bus, bus->myself) == 0;
    /* One that may serve waits only for the log, which has a node timeout to elect its leader. */
    uint64_t grace_ms = HEAR_MS + (may_serve ? facts->node_timeout_ms : 0);
    if (log_is_held(bus) ? bus->log.may_lead : may_serve)
        successor_end_wait(bus);
    else if (outcome == RESTART_YIELD || facts->waited_ms > grace_ms)
        successor_tell_outage(bus);
}
