#include <criterion/criterion.h>

#include "server/base/unsharded.h"

static struct unsharded list_of(const char *text) {
    struct unsharded list = {0};
    cr_assert(unsharded_add_text(&list, bytes_of_text(text)));
    return list;
}

Test(unsharded, only_listed_databases_have_one_slot) {
    const struct unsharded list = list_of("1 255");
    cr_assert_eq(slot_of_key(&list, 1, BYTES_LITERAL("foo")), 13225);
    cr_assert_eq(slot_of_key(&list, 1, BYTES_LITERAL("{tag}")), 13225);
    const uint64_t others[] = {0, 2, 257, DATABASE_NONE, UINT64_C(1) << 32 | 1};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++)
        cr_assert_eq(slot_of_key(&list, others[i], BYTES_LITERAL("foo")), 12182);
    cr_assert_eq(unsharded_database_at(&list, slot_of_database(255)), 255);
    cr_assert_eq(unsharded_database_at(&list, slot_of_database(0)), DATABASE_NONE);
}

static bool fill_all_shards(unsigned first_db, unsigned shard_count) {
    unsigned used = 0;
    for (unsigned db = first_db; db < first_db + shard_count; db++)
        used |= 1u << (slot_of_database(db) * shard_count / SLOT_TAG_SLOTS);
    return used == (1u << shard_count) - 1;
}

Test(unsharded, the_first_databases_fall_on_different_shards) {
    for (unsigned shard_count = 2; shard_count <= 6; shard_count++)
        cr_assert(fill_all_shards(1, shard_count), "%u shards", shard_count);
    cr_assert(fill_all_shards(0, 2) && fill_all_shards(0, 3));
}

Test(unsharded, texts_are_sorted_and_checked) {
    struct unsharded list = list_of(" 255 2  0 2 ");
    const struct unsharded_text sorted = unsharded_format(&list);
    cr_assert_str_eq(sorted.text, "0 2 255");
    const char *const wrong[] = {"256", "-1", "1,2", "1 x", "99999999999999999999"};
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        cr_assert(!unsharded_add_text(&list, bytes_of_text(wrong[i])), "%s", wrong[i]);
}

Test(unsharded, the_longest_list_fits_into_an_annotation) {
    struct unsharded all = {.end = UNSHARDED_MAX};
    memset(all.bits, 0xff, sizeof(all.bits));
    const struct unsharded_text longest = unsharded_format(&all);
    const struct unsharded again = list_of(longest.text);
    cr_assert(unsharded_equal(&all, &again));
    cr_assert_lt(strlen(UNSHARDED_ANNOTATION "\r\n") + strlen(longest.text), 1024);
}

Test(unsharded, lists_of_sixteen_databases_have_different_checksums) {
    bool is_taken[1 << 16] = {true};
    cr_assert_eq(unsharded_checksum(&(struct unsharded){0}), 0);
    for (unsigned bits = 1; bits < 1 << 16; bits++) {
        const struct unsharded list = {16, {(uint8_t)bits, (uint8_t)(bits >> 8)}};
        uint16_t checksum = unsharded_checksum(&list);
        if (is_taken[checksum]) cr_assert_fail("%x", bits);
        is_taken[checksum] = true;
    }
}
