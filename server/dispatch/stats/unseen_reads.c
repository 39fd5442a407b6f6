#include "server/dispatch/stats/unseen_reads.h"

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/dispatch/worker_internal.h"
#include "server/keyspace/access.h"

enum {
    HOUR_MS = 3600 * 1000,
    PERIOD_MS = HOUR_MS / 6,
    PERIOD_CYCLE = 255, /* An old stamp recurs after 42 hours, which only hides an idle key. */
    CELL_BITS = 15,
    CELL_COUNT = 1 << CELL_BITS,
    CELLS_PER_KEY = 3,
    FRESH_MS = 60 * 1000, /* A key whose clock is this recent needs no entry. */
};

struct unseen_reads {
    _Atomic uint64_t gap_until_ms;     /* Monotonic. */
    _Atomic uint8_t cells[CELL_COUNT]; /* The period of the last read, from 1; 0: none. */
};

struct unseen_reads *unseen_reads_create(void) {
    return mem_alloc_zero(sizeof(struct unseen_reads));
}

void unseen_reads_destroy(struct unseen_reads *reads) {
    mem_free(reads);
}

static uint8_t period_of(int64_t now_ms) {
    return (uint8_t)((uint64_t)now_ms / PERIOD_MS % PERIOD_CYCLE + 1);
}

static _Atomic uint8_t *cell_of(struct unseen_reads *reads, uint64_t order, unsigned index) {
    return &reads->cells[order >> (64 - (index + 1) * CELL_BITS) & (CELL_COUNT - 1)];
}

/* A stamp of the next period counts too, since `now_ms` is the start of a survey. */
static bool is_recent(const _Atomic uint8_t *cell, int64_t now_ms) {
    int stamp = atomic_load_explicit(cell, memory_order_relaxed);
    int age = (period_of(now_ms) + 1 + PERIOD_CYCLE - stamp) % PERIOD_CYCLE;
    return stamp != 0 && age <= HOUR_MS / PERIOD_MS + 1;
}

void unseen_reads_add(const struct command_context *context, const struct key *key,
                      const struct record *record) {
    if (access_idle_ms(record, context->now_ms) < FRESH_MS) return;
    uint8_t period = period_of(context->now_ms);
    for (unsigned i = 0; i < CELLS_PER_KEY; i++) {
        _Atomic uint8_t *cell = cell_of(context->worker->dispatcher->unseen_reads, key->order, i);
        // Written only when it changes, so that the workers can share the cache line.
        if (atomic_load_explicit(cell, memory_order_relaxed) != period)
            atomic_store_explicit(cell, period, memory_order_relaxed);
    }
}

bool unseen_reads_has(const struct dispatcher *dispatcher, uint64_t order, int64_t now_ms) {
    for (unsigned i = 0; i < CELLS_PER_KEY; i++) {
        if (!is_recent(cell_of(dispatcher->unseen_reads, order, i), now_ms)) return false;
    }
    return true;
}

bool unseen_reads_are_many(const struct dispatcher *dispatcher, int64_t now_ms) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < CELL_COUNT; i++)
        count += is_recent(&dispatcher->unseen_reads->cells[i], now_ms);
    return count > CELL_COUNT / 4; // One key in 64 then matches by chance.
}

void unseen_reads_note_gap(const struct dispatcher *dispatcher) {
    atomic_store(&dispatcher->unseen_reads->gap_until_ms, clock_monotonic_ms() + HOUR_MS);
}

bool unseen_reads_has_gap(const struct dispatcher *dispatcher) {
    return clock_monotonic_ms() < atomic_load(&dispatcher->unseen_reads->gap_until_ms);
}

uint32_t unseen_reads_replica_count(const struct dispatcher *dispatcher) {
    return atomic_load(&dispatcher->replica_count);
}
