/* A sum of doubles that is rounded only once, when it is read. So it does not depend on the order of its
 * terms, or on how they are spread over shards, unless it overflows on the way.
 *
 * It is kept as a few doubles whose bits don't overlap: an expansion, in Shewchuk's terms. An all-zero
 * struct is 0.
 */
#pragma once

#include "server/index/expression/value_codec.h"

struct exact_sum {
    double *parts; /* The smallest first. Infinity or NaN is the only part. */
    uint32_t count;
    uint32_t cap;
};

void exact_sum_add(struct exact_sum *sum, struct arena *arena, double term);
void exact_sum_add_product(struct exact_sum *sum, struct arena *arena, double a, double b);

/* The nearest double. */
double exact_sum_round(const struct exact_sum *sum);

void exact_sum_write(const struct exact_sum *sum, struct buffer *out);
/* Adds a sum that was written. */
void exact_sum_merge(struct exact_sum *sum, struct arena *arena, struct value_reader *reader);
