/* The keys that have changed since a given moment, for a watch that is registered late (adr/0177).
 *
 * A ring has the hashes of the changed keys. It records RECENT_CHANGES_MAX changes after each call of
 * recent_changes_begin, and then stops by itself. A *position* counts the recorded changes. Any thread.
 */
#pragma once

#include <stdatomic.h>

#include "server/keyspace/keyspace.h"

enum { RECENT_CHANGES_MAX = 1 << 16 };

/* All zero at first. */
struct recent_changes {
    _Atomic uint64_t position;
    _Atomic uint64_t end_position;
    _Atomic uint64_t *_Atomic ring; /* Allocated at its first use. */
};

enum key_history { HISTORY_UNCHANGED, HISTORY_CHANGED, HISTORY_UNKNOWN };

void recent_changes_deinit(struct recent_changes *changes);

/* Returns the position of this moment. */
uint64_t recent_changes_begin(struct recent_changes *changes);

static inline bool recent_changes_are_wanted(const struct recent_changes *changes) {
    return atomic_load_explicit(&changes->position, memory_order_relaxed) <
           atomic_load(&changes->end_position);
}

/* Only if recent_changes_are_wanted. The key's slot is locked. */
void recent_changes_add(struct recent_changes *changes, uint32_t db, const struct key *key);

/* Any key may have changed, so the history since all earlier positions is unknown. */
void recent_changes_forget(struct recent_changes *changes);

/* `since` is from recent_changes_begin. The key's slot is locked. O(changes since then). */
enum key_history recent_changes_find(const struct recent_changes *changes, uint64_t since,
                                     uint32_t db, const struct key *key);
