/* The addresses that are shown to clients of cluster-external-port (adr/0169). */
#pragma once

#include "clusterbus/bus.h"

struct external_address {
    char host[BUS_NAME_CAP];
    uint16_t port;
};

/* Reads HOST:PORT. An IPv6 address has no brackets, as in a redirection. */
MUST_USE bool external_parse(const char *text, struct external_address *out);

/* Whether a connection with this local address came to `external_port`, which may be 0. */
bool external_is_client(const char *local_address, uint64_t external_port);

/* Replaces all addresses for clients in `view` by the node's external one, if it has announced one.
 * The view then points into `storage`. */
void external_apply(struct bus_node_view *view, bool is_encrypted,
                    struct external_address *storage);
