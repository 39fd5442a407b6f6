/* A primary's in-sync set, and what its replies wait for (rules 1 and 3). */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

#define RELINK_MS 500u     /* For a replica to connect again, or to a new primary. */
#define CATCH_UP_MS 1500u  /* A replica that lags more would hold the clients up. */
#define UNASKED_MS 2000u   /* Replicas that are not asked acknowledge once a second. */
#define FIRST_SET_MS 2000u /* So long the first confirmed reply waits for replicas to join. */

struct mate *in_sync_find(const struct bus *bus, const struct node_id *id) {
    const struct in_sync *set = &bus->agreement->in_sync;
    for (uint32_t i = 0; i < set->mate_count; i++)
        if (node_id_equal(&set->mates[i].id, id)) return &set->mates[i];
    return NULL;
}

void in_sync_list_mates(struct bus *bus) {
    struct in_sync *set = &bus->agreement->in_sync;
    const struct topology *view = bus->agreement->log.view;
    const struct topology_shard *shard = my_shard(bus);
    struct mate *mates = NULL;
    uint32_t count = 0;
    for (const struct topology_member *member = view->members;
         member < view->members + view->member_count; member++) {
        if (&view->shards[member->shard] != shard || node_id_equal(&member->id, &bus->myself->id))
            continue;
        const struct mate *old = in_sync_find(bus, &member->id);
        struct node *node = node_find(bus, &member->id);
        /* It has restarted, so it is alive, and a candidate must wait for its position. In this
         * process's first view, only the lack of a primary shows that. */
        bool may_be_back = old != NULL ? old->incarnation != member->incarnation
                                       : node_id_is_zero(&shard->primary);
        if (may_be_back && node != NULL) {
            node->is_refused = false;
            node->log.restarted_ms = bus->now_ms;
        }
        if (set->term != shard->term) old = NULL;
        struct mate mate = {.id = member->id,
                            .incarnation = member->incarnation,
                            .standing = member->standing,
                            .linked_ms = bus->now_ms};
        if (old != NULL && old->incarnation == member->incarnation) mate = *old;
        if (mate.standing != member->standing) {
            mate.standing = member->standing;
            mate.is_joining = false;
            mate.goal_ms = 0;
        }
        mate.is_offered &= mate.offered_version == shard->version;
        mates = mem_realloc(mates, (count + 1) * sizeof(*mates));
        mates[count++] = mate;
    }
    mem_free(set->mates);
    set->mates = mates;
    set->mate_count = count;
    set->term = shard->term;
    set->is_unmarking &= set->unmarking_version == shard->version;
}

bool mate_is_awaited(const struct mate *mate) {
    return mate->standing != TOPOLOGY_OUTSIDE || mate->is_joining;
}

/* The node's latest link; NULL: it has none. */
static const struct bus_replica_link *find_link(const struct bus *bus, const struct node_id *id) {
    const struct bus_replica_link *found = NULL;
    for (uint32_t i = 0; i < bus->facts.replica_count; i++) {
        const struct bus_replica_link *link = &bus->facts.replicas[i];
        if (node_id_equal(&link->node, id) && (found == NULL || link->id > found->id)) found = link;
    }
    return found;
}

/* A replica whose file still names an older term would lose an election against a file with fewer
 * writes. It takes the new term when its primary sends something, so this asks for an acknowledgement. */
static bool has_told_term(struct bus *bus, const struct mate *mate) {
    const struct node *node = node_find(bus, &mate->id);
    if (!bus->facts.confirms_some) return true;
    if (node == NULL) return false;
    const struct wire_log_status *told = &node->log.told;
    if (told->incarnation == mate->incarnation && told->term >= bus->agreement->in_sync.term)
        return true;
    if (bus->now_ms == bus->agreement->ticked_ms) {
        effects_add(bus->out, BUS_EFFECT_ASK_ACKS);
        message_ping_if_idle(bus, node);
    }
    return false;
}

/* The log has a restarted member's position, so what it acknowledges since must not count. */
static void read_link(struct bus *bus, struct mate *mate) {
    const struct bus_replica_link *link = find_link(bus, &mate->id);
    mate->link = 0;
    if (link == NULL || link->incarnation != mate->incarnation ||
        mate->standing == TOPOLOGY_RESTARTED || !has_told_term(bus, mate))
        return;
    mate->link = link->id;
    mate->linked_ms = bus->now_ms;
    mate->acked_offset = link->ack_offset;
    mate->acked_ms = link->ack_mono_ms + BUS_TIME_BASE;
}

/* Only a confirming shard has heartbeats, and only there silence shows so early. */
static bool is_gone(const struct bus *bus, const struct mate *mate) {
    const struct node *node = node_find(bus, &mate->id);
    if (node_is_gone(node) || node_is_stopping(bus, node)) return true;
    uint64_t heard_ms = later_of(node->data_received_ms, bus->agreement->lease.began_ms);
    return my_shard(bus)->is_confirming && watched_ms(bus, heard_ms) > bus->config.node_timeout_ms;
}

/* A manual failover to such a replica needs it in the set. */
static bool never_stands(const struct bus *bus, const struct mate *mate) {
    const struct node *node = node_find(bus, &mate->id);
    return node != NULL && node_is(node, BUS_NODE_NOFAILOVER) &&
           node != bus->elections->manual.replica;
}

/* ---- Goals: how far a replica lags ---- */

static void ask_for_ack(struct bus *bus, struct mate *mate) {
    if (!bus->facts.confirms_some || mate->was_asked) return;
    mate->was_asked = true;
    effects_add(bus->out, BUS_EFFECT_ASK_ACKS);
}

static void set_goal(const struct bus *bus, struct mate *mate) {
    mate->goal_offset = bus->facts.full_offset;
    mate->goal_ms = bus->now_ms;
    mate->was_asked = false;
}

static bool has_goal(const struct mate *mate) {
    return mate->link != 0 && mate->goal_ms != 0 && mate->acked_offset >= mate->goal_offset;
}

static bool is_lagging(const struct bus *bus, const struct mate *mate) {
    uint64_t limit_ms = bus->config.node_timeout_ms + (bus->facts.confirms_some ? 0 : UNASKED_MS);
    return (mate->link == 0 && watched_ms(bus, mate->linked_ms) > RELINK_MS) ||
           (mate->goal_ms != 0 && watched_ms(bus, mate->goal_ms) > limit_ms);
}

static void watch_member(struct bus *bus, struct mate *mate) {
    if (mate->goal_ms == 0 || has_goal(mate))
        set_goal(bus, mate);
    else if (mate->link != 0 && bus->now_ms - mate->goal_ms > bus->config.node_timeout_ms / 2)
        ask_for_ack(bus, mate);
}

/* A replica is awaited once it keeps up. Its last goal is set in a later step, when the server no
 * longer confirms anything without it. */
static void watch_outsider(struct bus *bus, struct mate *mate) {
    if (mate->link == 0 || is_gone(bus, mate) || never_stands(bus, mate) ||
        (mate->is_joining && is_lagging(bus, mate))) {
        if (mate->is_offered) return;
        mate->is_joining = false;
        mate->goal_ms = 0;
        return;
    }
    if (mate->goal_ms == 0 || (!mate->is_joining && bus->now_ms - mate->goal_ms > CATCH_UP_MS)) {
        set_goal(bus, mate);
        if (mate->is_joining || !has_goal(mate)) ask_for_ack(bus, mate);
    }
    if (mate->is_joining || !has_goal(mate)) return;
    mate->is_joining = true;
    mate->goal_ms = 0;
    bus_tick_at(bus, bus->now_ms + 1);
}

/* ---- Proposals ---- */

static bool must_leave(const struct bus *bus, const struct mate *mate, uint32_t in_sync_count) {
    if (mate->standing == TOPOLOGY_OUTSIDE && !mate->is_offered) return false;
    if (mate->standing == TOPOLOGY_RESTARTED || is_gone(bus, mate) || never_stands(bus, mate))
        return true;
    if (!is_lagging(bus, mate)) return false;
    /* Nothing could be confirmed without it anyway, and it can still take over. */
    bool is_needed = mate->standing == TOPOLOGY_IN_SYNC && in_sync_count <= bus->facts.acks_wanted;
    return !is_needed ||
           (mate->link == 0 && node_find(bus, &mate->id)->log.told.flags & WIRE_LOG_NEEDS_SNAPSHOT);
}

/* An old acknowledgement may be from a link that the replica has left for a full synchronisation. */
static bool may_enter(const struct mate *mate) {
    return mate->is_joining && has_goal(mate) && mate->acked_ms >= mate->goal_ms;
}

static bool propose_change(struct bus *bus, uint32_t in_sync_count) {
    struct in_sync *set = &bus->agreement->in_sync;
    struct mate *entering = NULL;
    for (uint32_t at = 0; at < set->mate_count; at++) {
        struct mate *mate = &set->mates[at];
        if (must_leave(bus, mate, in_sync_count)) {
            struct topology_entry entry = entry_of(bus, TOPOLOGY_REMOVE_IN_SYNC);
            entry.other = mate->id;
            log_propose(bus, PROPOSER_IN_SYNC, &entry);
            return true;
        }
        if (entering == NULL && may_enter(mate)) entering = mate;
    }
    if (entering == NULL) return false;
    struct topology_entry entry = entry_of(bus, TOPOLOGY_ADD_IN_SYNC);
    entry.other = entering->id;
    entering->is_offered = true;
    entering->offered_version = my_shard(bus)->version;
    log_propose(bus, PROPOSER_IN_SYNC, &entry);
    return true;
}

/* The mark comes after the replicas that are about to join, or one death would stop the shard. It
 * goes when every replica has all that was confirmed. */
static void propose_mark(struct bus *bus, bool is_whole, bool is_growing) {
    struct in_sync *set = &bus->agreement->in_sync;
    const struct topology_shard *shard = my_shard(bus);
    struct topology_entry entry = entry_of(bus, TOPOLOGY_SET_CONFIRMING);
    entry.flag = bus->facts.confirms_some;
    if (entry.flag && (!shard->is_confirming || set->is_unmarking)) {
        if (set->wanted_ms == 0) set->wanted_ms = bus->now_ms;
        if (is_growing && bus->now_ms - set->wanted_ms < FIRST_SET_MS) return;
    } else {
        set->wanted_ms = 0;
        if (entry.flag || !shard->is_confirming || !is_whole) return;
        set->is_unmarking = true;
        set->unmarking_version = shard->version;
    }
    log_propose(bus, PROPOSER_IN_SYNC, &entry);
}

void in_sync_run(struct bus *bus) {
    struct in_sync *set = &bus->agreement->in_sync;
    uint32_t in_sync_count = 0;
    uint32_t never_count = 0; /* Replicas that stay outside for good. */
    uint32_t counting = 0;    /* For min-replicas-to-ack. */
    bool has_outsider = false;
    bool is_growing = false;
    for (uint32_t at = 0; at < set->mate_count; at++) {
        struct mate *mate = &set->mates[at];
        read_link(bus, mate);
        if (mate->standing == TOPOLOGY_OUTSIDE)
            watch_outsider(bus, mate);
        else
            watch_member(bus, mate);
        bool is_linked = find_link(bus, &mate->id) != NULL;
        if (mate->standing == TOPOLOGY_IN_SYNC) {
            in_sync_count++;
            counting++;
        } else if (never_stands(bus, mate)) {
            never_count++;
            counting += is_linked;
        } else if (is_linked) {
            has_outsider = true;
            is_growing |= !is_gone(bus, mate);
        }
    }
    /* The server would count an outsider's acknowledgement. */
    bool is_short = has_outsider && counting < bus->facts.acks_wanted;
    if (!propose_change(bus, in_sync_count))
        propose_mark(bus, in_sync_count + never_count == set->mate_count, is_growing);
    set->is_open = my_shard(bus)->is_confirming && !set->is_unmarking && !is_short;
}

bool in_sync_have(const struct bus *bus, uint64_t offset) {
    const struct in_sync *set = &bus->agreement->in_sync;
    for (uint32_t at = 0; at < set->mate_count; at++) {
        const struct mate *mate = &set->mates[at];
        bool counts = mate_is_awaited(mate) || (mate->link != 0 && !is_gone(bus, mate));
        if (counts && (mate->acked_ms == 0 || mate->acked_offset < offset)) return false;
    }
    return true;
}

/* ---- What replies wait for ---- */

bool bus_is_awaited(const struct bus *bus) {
    return bus->agreement->is_current && !node_is_gone(bus->myself->primary) &&
           my_shard(bus)->is_confirming &&
           member_of(bus, &bus->myself->id)->standing == TOPOLOGY_IN_SYNC;
}

static void await_link(struct in_sync *set, uint64_t link) {
    set->links[set->confirmation.link_count++] = link;
}

static void await_set(struct bus *bus) {
    struct in_sync *set = &bus->agreement->in_sync;
    struct bus_confirmation *out = &set->confirmation;
    for (uint32_t at = 0; at < set->mate_count; at++) {
        const struct mate *mate = &set->mates[at];
        struct node *node = node_find(bus, &mate->id);
        if (node != NULL) node->log.is_released = !mate_is_awaited(mate);
        bool is_about_to_join = mate->standing == TOPOLOGY_OUTSIDE && mate->goal_ms != 0;
        out->wants_acks |= is_about_to_join || mate->link == 0;
        if (!mate_is_awaited(mate)) continue;
        if (mate->link != 0)
            await_link(set, mate->link);
        else if (mate->acked_offset < out->limit_offset)
            out->limit_offset = mate->acked_offset;
        uint64_t end_ms = later_of(mate->grant_end_ms, BUS_TIME_BASE) - BUS_TIME_BASE;
        if (end_ms < out->lease_end_mono_ms) out->lease_end_mono_ms = end_ms;
    }
}

/* Waits for all live replicas: without a metadata log, an election could overlook a write. */
static void await_living(struct bus *bus) {
    for (uint32_t i = 0; i < bus->facts.replica_count; i++) {
        const struct node *node = node_find(bus, &bus->facts.replicas[i].node);
        if (node == NULL || !node_is_gone(node))
            await_link(&bus->agreement->in_sync, bus->facts.replicas[i].id);
    }
}

void in_sync_publish(struct bus *bus) {
    struct agreement *agreement = bus->agreement;
    struct in_sync *set = &agreement->in_sync;
    size_t cap = (size_t)set->mate_count + bus->facts.replica_count + 1;
    set->links = mem_realloc(set->links, cap * sizeof(*set->links));
    set->confirmation = (struct bus_confirmation){.links = set->links,
                                                  .limit_offset = UINT64_MAX,
                                                  .lease_end_mono_ms = UINT64_MAX,
                                                  .wants_acks = agreement->requests.wants_acks};
    for (uint32_t i = 0; i < bus->myself->replica_count; i++)
        bus->myself->replicas[i]->log.is_released = false;
    set->confirmation.is_confirming = agreement->is_current && my_shard(bus)->is_confirming;
    if (i_lead(bus)) await_set(bus);
    /* After its READY a node can't know whether the log is in force. */
    if (!i_am_bound(bus) ||
        (agreement->is_joining && agreement->led_term == 0 && !agreement->founding.is_ready))
        await_living(bus);
    else if (!i_lead(bus) || !set->is_open)
        set->confirmation.limit_offset = set->confirmation.lease_end_mono_ms = 0;
}
