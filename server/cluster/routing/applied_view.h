/* The cluster as commands and metrics show it: a copy of the bus's views (adr/0127).
 *
 * The bus decides a change before the server applies it, and a slow disk or a long script widens the
 * gap. The copy is taken only when there is no gap. So it agrees with the role and the routes, it
 * never goes back, and reading it waits for nothing.
 *
 * The cluster's lock protects it.
 */
#pragma once

#include "clusterbus/bus.h"
#include "server/base/buffer.h"

struct cluster;

struct applied_node {
    struct bus_node_view view; /* Its pointers lead to the arrays below. */
    bool is_in_log;
    struct bus_member_view member; /* With is_in_log. */
    char ip[BUS_IP_CAP];
    char client_ipv4[BUS_IP_CAP];
    char client_ipv6[BUS_IP_CAP];
    char hostname[BUS_NAME_CAP];
    char human_nodename[BUS_NAME_CAP];
    char zone[BUS_NAME_CAP];
    uint8_t slots[BUS_SLOT_BYTES];
};

struct applied_view {
    struct applied_node *nodes; /* This node is the first. */
    size_t node_count;
    struct buffer open_slots; /* The end of this node's line in CLUSTER NODES. */
    struct bus_status status;
    struct bus_log_view log;
};

/* Copies the bus's state, which the caller is applying. The lock is held. */
void applied_view_update(struct cluster *cluster);
/* A view with only the other nodes of the bus, which the caller owns. Takes the lock. */
struct applied_view applied_view_copy_others(struct cluster *cluster);
void applied_view_deinit(struct applied_view *view);

/* Takes the cluster's lock and returns the view, which is valid until cluster_unlock. Offsets, ping
 * times and the like are current unless a change waits to be applied. In a turn; O(nodes). */
const struct applied_view *applied_view_lock(struct cluster *cluster);

/* NULL: no node has this id. O(nodes). */
const struct bus_node_view *applied_view_find(const struct applied_view *view, struct bytes id);
