#include "server/base/crc.h"

#include <pthread.h>
#include <stdbool.h>
#include <string.h>

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#include <sys/auxv.h>
#endif

#include "server/base/compiler.h"

/* Carry-less multiplication, which not every processor of either kind has. PAIR is a register with
 * two words of 64 bits; a function that multiplies is marked FOLDING. */
#if defined(__x86_64__)

#define PAIR __m128i
#define FOLDING __attribute__((target("pclmul")))

static bool can_multiply(void) {
    return __builtin_cpu_supports("pclmul") != 0;
}

static inline PAIR pair_of(uint64_t first, uint64_t second) {
    return _mm_set_epi64x((int64_t)second, (int64_t)first);
}

static inline FOLDING PAIR multiply_first(PAIR a, PAIR b) {
    return _mm_clmulepi64_si128(a, b, 0x00);
}

static inline FOLDING PAIR multiply_second(PAIR a, PAIR b) {
    return _mm_clmulepi64_si128(a, b, 0x11);
}

#elif defined(__aarch64__)

/* Assembly, since compilers disagree on how one function may use the intrinsics. It is volatile so
 * that it is never moved ahead of the test of can_fold. */
#define PAIR uint64x2_t
#define FOLDING

static bool can_multiply(void) {
    return (getauxval(AT_HWCAP) & HWCAP_PMULL) != 0;
}

static inline PAIR pair_of(uint64_t first, uint64_t second) {
    return (PAIR){first, second};
}

static inline PAIR multiply_first(PAIR a, PAIR b) {
    PAIR out;
    __asm__ volatile(".arch_extension aes; pmull %0.1q, %1.1d, %2.1d" : "=w"(out) : "w"(a), "w"(b));
    return out;
}

static inline PAIR multiply_second(PAIR a, PAIR b) {
    PAIR out;
    __asm__ volatile(".arch_extension aes; pmull2 %0.1q, %1.2d, %2.2d"
                     : "=w"(out)
                     : "w"(a), "w"(b));
    return out;
}

#endif

/* Every key of a request is hashed. Table k has the checksum of each byte value with k zero bytes
 * behind it, so four bytes are looked up at a time. */
static uint16_t crc16_table[4][256];
static uint64_t crc64_table[8][256];
static pthread_once_t once = PTHREAD_ONCE_INIT;

/* With carry-less multiplication 64 bytes are folded at a time. A register of 16 bytes is a
 * polynomial of degree 127. To move its upper and its lower half N bits ahead means to multiply
 * them by x^(N + 64) and x^N, modulo the polynomial. (The product of two reflected words comes out
 * one power too high, so the factors are one power lower.) The remainder at the end has the same
 * checksum as all folded bytes. */
enum { FOLD_BYTES = 64 };

static bool can_fold;
static uint64_t fold_by_64[2]; /* Factors for the upper and the lower half: to fold by 64 bytes, */
static uint64_t fold_by_16[2]; /* and to fold the four registers into one. */

static uint64_t reflect(uint64_t value) {
    uint64_t out = 0;
    for (int i = 0; i < 64; i++)
        out |= ((value >> i) & 1) << (63 - i);
    return out;
}

/* x^n modulo the polynomial, reflected. */
static uint64_t power_of_x(uint64_t polynomial, unsigned n) {
    uint64_t power = (uint64_t)1 << 63;
    for (unsigned i = 0; i < n; i++)
        power = (power >> 1) ^ ((power & 1) ? polynomial : 0);
    return power;
}

static void build_factors(uint64_t polynomial) {
    fold_by_64[0] = power_of_x(polynomial, 512 + 64 - 1);
    fold_by_64[1] = power_of_x(polynomial, 512 - 1);
    fold_by_16[0] = power_of_x(polynomial, 128 + 64 - 1);
    fold_by_16[1] = power_of_x(polynomial, 128 - 1);
#ifdef FOLDING
    can_fold = can_multiply();
#endif
}

static void build_tables(void) {
    const uint64_t polynomial = reflect(0xad93d23594c935a9u);
    for (unsigned i = 0; i < 256; i++) {
        uint16_t short_crc = (uint16_t)(i << 8);
        uint64_t crc = i;
        for (int bit = 0; bit < 8; bit++) {
            short_crc = (uint16_t)((short_crc << 1) ^ ((short_crc & 0x8000u) ? 0x1021u : 0));
            crc = (crc >> 1) ^ ((crc & 1) ? polynomial : 0);
        }
        crc16_table[0][i] = short_crc;
        crc64_table[0][i] = crc;
    }
    for (unsigned i = 0; i < 256; i++) {
        for (int k = 1; k < 8; k++) {
            uint64_t before = crc64_table[k - 1][i];
            crc64_table[k][i] = (before >> 8) ^ crc64_table[0][before & 0xff];
        }
        for (int k = 1; k < 4; k++) {
            uint16_t before = crc16_table[k - 1][i];
            crc16_table[k][i] = (uint16_t)((before << 8) ^ crc16_table[0][before >> 8]);
        }
    }
    build_factors(polynomial);
}

/* Runs before main, so that no request pays for the test. */
__attribute__((constructor)) static void prepare(void) {
    pthread_once(&once, build_tables);
}

static NOINLINE uint16_t crc16_by_table(struct bytes bytes) {
    const uint8_t *at = bytes.data;
    size_t left = bytes.len;
    unsigned crc = 0;
    for (; left >= 4; left -= 4, at += 4)
        crc = crc16_table[3][(crc >> 8) ^ at[0]] ^ crc16_table[2][(crc & 0xff) ^ at[1]] ^
              crc16_table[1][at[2]] ^ crc16_table[0][at[3]];
    for (; left > 0; left--, at++)
        crc = (crc << 8 & 0xffff) ^ crc16_table[0][(crc >> 8) ^ *at];
    return (uint16_t)crc;
}

#ifdef FOLDING

/* x^64 and x^128 modulo the polynomial of CRC16, and x^80 divided by it, without the top bit. */
enum { CRC16_X64 = 0xb861, CRC16_X128 = 0xaefc };
#define CRC16_RECIPROCAL 0x11303471a041b343

static inline uint64_t big_endian_word(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, sizeof(word));
    return __builtin_bswap64(word);
}

/* For eight bytes and more. Leading zeros don't change this checksum, so the first word is the short
 * one. The words are folded into one, whose remainder is found by Barrett's reduction. */
static FOLDING uint16_t crc16_by_folding(struct bytes bytes) {
    const PAIR factors = pair_of(CRC16_X64, CRC16_X128);
    size_t zeros = -bytes.len % 8;
    PAIR sum = pair_of(big_endian_word(bytes.data) >> zeros * 8, 0);
    for (size_t at = 8 - zeros; at < bytes.len; at += 8)
        sum = multiply_first(sum, factors) ^ multiply_second(sum, factors) ^
              pair_of(big_endian_word(bytes.data + at), 0);
    sum ^= multiply_second(sum, pair_of(0, CRC16_X64));
    PAIR product = multiply_first(sum, pair_of(CRC16_RECIPROCAL, 0));
    uint32_t quotient = (uint32_t)(sum[0] ^ product[1]);
    return (uint16_t)(quotient ^ quotient << 5 ^ quotient << 12);
}

#endif

uint16_t crc16(struct bytes bytes) {
#ifdef FOLDING
    if (LIKELY(can_fold && bytes.len >= 8)) return crc16_by_folding(bytes);
#endif
    return crc16_by_table(bytes);
}

static uint64_t crc64_by_table(uint64_t crc, struct bytes bytes) {
    const uint8_t *at = bytes.data;
    size_t left = bytes.len;
    for (; left >= 8; left -= 8, at += 8) {
        uint64_t word;
        memcpy(&word, at, 8);
        crc ^= word;
        crc = crc64_table[7][crc & 0xff] ^ crc64_table[6][(crc >> 8) & 0xff] ^
              crc64_table[5][(crc >> 16) & 0xff] ^ crc64_table[4][(crc >> 24) & 0xff] ^
              crc64_table[3][(crc >> 32) & 0xff] ^ crc64_table[2][(crc >> 40) & 0xff] ^
              crc64_table[1][(crc >> 48) & 0xff] ^ crc64_table[0][crc >> 56];
    }
    for (; left > 0; left--, at++)
        crc = (crc >> 8) ^ crc64_table[0][(crc ^ *at) & 0xff];
    return crc;
}

#ifdef FOLDING

static FOLDING PAIR fold(PAIR sum, PAIR factors, PAIR next) {
    return multiply_first(sum, factors) ^ multiply_second(sum, factors) ^ next;
}

static PAIR load(const void *at) {
    PAIR pair;
    memcpy(&pair, at, sizeof(pair));
    return pair;
}

/* At least FOLD_BYTES bytes. */
static FOLDING uint64_t crc64_by_folding(uint64_t crc, struct bytes bytes) {
    const PAIR by_64 = load(fold_by_64);
    const PAIR by_16 = load(fold_by_16);
    const uint8_t *at = bytes.data;
    const uint8_t *end = at + bytes.len;
    PAIR sums[4] = {load(at), load(at + 16), load(at + 32), load(at + 48)};
    sums[0] ^= pair_of(crc, 0);
    for (at += FOLD_BYTES; end - at >= FOLD_BYTES; at += FOLD_BYTES) {
        for (int i = 0; i < 4; i++)
            sums[i] = fold(sums[i], by_64, load(at + 16 * (size_t)i));
    }
    PAIR sum = sums[0];
    for (int i = 1; i < 4; i++)
        sum = fold(sum, by_16, sums[i]);
    uint8_t left[16];
    memcpy(left, &sum, sizeof(left));
    crc = crc64_by_table(0, bytes_of(left, sizeof(left)));
    return crc64_by_table(crc, bytes_of(at, (size_t)(end - at)));
}

#else

static uint64_t crc64_by_folding(uint64_t crc, struct bytes bytes) {
    return crc64_by_table(crc, bytes);
}

#endif

uint64_t crc64(uint64_t crc, struct bytes bytes) {
    return can_fold && bytes.len >= FOLD_BYTES ? crc64_by_folding(crc, bytes)
                                               : crc64_by_table(crc, bytes);
}
