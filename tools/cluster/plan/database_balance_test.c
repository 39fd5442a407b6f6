#include <criterion/criterion.h>

#include "tools/cluster/plan/database_balance.h"

enum { NODES = 3, SLOT_BYTES = 1000 };

static const struct example {
    uint64_t sizes[2]; /* Of databases 1 and 2, in ordinary slots. */
    double weights[NODES];
    int owners[2];
    int slot_counts[NODES];
} examples[] = {
    {{1, 1}, {1, 1, 1}, {0, 1}, {5461, 5461, 5461}},
    {{3000, 1}, {1, 1, 1}, {0, 1}, {3461, 6461, 6461}},
    {{1000000, 2000}, {1, 1, 1}, {0, 1}, {3, 7191, 9190}},
    {{1000000, 2000}, {0, 1, 1}, {2, 1}, {0, 16381, 3}},
    {{3616, 1}, {2, 1, 1}, {0, 1}, {6384, 5000, 5000}},
};

/* Returns the number of steps. */
static size_t rebalance(const struct rebalance_request *request) {
    struct rebalance_plan plan;
    rebalance_plan_compute(request, &plan);
    size_t count = plan.steps.count;
    for (size_t i = 0; i < count; i++) {
        const struct step *step = &plan.steps.items[i];
        cr_assert(slot_set_contains(&step->node->slots, &step->slots));
        slot_set_remove_all(&step->node->slots, &step->slots);
        slot_set_add_all(&step->other->slots, &step->slots);
    }
    rebalance_plan_deinit(&plan);
    return count;
}

Test(database_balance, databases_of_one_shard_part_and_count_by_their_memory) {
    for (size_t i = 0; i < ARRAY_COUNT(examples); i++) {
        const struct example *example = &examples[i];
        struct cluster_node nodes[NODES] = {{.id = "a", .is_reachable = true},
                                            {.id = "b", .is_reachable = true},
                                            {.id = "c", .is_reachable = true}};
        struct cluster_node *items[] = {&nodes[0], &nodes[1], &nodes[2]};
        uint64_t bytes[CLUSTER_SLOTS];
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            bytes[slot] = SLOT_BYTES;
            slot_set_add(&nodes[0].slots, slot);
        }
        for (unsigned db = 1; db <= 2; db++)
            bytes[slot_of_database(db)] *= example->sizes[db - 1];
        struct rebalance_request request = {
            .nodes = &(struct node_list){.items = items, .count = NODES},
            .weights = example->weights,
            .slot_bytes = bytes,
            .threshold = 2,
            .uses_empty_primaries = true,
        };
        cr_assert(unsharded_add_text(&request.unsharded, BYTES_LITERAL("1 2")));
        cr_assert_gt(rebalance(&request), 0);
        for (unsigned db = 1; db <= 2; db++)
            cr_assert(slot_set_has(&nodes[example->owners[db - 1]].slots, slot_of_database(db)),
                      "example %zu", i);
        for (size_t k = 0; k < NODES; k++) {
            int count = (int)slot_set_count(&nodes[k].slots);
            cr_assert_leq(abs(count - example->slot_counts[k]), 2, "example %zu: %d", i, count);
        }
        cr_assert_eq(rebalance(&request), 0, "example %zu", i);
    }
}
