/* The value of a suggestion dictionary: a counted tree of texts, sorted by their lower-case form. So the
 * completions of a prefix are neighbours. Each leaf knows its best score, which lets a search skip it.
 */
#pragma once

#include "server/base/bytes.h"
#include "server/structs/leaf_tree.h"

#define SUGGESTION_TEXT_MAX 1024u
#define SUGGESTION_PAYLOAD_MAX (256u << 10)
#define SUGGESTION_LOWER_MAX                                                                       \
    (2 * SUGGESTION_TEXT_MAX) /* A lower-case letter may take a byte more. */

struct suggestion {
    float score;
    uint32_t payload_len; /* 0: it has none. */
    uint16_t lower_len;
    uint16_t text_len; /* 0: the text equals its lower-case form. */
    uint8_t bytes[];   /* The lower-case form, the text and the payload. */
};

static inline struct bytes suggestion_lower(const struct suggestion *item) {
    return bytes_of(item->bytes, item->lower_len);
}

static inline struct bytes suggestion_text(const struct suggestion *item) {
    return item->text_len == 0 ? suggestion_lower(item)
                               : bytes_of(item->bytes + item->lower_len, item->text_len);
}

static inline struct bytes suggestion_payload(const struct suggestion *item) {
    return bytes_of(item->bytes + item->lower_len + item->text_len, item->payload_len);
}

enum { LEXICON_LEAF_MAX = 31 }; /* A leaf then has 256 bytes. */

struct lexicon_leaf {
    float best; /* No item has a higher score. Never negative. */
    uint32_t count;
    struct suggestion *items[LEXICON_LEAF_MAX];
};

struct lexicon {
    struct leaf_tree *tree;
    size_t item_bytes;
};

struct lexicon *lexicon_create(void);
void lexicon_destroy(struct lexicon *lexicon);
size_t lexicon_memory_used(const struct lexicon *lexicon); /* O(1) */

static inline uint64_t lexicon_count(const struct lexicon *lexicon) {
    return leaf_tree_count(lexicon->tree);
}

/* These take the text in its exact case, within the limits above. O(log^2 n). */
const struct suggestion *lexicon_find(const struct lexicon *lexicon, struct bytes text);
/* Adds or replaces. The text is not empty, and the score not NaN. The payload may be the old one. */
void lexicon_put(struct lexicon *lexicon, struct bytes text, float score, struct bytes payload);
bool lexicon_remove(struct lexicon *lexicon, struct bytes text); /* False: it was not there. */

/* `rank` is below the count. O(log n). */
const struct suggestion *lexicon_at(const struct lexicon *lexicon, uint64_t rank);

/* The rank of the first item from `low` on for which `is_before` is false, or else the count. */
uint64_t lexicon_seek(const struct lexicon *lexicon, uint64_t low,
                      bool (*is_before)(const struct suggestion *item, const void *arg),
                      const void *arg);

/* Defragments from `*inout_rank` on. True at the end. */
bool lexicon_compact(struct lexicon *lexicon, uint64_t *inout_rank, struct mem_mover *mover);

/* Returns the text in lower case, in `out`. Bytes that are not UTF-8 stay. */
struct bytes lexicon_lower(struct bytes text, uint8_t out[static SUGGESTION_LOWER_MAX]);

/* -- completion.c -- */

struct completion {
    const struct suggestion *item; /* Valid until the lexicon changes. */
    uint64_t rank;
    float score;
};

/* Writes the best `max` completions to `out`, the best first, and returns their number. Equal scores are in
 * alphabetical order. `is_fuzzy` allows one edit of the prefix. `max` is at least 1. O(matches). */
size_t lexicon_complete(const struct lexicon *lexicon, struct bytes prefix, bool is_fuzzy,
                        size_t max, struct completion *out);
