#include "server/base/clock.h"

#include <stdbool.h>
#include <time.h>

static uint64_t read_ns(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

uint64_t clock_monotonic_ns(void) {
    return read_ns(CLOCK_BOOTTIME);
}

uint64_t clock_monotonic_us(void) {
    return clock_monotonic_ns() / 1000;
}

uint64_t clock_monotonic_ms(void) {
    return clock_monotonic_ns() / 1000000;
}

static uint64_t spent_us(clockid_t clock) {
    struct timespec spent;
    clock_gettime(clock, &spent);
    return (uint64_t)spent.tv_sec * 1000000u + (uint64_t)spent.tv_nsec / 1000;
}

uint64_t clock_thread_us(void) {
    return spent_us(CLOCK_THREAD_CPUTIME_ID);
}

uint64_t clock_process_us(void) {
    return spent_us(CLOCK_PROCESS_CPUTIME_ID);
}

uint64_t clock_wall_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000u + (uint64_t)now.tv_nsec / 1000;
}

uint64_t clock_wall_ms(void) {
    return clock_wall_us() / 1000;
}

/* The clock that ticks are compared with. The processor's counter stops during a suspend. */
#if defined(__x86_64__)
#define CLOCK_OF_TICKS CLOCK_MONOTONIC
#else
#define CLOCK_OF_TICKS CLOCK_BOOTTIME
#endif

enum { SETTLED_AFTER_NS = 100 * 1000 * 1000, READING_MAX_NS = 10 * 1000 };

/* The start of the measurement that calibrates ticks. Set once, before main. */
static uint64_t first_ticks;
static uint64_t first_ns;

__attribute__((constructor)) static void begin_measuring(void) {
    // A preemption between the two readings would distort the rate for good.
    for (int attempt = 0; attempt < 8; attempt++) {
        first_ns = read_ns(CLOCK_OF_TICKS);
        first_ticks = clock_ticks();
        if (read_ns(CLOCK_OF_TICKS) - first_ns <= READING_MAX_NS) return;
    }
}

/* The rate is fixed once it is exact enough. Counters of ticks are converted when they are read, so
 * a rate that went on changing would make them fall now and then, which Prometheus takes for a
 * restart. */
static _Atomic double settled_ticks_per_us;

double clock_ticks_per_us(void) {
    double rate = settled_ticks_per_us;
    if (rate > 0) return rate;
    uint64_t ns = read_ns(CLOCK_OF_TICKS) - first_ns;
    uint64_t ticks = clock_ticks() - first_ticks;
    bool was_preempted = read_ns(CLOCK_OF_TICKS) - first_ns - ns > READING_MAX_NS;
    rate = ns < 1000 ? 1000.0 : (double)ticks * 1000.0 / (double)ns;
    if (ns >= SETTLED_AFTER_NS && !was_preempted) settled_ticks_per_us = rate;
    return rate;
}
