/* How long a replica postpones a full synchronization from a primary that lacks some of its data, so
 * that sentinels can promote a replica instead. The sentinels may be restarting with the primary, or
 * may not have reconnected yet to a replica that has just started. */
#include <string.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/replication/replica/replica_internal.h"

/* The sum of the first two is below the default repl-timeout. */
enum {
    DECISION_MS = 10000, /* For sentinels that are connected. */
    RETURN_MS = 30000,   /* For sentinels that have disconnected around the primary's restart. */
    RECONNECT_MS = 3000, /* After this server's start. Sentinels try to connect once a second. */
};

void sentinel_wait_note_start(struct replication *replication) {
    struct sentinel_wait *wait = &replication->upstream->sentinel_wait;
    wait->started_ms = clock_monotonic_ms();
    wait->start_generation = replication->primary.generation;
}

void sentinel_wait_tick(struct replication *replication) {
    struct sentinel_wait *wait = &replication->upstream->sentinel_wait;
    if (replication->modules->is_cluster || !replication_has_sentinels(replication)) {
        atomic_store(&wait->connected_ms, 0);
        return;
    }
    wait->seen_ms = clock_monotonic_ms();
    if (atomic_load(&wait->connected_ms) == 0) atomic_store(&wait->connected_ms, wait->seen_ms);
}

void sentinel_wait_plan(struct loader *loader) {
    struct replication *replication = loader->replication;
    const struct primary_link *primary = &replication->primary;
    struct sentinel_wait *wait = &replication->upstream->sentinel_wait;
    // A replica that was given a new primary has its orders already.
    bool was_up = atomic_load(&primary->was_up);
    bool has_kept_primary = was_up || primary->generation == wait->start_generation;
    if (replication->modules->is_cluster || !loader->unsaved.is_due || !has_kept_primary) return;
    if (replication->own_writes.is_source_restored) return; // Sentinels never replace that primary.
    sentinel_wait_tick(replication);
    uint64_t now_ms = clock_monotonic_ms();
    // Further attempts continue the wait, or a link that breaks during each one would never come up.
    if (strcmp(wait->source_id, primary->id) != 0) {
        memcpy(wait->source_id, primary->id, sizeof(wait->source_id));
        wait->began_ms = now_ms;
    }
    bool was_watched =
        wait->seen_ms != 0 && wait->seen_ms + RETURN_MS > atomic_load(&primary->lost_ms);
    loader->wait_began_ms = wait->began_ms;
    loader->sentinels_due_ms = was_watched ? wait->began_ms + RETURN_MS
                               : was_up    ? 0
                                           : wait->started_ms + RECONNECT_MS;
    loader->awaits_sentinels = now_ms < sentinel_wait_end_ms(loader);
}

uint64_t sentinel_wait_end_ms(const struct loader *loader) {
    uint64_t connected_ms = atomic_load(&loader->replication->upstream->sentinel_wait.connected_ms);
    if (connected_ms == 0) return loader->sentinels_due_ms;
    uint64_t began_ms = loader->wait_began_ms;
    return min_u64(max_u64(connected_ms, began_ms), began_ms + RETURN_MS) + DECISION_MS;
}
