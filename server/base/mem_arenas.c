#include "server/base/mem_arenas.h"

#ifdef DUNLIN_JEMALLOC

#include <stdatomic.h>

#include <jemalloc/jemalloc.h>

#include "server/base/clock.h"
#include "server/base/mem_internal.h"
#include "server/base/mem_reuse.h"

/* A thread stays for both, so that large buffers are mostly reused while they are in the cache. */
enum { STAY_BYTES = 1 << 20, STAY_MS = 10 };

static struct {
    _Atomic unsigned count;
    _Atomic unsigned joined; /* Threads so far. Each begins in another arena. */
} shared_arenas;

static _Thread_local struct {
    const _Atomic uint64_t *allocated;
    uint64_t until_bytes;
    uint64_t until_ms;
    unsigned next;
} arena_stay;

void mem_arenas_share(unsigned count) {
    unsigned most = 0;
    size_t len = sizeof(most);
    if (mallctl("opt.narenas", &most, &len, NULL, 0) == 0)
        atomic_store(&shared_arenas.count, count < most ? count : most);
}

void mem_arenas_rotate(void) {
    unsigned count = atomic_load_explicit(&shared_arenas.count, memory_order_relaxed);
    if (count == 0) return;
    if (arena_stay.allocated == NULL) {
        arena_stay.allocated = mem_own_counters().allocated;
        arena_stay.next = atomic_fetch_add(&shared_arenas.joined, 1);
    }
    uint64_t allocated = atomic_load_explicit(arena_stay.allocated, memory_order_relaxed);
    if (allocated < arena_stay.until_bytes) return;
    arena_stay.until_bytes = allocated + STAY_BYTES;
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms < arena_stay.until_ms) return;
    arena_stay.until_ms = now_ms + STAY_MS;
    unsigned arena = arena_stay.next++ % count;
    if (mallctl("thread.arena", NULL, NULL, &arena, sizeof(arena)) == 0) mem_reuse_adopt_limit();
}

#else

void mem_arenas_share(unsigned count) {
    (void)count;
}

void mem_arenas_rotate(void) {
}

#endif
