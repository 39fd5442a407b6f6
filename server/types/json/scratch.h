/* A buffer whose first bytes lie in the struct, so that a small command allocates nothing. The struct
 * must not be copied. */
#pragma once

#include "server/base/bytes.h"
#include "server/base/mem.h"

struct scratch {
    uint8_t *data;
    size_t len;
    size_t cap;
    uint8_t first[384];
};

static inline void scratch_init(struct scratch *scratch) {
    scratch->data = scratch->first;
    scratch->len = 0;
    scratch->cap = sizeof(scratch->first);
}

static inline void scratch_deinit(struct scratch *scratch) {
    if (scratch->data != scratch->first) mem_free(scratch->data);
}

void scratch_grow(struct scratch *scratch, size_t extra); /* The slow half of scratch_reserve. */

/* Returns room for `extra` more bytes. The length does not change. */
static inline void *scratch_reserve(struct scratch *scratch, size_t extra) {
    if (UNLIKELY(extra > scratch->cap - scratch->len)) scratch_grow(scratch, extra);
    return scratch->data + scratch->len;
}

/* Adds `len` bytes, which the caller fills. */
static inline void *scratch_extend(struct scratch *scratch, size_t len) {
    void *room = scratch_reserve(scratch, len);
    scratch->len += len;
    return room;
}

static inline void scratch_append(struct scratch *scratch, struct bytes bytes) {
    bytes_put(scratch_extend(scratch, bytes.len), bytes);
}

static inline void scratch_append_u8(struct scratch *scratch, uint8_t byte) {
    *(uint8_t *)scratch_extend(scratch, 1) = byte;
}

static inline struct bytes scratch_view(const struct scratch *scratch) {
    return bytes_of(scratch->data, scratch->len);
}
