#include <criterion/criterion.h>

#include "server/waiting/recent_changes.h"

Test(recent_changes, knows_a_key_until_the_ring_is_full_or_forgotten) {
    struct recent_changes changes = {0};
    const struct key key = {BYTES_LITERAL("key"), 1, 0};
    const struct key other = {BYTES_LITERAL("other"), 1, 0};
    cr_assert_not(recent_changes_are_wanted(&changes));
    cr_assert_eq(recent_changes_find(&changes, 0, 0, &key), HISTORY_UNKNOWN);
    uint64_t before = recent_changes_begin(&changes);
    recent_changes_add(&changes, 0, &key);
    uint64_t after = recent_changes_begin(&changes);
    cr_assert_eq(recent_changes_find(&changes, before, 0, &key), HISTORY_CHANGED);
    cr_assert_eq(recent_changes_find(&changes, before, 1, &key), HISTORY_UNCHANGED);
    for (unsigned i = 1; i < RECENT_CHANGES_MAX; i++)
        recent_changes_add(&changes, 0, &other);
    cr_assert_eq(recent_changes_find(&changes, after, 0, &key), HISTORY_UNCHANGED);
    recent_changes_add(&changes, 0, &other);
    cr_assert_not(recent_changes_are_wanted(&changes));
    cr_assert_eq(recent_changes_find(&changes, after, 0, &key), HISTORY_UNKNOWN);
    after = recent_changes_begin(&changes);
    recent_changes_forget(&changes);
    cr_assert_eq(recent_changes_find(&changes, after, 0, &key), HISTORY_UNKNOWN);
    recent_changes_deinit(&changes);
}
