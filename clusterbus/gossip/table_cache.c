/* Caches what would otherwise cost a walk over all nodes for each packet. */
#include "clusterbus/gossip/gossip.h"

const struct table_cache *table_cache_view(const struct bus *bus) {
    struct table_cache *cache = &bus->gossip->cache;
    if (cache->version == bus->version) return cache;
    cache->version = bus->version;
    cache->uses_lists = bus->config.speaks_lists;
    cache->peer_count = 0;
    buffer_clear(&cache->suspects);
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node_is(node, BUS_NODE_HANDSHAKE)) continue;
        if (node->dialect == DIALECT_PLAIN) cache->uses_lists = false;
        if (node_state(node) == NODE_SUSPECTED) node_list_add(&cache->suspects, node);
        if (!node_same_shard(node, bus->myself)) continue;
        cache->peers =
            array_reserve(cache->peers, cache->peer_count, &cache->peer_cap, sizeof(struct node *));
        cache->peers[cache->peer_count++] = node;
    }
    return cache;
}

void table_cache_note_header(struct bus *bus, struct node *sender,
                             const struct wire_header *header) {
    bool is_plain =
        !(header->message_flags[1] & WIRE_SPEAKS_LISTS) || header->message_flags[2] == 0;
    if (is_plain != (sender->dialect == DIALECT_PLAIN)) bus->gossip->cache.version = 0;
    sender->dialect = is_plain ? DIALECT_PLAIN : DIALECT_LISTS;
}
