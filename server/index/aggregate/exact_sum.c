#include "server/index/aggregate/exact_sum.h"

#include <math.h>

#include "server/structs/arena.h"

/* What was lost when a + b was rounded to `sum`. */
static double rounding_error(double a, double b, double sum) {
    return fabs(a) >= fabs(b) ? b - (sum - a) : a - (sum - b);
}

void exact_sum_add(struct exact_sum *sum, struct arena *arena, double term) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < sum->count; i++) {
        double rounded = term + sum->parts[i];
        double error = rounding_error(term, sum->parts[i], rounded);
        if (error != 0) sum->parts[count++] = error;
        term = rounded;
    }
    if (!isfinite(term)) count = 0;
    if (count == sum->cap) sum->parts = arena_extend(arena, sum->parts, sum->cap++, sizeof(term));
    sum->parts[count] = term;
    sum->count = count + 1;
}

void exact_sum_add_product(struct exact_sum *sum, struct arena *arena, double a, double b) {
    double rounded = a * b;
    exact_sum_add(sum, arena, rounded);
    exact_sum_add(sum, arena, fma(a, b, -rounded));
}

double exact_sum_round(const struct exact_sum *sum) {
    double total = 0;
    for (uint32_t i = sum->count; i-- > 0;) {
        double rounded = total + sum->parts[i];
        double error = rounding_error(total, sum->parts[i], rounded);
        total = rounded;
        if (error == 0 || i == 0) continue;
        // Smaller parts matter only if that addition fell halfway between two doubles.
        double other = total + 2 * error;
        bool is_halfway = other - total == 2 * error;
        return is_halfway && (error < 0) == (sum->parts[i - 1] < 0) ? other : total;
    }
    return total;
}

void exact_sum_write(const struct exact_sum *sum, struct buffer *out) {
    value_write_count(out, sum->count);
    for (uint32_t i = 0; i < sum->count; i++)
        value_write_number(out, sum->parts[i]);
}

void exact_sum_merge(struct exact_sum *sum, struct arena *arena, struct value_reader *reader) {
    for (size_t left = value_read_length(reader); left > 0; left--)
        exact_sum_add(sum, arena, value_read_number(reader));
}
