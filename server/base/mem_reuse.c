/* jemalloc has the limit for each arena, and creates an arena when a thread first needs it. Arena 0
 * always exists, so new ones copy its limit. */
#include "server/base/mem_reuse.h"

#ifdef DUNLIN_JEMALLOC

#include <stdio.h>

#include <jemalloc/jemalloc.h>

/* Returns the old limit, or 0 if the arena does not exist yet. `bytes` 0 changes nothing. */
static size_t exchange_limit(unsigned arena, size_t bytes) {
    char name[48];
    snprintf(name, sizeof(name), "arena.%u.oversize_threshold", arena);
    size_t old = 0;
    size_t len = sizeof(old);
    (void)mallctl(name, &old, &len, bytes == 0 ? NULL : &bytes, bytes == 0 ? 0 : sizeof(bytes));
    return old;
}

static unsigned read_number(const char *name) {
    unsigned number = 0;
    size_t len = sizeof(number);
    return mallctl(name, &number, &len, NULL, 0) == 0 ? number : 0;
}

void mem_reuse_set_limit(size_t bytes) {
    unsigned count = read_number("arenas.narenas");
    for (unsigned arena = 0; arena < count; arena++)
        (void)exchange_limit(arena, bytes);
}

size_t mem_reuse_limit(void) {
    return exchange_limit(0, 0);
}

void mem_reuse_adopt_limit(void) {
    unsigned arena = read_number("thread.arena");
    if (arena == 0) return;
    // Copies again if another thread has changed the limit meanwhile.
    for (size_t copied = 0, limit; (limit = exchange_limit(0, 0)) != copied; copied = limit)
        (void)exchange_limit(arena, limit);
}

#else

void mem_reuse_set_limit(size_t bytes) {
    (void)bytes;
}

size_t mem_reuse_limit(void) {
    return MEM_REUSE_MAX_BYTES;
}

void mem_reuse_adopt_limit(void) {
}

#endif
