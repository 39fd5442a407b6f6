/* Arbitrary bytes inside a text format: a log line, INFO, JSON, a terminal. */
#pragma once

#include <stddef.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

/* Length of the UTF-8 character that `text` begins with; 0 if there is none. Overlong forms,
 * surrogates and values above U+10FFFF are invalid. `text` is not empty. */
size_t utf8_character_length(struct bytes text);

/* The same, but also 0 for a control character (C0, DEL, C1) or a line or paragraph separator. */
size_t utf8_printable_length(struct bytes text);

/* For text that people read: also 0 for a character that changes the direction of the text, such as
 * U+202E. */
size_t utf8_displayable_length(struct bytes text);

/* Appends `text` with \xNN for each byte that is not part of a displayable character. */
void utf8_append_printable(struct buffer *out, struct bytes text);

/* The same, but line feeds and tabs stay, and so does a CR before a line feed. */
void utf8_append_printable_lines(struct buffer *out, struct bytes text);
