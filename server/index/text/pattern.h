/* The forms by which a query names several terms at once. */
#pragma once

#include "server/base/bytes.h"

#define PATTERN_BYTES_MAX 256u /* Of a wildcard pattern or a fuzzy word, whose cost is a product. */
#define PATTERN_EDITS_MAX 3u

enum pattern_kind {
    PATTERN_EXACT,
    PATTERN_PREFIX,
    PATTERN_SUFFIX,
    PATTERN_INFIX,
    PATTERN_WILDCARD, /* '?' is one character, '*' any number of them, and a backslash escapes. */
    PATTERN_FUZZY,    /* By Levenshtein distance, in characters. */
};

struct pattern {
    enum pattern_kind kind;
    unsigned edits;
    struct bytes name; /* Like that of a term: a namespace, and the text. */
};

/* The beginning that the names of all matching terms have in common. */
struct bytes pattern_prefix(const struct pattern *pattern);

/* Only an exact pattern matches the empty text. */
bool pattern_matches(const struct pattern *pattern, struct bytes name);
