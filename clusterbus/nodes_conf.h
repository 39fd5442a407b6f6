/* Writes the text of nodes.conf and of CLUSTER NODES lines.
 *
 * bus_create loads it. The adapter handles the file itself (lock, fsync, rename). Source:
 * specification 7 and 8.14.
 */
#pragma once

#include "clusterbus/bus.h"
#include "server/base/buffer.h"

/* Appends the whole file: a line for each node except handshakes, then the vars line. */
void nodes_conf_write(const struct bus *bus, struct buffer *out);

/* The addresses that a client wants. */
struct nodes_line_options {
    bool tls_port; /* The client is connected with TLS: show TLS ports. */
    bool is_ipv6;  /* The family whose announced client address is shown, if there is one. */
};

/* Appends one CLUSTER NODES line, without open slots and newline. */
void nodes_line_write(const struct bus_node_view *node, const struct nodes_line_options *options,
                      struct buffer *out);
/* Appends the open slots, with which this node's own line ends. */
void nodes_line_write_open_slots(const struct bus *bus, struct buffer *out);
