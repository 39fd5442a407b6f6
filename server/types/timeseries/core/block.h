/* Up to 64 samples, packed without loss (adr/0204). A block needs no other to be read.
 *
 *     header      7 bytes: length, count, two widths, format, number of exceptions
 *     varints     the first time, the least gap, the first value, the least step
 *     times       each gap less the least one, at one width
 *     values      decimals: each step of value * 10^format less the least one, at one width
 *                 other doubles: their bits less the least ones, without common trailing zeros
 *     exceptions  among decimals: an index and 8 bytes for each value that is none, such as NaN
 */
#pragma once

#include "server/base/bytes.h"

#define TIME_MAX ((uint64_t)INT64_MAX)

enum { BLOCK_SAMPLES = 64, BLOCK_BYTES_MAX = 1280 };

struct sample {
    uint64_t time; /* At most TIME_MAX. */
    double value;
};

static inline uint64_t bits_of_double(double value) {
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    return bits;
}

static inline double double_of_bits(uint64_t bits) {
    double value;
    memcpy(&value, &bits, sizeof(value));
    return value;
}

/* Packs 1 to BLOCK_SAMPLES samples with rising times, and returns the length. `seeks_decimals` is
 * false for values that are unlikely to be decimals, such as averages. */
size_t block_encode(const struct sample *samples, uint32_t count, bool seeks_decimals,
                    uint8_t out[static BLOCK_BYTES_MAX]);

/* Unpacks the block at the start of `in`, which may be any bytes. Returns its count; 0: it is none. */
uint32_t block_decode(struct bytes in, struct sample out[static BLOCK_SAMPLES]);

/* These three read the header of a valid block. */
static inline uint32_t block_len(const uint8_t *block) {
    return block[0] | (uint32_t)block[1] << 8;
}

static inline uint32_t block_count(const uint8_t *block) {
    return block[2];
}

uint64_t block_first_time(const uint8_t *block);
