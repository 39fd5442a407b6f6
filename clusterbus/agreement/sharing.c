/* Carries the server's shared state and its notes. */
#include "clusterbus/sharing.h"

#include "clusterbus/agreement/agreement_internal.h"

void agreement_share(struct bus *bus, struct bytes change) {
    if (!is_current(bus)) return;
    struct topology_entry entry = entry_of(bus, TOPOLOGY_SHARE);
    entry.change = change;
    bus->agreement->log.proposals[PROPOSER_SHARING].sent_ms = 0; /* The server sets the pace. */
    log_propose(bus, PROPOSER_SHARING, &entry);
}

void agreement_send_note(struct bus *bus, const struct node_id *to, struct bytes note) {
    const struct node *node = node_find(bus, to);
    /* A note names no sender. The receiver learns the link's node from a ping, and in a large
     * cluster gossip replaces most pings. */
    if (node != NULL && bus->now_ms - node_answered_ms(node) > bus->config.node_timeout_ms)
        message_ping_if_idle(bus, node);
    log_send(bus, node, LOG_MESSAGE_NOTE, note);
}

struct bus_sharing_view bus_sharing_view(const struct bus *bus) {
    const struct topology *view = is_current(bus) ? bus->agreement->log.view : NULL;
    return (struct bus_sharing_view){
        .bus_version = bus->version,
        .generation = bus->log.status.generation,
        .is_current = view != NULL,
        .is_leader = log_is_leader(bus),
        .version = view != NULL ? view->shared_version : 0,
        .state = view != NULL ? buffer_view(&view->shared) : BYTES_LITERAL(""),
    };
}

struct bus_peer_view bus_peer_view_at(const struct bus *bus, size_t index) {
    const struct node *node = bus->table->nodes[index];
    return (struct bus_peer_view){.is_other_kind = node->kind == NODE_OTHER_KIND,
                                  .is_gone = node_is_down(bus, node)};
}
