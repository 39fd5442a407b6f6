/* The prefixes of tracked_keys.h. */
#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/waiting/tracked_keys.h"

struct tracked_prefix {
    struct slot_index_node node;
    struct session_ids sessions;
    size_t len;
    uint8_t text[];
};

struct prefix_length {
    size_t len;
    uint32_t prefix_count;
};

/* -- overlaps -- */

bool tracking_overlaps(struct bytes a, struct bytes b) {
    size_t len = a.len < b.len ? a.len : b.len;
    return len == 0 || memcmp(a.data, b.data, len) == 0;
}

static int compare_texts(const void *a, const void *b) {
    return bytes_compare(**(const struct bytes *const *)a, **(const struct bytes *const *)b);
}

uint32_t tracking_first_overlap(const struct bytes *prefixes, uint32_t count) {
    if (count < 2) return count;
    const struct bytes **sorted = ledger_alloc(LEDGER_CLIENTS, count * sizeof(struct bytes *));
    for (uint32_t i = 0; i < count; i++)
        sorted[i] = &prefixes[i];
    qsort(sorted, count, sizeof(struct bytes *), compare_texts);
    // Each prefix is now followed by all that begin with it.
    const struct bytes *first = prefixes + count;
    const struct bytes *shortest = sorted[0];
    for (uint32_t i = 1; i < count; i++) {
        if (!tracking_overlaps(*shortest, *sorted[i])) {
            shortest = sorted[i];
            continue;
        }
        if (shortest < first) first = shortest;
        if (sorted[i] < first) first = sorted[i];
    }
    ledger_free(LEDGER_CLIENTS, sorted);
    return (uint32_t)(first - prefixes);
}

/* -- lengths -- */

/* The index at which the length is, or belongs. It is at most `len`. */
static uint32_t length_index(const struct tracked_prefixes *prefixes, size_t len) {
    uint32_t at = 0;
    while (at < prefixes->length_count && prefixes->lengths[at].len < len)
        at++;
    return at;
}

static void count_prefix(struct tracked_prefixes *prefixes, size_t len) {
    uint32_t at = length_index(prefixes, len);
    if (at == prefixes->length_count || prefixes->lengths[at].len != len) {
        uint32_t count = prefixes->length_count++;
        prefixes->lengths = ledger_realloc(LEDGER_CLIENTS, prefixes->lengths,
                                           (count + 1) * sizeof(struct prefix_length));
        memmove(&prefixes->lengths[at + 1], &prefixes->lengths[at],
                (count - at) * sizeof(struct prefix_length));
        prefixes->lengths[at] = (struct prefix_length){.len = len};
    }
    prefixes->lengths[at].prefix_count++;
    atomic_fetch_add(&prefixes->count, 1);
}

static void uncount_prefix(struct tracked_prefixes *prefixes, size_t len) {
    uint32_t at = length_index(prefixes, len);
    atomic_fetch_sub(&prefixes->count, 1);
    if (--prefixes->lengths[at].prefix_count > 0) return;
    prefixes->length_count--;
    memmove(&prefixes->lengths[at], &prefixes->lengths[at + 1],
            (prefixes->length_count - at) * sizeof(struct prefix_length));
}

/* -- the index -- */

static uint64_t hash_of(struct bytes text) {
    return XXH3_64bits(text.data, text.len);
}

static struct tracked_prefix *find_prefix(const struct tracked_prefixes *prefixes,
                                          struct bytes text) {
    struct slot_index_node *node = slot_index_find(prefixes->index, hash_of(text));
    for (; node != NULL; node = slot_index_find_next(node)) {
        struct tracked_prefix *prefix = (struct tracked_prefix *)node;
        if (bytes_equal(bytes_of(prefix->text, prefix->len), text)) return prefix;
    }
    return NULL;
}

bool tracked_prefixes_add(struct tracked_prefixes *prefixes, struct bytes text,
                          uint64_t session_id) {
    struct tracked_prefix *prefix = find_prefix(prefixes, text);
    if (prefix == NULL) {
        prefix = ledger_alloc(LEDGER_CLIENTS, sizeof(*prefix) + text.len);
        *prefix = (struct tracked_prefix){.node.order = hash_of(text), .len = text.len};
        bytes_put(prefix->text, text);
        slot_index_add(&prefixes->index, &prefix->node);
        count_prefix(prefixes, text.len);
    }
    return session_ids_insert(&prefix->sessions, session_id);
}

void tracked_prefixes_remove(struct tracked_prefixes *prefixes, struct bytes text,
                             uint64_t session_id) {
    struct tracked_prefix *prefix = find_prefix(prefixes, text);
    if (prefix == NULL) return;
    session_ids_remove(&prefix->sessions, session_id);
    if (prefix->sessions.count > 0) return;
    uncount_prefix(prefixes, text.len);
    slot_index_remove(&prefixes->index, &prefix->node);
    session_ids_deinit(&prefix->sessions);
    ledger_free(LEDGER_CLIENTS, prefix);
}

const struct session_ids *tracked_prefixes_next(const struct tracked_prefixes *prefixes,
                                                struct bytes key, uint32_t *inout_cursor) {
    while (*inout_cursor < prefixes->length_count) {
        size_t len = prefixes->lengths[(*inout_cursor)++].len;
        if (len > key.len) break;
        const struct tracked_prefix *prefix = find_prefix(prefixes, bytes_of(key.data, len));
        if (prefix != NULL) return &prefix->sessions;
    }
    return NULL;
}

void tracked_prefixes_deinit(struct tracked_prefixes *prefixes) {
    ASSERT(prefixes->count == 0);
    ledger_free(LEDGER_CLIENTS, prefixes->lengths);
}
