#include <criterion/criterion.h>

#include "clusterbus/core/slot_map.h"

Test(slot_map, a_claim_takes_an_unassigned_slot_under_any_epoch) {
    struct slot_map *map = slot_map_create();
    cr_assert(!slot_map_claim_is_stale(map, 7, 1, 0));
    slot_map_assign(map, 7, 1);
    cr_assert_eq(slot_map_owner(map, 7), 1);
    cr_assert_eq(slot_map_count(map, 1), 1u);
    cr_assert(slot_bits_has(slot_map_bitmap_view(map, 1), 7));
    slot_map_destroy(map);
}

Test(slot_map, a_claim_with_an_equal_or_smaller_epoch_is_stale) {
    struct slot_map *map = slot_map_create();
    slot_map_assign(map, 7, 1);
    slot_map_set_epoch(map, 1, 5);
    cr_assert(slot_map_claim_is_stale(map, 7, 2, 4));
    cr_assert(slot_map_claim_is_stale(map, 7, 2, 5));
    cr_assert(!slot_map_claim_is_stale(map, 7, 2, 6));
    slot_map_assign(map, 7, 2);
    cr_assert_eq(slot_map_owner(map, 7), 2);
    cr_assert_eq(slot_map_count(map, 1), 0u);
    slot_map_destroy(map);
}

Test(slot_map, a_slot_that_its_owner_stopped_claiming_goes_to_whoever_claims_it) {
    struct slot_map *map = slot_map_create();
    uint8_t claimed[BUS_SLOT_BYTES];
    slot_map_assign(map, 7, 1);
    slot_map_set_epoch(map, 1, 5);
    slot_map_mark_unclaimed(map, 7, true);
    slot_map_copy_claimed(map, 1, claimed);
    cr_assert(!slot_bits_has(claimed, 7));
    cr_assert_eq(slot_map_owner(map, 7), 1);
    cr_assert(!slot_map_claim_is_stale(map, 7, 2, 1));
    slot_map_assign(map, 7, 2);
    cr_assert_eq(slot_map_owner(map, 7), 2);
    cr_assert(!slot_map_is_unclaimed(map, 7));
    slot_map_destroy(map);
}

Test(slot_map, open_slots_are_counted) {
    struct slot_map *map = slot_map_create();
    slot_map_set_migrating(map, 3, 2);
    slot_map_set_migrating(map, 3, 4);
    slot_map_set_importing(map, 9, 2);
    cr_assert_eq(slot_map_migrating_count(map), 1u);
    cr_assert_eq(slot_map_migrating(map, 3), 4);
    slot_map_set_migrating(map, 3, MEMBER_NONE);
    cr_assert_eq(slot_map_migrating_count(map), 0u);
    cr_assert_eq(slot_map_importing_count(map), 1u);
    slot_map_destroy(map);
}

Test(slot_map, open_slots_are_found_in_order) {
    static const uint16_t slots[] = {0, 1, 63, 64, 500, 16383};
    struct slot_map *map = slot_map_create();
    cr_assert_eq(slot_map_next_open(map, 0), BUS_SLOT_COUNT);
    for (size_t i = 0; i < ARRAY_COUNT(slots); i++) {
        slot_map_set_importing(map, slots[i], 1);
        if (i % 2 == 0) slot_map_set_migrating(map, slots[i], 2);
    }
    uint32_t slot = 0;
    for (size_t i = 0; i < ARRAY_COUNT(slots); i++) {
        slot = slot_map_next_open(map, slot);
        cr_assert_eq(slot, slots[i]);
        slot_map_set_importing(map, slots[i], MEMBER_NONE);
        cr_assert_eq(slot_map_next_open(map, slot) == slot, i % 2 == 0);
        slot++;
    }
    cr_assert_eq(slot_map_next_open(map, slot), BUS_SLOT_COUNT);
    slot_map_destroy(map);
}

Test(slot_map, runs_of_a_bitmap_are_found) {
    uint8_t bitmap[BUS_SLOT_BYTES] = {0};
    for (uint16_t slot = 60; slot < 200; slot++)
        slot_bits_add(bitmap, slot);
    slot_bits_add(bitmap, BUS_SLOT_COUNT - 1);
    cr_assert_eq(slot_bits_next(bitmap, 0, true), 60u);
    cr_assert_eq(slot_bits_next(bitmap, 60, false), 200u);
    cr_assert_eq(slot_bits_next(bitmap, 200, true), BUS_SLOT_COUNT - 1);
    cr_assert_eq(slot_bits_next(bitmap, BUS_SLOT_COUNT - 1, false), BUS_SLOT_COUNT);
    cr_assert_eq(slot_bits_next(bitmap, BUS_SLOT_COUNT, true), BUS_SLOT_COUNT);
}

Test(slot_map, a_word_of_slots_is_assigned_like_each_of_them) {
    struct slot_map *map = slot_map_create();
    slot_map_assign_word(map, 64, 1);
    slot_map_assign_word(map, 128, 1);
    slot_map_mark_unclaimed(map, 70, true);
    slot_map_assign_word(map, 64, 2);
    for (uint16_t slot = 0; slot < 256; slot++) {
        uint16_t owner = slot / 64 == 1 ? 2 : slot / 64 == 2 ? 1 : MEMBER_NONE;
        cr_assert_eq(slot_map_owner(map, slot), owner);
        cr_assert_eq(slot_bits_has(slot_map_bitmap_view(map, 1), slot), owner == 1);
        cr_assert_eq(slot_bits_has(slot_map_bitmap_view(map, 2), slot), owner == 2);
        cr_assert_eq(slot_map_is_unclaimed(map, slot), owner == MEMBER_NONE);
    }
    cr_assert_eq(slot_map_count(map, 1), 64u);
    cr_assert_eq(slot_map_assigned_count(map), 128u);
    slot_map_assign(map, 63, 2);
    slot_map_assign(map, 127, 1);
    cr_assert(!slot_map_is_uniform(map, 0) && !slot_map_is_uniform(map, 64));
    cr_assert(slot_map_is_uniform(map, 128) && slot_map_is_uniform(map, 192));
    slot_map_destroy(map);
}
