/* Unsigned LEB128 numbers, for memory that this library has written itself: reading checks no bounds. */
#pragma once

#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

#define VARINT_BYTES_MAX ((size_t)10)

/* Returns the end of what it wrote. */
static inline uint8_t *varint_put(uint8_t *out, uint64_t value) {
    for (; value >= 0x80; value >>= 7)
        *out++ = (uint8_t)(value | 0x80);
    *out++ = (uint8_t)value;
    return out;
}

static inline size_t varint_size(uint64_t value) {
    return (size_t)(70 - __builtin_clzll(value | 1)) / 7;
}

static inline void varint_append(struct buffer *out, uint64_t value) {
    uint8_t *start = buffer_reserve(out, VARINT_BYTES_MAX);
    out->len += (size_t)(varint_put(start, value) - start);
}

/* Reads a number and advances `*at`. */
static ALWAYS_INLINE uint64_t varint_read(const uint8_t **at) {
    const uint8_t *next = *at;
    uint64_t byte = *next++;
    uint64_t value = byte & 0x7f;
    for (unsigned shift = 7; byte >= 0x80; shift += 7) {
        byte = *next++;
        value |= (byte & 0x7f) << shift;
    }
    *at = next;
    return value;
}

/* Bytes that follow their length. */
static inline uint8_t *varint_put_bytes(uint8_t *out, struct bytes bytes) {
    return bytes_put(varint_put(out, bytes.len), bytes);
}

static ALWAYS_INLINE struct bytes varint_read_bytes(const uint8_t **at) {
    size_t len = varint_read(at);
    *at += len;
    return bytes_of(*at - len, len);
}
