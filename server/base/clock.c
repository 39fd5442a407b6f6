#include "server/base/clock.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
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

uint64_t clock_spent_us(clockid_t clock) {
    struct timespec spent = {0};
    clock_gettime(clock, &spent);
    return (uint64_t)spent.tv_sec * 1000000u + (uint64_t)spent.tv_nsec / 1000;
}

clockid_t clock_of_thread(void) {
    clockid_t clock = 0;
    (void)pthread_getcpuclockid(pthread_self(),
                                &clock); // It fails only for a thread that has ended.
    return clock;
}

uint64_t clock_thread_us(void) {
    return clock_spent_us(CLOCK_THREAD_CPUTIME_ID);
}

uint64_t clock_process_us(void) {
    return clock_spent_us(CLOCK_PROCESS_CPUTIME_ID);
}

uint64_t clock_wall_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000u + (uint64_t)now.tv_nsec / 1000;
}

uint64_t clock_wall_ms(void) {
    return clock_wall_us() / 1000;
}

/* -- ticks -- */

_Atomic bool clock_uses_counter;

/* The unit of ticks, and the moment at which they last changed from the counter to the clock. */
static struct {
    double ticks_per_ns;
    uint64_t base_ticks;
    uint64_t base_ns;
} tick_scale = {.ticks_per_ns = 1};

uint64_t clock_ticks_from_system(void) {
    uint64_t ns = clock_monotonic_ns();
    if (tick_scale.base_ns == 0) return ns;
    return tick_scale.base_ticks +
           (uint64_t)((double)(ns - tick_scale.base_ns) * tick_scale.ticks_per_ns);
}

double clock_ticks_per_us(void) {
    return tick_scale.ticks_per_ns * 1000;
}

#if defined(__x86_64__)

enum {
    MEASUREMENT_NS = 1000 * 1000,
    MEASUREMENT_ATTEMPTS = 3,
    READING_ATTEMPTS = 8,
};

/* In ticks per nanosecond, which is GHz. */
#define RATE_MIN 0.1
#define RATE_MAX 10.0
#define RATE_TOLERANCE 0.01

enum kernel_source { KERNEL_SOURCE_UNKNOWN, KERNEL_SOURCE_COUNTER, KERNEL_SOURCE_OTHER };

static enum kernel_source read_kernel_source(void) {
    FILE *file = fopen("/sys/devices/system/clocksource/clocksource0/current_clocksource", "re");
    if (file == NULL) return KERNEL_SOURCE_UNKNOWN;
    char name[64];
    bool is_read = fgets(name, sizeof(name), file) != NULL;
    fclose(file);
    if (!is_read) return KERNEL_SOURCE_UNKNOWN;
    return strcmp(name, "tsc\n") == 0 ? KERNEL_SOURCE_COUNTER : KERNEL_SOURCE_OTHER;
}

struct reading {
    uint64_t ticks;
    uint64_t ns;
};

/* Reads the counter and the clock at the same moment. A preemption between them would distort the
 * rate, so the quickest of several attempts counts. Like the counter, this clock stops in a suspend. */
static struct reading read_both(void) {
    struct reading best = {0};
    uint64_t best_span_ns = UINT64_MAX;
    for (int attempt = 0; attempt < READING_ATTEMPTS; attempt++) {
        uint64_t before_ns = read_ns(CLOCK_MONOTONIC);
        uint64_t ticks = __builtin_ia32_rdtsc();
        uint64_t span_ns = read_ns(CLOCK_MONOTONIC) - before_ns;
        if (span_ns >= best_span_ns) continue;
        best = (struct reading){.ticks = ticks, .ns = before_ns + span_ns / 2};
        best_span_ns = span_ns;
    }
    return best;
}

/* Returns ticks per nanosecond, or 0 if the result is implausible. */
static double measure_rate(void) {
    const struct reading first = read_both();
    nanosleep(&(struct timespec){.tv_nsec = MEASUREMENT_NS}, NULL);
    const struct reading last = read_both();
    if (last.ns < first.ns + MEASUREMENT_NS) return 0;
    double rate = (double)(last.ticks - first.ticks) / (double)(last.ns - first.ns);
    return rate >= RATE_MIN && rate <= RATE_MAX ? rate : 0;
}

void clock_choose_ticks(void) {
    if (read_kernel_source() != KERNEL_SOURCE_COUNTER) return;
    // A move to a core with another counter spoils one measurement, so two in a row must agree.
    double previous = measure_rate();
    for (int attempt = 0; attempt < MEASUREMENT_ATTEMPTS; attempt++) {
        double rate = measure_rate();
        if (rate > previous * (1 - RATE_TOLERANCE) && rate < previous * (1 + RATE_TOLERANCE)) {
            tick_scale.ticks_per_ns = (previous + rate) / 2;
            clock_uses_counter = true;
            return;
        }
        previous = rate;
    }
}

bool clock_follow_kernel(void) {
    // A failure to read the file, as for lack of descriptors, says nothing about the counter.
    if (!clock_uses_counter || read_kernel_source() != KERNEL_SOURCE_OTHER) return false;
    // The clock is read first, so that ticks do not go back at the switch.
    tick_scale.base_ns = clock_monotonic_ns();
    tick_scale.base_ticks = __builtin_ia32_rdtsc();
    clock_uses_counter = false;
    return true;
}

#else

void clock_choose_ticks(void) {
}

bool clock_follow_kernel(void) {
    return false;
}

#endif
