/* Numbers in seven bits a byte (LEB128), and texts behind their length. */
#pragma once

#include "server/base/buffer.h"

enum { VARINT_BYTES_MAX = 10 };

/* Returns the end of what it has written. */
static inline uint8_t *varint_put(uint8_t *out, uint64_t number) {
    for (; number >= 0x80; number >>= 7)
        *out++ = (uint8_t)(number | 0x80);
    *out++ = (uint8_t)number;
    return out;
}

static inline void varint_append(struct buffer *out, uint64_t number) {
    const uint8_t *end = varint_put(buffer_reserve(out, VARINT_BYTES_MAX), number);
    out->len = (size_t)(end - out->data);
}

static inline void varint_append_text(struct buffer *out, struct bytes text) {
    varint_append(out, text.len);
    buffer_append_bytes(out, text);
}

/* These two advance `in`. False: it ends too early. */
static inline bool varint_take(struct bytes *in, uint64_t *out) {
    uint64_t number = 0;
#pragma GCC unroll 10
    for (size_t i = 0; i < VARINT_BYTES_MAX; i++) {
        if (i == in->len) break;
        number |= (uint64_t)(in->data[i] & 0x7f) << 7 * i;
        if (in->data[i] >= 0x80) continue;
        *in = bytes_from(*in, i + 1);
        *out = number;
        return true;
    }
    return false;
}

static inline bool varint_take_text(struct bytes *in, struct bytes *out) {
    uint64_t len = 0;
    if (!varint_take(in, &len) || len > in->len) return false;
    *out = bytes_part(*in, 0, len);
    *in = bytes_from(*in, len);
    return true;
}
