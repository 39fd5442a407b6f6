#include "server/types/timeseries/core/gorilla.h"

#include "server/base/minmax.h"

enum { LEADING_BITS = 5, WIDTH_BITS = 6, ONES_MAX = 6 };

/* The width of a gap's change, by the number of ones before it. */
static const unsigned time_widths[ONES_MAX + 1] = {0, 5, 8, 11, 15, 32, 64};

static uint64_t low_bits(uint64_t number, unsigned width) {
    return width >= 64 ? number : number & ((UINT64_C(1) << width) - 1);
}

static uint64_t extend_sign(uint64_t number, unsigned width) {
    uint64_t sign = width == 0 ? 0 : UINT64_C(1) << (width - 1);
    return (low_bits(number, width) ^ sign) - sign;
}

/* -- writing -- */

static void put(struct gorilla *state, uint64_t *words, uint64_t number, unsigned width) {
    __uint128_t shifted = (__uint128_t)low_bits(number, width) << state->bit_count % 64;
    words[state->bit_count / 64] |= (uint64_t)shifted;
    words[state->bit_count / 64 + 1] = (uint64_t)(shifted >> 64);
    state->bit_count += width;
}

static void write_time(struct gorilla *state, uint64_t *words, uint64_t time) {
    uint64_t change = time - state->time - state->gap;
    unsigned ones = 0;
    while (ones < ONES_MAX && extend_sign(change, time_widths[ones]) != change)
        ones++;
    put(state, words, (1u << ones) - 1, ones + (ones < ONES_MAX));
    put(state, words, change, time_widths[ones]);
    state->gap = time - state->time;
    state->time = time;
}

void gorilla_write(struct gorilla *state, uint64_t *words, struct sample sample) {
    write_time(state, words, sample.time);
    uint64_t changed = state->value_bits ^ bits_of_double(sample.value);
    if (changed == 0) return put(state, words, 0, 1);
    unsigned leading =
        (unsigned)min_u64((unsigned)__builtin_clzll(changed), (1 << LEADING_BITS) - 1);
    unsigned trailing = (unsigned)__builtin_ctzll(changed);
    bool keeps_window =
        leading >= state->leading && trailing >= state->trailing &&
        leading - state->leading + trailing - state->trailing < LEADING_BITS + WIDTH_BITS;
    put(state, words, keeps_window ? 1 : 3, 2);
    if (!keeps_window) {
        put(state, words, leading | (63 - leading - trailing) << LEADING_BITS,
            LEADING_BITS + WIDTH_BITS);
        state->leading = leading;
        state->trailing = trailing;
    }
    put(state, words, changed >> state->trailing, 64 - state->leading - state->trailing);
    state->value_bits ^= changed;
}

/* -- reading -- */

/* Bits beyond the end are 0. */
static uint64_t take(struct gorilla *state, struct bytes in, unsigned width) {
    __uint128_t window = 0;
    size_t at = state->bit_count / 8;
    if (LIKELY(at + sizeof(window) <= in.len)) {
        memcpy(&window, in.data + at, sizeof(window));
    } else if (at < in.len) {
        memcpy(&window, in.data + at, in.len - at);
    }
    window >>= state->bit_count % 8;
    state->bit_count += width;
    return low_bits((uint64_t)window, width);
}

bool gorilla_read(struct gorilla *state, struct bytes in, struct sample *out) {
    unsigned ones = 0;
    while (ones < ONES_MAX && take(state, in, 1) == 1)
        ones++;
    state->gap += extend_sign(take(state, in, time_widths[ones]), time_widths[ones]);
    state->time += state->gap;
    if (take(state, in, 1) == 1) {
        if (take(state, in, 1) == 1) {
            state->leading = (unsigned)take(state, in, LEADING_BITS);
            unsigned width = (unsigned)take(state, in, WIDTH_BITS) + 1;
            if (state->leading + width > 64) return false;
            state->trailing = 64 - state->leading - width;
        }
        state->value_bits ^= take(state, in, 64 - state->leading - state->trailing)
                             << state->trailing;
    }
    *out = (struct sample){state->time, double_of_bits(state->value_bits)};
    return state->bit_count <= 8 * (uint64_t)in.len;
}
