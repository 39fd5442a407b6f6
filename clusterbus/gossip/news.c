/* Tells other nodes of suspicions and failures, many in one packet (specification 4.7).
 *
 * If every voter told every other, a failure would cost the square of their number. So suspicions go
 * to a few *collectors*, which reach the quorum and tell all nodes.
 */
#include "clusterbus/gossip/gossip.h"

#define PAUSE_MS_PER_VOTER 5u  /* Between two rounds of suspicions without collectors. */
#define NODES_PER_PAUSE_MS 20u /* Between two lists of failures. */

void news_list_add(struct buffer *list, const struct node *node) {
    uint8_t hash[8];
    wire_put_u64(hash, node_id_hash(&node->id));
    buffer_append(list, hash, sizeof(hash));
}

struct node *news_list_next(const struct bus *bus, struct bytes *list) {
    while (list->len >= 8) {
        struct node *node = node_find_by_hash(bus, wire_get_u64(list->data));
        *list = bytes_from(*list, 8);
        if (node != NULL && node != bus->myself) return node;
    }
    return NULL;
}

bool news_is_responsive(const struct bus *bus, const struct node *node) {
    if (node == bus->myself) return true;
    return node_answers(node) && (node->ping_sent_ms == 0 || bus->now_ms - node->ping_sent_ms <=
                                                                 bus->config.node_timeout_ms / 4);
}

/* By epoch, so that the winners of elections don't displace a collector in the middle of an event. */
static bool collects_before(const struct node *a, const struct node *b) {
    if (a->config_epoch != b->config_epoch) return a->config_epoch < b->config_epoch;
    return node_id_compare(&a->id, &b->id) < 0;
}

uint32_t news_find_collectors(const struct bus *bus, struct node *out[COLLECTORS_MAX]) {
    uint32_t count = 0;
    FOR_EACH_NODE (node, bus) {
        if (!failure_may_report(bus, node) || !news_is_responsive(bus, node)) continue;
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

static void tell_suspicions(struct bus *bus) {
    struct failure_news *news = &bus->gossip->news;
    uint64_t waited_ms = bus->now_ms - news->reported_ms;
    if (waited_ms < BUS_TICK_MS) return;
    bool uses_lists = census_view(bus)->uses_lists;
    if (!uses_lists && waited_ms < (uint64_t)bus->gossip->health.size * PAUSE_MS_PER_VOTER) return;
    news->is_owed = false;
    news->reported_ms = bus->now_ms;
    struct node *collectors[COLLECTORS_MAX];
    if (!uses_lists || news_find_collectors(bus, collectors) < COLLECTORS_MAX) {
        message_pong_voters(bus);
        return;
    }
    for (uint32_t i = 0; i < COLLECTORS_MAX; i++)
        if (collectors[i] != bus->myself)
            message_send_brief(bus, collectors[i]->out_link, WIRE_PONG);
}

static void tell_failures(struct bus *bus) {
    struct failure_news *news = &bus->gossip->news;
    bool uses_lists = census_view(bus)->uses_lists;
    uint64_t due_ms = news->failures_told_ms + bus->table->count / NODES_PER_PAUSE_MS;
    if (uses_lists && bus->now_ms < due_ms) {
        bus_tick_at(bus, due_ms);
        return;
    }
    news->owes_failures = false;
    news->failures_told_ms = bus->now_ms;
    struct buffer failed = {0};
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->is_failure_untold && node_is(node, BUS_NODE_FAILED)) news_list_add(&failed, node);
        node->is_failure_untold = false;
    }
    struct bytes list = buffer_view(&failed);
    if (uses_lists && list.len > 8) {
        for (uint32_t i = 1; i < bus->table->count; i++)
            message_send_extension(bus, bus->table->nodes[i],
                                   (struct wire_extension){WIRE_EXTENSION_FAILED, list});
    } else {
        for (const struct node *node; (node = news_list_next(bus, &list)) != NULL;)
            message_broadcast_fail(bus, node);
    }
    buffer_deinit(&failed);
}

void news_flush(struct bus *bus) {
    if (bus->gossip->news.owes_failures) tell_failures(bus);
    if (bus->gossip->news.is_owed) tell_suspicions(bus);
}
