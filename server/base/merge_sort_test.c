#include <float.h>
#include <math.h>

#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "server/base/merge_sort.h"
#include "server/base/rng.h"

static int compare_numbers(const void *left, const void *right, void *arg) {
    (void)arg;
    return *(const int *)left - *(const int *)right;
}

Test(merge_sort, orders_by_key_then_by_the_function_then_as_before) {
    enum { COUNT_MAX = 100 };
    struct rng rng;
    rng_seed(&rng, 1);
    for (size_t count = 0; count <= COUNT_MAX; count++) {
        int numbers[COUNT_MAX] = {0};
        struct sort_item items[COUNT_MAX] = {0};
        for (size_t i = 0; i < count; i++) {
            numbers[i] = (int)rng_below(&rng, 3);
            items[i] = (struct sort_item){rng_below(&rng, 8) << 61, &numbers[i]};
        }
        merge_sort(items, count, compare_numbers, NULL);
        for (size_t i = 1; i < count; i++) {
            const int *left = items[i - 1].element;
            const int *right = items[i].element;
            cr_assert_leq(items[i - 1].key, items[i].key);
            if (items[i - 1].key == items[i].key)
                cr_assert(*left < *right || (*left == *right && left < right));
        }
    }
}

Test(merge_sort, keys_are_ordered_like_their_numbers) {
    const double numbers[] = {-INFINITY, -DBL_MAX,     -2, -1.5,    -DBL_TRUE_MIN,
                              0,         DBL_TRUE_MIN, 1,  DBL_MAX, INFINITY};
    for (size_t i = 1; i < ARRAY_COUNT(numbers); i++)
        cr_assert_lt(sort_key_of_double(numbers[i - 1]), sort_key_of_double(numbers[i]));
    cr_assert_eq(sort_key_of_double(-0.0), sort_key_of_double(0.0));
}

Test(merge_sort, keys_are_ordered_like_their_texts) {
    const char *const texts[] = {"", "a", "abcdefg", "abcdefghz", "abcdefgi", "b", "\xff"};
    for (size_t i = 1; i < ARRAY_COUNT(texts); i++)
        cr_assert_lt(sort_key_of_text(bytes_of_text(texts[i - 1])),
                     sort_key_of_text(bytes_of_text(texts[i])));
}
