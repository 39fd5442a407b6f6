#include "server/types/json/json_input.h"

bool json_input_pull(struct json_input *input, size_t len) {
    struct buffer *window = &input->window;
    struct bytes unread = json_input_view(input);
    if (window->len == 0) {
        buffer_append_bytes(window, unread);
    } else if (unread.len < window->len) {
        memmove(window->data, unread.data, unread.len);
        window->len = unread.len;
    }
    struct bytes piece;
    do {
        piece = input->pull(input->arg);
        input->end_offset += piece.len;
        if (window->len == 0 && piece.len >= len) break; // The decoder reads it in place.
        buffer_append_bytes(window, piece);
    } while (piece.len > 0 && window->len < len);
    if (piece.len == 0) input->pull = NULL;
    unread = window->len > 0 ? buffer_view(window) : piece;
    if (unread.len == 0) return false;
    input->at = unread.data;
    input->end = unread.data + unread.len;
    return unread.len >= len;
}
