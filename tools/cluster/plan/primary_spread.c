/* A single failover may gain nothing, as when the full host has replicas only on a host that is half
 * full. So the planner searches for augmenting paths: chains of failovers that take a primary from one
 * host, give one to another, and leave the hosts in between as they are. */
#include "tools/cluster/plan/primary_spread.h"

#include <string.h>

#include "server/base/mem.h"
#include "tools/cluster/plan/node_readiness.h"
#include "tools/cluster/plan/spread.h"

#define NOBODY SIZE_MAX

/* A host or a zone is named by the index of its first node, and a shard by that of its primary. */
struct seat {
    size_t host;
    size_t zone; /* A host without a zone is a zone of its own. */
    size_t next_on_host;
    size_t shard;           /* NOBODY: the node is no candidate for a primary. */
    size_t next_in_shard;   /* The next candidate. */
    size_t first_candidate; /* Of a shard: its primary, unless a replica has a better priority. */
    size_t chosen;          /* Of a shard: the node that is going to be its primary. */
    size_t host_load;       /* Of a host: the chosen nodes on it. */
    size_t zone_load;       /* Of a zone: likewise. */
    size_t reached_by;      /* Of a host: its node to which the search has found a failover. */
};

struct planner {
    struct cluster_node *const *nodes;
    struct seat *seats;
    size_t *queue;
    size_t count;
};

static void find_place(struct planner *planner, size_t i) {
    struct seat *seat = &planner->seats[i];
    struct copy one = spread_copy_of(planner->nodes[i]);
    *seat = (struct seat){.host = i,
                          .zone = i,
                          .next_on_host = NOBODY,
                          .shard = NOBODY,
                          .next_in_shard = NOBODY,
                          .chosen = NOBODY};
    for (size_t k = 0; k < i && seat->host == i; k++) {
        struct copy other = spread_copy_of(planner->nodes[k]);
        uint64_t shared = planner->seats[k].host == k ? spread_pair_score(&one, &other) : 0;
        if (shared != 0) seat->zone = planner->seats[k].zone;
        if (shared != SPREAD_SAME_HOST) continue;
        seat->host = k;
        seat->next_on_host = planner->seats[k].next_on_host;
        planner->seats[k].next_on_host = i;
    }
}

static void add_load(struct seat *seats, size_t node, int change) {
    seats[seats[node].host].host_load += change;
    seats[seats[node].zone].zone_load += change;
}

static bool may_succeed(const struct cluster_node *node, const struct cluster_node *primary) {
    return strcmp(node->primary_id, primary->id) == 0 && node_is_ready(node) &&
           !node_declines_failover(node);
}

static void find_candidates(struct planner *planner, size_t shard) {
    const struct cluster_node *primary = planner->nodes[shard];
    struct seat *seats = planner->seats;
    if (primary->is_replica || !primary->is_reachable || slot_set_is_empty(&primary->slots)) return;
    uint64_t priority = primary->priority;
    for (size_t i = 0; i < planner->count; i++) {
        const struct cluster_node *node = planner->nodes[i];
        if (may_succeed(node, primary) && node->priority < priority) priority = node->priority;
    }
    size_t first = NOBODY;
    for (size_t i = planner->count; i-- > 0;) {
        if (!may_succeed(planner->nodes[i], primary) || planner->nodes[i]->priority != priority)
            continue;
        seats[i].shard = shard;
        seats[i].next_in_shard = first;
        first = i;
    }
    if (primary->priority == priority) {
        seats[shard].shard = shard;
        seats[shard].next_in_shard = first;
        first = shard;
    }
    seats[shard].first_candidate = seats[shard].chosen = first;
    add_load(seats, first, 1);
}

static bool is_emptier(const struct seat *seats, size_t a, size_t b) {
    size_t zone_loads[] = {seats[seats[a].zone].zone_load, seats[seats[b].zone].zone_load};
    if (zone_loads[0] != zone_loads[1]) return zone_loads[0] < zone_loads[1];
    return seats[a].host_load < seats[b].host_load;
}

/* Searches breadth first, so of equally empty hosts it returns the one with the fewest failovers. */
static size_t find_emptiest_host(struct planner *planner, size_t from) {
    struct seat *seats = planner->seats;
    for (size_t i = 0; i < planner->count; i++)
        seats[i].reached_by = NOBODY;
    size_t best = planner->queue[0] = seats[from].reached_by = from;
    for (size_t head = 0, tail = 1; head < tail; head++) {
        size_t host = planner->queue[head];
        if (is_emptier(seats, host, best)) best = host;
        for (size_t i = host; i != NOBODY; i = seats[i].next_on_host) {
            if (seats[i].shard == NOBODY || seats[seats[i].shard].chosen != i) continue;
            for (size_t k = seats[seats[i].shard].first_candidate; k != NOBODY;
                 k = seats[k].next_in_shard) {
                if (seats[seats[k].host].reached_by != NOBODY) continue;
                seats[seats[k].host].reached_by = k;
                planner->queue[tail++] = seats[k].host;
            }
        }
    }
    return best;
}

/* Moves one primary off the host if that makes the loads more even. */
static bool relieve(struct planner *planner, size_t from) {
    struct seat *seats = planner->seats;
    if (seats[from].host_load == 0) return false;
    add_load(seats, from, -1);
    size_t to = find_emptiest_host(planner, from);
    add_load(seats, to, 1);
    for (size_t host = to; host != from;) {
        size_t successor = seats[host].reached_by;
        size_t *chosen = &seats[seats[successor].shard].chosen;
        host = seats[*chosen].host;
        *chosen = successor;
    }
    return to != from;
}

void spread_plan_primaries(const struct node_list *nodes, struct plan *plan) {
    struct planner planner = {
        .nodes = nodes->items,
        .seats = mem_alloc((nodes->count + 1) * sizeof(struct seat)),
        .queue = mem_alloc((nodes->count + 1) * sizeof(size_t)),
        .count = nodes->count,
    };
    for (size_t i = 0; i < nodes->count; i++)
        find_place(&planner, i);
    for (size_t i = 0; i < nodes->count; i++)
        find_candidates(&planner, i);
    // Each move lowers the sum of the squares of the loads, so the loop ends.
    for (bool has_moved = true; has_moved;) {
        has_moved = false;
        for (size_t i = 0; i < nodes->count; i++)
            has_moved |= relieve(&planner, i);
    }
    for (size_t i = 0; i < nodes->count; i++) {
        const struct seat *seat = &planner.seats[i];
        if (seat->chosen == NOBODY || seat->chosen == i) continue;
        plan_add_failover(plan, nodes->items[seat->chosen], nodes->items[i],
                          seat->shard == i
                              ? "the primaries are spread more evenly so"
                              : "it has a lower cluster-replica-priority than its primary");
    }
    mem_free(planner.seats);
    mem_free(planner.queue);
}
