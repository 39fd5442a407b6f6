/* A buffer whose first bytes lie in the struct, so that a small command allocates nothing. The struct
 * must not be copied. */
#pragma once

#include "server/base/bytes.h"
#include "server/base/mem.h"

struct json_buffer {
    uint8_t *data;
    size_t len;
    size_t cap;
    uint8_t first[384];
};

static inline void json_buffer_init(struct json_buffer *buffer) {
    buffer->data = buffer->first;
    buffer->len = 0;
    buffer->cap = sizeof(buffer->first);
}

static inline void json_buffer_deinit(struct json_buffer *buffer) {
    if (buffer->data != buffer->first) mem_free(buffer->data);
}

void json_buffer_grow(struct json_buffer *buffer,
                      size_t extra); /* The slow half of json_buffer_reserve. */

/* Returns room for `extra` more bytes. The length does not change. */
static inline void *json_buffer_reserve(struct json_buffer *buffer, size_t extra) {
    if (UNLIKELY(extra > buffer->cap - buffer->len)) json_buffer_grow(buffer, extra);
    return buffer->data + buffer->len;
}

/* Adds `len` bytes, which the caller fills. */
static inline void *json_buffer_extend(struct json_buffer *buffer, size_t len) {
    void *room = json_buffer_reserve(buffer, len);
    buffer->len += len;
    return room;
}

static inline void json_buffer_append(struct json_buffer *buffer, struct bytes bytes) {
    bytes_put(json_buffer_extend(buffer, bytes.len), bytes);
}

static inline void json_buffer_append_u8(struct json_buffer *buffer, uint8_t byte) {
    *(uint8_t *)json_buffer_extend(buffer, 1) = byte;
}

static inline struct bytes json_buffer_view(const struct json_buffer *buffer) {
    return bytes_of(buffer->data, buffer->len);
}
