/* A strip: strings and integers one after the other, as the elements of a small collection are kept
 * in memory (adr/0258). It has no header and is read forwards only. Its owner knows its length and
 * its number of entries. The first byte of an entry is its *tag*:
 *
 *     00..4F       a string of that many bytes
 *     50..7F       an integer from 0 to 47
 *     80..EF       1www vvvv: an integer below 2^60; v are its lowest bits, and w + 1 bytes follow
 *     F0..F7       any other integer, in 1 to 8 bytes
 *     F8, F9       a string with its length in 2 or 4 bytes
 *     FA           a decimal: the text of a number with a fraction, in 8 bytes
 *
 * A text that is a canonical integer is always stored as one, in the shortest form. So equal texts
 * have equal entries. No entry is longer than its equivalent in a listpack.
 *
 * An integer is read with one load that ends at its last byte. So the six bytes before a strip must
 * be readable. Strips never leave the process, and all functions trust them.
 */
#pragma once

#include "server/base/mem_copy.h"
#include "server/structs/listpack.h"

enum {
    STRIP_TAG_SMALL = 0x50,
    STRIP_TAG_UNSIGNED = 0x80,
    STRIP_TAG_SIGNED = 0xf0,
    STRIP_TAG_STRING_16 = 0xf8,
    STRIP_TAG_STRING_32 = 0xf9,
    STRIP_TAG_DECIMAL = 0xfa,
    STRIP_FRAME_MAX = 5, /* An entry is at most this much longer than its text. */
};

/* -- reading -- */

/* The length of an entry by its tag; 0 for a string that has its length after the tag. */
extern const uint8_t strip_entry_lengths[256];

static ALWAYS_INLINE const uint8_t *strip_next(const uint8_t *entry) {
    // A search waits for each length in turn, and a predicted branch is faster than a second load.
    if (LIKELY(entry[0] < STRIP_TAG_SMALL)) return entry + 1 + entry[0];
    size_t len = strip_entry_lengths[entry[0]];
    if (LIKELY(len != 0)) return entry + len;
    uint32_t text_len;
    memcpy(&text_len, entry + 1, sizeof(text_len));
    return entry[0] == STRIP_TAG_STRING_16 ? entry + 3 + (uint16_t)text_len : entry + 5 + text_len;
}

static inline const uint8_t *strip_skip(const uint8_t *entry, size_t count) {
    for (; count > 0; count--)
        entry = strip_next(entry);
    return entry;
}

/* The eight bytes before `end`. The last ones are at the top of the word. */
static inline uint64_t strip_word_before(const uint8_t *end) {
    uint64_t word;
    memcpy(&word, end - sizeof(word), sizeof(word));
    return word;
}

const uint8_t *strip_read_rare(const uint8_t *entry, struct listpack_value *out);

/* Gets an entry that is no decimal, and returns the next one. A text is a view into the strip. */
static ALWAYS_INLINE const uint8_t *strip_read(const uint8_t *entry, struct listpack_value *out) {
    size_t tag = entry[0];
    if (tag < STRIP_TAG_SMALL) {
        *out = (struct listpack_value){.text = {entry + 1, tag}};
        return entry + 1 + tag;
    }
    if (tag < STRIP_TAG_UNSIGNED) {
        *out = (struct listpack_value){.number = (int64_t)(tag - STRIP_TAG_SMALL)};
        return entry + 1;
    }
    if (UNLIKELY(tag >= STRIP_TAG_SIGNED)) return strip_read_rare(entry, out);
    size_t width = (tag >> 4) - 7;
    const uint8_t *next = entry + 1 + width;
    uint64_t high = strip_word_before(next) >> (64 - 8 * width);
    *out = (struct listpack_value){.number = (int64_t)(high << 4 | (tag & 15))};
    return next;
}

static inline struct listpack_value strip_get(const uint8_t *entry) {
    struct listpack_value value;
    (void)strip_read(entry, &value);
    return value;
}

/* -- writing -- */

/* An entry that is about to be written or searched for: the tag, `word_len` bytes of `word`, and
 * the text, which is borrowed. */
struct strip_entry {
    uint8_t tag;
    uint8_t word_len;
    uint64_t word;
    struct bytes text;
};

void strip_encode(struct bytes text, struct strip_entry *out);
void strip_encode_number(int64_t number, struct strip_entry *out);

static inline size_t strip_entry_len(const struct strip_entry *entry) {
    return 1 + entry->word_len + entry->text.len;
}

/* Returns the end of the written entry. The text must not overlap it. */
uint8_t *strip_write(uint8_t *at, const struct strip_entry *entry);

/* -- searching -- */

struct strip_match {
    const uint8_t *entry; /* NULL: there is none. */
    size_t index;
};

/* Searches the `count` entries of a strip, */
struct strip_match strip_find(const uint8_t *strip, size_t count, const struct strip_entry *wanted);
/* or the first entries of its `count` pairs. The index is then that of the pair. */
struct strip_match strip_find_pair(const uint8_t *strip, size_t count,
                                   const struct strip_entry *wanted);

/* -- decimals: for scores, which are compared as numbers and never searched for as texts -- */

/* As strip_encode, but a long enough text of the form "123.456" becomes a decimal. */
void strip_encode_score(struct bytes text, struct strip_entry *out);

/* The double that is nearest to a decimal. */
double strip_decimal_value(const uint8_t *entry);

/* As strip_read, for any entry. The text of a decimal is written to `scratch`. */
enum { STRIP_DECIMAL_TEXT_MAX = 24 };
const uint8_t *strip_read_score(const uint8_t *entry, struct listpack_value *out,
                                char scratch[static STRIP_DECIMAL_TEXT_MAX]);

/* -- listpacks -- */

/* Overwrites the entries of a listpack with a strip of them, which begins at LISTPACK_HEADER_BYTES.
 * Returns its length. With `has_scores`, every second entry may become a decimal. */
size_t strip_from_listpack(uint8_t *block, size_t count, bool has_scores);

/* Entries for a listpack: those of one strip, or those of two strips in turn. */
struct strip_sequence {
    const uint8_t *first;
    const uint8_t *second; /* NULL: there is one strip. */
    size_t count;          /* Of both together, */
    size_t len;            /* and at least their bytes. */
};

/* As strip_read_score for the first entry of the sequence, which then begins after it. */
void strip_sequence_read(struct strip_sequence *sequence, struct listpack_value *out,
                         char scratch[static STRIP_DECIMAL_TEXT_MAX]);

/* The space that strip_to_listpack needs. */
static inline size_t strip_listpack_bytes_max(const struct strip_sequence *sequence) {
    enum { ENTRY_GROWTH_MAX = 16 };
    return LISTPACK_EMPTY_BYTES + sequence->len + sequence->count * ENTRY_GROWTH_MAX;
}

void strip_to_listpack(const struct strip_sequence *sequence, uint8_t *block);
/* The same in a new block without spare space. */
MUST_USE uint8_t *strip_create_listpack(const struct strip_sequence *sequence);
