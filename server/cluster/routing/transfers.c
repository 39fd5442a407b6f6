#include "server/cluster/routing/transfers.h"

#include "server/base/ledger.h"
#include "server/cluster/node.h"
#include "server/dispatch/session/transaction.h"
#include "server/replication/replication.h"
#include "server/waiting/recent_changes.h"

/* A promotion first applies the rest of the stream, so transfers_complete fills in the offset. */
#define OFFSET_PENDING UINT64_MAX

struct transfers *cluster_transfers(struct cluster *cluster) {
    return &cluster->routing.transfers;
}

const struct node_id *transfers_open_target(const struct cluster *cluster, uint16_t slot) {
    const struct route *route = cluster_route(cluster, slot);
    return route == NULL || route->migrating_to == NULL ? NULL : &route->migrating_to->id;
}

uint64_t transfers_current_epoch(struct cluster *cluster) {
    cluster_lock(cluster);
    uint64_t epoch = cluster->view.applied.status.current_epoch;
    cluster_unlock(cluster);
    return epoch;
}

static bool is_served(const struct cluster *cluster, const struct route *route) {
    return route != NULL && route->owner != NULL &&
           (route->owner->is_me || (route->importing_from != NULL && cluster->routing.is_primary));
}

static struct slot_transfer *find_or_open(struct cluster *cluster, enum transfer_kind kind,
                                          const struct route_node *node) {
    struct transfers *transfers = &cluster->routing.transfers;
    const struct node_id peer = node != NULL ? node->id : (struct node_id){0};
    if (transfers->ring == NULL)
        transfers->ring = ledger_alloc(LEDGER_CLIENTS, TRANSFERS_MAX * sizeof(*transfers->ring));
    for (uint64_t i = 0; i < transfers->open_count; i++) {
        struct slot_transfer *open = &transfers->ring[(transfers->count + i) % TRANSFERS_MAX];
        if (open->kind == kind && node_id_equal(&open->peer, &peer)) return open;
    }
    const struct bus_node_view *view =
        applied_view_find(&cluster->view.applied, bytes_of(peer.text, NODE_ID_LENGTH));
    struct slot_transfer *added =
        &transfers->ring[(transfers->count + transfers->open_count++) % TRANSFERS_MAX];
    *added = (struct slot_transfer){
        .kind = kind,
        .peer = peer,
        .epoch = kind == TRANSFER_ARRIVAL && view != NULL
                     ? view->config_epoch
                     : cluster->view.applied.status.current_epoch,
        .offset = kind == TRANSFER_FAILOVER || !cluster->routing.is_primary ? OFFSET_PENDING : 0,
    };
    return added;
}

static enum transfer_kind departure_kind(const struct cluster *cluster, uint16_t slot,
                                         const struct route *old, const struct route_node *owner) {
    if (owner == NULL || !old->owner->is_me) return TRANSFER_LOSS;
    bool is_failover =
        owner->is_my_primary && replication_is_handing_over(cluster->made_of.modules->replication);
    if (is_failover) return TRANSFER_FAILOVER;
    bool is_move =
        old->migrating_to == owner || cluster->migration->is_handing_over(cluster->moves, slot);
    return is_move ? TRANSFER_MOVE : TRANSFER_LOSS;
}

void transfers_note_route(struct cluster *cluster, uint16_t slot, const struct route *next) {
    const struct route *old = cluster_route(cluster, slot);
    bool arrives = is_served(cluster, next);
    if (old == NULL || old->owner == NULL || is_served(cluster, old) == arrives) return;
    const struct route_node *owner = next == NULL ? NULL : next->owner;
    struct slot_transfer *transfer =
        arrives ? find_or_open(cluster, TRANSFER_ARRIVAL, old->owner)
                : find_or_open(cluster, departure_kind(cluster, slot, old, owner), owner);
    slot_set_add(&transfer->slots, slot);
}

void transfers_complete(struct cluster *cluster) {
    struct transfers *transfers = &cluster->routing.transfers;
    const struct command_modules *modules = cluster->made_of.modules;
    if (transfers->open_count == 0) return;
    struct recent_changes *changes = transaction_recent_changes(modules->dispatcher);
    for (; transfers->open_count > 0; transfers->open_count--) {
        struct slot_transfer *transfer = &transfers->ring[transfers->count++ % TRANSFERS_MAX];
        if (transfer->offset == OFFSET_PENDING) transfer->offset = journal_offset(modules->journal);
        if (transfer->kind != TRANSFER_ARRIVAL) continue;
        transfer->position = recent_changes_begin(changes);
        if (transfer->offset != 0) transfers->promoted_offset = transfer->offset;
    }
    // A replica adds no changes, so its recording would never stop.
    if (!cluster->routing.is_primary) recent_changes_forget(changes);
    if (transfers->observer != NULL) transfers->observer(transfers->observer_arg);
}
