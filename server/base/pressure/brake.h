/* The one brake for writers. Each source reports a rate: the milliseconds of each period in which
 * writes may run. The lowest rate applies. A report expires, so a source that stalls slows nobody.
 * No IO; any thread. Times are monotonic. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum {
    BRAKE_FULL_RATE = 20,     /* Also the period. */
    BRAKE_WAIT_MAX_MS = 1000, /* For one write, at the rate 0. */
};

enum brake_source {
    BRAKE_REPLICA, /* Slows all writes. The other sources slow only writes that may add data. */
    BRAKE_MEMORY,
    BRAKE_SNAPSHOT,
    BRAKE_SOURCE_COUNT,
};

struct brake {
    _Atomic uint64_t
        reports[BRAKE_SOURCE_COUNT]; /* The end times BRAKE_FULL_RATE, plus the rate. */
};

/* A lower rate of the same source stays until it expires. The full rate ends it at once. */
void brake_report(struct brake *brake, enum brake_source source, uint32_t rate, uint64_t now_ms,
                  uint64_t lasting_ms);
uint32_t brake_rate(const struct brake *brake, bool adds_data, uint64_t now_ms);
bool brake_delays(uint32_t rate, uint64_t now_ms, uint64_t waited_ms);
