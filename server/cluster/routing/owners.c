#include "server/cluster/routing/owners.h"

#include <stdio.h>

#include "server/base/clock.h"
#include "server/cluster/node.h"
#include "server/keyspace/labels.h"
#include "server/keyspace/positions.h"
#include "server/sharing/sharing.h"

const struct node_id *cluster_slot_owner(const struct cluster *cluster, uint16_t slot) {
    const struct route *route = cluster_route(cluster, slot);
    return route == NULL || route->owner == NULL ? NULL : &route->owner->id;
}

bool cluster_owns_slot(const struct cluster *cluster, uint16_t slot) {
    const struct route *route = cluster_route(cluster, slot);
    return route != NULL && route->owner != NULL && route->owner->is_me;
}

const struct node_id *cluster_slot_target(const struct cluster *cluster, uint16_t slot) {
    const struct route *route = cluster_route(cluster, slot);
    if (route == NULL || route->migrating_to == NULL) return NULL;
    return cluster_owns_slot(cluster, slot) ? &route->migrating_to->id : NULL;
}

bool cluster_refuses_reads(const struct cluster *cluster) {
    if (cluster_is_ok_at(cluster, clock_monotonic_ms()) || cluster_is_removed(cluster))
        return false;
    return !cluster->options->allows_reads_when_down ||
           atomic_load(&cluster->shared.awaits_successor);
}

static bool serves_reads(const struct cluster *cluster) {
    return cluster->routing.is_primary && !atomic_load(&cluster->shared.is_changing_primary) &&
           !cluster_refuses_reads(cluster);
}

/* A slot that awaits its first copy counts too, or a query would give a part of the answer. */
static bool is_incomplete_at_standby(const struct cluster *cluster, uint16_t slot) {
    struct databases *databases = cluster->made_of.databases;
    if (!cluster->standby.guards_slots) return false;
    bool follows = standby_epoch_of(databases_standby_epoch(databases)).role == STANDBY_FOLLOWS;
    uint64_t state = databases_have_positions(databases)
                         ? databases_positions(databases)[slot].state
                         : POSITION_NONE;
    return state == POSITION_PARTIAL || (follows && state == POSITION_NONE) ||
           slot_set_has(&cluster->standby.installing, slot);
}

void cluster_remove_unreadable(const struct cluster *cluster, struct slot_set *slots) {
    struct dispatcher *dispatcher = cluster->made_of.modules->dispatcher;
    const struct databases *databases = cluster->made_of.databases;
    bool may_leave = (dispatcher_admission(dispatcher) & ADMISSION_SLOTS_LEAVE) != 0;
    if (!serves_reads(cluster)) *slots = (struct slot_set){0};
    if (!may_leave && !cluster->standby.guards_slots && !databases_have_labels(databases)) return;
    SLOT_SET_FOR_EACH (slot, slots) {
        const struct key key = {.slot = (uint16_t)slot};
        if (databases_is_hidden(databases, key.slot) ||
            is_incomplete_at_standby(cluster, key.slot) ||
            (may_leave && dispatcher_hooks(dispatcher)->is_leaving(cluster, &key, 1, false)))
            slot_set_remove(slots, slot);
    }
}

uint64_t cluster_owners_version(const struct cluster *cluster) {
    return cluster->routing.owners_version;
}

uint64_t cluster_moves_version(const struct cluster *cluster) {
    return 1 + cluster->routing.owners_version + atomic_load(&cluster->shared.key_moves);
}

void cluster_delay_key_moves(struct cluster *cluster) {
    enum { DELAY_MS = 100 };
    atomic_store(&cluster->shared.moves_delayed_until_ms, clock_monotonic_ms() + DELAY_MS);
}

bool cluster_has_all_keys(const struct cluster *cluster, uint32_t slot) {
    if (slot < SLOT_COUNT) {
        const struct route *route = cluster_route(cluster, (uint16_t)slot);
        return route != NULL && !route->is_open && route->owner->is_me;
    }
    for (const struct route_node *node = cluster->routing.nodes; node != NULL; node = node->next) {
        if (!node->is_me && node->refs > 0) return false;
    }
    return true;
}

bool cluster_is_slot_open(const struct cluster *cluster, uint16_t slot) {
    const struct route *route = cluster_route(cluster, slot);
    return route != NULL && route->is_open;
}

bool cluster_has_member(const struct cluster *cluster, const struct node_id *id) {
    const struct route_node *node = route_find_node(cluster, id);
    return node != NULL && node->is_known;
}

bool cluster_is_removed(const struct cluster *cluster) {
    return cluster->routing.former.node_count > 0;
}

bool cluster_is_alone(const struct cluster *cluster) {
    ASSERT_PARKED();
    return cluster_is_started(cluster) && cluster->view.applied.node_count == 1;
}

bool cluster_has_loaded_older_data(const struct cluster *cluster) {
    return cluster->startup.data.kind == BUS_LOADED_RESTORED || cluster->routing.may_hold_backup ||
           cluster->startup.data.kind == BUS_LOADED_SNAPSHOT;
}

uint64_t cluster_users_version(const struct cluster *cluster) {
    return sharing_version(cluster->sharing);
}

/* The lock is held. */
static void describe(const struct cluster *cluster, const struct bus_node_view *node,
                     struct cluster_peer *out) {
    const uint16_t doubts =
        BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_HANDSHAKE | BUS_NODE_NOADDR;
    *out = (struct cluster_peer){
        .id = node->id,
        .is_me = (node->flags & BUS_NODE_MYSELF) != 0,
        .is_reachable = (node->flags & doubts) == 0,
        .has_slots = node->slot_count > 0,
        .is_replica = node->has_primary,
        .primary = node->primary_id,
        .port = cluster->made_of.network->tls.encrypts_cluster ? node->tls_port : node->tcp_port,
        .tcp_port = node->tcp_port,
        .tls_port = node->tls_port,
    };
    snprintf(out->ip, sizeof(out->ip), "%s", node->ip);
}

bool cluster_find_peer(struct cluster *cluster, const struct node_id *id,
                       struct cluster_peer *out) {
    struct bus_node_view node;
    cluster_lock(cluster);
    bool is_known = cluster_is_started(cluster) &&
                    bus_node_find(cluster->bus, bytes_of(id->text, NODE_ID_LENGTH), &node);
    const struct bus_node_view *found =
        is_known ? &node
                 : applied_view_find(&cluster->routing.former, bytes_of(id->text, NODE_ID_LENGTH));
    if (found != NULL) describe(cluster, found, out);
    cluster_unlock(cluster);
    return found != NULL;
}

bool cluster_peer_at(struct cluster *cluster, size_t index, struct cluster_peer *out) {
    struct bus_node_view node;
    cluster_lock(cluster);
    bool is_known = cluster_is_started(cluster) && index < bus_node_count(cluster->bus);
    if (is_known) {
        bus_node_view_at(cluster->bus, index, &node);
        describe(cluster, &node, out);
    } else if (index > 0 && index <= cluster->routing.former.node_count) {
        is_known = true;
        describe(cluster, &cluster->routing.former.nodes[index - 1].view, out);
    }
    cluster_unlock(cluster);
    return is_known;
}
