/* A worker's clock. It is read when a command has its locks, so no wait makes it stale. */
#pragma once

#include "server/base/clock.h"
#include "server/dispatch/worker_internal.h"

void worker_read_system_clocks(struct worker_clock *clock);

/* The processor's counter is read each time. The system's clocks cost as much as a short command, so
 * they are read only a few times in a millisecond. The difference is unsigned, so they are also read
 * after the counter has jumped in either direction. */
static inline void worker_read_clock(struct dispatch_worker *worker) {
    struct worker_clock *clock = &worker->clock;
    clock->ticks = clock_ticks();
    if (UNLIKELY(clock->ticks - clock->system_ticks > clock->stale_ticks))
        worker_read_system_clocks(clock);
}
