/* Caches what would otherwise cost a walk over all nodes for each packet. */
#include "clusterbus/gossip/gossip.h"
#include "server/base/mem.h"

static void add_mate(struct census *census, struct node *node) {
    if (census->mate_count == census->mate_cap) {
        census->mate_cap = census->mate_cap == 0 ? 4 : census->mate_cap * 2;
        census->mates = mem_realloc(census->mates, census->mate_cap * sizeof(struct node *));
    }
    census->mates[census->mate_count++] = node;
}

const struct census *census_view(const struct bus *bus) {
    struct census *census = &bus->gossip->census;
    if (census->version == bus->version) return census;
    census->version = bus->version;
    census->uses_lists = bus->config.speaks_lists;
    census->mate_count = 0;
    buffer_clear(&census->suspects);
    for (uint32_t i = 1; i < bus->table->count; i++) {
        struct node *node = bus->table->nodes[i];
        if (node_is(node, BUS_NODE_HANDSHAKE)) continue;
        if (node->dialect == DIALECT_PLAIN) census->uses_lists = false;
        if (node_is(node, BUS_NODE_SUSPECTED)) news_list_add(&census->suspects, node);
        if (node_same_shard(node, bus->myself)) add_mate(census, node);
    }
    return census;
}

void census_note_header(struct bus *bus, struct node *sender, const struct wire_header *header) {
    bool is_plain =
        !(header->message_flags[1] & WIRE_SPEAKS_LISTS) || header->message_flags[2] == 0;
    if (is_plain != (sender->dialect == DIALECT_PLAIN)) bus->gossip->census.version = 0;
    sender->dialect = is_plain ? DIALECT_PLAIN : DIALECT_LISTS;
}
