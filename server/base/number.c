#include "server/base/number.h"

#include <errno.h>
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/compiler.h"
#include "server/base/digits.h"
#include "server/base/grisu.h"

bool number_parse_u64(struct bytes text, uint64_t *out) {
    if (text.len == 0 || text.len > 20) return false;
    if (text.data[0] == '0' && text.len > 1) return false;
    const uint8_t *last = text.data + text.len - 1;
    uint64_t value = 0;
    for (const uint8_t *at = text.data; at < last; at++) { // Nineteen digits can't overflow.
        uint64_t digit = *at - (uint64_t)'0';
        if (digit > 9) return false;
        value = value * 10 + digit;
    }
    uint64_t digit = *last - (uint64_t)'0';
    if (digit > 9 || __builtin_mul_overflow(value, (uint64_t)10, &value) ||
        __builtin_add_overflow(value, digit, &value))
        return false;
    *out = value;
    return true;
}

bool number_parse_i64(struct bytes text, int64_t *out) {
    if (text.len == 0) return false;
    bool is_negative = text.data[0] == '-';
    if (is_negative) text = bytes_from(text, 1);
    uint64_t magnitude = 0;
    if (!number_parse_u64(text, &magnitude)) return false;
    if (is_negative) {
        if (magnitude == 0 || magnitude > (uint64_t)INT64_MAX + 1) return false;
        *out = (int64_t)(0 - magnitude);
        return true;
    }
    if (magnitude > (uint64_t)INT64_MAX) return false;
    *out = (int64_t)magnitude;
    return true;
}

/* Copies the text for strtod and strtold. They accept leading blanks, this server does not. */
static bool copy_text(struct bytes text, char out[static NUMBER_DOUBLE_TEXT_MAX]) {
    if (text.len == 0 || text.len >= NUMBER_DOUBLE_TEXT_MAX) return false;
    if (text.data[0] <= ' ' && text.data[0] != 0) return false;
    memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    errno = 0;
    return true;
}

/* Whether the whole text was read, as a number in range. `class` is fpclassify of the value. */
static bool is_number(size_t read_len, size_t len, int class) {
    if (read_len != len || class == FP_NAN) return false;
    return errno != ERANGE || (class != FP_INFINITE && class != FP_ZERO);
}

enum { POWER_MAX = 19 }; /* Of ten, in 64 bits. */

static const uint64_t powers_of_ten[POWER_MAX + 1] = {1u,
                                                      10u,
                                                      100u,
                                                      1000u,
                                                      10000u,
                                                      100000u,
                                                      1000000u,
                                                      10000000u,
                                                      100000000u,
                                                      1000000000u,
                                                      10000000000u,
                                                      100000000000u,
                                                      1000000000000u,
                                                      10000000000000u,
                                                      100000000000000u,
                                                      1000000000000000u,
                                                      10000000000000000u,
                                                      100000000000000000u,
                                                      1000000000000000000u,
                                                      10000000000000000000u};

/* The quotient, rounded once, as strtod does it. */
static double divide(uint64_t digits, uint64_t divisor) {
    // Both are exact as doubles then, since a power of ten has many factors of two.
    if (digits <= (uint64_t)1 << 53) return (double)digits / (double)divisor;
    int left = __builtin_clzll(digits);
    int right = __builtin_clzll(divisor);
    __uint128_t dividend = (__uint128_t)(digits << left) << 63;
    uint64_t quotient = (uint64_t)(dividend / (divisor << right)); // At least 63 bits.
    bool has_rest = (__uint128_t)quotient * (divisor << right) != dividend;
    return (double)(quotient | has_rest) * 0x1p-63 * (double)((uint64_t)1 << right) /
           (double)((uint64_t)1 << left);
}

struct decimal {
    bool is_negative;
    uint64_t digits;
    uint64_t divisor;
};

/* Appends the digits from `*inout_at` on to a number, modulo 2^64. Returns how many there were. */
static inline size_t take_digits(struct bytes text, size_t *inout_at, uint64_t *inout_number) {
    size_t at = *inout_at;
    uint64_t number = *inout_number;
    for (uint64_t word; at + DIGITS_PER_WORD <= text.len &&
                        digits_parse_word(text.data + at + DIGITS_PER_WORD, DIGITS_PER_WORD, &word);
         at += DIGITS_PER_WORD)
        number = number * DIGITS_WORD_BASE + word;
    for (; at < text.len && (unsigned)text.data[at] - '0' <= 9; at++)
        number = number * 10 + (text.data[at] - '0');
    size_t count = at - *inout_at;
    *inout_at = at;
    *inout_number = number;
    return count;
}

/* Up to 19 digits, perhaps with a minus before and a point between them. An exponent such as "e+5" may
 * follow, since many scores are stored with one, if it leaves 0 to 19 decimals. */
static ALWAYS_INLINE bool split_short_decimal(struct bytes text, struct decimal *out) {
    bool is_negative = text.len > 0 && text.data[0] == '-';
    size_t at = is_negative;
    uint64_t digits = 0;
    size_t whole_count = take_digits(text, &at, &digits);
    if (whole_count == 0 || whole_count > POWER_MAX) return false;
    size_t decimals_max = digits == 0 ? POWER_MAX : POWER_MAX - whole_count;
    uint64_t decimals = 0;
    if (at < text.len && text.data[at] == '.') {
        at++;
        decimals = take_digits(text, &at, &digits);
    }
    if (decimals > decimals_max) return false;
    if (text.len - at == strlen("e+5") && text.data[at] == 'e') {
        uint8_t sign = text.data[at + 1];
        unsigned exponent = (unsigned)text.data[at + 2] - '0';
        decimals = sign == '-' ? decimals + exponent : decimals - exponent;
        if ((sign != '+' && sign != '-') || exponent > 9 || decimals > POWER_MAX) return false;
    } else if (at != text.len) {
        return false;
    }
    *out = (struct decimal){is_negative, digits, powers_of_ten[decimals]};
    return true;
}

static bool parse_short_decimal(struct bytes text, double *out) {
    struct decimal decimal;
    if (!split_short_decimal(text, &decimal)) return false;
    double value =
        decimal.divisor == 1 ? (double)decimal.digits : divide(decimal.digits, decimal.divisor);
    *out = decimal.is_negative ? -value : value;
    return true;
}

bool number_parse_long_double(struct bytes text, long double *out) {
    // The only word that is a number is "inf".
    if (text.len > 0 && text.data[0] > '9' && ascii_lower((char)text.data[0]) != 'i') return false;
    struct decimal decimal;
    // Both numbers are exact, so the quotient is rounded once.
    if (LDBL_MANT_DIG >= 64 && split_short_decimal(text, &decimal)) {
        long double size = (long double)decimal.digits / (long double)decimal.divisor;
        *out = decimal.is_negative ? -size : size;
        return true;
    }
    char buffer[NUMBER_DOUBLE_TEXT_MAX];
    char *end = NULL;
    if (!copy_text(text, buffer)) return false;
    long double value = strtold(buffer, &end);
    if (!is_number((size_t)(end - buffer), text.len, fpclassify(value))) return false;
    *out = value;
    return true;
}

static NOINLINE bool parse_any_double(struct bytes text, double *out) {
    char buffer[NUMBER_DOUBLE_TEXT_MAX];
    char *end = NULL;
    if (!copy_text(text, buffer)) return false;
    double value = strtod(buffer, &end);
    if (!is_number((size_t)(end - buffer), text.len, fpclassify(value))) return false;
    *out = value;
    return true;
}

bool number_parse_double(struct bytes text, double *out) {
    return parse_short_decimal(text, out) || parse_any_double(text, out);
}

static const uint64_t ZEROS = 0x3030303030303030;

/* The eight digits of a number below 10^8 as values in the bytes of a word, the first one lowest. Each
 * step splits all parts at once; the multiplications and shifts divide by 100 and by 10. */
static inline uint64_t spread_digits(uint32_t value) {
    uint64_t fours = value / 10000 | (uint64_t)(value % 10000) << 32;
    uint64_t high = (fours * 10486 >> 20) & 0x0000007f0000007f;
    uint64_t twos = high | (fours - high * 100) << 16;
    high = (twos * 103 >> 10) & 0x000f000f000f000f;
    return high | (twos - high * 10) << 8;
}

/* Writes no byte after the digits. */
static inline unsigned format_short(uint32_t value, char *out) {
    if (value < 10) {
        out[0] = (char)('0' + value);
        return 1;
    }
    if (value < 100) {
        out[0] = (char)('0' + value / 10);
        out[1] = (char)('0' + value % 10);
        return 2;
    }
    uint64_t digits = spread_digits(value);
    unsigned skipped_bits = (unsigned)__builtin_ctzll(digits) & ~7u;
    unsigned len = 8 - skipped_bits / 8;
    uint64_t text = digits + ZEROS;
    uint64_t head = text >> skipped_bits;
    if (len >= 4) {
        memcpy(out, &head, 4);
        memcpy(out + len - 4, (const char *)&text + 4, 4);
    } else {
        memcpy(out, &head, 2);
        memcpy(out + len - 2, (const char *)&text + 6, 2);
    }
    return len;
}

static NOINLINE unsigned format_long(uint64_t value, char *out) {
    uint64_t high = value / DIGITS_WORD_BASE;
    unsigned len =
        high < DIGITS_WORD_BASE ? format_short((uint32_t)high, out) : format_long(high, out);
    uint64_t text = spread_digits((uint32_t)(value % DIGITS_WORD_BASE)) + ZEROS;
    memcpy(out + len, &text, sizeof(text));
    return len + 8;
}

unsigned number_format_u64(uint64_t value, char *out) {
    return value < DIGITS_WORD_BASE ? format_short((uint32_t)value, out) : format_long(value, out);
}

unsigned number_format_i64(int64_t value, char *out) {
    if (value >= 0) return number_format_u64((uint64_t)value, out);
    out[0] = '-';
    return 1 + number_format_u64(0 - (uint64_t)value, out + 1);
}

/* -- doubles as text --
 *
 * printf takes a microsecond for a double. Those of usual size are converted exactly with integers
 * of 128 bits, and give the same text. */

/* |value| * 10^decimals, rounded to the nearest integer or to the even one; `decimals` is at most 20.
 * False when the result or a step towards it is out of range. */
static bool scale(double value, unsigned decimals, uint64_t *out) {
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    int shift = 1075 - (int)(bits >> 52 & 0x7ff);
    if (shift < 1) return false;
    if (shift > 127) shift = 127; // Below 2^-74, as 0 is, all numbers round to 0.
    __uint128_t product = (bits & (UINT64_MAX >> 12)) | (uint64_t)1 << 52;
    product *= powers_of_ten[decimals / 2];
    product *= powers_of_ten[decimals - decimals / 2];
    __uint128_t whole = product >> shift;
    __uint128_t rest = product - (whole << shift);
    __uint128_t half = (__uint128_t)1 << (shift - 1);
    whole += rest > half || (rest == half && (whole & 1) != 0);
    *out = (uint64_t)whole;
    return whole <= UINT64_MAX;
}

/* Writes the digits with a point before the last `decimals`, and a NUL. */
static unsigned format_scaled(bool is_negative, uint64_t scaled, unsigned decimals, char *out) {
    char digits[NUMBER_TEXT_MAX];
    unsigned count = number_format_u64(scaled, digits);
    unsigned len = 0;
    if (is_negative) out[len++] = '-';
    unsigned whole = count > decimals ? count - decimals : 0;
    if (whole == 0) out[len++] = '0';
    memcpy(out + len, digits, whole);
    len += whole;
    if (decimals > 0) out[len++] = '.';
    for (unsigned i = count; i < decimals; i++)
        out[len++] = '0';
    memcpy(out + len, digits + whole, count - whole);
    len += count - whole;
    out[len] = '\0';
    return len;
}

static unsigned cut_trailing_zeros(char *text, unsigned len) {
    if (memchr(text, '.', len) == NULL) return len;
    while (text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.') len--;
    text[len] = '\0';
    return len;
}

/* The decimals that give `size` so many significant digits, 15 to 17. 0: it is too small or too large
 * for scale(). */
static unsigned count_decimals(double size, unsigned digits) {
    static const double bounds[] = {1e-3, 1e-2, 1e-1, 1e0, 1e1,  1e2,  1e3,  1e4,  1e5,
                                    1e6,  1e7,  1e8,  1e9, 1e10, 1e11, 1e12, 1e13, 1e14};
    // The double nearest to each of 0.1 to 0.0001 is above it, so the comparisons are exact.
    if (size < 1e-4 || size >= 1e14) return 0;
    unsigned decimals = digits + 3;
    for (unsigned i = 0; size >= bounds[i]; i++)
        decimals--;
    return decimals;
}

/* As "%.*g", for 15 to 17 digits. */
static unsigned format_significant(double value, unsigned digits, char *out, unsigned cap) {
    unsigned decimals = count_decimals(fabs(value), digits);
    uint64_t scaled;
    if (decimals > 0 && scale(value, decimals, &scaled))
        return cut_trailing_zeros(out, format_scaled(value < 0, scaled, decimals, out));
    return (unsigned)snprintf(out, cap, "%.*g", (int)digits, value);
}

/* Whether the text with so many digits, 15 or 16, is read as the same double. */
static bool survives_rounding(double size, unsigned digits) {
    unsigned decimals = count_decimals(size, digits);
    uint64_t scaled;
    if (decimals > 0 && scale(size, decimals, &scaled))
        return divide(scaled, powers_of_ten[decimals]) == size;
    char text[32];
    snprintf(text, sizeof(text), "%.*g", (int)digits, size);
    return strtod(text, NULL) == size;
}

unsigned number_format_fixed(double value, unsigned decimals, char *out, unsigned cap) {
    uint64_t scaled;
    if (scale(value, decimals, &scaled))
        return format_scaled(signbit(value) != 0, scaled, decimals, out);
    return (unsigned)snprintf(out, cap, "%.*f", (int)decimals, value);
}

unsigned number_format_double(double value, char *out, unsigned cap) {
    if (isnan(value)) return (unsigned)snprintf(out, cap, "nan");
    if (isinf(value)) return (unsigned)snprintf(out, cap, value > 0 ? "inf" : "-inf");
    // Integral values print as integers, which is also their shortest form.
    if (value == floor(value) && fabs(value) < 9007199254740992.0 &&
        !(value == 0 && signbit(value)))
        return format_scaled(value < 0, (uint64_t)fabs(value), 0, out);
    unsigned digits = 15;
    while (digits < 17 && !survives_rounding(fabs(value), digits))
        digits++;
    return format_significant(value, digits, out, cap);
}

unsigned number_format_17_digits(double value, char *out, unsigned cap) {
    if (isnan(value)) return (unsigned)snprintf(out, cap, "nan");
    if (isinf(value)) return (unsigned)snprintf(out, cap, value > 0 ? "inf" : "-inf");
    if (fabs(value) < 9007199254740992.0) {
        int64_t integer = (int64_t)value;
        if ((double)integer == value && !(integer == 0 && signbit(value)))
            return number_format_i64(integer, out);
    }
    return format_significant(value, 17, out, cap);
}

/* Lays out digits * 10^exponent in place; the digits begin at text[1]. The thresholds are those at
 * which the peers change to an exponent. */
static unsigned place_point(char *text, unsigned count, int exponent) {
    int point = (int)count + exponent; // So many digits precede it.
    if (exponent > 7 || (exponent <= -7 && (point > 4 || point < -2))) {
        text[0] = text[1];
        text[1] = '.';
        unsigned len = count > 1 ? count + 1 : 1;
        text[len++] = 'e';
        text[len++] = point > 0 ? '+' : '-';
        return len + number_format_u64((uint64_t)abs(point - 1), text + len);
    }
    if (exponent >= 0) {
        memmove(text, text + 1, count);
        memset(text + count, '0', (size_t)exponent);
        return (unsigned)point;
    }
    if (point > 0) {
        memmove(text, text + 1, (size_t)point);
        text[point] = '.';
        return count + 1;
    }
    unsigned head = (unsigned)(2 - point);
    memmove(text + head, text + 1, count);
    memset(text, '0', head);
    text[1] = '.';
    return head + count;
}

unsigned number_format_grisu(double value, char out[static NUMBER_SHORTEST_TEXT_MAX]) {
    if (UNLIKELY(!isfinite(value) || value == 0))
        return number_format_17_digits(value, out, NUMBER_SHORTEST_TEXT_MAX);
    unsigned sign = value < 0;
    out[0] = '-';
    int exponent = 0;
    unsigned count = grisu_digits(fabs(value), out + sign + 1, &exponent);
    return sign + place_point(out + sign, count, exponent);
}

unsigned number_format_shortest(double value, char out[static NUMBER_SHORTEST_TEXT_MAX]) {
    bool is_integer = fabs(value) <= 0x1p62 && value == (double)(int64_t)value;
    if (is_integer && (value != 0 || !signbit(value)))
        return number_format_i64((int64_t)value, out);
    return number_format_grisu(value, out);
}

unsigned number_format_human(long double value, char *out, unsigned cap) {
    if (!isfinite(value)) return 0;
    int len = (double)value == value ? (int)number_format_fixed((double)value, 17, out, cap)
                                     : snprintf(out, cap, "%.17Lf", value);
    if (len <= 0 || (unsigned)len >= cap) return 0;
    len = (int)cut_trailing_zeros(out, (unsigned)len);
    if (len == 2 && out[0] == '-' && out[1] == '0') {
        out[0] = '0';
        len = 1;
    }
    return (unsigned)len;
}

bool number_parse_memory(struct bytes text, uint64_t *out) {
    static const struct {
        const char *suffix;
        uint64_t factor;
    } units[] = {
        {"b", 1},
        {"k", 1000},
        {"kb", 1024},
        {"m", 1000000},
        {"mb", 1024 * 1024},
        {"g", 1000000000},
        {"gb", 1024 * 1024 * 1024},
    };
    size_t digits = 0;
    while (digits < text.len && text.data[digits] >= '0' && text.data[digits] <= '9')
        digits++;
    // Leading zeros are fine in a size, unlike in a protocol integer.
    size_t start = 0;
    while (start + 1 < digits && text.data[start] == '0')
        start++;
    uint64_t value = 0;
    if (!number_parse_u64(bytes_of(text.data + start, digits - start), &value)) return false;
    struct bytes suffix = bytes_from(text, digits);
    if (suffix.len == 0) {
        *out = value;
        return true;
    }
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (!bytes_equal_text_nocase(suffix, units[i].suffix)) continue;
        if (__builtin_mul_overflow(value, units[i].factor, &value)) return false;
        *out = value;
        return true;
    }
    return false;
}
