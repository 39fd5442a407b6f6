#include <criterion/criterion.h>

#include "clusterbus/topology/shared_state.h"
#include "server/base/mem.h"

static struct buffer state, change, items;

static void tear_down(void) {
    buffer_deinit(&state);
    buffer_deinit(&change);
    buffer_deinit(&items);
}

TestSuite(shared_state, .fini = tear_down);

static struct shared_state now(void) {
    struct shared_state decoded;
    cr_assert_eq(shared_state_decode(buffer_view(&state), &decoded), STATUS_OK);
    return decoded;
}

/* NULL removes. */
static void put(enum shared_kind kind, const char *name, const char *value) {
    shared_item_encode(&(struct shared_item){kind, value != NULL, bytes_of_text(name),
                                             bytes_of_text(value != NULL ? value : "")},
                       &items);
}

static enum status apply_change(void) {
    struct buffer next = {0};
    enum status status = shared_state_apply(buffer_view(&state), buffer_view(&change), &next);
    buffer_deinit(status == STATUS_OK ? &state : &next);
    if (status == STATUS_OK) state = next;
    return status;
}

static enum status commit(uint64_t id, bool is_on) {
    struct shared_state old = now();
    buffer_clear(&change);
    shared_state_encode_next(&old, old.version, id, is_on, buffer_view(&items), &change);
    buffer_clear(&items);
    return apply_change();
}

Test(shared_state, a_change_sets_and_removes_items_and_counts_once) {
    put(SHARED_USER, "a", "1");
    put(SHARED_USER, "b", "2");
    put(SHARED_OPTION, "a", "3");
    cr_assert_eq(commit(1, true), STATUS_OK);
    put(SHARED_USER, "a", NULL);
    put(SHARED_USER, "c", NULL);
    put(SHARED_LIBRARY, "", "");
    put(SHARED_OPTION, "a", "4");
    cr_assert_eq(commit(2, true), STATUS_OK);
    cr_assert_eq(apply_change(), STATUS_STALE_EPOCH);
    put(SHARED_USER, "b", "2");
    put(SHARED_LIBRARY, "", "");
    put(SHARED_OPTION, "a", "4");
    cr_assert(bytes_equal(now().items, buffer_view(&items)));
    buffer_clear(&items);
    put(SHARED_LIBRARY, "", "");
    cr_assert(bytes_equal(shared_items_of_kind(now().items, SHARED_LIBRARY), buffer_view(&items)));
    buffer_clear(&items);
    cr_assert_eq(commit(3, false), STATUS_OK);
    cr_assert(now().version == 3 && !now().is_on && now().items.len == 0);
}

Test(shared_state, a_whole_state_begins_only_a_log_that_has_none) {
    for (uint64_t id = 1; id <= SHARED_IDS_MAX + 1; id++)
        cr_assert_eq(commit(id, true), STATUS_OK);
    buffer_clear(&change);
    buffer_append_bytes(&change, buffer_view(&state));
    cr_assert_eq(apply_change(), STATUS_STALE_EPOCH);
    buffer_clear(&state);
    cr_assert_eq(apply_change(), STATUS_OK);
    struct shared_state decoded = now();
    cr_assert_eq(decoded.version, SHARED_IDS_MAX + 1);
    cr_assert(shared_state_has_id(&decoded, 2) && !shared_state_has_id(&decoded, 1));
}

Test(shared_state, items_out_of_order_or_beyond_the_limit_are_refused) {
    put(SHARED_USER, "b", "");
    put(SHARED_USER, "a", "");
    cr_assert_eq(commit(1, true), STATUS_BAD_FORMAT);
    put(SHARED_USER, "a", NULL);
    cr_assert_eq(commit(1, true), STATUS_BAD_FORMAT);
    char *half = mem_alloc_zero(SHARED_STATE_MAX_BYTES / 2 + 1);
    memset(half, 'x', SHARED_STATE_MAX_BYTES / 2);
    put(SHARED_LIBRARY, "a", half);
    cr_assert_eq(commit(1, true), STATUS_OK);
    put(SHARED_LIBRARY, "b", half);
    cr_assert_eq(commit(2, true), STATUS_TOO_BIG);
    mem_free(half);
}
