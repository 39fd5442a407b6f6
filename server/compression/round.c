/* A round: one walk over all keys, and closing the gaps that it leaves in the allocator's pages. */
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/compression/compression_internal.h"
#include "server/upkeep/defrag.h"
#include "server/waiting/session_host.h"

enum {
    WARM_SHARE = 32,   /* Of the keys. */
    LOOKS_OF_STEP = 8, /* Locking a slot costs as much as looking at so many keys. */
    GAPS_MIN_BYTES = 256 << 10,
    GAPS_SHARE = 32,       /* Of the allocated memory: so much may be wasted after a round, */
    GAPS_MIDWAY_SHARE = 8, /* and so much during it. */
    GAP_WALKS_MAX = 3,
    BUFFERS_MAX_BYTES = 4 << 20,
};

struct position {
    unsigned db;
    unsigned slot;
};

/* Advances to a slot that has keys; false: there is none. */
static bool find_slot(struct compressor *compressor, struct position *at) {
    const struct databases *databases = compressor->modules->databases;
    turn_begin(&compressor->turn);
    for (; (at->db = databases_next(databases, at->db)) < DATABASE_MAX; at->db++, at->slot = 0) {
        at->slot = databases_next_slot(databases, at->db, at->slot);
        if (at->slot < SLOT_COUNT) break;
    }
    turn_end(&compressor->turn);
    return at->db < DATABASE_MAX;
}

/* -- gaps --
 *
 * The pieces of a page are compressed at different times, and some never. Until the last has left, the
 * page stays resident, so without this the process would grow. */

static bool move_slot(struct compressor *compressor, struct compaction *compaction,
                      struct position at, bool (*pace)(struct compressor *compressor)) {
    uint16_t slot = (uint16_t)at.slot;
    compaction_begin_slot(compaction);
    for (bool is_done = false; !is_done;) {
        struct keyspace *keyspace = compressor_lock(compressor, at.db, slot);
        is_done = keyspace == NULL ||
                  compaction_step(compaction, compressor->modules->databases, keyspace, slot);
        compressor_unlock(compressor, slot);
        if (!pace(compressor)) return false;
    }
    return true;
}

static bool has_gaps(unsigned share) {
    struct mem_stats memory;
    mem_stats_read(&memory);
    return memory.active_bytes >
           memory.allocated_bytes + memory.allocated_bytes / share + GAPS_MIN_BYTES;
}

static void close_gaps(struct compressor *compressor, unsigned share, unsigned walks,
                       bool (*pace)(struct compressor *compressor)) {
    struct compaction compaction;
    if (compressor->unmoved_bytes < GAPS_MIN_BYTES + compressor->data_bytes / share) return;
    compressor->unmoved_bytes = 0;
    if (!compaction_init(&compaction)) return;
    defrag_give_back_caches(compressor->modules->defrag);
    for (; walks > 0 && has_gaps(share); walks--) {
        for (struct position at = {0}; find_slot(compressor, &at); at.slot++) {
            if (!move_slot(compressor, &compaction, at, pace)) return;
        }
    }
    // Returning many pages at once delays clients. The allocator does it within ten seconds.
    if (!compressor->is_serving) mem_purge();
}

/* -- the walk -- */

bool round_has_stored_values(void) {
    for (unsigned number = 0; number <= COMPRESSED_VERBATIM; number++) {
        if (compressed_usage(number).values > 0) return true;
    }
    return false;
}

static void free_buffers(void *arg) {
    (void)arg;
    compressed_free_buffers();
}

static void tidy(struct compressor *compressor, bool is_idle) {
    bool has_values = round_has_stored_values();
    encoder_tidy(compressor_take_encoder(compressor), is_idle || !compressor->seen.is_on);
    compressor_release_encoder(compressor);
    compressed_free_buffers();
    mem_give_back_cache();
    if (has_values ? ledger_bytes(LEDGER_COMPRESSION) > BUFFERS_MAX_BYTES
                   : compressor->had_values) {
        struct session_host *host = compressor->modules->host;
        for (uint32_t i = 0; i < host->worker_count; i++)
            session_host_post_worker(host, i, free_buffers, NULL);
    }
    compressor->had_values = has_values;
}

static bool recode_slot(struct batch *batch, struct position at,
                        bool (*pace)(struct compressor *compressor)) {
    struct compressor *compressor = batch->compressor;
    compaction_begin_slot(&batch->walk);
    for (bool is_done = false; !is_done;) {
        uint64_t replaced_bytes = batch->replaced_bytes;
        is_done = batch_step(batch, at.db, (uint16_t)at.slot);
        batch->looks += LOOKS_OF_STEP;
        compressor->unmoved_bytes += batch->replaced_bytes - replaced_bytes;
        training_run_if_due(compressor, false);
        if (!pace(compressor)) return false;
    }
    return true;
}

struct round_result round_run(struct compressor *compressor,
                              bool (*pace)(struct compressor *compressor)) {
    struct batch batch;
    batch_init(&batch, compressor);
    batch.unwanted = encoder_unwanted(compressor_take_encoder(compressor));
    compressor_release_encoder(compressor);
    batch.reviewed = atomic_exchange(&compressor->next_reviewed, 0);
    for (struct position at = {0}; find_slot(compressor, &at) && recode_slot(&batch, at, pace);
         at.slot++)
        close_gaps(compressor, GAPS_MIDWAY_SHARE, 1, pace);
    batch_deinit(&batch);
    training_run_if_due(compressor, true);
    tidy(compressor, batch.replaced_bytes == 0 && compressor->next_reviewed == 0);
    close_gaps(compressor, GAPS_SHARE, GAP_WALKS_MAX, pace);
    atomic_fetch_add(&compressor->rounds, 1);
    return (struct round_result){
        .looks = batch.looks + batch.keys,
        .has_warm_keys = batch.warm_keys > batch.keys / WARM_SHARE,
    };
}
