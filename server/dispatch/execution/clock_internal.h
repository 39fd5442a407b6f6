/* A worker's clock. It is read when a command has its locks, so no wait makes it stale. */
#pragma once

#include "server/base/clock.h"
#include "server/dispatch/worker_internal.h"

/* A reading is good until its millisecond ends, so no worker is behind another one. The margin is for
 * the error of ticks_per_us. */
static inline void worker_read_system_clocks(struct worker_clock *clock) {
    enum { STALE_US_MAX = 250 };
    const double margin = 0.9;
    clock->system_ticks = clock->ticks;
    clock->monotonic_ms = clock_monotonic_ms();
    clock->wall_us = (int64_t)clock_wall_us();
    clock->wall_ms = clock->wall_us / 1000;
    int64_t left_us = 999 - clock->wall_us % 1000;
    if (left_us > STALE_US_MAX) left_us = STALE_US_MAX;
    clock->stale_ticks = (uint64_t)((double)left_us * clock->ticks_per_us * margin);
}

/* The processor's counter is read each time. The system's clocks cost as much as a short command, so
 * they are read only a few times in a millisecond. */
static inline void worker_read_clock(struct dispatch_worker *worker) {
    struct worker_clock *clock = &worker->clock;
    clock->ticks = clock_ticks();
    if (UNLIKELY(clock->ticks - clock->system_ticks > clock->stale_ticks))
        worker_read_system_clocks(clock);
}
