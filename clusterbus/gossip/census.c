/* Caches what would otherwise cost a walk over all nodes for each packet. */
#include "clusterbus/gossip/gossip.h"

const struct census *census_view(const struct bus *bus) {
    struct census *census = &bus->gossip->census;
    if (census->version == bus->version) return census;
    census->version = bus->version;
    census->uses_lists = bus->config.speaks_lists;
    census->peer_count = 0;
    buffer_clear(&census->suspects);
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node_is(node, BUS_NODE_HANDSHAKE)) continue;
        if (node->dialect == DIALECT_PLAIN) census->uses_lists = false;
        if (node_state(node) == NODE_SUSPECTED) node_list_add(&census->suspects, node);
        if (!node_same_shard(node, bus->myself)) continue;
        census->peers = array_reserve(census->peers, census->peer_count, &census->peer_cap,
                                      sizeof(struct node *));
        census->peers[census->peer_count++] = node;
    }
    return census;
}

void census_note_header(struct bus *bus, struct node *sender, const struct wire_header *header) {
    bool is_plain =
        !(header->message_flags[1] & WIRE_SPEAKS_LISTS) || header->message_flags[2] == 0;
    if (is_plain != (sender->dialect == DIALECT_PLAIN)) bus->gossip->census.version = 0;
    sender->dialect = is_plain ? DIALECT_PLAIN : DIALECT_LISTS;
}
