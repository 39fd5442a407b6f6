#include "server/base/grisu.h"

#include <float.h>
#include <string.h>

#include "server/base/check.h"

enum { FIRST_DECIMAL = -308, DECIMAL_STEP = 8 };

/* Ten to FIRST_DECIMAL + index * DECIMAL_STEP is about `fraction` times two to `binary`. */
static const struct power {
    uint64_t fraction;
    int binary;
} powers[] = {
    {0xe61acf033d1a45df, -1087}, {0xab70fe17c79ac6ca, -1060}, {0xff77b1fcbebcdc4f, -1034},
    {0xbe5691ef416bd60c, -1007}, {0x8dd01fad907ffc3c, -980},  {0xd3515c2831559a83, -954},
    {0x9d71ac8fada6c9b5, -927},  {0xea9c227723ee8bcb, -901},  {0xaecc49914078536d, -874},
    {0x823c12795db6ce57, -847},  {0xc21094364dfb5637, -821},  {0x9096ea6f3848984f, -794},
    {0xd77485cb25823ac7, -768},  {0xa086cfcd97bf97f4, -741},  {0xef340a98172aace5, -715},
    {0xb23867fb2a35b28e, -688},  {0x84c8d4dfd2c63f3b, -661},  {0xc5dd44271ad3cdba, -635},
    {0x936b9fcebb25c996, -608},  {0xdbac6c247d62a584, -582},  {0xa3ab66580d5fdaf6, -555},
    {0xf3e2f893dec3f126, -529},  {0xb5b5ada8aaff80b8, -502},  {0x87625f056c7c4a8b, -475},
    {0xc9bcff6034c13053, -449},  {0x964e858c91ba2655, -422},  {0xdff9772470297ebd, -396},
    {0xa6dfbd9fb8e5b88f, -369},  {0xf8a95fcf88747d94, -343},  {0xb94470938fa89bcf, -316},
    {0x8a08f0f8bf0f156b, -289},  {0xcdb02555653131b6, -263},  {0x993fe2c6d07b7fac, -236},
    {0xe45c10c42a2b3b06, -210},  {0xaa242499697392d3, -183},  {0xfd87b5f28300ca0e, -157},
    {0xbce5086492111aeb, -130},  {0x8cbccc096f5088cc, -103},  {0xd1b71758e219652c, -77},
    {0x9c40000000000000, -50},   {0xe8d4a51000000000, -24},   {0xad78ebc5ac620000, 3},
    {0x813f3978f8940984, 30},    {0xc097ce7bc90715b3, 56},    {0x8f7e32ce7bea5c70, 83},
    {0xd5d238a4abe98068, 109},   {0x9f4f2726179a2245, 136},   {0xed63a231d4c4fb27, 162},
    {0xb0de65388cc8ada8, 189},   {0x83c7088e1aab65db, 216},   {0xc45d1df942711d9a, 242},
    {0x924d692ca61be758, 269},   {0xda01ee641a708dea, 295},   {0xa26da3999aef774a, 322},
    {0xf209787bb47d6b85, 348},   {0xb454e4a179dd1877, 375},   {0x865b86925b9bc5c2, 402},
    {0xc83553c5c8965d3d, 428},   {0x952ab45cfa97a0b3, 455},   {0xde469fbd99a05fe3, 481},
    {0xa59bc234db398c25, 508},   {0xf6c69a72a3989f5c, 534},   {0xb7dcbf5354e9bece, 561},
    {0x88fcf317f22241e2, 588},   {0xcc20ce9bd35c78a5, 614},   {0x98165af37b2153df, 641},
    {0xe2a0b5dc971f303a, 667},   {0xa8d9d1535ce3b396, 694},   {0xfb9b7cd9a4a7443c, 720},
    {0xbb764c4ca7a44410, 747},   {0x8bab8eefb6409c1a, 774},   {0xd01fef10a657842c, 800},
    {0x9b10a4e5e9913129, 827},   {0xe7109bfba19c0c9d, 853},   {0xac2820d9623bf429, 880},
    {0x80444b5e7aa7cf85, 907},   {0xbf21e44003acdd2d, 933},   {0x8e679c2f5e44ff8f, 960},
    {0xd433179d9c8cb841, 986},   {0x9e19db92b4e31ba9, 1013},  {0xeb96bf6ebadf77d9, 1039},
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

/* Lowers the last digit, worth `unit`, as far as that brings the digits closer to the value and keeps
 * them in the interval. They are `rest` below the upper end. */
static inline void approach(char *last_digit, struct interval interval, uint64_t rest,
                            uint64_t unit) {
    uint64_t distance = interval.to_value > rest ? interval.to_value - rest : 0;
    uint64_t wanted = distance + unit / 2 - 1;
    uint64_t allowed = interval.to_low - rest;
    *last_digit = (char)(*last_digit - (char)((wanted < allowed ? wanted : allowed) / unit));
}

/* Writes digits of `high`, which has `shift` bits after the point, until they lie in the interval. */
static unsigned generate(uint64_t high, unsigned shift, struct interval interval, char *digits,
                         int *inout_exponent) {
    uint64_t one = (uint64_t)1 << shift;
    uint64_t whole = high >> shift;
    uint64_t fraction = high & (one - 1);
    unsigned count = number_format_u64(whole, digits);
    int exponent = *inout_exponent;
    if (fraction <= interval.to_low) { // The integer part is enough, and may have digits to spare.
        uint64_t unit = one;
        for (; count > 1 && fraction + whole % 10 * unit <= interval.to_low; count--, exponent++) {
            fraction += whole % 10 * unit;
            whole /= 10;
            unit *= 10;
        }
        approach(&digits[count - 1], interval, fraction, unit);
        *inout_exponent = exponent;
        return count;
    }
    // For speed, four digits at a time while even more are needed.
    while (((__uint128_t)fraction * 10000 & (one - 1)) >= (__uint128_t)interval.to_low * 10000) {
        uint32_t four = (uint32_t)((__uint128_t)fraction * 10000 >> shift);
        digits[count++] = (char)('0' + four / 1000);
        digits[count++] = (char)('0' + four / 100 % 10);
        digits[count++] = (char)('0' + four / 10 % 10);
        digits[count++] = (char)('0' + four % 10);
        fraction = fraction * 10000 & (one - 1);
        interval.to_low *= 10000;
        interval.to_value *= 10000;
        exponent -= 4;
    }
    do {
        fraction *= 10;
        interval.to_low *= 10;
        interval.to_value *= 10;
        digits[count++] = (char)('0' + (fraction >> shift));
        fraction &= one - 1;
        exponent--;
    } while (fraction >= interval.to_low);
    approach(&digits[count - 1], interval, fraction, one);
    *inout_exponent = exponent;
    return count;
}

/* The index of the first power that scales a number with this exponent into the range. */
static int find_power(int binary) {
    // A step has 26.6 bits, so the estimate is the answer or just below it.
    int index = (SCALED_EXPONENT_MIN - 64 - binary - powers[0].binary) * 2465 / 65536;
    while (binary + powers[index].binary + 64 < SCALED_EXPONENT_MIN)
        index++;
    return index;
}

unsigned grisu_digits(double value, char digits[NUMBER_TEXT_MAX], int *out_exponent) {
    enum { MANTISSA_BITS = 52, EXPONENT_BIAS = 1075 };
    ASSERT(value > 0 && value <= DBL_MAX);
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    uint64_t hidden = (uint64_t)1 << MANTISSA_BITS;
    int biased = (int)(bits >> MANTISSA_BITS);
    uint64_t mantissa = biased == 0 ? bits : (bits & (hidden - 1)) | hidden;
    int spare_bits = __builtin_clzll(mantissa);
    uint64_t middle = mantissa << spare_bits;
    int binary = (biased == 0 ? 1 : biased) - EXPONENT_BIAS - spare_bits;
    // Half the way to each neighbour. Below a power of two the neighbour is half as far.
    uint64_t half = (uint64_t)1 << (spare_bits - 1);
    uint64_t low = middle - (mantissa == hidden ? half / 2 : half);

    int index = find_power(binary);
    const struct power *power = &powers[index];
    int scaled = binary + power->binary + 64;
    ASSERT(scaled <= SCALED_EXPONENT_MAX);
    // The interval is narrowed by the possible error of the products.
    uint64_t high = multiply_rounded(middle + half, power->fraction) - 1;
    struct interval interval = {
        .to_value = high - multiply_rounded(middle, power->fraction),
        .to_low = high - (multiply_rounded(low, power->fraction) + 1),
    };
    *out_exponent = -(FIRST_DECIMAL + index * DECIMAL_STEP);
    return generate(high, (unsigned)-scaled, interval, digits, out_exponent);
}
