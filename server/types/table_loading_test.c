#include <criterion/criterion.h>

#include "server/types/table_loading.h"

static uint64_t order_of(const void *state UNUSED, struct bytes key) {
    uint64_t number;
    memcpy(&number, key.data, sizeof(number));
    return number * 0x9e3779b97f4a7c15;
}

static const struct table_hasher hasher = {.order = order_of};
static const uint8_t input[100000];

static void free_record(void *arg UNUSED, struct record *record) {
    record_free(record);
}

struct outcome {
    unsigned resize_count;
    uint32_t bucket_count;
};

static struct outcome load(uint64_t claimed_count, uint64_t count, size_t unread_bytes) {
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, bytes_of(input, unread_bytes));
    struct table_loading loading = {.reader = &reader, .claimed_count = claimed_count};
    struct table table = {0};
    struct outcome outcome = {0};
    for (uint64_t i = 0; i < count; i++) {
        if (table_loading_reserve(&loading, &table, hasher) != STATUS_OK) cr_assert_fail("refused");
        struct bytes key = bytes_of(&i, sizeof(i));
        table_insert_take(&table, record_create_bare(key), order_of(NULL, key), &hasher);
        outcome.resize_count += table.bucket_count != outcome.bucket_count;
        outcome.bucket_count = table.bucket_count;
    }
    table_walk(&table, 0, 0, &hasher, free_record, NULL);
    table_deinit(&table);
    rdb_reader_deinit(&reader);
    return outcome;
}

Test(table_loading, reaches_the_size_of_a_grown_table_in_few_steps) {
    const struct outcome grown = load(0, 50000, 0);
    const struct outcome in_memory = load(50000, 50000, sizeof(input));
    const struct outcome streamed = load(50000, 50000, 0);
    cr_assert_eq(in_memory.resize_count, 1);
    cr_assert_eq(streamed.resize_count, 4);
    cr_assert_eq(in_memory.bucket_count, grown.bucket_count);
    cr_assert_eq(streamed.bucket_count, grown.bucket_count);
}

Test(table_loading, reserves_by_the_input_and_not_by_its_claim) {
    cr_assert_leq(load(UINT64_MAX, 10, 100).bucket_count, 256);
    cr_assert_leq(load(1000000000, 5000, 100).bucket_count, 8192);
}

static bool has_a_megabyte(size_t bytes) {
    return bytes <= 1 << 20;
}

Test(table_loading, asks_for_memory_first) {
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, bytes_of(input, sizeof(input)));
    reader.has_memory = has_a_megabyte;
    struct table_loading loading = {.reader = &reader, .claimed_count = sizeof(input)};
    struct table table = {0};
    cr_assert_eq(table_loading_reserve(&loading, &table, hasher), STATUS_NO_MEMORY);
    cr_assert_eq(table.bucket_count, 0);
    rdb_reader_deinit(&reader);
}
