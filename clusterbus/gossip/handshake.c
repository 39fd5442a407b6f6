/* Temporary nodes for addresses at which nobody has answered yet. */
#include <string.h>

#include "clusterbus/gossip/gossip.h"

struct node *handshake_start(struct bus *bus, const char *ip, uint16_t port, uint16_t other_port,
                             uint16_t bus_port, uint16_t flags) {
    uint32_t others = 0;
    FOR_EACH_NODE (node, bus) {
        if (!node_is(node, BUS_NODE_HANDSHAKE)) continue;
        if (strcmp(node->ip, ip) == 0 && node->port == port && node->bus_port == bus_port)
            return NULL;
        others += !node_is(node, BUS_NODE_MEET);
    }
    if ((flags & BUS_NODE_MEET) == 0 && others >= BUS_MEETINGS_MAX) return NULL;
    struct node *node = node_create(bus, NULL, (uint16_t)(BUS_NODE_HANDSHAKE | flags));
    if (node == NULL) return NULL;
    memcpy(node->ip, ip, strnlen(ip, BUS_IP_CAP - 1));
    node->port = port;
    node->other_port = other_port;
    node->bus_port = bus_port;
    node->is_awaited = true;
    return node;
}

void handshake_report(struct bus *bus, const struct node *node, enum bus_result result) {
    if (!node_is(node, BUS_NODE_MEET)) return;
    const char *ip = effects_copy_text(bus->out, node->ip);
    struct bus_effect *effect = effects_add(bus->out, BUS_EFFECT_MET);
    effect->ip = ip;
    effect->port = node->bus_port;
    effect->result = result;
}
