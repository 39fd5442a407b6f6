#include "tools/cluster/plan/rebalance_plan.h"

#include <math.h>
#include <stdlib.h>

#include "server/base/mem.h"
#include "server/base/number.h"
#include "tools/cluster/plan/database_balance.h"
#include "tools/cluster/plan/ensure_plan.h"

#define NOBODY UINT16_MAX
#define REMAINDER_UNIT 1e-6 /* Remainders that differ by less are equal: rounding of doubles. */
#define ROUNDS_MAX (4 * CLUSTER_SLOTS)

/* ---- targets ---- */

struct target {
    int64_t amount;
    int64_t remainder; /* Of the exact share, in REMAINDER_UNITs. */
    int64_t had;       /* The node's current load. */
    const struct cluster_node *node;
};

static int largest_remainder_first(const void *a, const void *b) {
    const struct target *x = *(struct target *const *)a;
    const struct target *y = *(struct target *const *)b;
    if (x->remainder != y->remainder) return x->remainder > y->remainder ? -1 : 1;
    bool x_keeps = x->had > x->amount;
    bool y_keeps = y->had > y->amount;
    if (x_keeps != y_keeps) return x_keeps ? -1 : 1;
    return strcmp(x->node->id, y->node->id);
}

/* What each share has and how much of it is too much: two arrays of the plan's share_count. */
struct level {
    int64_t *had;
    int64_t *balances;
};

static struct level new_level(const struct rebalance_plan *plan) {
    size_t size = (plan->share_count + 1) * sizeof(int64_t);
    return (struct level){.had = mem_alloc_zero(size), .balances = mem_alloc_zero(size)};
}

static void free_level(struct level *level) {
    mem_free(level->had);
    mem_free(level->balances);
}

/* Splits `total` by weight into whole numbers whose sum is `total`. */
static void set_balances(const struct rebalance_plan *plan, int64_t total, struct level *level) {
    size_t count = plan->share_count;
    struct target *targets = mem_alloc(count * sizeof(*targets));
    struct target **sorted = mem_alloc(count * sizeof(struct target *));
    size_t weighty_count = 0;
    int64_t left = total;
    double total_weight = 0;
    for (size_t i = 0; i < count; i++)
        total_weight += plan->shares[i].weight;
    for (size_t i = 0; i < count; i++) {
        double exact = (double)total * (plan->shares[i].weight / total_weight);
        double whole = floor(exact + REMAINDER_UNIT);
        targets[i] = (struct target){
            .amount = (int64_t)whole,
            .remainder = llround((exact - whole) / REMAINDER_UNIT),
            .had = level->had[i],
            .node = plan->shares[i].node,
        };
        left -= targets[i].amount;
        if (plan->shares[i].weight > 0) sorted[weighty_count++] = &targets[i];
    }
    qsort(sorted, weighty_count, sizeof(struct target *), largest_remainder_first);
    /* One each; large loads lose more than that to the precision of doubles. */
    for (size_t i = 0; i < weighty_count && left != 0; i++) {
        int64_t extra = i + 1 == weighty_count ? left : left > 0 ? 1 : -1;
        sorted[i]->amount += extra;
        left -= extra;
    }
    for (size_t i = 0; i < count; i++)
        level->balances[i] = level->had[i] - targets[i].amount;
    mem_free(sorted);
    mem_free(targets);
}

static bool is_over(double weight, int64_t had, int64_t balance, double threshold) {
    if (weight == 0) return had > 0;
    int64_t target = had - balance;
    if (had == 0) return target > 1;
    return fabs(100.0 - 100.0 * (double)target / (double)had) > threshold;
}

static bool is_anybody_over(const struct rebalance_plan *plan, const struct level *level,
                            double threshold) {
    for (size_t i = 0; i < plan->share_count; i++) {
        if (is_over(plan->shares[i].weight, level->had[i], level->balances[i], threshold)) {
            return true;
        }
    }
    return false;
}

/* ---- which nodes take part ---- */

static void find_shares(const struct rebalance_request *request, struct rebalance_plan *plan) {
    const struct node_list *nodes = request->nodes;
    plan->shares = mem_alloc((nodes->count + 1) * sizeof(*plan->shares));
    for (size_t i = 0; i < nodes->count; i++) {
        struct cluster_node *node = nodes->items[i];
        if (node->is_replica || !node->is_reachable) continue;
        bool is_empty = slot_set_count(&node->slots) == 0;
        if (is_empty && !request->uses_empty_primaries) continue;
        plan->shares[plan->share_count++] =
            (struct rebalance_share){.node = node, .weight = request->weights[i], .order = i};
        plan->total_weight += request->weights[i];
    }
}

static int most_wanting_first(const void *a, const void *b) {
    const struct rebalance_share *x = a;
    const struct rebalance_share *y = b;
    if (x->balance != y->balance) return x->balance < y->balance ? -1 : 1;
    return x->order < y->order ? -1 : 1;
}

/* Sorts the shares for printing and pairing. */
static void sort_shares(struct rebalance_plan *plan, const struct level *level) {
    for (size_t i = 0; i < plan->share_count; i++)
        plan->shares[i].balance = level->balances[i];
    qsort(plan->shares, plan->share_count, sizeof(*plan->shares), most_wanting_first);
}

/* ---- by slots ---- */

static void add_step(struct rebalance_plan *plan, struct cluster_node *from,
                     struct cluster_node *to, const struct slot_set *slots) {
    struct step *step = plan_add(&plan->steps, STEP_MOVE_SLOTS, from, to);
    step->slots = *slots;
    step_set_moving_intro(step);
}

/* Cuts the lowest `count` slots off `left`. */
static struct slot_set take_lowest(struct slot_set *left, int64_t count) {
    struct slot_set taken = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS && count > 0; slot++) {
        if (!slot_set_has(left, slot)) continue;
        slot_set_remove(left, slot);
        slot_set_add(&taken, slot);
        count--;
    }
    return taken;
}

/* The node with the largest surplus gives to the one with the largest need, until one of the two is
 * even. */
static void pair_up(const struct rebalance_request *request, struct rebalance_plan *plan) {
    size_t first = 0;
    size_t last = plan->share_count - 1;
    int64_t wanted = -plan->shares[first].balance;
    int64_t surplus = plan->shares[last].balance;
    struct slot_set left = database_balance_ordinary_slots(request, plan->shares[last].node);
    while (first < last) {
        int64_t count = wanted < surplus ? wanted : surplus;
        if (count > 0) {
            struct slot_set taken = take_lowest(&left, count);
            add_step(plan, plan->shares[last].node, plan->shares[first].node, &taken);
        }
        wanted -= count;
        surplus -= count;
        if (wanted <= 0) {
            wanted = -plan->shares[++first].balance;
        } else {
            surplus = plan->shares[--last].balance;
            left = database_balance_ordinary_slots(request, plan->shares[last].node);
        }
    }
}

static void plan_by_slots(const struct rebalance_request *request, struct rebalance_plan *plan) {
    if (!unsharded_is_empty(&request->unsharded)) database_balance_plan(request, plan);
    struct level level = new_level(plan);
    int64_t total = 0;
    for (size_t i = 0; i < plan->share_count; i++) {
        const struct slot_set slots =
            database_balance_ordinary_slots(request, plan->shares[i].node);
        level.had[i] = (int64_t)slot_set_count(&slots);
        total += level.had[i];
    }
    set_balances(plan, total, &level);
    bool is_needed = is_anybody_over(plan, &level, request->threshold);
    sort_shares(plan, &level);
    free_level(&level);
    if (is_needed) pair_up(request, plan);
    plan->outcome = plan->steps.count > 0 ? REBALANCE_PLANNED : REBALANCE_EVEN;
}

/* ---- by load ---- */

/* The state that the search changes: the owner of each slot, as an index into the shares. */
struct spread {
    struct rebalance_plan *plan;
    const uint64_t *loads;
    uint16_t owners[CLUSTER_SLOTS];
    uint16_t old_owners[CLUSTER_SLOTS];
    struct level level;
    bool *is_stuck; /* Nothing of it fits anywhere. */
};

static void give(struct spread *spread, unsigned slot, size_t to) {
    size_t from = spread->owners[slot];
    int64_t load = (int64_t)spread->loads[slot];
    spread->level.had[from] -= load;
    spread->level.balances[from] -= load;
    spread->level.had[to] += load;
    spread->level.balances[to] += load;
    spread->owners[slot] = (uint16_t)to;
}

/* The node that wants most; a node of weight 0 never gets anything. */
static size_t find_most_wanting(const struct spread *spread) {
    size_t found = SIZE_MAX;
    for (size_t i = 0; i < spread->plan->share_count; i++) {
        if (spread->plan->shares[i].weight == 0) continue;
        if (found == SIZE_MAX || spread->level.balances[i] < spread->level.balances[found])
            found = i;
    }
    return found;
}

static size_t find_fullest(const struct spread *spread) {
    size_t found = SIZE_MAX;
    for (size_t i = 0; i < spread->plan->share_count; i++) {
        if (spread->is_stuck[i] || spread->level.balances[i] <= 0) continue;
        if (found == SIZE_MAX || spread->level.balances[i] > spread->level.balances[found])
            found = i;
    }
    return found;
}

static int heaviest_first(const void *a, const void *b) {
    const uint64_t *x = *(const uint64_t *const *)a;
    const uint64_t *y = *(const uint64_t *const *)b;
    if (*x != *y) return *x > *y ? -1 : 1;
    return x < y ? -1 : 1; /* The lower slot. */
}

/* Nodes of weight 0 give everything away, the heaviest slots first, so that light ones can even out
 * the differences. Slots without load are dealt out in turn. */
static void drain(struct spread *spread) {
    const uint64_t **sorted = mem_alloc(CLUSTER_SLOTS * sizeof(uint64_t *));
    size_t count = 0;
    size_t turn = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        uint16_t owner = spread->owners[slot];
        if (owner == NOBODY || spread->plan->shares[owner].weight > 0) continue;
        sorted[count++] = &spread->loads[slot];
    }
    qsort(sorted, count, sizeof(uint64_t *), heaviest_first);
    for (size_t i = 0; i < count; i++) {
        unsigned slot = (unsigned)(sorted[i] - spread->loads);
        size_t to = find_most_wanting(spread);
        if (*sorted[i] == 0) {
            do {
                turn = (turn + 1) % spread->plan->share_count;
            } while (spread->plan->shares[turn].weight == 0);
            to = turn;
        }
        give(spread, slot, to);
    }
    mem_free(sorted);
}

/* The slot of `from` that brings it and `to` closest together: the largest that neither of them
 * has to regret, else the smallest that is still a gain. CLUSTER_SLOTS: there is none. */
static unsigned find_best_slot(const struct spread *spread, size_t from, size_t to) {
    int64_t surplus = spread->level.balances[from];
    int64_t wanted = -spread->level.balances[to];
    int64_t fits = surplus < wanted ? surplus : wanted;
    int64_t best = 0;
    unsigned found = CLUSTER_SLOTS;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        int64_t load = (int64_t)spread->loads[slot];
        if (spread->owners[slot] != from || load == 0 || load >= surplus + wanted) continue;
        bool is_better = found == CLUSTER_SLOTS || (load <= fits && (best > fits || load > best)) ||
                         (load > fits && best > fits && load < best);
        if (!is_better) continue;
        best = load;
        found = slot;
    }
    return found;
}

/* Each move makes the sum of squared balances smaller, so that the search ends, and ends at a state
 * from which it would find nothing. */
static void even_out(struct spread *spread, double threshold) {
    for (unsigned round = 0; round < ROUNDS_MAX; round++) {
        if (!is_anybody_over(spread->plan, &spread->level, threshold)) return;
        size_t from = find_fullest(spread);
        size_t to = find_most_wanting(spread);
        if (from == SIZE_MAX || spread->level.balances[to] >= 0) return;
        unsigned slot = find_best_slot(spread, from, to);
        if (slot == CLUSTER_SLOTS) {
            spread->is_stuck[from] = true;
        } else {
            give(spread, slot, to);
        }
    }
}

struct pair {
    uint16_t from;
    uint16_t to;
    uint16_t slot;
};

static int by_nodes(const void *a, const void *b) {
    const struct pair *x = a;
    const struct pair *y = b;
    if (x->from != y->from) return x->from < y->from ? -1 : 1;
    if (x->to != y->to) return x->to < y->to ? -1 : 1;
    return x->slot < y->slot ? -1 : 1;
}

/* One step for each two nodes with slots that changed hands. */
static void add_steps(struct spread *spread) {
    struct pair *pairs = mem_alloc(CLUSTER_SLOTS * sizeof(*pairs));
    size_t count = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (spread->owners[slot] == spread->old_owners[slot]) continue;
        pairs[count++] =
            (struct pair){spread->old_owners[slot], spread->owners[slot], (uint16_t)slot};
    }
    qsort(pairs, count, sizeof(*pairs), by_nodes);
    struct slot_set slots = {0};
    for (size_t i = 0; i < count; i++) {
        slot_set_add(&slots, pairs[i].slot);
        bool is_last =
            i + 1 == count || pairs[i + 1].from != pairs[i].from || pairs[i + 1].to != pairs[i].to;
        if (!is_last) continue;
        add_step(spread->plan, spread->plan->shares[pairs[i].from].node,
                 spread->plan->shares[pairs[i].to].node, &slots);
        slots = (struct slot_set){0};
    }
    mem_free(pairs);
}

static int64_t find_owners(struct spread *spread) {
    int64_t total = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        spread->owners[slot] = NOBODY;
    for (size_t i = 0; i < spread->plan->share_count; i++) {
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            if (!slot_set_has(&spread->plan->shares[i].node->slots, slot)) continue;
            spread->owners[slot] = (uint16_t)i;
            spread->level.had[i] += (int64_t)spread->loads[slot];
        }
        total += spread->level.had[i];
    }
    memcpy(spread->old_owners, spread->owners, sizeof(spread->owners));
    return total;
}

/* False when there is no load at all. */
static bool plan_by_load(const struct rebalance_request *request, struct rebalance_plan *plan) {
    struct spread *spread = mem_alloc_zero(sizeof(*spread));
    spread->plan = plan;
    spread->loads = request->loads;
    spread->level = new_level(plan);
    spread->is_stuck = mem_alloc_zero(plan->share_count * sizeof(*spread->is_stuck));
    int64_t total = find_owners(spread);
    if (total > 0) {
        set_balances(plan, total, &spread->level);
        struct level before = new_level(plan);
        memcpy(before.balances, spread->level.balances, plan->share_count * sizeof(int64_t));
        bool is_needed = is_anybody_over(plan, &spread->level, request->threshold);
        drain(spread); /* Also a node whose slots have no load. */
        if (is_needed) {
            /* Well within the threshold: loads change, and the next run shall find nothing. */
            even_out(spread, request->threshold / 2);
        }
        add_steps(spread);
        plan->outcome = plan->steps.count > 0 ? REBALANCE_PLANNED
                        : is_needed           ? REBALANCE_STUCK
                                              : REBALANCE_EVEN;
        sort_shares(plan, &before);
        free_level(&before);
    }
    free_level(&spread->level);
    mem_free(spread->is_stuck);
    mem_free(spread);
    return total > 0;
}

void rebalance_plan_compute(const struct rebalance_request *request, struct rebalance_plan *out) {
    *out = (struct rebalance_plan){.outcome = REBALANCE_NO_WEIGHT};
    find_shares(request, out);
    if (!(out->total_weight > 0)) return;
    if (request->loads == NULL || !plan_by_load(request, out)) plan_by_slots(request, out);
}

void rebalance_plan_deinit(struct rebalance_plan *plan) {
    plan_deinit(&plan->steps);
    mem_free(plan->shares);
    *plan = (struct rebalance_plan){0};
}

void rebalance_plan_equally(const struct node_list *nodes, const bool *has_share,
                            const struct ensure_wish *wish, struct plan *plan) {
    double *weights = mem_alloc((nodes->count + 1) * sizeof(*weights));
    for (size_t i = 0; i < nodes->count; i++)
        weights[i] = has_share[i] ? 1 : 0;
    struct rebalance_request request = {
        .nodes = nodes,
        .weights = weights,
        .threshold = wish->threshold,
        .unsharded = wish->unsharded,
        .slot_bytes = wish->slot_bytes,
        .uses_empty_primaries = true,
    };
    struct rebalance_plan balanced;
    rebalance_plan_compute(&request, &balanced);
    plan_take_steps(plan, &balanced.steps);
    rebalance_plan_deinit(&balanced);
    mem_free(weights);
}

/* ---- weights ---- */

static bool read_weight(const struct node_list *nodes, struct bytes word, double *weights,
                        struct report *report) {
    const uint8_t *mark = memchr(word.data, '=', word.len);
    size_t name_len = mark == NULL ? 0 : (size_t)(mark - word.data);
    double weight;
    if (mark == NULL || !number_parse_double(bytes_from(word, name_len + 1), &weight) ||
        !isfinite(weight) || weight < 0) {
        report_error(report, "*** invalid input %.*s\n", (int)word.len, (const char *)word.data);
        return false;
    }
    const struct cluster_node *node = node_list_resolve(nodes, bytes_of(word.data, name_len));
    // An emptied primary becomes a replica, and the same command may be run again.
    if (node != NULL && node->is_replica && weight == 0 && profile_is_own(report->profile))
        return true;
    for (size_t i = 0; i < nodes->count && node != NULL && !node->is_replica; i++) {
        if (nodes->items[i] != node) continue;
        weights[i] = weight;
        return true;
    }
    report_error(report, "*** No such %s node %.*s\n", report->profile->primary, (int)name_len,
                 (const char *)word.data);
    if (node != NULL && profile_is_own(report->profile))
        report_reason(report, "%s:%d is a replica. Give the weight to its master, %s.\n",
                      node->host, node->port, node->primary_id);
    return false;
}

bool rebalance_read_weights(const struct node_list *nodes, const struct word_list *words,
                            double *weights, struct report *report) {
    for (size_t i = 0; i < nodes->count; i++)
        weights[i] = 1;
    for (size_t i = 0; i < words->count; i++) {
        if (!read_weight(nodes, words->items[i], weights, report)) return false;
    }
    return true;
}
