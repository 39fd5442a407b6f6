#include <pthread.h>
#include <signal.h>
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/turn.h"
#include "server/keyspace/key.h"
#include "server/keyspace/keyspace.h"

static const struct data_type *const no_types[RECORD_TYPE_COUNT];

static struct databases *create_served(void) {
    struct databases *databases =
        databases_create(&(struct databases_options){.count = 2, .types = no_types});
    databases_serve(databases);
    return databases;
}

static void *take_lock(void *arg) {
    slot_lock_acquire(arg);
    return NULL;
}

static void lock_on_another_thread(struct slot_lock *lock) {
    pthread_t thread;
    cr_assert_eq(pthread_create(&thread, NULL, take_lock, lock), 0);
    pthread_join(thread, NULL);
}

Test(keyspace, is_had_with_its_slot_locked) {
    struct databases *databases = create_served();
    struct slot_lock *lock = &databases_slot(databases, 7)->lock;
    slot_lock_acquire(lock);
    cr_assert_not_null(databases_keyspace(databases, 0, 7));
    slot_lock_release(lock);
    databases_destroy(databases);
}

Test(keyspace, is_had_with_everything_parked) {
    struct databases *databases = create_served();
    struct exclusive *exclusive = exclusive_create();
    exclusive_begin(exclusive, NULL);
    cr_assert_not_null(databases_whole(databases, 0));
    cr_assert_not_null(databases_keyspace(databases, 1, 7));
    exclusive_end(exclusive, NULL);
    exclusive_destroy(exclusive);
    databases_destroy(databases);
}

Test(keyspace, is_not_had_with_nothing_locked, .signal = SIGABRT) {
    databases_keyspace(create_served(), 0, 7);
}

Test(keyspace, is_not_had_with_another_slot_locked, .signal = SIGABRT) {
    struct databases *databases = create_served();
    slot_lock_acquire(&databases_slot(databases, 8)->lock);
    databases_keyspace(databases, 0, 7);
}

Test(keyspace, is_not_had_with_a_lock_of_another_thread, .signal = SIGABRT) {
    struct databases *databases = create_served();
    lock_on_another_thread(&databases_slot(databases, 7)->lock);
    databases_keyspace(databases, 0, 7);
}

Test(keyspace, finds_no_key_whose_slot_is_not_locked, .signal = SIGABRT) {
    struct databases *databases = create_served();
    slot_lock_acquire(&databases_slot(databases, 8)->lock);
    const struct keyspace *keyspace = databases_keyspace(databases, 0, 8);
    keyspace_find(keyspace, &(struct key){.name = BYTES_LITERAL("k"), .slot = 7});
}

Test(keyspace, has_room_for_what_is_announced) {
    struct databases *databases =
        databases_create(&(struct databases_options){.count = 2, .types = no_types});
    struct keyspace *first = databases_whole(databases, 0);
    struct keyspace *second = databases_whole(databases, 1);
    keyspace_expect(first, 50 * SLOT_COUNT);
    keyspace_expect(second, 10); // Forgetting one of them does not forget the other.
    keyspace_make_room(first, 7);
    keyspace_make_room(second, 7);
    cr_expect_geq(keyspace_table(first, 7)->bucket_count * 9, 50);
    cr_expect_eq(keyspace_table(second, 7)->bucket_count, 0);
    databases_destroy(databases);
}

/* -- deadlines that are a replica's own -- */

static void destroy_nothing(struct record *record) {
    (void)record;
}

static const struct data_type text_type = {.name = "string", .destroy = destroy_nothing};
static const struct data_type *const text_types[RECORD_TYPE_COUNT] = {&text_type};

static struct databases *create_with_texts(void) {
    return databases_create(&(struct databases_options){.count = 1, .types = text_types});
}

static struct key put(struct databases *databases, const char *name, int64_t deadline_ms) {
    struct key key;
    key_init(&key, databases, 0, bytes_of_text(name));
    struct record *record = record_create(
        &(struct record_spec){.key = key.name, .has_deadline = true, .deadline_ms = deadline_ms});
    keyspace_insert_take(databases_whole(databases, 0), &key, record);
    return key;
}

Test(keyspace, knows_which_deadlines_are_its_own) {
    struct databases *databases = create_with_texts();
    struct keyspace *keyspace = databases_whole(databases, 0);
    const int64_t at_ms = 4000000000000;
    struct key own = put(databases, "own", at_ms);
    put(databases, "other", at_ms);
    cr_expect_eq(databases_own_count(databases, 0), 0);
    keyspace_own_deadline(keyspace, &own, at_ms);
    keyspace_own_deadline(keyspace, &own, at_ms + 1); // Remembering a key twice counts once.
    cr_expect_eq(databases_own_count(databases, 0), 1);
    uint32_t until = table_coarse_deadline(at_ms + 1000);
    cr_expect_eq(databases_next_due(databases, 0, 0, until, true), own.slot);
    cr_expect_eq(databases_next_due(databases, 0, own.slot + 1u, until, true), SLOT_COUNT);
    databases_destroy(databases);
}

Test(keyspace, forgets_a_deadline_that_is_no_longer_its_own) {
    struct databases *databases = create_with_texts();
    struct keyspace *keyspace = databases_whole(databases, 0);
    const int64_t at_ms = 4000000000000;
    struct key changed = put(databases, "changed", at_ms);
    struct key deleted = put(databases, "deleted", at_ms);
    struct key replaced = put(databases, "replaced", at_ms);
    keyspace_own_deadline(keyspace, &changed, at_ms);
    keyspace_own_deadline(keyspace, &deleted, at_ms);
    keyspace_own_deadline(keyspace, &replaced, at_ms);
    struct table_entry entry = keyspace_find_entry(keyspace, &changed);
    keyspace_set_deadline(keyspace, &changed, &entry, at_ms);
    cr_expect_eq(databases_own_count(databases, 0), 2);
    entry = keyspace_find_entry(keyspace, &deleted);
    keyspace_delete(keyspace, &deleted, &entry, false);
    cr_expect_eq(databases_own_count(databases, 0), 1);
    entry = keyspace_find_entry(keyspace, &replaced);
    keyspace_replace_take(keyspace, &replaced, &entry,
                          record_create(&(struct record_spec){.key = replaced.name}), false);
    cr_expect_eq(databases_own_count(databases, 0), 0);
    databases_destroy(databases);
}

Test(keyspace, finds_a_hash_tag_anywhere_in_a_name_of_any_length) {
    struct databases *databases =
        databases_create(&(struct databases_options){.count = 1, .is_cluster = true});
    uint8_t name[48];
    for (size_t len = 0; len <= 40; len++) {
        for (size_t at = 0; at <= len; at++) {
            memset(name, 'a', sizeof(name));
            name[at] = '{';
            name[at + 2] = '}';
            struct key key;
            key_init(&key, databases, 0, bytes_of(name, len));
            cr_assert_eq(key.slot, slot_of_name(at + 2 < len ? BYTES_LITERAL("a") : key.name));
        }
    }
    databases_destroy(databases);
}

Test(keyspace, counts_the_bytes_of_its_tables_through_all_changes) {
    struct databases *databases = databases_create(
        &(struct databases_options){.count = 1, .is_cluster = true, .types = text_types});
    struct keyspace *keyspace = databases_whole(databases, 0);
    const struct table *table = keyspace_table(keyspace, slot_of_name(BYTES_LITERAL("a")));
    enum { KEYS = 2000, GROWTH_BYTES_MAX = 64 }; // A resize has a small struct of its own.
    bool has_grown = false;
    for (unsigned i = 0; i < 3 * KEYS; i++) {
        char name[32];
        struct key key;
        key_init(&key, databases, 0, bytes_of(name, (size_t)sprintf(name, "{a}%u", i % KEYS)));
        struct table_entry entry = keyspace_find_entry(keyspace, &key);
        if (i < KEYS) {
            keyspace_insert_take(keyspace, &key,
                                 record_create(&(struct record_spec){.key = key.name}));
        } else if (i < 2 * KEYS) {
            keyspace_set_deadline(keyspace, &key, &entry, 4000000000000);
        } else {
            keyspace_delete(keyspace, &key, &entry, false);
        }
        size_t counted = keyspace_table_bytes(keyspace);
        size_t growth = table_growth_memory(table);
        has_grown = has_grown || growth > 0;
        // table_estimate_memory does not see the chains of old buckets.
        size_t measured = table_estimate_memory(table);
        if (databases_growth_bytes(databases) != growth || counted < measured ||
            counted > measured + (growth == 0 ? 0 : growth + GROWTH_BYTES_MAX))
            cr_assert_fail("step %u: %zu bytes counted, %zu measured", i, counted, measured);
    }
    cr_assert(has_grown);
    cr_assert_eq(keyspace_table_bytes(keyspace), 0);
    databases_destroy(databases);
}
