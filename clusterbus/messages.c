/* The fast path for received PUBLISH and SPUBLISH. They are most of a busy bus's packets, and they
 * decide nothing, so they need no step. */
#include "clusterbus/gossip/gossip.h"

bool bus_packet_is_message(struct bytes packet) {
    bool is_light = false;
    if (packet.len < WIRE_LIGHT_HEADER_SIZE) return false;
    uint16_t type = wire_peek_type(packet, &is_light);
    return is_light && (type == WIRE_PUBLISH || type == WIRE_PUBLISH_SHARD);
}

bool bus_receive_message(struct bus *bus, uint64_t link, struct bytes packet,
                         struct bus_published *out) {
    struct link *from = link_find(bus, link);
    struct node *sender = from != NULL && from->is_connected ? from->node : NULL;
    struct wire_message message;
    if (sender == NULL || sender == bus->myself || node_is(sender, BUS_NODE_HANDSHAKE) ||
        wire_decode(packet, &message) != STATUS_OK)
        return false;
    from->received_ms = sender->data_received_ms = bus->now_ms;
    bus->gossip->traffic.received[message.header.type]++;
    bus->gossip->traffic.received_bytes[message.header.type] += packet.len;
    *out = (struct bus_published){message.publish.channel, message.publish.message,
                                  message.header.type == WIRE_PUBLISH_SHARD};
    return true;
}
