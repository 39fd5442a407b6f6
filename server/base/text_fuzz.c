/* A text gives the same lines whether it is normalized at once or arrives byte by byte. */
#include <string.h>

#include "server/base/check.h"
#include "server/base/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_text(struct bytes text, enum text_syntax syntax) {
    struct buffer whole = {0};
    struct buffer lines = {0};
    buffer_append_bytes(&whole, text);
    bool is_refused = text_normalize(&whole, syntax) != NULL;
    ASSERT(whole.len <= text.len);

    struct text_splitter splitter = {.syntax = syntax};
    struct bytes rest = bytes_of(text.data, 0);
    bool has_wide_line = false;
    for (size_t arrived = 1; arrived <= text.len; arrived++) {
        rest.len++;
        for (struct bytes line; text_take_line(&splitter, &rest, arrived == text.len, &line);) {
            has_wide_line |= text_encoding_error(line) != NULL;
            buffer_append_bytes(&lines, line);
            if (line.data + line.len < text.data + text.len) buffer_append_u8(&lines, '\n');
        }
    }
    ASSERT(rest.len == 0 && is_refused == has_wide_line);
    ASSERT(is_refused || bytes_equal(buffer_view(&whole), buffer_view(&lines)));
    ASSERT(syntax == TEXT_WORDS || whole.len == 0 || memchr(whole.data, '\r', whole.len) == NULL);
    buffer_deinit(&whole);
    buffer_deinit(&lines);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    check_text(bytes_of(data, size), TEXT_WORDS);
    check_text(bytes_of(data, size), TEXT_PLAIN);
    return 0;
}
