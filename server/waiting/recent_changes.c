#include "server/waiting/recent_changes.h"

#include "server/base/crc.h"
#include "server/base/ledger.h"

static uint64_t hash_of(uint32_t db, const struct key *key) {
    return crc64(key->order + db, key->name);
}

void recent_changes_deinit(struct recent_changes *changes) {
    ledger_free(LEDGER_CLIENTS, atomic_load(&changes->ring));
}

uint64_t recent_changes_begin(struct recent_changes *changes) {
    _Atomic uint64_t *ring = atomic_load(&changes->ring);
    if (ring == NULL) {
        _Atomic uint64_t *fresh =
            ledger_alloc_zero(LEDGER_CLIENTS, RECENT_CHANGES_MAX * sizeof(*fresh));
        if (!atomic_compare_exchange_strong(&changes->ring, &ring, fresh))
            ledger_free(LEDGER_CLIENTS, fresh);
    }
    uint64_t position = atomic_load(&changes->position);
    uint64_t end = atomic_load(&changes->end_position);
    while (
        end < position + RECENT_CHANGES_MAX &&
        !atomic_compare_exchange_weak(&changes->end_position, &end, position + RECENT_CHANGES_MAX))
        continue;
    return position;
}

/* An entry includes its position. Otherwise a reader could match an entry of the previous round that
 * a writer of another slot is about to replace. */
void recent_changes_add(struct recent_changes *changes, uint32_t db, const struct key *key) {
    uint64_t position = atomic_fetch_add(&changes->position, 1);
    atomic_store_explicit(&changes->ring[position % RECENT_CHANGES_MAX],
                          hash_of(db, key) + position, memory_order_release);
}

void recent_changes_forget(struct recent_changes *changes) {
    atomic_fetch_add(&changes->position, RECENT_CHANGES_MAX);
}

enum key_history recent_changes_find(const struct recent_changes *changes, uint64_t since,
                                     uint32_t db, const struct key *key) {
    const _Atomic uint64_t *ring = atomic_load(&changes->ring);
    uint64_t end = atomic_load(&changes->position);
    if (ring == NULL || since > end || end - since >= RECENT_CHANGES_MAX) return HISTORY_UNKNOWN;
    uint64_t hash = hash_of(db, key);
    for (uint64_t at = since; at < end; at++) {
        if (atomic_load(&ring[at % RECENT_CHANGES_MAX]) == hash + at) return HISTORY_CHANGED;
    }
    bool is_overwritten = atomic_load(&changes->position) - since >= RECENT_CHANGES_MAX;
    return is_overwritten ? HISTORY_UNKNOWN : HISTORY_UNCHANGED;
}
