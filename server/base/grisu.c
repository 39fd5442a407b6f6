#include "server/base/grisu.h"

#include <string.h>

#include "server/base/check.h"

/* Ten to `decimal` is about `fraction` times two to `binary`. */
static const struct power {
    uint64_t fraction;
    int binary;
    int decimal;
} powers[] = {
    {0xbce5086492111aeb, -130, -20}, {0x8cbccc096f5088cc, -103, -12}, {0xd1b71758e219652c, -77, -4},
    {0x9c40000000000000, -50, 4},    {0xe8d4a51000000000, -24, 12},   {0xad78ebc5ac620000, 3, 20},
    {0x813f3978f8940984, 30, 28},
};

/* The binary exponent of the scaled number lies in this range, so that its integer part has 32 bits. */
enum { SCALED_EXPONENT_MIN = -60, SCALED_EXPONENT_MAX = -32 };

static uint64_t multiply_rounded(uint64_t a, uint64_t b) {
    return (uint64_t)(((__uint128_t)a * b + ((uint64_t)1 << 63)) >> 64);
}

/* Distances below the upper end of the interval whose numbers all read back as the double. */
struct interval {
    uint64_t to_value;
    uint64_t to_low;
};

/* Lowers the last digit, worth `unit`, while that brings the digits closer to the value. They are
 * `rest` below the upper end. */
static void approach(char *last_digit, struct interval interval, uint64_t rest, uint64_t unit) {
    while (rest < interval.to_value && interval.to_low - rest >= unit &&
           (rest + unit < interval.to_value ||
            interval.to_value - rest > rest + unit - interval.to_value)) {
        --*last_digit;
        rest += unit;
    }
}

/* Writes digits of `high`, which has `shift` bits after the point, until they lie in the interval. */
static unsigned generate(uint64_t high, unsigned shift, struct interval interval, char *digits,
                         int *inout_exponent) {
    unsigned count = 0;
    uint64_t one = (uint64_t)1 << shift;
    uint64_t whole = high >> shift;
    uint64_t fraction = high & (one - 1);
    *inout_exponent += 10;
    for (uint64_t unit = 1000000000; unit > 0; unit /= 10) {
        if (whole / unit != 0 || count > 0) digits[count++] = (char)('0' + whole / unit);
        whole %= unit;
        --*inout_exponent;
        uint64_t rest = (whole << shift) + fraction;
        if (count == 0 || rest > interval.to_low) continue;
        approach(&digits[count - 1], interval, rest, unit << shift);
        return count;
    }
    do {
        fraction *= 10;
        interval.to_low *= 10;
        interval.to_value *= 10;
        digits[count++] = (char)('0' + (fraction >> shift));
        fraction &= one - 1;
        --*inout_exponent;
    } while (fraction >= interval.to_low);
    approach(&digits[count - 1], interval, fraction, one);
    return count;
}

unsigned grisu_digits(double value, char digits[NUMBER_TEXT_MAX], int *out_exponent) {
    enum { MANTISSA_BITS = 52, SPARE_BITS = 11, EXPONENT_BIAS = 1075 };
    ASSERT(value >= GRISU_MIN && value <= GRISU_MAX);
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    uint64_t top = (uint64_t)1 << 63;
    uint64_t middle = bits << SPARE_BITS | top;
    int binary = (int)(bits >> MANTISSA_BITS) - EXPONENT_BIAS - SPARE_BITS;
    // Half the way to each neighbour. Below a power of two the neighbour is half as far.
    uint64_t half = (uint64_t)1 << (SPARE_BITS - 1);
    uint64_t low = middle - (middle == top ? half / 2 : half);

    const struct power *power = powers;
    while (binary + power->binary + 64 < SCALED_EXPONENT_MIN)
        power++;
    int scaled = binary + power->binary + 64;
    ASSERT(scaled <= SCALED_EXPONENT_MAX);
    // The interval is narrowed by the possible error of the products.
    uint64_t high = multiply_rounded(middle + half, power->fraction) - 1;
    struct interval interval = {
        .to_value = high - multiply_rounded(middle, power->fraction),
        .to_low = high - (multiply_rounded(low, power->fraction) + 1),
    };
    *out_exponent = -power->decimal;
    return generate(high, (unsigned)-scaled, interval, digits, out_exponent);
}
