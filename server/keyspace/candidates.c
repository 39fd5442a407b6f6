#include "server/keyspace/candidates.h"

#include <stdbool.h>
#include <string.h>

#include "server/base/pressure/pressure.h"

enum { SHORT_NAME_BYTES = 16 << 10 };

static void drop(struct candidates *candidates, uint32_t at) {
    struct candidate *items = candidates->items;
    struct buffer name = items[at].name; // The name's buffer is kept for the next candidate.
    if (name.cap > SHORT_NAME_BYTES) buffer_deinit(&name);
    candidates->count--;
    memmove(&items[at], &items[at + 1], (candidates->count - at) * sizeof(*items));
    items[candidates->count] = (struct candidate){.name = name};
}

static bool is_known(const struct candidates *candidates, uint32_t db, struct bytes name) {
    for (uint32_t i = 0; i < candidates->count; i++) {
        const struct candidate *known = &candidates->items[i];
        if (known->db == db && bytes_equal(buffer_view(&known->name), name)) return true;
    }
    return false;
}

void candidates_offer(struct candidates *candidates, uint32_t db, struct bytes name,
                      uint64_t score) {
    struct candidate *items = candidates->items;
    bool is_full = candidates->count == CANDIDATES_MAX;
    if ((is_full && score <= items[0].score) || is_known(candidates, db, name)) return;
    if (name.len > SHORT_NAME_BYTES && !pressure_fits(PRESSURE_WORK, name.len)) return;
    if (is_full) drop(candidates, 0);
    uint32_t at = candidates->count;
    struct buffer text = items[at].name;
    while (at > 0 && items[at - 1].score > score) {
        items[at] = items[at - 1];
        at--;
    }
    buffer_clear(&text);
    buffer_append_bytes(&text, name);
    items[at] = (struct candidate){score, db, text};
    candidates->count++;
}

const struct candidate *candidates_best(const struct candidates *candidates) {
    return candidates->count == 0 ? NULL : &candidates->items[candidates->count - 1];
}

void candidates_drop_best(struct candidates *candidates) {
    drop(candidates, candidates->count - 1);
}

void candidates_deinit(struct candidates *candidates) {
    for (uint32_t i = 0; i < CANDIDATES_MAX; i++)
        buffer_deinit(&candidates->items[i].name);
    candidates->count = 0;
}
