#include <criterion/criterion.h>

#include "server/keyspace/key.h"
#include "server/waiting/tracked_keys.h"

static const struct data_type *const no_types[RECORD_TYPE_COUNT];

Test(tracked_keys, are_known_with_their_readers_until_they_are_forgotten) {
    struct databases *databases = databases_create(
        &(struct databases_options){.count = 1, .is_cluster = true, .types = no_types});
    const struct table_hasher *hasher = databases_hasher(databases);
    struct tracked_counts counts = {0};
    struct key keys[2];
    key_init(&keys[0], databases, 0, BYTES_LITERAL("{a}first"));
    key_init(&keys[1], databases, 0, BYTES_LITERAL("{a}second"));
    struct slot *slot = databases_slot(databases, keys[0].slot);
    struct table_entry entry;
    cr_assert_null(tracked_keys_find(slot, &keys[0], &entry));
    tracked_keys_add(&counts, databases, &keys[0], 10);
    tracked_keys_add(&counts, databases, &keys[0], 11);
    tracked_keys_add(&counts, databases, &keys[0], 10);
    tracked_keys_add(&counts, databases, &keys[1], 10);
    cr_assert(counts.keys == 2 && counts.items == 3);
    const struct session_ids *ids = tracked_keys_find(slot, &keys[0], &entry);
    cr_assert_eq(ids->count, 2u);
    tracked_keys_forget(&counts, slot, &entry, hasher);
    cr_assert_null(tracked_keys_find(slot, &keys[0], &entry));
    cr_assert_not_null(tracked_keys_find(slot, &keys[1], &entry));
    tracked_keys_forget_slot(&counts, slot, hasher);
    cr_assert(counts.keys == 0 && counts.items == 0 && slot->listeners == NULL);
    databases_destroy(databases);
}

Test(tracked_keys, a_prefix_goes_with_its_last_session) {
    struct tracked_prefixes prefixes = {0};
    tracked_prefixes_add(&prefixes, BYTES_LITERAL("user:"), 1);
    tracked_prefixes_add(&prefixes, BYTES_LITERAL("user:"), 2);
    tracked_prefixes_add(&prefixes, BYTES_LITERAL(""), 2);
    cr_assert_eq(prefixes.count, 2u);
    tracked_prefixes_remove(&prefixes, BYTES_LITERAL("user:"), 1);
    cr_assert_eq(prefixes.count, 2u);
    tracked_prefixes_remove(&prefixes, BYTES_LITERAL("user:"), 2);
    cr_assert_eq(prefixes.count, 1u);
    cr_assert_eq(prefixes.items[0].text.len, 0u);
    tracked_prefixes_remove(&prefixes, BYTES_LITERAL(""), 2);
    tracked_prefixes_deinit(&prefixes);
    cr_assert(tracking_overlaps(BYTES_LITERAL("user"), BYTES_LITERAL("user:1")));
    cr_assert(!tracking_overlaps(BYTES_LITERAL("user"), BYTES_LITERAL("use:r")));
}
