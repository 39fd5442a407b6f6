#include <criterion/criterion.h>

#include "server/keyspace/slot_tables.h"

/* Both layouts must behave alike: all tables in one block, or created on use. */
static struct slot_tables create(bool has_block) {
    struct slot_tables tables = {0};
    if (has_block) slot_tables_make_block(&tables);
    return tables;
}

static uint64_t any_order(const void *state, struct bytes key) {
    (void)state;
    (void)key;
    return 0;
}

static void put(struct slot_tables *tables, uint16_t slot) {
    const struct table_hasher hasher = {.order = any_order};
    struct record *record = record_create(&(struct record_spec){.key = BYTES_LITERAL("k")});
    table_insert_take(slot_tables_make(tables, slot), record, 0, &hasher);
    slot_tables_count(tables, slot, 1);
}

static void free_record(void *arg, struct record *record) {
    (void)arg;
    record_free(record);
}

static void destroy(struct slot_tables *tables) {
    const struct table_hasher hasher = {.order = any_order};
    for (unsigned slot = slot_tables_next(tables, 0); slot < SLOT_COUNT;
         slot = slot_tables_next(tables, slot + 1)) {
        struct table *table = slot_tables_find(tables, (uint16_t)slot);
        table_walk(table, 0, 0, &hasher, free_record, NULL);
        table_deinit(table);
    }
    slot_tables_deinit(tables);
}

Test(slot_tables, finds_keys_where_they_are_and_nowhere_else) {
    for (int has_block = 0; has_block < 2; has_block++) {
        struct slot_tables tables = create(has_block);
        const uint16_t slots[] = {0, 15, 16, 255, 256, 9000, 16383};
        for (unsigned i = 0; i < ARRAY_COUNT(slots); i++)
            put(&tables, slots[i]);
        unsigned at = slot_tables_next_used(&tables, 0);
        for (unsigned i = 0; i < ARRAY_COUNT(slots); i++) {
            cr_expect_eq(at, slots[i]);
            cr_expect_eq(slot_tables_view(&tables, slots[i])->count, 1);
            at = slot_tables_next_used(&tables, at + 1);
        }
        cr_expect_eq(at, SLOT_COUNT);
        cr_expect_eq(slot_tables_view(&tables, 17)->count, 0);
        cr_expect_eq(slot_tables_view(&tables, 5000)->count, 0);
        cr_expect_eq(slot_tables_key_count(&tables), ARRAY_COUNT(slots));
        cr_expect_eq(slot_tables_used_groups(&tables),
                     (uint64_t)1 << 63 | (uint64_t)1 << 9000 / SLOT_GROUP | 3);
        destroy(&tables);
    }
}

Test(slot_tables, needs_little_memory_for_one_key) {
    struct slot_tables tables = create(false);
    cr_expect_eq(slot_tables_memory_used(&tables), 0);
    cr_expect_eq(slot_tables_view(&tables, 7)->count, 0);
    cr_expect_eq(slot_tables_memory_used(&tables), 0);
    put(&tables, 7);
    cr_expect_leq(slot_tables_memory_used(&tables), 1024);
    destroy(&tables);
}

Test(slot_tables, knows_where_something_is_due) {
    for (int has_block = 0; has_block < 2; has_block++) {
        struct slot_tables tables = create(has_block);
        cr_expect_eq(slot_tables_next_due(&tables, 0, TABLE_NO_DEADLINE - 1), SLOT_COUNT);
        slot_tables_set_earliest(&tables, 300, 1000);
        slot_tables_set_earliest(&tables, 12000, 500);
        cr_expect_eq(slot_tables_earliest(&tables, 300), 1000);
        cr_expect_eq(slot_tables_earliest(&tables, 301), TABLE_NO_DEADLINE);
        cr_expect_eq(slot_tables_earliest(&tables, 0), TABLE_NO_DEADLINE);
        cr_expect_eq(slot_tables_next_due(&tables, 0, 1000), 300);
        cr_expect_eq(slot_tables_next_due(&tables, 0, 999), 12000);
        cr_expect_eq(slot_tables_next_due(&tables, 12001, 1000), SLOT_COUNT);
        slot_tables_set_earliest(&tables, 300, TABLE_NO_DEADLINE);
        cr_expect_eq(slot_tables_next_due(&tables, 0, 1000), 12000);
        destroy(&tables);
    }
}

Test(slot_tables, scattered_slots_do_not_pay_for_their_neighbours) {
    struct slot_tables tables = {0};
    for (unsigned i = 0; i < SLOT_COUNT; i++) {
        uint16_t slot = (uint16_t)(i * 7919 % SLOT_COUNT);
        put(&tables, slot);
        slot_tables_count_deadline(&tables, slot, 1);
        slot_tables_set_earliest(&tables, slot, slot);
        if (i == 200) cr_expect_leq(slot_tables_memory_used(&tables), (size_t)i * 100);
        if (i == 2000) cr_expect_leq(slot_tables_memory_used(&tables), (size_t)i * 70);
    }
    for (uint16_t slot = 0; slot < SLOT_COUNT; slot++) {
        cr_assert_eq(slot_tables_view(&tables, slot)->count, 1);
        cr_assert_eq(slot_tables_deadlines(&tables, slot), 1);
        cr_assert_eq(slot_tables_earliest(&tables, slot), slot);
    }
    destroy(&tables);
}
