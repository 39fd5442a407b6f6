#include "server/forward/reply_end.h"

enum { COUNT_DIGITS_MAX = 12 };
#define VALUES_MAX ((uint64_t)1 << 62)

/* Reads "<count>\r\n" after a type byte, and moves `*at` behind it. A null counts as -1. */
static enum reply_end_result read_count(const uint8_t **at, const uint8_t *end, int64_t *out) {
    const uint8_t *digits = *at + 1;
    bool is_null = digits < end && *digits == '-';
    digits += is_null;
    const uint8_t *next = digits;
    int64_t count = 0;
    for (; next < end && *next >= '0' && *next <= '9'; next++) {
        if (next - digits == COUNT_DIGITS_MAX) return REPLY_END_INVALID;
        count = count * 10 + (*next - '0');
    }
    if (end - next < 2) return REPLY_END_NEEDS_MORE;
    if (next == digits || next[0] != '\r' || next[1] != '\n' || (is_null && count != 1))
        return REPLY_END_INVALID;
    *out = is_null ? -1 : count;
    *at = next + 2;
    return REPLY_END_FOUND;
}

/* Begins the value at `*at`. */
static enum reply_end_result begin_value(struct reply_end *state, const uint8_t **at,
                                         const uint8_t *end) {
    uint8_t type = **at == '>' && state->takes_push ? '*' : **at;
    int64_t count = 0;
    enum reply_end_result result = REPLY_END_FOUND;
    switch (type) {
    case '+':
    case '-':
    case ':':
    case '_':
    case ',':
    case '#':
    case '(':
        state->is_in_line = true;
        (*at)++;
        break;
    case '$':
    case '=':
    case '!':
        result = read_count(at, end, &count);
        if (result == REPLY_END_FOUND && count >= 0) state->bytes_left = (uint64_t)count + 2;
        break;
    case '*':
    case '~':
    case '%':
        result = read_count(at, end, &count);
        if (count > 0) state->values_left += (uint64_t)count * (type == '%' ? 2 : 1);
        if (state->values_left > VALUES_MAX) result = REPLY_END_INVALID;
        break;
    default: // Also attributes: no forwarded command causes them.
        result = REPLY_END_INVALID;
    }
    if (result != REPLY_END_FOUND) return result;
    state->values_left -= state->has_begun;
    state->has_begun = true;
    return result;
}

enum reply_end_result reply_end_find(struct reply_end *state, struct bytes input, size_t *out_len) {
    *out_len = 0;
    if (input.len == 0) return REPLY_END_NEEDS_MORE;
    const uint8_t *at = input.data;
    const uint8_t *end = at + input.len;
    enum reply_end_result result = REPLY_END_NEEDS_MORE;
    while (at < end) {
        if (state->bytes_left > 0) {
            uint64_t len = (uint64_t)(end - at);
            if (len > state->bytes_left) len = state->bytes_left;
            state->bytes_left -= len;
            at += len;
        } else if (state->is_in_line) {
            const uint8_t *line_feed = memchr(at, '\n', (size_t)(end - at));
            state->is_in_line = line_feed == NULL;
            at = line_feed == NULL ? end : line_feed + 1;
        } else {
            enum reply_end_result begun = begin_value(state, &at, end);
            if (begun == REPLY_END_INVALID) return begun;
            if (begun == REPLY_END_NEEDS_MORE) break;
        }
        if (state->values_left == 0 && state->bytes_left == 0 && !state->is_in_line) {
            state->has_begun = false;
            result = REPLY_END_FOUND;
            break;
        }
    }
    *out_len = (size_t)(at - input.data);
    return result;
}
