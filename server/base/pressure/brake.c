#include "server/base/pressure/brake.h"

static uint32_t rate_of(uint64_t report, uint64_t now_ms) {
    return now_ms < report / BRAKE_FULL_RATE ? (uint32_t)(report % BRAKE_FULL_RATE)
                                             : BRAKE_FULL_RATE;
}

void brake_report(struct brake *brake, enum brake_source source, uint32_t rate, uint64_t now_ms,
                  uint64_t lasting_ms) {
    uint64_t old = atomic_load(&brake->reports[source]);
    uint64_t report = rate < BRAKE_FULL_RATE ? (now_ms + lasting_ms) * BRAKE_FULL_RATE + rate : 0;
    if (report == 0 || rate < rate_of(old, now_ms) ||
        (rate == rate_of(old, now_ms) && report > old))
        atomic_store(&brake->reports[source], report);
}

uint32_t brake_rate(const struct brake *brake, bool adds_data, uint64_t now_ms) {
    uint32_t lowest = BRAKE_FULL_RATE;
    for (int source = 0; source < BRAKE_SOURCE_COUNT; source++) {
        uint32_t rate = rate_of(atomic_load(&brake->reports[source]), now_ms);
        if (rate < lowest && (adds_data || source == BRAKE_REPLICA)) lowest = rate;
    }
    return lowest;
}

bool brake_delays(uint32_t rate, uint64_t now_ms, uint64_t waited_ms) {
    // A busy worker may miss the open part of a period.
    return now_ms % BRAKE_FULL_RATE >= rate &&
           waited_ms < (rate == 0 ? BRAKE_WAIT_MAX_MS : BRAKE_FULL_RATE - rate);
}
