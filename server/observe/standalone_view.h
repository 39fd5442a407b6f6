/* INFO as a client of the forwarding port must see it: from a standalone primary without replicas. */
#pragma once

#include <stdint.h>

#include "server/base/buffer.h"

/* Replaces or removes the lines of a report that describe the node's place in its cluster.
 *
 * port:        the forwarding port; 0 leaves the report's ports as they are.
 * is_replica:  the node is a replica, so clients do not wait for the data that it may be loading. */
void standalone_view_apply(struct buffer *report, uint16_t port, bool is_replica);
