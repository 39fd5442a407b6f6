/* New nodes form a cluster, or become replicas in one. Gossip advertises `struct plan`. */
#pragma once

#include "clusterbus/claims/claims.h"

struct bootstrap {
    bool has_left;         /* After CLUSTER RESET, until the next restart. */
    bool must_announce;    /* The other nodes may not know that this one is a spare. */
    uint64_t first_choice; /* node_id_hash of its primary in a fresh cluster's pairing; 0: none. */
    uint64_t next_choice_ms;
    uint64_t asked_ms;       /* When the planner last repeated its orders. */
    uint64_t settled_ms;     /* Since when this spare has known all nodes of its cluster. */
    uint64_t members_digest; /* Of the nodes and the owners of slots, as of the last tick. */
    uint64_t logged_ms;
};

/* ---- pairing.c ---- */

/* 0 when the two nodes share no zone or machine, as far as is known; more for a machine. */
uint32_t pairing_closeness(const struct node *a, const struct node *b);
/* The primary that this spare should replicate; NULL: none. `out_rank` gets the number of spares
 * with smaller ids that have yet to follow theirs. Cost: the square of the number of spares. */
struct node *pairing_choose_primary(const struct bus *bus, uint32_t *out_rank);

/* ---- bootstrap.c ---- */

void bootstrap_run(struct bus *bus); /* At each tick. */
/* Whether this node should meet the unknown sender of this header. */
bool bootstrap_wants(const struct bus *bus, const struct wire_header *header);
bool bootstrap_is_free(const struct bus *bus, const struct node *node); /* Another healthy spare. */
void bootstrap_leave(struct bus *bus);
/* Call it before cluster_id_note. The plan is given up if another cluster was there first. */
void bootstrap_note_header(struct bus *bus, struct node *sender, const struct wire_header *header);
/* Takes the slots that a planner gives to this node. */
void bootstrap_take_slots(struct bus *bus, const struct node *sender,
                          const struct wire_header *header);
