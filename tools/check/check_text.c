#include "tools/check/check_text.h"

#include "server/base/utf8.h"

void check_append_readable(struct buffer *out, struct bytes text, size_t max_bytes) {
    size_t at = 0;
    while (at < text.len && at < max_bytes) {
        size_t len = utf8_displayable_length(bytes_from(text, at));
        if (len == 0)
            buffer_append_format(out, "\\x%02x", text.data[at]);
        else
            buffer_append(out, text.data + at, len);
        at += len == 0 ? 1 : len;
    }
    if (at < text.len) buffer_append_text(out, "...");
}
