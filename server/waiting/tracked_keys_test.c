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
    cr_assert_not_null(tracked_prefixes_next(&prefixes, BYTES_LITERAL(""), &(uint32_t){0}));
    tracked_prefixes_remove(&prefixes, BYTES_LITERAL(""), 2);
    tracked_prefixes_deinit(&prefixes);
    cr_assert(tracking_overlaps(BYTES_LITERAL("user"), BYTES_LITERAL("user:1")));
    cr_assert(!tracking_overlaps(BYTES_LITERAL("user"), BYTES_LITERAL("use:r")));
}

/* One text of the letters a and b for each number above 0. */
static struct bytes text_of(unsigned number, uint8_t *out) {
    size_t len = 0;
    for (; number > 1; number /= 2)
        out[len++] = number % 2 == 0 ? 'a' : 'b';
    return bytes_of(out, len);
}

Test(tracked_keys, a_key_finds_exactly_its_prefixes) {
    enum { COUNT = 64, STRIDE = 37 };
    struct tracked_prefixes prefixes = {0};
    uint8_t text[8];
    uint8_t name[8];
    uint64_t present = 0;
    for (unsigned step = 0; step < 2 * COUNT; step++) {
        unsigned id = step * STRIDE % COUNT;
        present ^= UINT64_C(1) << id;
        cr_assert_eq(tracked_prefixes_add(&prefixes, text_of(id + 1, text), id), step < COUNT);
        if (step >= COUNT) tracked_prefixes_remove(&prefixes, text_of(id + 1, text), id);
        for (unsigned number = 1; number < 2 * COUNT; number++) {
            struct bytes key = text_of(number, name);
            uint64_t fitting = 0;
            for (unsigned i = 0; i < COUNT; i++) {
                struct bytes prefix = text_of(i + 1, text);
                if (prefix.len <= key.len && tracking_overlaps(prefix, key))
                    fitting |= UINT64_C(1) << i;
            }
            uint64_t found = 0;
            uint32_t cursor = 0;
            for (const struct session_ids *ids;
                 (ids = tracked_prefixes_next(&prefixes, key, &cursor)) != NULL;)
                found += UINT64_C(1) << ids->items[0];
            cr_assert_eq(found, fitting & present);
        }
    }
    cr_assert_eq(prefixes.length_count, 0u);
    tracked_prefixes_deinit(&prefixes);
}

Test(tracked_keys, the_first_overlap_is_that_of_comparing_all_pairs) {
    enum { COUNT = 4 };
    for (unsigned choice = 0; choice < 1u << (3 * COUNT); choice++) {
        uint8_t texts[COUNT][8];
        struct bytes prefixes[COUNT];
        uint32_t first = COUNT;
        for (uint32_t i = COUNT; i-- > 0;) {
            prefixes[i] = text_of(1 + (choice >> (3 * i)) % 8, texts[i]);
            for (uint32_t k = i + 1; k < COUNT; k++) {
                if (tracking_overlaps(prefixes[i], prefixes[k])) first = i;
            }
        }
        cr_assert_eq(tracking_first_overlap(prefixes, COUNT), first);
    }
}
