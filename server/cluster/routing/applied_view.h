/* The cluster as commands and metrics show it: a copy of the bus's views (adr/0127).
 *
 * The bus decides a change before the server applies it, and a slow disk or a long script widens
 * that gap. The copy is taken only when every change has been applied. So it agrees with the role
 * and the routes, and never moves backwards.
 *
 * It has a lock of its own, so the bus does not wait while a reply is built from it.
 */
#pragma once

#include "clusterbus/bus.h"
#include "server/base/buffer.h"

struct cluster;

struct applied_node {
    struct bus_node_view view; /* The view points into `texts` and `slots`. */
    uint64_t digest;           /* See bus_node_digest_at. */
    bool is_in_log;
    struct bus_member_view member; /* With is_in_log. */
    char *texts;
    uint8_t *slots;
    struct route_node *route_node; /* NULL: `view` has not been copied to the routes. */
};

enum topology_reply {
    TOPOLOGY_REPLY_NODES,
    TOPOLOGY_REPLY_SLOTS,
    TOPOLOGY_REPLY_SHARDS,
    TOPOLOGY_REPLY_COUNT
};
enum { REPLY_FORM_COUNT = 16 }; /* By port, protocol, encryption and address family. */

/* An encoded reply. Clients hold a reference until it is sent. */
struct shared_reply {
    _Atomic uint32_t ref_count;
    int endpoint_type;
    struct buffer bytes;
};
void shared_reply_unref(struct shared_reply *reply); /* NULL is fine. */

struct applied_view {
    /* A change drops the replies that show it. NULL: not built. */
    struct shared_reply *replies[TOPOLOGY_REPLY_COUNT][REPLY_FORM_COUNT];
    struct applied_node *nodes; /* This node is the first. */
    size_t node_count;
    struct buffer open_slots; /* The end of this node's line in CLUSTER NODES. */
    struct bus_status status;
    struct bus_log_view log;
};

/* Copies the bus's state, which the caller is applying. Both locks are held. */
void applied_view_update(struct cluster *cluster);
/* A view with only the other nodes of the bus, which the caller owns. Takes the lock. */
struct applied_view applied_view_copy_others(struct cluster *cluster);
void applied_view_deinit(struct applied_view *view);

/* Takes the view's lock. Offsets and ping times are current in a small cluster, and up to a tick
 * old in a large one, unless a change waits to be applied. On a command thread, without the
 * cluster's lock. */
struct applied_view *applied_view_lock(struct cluster *cluster);
void applied_view_unlock(struct cluster *cluster);

/* NULL: no node has this id. O(nodes). */
const struct bus_node_view *applied_view_find(const struct applied_view *view, struct bytes id);
