#include "server/base/utf8.h"

#include <stdbool.h>

size_t utf8_character_length(struct bytes text) {
    uint8_t first = text.data[0];
    if (first < 0x80) return 1;
    size_t len = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
    if (first < 0xc2 || first > 0xf4 || len > text.len) return 0;
    for (size_t i = 1; i < len; i++) {
        if ((text.data[i] & 0xc0) != 0x80) return 0;
    }
    uint8_t second = text.data[1];
    bool is_overlong = (first == 0xe0 && second < 0xa0) || (first == 0xf0 && second < 0x90);
    bool is_beyond = (first == 0xed && second > 0x9f) || (first == 0xf4 && second > 0x8f);
    return is_overlong || is_beyond ? 0 : len;
}

size_t utf8_printable_length(struct bytes text) {
    size_t len = utf8_character_length(text);
    uint8_t first = text.data[0];
    bool is_control =
        first < 0x20 || first == 0x7f || (len == 2 && first == 0xc2 && text.data[1] < 0xa0);
    bool is_separator =
        bytes_start_with(text, "\xe2\x80\xa8") || bytes_start_with(text, "\xe2\x80\xa9");
    return is_control || is_separator ? 0 : len;
}

/* The characters with Unicode's property Bidi_Control make a terminal reorder the rest of the line. */
static bool changes_direction(struct bytes text) {
    if (text.len < 3 || text.data[0] != 0xe2) return bytes_start_with(text, "\xd8\x9c"); // U+061C
    unsigned code = 0x2000 | (text.data[1] & 0x3f) << 6 | (text.data[2] & 0x3f);
    return code == 0x200e || code == 0x200f || (code >= 0x202a && code <= 0x202e) ||
           (code >= 0x2066 && code <= 0x2069);
}

size_t utf8_displayable_length(struct bytes text) {
    return changes_direction(text) ? 0 : utf8_printable_length(text);
}

static void append_printable(struct buffer *out, struct bytes text, bool keeps_lines) {
    size_t plain = 0;
    while (plain < text.len && text.data[plain] >= ' ' && text.data[plain] <= '~')
        plain++;
    if (plain > 0) {
        buffer_append(out, text.data, plain);
        text = bytes_from(text, plain);
    }
    while (text.len > 0) {
        bool is_layout =
            text.data[0] == '\n' || text.data[0] == '\t' || bytes_start_with(text, "\r\n");
        size_t len = keeps_lines && is_layout ? 1 : utf8_displayable_length(text);
        if (len == 0) {
            buffer_append_format(out, "\\x%02x", text.data[0]);
        } else {
            buffer_append(out, text.data, len);
        }
        text = bytes_from(text, len == 0 ? 1 : len);
    }
}

void utf8_append_printable(struct buffer *out, struct bytes text) {
    append_printable(out, text, false);
}

void utf8_append_printable_lines(struct buffer *out, struct bytes text) {
    append_printable(out, text, true);
}
