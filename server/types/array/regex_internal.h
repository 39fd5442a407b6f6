/* The automaton that regex_compile.c builds and regex_match.c runs. */
#pragma once

#include "server/types/array/regex.h"

struct byte_set {
    uint64_t bits[4];
};

static inline bool byte_set_has(const struct byte_set *set, unsigned byte) {
    return (set->bits[byte / 64] >> (byte % 64) & 1) != 0;
}

static inline void byte_set_add_all(struct byte_set *set, const struct byte_set *other) {
    for (size_t i = 0; i < ARRAY_COUNT(set->bits); i++)
        set->bits[i] |= other->bits[i];
}

/* What an assertion may ask of a position in the text. */
enum {
    AT_TEXT_START = 1 << 0,
    AT_TEXT_END = 1 << 1,
    AT_LINE_START = 1 << 2,
    AT_LINE_END = 1 << 3,
    AT_WORD_START = 1 << 4,
    AT_WORD_END = 1 << 5,
    AT_NO_BOUNDARY = 1 << 6,
    AT_ANYTHING = (1 << 7) - 1,
};

/* Unless it says otherwise, a state leads to the one after it. Targets are relative, so a range of
 * states can be copied as it is. */
enum state_kind {
    STATE_BYTE,   /* Consumes a byte of the set number `argument`. */
    STATE_ASSERT, /* Passes where one of the AT_* bits in `argument` holds. */
    STATE_FORK,   /* Also leads `argument` states on. */
    STATE_JUMP,   /* Only leads `argument` states on. */
    STATE_MATCH,
};

struct regex_state {
    enum state_kind kind;
    int32_t argument;
};

struct regex {
    struct regex_state *states; /* The first one is the start. */
    uint32_t count;
    struct byte_set *sets;
    struct byte_set first_bytes;  /* A match starts with one of these, */
    bool may_be_empty;            /* unless it may be empty. */
    regex_letter_test *is_letter; /* May be NULL. */

    /* For searching; `count` items each. */
    uint64_t *seen; /* The generation in which a state was last reached. */
    uint64_t generation;
    uint32_t *pending; /* Reached at this position, and not followed yet. */
    uint32_t *waiting; /* STATE_BYTE, reached at this position. */
};

/* Completes a regex that has its states and sets. */
void regex_prepare(struct regex *regex);

static inline bool regex_is_word_byte(unsigned byte) {
    return (byte | 32) - 'a' < 26 || byte - '0' < 10 || byte == '_';
}
