/* Notices early that a primary has fallen silent.
 *
 * Silence counts from the first ping without an answer, so each voter must send one soon after the
 * primary's end. A few voters simply ping each other often. With more of them that costs too much:
 * there the replicas ping their primary often, and *alert* the voters when an answer is late. An
 * alert is an ordinary PONG whose gossip shows the outstanding ping.
 */
#include "clusterbus/gossip/gossip.h"

#define FEW_VOTERS 5u
#define PINGS_PER_TIMEOUT 20u
#define VOTER_PING_MAX_MS 750u
#define REPLICA_PING_MAX_MS 500u
#define LATE_MS 150u
#define ALERTS_PER_TIMEOUT 4u /* On a slow network every answer is late. */

static bool is_on(const struct bus *bus) {
    return bus->config.fast_failover && bus->config.ping_interval_ms == 0;
}

static uint64_t interval_ms(const struct bus *bus, uint64_t max_ms) {
    uint64_t part_ms = bus->config.node_timeout_ms / PINGS_PER_TIMEOUT;
    return part_ms < max_ms ? part_ms : max_ms;
}

/* The ping of one of my replicas is late, and the voter has not been heard since: I may be cut off,
 * and must find that out no later than the others. Replicas of other kinds do not ping so often. */
static bool may_be_cut_off_from(const struct bus *bus, const struct node *voter) {
    FOR_EACH_REPLICA (replica, bus->myself) {
        uint64_t late_ms =
            replica->data_received_ms + interval_ms(bus, REPLICA_PING_MAX_MS) + LATE_MS;
        if (replica->own_flags != 0 && late_ms <= bus->now_ms && voter->data_received_ms < late_ms)
            return true;
    }
    return false;
}

bool watch_is_due(const struct bus *bus, const struct node *node) {
    uint64_t silence_ms = bus->now_ms - node->data_received_ms;
    bool has_few = bus->gossip->health.size <= FEW_VOTERS;
    if (!is_on(bus)) return false;
    if (node == bus->myself->primary)
        return !has_few && silence_ms >= interval_ms(bus, REPLICA_PING_MAX_MS);
    if (!node_is_voting(bus, bus->myself) || !node_is_voting(bus, node)) return false;
    if (!has_few && may_be_cut_off_from(bus, node)) return true;
    /* A refusal proves the death only of a node that was heard lately: failure_has_died. */
    uint64_t due_ms =
        has_few ? interval_ms(bus, VOTER_PING_MAX_MS) : bus->config.node_timeout_ms / 2;
    return silence_ms >= due_ms && node_working_replicas(node) > 0;
}

static bool must_alert(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    return bus->gossip->health.size > FEW_VOTERS &&
           primary->ping_sent_ms > bus->gossip->news.alerted_ms &&
           bus->now_ms - primary->ping_sent_ms >= LATE_MS &&
           bus->now_ms - bus->gossip->news.alerted_ms >=
               bus->config.node_timeout_ms / ALERTS_PER_TIMEOUT;
}

void watch_run(struct bus *bus) {
    if (!is_on(bus)) return;
    /* The voters hurry only for a primary whose replica has data: failure_has_candidate. */
    bool has_data = my_offset(bus) > 0;
    bool is_alert = must_alert(bus);
    if (is_alert) bus->gossip->news.alerted_ms = bus->now_ms;
    if (is_alert || (has_data && !bus->gossip->news.has_told_of_data)) message_pong_voters(bus);
    bus->gossip->news.has_told_of_data = has_data;
}

void watch_on_alert(struct bus *bus, const struct node *primary) {
    if (is_on(bus) && bus->gossip->health.size > FEW_VOTERS && node_is_voting(bus, bus->myself))
        message_ping_if_idle(bus, primary);
}
