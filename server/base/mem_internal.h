/* What the ledger and the allocator need of each other. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

/* The bytes that one thread has allocated and freed so far. Valid until that thread ends. */
struct mem_counters {
    const _Atomic uint64_t *allocated;
    const _Atomic uint64_t *freed;
};

struct mem_counters mem_own_counters(void);

/* Counts so many bytes as freed by the calling thread, or as allocated if they are negative. */
void mem_count_trimmed(int64_t bytes);
