/* Routes: which node serves a slot, and how clients reach that node.
 *
 * Routes change only while the world is stopped, so a pointer to one is valid for one command.
 */
#pragma once

#include "clusterbus/bus.h"
#include "server/dispatch/session/session.h"

/* The target of struct slot's `route`. That is NULL if the slot has no owner and is not importing. */
struct route {
    const struct route_node *owner;          /* NULL: none. */
    const struct route_node *migrating_to;   /* NULL: the slot is not migrating. */
    const struct route_node *importing_from; /* NULL: the slot is not importing. */
    /* A migrating or importing slot has a route of its own. All others share that of their owner. */
    bool is_open;
};

/* The addresses of a node. It exists while a slot refers to it or the bus knows the node. */
struct route_node {
    struct route_node *next;
    struct route_node *next_in_bucket;
    struct route route; /* Shared by the node's slots that are not open. */
    struct node_id id;
    uint32_t refs; /* From slots. */
    bool is_known;
    bool is_me;
    bool is_my_primary;
    uint16_t tcp_port;
    uint16_t tls_port;
    char ip[BUS_IP_CAP];
    char client_ipv4[BUS_IP_CAP];
    char client_ipv6[BUS_IP_CAP];
    char hostname[BUS_NAME_CAP];
    char external[BUS_NAME_CAP];
};

/* The port to show to a client: the one for its kind of connection, if the node has one. */
static inline uint16_t port_for(const struct session *session, uint16_t tcp_port,
                                uint16_t tls_port) {
    uint16_t own = session->is_encrypted ? tls_port : tcp_port;
    uint16_t other = session->is_encrypted ? tcp_port : tls_port;
    return own != 0 ? own : other;
}
