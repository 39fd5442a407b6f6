/* Text as editors and shells save it: configuration, ACL files, commands on standard input.
 *
 * A line ends with LF, CR LF or CR, in any mixture. A UTF-8 byte order mark is dropped at the start
 * of each line, since files get concatenated. UTF-16 and UTF-32 are recognised so that the caller
 * can refuse them by name. All other bytes stay as they are, valid UTF-8 or not.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"

enum text_syntax {
    /* Lines of words (words.h) and # comments. A CR between quotes is data, except in a line that
     * follows a lone CR: there one forgotten quote would swallow the rest of the text. */
    TEXT_WORDS,
    TEXT_PLAIN, /* Every CR ends a line. */
};

/* Cuts a text into lines, also one that arrives in pieces. All zero: at the start of TEXT_WORDS. */
struct text_splitter {
    enum text_syntax syntax;
    bool follows_cr; /* The previous line ended with a CR, and no LF has followed. */
    /* The unfinished line: */
    size_t scanned;
    uint8_t first; /* Its first byte that is no blank and no part of a mark; 0: none yet. */
    uint8_t quote; /* The quote that is open; 0: none. */
    bool is_escaped;
};

/* Takes the next line from `rest`, without its mark and its end; *out_line points into `rest`.
 * False: there is no whole line. Call again with what is left of `rest` and the bytes after it, or
 * with `is_end`, which makes a last line without an end count. Linear in the text. */
MUST_USE bool text_take_line(struct text_splitter *splitter, struct bytes *rest, bool is_end,
                             struct bytes *out_line);

/* The text after its UTF-8 byte order marks. */
struct bytes text_skip_mark(struct bytes text);

/* NULL, or a message that names the encoding when `text` begins like UTF-16 or UTF-32: with such a
 * byte order mark, or with two characters below 256. */
const char *text_encoding_error(struct bytes text);

/* Rewrites a whole text so that it has no marks and only LF as line end. Returns NULL, or the
 * text_encoding_error of a line; the text is empty then. */
MUST_USE const char *text_normalize(struct buffer *text, enum text_syntax syntax);

/* Reads a file of at most `max_bytes` into the empty `out` and normalizes it. Returns NULL, or why
 * that failed; errno has it as a number, EILSEQ for the encoding. */
MUST_USE const char *text_read_file(const char *path, size_t max_bytes, enum text_syntax syntax,
                                    struct buffer *out);
