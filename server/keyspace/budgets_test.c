#include <stdio.h>

#include <criterion/criterion.h>

#include "server/keyspace/budgets.h"
#include "server/keyspace/key.h"
#include "server/keyspace/observer.h"

enum { KEYS = 20000 };

static void destroy_nothing(struct record *record UNUSED) {
}

static size_t uses_nothing(const struct record *record UNUSED) {
    return 0;
}

static const struct data_type any_type = {
    .name = "any", .destroy = destroy_nothing, .memory_used = uses_nothing};
static const struct data_type *const types[RECORD_TYPE_COUNT] = {&any_type};

static struct exclusive *exclusive;
static struct databases *served;
static struct rng rng;

static void set_up(void) {
    served = databases_create(
        &(struct databases_options){.count = 2, .is_cluster = true, .types = types});
    databases_serve(served);
    exclusive = exclusive_create();
    exclusive_begin(exclusive, NULL);
    rng_seed(&rng, 1);
}

static void tear_down(void) {
    keyspace_settle();
    exclusive_end(exclusive, NULL);
    exclusive_destroy(exclusive);
    databases_destroy(served);
}

TestSuite(budgets, .init = set_up, .fini = tear_down);

static void configure(const char *text) {
    struct buffer error = {0};
    struct budget_list *list = budget_list_parse(bytes_of_text(text), &error);
    cr_assert_not_null(list);
    budgets_configure_take(served, list, 1 << 30);
}

/* A length of 0 deletes the key. */
static void put(struct databases *databases, unsigned db, const char *name, size_t len) {
    struct keyspace *keyspace = databases_whole(databases, db);
    struct key key;
    key_init(&key, databases, db, bytes_of_text(name));
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    if (entry.record != NULL) keyspace_before_change(keyspace, &key, entry.record);
    if (len == 0) {
        if (entry.record != NULL) keyspace_delete(keyspace, &key, &entry, false);
        return;
    }
    struct record *record =
        record_create(&(struct record_spec){.key = key.name, .payload = {NULL, len}});
    if (entry.record == NULL) {
        keyspace_insert_take(keyspace, &key, record);
    } else {
        keyspace_replace_take(keyspace, &key, &entry, record, false);
    }
}

/* Half of the keys share a slot, which takes many steps to count. */
static void change_keys(struct databases *databases, unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        char name[32];
        unsigned number = (unsigned)rng_below(&rng, KEYS);
        snprintf(name, sizeof(name), "%c:%s%u", 'a' + number % 3, number % 2 == 0 ? "{tag}" : "",
                 number);
        put(databases, rng_below(&rng, 8) == 0, name, rng_below(&rng, 4) * 40);
    }
    keyspace_settle();
}

static void count_beside_changes(unsigned steps) {
    unsigned db;
    uint16_t slot;
    for (unsigned i = 0; i < steps && budgets_next_uncounted(served, &db, &slot); i++) {
        budgets_count_step(served, db, slot);
        change_keys(served, slot == databases_key_slot(served, db, BYTES_LITERAL("tag")) ? 50 : 1);
    }
}

static void expect_exact(void) {
    struct buffer differences = {0};
    cr_assert_not(budgets_are_counting(served));
    databases_verify_derived(served, &differences);
    cr_expect_eq(differences.len, 0, "%.*s", (int)differences.len, (const char *)differences.data);
    cr_expect_gt(budgets_report(served, 0).bytes, 0);
    buffer_deinit(&differences);
}

Test(budgets, a_new_budget_is_counted_beside_changes_and_enforced_afterwards) {
    change_keys(served, KEYS);
    configure("a:* 1kb refuse b:* 1kb evict");
    cr_assert(budgets_report(served, 0).is_counting);
    cr_expect_not(budgets_is_exceeded(served, 0));
    count_beside_changes(UINT32_MAX);
    expect_exact();
    cr_expect(budgets_is_exceeded(served, 0));
}

Test(budgets, leading_entries_stay_enforced_while_others_are_counted) {
    configure("a:* 1kb refuse b:* 1kb evict");
    change_keys(served, KEYS);
    configure("a:* 2kb refuse b:* 1kb refuse");
    cr_expect_not(budgets_are_counting(served));
    configure("a:* 2kb refuse b:1* 1kb refuse b:* 1kb refuse");
    cr_expect(budgets_is_exceeded(served, 0));
    cr_expect(budgets_report(served, 2).is_counting);
    count_beside_changes(500);
    configure("a:* 2kb refuse b:1* 1kb refuse c:* 1kb refuse"); // The second is not counted yet.
    count_beside_changes(500);
    configure("a:* 2kb refuse b:1* 1kb refuse c:* 2kb refuse");
    count_beside_changes(UINT32_MAX);
    expect_exact();
}

Test(budgets, a_swap_moves_keys_to_the_budgets_of_their_new_database) {
    configure("a:* 1kb refuse db=1 * 1kb refuse b:* 1kb evict");
    change_keys(served, KEYS);
    databases_swap(served, 0, 1);
    cr_expect_not(budgets_report(served, 0).is_counting);
    count_beside_changes(UINT32_MAX);
    expect_exact();
}

Test(budgets, a_load_is_counted_also_if_the_budgets_change_meanwhile) {
    for (int changes = 0; changes <= 1; changes++) {
        configure("a:* 1kb refuse");
        struct databases *loaded = databases_create_sibling(served);
        change_keys(loaded, KEYS);
        if (changes) configure("b:* 1kb refuse");
        databases_adopt(served, loaded);
        cr_expect_eq(budgets_are_counting(served), changes);
        count_beside_changes(UINT32_MAX);
        expect_exact();
    }
}

Test(budgets, a_reservation_ends_when_its_thread_settles) {
    configure("a:* 1kb refuse");
    cr_assert_not(budgets_is_exceeded_or_reserve(served, 0, 2000));
    cr_assert_not(budgets_is_exceeded_or_reserve(served, 0, 2000)); // The same request again.
    keyspace_settle();
    cr_assert_not(budgets_is_exceeded_or_reserve(served, 0, 2000));
    put(served, 0, "a:1", 2000);
    keyspace_settle();
    cr_assert(budgets_is_exceeded_or_reserve(served, 0, 2000));
}

static void count_offer(void *count, unsigned db UNUSED, const struct record *record) {
    cr_expect(bytes_equal_text(record_key(record), "rare:{tag}"));
    ++*(unsigned *)count;
}

Test(budgets, a_rare_key_is_found_and_its_slot_is_skipped_once_it_is_gone) {
    configure("rare:* 1kb evict");
    change_keys(served, KEYS);
    put(served, 0, "rare:{tag}", 1);
    unsigned count = 0;
    const struct budget_sampler sampler = {0, &rng, count_offer, &count};
    uint16_t slot = databases_key_slot(served, 0, BYTES_LITERAL("tag"));
    cr_assert_eq(budgets_next_slot(served, 0, 0), slot);
    for (unsigned i = 1; i <= 20; i++) {
        budgets_sample_slot(served, slot, &sampler);
        cr_assert_eq(count, i);
    }
    put(served, 0, "rare:{tag}", 0);
    budgets_sample_slot(served, slot, &sampler);
    cr_expect_eq(budgets_next_slot(served, 0, 0), SLOT_COUNT);
}
