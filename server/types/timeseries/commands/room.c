/* The memory for the result of a query. */
#include "server/types/timeseries/commands/commands_internal.h"

enum {
    ROUND_BYTES = 256 << 10, /* A round of steps appends less, unless a name or labels are huge. */
    SMALL_BYTES = 512 << 10, /* A buffer below this size grows by itself in no time. */
};

enum room_state series_make_room(const struct command_context *context, struct buffer *buffer,
                                 struct buffer *larger) {
    bool is_tight = buffer->len >= SMALL_BYTES && buffer->cap - buffer->len < ROUND_BYTES;
    size_t cap = is_tight && larger->cap == 0 ? buffer->cap + buffer->cap / 2 : 0;
    if (!command_room_grow(cap) && !command_room_check(context)) return ROOM_IS_REFUSED;
    if (!is_tight) return ROOM_IS_THERE;
    larger->account = buffer->account;
    if (cap > 0) buffer_set_cap(larger, cap);
    buffer_append(larger, buffer->data + larger->len,
                  min_u64(buffer->len - larger->len, ROUND_BYTES));
    if (larger->len == buffer->len) {
        buffer_deinit(buffer);
        *buffer = *larger;
        *larger = (struct buffer){0};
    }
    return ROOM_IS_COMING;
}
