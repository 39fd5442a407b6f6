#include <math.h>

#include <criterion/criterion.h>

#include "server/base/murmur.h"
#include "server/base/number.h"
#include "server/types/bloom/bloom_value.h"

enum { CURRENT = BLOOM_EXACT_SIZE | BLOOM_HASH_64 };

static struct bloom_hash hash_of(const struct bloom *filter, uint64_t item) {
    char text[NUMBER_TEXT_MAX];
    return bloom_hash_item(filter, bytes_of(text, number_format_u64(item, text)));
}

static struct bloom *filled(uint32_t flags, uint64_t capacity, double first_rate, uint64_t count) {
    struct bloom *filter = bloom_create(flags, 2);
    struct bloom_layer layer;
    cr_assert(bloom_plan_layer(flags, capacity, first_rate, &layer) &&
              bloom_append_layer(filter, &layer));
    for (uint64_t item = 0; item < count; item++) {
        if (bloom_contains(filter, hash_of(filter, item))) continue;
        if (bloom_is_full(filter))
            cr_assert(bloom_plan_next_layer(filter, &layer) && bloom_append_layer(filter, &layer));
        bloom_add(filter, hash_of(filter, item));
    }
    return filter;
}

static double share_found(const struct bloom *filter, uint64_t first, uint64_t count) {
    uint64_t found = 0;
    for (uint64_t item = first; item < first + count; item++)
        found += bloom_contains(filter, hash_of(filter, item));
    return (double)found / (double)count;
}

/* The verification values of SMHasher: the hash of the hashes of 0, 01, 012 and so on. */
Test(bloom, the_hashes_are_murmur_hash_2) {
    uint8_t key[256];
    uint32_t narrow[256];
    uint64_t wide[256];
    for (uint32_t i = 0; i < 256; i++) {
        key[i] = (uint8_t)i;
        narrow[i] = murmur_hash32(bytes_of(key, i), 256 - i);
        wide[i] = murmur_hash64(bytes_of(key, i), 256 - i);
    }
    cr_assert_eq(murmur_hash32(bytes_of(narrow, sizeof(narrow)), 0), 0x27864c1e);
    cr_assert_eq((uint32_t)murmur_hash64(bytes_of(wide, sizeof(wide)), 0), 0x1f0d3804);
}

Test(bloom, false_positives_stay_within_the_rate_and_no_item_is_lost) {
    enum { CAPACITY = 10000, TRIES = 200000 };
    const double rates[] = {0.1, 0.01, 0.001};
    const uint64_t loads[] = {1, 10};
    const uint32_t flags[] = {CURRENT, BLOOM_HASH_64, 0};
    for (unsigned i = 0; i < 3 * 2 * 3; i++) {
        double rate = rates[i % 3];
        uint64_t count = CAPACITY * loads[i / 3 % 2];
        struct bloom *filter = filled(flags[i / 6], CAPACITY, rate / 2, count);
        double measured = share_found(filter, count, TRIES);
        cr_log_info("flags %u, %u layers: %g for %g", filter->flags, filter->chain.count, measured,
                    rate);
        cr_expect_leq(measured, rate);
        cr_expect_eq(share_found(filter, 0, count), 1);
        bloom_destroy(filter);
    }
}

/* The size is the least that can give the rate, so a full filter scatters around it. */
Test(bloom, a_full_filter_that_does_not_grow_has_about_its_rate) {
    enum { CAPACITY = 100000, TRIES = 1000000 };
    for (int digits = 1; digits <= 3; digits++) {
        double rate = pow(10, -digits);
        struct bloom *filter = filled(CURRENT | BLOOM_NONSCALING, CAPACITY, rate, CAPACITY);
        double measured = share_found(filter, CAPACITY, TRIES);
        cr_log_info("%g for %g", measured, rate);
        cr_expect_leq(measured, rate * 1.1);
        bloom_destroy(filter);
    }
}

Test(bloom, growth_ends_while_the_filter_can_still_be_loaded) {
    struct bloom *filter = filled(CURRENT, 1, 0.125, 0);
    struct buffer header = {0};
    filter->expansion = 1;
    for (struct bloom_layer layer; bloom_plan_next_layer(filter, &layer);)
        cr_assert(bloom_append_layer(filter, &layer));
    cr_assert_eq(filter->chain.count, 1072);
    bloom_write_header(filter, &header);
    cr_assert_eq(bloom_measure_header(buffer_view(&header)), filter->chain.len);
    buffer_deinit(&header);
    bloom_destroy(filter);
}
