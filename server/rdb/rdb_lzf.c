#include "server/rdb/rdb_lzf.h"

#include <string.h>

#include "server/base/compiler.h"

enum { LITERALS_MAX = 32, LONG_MATCH = 7, MATCH_BIAS = 2, WIDE = 16 };
enum { MATCH_MIN = 3, MATCH_MAX = 264, MATCH_BYTES_MAX = 3, DISTANCE_MAX = 8192 };

/* -- decompressing -- */

/* May write beyond `len`, within `room`. A match that overlaps its source repeats it. */
static inline void copy_match(uint8_t *to, size_t distance, size_t len, size_t room) {
    const uint8_t *from = to - distance;
    if (LIKELY(distance >= WIDE && room >= len + WIDE)) {
        for (size_t i = 0; i < len; i += WIDE)
            memcpy(to + i, from + i, WIDE);
    } else if (distance == 1) {
        memset(to, *from, len);
    } else {
        for (size_t i = 0; i < len; i++)
            to[i] = from[i];
    }
}

bool rdb_lzf_decompress(struct bytes packed, uint8_t *out, size_t len) {
    size_t done = 0;
    for (size_t at = 0; at < packed.len;) {
        size_t control = packed.data[at++];
        size_t left = packed.len - at;
        size_t room = len - done;
        size_t count;
        if (control < LITERALS_MAX) {
            count = control + 1;
            if (LIKELY(left >= LITERALS_MAX && room >= LITERALS_MAX)) {
                memcpy(out + done, packed.data + at, LITERALS_MAX);
            } else if (count <= left && count <= room) {
                memcpy(out + done, packed.data + at, count);
            } else {
                return false;
            }
            at += count;
        } else {
            count = control >> 5;
            if (left < (count == LONG_MATCH ? 2u : 1u)) return false;
            if (count == LONG_MATCH) count += packed.data[at++];
            count += MATCH_BIAS;
            size_t distance = ((control & 0x1f) << 8 | packed.data[at++]) + 1;
            if (distance > done || count > room) return false;
            copy_match(out + done, distance, count, room);
        }
        done += count;
    }
    return done == len;
}

/* -- compressing -- */

struct match {
    size_t at;
    size_t distance; /* 0: there is none, and the search has ended at `at`. */
};

/* The three bytes at `at`, in the upper 24 bits. Also reads the byte before, so `at` is not 0. */
static inline uint32_t word_at(const uint8_t *text, size_t at) {
    uint32_t word;
    memcpy(&word, text + at - 1, sizeof(word));
    return word;
}

/* Notes the position. Returns how far back the last one with the same hash is, modulo 65,536. */
static inline size_t note_position(uint16_t *positions, uint32_t word, size_t at) {
    word = __builtin_bswap32(word);
    uint16_t *last = &positions[(uint16_t)((word >> 8) - 5 * word)];
    size_t distance = (uint16_t)(at - *last);
    *last = (uint16_t)at;
    return distance;
}

static inline struct match find_match(uint16_t *positions, struct bytes text, size_t at) {
    for (at += at == 0; at + MATCH_MIN <= text.len; at++) {
        uint32_t word = word_at(text.data, at);
        size_t distance = note_position(positions, word, at);
        // The bytes are compared first, since a branch on the distance of a wrong guess is random.
        ptrdiff_t guess = (ptrdiff_t)(at - distance);
        if (LIKELY((word_at(text.data, (size_t)(guess < 1 ? 1 : guess)) ^ word) > 0xff)) continue;
        if (distance < at && distance - 1 < DISTANCE_MAX) return (struct match){at, distance};
    }
    return (struct match){at, 0};
}

/* As in liblzf, a match is cut two bytes before the end, unless it has 3 or 19 bytes. */
static inline size_t match_len(struct bytes text, struct match match) {
    enum { UNCUT = 19 };
    const uint8_t *here = text.data + match.at;
    size_t left = text.len - match.at;
    size_t most = left == UNCUT || left == UNCUT + 1 ? UNCUT : left - 2;
    if (most > MATCH_MAX) most = MATCH_MAX;
    size_t len = MATCH_MIN;
    for (uint64_t ours, earlier; len + sizeof(ours) <= most; len += sizeof(ours)) {
        memcpy(&ours, here + len, sizeof(ours));
        memcpy(&earlier, here + len - match.distance, sizeof(earlier));
        if (ours != earlier) return len + (size_t)__builtin_ctzll(ours ^ earlier) / 8;
    }
    while (len < most && here[len] == *(here + len - match.distance))
        len++;
    return len;
}

/* Writes the first `count` bytes of `rest`. May write beyond them, up to `end`. */
static inline uint8_t *put_literals(uint8_t *to, const uint8_t *end, struct bytes rest,
                                    size_t count) {
    if (LIKELY(count <= LITERALS_MAX && rest.len >= LITERALS_MAX && end - to > LITERALS_MAX)) {
        *to = (uint8_t)(count - 1);
        memcpy(to + 1, rest.data, LITERALS_MAX);
        return to + count + (count > 0);
    }
    for (size_t done = 0; done < count; done += LITERALS_MAX) {
        size_t run = count - done < LITERALS_MAX ? count - done : LITERALS_MAX;
        *to++ = (uint8_t)(run - 1);
        for (size_t i = 0; i < run; i++)
            *to++ = rest.data[done + i];
    }
    return to;
}

static inline uint8_t *put_match(uint8_t *to, size_t distance, size_t len) {
    size_t code = len - MATCH_BIAS;
    size_t short_code = code < LONG_MATCH ? code : LONG_MATCH;
    size_t is_long = (short_code + 1) / (LONG_MATCH + 1); // A comparison would become a branch.
    to[0] = (uint8_t)(short_code << 5 | (distance - 1) >> 8);
    to[1] = (uint8_t)(code - LONG_MATCH);
    to[1 + is_long] = (uint8_t)(distance - 1);
    return to + 2 + is_long;
}

NOINLINE size_t rdb_lzf_compress(struct bytes text, uint8_t *out, size_t cap) {
    // Clearing the table would cost more than a short text. What it holds can't change the result:
    // guesses are checked, and three bytes that have occurred before have set their entry.
    uint16_t positions[UINT16_MAX + 1];
    __asm__("" : "=m"(positions)); // The compiler takes the table as initialised.
    uint8_t *to = out;
    for (size_t done = 0;;) {
        struct match match = find_match(positions, text, done);
        size_t literals = match.at - done;
        if ((size_t)(to - out) + 1 + literals + literals / LITERALS_MAX + MATCH_BYTES_MAX > cap)
            return 0;
        if (match.distance == 0) literals = text.len - done;
        to = put_literals(to, out + cap, bytes_from(text, done), literals);
        if (match.distance == 0) return (size_t)(to - out);
        size_t len = match_len(text, match);
        to = put_match(to, match.distance, len);
        done = match.at + len;
        if (done + MATCH_MIN > text.len) continue;
        (void)note_position(positions, word_at(text.data, done - 2), done - 2);
        (void)note_position(positions, word_at(text.data, done - 1), done - 1);
    }
}
