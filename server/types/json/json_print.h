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
