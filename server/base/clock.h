/* The two clocks. Intervals use the monotonic clock, deadlines of keys the wall clock. Modules with
 * logic get the time as an argument; only the edges call these functions.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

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
clockid_t
clock_of_thread(void); /* The calling thread's processor time, for other threads to read. */
uint64_t clock_spent_us(clockid_t clock); /* 0 if that thread has ended. */

/* Unix time. Jumps when the administrator sets it. */
uint64_t clock_wall_us(void);
uint64_t clock_wall_ms(void);

/* -- ticks, for measuring short intervals -- */

/* Whether ticks come from the processor's time stamp counter. Only clock.c changes it. */
extern _Atomic bool clock_uses_counter;

uint64_t clock_ticks_from_system(void); /* For clock_ticks. */

/* The processor's time stamp counter where it can be trusted (some 7 ns for each reading), otherwise
 * the monotonic clock. Its unit is clock_ticks_per_us. */
static inline uint64_t clock_ticks(void) {
#if defined(__x86_64__)
    if (__builtin_expect(clock_uses_counter, true)) return __builtin_ia32_rdtsc();
#endif
    return clock_ticks_from_system();
}

/* Ticks in a microsecond. Constant after clock_choose_ticks; without that call ticks are nanoseconds. */
double clock_ticks_per_us(void);

/* Switches ticks to the time stamp counter if the kernel uses it as its clock source, and if it shows
 * a steady and plausible rate. The kernel has then checked that all cores' counters agree. Call it
 * once, before any tick is read and before threads start. Takes about 2 ms. */
void clock_choose_ticks(void);

/* Switches back to the monotonic clock if the kernel has given up the counter. Ticks continue in the
 * same unit. Returns true if it has switched. Reads a file; one thread at a time. */
bool clock_follow_kernel(void);
