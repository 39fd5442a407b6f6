/* Replaces an *impaired* primary: one that is alive, but answers late or reaches no majority
 * (specification 6.11). The failure detector may never declare such a node failed.
 *
 *           the primary                the witnesses               the primary does not 
 *           is often late              agree                       answer in time
 *     NONE --------------> INQUIRING ---------------> HANDING_OVER ------------------> FORCING
 *
 * HANDING_OVER and FORCING run the manual failover's protocol, without and with FORCE. A handover
 * loses no write. Every state returns to NONE when its reason or its manual failover has ended.
 */
#include "clusterbus/election/election.h"

#define LONE_WITNESS_TIMEOUTS 4u /* One witness can be prompt by chance while all nodes are slow. */
#define RECONNECT_TIMEOUTS 2u
#define RETRY_DOUBLINGS_MAX 5u
#define FORGET_ATTEMPTS_TIMEOUTS 100u

static uint64_t score_ms(const struct bus *bus, const struct node *node) {
    struct lateness lateness = node_lateness(bus, node);
    return lateness_score_ms(bus, &lateness);
}

/* Whether the primary has shown a defect for this long. */
static bool has_defect(const struct bus *bus, uint64_t span_ms) {
    const struct node *primary = bus->myself->primary;
    return node_seems_impaired(bus, primary, span_ms) ||
           node_lacks_majority_ms(bus, primary) > span_ms / 2;
}

/* A replica that stalls itself would be no better, and can't trust its own measurements. */
static bool may_inquire(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    return node_is_voting(bus, primary) && !bus->config.replica_no_failover &&
           bus->facts.stopping_mono_ms == 0 && !node_chooses_successor(bus, primary) &&
           primary->dialect == DIALECT_LISTS &&
           score_ms(bus, bus->myself) < bus->config.node_timeout_ms / 4;
}

/* Returns whether enough witnesses report this flag about the primary. A witness counts only if it answers
 * promptly: otherwise the fault may be this replica's, or affect all nodes. */
static bool ask_witnesses(struct bus *bus, enum wire_data_flag flag) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    struct witnesses asked = witnesses_choose(bus, bus->myself->primary);
    struct witnesses agreeing = {0};
    uint64_t prompt_ms = asked.count > 1 ? timeout_ms : timeout_ms * LONE_WITNESS_TIMEOUTS;
    for (uint32_t i = 0; i < asked.count; i++) {
        struct node *node = asked.nodes[i];
        if (score_ms(bus, node) < timeout_ms) node_watch(bus, node); /* Adds nothing to overload. */
        if (node->data.flags & flag && bus->now_ms - node_answered_ms(node) < RECENTLY_MS &&
            !node_was_late_within(bus, node, prompt_ms))
            agreeing.nodes[agreeing.count++] = node;
    }
    return witnesses_suffice(bus, &agreeing);
}

/* ---- What to do about an impaired primary ---- */

/* When a partition heals, the primary's packets arrive before its answers do. It may have served
 * all along, so it gets time to reconnect, unless this replica has all of its writes. */
static bool is_reconnecting(const struct bus *bus) {
    return !bus->log.has_all_writes && bus->now_ms - bus->elections->impairment.silent_ms <
                                           bus->config.node_timeout_ms * RECONNECT_TIMEOUTS;
}

/* Silence, which includes a single long pause, is left to the failure detector and the election. */
static bool is_alive_but_impaired(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    if (bus->now_ms - node_packet_ms(primary) > timeout_ms ||
        (node_state(primary) == NODE_FAILED &&
         bus->now_ms - node_failed_ms(primary) < timeout_ms / 2))
        return false;
    if (node_lacks_majority_ms(bus, primary) > 0) return true;
    return primary->data.flags & WIRE_DATA_HAS_SPARE_CAPACITY && node_is_late(bus, primary) &&
           (node_lateness(bus, primary).wait_count > 1 || node_sends_without_answering(primary));
}

/* Siblings see the same primary, so the better one gets time to act first. */
static bool has_rank_delay_passed(const struct bus *bus, bool is_forced) {
    uint64_t rank = 0;
    FOR_EACH_REPLICA (sibling, bus->myself->primary) {
        if (sibling == bus->myself || node_is(sibling, BUS_NODE_NOFAILOVER) ||
            node_is_down(bus, sibling))
            continue;
        rank += is_forced ? replica_is_outranked_by(bus, sibling)
                          : replica_is_preferred(bus, sibling, bus->myself);
    }
    return bus->now_ms - bus->elections->impairment.confirmed_ms >=
           rank * bus->config.node_timeout_ms;
}

/* Without the primary's help, the writes that this replica lacks are lost. That is accepted only if the
 * primary hardly answers the witnesses, and a ping or a handover has waited for the node timeout. */
static bool may_force(const struct bus *bus) {
    if (bus->log.has_all_writes) return true;
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    if (is_reconnecting(bus)) return false;
    return bus->elections->impairment.is_severe && !bus->facts.confirms_some &&
           !bus->log.is_confirming && replica_has_recent_data(bus) &&
           (node_lateness(bus, bus->myself->primary).longest_ms > timeout_ms ||
            bus->now_ms - bus->elections->impairment.failed_ms < timeout_ms * 2);
}

/* ---- Transitions ---- */

void impairment_become_none(struct bus *bus) {
    struct impairment *impairment = &bus->elections->impairment;
    impairment->state = IMPAIRMENT_NONE;
    impairment->confirmed_ms = 0;
    bus->election.doubts_primary = false;
}

static void become_inquiring(struct bus *bus) {
    bus->elections->impairment.state = IMPAIRMENT_INQUIRING;
    bus->election.doubts_primary = true;
}

/* The pause between attempts doubles, so that a fault which follows the role moves it ever less often. */
static void begin_attempt(struct bus *bus) {
    struct impairment *impairment = &bus->elections->impairment;
    const struct node *primary = bus->myself->primary;
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    if (bus->now_ms > impairment->retry_at_ms + timeout_ms * FORGET_ATTEMPTS_TIMEOUTS)
        impairment->attempt_count = 0;
    impairment->retry_at_ms = bus->now_ms + (timeout_ms << impairment->attempt_count);
    impairment->attempt_count += impairment->attempt_count < RETRY_DOUBLINGS_MAX;
    impairment->replaced = primary->id;
    bus_log(bus, LOG_LEVEL_WARNING,
            "Primary " ID_FORMAT " is impaired, and most voters agree: it %s. Taking over.",
            primary->id.text,
            node_lacks_majority_ms(bus, primary) > 0 ? "reaches no majority"
                                                     : "is slow or loses packets");
}

static void become_handing_over(struct bus *bus) {
    bus->elections->impairment.state = IMPAIRMENT_HANDING_OVER;
    bus->elections->impairment.unpaused_ms = bus->now_ms;
    manual_failover_start_automatic(bus, MANUAL_AWAITING_LINK);
}

static void become_forcing(struct bus *bus) {
    bus->elections->impairment.state = IMPAIRMENT_FORCING;
    bus_log(bus, LOG_LEVEL_NOTICE, "Not waiting for a handover: %s.",
            bus->log.has_all_writes ? "this replica has all confirmed writes"
                                    : "the primary does not answer in time");
    manual_failover_start_automatic(bus, MANUAL_FORCED);
}

static void run_inquiry(struct bus *bus) {
    struct impairment *impairment = &bus->elections->impairment;
    if (impairment->confirmed_ms == 0 || bus->elections->manual.state != MANUAL_NONE ||
        !is_alive_but_impaired(bus) || is_reconnecting(bus) || !replica_has_data(bus))
        return;
    bool is_forced = may_force(bus);
    bool is_due = bus->now_ms >= impairment->retry_at_ms;
    if (!is_due || !has_rank_delay_passed(bus, is_forced && !bus->log.has_all_writes) ||
        (!is_forced && my_primary_link(bus) != BUS_PRIMARY_LINKED))
        return;
    begin_attempt(bus);
    if (is_forced)
        become_forcing(bus);
    else
        become_handing_over(bus);
}

static void run_handover(struct bus *bus) {
    struct impairment *impairment = &bus->elections->impairment;
    if (manual_failover_is_electing(bus)) return;
    /* The paused primary has not delivered its last writes within the node timeout. */
    if (bus->elections->manual.state != MANUAL_CATCHING_UP)
        impairment->unpaused_ms = bus->now_ms;
    else if (bus->now_ms - impairment->unpaused_ms > bus->config.node_timeout_ms)
        impairment->failed_ms = bus->now_ms;
    if (impairment->confirmed_ms != 0 && may_force(bus) && replica_has_data(bus))
        become_forcing(bus);
}

void impairment_run(struct bus *bus) {
    struct impairment *impairment = &bus->elections->impairment;
    struct node *primary = bus->myself->primary;
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    bool is_attempting = impairment->state > IMPAIRMENT_INQUIRING;
    if (is_attempting && !bus->elections->manual.is_automatic) {
        impairment->failed_ms = bus->now_ms;
        impairment_become_none(bus);
    }
    if (bus->now_ms - node_packet_ms(primary) > timeout_ms) impairment->silent_ms = bus->now_ms;
    if (primary->has_data_status && !(primary->data.flags & WIRE_DATA_HAS_SPARE_CAPACITY) &&
        !node_is_late(bus, primary))
        node_forget_lateness(primary);
    if (may_inquire(bus) && has_defect(bus, 0)) node_watch(bus, primary);
    if (impairment->state <= IMPAIRMENT_INQUIRING) {
        if (!may_inquire(bus) || !has_defect(bus, timeout_ms / 8)) {
            impairment_become_none(bus);
            return;
        }
        become_inquiring(bus);
    }
    if (!ask_witnesses(bus, WIRE_DATA_PRIMARY_IS_IMPAIRED) || !has_defect(bus, timeout_ms))
        impairment->confirmed_ms = 0;
    else if (impairment->confirmed_ms == 0)
        impairment->confirmed_ms = bus->now_ms;
    impairment->is_severe =
        impairment->confirmed_ms != 0 && ask_witnesses(bus, WIRE_DATA_PRIMARY_HARDLY_ANSWERS);
    if (impairment->state == IMPAIRMENT_INQUIRING)
        run_inquiry(bus);
    else if (impairment->state == IMPAIRMENT_HANDING_OVER)
        run_handover(bus);
}
