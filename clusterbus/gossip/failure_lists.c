/* Spreads suspicions and failures, many in one packet (specification 4.7).
 *
 * If every voter reported to every other, a failure would cost the square of their number. So
 * suspicions go to a few *collectors*, which reach the quorum and send the failures to all nodes.
 */
#include "clusterbus/gossip/gossip.h"

#define PAUSE_MS_PER_VOTER 5u  /* Between two rounds of suspicions without collectors. */
#define NODES_PER_PAUSE_MS 20u /* Between two lists of failures. */

void node_list_add(struct buffer *list, const struct node *node) {
    uint8_t hash[8];
    wire_put_u64(hash, node_id_hash(&node->id));
    buffer_append(list, hash, sizeof(hash));
}

/* Takes the next known node, other than myself, off a list. NULL: there is none. */
static struct node *node_list_next(const struct bus *bus, struct bytes *list) {
    while (list->len >= 8) {
        struct node *node = node_find_by_hash(bus, wire_get_u64(list->data));
        *list = bytes_from(*list, 8);
        if (node != NULL && node != bus->myself) return node;
    }
    return NULL;
}

void failure_lists_apply(struct bus *bus, struct node *sender, struct bytes extensions) {
    struct wire_extension list;
    while (wire_extension_next(&extensions, &list)) {
        if (list.type != WIRE_EXTENSION_SUSPECTS && list.type != WIRE_EXTENSION_FAILED) continue;
        for (struct node *node; (node = node_list_next(bus, &list.data)) != NULL;) {
            if (list.type == WIRE_EXTENSION_FAILED)
                detector_on_fail(bus, sender, node);
            else if (node_state(node) != NODE_FAILED) /* Or the reports would grow quadratically. */
                detector_on_report(bus, node, sender, false);
        }
    }
}

/* The order is by epoch, so that the winners of elections don't displace a collector at work. */
static bool collects_before(const struct node *a, const struct node *b) {
    if (a->config_epoch != b->config_epoch) return a->config_epoch < b->config_epoch;
    return node_id_compare(&a->id, &b->id) < 0;
}

uint32_t find_collectors(const struct bus *bus, struct node *out[COLLECTORS_MAX]) {
    uint32_t count = 0;
    FOR_EACH_NODE (node, bus) {
        if (!node_may_report(bus, node) || node_contact(bus, node) != CONTACT_RESPONSIVE) continue;
        if (count < COLLECTORS_MAX)
            count++;
        else if (!collects_before(node, out[count - 1]))
            continue;
        uint32_t at = count - 1;
        for (; at > 0 && collects_before(node, out[at - 1]); at--)
            out[at] = out[at - 1];
        out[at] = node;
    }
    return count;
}

bool node_has_candidate(const struct node *node) {
    FOR_EACH_REPLICA (replica, node)
        if (node_state(replica) == NODE_ALIVE && !node_is(replica, BUS_NODE_NOFAILOVER) &&
            replica->repl_offset > 0)
            return true;
    return false;
}

void failure_lists_add_suspect(struct bus *bus, const struct node *node) {
    if (!node_is_voting(bus, node)) return;
    /* In a large cluster gossip replaces most pings, so a replica's last offset may be very old. */
    bool may_have_candidate = node_takes_lists(bus, node) && node_working_replicas(node) > 0 &&
                              bus->gossip->health.size > COLLECTORS_MAX;
    bus->gossip->lists.has_unsent_suspects |= node_has_candidate(node) || may_have_candidate;
}

void failure_lists_add_failure(struct bus *bus, struct node *node) {
    node->is_failure_unsent = bus->gossip->lists.has_unsent_failures = true;
}

/* Every heartbeat carries the suspicions, so a PONG is enough. */
static void send_suspects(struct bus *bus) {
    struct failure_lists *lists = &bus->gossip->lists;
    uint64_t waited_ms = bus->now_ms - lists->suspects_sent_ms;
    if (waited_ms < BUS_TICK_MS) return;
    bool uses_lists = table_cache_view(bus)->uses_lists;
    if (!uses_lists && waited_ms < (uint64_t)bus->gossip->health.size * PAUSE_MS_PER_VOTER) return;
    lists->has_unsent_suspects = false;
    lists->suspects_sent_ms = bus->now_ms;
    struct node *collectors[COLLECTORS_MAX];
    if (!uses_lists || find_collectors(bus, collectors) < COLLECTORS_MAX) {
        message_pong_voters(bus);
        return;
    }
    for (uint32_t i = 0; i < COLLECTORS_MAX; i++)
        if (collectors[i] != bus->myself)
            message_send_brief(bus, collectors[i]->out_link, WIRE_PONG);
}

static void send_failures(struct bus *bus) {
    struct failure_lists *lists = &bus->gossip->lists;
    bool uses_lists = table_cache_view(bus)->uses_lists;
    uint64_t due_ms = lists->failures_sent_ms + bus->table->count / NODES_PER_PAUSE_MS;
    if (uses_lists && bus->now_ms < due_ms) {
        bus_tick_at(bus, due_ms);
        return;
    }
    lists->has_unsent_failures = false;
    lists->failures_sent_ms = bus->now_ms;
    struct buffer failed = {0};
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->is_failure_unsent && node_state(node) == NODE_FAILED)
            node_list_add(&failed, node);
        node->is_failure_unsent = false;
    }
    struct bytes list = buffer_view(&failed);
    if (uses_lists && list.len > 8) {
        FOR_EACH_OTHER_NODE (node, bus)
            message_send_extension(bus, node, (struct wire_extension){WIRE_EXTENSION_FAILED, list});
    } else {
        for (const struct node *node; (node = node_list_next(bus, &list)) != NULL;)
            message_broadcast_fail(bus, node);
    }
    buffer_deinit(&failed);
}

void failure_lists_flush(struct bus *bus) {
    if (bus->gossip->lists.has_unsent_failures) send_failures(bus);
    if (bus->gossip->lists.has_unsent_suspects) send_suspects(bus);
}
