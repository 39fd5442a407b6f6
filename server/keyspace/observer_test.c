#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/keyspace/key.h"
#include "server/keyspace/observer.h"

enum { PLAIN = 0, OBSERVED = 20, OTHER = 21 }; /* The last two have the same tag. */

static void destroy_nothing(struct record *record UNUSED) {
}

static const struct data_type any_type = {.name = "any", .destroy = destroy_nothing};
static const struct data_type *const types[RECORD_TYPE_COUNT] = {
    [PLAIN] = &any_type, [OBSERVED] = &any_type, [OTHER] = &any_type};

/* The derived state is a log: "+name" for a key that is there, and "-name" for one that is gone. */
static void *create_log(void *state UNUSED) {
    return mem_alloc_zero(sizeof(struct buffer));
}

static void destroy_log(void *log) {
    buffer_deinit(log);
    mem_free(log);
}

static void log_change(void *state UNUSED, const struct key_change *change) {
    buffer_append_u8(change->derived, change->record != NULL ? '+' : '-');
    buffer_append_bytes(change->derived, change->key->name);
}

#define LOGGING                                                                                    \
    .types = 1u << OBSERVED, .create = create_log, .destroy = destroy_log,                         \
    .after_change = log_change
static const struct keyspace_observer of_keys = {.name = "keys", LOGGING};
static const struct keyspace_observer of_edits = {.name = "edits", .sees_edits = true, LOGGING};

static struct exclusive *exclusive;
static struct databases *served;

static void set_up(void) {
    served = databases_create(&(struct databases_options){.count = 2, .types = types});
    databases_observe(served, &of_keys);
    databases_observe(served, &of_edits);
    databases_serve(served);
    exclusive = exclusive_create();
    exclusive_begin(exclusive, NULL);
}

static void tear_down(void) {
    exclusive_end(exclusive, NULL);
    exclusive_destroy(exclusive);
    databases_destroy(served);
}

TestSuite(observer, .init = set_up, .fini = tear_down);

static struct key put(struct databases *databases, const char *name, unsigned type) {
    struct keyspace *keyspace = databases_whole(databases, 0);
    struct key key;
    key_init(&key, databases, 0, bytes_of_text(name));
    struct record *record = record_create(&(struct record_spec){.type = type, .key = key.name});
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    if (entry.record == NULL) {
        keyspace_insert_take(keyspace, &key, record);
    } else {
        keyspace_before_change(keyspace, &key, entry.record);
        keyspace_replace_take(keyspace, &key, &entry, record, false);
    }
    return key;
}

static bool has_logged(const struct keyspace_observer *observer, unsigned db, const char *text) {
    const struct buffer *log = databases_derived(served, db, observer);
    return log != NULL && bytes_equal_text(buffer_view(log), text);
}

Test(observer, has_no_state_without_keys_of_its_types) {
    put(served, "a", PLAIN);
    put(served, "b", OTHER);
    keyspace_settle();
    cr_assert_null(databases_derived(served, 0, &of_keys));
}

Test(observer, sees_keys_as_they_are_at_the_end_of_the_unit) {
    put(served, "a", PLAIN);
    put(served, "a", OBSERVED);
    put(served, "b", OBSERVED);
    put(served, "b", OTHER);
    cr_assert_null(databases_derived(served, 0, &of_keys));
    keyspace_settle();
    cr_assert(has_logged(&of_keys, 0, "+a-b"));
}

Test(observer, sees_a_change_in_place_only_if_it_asks) {
    struct keyspace *keyspace = databases_whole(served, 0);
    const struct key key = put(served, "a", OBSERVED);
    keyspace_settle();
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    keyspace_before_change(keyspace, &key, entry.record);
    cr_assert_eq(record_type(keyspace_set_deadline(keyspace, &key, &entry, INT64_MAX / 2)),
                 OBSERVED);
    keyspace_settle();
    cr_assert(has_logged(&of_keys, 0, "+a"));
    cr_assert(has_logged(&of_edits, 0, "+a+a"));
}

Test(observer, sees_all_keys_of_a_large_unit) {
    struct buffer expected = {0};
    for (int i = 0; i < 1000; i++) {
        char name[16];
        snprintf(name, sizeof(name), "%d", i);
        put(served, name, OBSERVED);
        buffer_append_format(&expected, "+%s", name);
    }
    keyspace_settle();
    cr_assert(
        bytes_equal(buffer_view(databases_derived(served, 0, &of_keys)), buffer_view(&expected)));
    buffer_deinit(&expected);
}

Test(observer, state_is_swapped_and_flushed_with_its_keys) {
    put(served, "a", OBSERVED);
    databases_swap(served, 0, 1);
    put(served, "b", OBSERVED);
    databases_flush(served, 0, false);
    cr_assert(has_logged(&of_keys, 1, "+a"));
    cr_assert_null(databases_derived(served, 0, &of_keys));
}

Test(observer, state_is_built_during_a_load_and_adopted) {
    struct databases *loaded = databases_create_sibling(served);
    put(loaded, "new", OBSERVED);
    cr_assert_not_null(databases_derived(loaded, 0, &of_keys));
    put(served, "old", OBSERVED);
    databases_adopt(served, loaded);
    cr_assert(has_logged(&of_keys, 0, "+new"));
}
