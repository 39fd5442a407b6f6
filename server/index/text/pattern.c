#include "server/index/text/pattern.h"

#include "server/base/check.h"
#include "server/base/minmax.h"
#include "server/index/text/document.h"
#include "server/index/text/tokenizer.h"

struct bytes pattern_prefix(const struct pattern *pattern) {
    struct bytes name = pattern->name;
    if (pattern->kind == PATTERN_EXACT || pattern->kind == PATTERN_PREFIX) return name;
    size_t len = name.len - term_name_text(name).len;
    while (pattern->kind == PATTERN_WILDCARD && len < name.len && !strchr("*?\\", name.data[len]))
        len++;
    return bytes_part(name, 0, len);
}

/* Compares one character of each, and takes them. */
static bool take_equal(struct bytes *pattern, struct bytes *text) {
    int32_t wanted = tokenizer_next_character(pattern);
    int32_t found = tokenizer_next_character(text);
    if (wanted == '\\' && pattern->len > 0) return tokenizer_next_character(pattern) == found;
    return wanted == '?' || wanted == found;
}

/* After a mismatch only the latest star takes another character, which avoids exponential time. */
static bool wildcard_matches(struct bytes pattern, struct bytes text) {
    struct bytes after_star = {0};
    struct bytes retried = {0};
    while (true) {
        if (bytes_start_with(pattern, "*")) {
            pattern = after_star = bytes_from(pattern, 1);
            retried = text;
        } else if (text.len == 0) {
            return pattern.len == 0;
        } else if (pattern.len == 0 || !take_equal(&pattern, &text)) {
            if (retried.len == 0) return false;
            tokenizer_next_character(&retried);
            pattern = after_star;
            text = retried;
        }
    }
}

/* Equal first characters never need an edit. So this branches only where it spends one of at most three. */
static bool is_within_edits(struct bytes a, struct bytes b, unsigned edits) {
    if (edits == 0) return bytes_equal(a, b);
    while (a.len > 0 || b.len > 0) {
        struct bytes a_rest = a;
        struct bytes b_rest = b;
        int32_t a_first = a.len > 0 ? tokenizer_next_character(&a_rest) : INT32_MIN;
        int32_t b_first = b.len > 0 ? tokenizer_next_character(&b_rest) : INT32_MIN;
        if (a_first != b_first) {
            return is_within_edits(a_rest, b_rest, edits - 1) ||
                   is_within_edits(a_rest, b, edits - 1) || is_within_edits(a, b_rest, edits - 1);
        }
        a = a_rest;
        b = b_rest;
    }
    return true;
}

bool pattern_matches(const struct pattern *pattern, struct bytes name) {
    if (!term_name_starts_with(name, pattern_prefix(pattern))) return false;
    struct bytes wanted = term_name_text(pattern->name);
    struct bytes text = term_name_text(name);
    if (text.len == 0 && pattern->kind != PATTERN_EXACT) return false;
    switch (pattern->kind) {
    case PATTERN_EXACT:
        return text.len == wanted.len;
    case PATTERN_PREFIX:
        return true;
    case PATTERN_SUFFIX:
        return bytes_equal(bytes_from(text, sub_or_zero(text.len, wanted.len)), wanted);
    case PATTERN_INFIX:
        return memmem(text.data, text.len, wanted.data, wanted.len) != NULL;
    case PATTERN_WILDCARD:
        return wildcard_matches(wanted, text);
    case PATTERN_FUZZY:
        return is_within_edits(wanted, text, pattern->edits);
    }
    UNREACHABLE();
}
