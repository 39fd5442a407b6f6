#include "server/net/io/traffic.h"

#include <stdatomic.h>

/* Threads share the totals, so a short request does not write to them. */
enum { STEP_BYTES = 4 << 10 };

static _Atomic uint64_t traffic_totals[TRAFFIC_DIRECTION_COUNT];
static _Thread_local uint64_t traffic_of_thread[TRAFFIC_DIRECTION_COUNT];

void traffic_add(enum traffic_direction direction, size_t bytes) {
    traffic_of_thread[direction] += bytes;
    if (traffic_of_thread[direction] < STEP_BYTES) return;
    atomic_fetch_add_explicit(&traffic_totals[direction], traffic_of_thread[direction],
                              memory_order_relaxed);
    traffic_of_thread[direction] = 0;
}

uint64_t traffic_total(enum traffic_direction direction) {
    return atomic_load_explicit(&traffic_totals[direction], memory_order_relaxed);
}
