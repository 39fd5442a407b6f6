#include "server/rdb/rdb_lzf.h"

#include <string.h>

#include "server/base/compiler.h"

enum { LITERALS_MAX = 32, LONG_MATCH = 7, MATCH_BIAS = 2, WIDE = 16 };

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
