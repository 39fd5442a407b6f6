/* Values as JSON text. Reading the text gives the same value again. */
#pragma once

#include "server/types/json/json_value.h"

/* The options of JSON.GET. NULL stands for three empty texts. */
struct json_layout {
    struct bytes indent;
    struct bytes newline;
    struct bytes space;
};

uint64_t json_text_len(const struct json *value); /* Without a layout. O(1) for a tree. */
uint64_t json_entries_text_len(enum json_kind kind,
                               struct bytes entries); /* As in struct json_node. */

/* What the layout adds to a value on a line of its own, inside `level` containers. May stop above `max`. */
uint64_t json_layout_len(const struct json *value, const struct json_layout *layout, unsigned level,
                         uint64_t max);

/* All of these append. */
void json_print(struct json_buffer *out, const struct json *value, const struct json_layout *layout,
                unsigned level);
void json_print_line_break(struct json_buffer *out, const struct json_layout *layout,
                           unsigned level);
void json_print_name(struct json_buffer *out, struct bytes name,
                     const struct json_layout *layout);                /* With its colon. */
void json_print_escaped(struct json_buffer *out, struct bytes string); /* Without quotes. */

/* Appends the step of a JSONPath that leads to the entry. */
void json_print_step(struct json_buffer *out, struct json_entry entry);

/* How many bytes at the start need no escape. */
size_t json_plain_len(struct bytes string);

/* The same. With `is_ascii` it also stops at a byte beyond ASCII. */
static ALWAYS_INLINE size_t json_scan_string(struct bytes string, bool is_ascii) {
    size_t len = 0;
    for (int8_t __attribute__((vector_size(16))) block; len + sizeof(block) <= string.len;
         len += sizeof(block)) {
        uint64_t stops[2];
        memcpy(&block, string.data + len, sizeof(block));
        block = (is_ascii ? block < ' ' : (block & ~31) == 0) | (block == '"') | (block == '\\');
        memcpy(stops, &block, sizeof(block));
        if ((stops[0] | stops[1]) != 0)
            return len + (size_t)(stops[0] != 0 ? __builtin_ctzll(stops[0])
                                                : 64 + __builtin_ctzll(stops[1])) /
                             8;
    }
    const uint64_t ones = UINT64_MAX / 255;
    uint64_t word;
    if (len + sizeof(word) <= string.len) {
        memcpy(&word, string.data + len, sizeof(word));
        // A subtraction borrows at a byte that is below a space, a quote, or a backslash.
        uint64_t borrows =
            (word - ones * ' ') | ((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones);
        uint64_t stops = (is_ascii ? borrows | word : borrows & ~word) & ones * 0x80;
        if (stops != 0) return len + (size_t)__builtin_ctzll(stops) / 8;
        len += sizeof(word);
    }
    while (len < string.len && (is_ascii ? (int8_t)string.data[len] : string.data[len]) >= ' ' &&
           string.data[len] != '"' && string.data[len] != '\\')
        len++;
    return len;
}
