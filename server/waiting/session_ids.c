#include "server/waiting/session_ids.h"

#include <string.h>

#include "server/base/ledger.h"

void session_ids_add(struct session_ids *ids, uint64_t id) {
    if (ids->count == ids->cap) {
        ids->cap = ids->cap == 0 ? 2 : ids->cap * 2;
        ids->items = ledger_realloc(LEDGER_CLIENTS, ids->items, ids->cap * sizeof(*ids->items));
    }
    ids->items[ids->count++] = id;
}

static uint32_t find(const struct session_ids *ids, uint64_t id) {
    uint32_t at = 0;
    while (at < ids->count && ids->items[at] != id)
        at++;
    return at;
}

bool session_ids_insert(struct session_ids *ids, uint64_t id) {
    uint32_t at = 0;
    for (uint32_t end = ids->count; at < end;) {
        uint32_t middle = at + (end - at) / 2;
        if (ids->items[middle] == id) return false;
        if (ids->items[middle] < id) {
            at = middle + 1;
        } else {
            end = middle;
        }
    }
    session_ids_add(ids, id);
    memmove(&ids->items[at + 1], &ids->items[at], (ids->count - 1 - at) * sizeof(*ids->items));
    ids->items[at] = id;
    return true;
}

bool session_ids_remove(struct session_ids *ids, uint64_t id) {
    uint32_t at = find(ids, id);
    if (at == ids->count) return false;
    ids->count--;
    memmove(&ids->items[at], &ids->items[at + 1], (ids->count - at) * sizeof(*ids->items));
    return true;
}

void session_ids_deinit(struct session_ids *ids) {
    ledger_free(LEDGER_CLIENTS, ids->items);
    *ids = (struct session_ids){0};
}
