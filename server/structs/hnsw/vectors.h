/* Vectors as they are stored: their direction in one of three forms, and their length apart from it.
 *
 * Distances are those of directions: 0 for the same one, 1 at a right angle, 2 for opposite ones. A
 * vector without length is at distance 1 from all. What is no number (infinite or NaN input) is at
 * distance 2.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum vector_form {                    /* With the numbers of the RDB format. */
                   VECTOR_FLOATS = 0, /* NOQUANT: 4 bytes for a dimension. */
                   VECTOR_BYTES = 1,  /* Q8: -127 .. 127 */
                   VECTOR_BITS = 2,   /* BIN: whether it is above 0, in words of 64. */
};

/* The loops over dimensions, as this processor runs them fastest. */
struct vector_kernels {
    int64_t (*dot_bytes)(const uint8_t *a, const uint8_t *b, uint32_t dim);
    float (*dot_floats)(const uint8_t *a, const uint8_t *b, uint32_t dim);
    uint32_t (*different_bits)(const uint8_t *a, const uint8_t *b, size_t bytes);
};

/* Plain C, for processors without vector instructions. All kernels give the same results. */
extern const struct vector_kernels vector_plain_kernels;

struct vector_shape {
    const struct vector_kernels *kernels;
    size_t bytes; /* Of one vector. */
    enum vector_form form;
    uint32_t dim; /* At least 1. */

    /* For vectors in a form of the owner's: their distance, which is finite. NULL for the three forms. */
    float (*measure)(const void *arg, const uint8_t *a, const uint8_t *b);
    const void *measure_arg;
};

/* A view of a stored vector. */
struct vector {
    const uint8_t *data;
    float norm;  /* The length of the vector that was given; 1 if that was 0. */
    float range; /* VECTOR_BYTES: the value of 127. */
};

struct vector_shape vector_shape_of(enum vector_form form, uint32_t dim);

/* Writes shape->bytes bytes to `out`, which the returned view refers to. */
struct vector vector_encode(const struct vector_shape *shape, const float *values, uint8_t *out);

/* The direction, with length 1 but for rounding; of VECTOR_BITS 1 and -1. */
void vector_decode(const struct vector_shape *shape, const struct vector *vector, float *out);

static inline float vector_distance(const struct vector_shape *shape, const struct vector *a,
                                    const struct vector *b) {
    if (shape->measure != NULL) return shape->measure(shape->measure_arg, a->data, b->data);
    const float unit = 1.0f / (127.0f * 127.0f);
    float distance;
    if (shape->form == VECTOR_BYTES) {
        float dot = (float)shape->kernels->dot_bytes(a->data, b->data, shape->dim);
        distance = 1.0f - dot * (a->range * b->range * unit);
    } else if (shape->form == VECTOR_FLOATS) {
        distance = 1.0f - shape->kernels->dot_floats(a->data, b->data, shape->dim);
    } else {
        uint32_t bits = shape->kernels->different_bits(a->data, b->data, shape->bytes);
        distance = 2.0f * (float)bits / (float)shape->dim;
    }
    if (distance < 0.0f) return 0.0f;
    return distance <= 2.0f ? distance : 2.0f; // NaN, too.
}
