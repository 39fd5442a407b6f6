/* The two clocks. Intervals use the monotonic clock, deadlines of keys the wall clock. Modules with
 * logic get the time as an argument; only the edges call these functions.
 */
#pragma once

#include <stdint.h>

/* Nanoseconds or microseconds since a fixed moment; never goes back. About 20 ns.
 *
 * This is CLOCK_BOOTTIME: it runs on while the machine is suspended, as the clocks of other nodes
 * do, so a lease ends in time. Don't pass its values to the kernel as times of CLOCK_MONOTONIC; wait
 * with thread_wait_until. */
uint64_t clock_monotonic_ns(void);
uint64_t clock_monotonic_us(void);
uint64_t clock_monotonic_ms(void);
uint64_t clock_thread_us(void); /* Processor time used by the calling thread. Half a microsecond. */
uint64_t clock_process_us(void); /* The same for all threads. */

/* Unix time. Jumps when the administrator sets it. */
uint64_t clock_wall_us(void);
uint64_t clock_wall_ms(void);

/* A counter for measuring short intervals: the processor's own where it runs evenly (some 7 ns for
 * each reading), else nanoseconds. Its unit is clock_ticks_per_us. */
#if defined(__x86_64__)
static inline uint64_t clock_ticks(void) {
    return __builtin_ia32_rdtsc();
}
#else
static inline uint64_t clock_ticks(void) {
    return clock_monotonic_ns();
}
#endif

/* Ticks in a microsecond, measured since the process started. Accurate to 0.1 percent after some
 * milliseconds. */
double clock_ticks_per_us(void);
