#include "server/base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#define UTF8_MARK "\xef\xbb\xbf"

enum { READ_STEP_BYTES = 65536 };

/* -- encodings -- */

static bool begins_with(struct bytes text, struct bytes start) {
    return text.len >= start.len && memcmp(text.data, start.data, start.len) == 0;
}

struct bytes text_skip_mark(struct bytes text) {
    while (begins_with(text, BYTES_LITERAL(UTF8_MARK)))
        text = bytes_from(text, sizeof(UTF8_MARK) - 1);
    return text;
}

/* True when the first two units of `width` bytes are zero but for their byte at `offset`. */
static bool has_wide_units(struct bytes text, size_t width, size_t offset) {
    if (text.len < 2 * width) return false;
    for (size_t i = 0; i < 2 * width; i++) {
        if ((text.data[i] != 0) != (i % width == offset)) return false;
    }
    return true;
}

const char *text_encoding_error(struct bytes text) {
    if (begins_with(text, BYTES_LITERAL("\xff\xfe\0\0")) ||
        begins_with(text, BYTES_LITERAL("\0\0\xfe\xff")) || has_wide_units(text, 4, 0) ||
        has_wide_units(text, 4, 3))
        return "The text is encoded as UTF-32: save it as UTF-8";
    if (begins_with(text, BYTES_LITERAL("\xff\xfe")) ||
        begins_with(text, BYTES_LITERAL("\xfe\xff")) || has_wide_units(text, 2, 0) ||
        has_wide_units(text, 2, 1))
        return "The text is encoded as UTF-16: save it as UTF-8";
    return NULL;
}

/* -- lines -- */

static bool is_blank_or_mark(uint8_t byte) {
    return byte == ' ' || (byte >= '\t' && byte <= '\r') || strchr(UTF8_MARK, byte) != NULL;
}

/* Follows the quotes as words_split reads them. */
static void track_quotes(struct text_splitter *splitter, uint8_t byte) {
    if (splitter->first == 0 && !is_blank_or_mark(byte)) splitter->first = byte;
    if (splitter->quote == 0) {
        if ((byte == '"' || byte == '\'') && splitter->first != '#') splitter->quote = byte;
        return;
    }
    bool was_escaped = splitter->is_escaped;
    splitter->is_escaped = byte == '\\' && !(was_escaped && splitter->quote == '"');
    if (byte == splitter->quote && !was_escaped) splitter->quote = 0;
}

bool text_take_line(struct text_splitter *splitter, struct bytes *rest, bool is_end,
                    struct bytes *out_line) {
    if (splitter->follows_cr && rest->len > 0 && rest->data[0] == '\n') {
        *rest = bytes_from(*rest, 1);
        splitter->follows_cr = false;
    }
    bool has_quotes = splitter->syntax == TEXT_WORDS && !splitter->follows_cr;
    size_t len = splitter->scanned;
    for (; len < rest->len; len++) {
        uint8_t byte = rest->data[len];
        if (byte == '\n' || (byte == '\r' && splitter->quote == 0)) break;
        if (has_quotes) track_quotes(splitter, byte);
    }
    splitter->scanned = len;
    bool has_end = len < rest->len;
    if (!has_end && (!is_end || len == 0)) return false;
    *splitter = (struct text_splitter){.syntax = splitter->syntax,
                                       .follows_cr = has_end && rest->data[len] == '\r'};
    *out_line = text_skip_mark(bytes_of(rest->data, len));
    *rest = bytes_from(*rest, len + has_end);
    return true;
}

/* -- whole texts -- */

const char *text_normalize(struct buffer *text, enum text_syntax syntax) {
    struct text_splitter splitter = {.syntax = syntax};
    struct bytes rest = buffer_view(text);
    size_t len = 0;
    for (struct bytes line; text_take_line(&splitter, &rest, true, &line);) {
        const char *error = text_encoding_error(line);
        if (error != NULL) {
            buffer_clear(text);
            return error;
        }
        bool has_end = line.data + line.len < text->data + text->len;
        if (line.len > 0) memmove(text->data + len, line.data, line.len);
        len += line.len;
        if (has_end) text->data[len++] = '\n';
    }
    text->len = len;
    return NULL;
}

/* Returns 0, or the number of the error. */
static int read_all(int file, size_t max_bytes, struct buffer *out) {
    while (out->len <= max_bytes) {
        ssize_t got = read(file, buffer_reserve(out, READ_STEP_BYTES), READ_STEP_BYTES);
        if (got == 0) return 0;
        if (got < 0 && errno != EINTR) return errno;
        if (got > 0) out->len += (size_t)got;
    }
    return EFBIG;
}

const char *text_read_file(const char *path, size_t max_bytes, enum text_syntax syntax,
                           struct buffer *out) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return strerror(errno);
    int failure = read_all(file, max_bytes, out);
    close(file);
    const char *reason = failure != 0 ? strerror(failure) : text_normalize(out, syntax);
    if (reason != NULL) errno = failure != 0 ? failure : EILSEQ;
    return reason;
}
