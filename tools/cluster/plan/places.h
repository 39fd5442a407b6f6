/* What a cluster would lose with a machine or a zone. A *place* is either of the two. Pure. */
#pragma once

#include "tools/cluster/plan/node_model.h"

enum place_kind { PLACE_MACHINE, PLACE_ZONE };

struct place {
    enum place_kind kind;
    const char *name; /* Borrowed from a node. Empty: not known. */
};

enum place_loss {
    PLACE_LOSS_NONE,      /* The cluster goes on, perhaps after failovers. */
    PLACE_LOSS_SHARD,     /* No node of some shard with slots would be left. */
    PLACE_LOSS_PRIMARIES, /* By gossip: no majority of the primaries with slots would be left. */
    PLACE_LOSS_VOTES,     /* With the metadata log: no majority of its votes would be left. */
};

/* A machine goes by cluster-announce-machine, or else by the address that the cluster lists. */
struct place place_of_node(const struct cluster_node *node, enum place_kind kind);

/* True when the node is reachable and runs there. */
bool place_has(struct place place, const struct cluster_node *node);

/* Needs the nodes' `facts`. Unreachable nodes count as lost already. A loopback address that has all
 * nodes gives PLACE_LOSS_NONE: such a cluster is not meant to outlive its machine.
 * Cost: O(nodes) for each primary in the place. */
enum place_loss place_judge_loss(struct place place, const struct node_list *nodes);
