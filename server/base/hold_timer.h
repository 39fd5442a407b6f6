/* Estimates how long a lock has been held. Reading the clock costs as much as a short hold, so only a
 * sample of the holds is timed. The holder calls begin and end; any thread may read. */
#pragma once

#include <stdatomic.h>

#include "server/base/clock.h"

enum { HOLD_TIMER_STRIDE = 13 }; /* A prime, since holds of different kinds come in short cycles. */

/* All zero is a new one. */
struct hold_timer {
    uint32_t holds; /* Since the last timed one. */
    uint64_t began_ticks;
    _Atomic uint64_t timed_ticks;
};

static inline void hold_timer_begin(struct hold_timer *timer) {
    if (++timer->holds == HOLD_TIMER_STRIDE) timer->began_ticks = clock_ticks();
}

static inline void hold_timer_end(struct hold_timer *timer) {
    if (timer->holds != HOLD_TIMER_STRIDE) return;
    timer->holds = 0;
    uint64_t ticks = clock_ticks();
    if (ticks > timer->began_ticks) timer->timed_ticks += ticks - timer->began_ticks;
}

static inline uint64_t hold_timer_us(const struct hold_timer *timer) {
    return (uint64_t)((double)timer->timed_ticks * HOLD_TIMER_STRIDE / clock_ticks_per_us());
}
