#include "server/base/buffer.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/number.h"

enum { FIRST_CAP = 64, DOUBLING_LIMIT = 1 << 20 };

void buffer_deinit(struct buffer *buffer) {
    if (buffer->account == LEDGER_DATA) {
        mem_free(buffer->data);
    } else {
        ledger_free(buffer->account, buffer->data);
    }
    *buffer = (struct buffer){.account = buffer->account};
}

NOINLINE uint8_t *buffer_grow(struct buffer *buffer, size_t extra) {
    size_t need = buffer->len + extra;
    ASSERT(need >= extra);
    size_t cap = buffer->cap < FIRST_CAP ? FIRST_CAP : buffer->cap;
    while (cap < need)
        cap += cap < DOUBLING_LIMIT ? cap : cap / 8;
    // A large block is filled before it moves, since the move would make its unused end resident.
    size_t usable = cap > DOUBLING_LIMIT ? mem_usable_size(buffer->data) : 0;
    if (need <= usable && usable < cap) cap = usable;
    buffer_set_cap(buffer, cap);
    return buffer->data + buffer->len;
}

void buffer_set_cap(struct buffer *buffer, size_t cap) {
    buffer->data = buffer->account == LEDGER_DATA
                       ? mem_realloc(buffer->data, cap)
                       : ledger_realloc(buffer->account, buffer->data, cap);
    buffer->cap = cap;
}

void buffer_append(struct buffer *buffer, const void *data, size_t len) {
    if (len == 0) return;
    memcpy(buffer_reserve(buffer, len), data, len);
    buffer->len += len;
}

void buffer_append_bytes(struct buffer *buffer, struct bytes bytes) {
    buffer_append(buffer, bytes.data, bytes.len);
}

void buffer_append_text(struct buffer *buffer, const char *text) {
    buffer_append(buffer, text, strlen(text));
}

void buffer_append_u8(struct buffer *buffer, uint8_t byte) {
    *buffer_reserve(buffer, 1) = byte;
    buffer->len++;
}

void buffer_append_i64(struct buffer *buffer, int64_t value) {
    char *at = (char *)buffer_reserve(buffer, NUMBER_TEXT_MAX);
    buffer->len += number_format_i64(value, at);
}

void buffer_append_format_list(struct buffer *buffer, const char *format, va_list args) {
    va_list again;
    va_copy(again, args);
    char *at = (char *)buffer_reserve(buffer, 128);
    // All the room is offered, so that a long text is rarely formatted twice.
    size_t room = buffer->cap - buffer->len < INT_MAX ? buffer->cap - buffer->len : INT_MAX;
    int len = vsnprintf(at, room, format, args);
    ASSERT(len >= 0);
    if ((size_t)len >= room) {
        at = (char *)buffer_reserve(buffer, (size_t)len + 1);
        vsnprintf(at, (size_t)len + 1, format, again);
    }
    va_end(again);
    buffer->len += (size_t)len;
}

void buffer_append_format(struct buffer *buffer, const char *format, ...) {
    va_list args;
    va_start(args, format);
    buffer_append_format_list(buffer, format, args);
    va_end(args);
}

void buffer_append_size(struct buffer *buffer, uint64_t bytes) {
    static const char *const units[] = {"", "kb", "mb", "gb"};
    unsigned unit = 0;
    while (unit < 3 && bytes != 0 && bytes % 1024 == 0) {
        bytes /= 1024;
        unit++;
    }
    buffer_append_format(buffer, "%" PRIu64 "%s", bytes, units[unit]);
}

void buffer_consume(struct buffer *buffer, size_t count) {
    ASSERT(count <= buffer->len);
    buffer->len -= count;
    if (buffer->len > 0 && count > 0) memmove(buffer->data, buffer->data + count, buffer->len);
}
