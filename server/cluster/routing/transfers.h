/* The latest changes of which slots this node serves. Watches, WAIT and notifications follow the slots
 * by them (adr/0177). They are added while everything is parked, and read in a turn. */
#pragma once

#include "clusterbus/bus.h"
#include "server/base/slot_set.h"

struct cluster;
struct route;

enum { TRANSFERS_MAX = 32 };

enum transfer_kind {
    TRANSFER_ARRIVAL,  /* This node has got the slots, or has begun to import them key by key. */
    TRANSFER_MOVE,     /* The slots have left with all their keys. */
    TRANSFER_FAILOVER, /* The slots have left while writes were paused for that. */
    TRANSFER_LOSS,     /* The slots have left in any other way, or their import was given up. */
};

struct slot_transfer {
    enum transfer_kind kind;
    struct node_id peer; /* The former or the next owner; zero: none. */
    struct slot_set slots;
    /* Of an arrival: the peer's config epoch. Otherwise the current epoch. So a departure's is below
 * that of an arrival if the slots have been back in between. */
    uint64_t epoch;
    uint64_t offset;   /* The replication offset at a promotion or a demotion; 0 for a move. */
    uint64_t position; /* Of an arrival, in the node's recent_changes. */
};

struct transfers {
    uint64_t count;
    uint64_t open_count;      /* Further ones, to which the running change of routes adds slots. */
    uint64_t promoted_offset; /* The replication offset at this node's last promotion. */
    struct slot_transfer *ring;
    void (*observer)(void *arg); /* Called when `count` has grown. */
    void *observer_arg;
};

struct transfers *cluster_transfers(struct cluster *cluster);

/* NULL: the transfer is forgotten, or has yet to happen. */
static inline const struct slot_transfer *transfers_at(const struct transfers *transfers,
                                                       uint64_t number) {
    bool is_kept = number < transfers->count && transfers->count - number <= TRANSFERS_MAX;
    return is_kept ? &transfers->ring[number % TRANSFERS_MAX] : NULL;
}

/* The node to which this node's slot is moving key by key, or NULL. */
const struct node_id *transfers_open_target(const struct cluster *cluster, uint16_t slot);
uint64_t transfers_current_epoch(struct cluster *cluster); /* Takes the bus's lock. */

/* For apply.c: a slot gets another route, under the bus's lock; the role has been applied, too. */
void transfers_note_route(struct cluster *cluster, uint16_t slot, const struct route *next);
void transfers_complete(struct cluster *cluster);
