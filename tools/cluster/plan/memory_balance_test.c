#include <criterion/criterion.h>

#include "tools/cluster/plan/memory_balance.h"

Test(memory_balance, refuses_moves_without_room_unless_they_relieve_a_full_node) {
    static const struct {
        uint64_t source, target, moved;
        bool evicts, is_shrink, fits;
    } cases[] = {
        {40, 50, 40, .is_shrink = true, .fits = true},
        {48, 50, 48, .is_shrink = true},
        {100, 100, 100, .evicts = true, .is_shrink = true},
        {0, 120, 0, .is_shrink = true, .fits = true},
        {70, 70, 40, .evicts = true},
        {100, 94, 3, .fits = true},
        {100, 94, 10, .fits = false},
        {100, 100, 10, .evicts = true, .fits = true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        int64_t moved = (int64_t)cases[i].moved;
        struct memory_use uses[] = {
            {100, cases[i].source, -moved, .is_emptied = cases[i].is_shrink},
            {100, cases[i].target, moved, .evicts = cases[i].evicts},
        };
        cr_assert_eq(memory_find_overfull(uses, 2), cases[i].fits ? 2 : 1, "case %zu", i);
        uses[1].limit_bytes = 0;
        cr_assert_eq(memory_find_overfull(uses, 2), 2);
    }
}

/* One node has the slots 0 to 2 and gives slot 2 to the other, which has slot 3. */
Test(memory_balance, keeps_even_memory_and_lets_a_growth_go_on) {
    static const struct {
        uint64_t kilobytes[4];
        bool is_kept;
    } cases[] = {
        {{100, 100, 100, 300}, true},  {{100, 100, 100, 500}, true}, {{150, 160, 0, 300}, true},
        {{100, 100, 100, 100}, false}, {{900, 0, 0, 0}, false},      {{1, 1, 1, 3}, false},
    };
    static struct cluster_node pair[2];
    static uint64_t bytes[CLUSTER_SLOTS];
    struct node_list nodes = {.items = (struct cluster_node *[]){&pair[0], &pair[1]}, .count = 2};
    struct plan plan = {0};
    slot_set_add(&plan_add(&plan, STEP_MOVE_SLOTS, &pair[0], &pair[1])->slots, 2);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (unsigned slot = 0; slot < 4; slot++) {
            slot_set_add(&pair[slot / 3].slots, slot);
            bytes[slot] = cases[i].kilobytes[slot] * 1024;
        }
        cr_assert_eq(memory_is_better_without(&plan, &nodes, bytes), cases[i].is_kept, "case %zu",
                     i);
    }
    plan_deinit(&plan);
}
