#include "server/index/vector/kernels.h"

#include <math.h>

#include "server/base/processor.h"

/* -- elements. Reading one has no branch, which would keep the compiler from vectorising a loop. -- */

union float_bits {
    float number;
    uint32_t bits;
};

static ALWAYS_INLINE uint32_t bits_of(float number) {
    return (union float_bits){.number = number}.bits;
}

static ALWAYS_INLINE float float_of(uint32_t bits) {
    return (union float_bits){.bits = bits}.number;
}

#define DEFINE_READER(name, type)                                                                  \
    static ALWAYS_INLINE type name##_at(const uint8_t *vector, size_t index) {                     \
        type element;                                                                              \
        memcpy(&element, vector + index * sizeof(element), sizeof(element));                       \
        return element;                                                                            \
    }

DEFINE_READER(float32, float)
DEFINE_READER(float64, double)
DEFINE_READER(uint16, uint16_t)
DEFINE_READER(int8, int8_t)
DEFINE_READER(uint8, uint8_t)

enum {
    FLOAT16_SIGN = 0x8000,
    FLOAT16_INFINITY = 0x7c00,
    FLOAT16_LEAST_NORMAL = 0x400,
    FLOAT16_SHIFT = 13,                /* Its fraction is so many bits shorter than a float's. */
    FLOAT16_REBIAS = (127 - 15) << 23, /* The difference between their exponents. */
};

static ALWAYS_INLINE float bfloat16_at(const uint8_t *vector, size_t index) {
    return float_of((uint32_t)uint16_at(vector, index) << 16);
}

static ALWAYS_INLINE float float16_at(const uint8_t *vector, size_t index) {
    uint32_t half = uint16_at(vector, index);
    int32_t size = (int32_t)half & (FLOAT16_SIGN - 1);
    uint32_t normal =
        (size << FLOAT16_SHIFT) + FLOAT16_REBIAS + (FLOAT16_REBIAS & -(size >= FLOAT16_INFINITY));
    uint32_t subnormal = bits_of((float)size * 0x1p-24f);
    uint32_t normal_mask = -(size >= FLOAT16_LEAST_NORMAL);
    return float_of((normal & normal_mask) | (subnormal & ~normal_mask) |
                    (half & FLOAT16_SIGN) << 16);
}

static uint16_t shift_and_round(uint32_t bits, unsigned shift) {
    return (uint16_t)((bits + (1u << (shift - 1)) - 1 + (bits >> shift & 1)) >> shift);
}

uint16_t bfloat16_of(float number) {
    return shift_and_round(bits_of(number), 16);
}

uint16_t float16_of(float number) {
    uint16_t sign = signbit(number) ? FLOAT16_SIGN : 0;
    float size = fabsf(number);
    if (size >= 0x1p16f) return sign | FLOAT16_INFINITY;
    if (size < 0x1p-14f) return sign | (uint16_t)lrintf(size * 0x1p24f);
    return sign | shift_and_round(bits_of(size) - FLOAT16_REBIAS, FLOAT16_SHIFT);
}

/* -- loops. Each is compiled once for every element type and instruction set. -- */

/* Unrolling what is left after vectorisation keeps the sums in registers. */
#define UNROLLED _Pragma("GCC unroll 8")

#define PRODUCT(x, y) ((x) * (y))
#define SQUARED_DIFFERENCE(x, y) (((x) - (y)) * ((x) - (y)))

/* A compiler may not reorder a sum of floats, so the lanes are spelled out. Integers need only one.
 * The term has a statement of its own, lest it be fused with the addition on some processors. */
#define DEFINE_SUM(name, target, element, sum_type, lanes, TERM)                                   \
    static target double name(const uint8_t *a, const uint8_t *b, size_t dim) {                    \
        sum_type sums[lanes] = {0};                                                                \
        size_t at = 0;                                                                             \
        for (; at < dim - dim % (lanes); at += (lanes)) {                                          \
            UNROLLED for (size_t i = 0; i < (lanes); i++) {                                        \
                sum_type term = TERM(element##_at(a, at + i), element##_at(b, at + i));            \
                sums[i] += term;                                                                   \
            }                                                                                      \
        }                                                                                          \
        double sum = 0;                                                                            \
        for (size_t i = 0; at > 0 && i < (lanes); i++)                                             \
            sum += sums[i];                                                                        \
        for (; at < dim; at++) {                                                                   \
            sum_type term = TERM(element##_at(a, at), element##_at(b, at));                        \
            sum += term;                                                                           \
        }                                                                                          \
        return sum;                                                                                \
    }

#define DEFINE_ELEMENT(set, target, element, sum_type, lanes)                                      \
    DEFINE_SUM(set##_dot_##element, target, element, sum_type, lanes, PRODUCT)                     \
    DEFINE_SUM(set##_distance_##element, target, element, sum_type, lanes, SQUARED_DIFFERENCE)     \
    static void target set##_floats_##element(const uint8_t *vector, size_t dim, float *out) {     \
        for (size_t i = 0; i < dim; i++)                                                           \
            out[i] = (float)element##_at(vector, i);                                               \
    }                                                                                              \
    static const struct element_kernels set##_##element = {                                        \
        set##_dot_##element, set##_distance_##element, set##_floats_##element};

#define DEFINE_SET(set, target)                                                                    \
    DEFINE_ELEMENT(set, target, float32, float, 32)                                                \
    DEFINE_ELEMENT(set, target, float64, double, 32)                                               \
    DEFINE_ELEMENT(set, target, bfloat16, float, 32)                                               \
    DEFINE_ELEMENT(set, target, float16, float, 32)                                                \
    DEFINE_ELEMENT(set, target, int8, int32_t, 1)                                                  \
    DEFINE_ELEMENT(set, target, uint8, int32_t, 1)                                                 \
    static const struct element_kernels *const set##_kernels[] = {                                 \
        [SCHEMA_FLOAT32] = &set##_float32,   [SCHEMA_FLOAT64] = &set##_float64,                    \
        [SCHEMA_BFLOAT16] = &set##_bfloat16, [SCHEMA_FLOAT16] = &set##_float16,                    \
        [SCHEMA_INT8] = &set##_int8,         [SCHEMA_UINT8] = &set##_uint8,                        \
    };

_Static_assert(255ull * 255 * SCHEMA_DIMENSIONS_MAX <= INT32_MAX, "a sum of bytes can't overflow");

DEFINE_SET(baseline, )
#if defined(__x86_64__)
DEFINE_SET(avx2, PROCESSOR_AVX2)
#endif

const struct element_kernels *kernels_baseline(enum schema_element element) {
    return baseline_kernels[element];
}

const struct element_kernels *kernels_fastest(enum schema_element element) {
#if defined(__x86_64__)
    if (processor_has_avx2()) return avx2_kernels[element];
#endif
    return baseline_kernels[element];
}
