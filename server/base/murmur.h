/* Austin Appleby's MurmurHash2 functions, on little-endian words, for the stored formats that
 * prescribe them. Collisions are easy to construct, so they are not for hash tables. */
#pragma once

#include <stdint.h>
#include <string.h>

#include "server/base/bytes.h"

/* The last `len` bytes, fewer than eight, as a number. */
static inline uint64_t murmur_tail(const uint8_t *data, size_t len) {
    uint64_t word = 0;
    while (len > 0)
        word = word << 8 | data[--len];
    return word;
}

/* MurmurHash2 */
static inline uint32_t murmur_hash32(struct bytes item, uint32_t seed) {
    const uint32_t factor = 0x5bd1e995u;
    const uint8_t *data = item.data;
    size_t left = item.len;
    uint32_t hash = seed ^ (uint32_t)item.len;
    for (; left >= 4; data += 4, left -= 4) {
        uint32_t word;
        memcpy(&word, data, sizeof(word));
        word *= factor;
        word ^= word >> 24;
        hash = hash * factor ^ word * factor;
    }
    if (left > 0) hash = (hash ^ (uint32_t)murmur_tail(data, left)) * factor;
    hash ^= hash >> 13;
    hash *= factor;
    return hash ^ hash >> 15;
}

/* MurmurHash64A */
static inline uint64_t murmur_hash64(struct bytes item, uint64_t seed) {
    const uint64_t factor = 0xc6a4a7935bd1e995u;
    const uint8_t *data = item.data;
    size_t left = item.len;
    uint64_t hash = seed ^ (item.len * factor);
    for (; left >= 8; data += 8, left -= 8) {
        uint64_t word;
        memcpy(&word, data, sizeof(word));
        word *= factor;
        word ^= word >> 47;
        word *= factor;
        hash = (hash ^ word) * factor;
    }
    if (left > 0) hash = (hash ^ murmur_tail(data, left)) * factor;
    hash ^= hash >> 47;
    hash *= factor;
    return hash ^ hash >> 47;
}
