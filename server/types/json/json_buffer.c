#include "server/types/json/json_buffer.h"

void json_buffer_grow(struct json_buffer *buffer, size_t extra) {
    enum { DOUBLING_MAX = 1 << 20 };
    size_t spare = buffer->cap < DOUBLING_MAX ? buffer->cap : buffer->cap / 4;
    buffer->cap = buffer->len + extra + spare;
    buffer->data = buffer->data == buffer->first
                       ? memcpy(mem_alloc(buffer->cap), buffer->first, buffer->len)
                       : mem_realloc(buffer->data, buffer->cap);
}
