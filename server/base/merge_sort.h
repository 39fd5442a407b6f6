/* A stable merge sort of pointers by integer keys. The key lies beside the pointer, so that most
 * comparisons read no element, call nothing and take no branch. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "server/base/bytes.h"

struct sort_item {
    uint64_t key;
    void *element;
};

/* Keys that are ordered as the numbers are. Not for NaN. */
static inline uint64_t sort_key_of_double(double number) {
    const uint64_t sign = UINT64_C(1) << 63;
    uint64_t bits;
    memcpy(&bits, &number, sizeof(bits));
    return (bits & sign) != 0 ? 0 - bits : bits | sign; // Both zeros get the same key.
}

/* The first 8 bytes. Texts with different keys are ordered as by bytes_compare. */
static inline uint64_t sort_key_of_text(struct bytes text) {
    uint64_t key = 0;
    for (size_t i = 0; i < sizeof(key); i++)
        key = key << 8 | (i < text.len ? text.data[i] : 0);
    return key;
}

/* Orders two elements that have the same key, like the function that qsort_r takes. */
typedef int sort_tie_fn(const void *left, const void *right, void *arg);

/* Sorts ascending. O(n log n), and as much memory again. */
void merge_sort(struct sort_item *items, size_t count, sort_tie_fn *break_tie, void *arg);
