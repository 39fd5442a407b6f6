#include "server/structs/hnsw/vectors.h"

#include <math.h>
#include <string.h>

#include "server/base/processor.h"

#if defined(__x86_64__)
#include <immintrin.h>
#endif

/* A sum of products of bytes fits into 32 bits for so many dimensions. */
enum { BLOCK_DIMS = 1 << 16 };

static int32_t dot_block(const int8_t *a, const int8_t *b, uint32_t dim) {
    int32_t sum = 0;
    for (uint32_t i = 0; i < dim; i++)
        sum += a[i] * b[i];
    return sum;
}

static float float_at(const uint8_t *data, size_t index) {
    float value;
    memcpy(&value, data + index * sizeof(value), sizeof(value));
    return value;
}

static uint64_t word_at(const uint8_t *data, size_t offset) {
    uint64_t word;
    memcpy(&word, data + offset, sizeof(word));
    return word;
}

static uint32_t different_bits(const uint8_t *a, const uint8_t *b, size_t bytes) {
    uint32_t count = 0;
    for (size_t at = 0; at < bytes; at += sizeof(uint64_t))
        count += (uint32_t)__builtin_popcountll(word_at(a, at) ^ word_at(b, at));
    return count;
}

static int64_t dot_bytes(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    int64_t sum = 0;
    for (uint32_t at = 0; at < dim; at += BLOCK_DIMS) {
        uint32_t count = dim - at < BLOCK_DIMS ? dim - at : BLOCK_DIMS;
        sum += dot_block((const int8_t *)a + at, (const int8_t *)b + at, count);
    }
    return sum;
}

/* Rounds and adds in the same order as wide_dot_floats, so that all processors find the same
 * neighbours. */
static float dot_floats(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    float sums[16] = {0};
    uint32_t i = 0;
    for (; i + 16 <= dim; i += 16) {
        for (uint32_t lane = 0; lane < 16; lane++)
            sums[lane] = fmaf(float_at(a, i + lane), float_at(b, i + lane), sums[lane]);
    }
    for (uint32_t half = 8; half >= 4; half /= 2) {
        for (uint32_t lane = 0; lane < half; lane++)
            sums[lane] += sums[lane + half];
    }
    float sum = (sums[0] + sums[1]) + (sums[2] + sums[3]);
    for (; i < dim; i++)
        sum = fmaf(float_at(a, i), float_at(b, i), sum);
    return sum;
}

const struct vector_kernels vector_plain_kernels = {dot_bytes, dot_floats, different_bits};

#if defined(__x86_64__)

static PROCESSOR_AVX2 __m256i load(const uint8_t *data) {
    return _mm256_loadu_si256((const __m256i *)(const void *)data);
}

static PROCESSOR_AVX2 int32_t sum_of_integers(__m256i lanes) {
    __m128i half = _mm_add_epi32(_mm256_castsi256_si128(lanes), _mm256_extracti128_si256(lanes, 1));
    half = _mm_add_epi32(half, _mm_shuffle_epi32(half, _MM_SHUFFLE(1, 0, 3, 2)));
    half = _mm_add_epi32(half, _mm_shuffle_epi32(half, _MM_SHUFFLE(2, 3, 0, 1)));
    return _mm_cvtsi128_si32(half);
}

/* One factor of the instruction has no sign, so the other gets both. Two products of at most
 * 127 * 127 fit into 16 bits. */
static PROCESSOR_AVX2 int32_t wide_dot_block(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    const __m256i ones = _mm256_set1_epi16(1);
    __m256i lanes = _mm256_setzero_si256();
    uint32_t i = 0;
    for (; i + 32 <= dim; i += 32) {
        __m256i x = load(a + i);
        __m256i pairs = _mm256_maddubs_epi16(_mm256_abs_epi8(x), _mm256_sign_epi8(load(b + i), x));
        lanes = _mm256_add_epi32(lanes, _mm256_madd_epi16(pairs, ones));
    }
    return sum_of_integers(lanes) +
           dot_block((const int8_t *)a + i, (const int8_t *)b + i, dim - i);
}

static PROCESSOR_AVX2 int64_t wide_dot_bytes(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    if (dim <= BLOCK_DIMS) return wide_dot_block(a, b, dim);
    int64_t sum = 0;
    for (uint32_t at = 0; at < dim; at += BLOCK_DIMS)
        sum += wide_dot_block(a + at, b + at, dim - at < BLOCK_DIMS ? dim - at : BLOCK_DIMS);
    return sum;
}

static PROCESSOR_AVX2 __m256 load_floats(const uint8_t *data, size_t index) {
    return _mm256_loadu_ps((const float *)(const void *)(data + index * sizeof(float)));
}

static PROCESSOR_AVX2 float wide_dot_floats(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    __m256 first = _mm256_setzero_ps();
    __m256 second = _mm256_setzero_ps();
    uint32_t i = 0;
    for (; i + 16 <= dim; i += 16) {
        first = _mm256_fmadd_ps(load_floats(a, i), load_floats(b, i), first);
        second = _mm256_fmadd_ps(load_floats(a, i + 8), load_floats(b, i + 8), second);
    }
    float lanes[8];
    _mm256_storeu_ps(lanes, _mm256_add_ps(first, second));
    float sum = ((lanes[0] + lanes[4]) + (lanes[1] + lanes[5])) +
                ((lanes[2] + lanes[6]) + (lanes[3] + lanes[7]));
    for (; i < dim; i++)
        sum = fmaf(float_at(a, i), float_at(b, i), sum);
    return sum;
}

static PROCESSOR_AVX2 uint32_t wide_different_bits(const uint8_t *a, const uint8_t *b,
                                                   size_t bytes) {
    uint32_t count = 0;
    for (size_t at = 0; at < bytes; at += sizeof(uint64_t))
        count += (uint32_t)__builtin_popcountll(word_at(a, at) ^ word_at(b, at));
    return count;
}

static const struct vector_kernels wide_kernels = {wide_dot_bytes, wide_dot_floats,
                                                   wide_different_bits};

static const struct vector_kernels *choose_kernels(void) {
    return processor_has_avx2() ? &wide_kernels : &vector_plain_kernels;
}

#elif defined(__aarch64__)

/* Every aarch64 processor has NEON, so there is nothing to choose. */

static int64_t neon_dot_bytes(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    const int8_t *left = (const int8_t *)a;
    const int8_t *right = (const int8_t *)b;
    int64_t sum = 0;
    uint32_t i = 0;
    while (dim - i >= 16) {
        int32x4_t low = vdupq_n_s32(0);
        int32x4_t high = low;
        for (uint32_t count = 0; count < BLOCK_DIMS && dim - i >= 16; count += 16, i += 16) {
            int8x16_t x = vld1q_s8(left + i);
            int8x16_t y = vld1q_s8(right + i);
            low = vpadalq_s16(low, vmull_s8(vget_low_s8(x), vget_low_s8(y)));
            high = vpadalq_s16(high, vmull_high_s8(x, y));
        }
        sum += vaddlvq_s32(vaddq_s32(low, high));
    }
    return sum + dot_block(left + i, right + i, dim - i);
}

static float32x4_t add_products(float32x4_t sum, const uint8_t *a, const uint8_t *b, size_t index) {
    return vfmaq_f32(sum, vreinterpretq_f32_u8(vld1q_u8(a + index * sizeof(float))),
                     vreinterpretq_f32_u8(vld1q_u8(b + index * sizeof(float))));
}

/* Adds in the same order as wide_dot_floats. */
static float neon_dot_floats(const uint8_t *a, const uint8_t *b, uint32_t dim) {
    float32x4_t sums[4] = {0};
    uint32_t i = 0;
    for (; i + 16 <= dim; i += 16) {
        sums[0] = add_products(sums[0], a, b, i);
        sums[1] = add_products(sums[1], a, b, i + 4);
        sums[2] = add_products(sums[2], a, b, i + 8);
        sums[3] = add_products(sums[3], a, b, i + 12);
    }
    float sum = vaddvq_f32((sums[0] + sums[2]) + (sums[1] + sums[3]));
    for (; i < dim; i++)
        sum = fmaf(float_at(a, i), float_at(b, i), sum);
    return sum;
}

static uint32_t neon_different_bits(const uint8_t *a, const uint8_t *b, size_t bytes) {
    uint32x4_t counts = vdupq_n_u32(0);
    size_t at = 0;
    for (; at + 16 <= bytes; at += 16)
        counts = vpadalq_u16(counts, vpaddlq_u8(vcntq_u8(vld1q_u8(a + at) ^ vld1q_u8(b + at))));
    return vaddvq_u32(counts) + different_bits(a + at, b + at, bytes - at);
}

static const struct vector_kernels *choose_kernels(void) {
    static const struct vector_kernels neon_kernels = {neon_dot_bytes, neon_dot_floats,
                                                       neon_different_bits};
    return &neon_kernels;
}

#else

static const struct vector_kernels *choose_kernels(void) {
    return &vector_plain_kernels;
}

#endif

/* -- forms -- */

struct vector_shape vector_shape_of(enum vector_form form, uint32_t dim) {
    size_t bytes = form == VECTOR_FLOATS  ? (size_t)dim * sizeof(float)
                   : form == VECTOR_BYTES ? dim
                                          : ((size_t)dim + 63) / 64 * sizeof(uint64_t);
    return (struct vector_shape){
        .kernels = choose_kernels(), .bytes = bytes, .form = form, .dim = dim};
}

static float norm_of(const float *values, uint32_t dim) {
    double sum = 0;
    for (uint32_t i = 0; i < dim; i++)
        sum += (double)values[i] * (double)values[i];
    return sum == 0 ? 1.0f : (float)sqrt(sum);
}

static float range_of(const float *values, uint32_t dim, float norm) {
    float range = 0;
    for (uint32_t i = 0; i < dim; i++)
        range = fmaxf(range, fabsf(values[i] / norm));
    return range;
}

static void encode_bytes(const float *values, uint32_t dim, float norm, float scale, uint8_t *out) {
    for (uint32_t i = 0; i < dim; i++) {
        float value = roundf(values[i] / norm * scale);
        bool is_in_range = value >= -127.0f && value <= 127.0f; // NaN is not.
        out[i] = (uint8_t)(int8_t)(is_in_range ? value : 0.0f);
    }
}

static void encode_bits(const float *values, uint32_t dim, uint8_t *out) {
    for (uint32_t i = 0; i < dim; i++)
        if (values[i] > 0) out[i / 8] |= (uint8_t)(1u << (i % 8));
}

struct vector vector_encode(const struct vector_shape *shape, const float *values, uint8_t *out) {
    struct vector vector = {.data = out, .norm = norm_of(values, shape->dim)};
    memset(out, 0, shape->bytes);
    if (shape->form == VECTOR_BYTES) {
        vector.range = range_of(values, shape->dim, vector.norm);
        if (vector.range > 0)
            encode_bytes(values, shape->dim, vector.norm, 127.0f / vector.range, out);
    } else if (shape->form == VECTOR_BITS) {
        encode_bits(values, shape->dim, out);
    } else {
        for (uint32_t i = 0; i < shape->dim; i++) {
            float value = values[i] / vector.norm;
            memcpy(out + i * sizeof(value), &value, sizeof(value));
        }
    }
    return vector;
}

void vector_decode(const struct vector_shape *shape, const struct vector *vector, float *out) {
    for (uint32_t i = 0; i < shape->dim; i++) {
        if (shape->form == VECTOR_BYTES) {
            out[i] = (float)(int8_t)vector->data[i] * vector->range / 127.0f;
        } else if (shape->form == VECTOR_BITS) {
            out[i] = (vector->data[i / 8] >> (i % 8) & 1) != 0 ? 1.0f : -1.0f;
        } else {
            out[i] = float_at(vector->data, i);
        }
    }
}
