/* The loops over the elements of vectors, as this processor runs them fastest. Vectors may have any
 * alignment. Every processor adds in the same order, so all nodes of a cluster get the same sums. */
#pragma once

#include "server/index/schema/schema.h"

struct element_kernels {
    double (*dot)(const uint8_t *a, const uint8_t *b, size_t dim);
    double (*squared_distance)(const uint8_t *a, const uint8_t *b, size_t dim);
    void (*to_floats)(const uint8_t *vector, size_t dim, float *out);
};

const struct element_kernels *kernels_fastest(enum schema_element element);

/* With the instructions that every processor has: SSE on x86-64, and NEON on aarch64. */
const struct element_kernels *kernels_baseline(enum schema_element element);

/* The nearest value of a 16-bit type; ties go to the even one. */
uint16_t float16_of(float number);
uint16_t bfloat16_of(float number);
