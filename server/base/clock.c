#include "server/base/clock.h"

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

uint64_t clock_thread_us(void) {
    struct timespec spent;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &spent);
    return (uint64_t)spent.tv_sec * 1000000u + (uint64_t)spent.tv_nsec / 1000;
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

/* The start of the measurement that calibrates ticks. Set once, before main. */
static uint64_t first_ticks;
static uint64_t first_ns;

__attribute__((constructor)) static void begin_measuring(void) {
    first_ticks = clock_ticks();
    first_ns = read_ns(CLOCK_OF_TICKS);
}

double clock_ticks_per_us(void) {
    uint64_t ns = read_ns(CLOCK_OF_TICKS) - first_ns;
    uint64_t ticks = clock_ticks() - first_ticks;
    return ns < 1000 ? 1000.0 : (double)ticks * 1000.0 / (double)ns;
}

uint64_t clock_thread_cpu_us(void) {
    struct timespec used;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}
