#include <criterion/criterion.h>

#include "server/keyspace/key.h"
#include "server/keyspace/large_keys.h"

static void destroy_nothing(struct record *record UNUSED) {
}

/* The tests keep a value's size in its access clock. */
static size_t size_in_clock(const struct record *record) {
    return record_access(record);
}

static const struct data_type any_type = {
    .name = "any", .destroy = destroy_nothing, .memory_used = size_in_clock};
static const struct data_type *const types[RECORD_TYPE_COUNT] = {&any_type};
static struct databases *databases;
static uint64_t listed[LARGE_KEYS_MAX];

/* Fills the table with huge keys. */
static void set_up(void) {
    databases = databases_create(&(struct databases_options){.count = 2, .types = types});
    for (uint64_t locator = 1; locator <= UINT64_C(4) * LARGE_KEYS_MAX; locator++)
        large_keys_offer(databases, locator, 1 << 30);
}

static void tear_down(void) {
    databases_destroy(databases);
}

TestSuite(large_keys, .init = set_up, .fini = tear_down);

static struct key add_key(unsigned db, uint32_t bytes) {
    struct key key;
    key_init(&key, databases, db, BYTES_LITERAL("key"));
    struct record *record = record_create(&(struct record_spec){.key = key.name});
    record_set_access(record, bytes);
    keyspace_insert_take(databases_whole(databases, db), &key, record);
    large_keys_note(databases, &key, record);
    return key;
}

Test(large_keys, are_forgotten_when_the_last_database_is_flushed) {
    add_key(0, 0);
    add_key(1, 0);
    databases_flush(databases, 0, false);
    cr_expect_eq(large_keys_list(databases, listed), LARGE_KEYS_MAX);
    databases_flush(databases, 1, false);
    cr_expect_eq(large_keys_list(databases, listed), 0);
}

Test(large_keys, are_replaced_by_those_of_a_load) {
    struct databases *loaded = databases_create_sibling(databases);
    uint64_t locator = large_keys_locator(7, 0);
    large_keys_offer(loaded, locator, 1 << 20);
    databases_adopt(databases, loaded);
    cr_assert_eq(large_keys_list(databases, listed), 1);
    cr_expect_eq(listed[0], locator);
}

/* Offers enough keys of medium size to replace every smaller entry. */
static bool outlasts_medium_keys(const struct key *key) {
    for (uint64_t locator = 1; locator <= UINT64_C(4) * LARGE_KEYS_MAX; locator++)
        large_keys_offer(databases, locator, 1 << 16);
    bool is_listed = false;
    for (uint32_t i = large_keys_list(databases, listed); i > 0; i--)
        is_listed |= listed[i - 1] == large_keys_locator(key->slot, key->order);
    return is_listed;
}

Test(large_keys, stand_for_the_largest_key_of_their_name) {
    large_keys_clear(databases);
    const struct key key = add_key(0, 1 << 20);
    add_key(1, LARGE_KEY_MIN_BYTES);
    cr_expect(outlasts_medium_keys(&key));
}

Test(large_keys, follow_a_renamed_key) {
    large_keys_clear(databases);
    const struct key key = add_key(0, 1 << 20);
    struct key first, second;
    key_init(&first, databases, 0, BYTES_LITERAL("first"));
    key_init(&second, databases, 0, BYTES_LITERAL("second"));
    large_keys_rename(databases, &key, &first, NULL); // As in database 1, beside a namesake.
    cr_expect(outlasts_medium_keys(&key) && outlasts_medium_keys(&first));
    databases_flush(databases, 0, false);
    large_keys_offer(databases, large_keys_locator(key.slot, key.order), 1 << 20);
    large_keys_rename(databases, &key, &second, NULL);
    cr_expect_not(outlasts_medium_keys(&key));
    cr_expect(outlasts_medium_keys(&second));
}
