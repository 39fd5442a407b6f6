#include "tools/benchmark/key_picker.h"

#include <math.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/number.h"

/* Parses ":a" or ":a:b" after the name. False unless all `count` numbers are there. */
static bool parse_numbers(const char *text, unsigned count, double *const out[]) {
    for (unsigned i = 0; i < count; i++) {
        if (*text != ':') return false;
        text++;
        size_t len = strcspn(text, ":");
        if (!number_parse_double(bytes_of(text, len), out[i]) || !isfinite(*out[i])) return false;
        text += len;
    }
    return *text == '\0';
}

static bool is_share(double value) {
    return value > 0 && value <= 1;
}

bool key_rule_parse(const char *text, struct key_rule *out) {
    struct key_rule rule = {.distribution = KEYS_UNIFORM, .skew = 0.99};
    size_t len = strcspn(text, ":");
    struct bytes name = bytes_of(text, len);
    const char *rest = text + len;
    bool is_valid = false;
    if (bytes_equal_text(name, "uniform")) {
        is_valid = *rest == '\0';
    } else if (bytes_equal_text(name, "seq")) {
        rule.distribution = KEYS_SEQUENTIAL;
        is_valid = *rest == '\0';
    } else if (bytes_equal_text(name, "zipf")) {
        rule.distribution = KEYS_ZIPF;
        is_valid = (*rest == '\0' || parse_numbers(rest, 1, (double *[]){&rule.skew})) &&
                   rule.skew > 0 && rule.skew <= 10;
    } else if (bytes_equal_text(name, "gauss")) {
        rule.distribution = KEYS_GAUSS;
        is_valid = parse_numbers(rest, 2, (double *[]){&rule.mean, &rule.deviation}) &&
                   rule.mean >= 0 && rule.mean <= 1 && is_share(rule.deviation);
    } else if (bytes_equal_text(name, "hotspot")) {
        rule.distribution = KEYS_HOTSPOT;
        is_valid = parse_numbers(rest, 2, (double *[]){&rule.hot_keys, &rule.hot_requests}) &&
                   is_share(rule.hot_keys) && is_share(rule.hot_requests);
    }
    if (is_valid) *out = rule;
    return is_valid;
}

/* A random double in [0, 1). */
static double unit(struct rng *rng) {
    return (double)(rng_next(rng) >> 11) * 0x1p-53;
}

/* Zipf by rejection-inversion (W. Hörmann, G. Derflinger, 1996). Under the curve x^-skew each rank
 * k has the strip from k - 1/2 to k + 1/2. A random point in the whole area is converted to a
 * position x by the inverse of the integral. The nearest rank is the result, unless the point is in
 * the small part of the strip that exceeds the rank's weight. This needs no table, and rarely a
 * second try. */

/* The antiderivative: (x^(1 - skew) - 1) / (1 - skew), or ln x where skew is 1. */
static double area_at(double skew, double x) {
    double exponent = 1 - skew;
    double log_x = log(x);
    if (fabs(exponent * log_x) < 1e-9) return log_x;
    return expm1(exponent * log_x) / exponent;
}

static double place_of(double skew, double area) {
    double exponent = 1 - skew;
    if (fabs(exponent * area) < 1e-9) return exp(area);
    return exp(log1p(fmax(exponent * area, -1)) / exponent);
}

static uint64_t zipf_rank(const struct key_picker *picker, struct rng *rng) {
    double skew = picker->rule.skew;
    double last = (double)picker->key_count;
    for (;;) {
        double area = picker->area_begin + unit(rng) * picker->area_len;
        double x = place_of(skew, area);
        double rank = fmin(fmax(floor(x + 0.5), 1), last);
        if (rank - x <= picker->first_edge ||
            area >= area_at(skew, rank + 0.5) - exp(-skew * log(rank))) {
            return (uint64_t)rank - 1;
        }
    }
}

static void prepare_zipf(struct key_picker *picker) {
    double skew = picker->rule.skew;
    /* The first rank's strip is cut to its weight, which is 1. */
    picker->area_begin = area_at(skew, 1.5) - 1;
    picker->area_len = area_at(skew, (double)picker->key_count + 0.5) - picker->area_begin;
    /* So near to its rank a place is always good: the second rank is the narrowest case. */
    picker->first_edge = 2 - place_of(skew, area_at(skew, 2.5) - exp(-skew * log(2)));
}

/* Maps a rank to a key by cycle walking: repeats a permutation of the next power of two until
 * the result is a valid key. */
static uint64_t scatter(const struct key_picker *picker, uint64_t rank) {
    do {
        rank = (rank * 0x9e3779b97f4a7c15u + 0x1234567u) & picker->mask;
        rank ^= rank >> picker->half_bits;
        rank = (rank * 0xbf58476d1ce4e5b9u) & picker->mask;
        rank ^= rank >> picker->half_bits;
    } while (rank >= picker->key_count);
    return rank;
}

void key_picker_init(struct key_picker *picker, const struct key_rule *rule, uint64_t key_count) {
    ASSERT(key_count > 0);
    unsigned bits = key_count == 1 ? 1 : 64 - (unsigned)__builtin_clzll(key_count - 1);
    *picker = (struct key_picker){
        .rule = *rule,
        .key_count = key_count,
        .mask = UINT64_MAX >> (64 - bits),
        .half_bits = (bits + 1) / 2,
    };
    if (rule->distribution == KEYS_ZIPF) prepare_zipf(picker);
}

static uint64_t gauss_key(const struct key_picker *picker, struct rng *rng) {
    double count = (double)picker->key_count;
    for (;;) {
        double radius = sqrt(-2 * log(1 - unit(rng))); // Box and Muller.
        double normal = radius * cos(2 * M_PI * unit(rng));
        double key = floor((picker->rule.mean + picker->rule.deviation * normal) * count);
        if (key >= 0 && key < count) return (uint64_t)key;
    }
}

static uint64_t hotspot_rank(const struct key_picker *picker, struct rng *rng) {
    uint64_t hot_count = (uint64_t)ceil(picker->rule.hot_keys * (double)picker->key_count);
    if (hot_count >= picker->key_count) return rng_below(rng, picker->key_count);
    if (unit(rng) < picker->rule.hot_requests) return rng_below(rng, hot_count);
    return hot_count + rng_below(rng, picker->key_count - hot_count);
}

uint64_t key_picker_next(struct key_picker *picker, struct rng *rng, _Atomic uint64_t *round) {
    switch (picker->rule.distribution) {
    case KEYS_UNIFORM:
        return rng_below(rng, picker->key_count);
    case KEYS_SEQUENTIAL:
        return atomic_fetch_add_explicit(round, 1, memory_order_relaxed) % picker->key_count;
    case KEYS_ZIPF:
        return scatter(picker, zipf_rank(picker, rng));
    case KEYS_GAUSS:
        return gauss_key(picker, rng);
    case KEYS_HOTSPOT:
        return scatter(picker, hotspot_rank(picker, rng));
    }
    UNREACHABLE();
}
