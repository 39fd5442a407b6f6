#include "server/dispatch/execution/clock_internal.h"

/* A reading is good until the millisecond of either clock ends, so no worker is behind another one. */
NOINLINE void worker_read_system_clocks(struct worker_clock *clock) {
    const double margin = 0.98; // For the error of clock_ticks_per_us.
    uint64_t monotonic_us = clock_monotonic_us();
    uint64_t wall_us = clock_wall_us();
    uint64_t passed_us =
        wall_us % 1000 > monotonic_us % 1000 ? wall_us % 1000 : monotonic_us % 1000;
    clock->system_ticks = clock->ticks;
    clock->stale_ticks = (uint64_t)((double)(999 - passed_us) * clock_ticks_per_us() * margin);
    clock->monotonic_ms = monotonic_us / 1000;
    clock->wall_us = (int64_t)wall_us;
    clock->wall_ms = (int64_t)(wall_us / 1000);
}
