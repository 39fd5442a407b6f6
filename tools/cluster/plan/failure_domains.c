#include "tools/cluster/plan/failure_domains.h"

#include <string.h>

struct failure_domain domain_of_node(const struct cluster_node *node, enum domain_kind kind) {
    if (kind == DOMAIN_ZONE) return (struct failure_domain){kind, node->zone};
    return (struct failure_domain){kind, node->machine[0] != 0 ? node->machine : node->listed_host};
}

bool domain_has(struct failure_domain domain, const struct cluster_node *node) {
    return node->is_reachable && strcmp(domain_of_node(node, domain.kind).name, domain.name) == 0;
}

static bool survives(struct failure_domain domain, const struct cluster_node *node) {
    return node->is_reachable && !domain_has(domain, node);
}

static bool owns_slots(const struct cluster_node *node) {
    return !node->is_replica && !slot_set_is_empty(&node->slots);
}

static bool is_local_cluster(struct failure_domain domain, const struct node_list *nodes) {
    for (size_t i = 0; i < nodes->count; i++)
        if (survives(domain, nodes->items[i])) return false;
    return strncmp(domain.name, "127.", 4) == 0 || strcmp(domain.name, "::1") == 0;
}

static bool keeps_replica(struct failure_domain domain, const struct node_list *nodes,
                          const char *primary_id) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (strcmp(node->primary_id, primary_id) == 0 && survives(domain, node)) return true;
    }
    return false;
}

static bool keeps_shards(struct failure_domain domain, const struct node_list *nodes) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (domain_has(domain, node) && owns_slots(node) && !keeps_replica(domain, nodes, node->id))
            return false;
    }
    return true;
}

static bool keeps_most_primaries(struct failure_domain domain, const struct node_list *nodes) {
    size_t all = 0;
    size_t left = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        if (!owns_slots(nodes->items[i])) continue;
        all++;
        left += survives(domain, nodes->items[i]);
    }
    return left * 2 > all;
}

static bool keeps_most_votes(struct failure_domain domain, const struct node_list *nodes,
                             uint64_t total_weight) {
    uint64_t left = 0;
    for (size_t i = 0; i < nodes->count; i++)
        if (survives(domain, nodes->items[i])) left += nodes->items[i]->facts.log.vote_weight;
    return left * 2 > total_weight;
}

enum domain_loss domain_judge_loss(struct failure_domain domain, const struct node_list *nodes) {
    if (domain.name[0] == 0 || is_local_cluster(domain, nodes)) return DOMAIN_LOSS_NONE;
    if (!keeps_shards(domain, nodes)) return DOMAIN_LOSS_SHARD;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct log_facts *log = &nodes->items[i]->facts.log;
        if (!log->has_leader) continue;
        return keeps_most_votes(domain, nodes, log->total_weight) ? DOMAIN_LOSS_NONE
                                                                  : DOMAIN_LOSS_VOTES;
    }
    return keeps_most_primaries(domain, nodes) ? DOMAIN_LOSS_NONE : DOMAIN_LOSS_PRIMARIES;
}
