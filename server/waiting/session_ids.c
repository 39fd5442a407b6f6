#include "server/waiting/session_ids.h"

#include <string.h>

#include "server/base/ledger.h"
#include "server/waiting/session_host.h"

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

bool session_ids_has(const struct session_ids *ids, uint64_t id) {
    return find(ids, id) < ids->count;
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

void session_parts_make(struct session_parts *out, const struct session_host *host,
                        const uint64_t *ids, uint32_t count) {
    uint32_t next[SESSION_WORKERS_MAX] = {0};
    out->ids = ledger_alloc(LEDGER_CLIENTS, count * (sizeof(*ids) + 1) + 1);
    // Each worker is looked up once: for a thread without a turn it may change meanwhile.
    uint8_t *workers = (uint8_t *)(out->ids + count);
    for (uint32_t i = 0; i < count; i++) {
        workers[i] = (uint8_t)session_host_worker_of(host, ids[i]);
        next[workers[i]]++;
    }
    uint32_t begin = 0;
    for (uint32_t worker = 0; worker < SESSION_WORKERS_MAX; worker++) {
        out->begins[worker] = begin;
        begin += next[worker];
        next[worker] = out->begins[worker];
    }
    out->begins[SESSION_WORKERS_MAX] = begin;
    for (uint32_t i = 0; i < count; i++)
        out->ids[next[workers[i]]++] = ids[i];
}

void session_parts_deinit(struct session_parts *parts) {
    ledger_free(LEDGER_CLIENTS, parts->ids);
}
