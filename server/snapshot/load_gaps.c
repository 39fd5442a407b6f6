/* Defragments a data set while it is loaded. Its tables grow side by side, and leave gaps that the server
 * which saved the data had closed. */
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/keyspace/compaction.h"
#include "server/snapshot/load_internal.h"

enum { WALKS_MAX = 8, PURGE_BLOCKS = 128 };

static void compact_buckets(struct table *table, struct mem_mover *mover) {
    uint64_t place = 0;
    do {
        mem_mover_begin_step(mover);
        place = table_compact(table, place, mover, NULL, NULL);
    } while (place != 0);
}

static void walk(struct databases *databases, bool moves_keys) {
    struct compaction compaction;
    uint64_t purged_at = 0;
    if (!compaction_init(&compaction)) return;
    DATABASES_EACH (databases, db) {
        for (unsigned slot = databases_next_slot(databases, db, 0); slot < SLOT_COUNT;
             slot = databases_next_slot(databases, db, slot + 1)) {
            struct slot_lock *lock = &databases_slot(databases, (uint16_t)slot)->lock;
            lock_order_check(LOCK_SLOT);
            slot_lock_acquire(lock);
            struct keyspace *keyspace = databases_keyspace_if_any(databases, db, (uint16_t)slot);
            struct table *table =
                keyspace == NULL ? NULL : keyspace_table_if_any(keyspace, (uint16_t)slot);
            if (table != NULL && !moves_keys) compact_buckets(table, &compaction.mover);
            compaction_begin_slot(&compaction);
            while (table != NULL && moves_keys &&
                   !compaction_step(&compaction, databases, keyspace, (uint16_t)slot)) {
            }
            slot_lock_release(lock);
            if (compaction.mover.moved < purged_at + PURGE_BLOCKS) continue;
            mem_purge(); // The moved blocks may have taken new pages.
            purged_at = compaction.mover.moved;
        }
    }
}

void load_close_gaps(const struct load_context *context, uint64_t coming_bytes) {
    struct load_gaps *gaps = context->gaps;
    uint64_t wanted = coming_bytes + pressure_share(SHARE_LAST_MARGIN);
    if (LIKELY(pressure_fits(PRESSURE_FINISH, wanted))) return;
    bool moves_keys = false; // That takes much longer, and buckets leave most of the gaps.
    pthread_mutex_lock(&gaps->lock);
    for (unsigned i = 0; i < WALKS_MAX && !pressure_fits(PRESSURE_FINISH, wanted); i++) {
        uint64_t gain_min = pressure_share(SHARE_PURGE) / 2;
        uint64_t before = pressure_gap_bytes();
        gaps->lasting_bytes = min_u64(gaps->lasting_bytes, before);
        if (before <
            gaps->lasting_bytes + max_u64(2 * gain_min, pressure_headroom(PRESSURE_FINISH, 0) / 2))
            break;
        walk(context->into, moves_keys);
        uint64_t after = pressure_gap_bytes();
        if (after + gain_min <= before) continue;
        if (moves_keys) gaps->lasting_bytes = after;
        moves_keys = true;
    }
    pthread_mutex_unlock(&gaps->lock);
}
