/* Finds the best completions of a prefix. A score is divided by sqrt(1 + the difference of the lengths in
 * characters), and an edit costs a factor of exp(-2). */
#include <math.h>
#include <stdlib.h>

#include "server/base/minmax.h"
#include "server/types/suggestions/lexicon.h"

#define SCORE_OF_EQUAL_TEXT 0x1p31f

struct search {
    const struct lexicon *lexicon;
    struct bytes prefix; /* In lower case. */
    size_t max;
    size_t count;
    struct completion *heap; /* Once it is full, the worst is at the root. */
};

/* -- the best few -- */

static int compare_best_first(const void *a, const void *b) {
    const struct completion *left = a;
    const struct completion *right = b;
    if (left->score != right->score) return left->score > right->score ? -1 : 1;
    return (left->rank > right->rank) - (left->rank < right->rank);
}

static void sift_down(struct search *search, size_t at, struct completion item) {
    struct completion *heap = search->heap;
    for (size_t child; (child = 2 * at + 1) < search->count; at = child) {
        child +=
            child + 1 < search->count && compare_best_first(&heap[child + 1], &heap[child]) > 0;
        if (compare_best_first(&heap[child], &item) <= 0) break;
        heap[at] = heap[child];
    }
    heap[at] = item;
}

static void offer(struct search *search, struct completion item) {
    if (search->count == search->max) {
        if (compare_best_first(&item, &search->heap[0]) < 0) sift_down(search, 0, item);
        return;
    }
    search->heap[search->count++] = item;
    for (size_t at = search->count / 2; search->count == search->max && at-- > 0;)
        sift_down(search, at, search->heap[at]);
}

/* -- ranges of texts -- */

static bool is_continuation(uint8_t byte) {
    return (byte & 0xc0) == 0x80;
}

static int count_characters(struct bytes text) {
    int count = 0;
    for (size_t i = 0; i < text.len; i++)
        count += !is_continuation(text.data[i]);
    return count;
}

static float score_of(const struct search *search, const struct suggestion *item, double factor) {
    if (bytes_equal(suggestion_lower(item), search->prefix)) return SCORE_OF_EQUAL_TEXT;
    int difference = count_characters(suggestion_lower(item)) - count_characters(search->prefix);
    return (float)((float)(item->score * factor) / sqrt(1 + abs(difference)));
}

/* Texts that equal the prefix come first in their range, and their own scores do not count. */
static void offer_range(struct search *search, uint64_t rank, uint64_t end, double factor) {
    struct leaf_place place;
    uint64_t offset;
    bool has_leaf = leaf_tree_at(search->lexicon->tree, rank, &place, &offset);
    for (; has_leaf && rank < end; has_leaf = leaf_place_next(&place), offset = 0) {
        const struct lexicon_leaf *leaf = leaf_place_leaf(&place);
        uint64_t count = min_u64(leaf->count - offset, end - rank);
        bool may_win = search->count < search->max ||
                       (float)(leaf->best * factor) >= search->heap[0].score ||
                       leaf->items[offset]->lower_len == search->prefix.len;
        for (uint64_t i = 0; may_win && i < count; i++) {
            const struct suggestion *item = leaf->items[offset + i];
            offer(search, (struct completion){item, rank + i, score_of(search, item, factor)});
        }
        rank += count;
    }
}

static bool is_before_prefix(const struct suggestion *item, const void *prefix) {
    return bytes_compare(suggestion_lower(item), *(const struct bytes *)prefix) < 0;
}

static size_t common_len(struct bytes a, struct bytes b) {
    size_t len = 0;
    while (len < a.len && len < b.len && a.data[len] == b.data[len])
        len++;
    return len;
}

static bool has_prefix(const struct suggestion *item, const void *arg) {
    const struct bytes *prefix = arg;
    return common_len(suggestion_lower(item), *prefix) == prefix->len;
}

/* -- one edit -- */

static size_t next_character(struct bytes text, size_t at) {
    at += at < text.len;
    while (at < text.len && is_continuation(text.data[at]))
        at++;
    return at;
}

/* Whether one edit makes `prefix` a prefix of the text, which it is not yet. Only the text's first
 * `*out_len` bytes have decided that; its end counts as a byte. */
static bool is_one_edit_away(struct bytes text, struct bytes prefix, size_t *out_len) {
    size_t same = common_len(text, prefix);
    *out_len = same + 1;
    while (same > 0 && is_continuation(prefix.data[same]))
        same--;
    size_t in_text = next_character(text, same);
    size_t in_prefix = next_character(prefix, same);
    // After a deletion, a substitution or an insertion, the rest must match from these offsets.
    const size_t offsets[][2] = {{same, in_prefix}, {in_text, in_prefix}, {in_text, same}};
    for (size_t i = 0; i < ARRAY_COUNT(offsets); i++) {
        struct bytes rest = bytes_from(prefix, offsets[i][1]);
        size_t len = common_len(bytes_from(text, offsets[i][0]), rest);
        *out_len = max_u64(*out_len, offsets[i][0] + len + (len < rest.len));
        if (len == rest.len) return true;
    }
    return false;
}

/* Walks the sorted texts like a trie: those that share the deciding bytes are taken or skipped together. */
static void offer_near(struct search *search, uint64_t rank, uint64_t end) {
    while (rank < end) {
        struct bytes text = suggestion_lower(lexicon_at(search->lexicon, rank));
        struct bytes deciding = text;
        bool is_near = is_one_edit_away(text, search->prefix, &deciding.len);
        uint64_t next = deciding.len > text.len
                            ? rank + 1
                            : lexicon_seek(search->lexicon, rank, has_prefix, &deciding);
        if (is_near) offer_range(search, rank, next, exp(-2));
        rank = next;
    }
}

size_t lexicon_complete(const struct lexicon *lexicon, struct bytes prefix, bool is_fuzzy,
                        size_t max, struct completion *out) {
    uint8_t lower[SUGGESTION_LOWER_MAX];
    struct search search = {
        .lexicon = lexicon, .prefix = lexicon_lower(prefix, lower), .max = max, .heap = out};
    uint64_t first = lexicon_seek(lexicon, 0, is_before_prefix, &search.prefix);
    uint64_t end = lexicon_seek(lexicon, first, has_prefix, &search.prefix);
    offer_range(&search, first, end, 1);
    if (is_fuzzy) {
        offer_near(&search, 0, first);
        offer_near(&search, end, lexicon_count(lexicon));
    }
    qsort(out, search.count, sizeof(*out), compare_best_first);
    return search.count;
}
