#include "server/base/glob.h"

#include <string.h>

static uint8_t fold(uint8_t c, bool ignore_case) {
    return ignore_case ? (uint8_t)ascii_lower((char)c) : c;
}

/* Matches one byte against the class that starts after '['. Moves `at` to the last byte of the
 * class. */
static bool class_matches(struct bytes pattern, size_t *at, uint8_t c, bool ignore_case) {
    size_t i = *at + 1;
    bool is_negated = i < pattern.len && pattern.data[i] == '^';
    if (is_negated) i++;
    bool matched = false;
    for (;; i++) {
        if (i >= pattern.len) { // A class that is not closed ends with the pattern.
            i = pattern.len - 1;
            break;
        }
        if (pattern.data[i] == '\\' && i + 1 < pattern.len) {
            i++;
            if (pattern.data[i] == c) matched = true;
        } else if (pattern.data[i] == ']') {
            break;
        } else if (i + 2 < pattern.len && pattern.data[i + 1] == '-') {
            uint8_t low = fold(pattern.data[i], ignore_case);
            uint8_t high = fold(pattern.data[i + 2], ignore_case);
            if (low > high) {
                uint8_t swap = low;
                low = high;
                high = swap;
            }
            uint8_t folded = fold(c, ignore_case);
            if (folded >= low && folded <= high) matched = true;
            i += 2;
        } else if (fold(pattern.data[i], ignore_case) == fold(c, ignore_case)) {
            matched = true;
        }
    }
    *at = i;
    return matched != is_negated;
}

/* Matches one element of a pattern against one byte. `next` gets the position after the element. */
static bool element_matches(struct bytes pattern, size_t at, uint8_t c, bool ignore_case,
                            size_t *next) {
    bool matched;
    switch (pattern.data[at]) {
    case '?':
        matched = true;
        break;
    case '[':
        matched = class_matches(pattern, &at, c, ignore_case);
        break;
    case '\\':
        if (at + 1 < pattern.len) at++;
        matched = fold(pattern.data[at], ignore_case) == fold(c, ignore_case);
        break;
    default:
        matched = fold(pattern.data[at], ignore_case) == fold(c, ignore_case);
    }
    *next = at + 1;
    return matched;
}

static bool is_literal(uint8_t c) {
    return c != '*' && c != '?' && c != '[' && c != '\\';
}

/* The first position from `from` on where the element at `at` may match; the text's length if there
 * is none. */
static size_t first_candidate(struct bytes pattern, size_t at, struct bytes text, size_t from,
                              bool ignore_case) {
    uint8_t c = pattern.data[at];
    if (ignore_case || !is_literal(c)) return from;
    const uint8_t *found = memchr(text.data + from, c, text.len - from);
    return found == NULL ? text.len : (size_t)(found - text.data);
}

/* Only the last star ever needs another try: the last one can match whatever an earlier one could.
 * That limits the work to the product of both lengths. */
bool glob_matches(struct bytes pattern, struct bytes text, bool ignore_case) {
    if (text.len == 0) return pattern.len == 0;
    size_t p = 0;
    // Most patterns begin with plain text, and most texts differ there.
    for (; !ignore_case && p < pattern.len && p < text.len && is_literal(pattern.data[p]); p++)
        if (pattern.data[p] != text.data[p]) return false;
    size_t t = p;
    size_t star_pattern = SIZE_MAX;
    size_t star_text = 0;
    while (t < text.len) {
        size_t next = 0;
        if (p < pattern.len && pattern.data[p] == '*') {
            star_pattern = ++p;
            if (p == pattern.len) return true;
            t = star_text = first_candidate(pattern, p, text, t, ignore_case);
        } else if (p < pattern.len &&
                   element_matches(pattern, p, text.data[t], ignore_case, &next)) {
            p = next;
            t++;
        } else if (star_pattern != SIZE_MAX) {
            p = star_pattern;
            t = star_text = first_candidate(pattern, p, text, star_text + 1, ignore_case);
        } else {
            return false;
        }
    }
    while (p < pattern.len && pattern.data[p] == '*')
        p++;
    return p == pattern.len;
}

/* A pattern that matches the prefix and ends with a wildcard matches every longer text, too. After a
 * backslash or a bracket the star may be a literal, so such patterns don't count. */
bool glob_covers_prefix(struct bytes pattern, struct bytes prefix) {
    size_t len = pattern.len;
    return len >= 2 && pattern.data[len - 1] == '*' && pattern.data[len - 2] != '\\' &&
           memchr(pattern.data, '[', len) == NULL && glob_matches(pattern, prefix, false);
}
