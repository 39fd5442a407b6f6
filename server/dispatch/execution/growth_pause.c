#include "server/dispatch/execution/growth_pause.h"

#include "server/base/clock.h"
#include "server/dispatch/worker_internal.h"

void growth_pause_extend(struct dispatcher *dispatcher, uint64_t pause_us, uint64_t max_us) {
    uint64_t now_us = clock_monotonic_us();
    uint64_t last_us = atomic_load(&dispatcher->room.paused_until_us);
    uint64_t end_us;
    do {
        end_us = (last_us > now_us ? last_us : now_us) + pause_us;
        if (end_us > now_us + max_us) end_us = now_us + max_us;
    } while (!atomic_compare_exchange_weak(&dispatcher->room.paused_until_us, &last_us, end_us));
}

void growth_pause_end(struct dispatcher *dispatcher) {
    atomic_store(&dispatcher->room.paused_until_us, 0);
}

uint64_t growth_pause_left_us(const struct dispatcher *dispatcher) {
    uint64_t end_us = atomic_load(&dispatcher->room.paused_until_us);
    if (LIKELY(end_us == 0)) return 0;
    uint64_t now_us = clock_monotonic_us();
    return end_us > now_us ? end_us - now_us : 0;
}
