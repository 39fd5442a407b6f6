#include "tools/cluster/plan/database_balance.h"

#include <math.h>
#include <stdlib.h>

#include "server/base/mem.h"

enum {
    SLOT_BYTES_MIN =
        64, /* In a cluster that is almost empty, a few keys must not outweigh all slots. */
    SLOTS_MIN =
        2, /* A primary that gave its last slot away before a database arrives would become a replica. */
};

struct database {
    uint16_t slot;
    int64_t weight; /* In ordinary slots. */
    size_t from;    /* Indexes of shares. */
    size_t to;
};

struct slot_set database_balance_ordinary_slots(const struct rebalance_request *request,
                                                const struct cluster_node *node) {
    struct slot_set slots = node->slots;
    for (uint32_t db = 0; db < request->unsharded.end; db++) {
        if (unsharded_has(&request->unsharded, db)) slot_set_remove(&slots, slot_of_database(db));
    }
    return slots;
}

static double mean_slot_bytes(const struct rebalance_request *request) {
    double sum = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (unsharded_database_at(&request->unsharded, slot) == DATABASE_NONE)
            sum += (double)request->slot_bytes[slot];
    }
    return fmax(sum / CLUSTER_SLOTS, SLOT_BYTES_MIN);
}

static int lightest_first(const void *a, const void *b) {
    const struct database *x = a;
    const struct database *y = b;
    if (x->weight != y->weight) return x->weight < y->weight ? -1 : 1;
    return x->slot - y->slot;
}

static size_t find_databases(const struct rebalance_request *request,
                             const struct rebalance_plan *plan, struct database *out) {
    double mean_bytes = mean_slot_bytes(request);
    size_t count = 0;
    for (uint32_t db = 0; db < request->unsharded.end; db++) {
        if (!unsharded_has(&request->unsharded, db)) continue;
        uint16_t slot = slot_of_database(db);
        int64_t weight = llround(fmax((double)request->slot_bytes[slot] / mean_bytes, 1));
        for (size_t i = 0; i < plan->share_count; i++) {
            if (!slot_set_has(&plan->shares[i].node->slots, slot)) continue;
            out[count++] = (struct database){slot, weight, i, i};
            break;
        }
    }
    qsort(out, count, sizeof(*out), lightest_first);
    return count;
}

/* `loads` has the weight of each share's databases. False: the database stays. */
static bool move_if_better(const struct rebalance_plan *plan, int64_t *loads,
                           struct database *database) {
    size_t best = database->to;
    int64_t least = plan->shares[best].weight > 0 ? loads[best] - database->weight : INT64_MAX;
    for (size_t i = 0; i < plan->share_count; i++) {
        if (plan->shares[i].weight == 0 || loads[i] >= least) continue;
        best = i;
        least = loads[i];
    }
    if (best == database->to) return false;
    loads[database->to] -= database->weight;
    loads[best] += database->weight;
    database->to = best;
    return true;
}

/* The load for each unit of weight at which the shares below it have room for all ordinary slots. */
static double find_level(const struct rebalance_plan *plan, const int64_t *loads) {
    double level = INFINITY;
    for (size_t round = 0; round < plan->share_count; round++) {
        double load = CLUSTER_SLOTS;
        double weight = 0;
        for (size_t i = 0; i < plan->share_count; i++) {
            if (plan->shares[i].weight == 0 || (double)loads[i] > level * plan->shares[i].weight)
                continue;
            load += (double)loads[i];
            weight += plan->shares[i].weight;
        }
        level = load / weight;
    }
    return level;
}

void database_balance_plan(const struct rebalance_request *request, struct rebalance_plan *plan) {
    struct database databases[UNSHARDED_MAX];
    size_t count = find_databases(request, plan, databases);
    int64_t *loads = mem_alloc_zero(plan->share_count * sizeof(*loads));
    for (size_t i = 0; i < count; i++)
        loads[databases[i].from] += databases[i].weight;
    // This ends, since a move between nodes that stay lowers the sum of the squared loads.
    for (bool has_moved = true; has_moved;) {
        has_moved = false;
        for (size_t i = 0; i < count; i++)
            has_moved |= move_if_better(plan, loads, &databases[i]);
    }
    for (const struct database *database = databases; database < databases + count; database++) {
        if (database->to == database->from) continue;
        struct step *step =
            plan_add(&plan->steps, STEP_MOVE_SLOTS, plan->shares[database->from].node,
                     plan->shares[database->to].node);
        slot_set_add(&step->slots, database->slot);
        step_set_moving_intro(step);
    }
    double level = find_level(plan, loads);
    for (size_t i = 0; i < plan->share_count; i++) {
        double *weight = &plan->shares[i].weight;
        if (*weight > 0) *weight = fmax(level * *weight - (double)loads[i], SLOTS_MIN);
    }
    mem_free(loads);
}
