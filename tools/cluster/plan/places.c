#include "tools/cluster/plan/places.h"

#include <string.h>

struct place place_of_node(const struct cluster_node *node, enum place_kind kind) {
    if (kind == PLACE_ZONE) return (struct place){kind, node->zone};
    return (struct place){kind, node->machine[0] != 0 ? node->machine : node->listed_host};
}

bool place_has(struct place place, const struct cluster_node *node) {
    return node->is_reachable && strcmp(place_of_node(node, place.kind).name, place.name) == 0;
}

static bool survives(struct place place, const struct cluster_node *node) {
    return node->is_reachable && !place_has(place, node);
}

static bool owns_slots(const struct cluster_node *node) {
    return !node->is_replica && !slot_set_is_empty(&node->slots);
}

static bool is_local_cluster(struct place place, const struct node_list *nodes) {
    for (size_t i = 0; i < nodes->count; i++)
        if (survives(place, nodes->items[i])) return false;
    return strncmp(place.name, "127.", 4) == 0 || strcmp(place.name, "::1") == 0;
}

static bool keeps_replica(struct place place, const struct node_list *nodes,
                          const char *primary_id) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (strcmp(node->primary_id, primary_id) == 0 && survives(place, node)) return true;
    }
    return false;
}

static bool keeps_shards(struct place place, const struct node_list *nodes) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (place_has(place, node) && owns_slots(node) && !keeps_replica(place, nodes, node->id))
            return false;
    }
    return true;
}

static bool keeps_most_primaries(struct place place, const struct node_list *nodes) {
    size_t all = 0;
    size_t left = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        if (!owns_slots(nodes->items[i])) continue;
        all++;
        left += survives(place, nodes->items[i]);
    }
    return left * 2 > all;
}

/* A voter that does not answer can't tell its weight, and counts with the usual one. */
static bool keeps_most_votes(struct place place, const struct node_list *nodes,
                             uint64_t voter_count) {
    uint64_t all = 0;
    uint64_t left = 0;
    uint64_t silent_count = voter_count;
    for (size_t i = 0; i < nodes->count; i++) {
        uint64_t weight = nodes->items[i]->facts.log.vote_weight;
        if (weight > 0 && silent_count > 0) silent_count--;
        all += weight;
        if (survives(place, nodes->items[i])) left += weight;
    }
    return left * 2 > all + silent_count * USUAL_VOTE_WEIGHT;
}

enum place_loss place_judge_loss(struct place place, const struct node_list *nodes) {
    if (place.name[0] == 0 || is_local_cluster(place, nodes)) return PLACE_LOSS_NONE;
    if (!keeps_shards(place, nodes)) return PLACE_LOSS_SHARD;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct log_facts *log = &nodes->items[i]->facts.log;
        if (!log->has_leader) continue;
        return keeps_most_votes(place, nodes, log->voter_count) ? PLACE_LOSS_NONE
                                                                : PLACE_LOSS_VOTES;
    }
    return keeps_most_primaries(place, nodes) ? PLACE_LOSS_NONE : PLACE_LOSS_PRIMARIES;
}
