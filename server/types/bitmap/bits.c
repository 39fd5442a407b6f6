#include "server/types/bitmap/bits.h"

#include "server/base/compiler.h"
#include "server/base/processor.h"

#if defined(__x86_64__)
#include <immintrin.h>
#endif

static uint64_t load_word(const uint8_t *data) {
    uint64_t word;
    memcpy(&word, data, sizeof(word));
    return word;
}

/* -- counting -- */

static ALWAYS_INLINE uint64_t count_by_words(struct bytes bytes) {
    uint64_t sum = 0;
    size_t at = 0;
    for (; at + 8 <= bytes.len; at += 8)
        sum += (unsigned)__builtin_popcountll(load_word(bytes.data + at));
    for (; at < bytes.len; at++)
        sum += (unsigned)__builtin_popcount(bytes.data[at]);
    return sum;
}

#if defined(__x86_64__)

static PROCESSOR_AVX2 ALWAYS_INLINE __m256i load(const uint8_t *data) {
    return _mm256_loadu_si256((const void *)data);
}

/* The bits in each 64-bit lane, by a table of the 16 nibbles. */
static PROCESSOR_AVX2 ALWAYS_INLINE __m256i count_lanes(__m256i bits) {
    const __m256i table =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    const __m256i nibble = _mm256_set1_epi8(15);
    __m256i low = _mm256_shuffle_epi8(table, bits & nibble);
    __m256i high = _mm256_shuffle_epi8(table, _mm256_srli_epi16(bits, 4) & nibble);
    return _mm256_sad_epu8(_mm256_add_epi8(low, high), _mm256_setzero_si256());
}

/* A carry-save adder: adds `a` and `b` to `sum` in each bit position, and returns the carries. */
static PROCESSOR_AVX2 ALWAYS_INLINE __m256i add_carry(__m256i *sum, __m256i a, __m256i b) {
    __m256i odd = a ^ b;
    __m256i carries = (a & b) | (odd & *sum);
    *sum ^= odd;
    return carries;
}

/* Harley and Seal's method: eight vectors are added bitwise, and only the carries are counted. */
static PROCESSOR_AVX2 uint64_t avx2_count(struct bytes bytes) {
    enum { AHEAD_BYTES = 2048 };
    __m256i ones = _mm256_setzero_si256();
    __m256i twos = ones;
    __m256i fours = ones;
    __m256i eights = ones; // Counts, unlike the three above.
    size_t at = 0;
    for (; at + 256 <= bytes.len; at += 256) {
        const uint8_t *data = bytes.data + at;
        // The processor's own prefetching stops at the end of each page.
        for (size_t line = 0; at + AHEAD_BYTES < bytes.len && line < 256; line += CACHE_LINE)
            PREFETCH(data + AHEAD_BYTES + line - 256);
        __m256i a = add_carry(&ones, load(data), load(data + 32));
        __m256i b = add_carry(&ones, load(data + 64), load(data + 96));
        __m256i first_half = add_carry(&twos, a, b);
        a = add_carry(&ones, load(data + 128), load(data + 160));
        b = add_carry(&ones, load(data + 192), load(data + 224));
        eights += count_lanes(add_carry(&fours, first_half, add_carry(&twos, a, b)));
    }
    __m256i sums =
        (eights << 3) + (count_lanes(fours) << 2) + (count_lanes(twos) << 1) + count_lanes(ones);
    return (uint64_t)(sums[0] + sums[1] + sums[2] + sums[3]) +
           count_by_words(bytes_from(bytes, at));
}

#elif defined(__aarch64__)

static uint64_t neon_count(struct bytes bytes) {
    uint64x2_t sums = vdupq_n_u64(0);
    size_t at = 0;
    for (; at + 64 <= bytes.len; at += 64) {
        const uint8_t *data = bytes.data + at;
        uint8x16_t counts = vcntq_u8(vld1q_u8(data)) + vcntq_u8(vld1q_u8(data + 16)) +
                            vcntq_u8(vld1q_u8(data + 32)) + vcntq_u8(vld1q_u8(data + 48));
        sums = vpadalq_u32(sums, vpaddlq_u16(vpaddlq_u8(counts)));
    }
    return vaddvq_u64(sums) + count_by_words(bytes_from(bytes, at));
}

#endif

uint64_t bits_count(struct bytes bytes) {
    if (bytes.len == 0) return 0;
#if defined(__x86_64__)
    return processor_has_avx2() ? avx2_count(bytes) : count_by_words(bytes);
#elif defined(__aarch64__)
    return neon_count(bytes);
#else
    return count_by_words(bytes);
#endif
}

/* -- combining -- */

/* The compiler makes one AVX2 register of it, or two of SSE2 or NEON. */
#define VECTOR __attribute__((vector_size(32))) uint64_t

/* The result is made block by block, so that each pass over it finds it in the first-level cache. */
enum { BLOCK_BYTES = 8192 };

enum step { STEP_AND, STEP_OR, STEP_XOR, STEP_AND_NOT, STEP_NOR };

#define APPLY(step, a, b)                                                                          \
    ((step) == STEP_AND   ? (a) & (b)                                                              \
     : (step) == STEP_OR  ? (a) | (b)                                                              \
     : (step) == STEP_XOR ? (a) ^ (b)                                                              \
     : (step) == STEP_NOR ? ~((a) | (b))                                                           \
                          : (a) & ~(b))

static ALWAYS_INLINE void apply_step(uint8_t *out, const uint8_t *a, const uint8_t *b, size_t len,
                                     enum step step) {
    size_t at = 0;
#pragma GCC unroll 4
    for (; at + sizeof(VECTOR) <= len; at += sizeof(VECTOR)) {
        VECTOR left;
        VECTOR right;
        memcpy(&left, a + at, sizeof(left));
        memcpy(&right, b + at, sizeof(right));
        left = APPLY(step, left, right);
        memcpy(out + at, &left, sizeof(left));
    }
    for (; at < len; at++)
        out[at] = (uint8_t)APPLY(step, a[at], b[at]);
}

/* A loop of its own for each step. */
static ALWAYS_INLINE void apply_any(uint8_t *out, const uint8_t *a, const uint8_t *b, size_t len,
                                    enum step step) {
    if (step == STEP_AND) apply_step(out, a, b, len, STEP_AND);
    if (step == STEP_OR) apply_step(out, a, b, len, STEP_OR);
    if (step == STEP_XOR) apply_step(out, a, b, len, STEP_XOR);
    if (step == STEP_AND_NOT) apply_step(out, a, b, len, STEP_AND_NOT);
    if (step == STEP_NOR) apply_step(out, a, b, len, STEP_NOR);
}

#if defined(__x86_64__)
static PROCESSOR_AVX2 void avx2_apply(uint8_t *out, const uint8_t *a, const uint8_t *b, size_t len,
                                      enum step step) {
    apply_any(out, a, b, len, step);
}
#endif

/* `out` may be `a`. */
static void apply(uint8_t *out, const uint8_t *a, const uint8_t *b, size_t len, enum step step) {
#if defined(__x86_64__)
    if (processor_has_avx2()) return avx2_apply(out, a, b, len, step);
#endif
    apply_any(out, a, b, len, step);
}

/* Adds the source to bits that were set exactly `once` so far, and to those that were `repeated`. */
static ALWAYS_INLINE void count_vectors_to_two(uint8_t *once, uint8_t *repeated,
                                               struct bytes source) {
    size_t at = 0;
#pragma GCC unroll 2
    for (; at + sizeof(VECTOR) <= source.len; at += sizeof(VECTOR)) {
        VECTOR ones;
        VECTOR twos;
        VECTOR bits;
        memcpy(&ones, once + at, sizeof(ones));
        memcpy(&twos, repeated + at, sizeof(twos));
        memcpy(&bits, source.data + at, sizeof(bits));
        twos |= ones & bits;
        ones = (ones | bits) & ~twos;
        memcpy(once + at, &ones, sizeof(ones));
        memcpy(repeated + at, &twos, sizeof(twos));
    }
    for (; at < source.len; at++) {
        repeated[at] |= once[at] & source.data[at];
        once[at] = (uint8_t)((once[at] | source.data[at]) & ~repeated[at]);
    }
}

#if defined(__x86_64__)
static PROCESSOR_AVX2 void avx2_count_to_two(uint8_t *once, uint8_t *repeated,
                                             struct bytes source) {
    count_vectors_to_two(once, repeated, source);
}
#endif

static void count_to_two(uint8_t *once, uint8_t *repeated, struct bytes source) {
#if defined(__x86_64__)
    if (processor_has_avx2()) return avx2_count_to_two(once, repeated, source);
#endif
    count_vectors_to_two(once, repeated, source);
}

/* A part of the result, and where it begins. */
struct block {
    uint8_t *data;
    size_t len;
    size_t offset;
};

/* What the source has for the block; it may be shorter. */
static struct bytes part_of(struct bytes source, const struct block *block) {
    if (source.len <= block->offset) return bytes_of(block->data, 0);
    size_t left = source.len - block->offset;
    return bytes_of(source.data + block->offset, left < block->len ? left : block->len);
}

static void mix_in(const struct block *block, struct bytes source, enum step step) {
    struct bytes part = part_of(source, block);
    apply(block->data, block->data, part.data, part.len, step);
    if (step == STEP_AND) memset(block->data + part.len, 0, block->len - part.len);
}

/* Sets the block to the first source, with each further one mixed in. */
static void fold(const struct block *block, const struct bytes *sources, uint32_t count,
                 enum step step) {
    struct bytes first = count > 0 ? part_of(sources[0], block) : bytes_of(block->data, 0);
    uint32_t next = 1;
    if (count > 1 && first.len == block->len && part_of(sources[1], block).len == block->len) {
        apply(block->data, first.data, part_of(sources[next++], block).data, block->len, step);
    } else {
        if (first.len > 0) memcpy(block->data, first.data, first.len);
        memset(block->data + first.len, 0, block->len - first.len);
    }
    for (; next < count; next++)
        mix_in(block, sources[next], step);
}

static void invert(const struct block *block, struct bytes source) {
    struct bytes part = part_of(source, block);
    apply(block->data, part.data, part.data, part.len, STEP_NOR);
    memset(block->data + part.len, 0xff, block->len - part.len);
}

static void keep_single_bits(const struct block *block, const struct bytes *sources,
                             uint32_t count) {
    uint8_t repeated[BLOCK_BYTES];
    fold(block, sources, count < 2 ? count : 2, STEP_XOR);
    if (count <= 2) return;
    fold(&(struct block){repeated, block->len, block->offset}, sources, 2, STEP_AND);
    for (uint32_t i = 2; i < count; i++)
        count_to_two(block->data, repeated, part_of(sources[i], block));
}

static void combine_block(const struct block *block, const struct bytes *sources, uint32_t count,
                          enum bits_operation operation) {
    switch (operation) {
    case BITS_AND:
        return fold(block, sources, count, STEP_AND);
    case BITS_OR:
        return fold(block, sources, count, STEP_OR);
    case BITS_XOR:
        return fold(block, sources, count, STEP_XOR);
    case BITS_DIFF:
        return fold(block, sources, count, STEP_AND_NOT);
    case BITS_NOT:
        return invert(block, sources[0]);
    case BITS_DIFF1:
    case BITS_ANDOR:
        fold(block, sources + 1, count - 1, STEP_OR);
        return mix_in(block, sources[0], operation == BITS_ANDOR ? STEP_AND : STEP_AND_NOT);
    case BITS_ONE:
        return keep_single_bits(block, sources, count);
    }
}

void bits_combine(uint8_t *result, size_t len, const struct bytes *sources, uint32_t count,
                  enum bits_operation operation) {
    for (size_t at = 0; at < len; at += BLOCK_BYTES) {
        const struct block block = {result + at, len - at < BLOCK_BYTES ? len - at : BLOCK_BYTES,
                                    at};
        combine_block(&block, sources, count, operation);
    }
}

/* -- single bits and integers -- */

int64_t bits_find(struct bytes bytes, uint64_t from, bool value) {
    enum { STRETCH = 1024 };
    uint8_t other = value ? 0x00 : 0xff;
    size_t at = from / 8;
    if (at >= bytes.len) return -1;
    // Hides the bits before `from` in its byte.
    uint8_t first = (uint8_t)(0xff >> from % 8);
    uint8_t byte = value ? bytes.data[at] & first : bytes.data[at] | (uint8_t)~first;
    if (byte == other) {
        uint64_t other_word = value ? 0 : UINT64_MAX;
        at++;
        // All bytes of a stretch are equal if it equals itself one byte on; memcmp is vectorised.
        while (at + STRETCH < bytes.len && bytes.data[at] == other &&
               memcmp(bytes.data + at, bytes.data + at + 1, STRETCH) == 0)
            at += STRETCH;
        while (at + 8 <= bytes.len && load_word(bytes.data + at) == other_word)
            at += 8;
        while (at < bytes.len && bytes.data[at] == other)
            at++;
        if (at == bytes.len) return -1;
        byte = bytes.data[at];
    }
    uint32_t wanted = value ? byte : (uint8_t)~byte;
    return (int64_t)(at * 8) + __builtin_clz(wanted) - 24;
}

uint64_t bits_get(struct bytes bytes, uint64_t offset, unsigned width) {
    uint64_t value = 0;
    for (unsigned i = 0; i < width; i++, offset++) {
        uint64_t byte = offset / 8;
        unsigned bit = byte < bytes.len ? bytes.data[byte] >> (7 - offset % 8) & 1u : 0;
        value = value << 1 | bit;
    }
    return value;
}

void bits_set(uint8_t *bytes, uint64_t offset, unsigned width, uint64_t value) {
    for (unsigned i = width; i-- > 0; offset++) {
        uint8_t mask = (uint8_t)(1u << (7 - offset % 8));
        if ((value >> i & 1) != 0) {
            bytes[offset / 8] |= mask;
        } else {
            bytes[offset / 8] &= (uint8_t)~mask;
        }
    }
}

int64_t bits_sign_extend(uint64_t value, unsigned width) {
    unsigned unused = 64 - width;
    return (int64_t)(value << unused) >> unused;
}

bool bits_add(uint64_t value, int64_t increment, unsigned width, bool is_signed,
              enum bits_overflow overflow, uint64_t *out) {
    // 128 bits hold any sum.
    __int128 sum = (is_signed ? (__int128)(int64_t)value : (__int128)value) + increment;
    __int128 max = is_signed ? ((__int128)1 << (width - 1)) - 1 : ((__int128)1 << width) - 1;
    __int128 min = is_signed ? -max - 1 : 0;
    uint64_t mask = width == 64 ? UINT64_MAX : ((uint64_t)1 << width) - 1;
    if (sum < min || sum > max) {
        if (overflow == BITS_FAIL) return false;
        // Redis 7.0 computes the room above in 64 bits. For values far below the minimum that
        // overflows, and it finds no room.
        bool has_wrapped = is_signed && width < 64 && max - (int64_t)value > INT64_MAX;
        if (overflow == BITS_SATURATE) sum = sum < min && !has_wrapped ? min : max;
    }
    *out = (uint64_t)sum & mask;
    return true;
}
