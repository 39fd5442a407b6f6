/* What the bus does for cluster-shared-state: the log holds a state (topology/shared_state.h), and
 * members send each other *notes*, which are opaque here. server/sharing/sharing.h has the rules.
 *
 * The inputs are BUS_INPUT_SHARE and BUS_INPUT_NOTE. Both may be lost, so the server repeats them.
 */
#pragma once

#include "clusterbus/bus.h"

struct bus_sharing_view {
    uint64_t bus_version; /* That of struct bus_status. */
    uint64_t generation;  /* 0: this node holds no log. */
    /* It has applied every entry that was committed before it started or joined. */
    bool is_current;
    bool is_leader;
    uint64_t version;   /* Of the state; 0: the log has none, or this node is not current. */
    struct bytes state; /* Valid until the next step. */
};
struct bus_sharing_view bus_sharing_view(const struct bus *bus); /* O(1). */

struct bus_peer_view {
    bool is_other_kind; /* It does not support the log, and gets no notes. */
    bool is_gone;       /* It is suspected, has failed or refuses connections. */
};
/* For the same index as bus_node_view_at. */
struct bus_peer_view bus_peer_view_at(const struct bus *bus, size_t index);
