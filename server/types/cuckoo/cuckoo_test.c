#include <criterion/criterion.h>

#include "server/base/number.h"
#include "server/types/cuckoo/cuckoo_value.h"

static struct cuckoo_hash hash_of(uint64_t item) {
    char text[NUMBER_TEXT_MAX];
    return cuckoo_hash_item(bytes_of(text, number_format_u64(item, text)));
}

static void grow(struct cuckoo *filter) {
    cr_assert(filter_chain_append(&filter->chain, cuckoo_next_table_len(filter)));
}

static struct cuckoo *filled(struct cuckoo_shape shape, uint64_t count) {
    struct cuckoo *filter = cuckoo_create(&shape);
    uint64_t steps = 0;
    grow(filter);
    for (uint64_t item = 0; item < count; item++)
        while (!cuckoo_add(filter, hash_of(item), &steps))
            grow(filter);
    return filter;
}

static uint64_t count_found(const struct cuckoo *filter, uint64_t first, uint64_t end) {
    uint64_t found = 0;
    for (uint64_t item = first; item < end; item++)
        found += cuckoo_contains(filter, hash_of(item));
    return found;
}

static bool have_equal_tables(const struct cuckoo *a, const struct cuckoo *b) {
    bool is_equal = a->chain.count == b->chain.count;
    for (uint32_t i = 0; is_equal && i < a->chain.count; i++)
        is_equal =
            memcmp(a->chain.arrays[i].data, b->chain.arrays[i].data, a->chain.arrays[i].len) == 0;
    return is_equal;
}

Test(cuckoo, false_positives_stay_within_the_bound_of_the_bucket_size) {
    enum { ENTRIES = 65536, COUNT = 50000, TRIES = 1000000 };
    for (uint64_t size = 2; size <= 8; size *= 2) {
        struct cuckoo *filter = filled((struct cuckoo_shape){ENTRIES / size, size, 500, 1}, COUNT);
        double measured = (double)count_found(filter, COUNT, COUNT + TRIES) / TRIES;
        cr_log_info("bucket size %u: %g", (unsigned)size, measured);
        cr_expect_leq(measured, 2.0 * (double)size / 255);
        cr_expect_eq(count_found(filter, 0, COUNT), COUNT);
        cuckoo_destroy(filter);
    }
}

Test(cuckoo, an_item_without_a_place_changes_nothing) {
    struct cuckoo *filter = filled((struct cuckoo_shape){32, 3, 17, 0}, 0);
    uint64_t steps = 0;
    for (uint64_t item = 0; item < 300; item++) {
        struct cuckoo *before = cuckoo_copy(filter);
        bool is_added = cuckoo_add(filter, hash_of(item), &steps);
        cr_assert_neq(is_added, have_equal_tables(filter, before));
        cuckoo_destroy(before);
    }
    cuckoo_destroy(filter);
}

Test(cuckoo, deleting_frees_tables_and_loses_no_other_item) {
    enum { COUNT = 1000 };
    for (uint64_t expansion = 1; expansion <= 4; expansion *= 2) {
        struct cuckoo *filter = filled((struct cuckoo_shape){8, 2, 20, expansion}, COUNT);
        for (uint64_t item = 0; item < COUNT; item++) {
            if (item % 50 == 0) cr_assert_eq(count_found(filter, item, COUNT), COUNT - item);
            cr_assert(cuckoo_delete(filter, hash_of(item)));
        }
        cr_assert_eq(filter->chain.count, 1);
        cuckoo_destroy(filter);
    }
}

/* For tables of 8 buckets of 2 entries. */
static void compact_plainly(struct filter_chain *chain) {
    for (uint32_t table = chain->count - 1; table > 0; table--) {
        bool is_empty = true;
        for (unsigned at = 0; at < 16; at++) {
            uint8_t *from = &chain->arrays[table].data[at];
            const unsigned buckets[] = {at / 2, (at / 2 ^ *from * 0x5bd1e995u) % 8};
            for (unsigned i = 0; i < table * 4 && *from != 0; i++) {
                uint8_t *to = &chain->arrays[i / 4].data[buckets[i / 2 % 2] * 2 + i % 2];
                if (*to != 0) continue;
                *to = *from;
                *from = 0;
            }
            is_empty &= *from == 0;
        }
        if (is_empty && table + 1 == chain->count) filter_chain_drop_last(chain);
    }
}

Test(cuckoo, compaction_of_many_tables_equals_a_plain_search) {
    for (unsigned gap = 2; gap < 30; gap++) {
        struct cuckoo *filter = filled((struct cuckoo_shape){8, 2, 20, 1}, gap * UINT64_C(100));
        for (unsigned at = 0; at < filter->chain.len; at += gap)
            cr_assert(filter_chain_write(&filter->chain, at, BYTES_LITERAL("\0")));
        struct cuckoo *model = cuckoo_copy(filter);
        cuckoo_compact(filter);
        compact_plainly(&model->chain);
        cr_assert(have_equal_tables(filter, model), "gap %u", gap);
        cuckoo_destroy(model);
        cuckoo_destroy(filter);
    }
}
