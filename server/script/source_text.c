#include "server/script/source_text.h"

/* The position of `word` from `at` on, or the end. */
static size_t find(struct bytes text, size_t at, const char *word) {
    const uint8_t *found =
        at < text.len ? memmem(text.data + at, text.len - at, word, strlen(word)) : NULL;
    return found == NULL ? text.len : (size_t)(found - text.data);
}

/* The position of the quote that closes the one at `at`, or the end. */
static size_t end_of_string(struct bytes text, size_t at) {
    size_t end = at + 1;
    while (end < text.len && text.data[end] != text.data[at])
        end += text.data[end] == '\\' ? 2 : 1;
    return end < text.len ? end : text.len;
}

static bool follows_call(struct bytes text, size_t at) {
    while (at > 0 && (text.data[at - 1] <= ' ' || text.data[at - 1] == '('))
        at--;
    return at >= 4 && bytes_equal_text_nocase(bytes_of(text.data + at - 4, 4), "call");
}

static bool uses_all_keys(struct bytes command) {
    return bytes_equal_text_nocase(command, "dbsize") ||
           bytes_equal_text_nocase(command, "randomkey") ||
           bytes_equal_text_nocase(command, "flushdb") ||
           bytes_equal_text_nocase(command, "flushall");
}

enum source_reach source_find_reach(struct bytes text) {
    bool matches = false;
    bool has_tag = false;
    for (size_t at = 0; at < text.len; at++) {
        uint8_t byte = text.data[at];
        if (byte == '-' && bytes_start_with(bytes_from(text, at), "--")) {
            at = find(text, at, bytes_start_with(bytes_from(text, at), "--[[") ? "]]" : "\n");
        } else if (byte == '"' || byte == '\'') {
            size_t end = end_of_string(text, at);
            struct bytes string = bytes_of(text.data + at + 1, end - at - 1);
            if (follows_call(text, at)) {
                if (uses_all_keys(string)) return SOURCE_USES_ALL_KEYS;
                matches |= bytes_equal_text_nocase(string, "keys") ||
                           bytes_equal_text_nocase(string, "scan");
            }
            has_tag |= find(string, 0, "{") < string.len;
            at = end;
        }
    }
    return matches && !has_tag ? SOURCE_MATCHES_KEYS : SOURCE_NAMES_KEYS;
}

struct bytes source_lines(struct bytes text, int first, int last) {
    size_t begin = 0;
    size_t end = 0;
    for (int line = 1; line <= last && end < text.len; line++) {
        end = find(text, end, "\n");
        end += end < text.len;
        if (line < first) begin = end;
    }
    return bytes_of(text.data + begin, end - begin);
}
