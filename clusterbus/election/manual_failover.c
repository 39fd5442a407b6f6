/* Manual failover: an operator makes a replica the primary, and no write is lost (specification
 * 6.7). */
#include "clusterbus/election/election.h"

#define ASK_AGAIN_MS 1000u
#define CATCH_UP_POLL_MS 10u

static uint64_t mono_of(uint64_t moment_ms) {
    return moment_ms - BUS_TIME_BASE;
}

static void start_timeout(struct bus *bus) {
    bus->elections->manual.end_ms = bus->now_ms + bus->config.manual_failover_timeout_ms;
    bus->gossip->runs_manual_failover = true;
}

void manual_failover_reset(struct bus *bus) {
    if (bus->elections->manual.replica != NULL) effects_add(bus->out, BUS_EFFECT_UNPAUSE_WRITES);
    bus->elections->manual = (struct manual_failover){.offset = OFFSET_UNKNOWN};
    bus->gossip->runs_manual_failover = false;
    failover_cancel(bus);
}

/* The primary stops its clients' writes for us, so don't ask before we can receive all its data. A
 * lost request is sent again. */
static void ask_primary(struct bus *bus) {
    struct manual_failover *manual = &bus->elections->manual;
    struct node *primary = bus->myself->primary;
    if (my_primary_link(bus) != BUS_PRIMARY_LINKED || !node_is_connected(primary)) return;
    if (manual->asked_ms != 0 && bus->now_ms - manual->asked_ms < ASK_AGAIN_MS) return;
    manual->asked_ms = bus->now_ms;
    message_send_mfstart(bus, primary);
}

/* My replica may have won, and its client may know that, before I do. So an order to take the shard
 * back is kept for a moment. */
static enum bus_result keep_order(struct bus *bus, enum bus_command_type type) {
    if (bus->elections->manual.replica == NULL) return BUS_FAILOVER_PRIMARY;
    bus->elections->order = type;
    bus->elections->order_end_ms = bus->elections->manual.end_ms;
    return BUS_OK;
}

void manual_failover_obey(struct bus *bus) {
    if (bus->elections->order_end_ms == 0 ||
        (i_am_primary(bus) && bus->now_ms <= bus->elections->order_end_ms))
        return;
    bool is_in_time = bus->now_ms <= bus->elections->order_end_ms;
    bus->elections->order_end_ms = 0;
    if (is_in_time) manual_failover_start(bus, bus->elections->order);
}

enum bus_result manual_failover_start(struct bus *bus, enum bus_command_type type) {
    struct node *primary = bus->myself->primary;
    if (i_am_primary(bus)) return keep_order(bus, type);
    if (primary == NULL) return BUS_FAILOVER_NO_PRIMARY;
    if (type == BUS_COMMAND_FAILOVER &&
        (node_is(primary, BUS_NODE_FAILED) || !node_is_connected(primary)))
        return BUS_FAILOVER_PRIMARY_DOWN;
    if (type != BUS_COMMAND_FAILOVER && !failover_accepts_any_data(bus) && !failover_has_data(bus))
        return BUS_FAILOVER_NO_DATA;

    manual_failover_reset(bus);
    start_timeout(bus);
    if (type == BUS_COMMAND_FAILOVER_TAKEOVER && !log_is_held(bus)) {
        bus_log(bus, LOG_LEVEL_NOTICE, "Taking over the primary (user request).");
        /* The majority that is out of reach could elect a sibling. */
        if (primary->replica_count > 1 && !bus->gossip->health.is_ok && health_had_minority(bus))
            epoch_leap(bus);
        epoch_bump(bus);
        failover_replace_primary(bus);
    } else if (type != BUS_COMMAND_FAILOVER) {
        bus_log(bus, LOG_LEVEL_NOTICE, "Forced failover user request accepted.");
        bus->elections->manual.can_start = bus->elections->manual.is_forced = true;
        bus->elections->wants_failover = bus->wants_log_run = true;
    } else {
        bus_log(bus, LOG_LEVEL_NOTICE, "Manual failover user request accepted.");
        ask_primary(bus);
    }
    return BUS_OK;
}

/* My replica asks: clients' writes stop, so that it can reach my offset. */
void manual_failover_on_request(struct bus *bus, struct link *link, struct node *sender) {
    if (!i_am_primary(bus) || sender->primary != bus->myself) return;
    start_timeout(bus);
    bus->elections->manual.replica = sender;
    effects_add(bus->out, BUS_EFFECT_PAUSE_WRITES)->until_mono_ms =
        mono_of(bus->now_ms + bus->config.manual_failover_timeout_ms * 2);
    bus_log(bus, LOG_LEVEL_NOTICE, "Manual failover requested by replica " ID_FORMAT ".",
            sender->id.text);
    message_send_gossip(bus, link, WIRE_PING);
}

void manual_failover_run(struct bus *bus) {
    bus->elections->wants_manual_failover = false;
    struct manual_failover *manual = &bus->elections->manual;
    if (manual->end_ms == 0 || manual->can_start || i_am_primary(bus)) return;
    if (manual->offset == OFFSET_UNKNOWN) {
        ask_primary(bus);
        return;
    }
    if (bus->facts.repl_offset < manual->offset) {
        bus_tick_at(bus, bus->now_ms + CATCH_UP_POLL_MS); /* The primary's clients are waiting. */
        return;
    }
    /* A paused primary may still tell of moving slots. Without a link the offset may be of another history. */
    if (bus->facts.repl_offset > manual->offset && my_primary_link(bus) != BUS_PRIMARY_LINKED)
        return;
    manual->can_start = true;
    failover_cancel(bus);
    bus->elections->wants_failover = bus->wants_log_run = true;
    bus_log(bus, LOG_LEVEL_NOTICE,
            "All primary replication stream processed, manual failover can start.");
}

void manual_failover_expire(struct bus *bus) {
    if (bus->elections->manual.end_ms == 0 || bus->now_ms <= bus->elections->manual.end_ms) return;
    bus_log(bus, LOG_LEVEL_WARNING, "Manual failover timed out.");
    manual_failover_reset(bus);
}

bool bus_hand_over_target(const struct bus *bus, uint64_t offset, bool is_ordered,
                          struct node_id *out) {
    const struct node *best = NULL;
    for (uint32_t i = 0; i < bus->facts.replica_count; i++) {
        const struct node *node = node_find(bus, &bus->facts.replicas[i].node);
        if (node == NULL || bus->facts.replicas[i].ack_offset < offset ||
            node->log.reported.flags & WIRE_LOG_RESIGNS)
            continue;
        if (node_is(node, BUS_NODE_NOFAILOVER) && (!is_ordered || best != NULL)) continue;
        if (best == NULL || node_is(best, BUS_NODE_NOFAILOVER) ||
            failover_is_preferred(bus, node, best))
            best = node;
    }
    if (best != NULL) *out = best->id;
    return best != NULL && i_am_primary(bus);
}
