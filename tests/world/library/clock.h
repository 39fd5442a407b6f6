/* Clocks and sleeps. A machine's offsets apply on the real kernel too. */
#pragma once

#include <stdint.h>
#include <time.h>

/* The wall clock of the calling process, without a scheduling point. */
uint64_t clock_wall_ns(void);

/* Deadlines on the simulation's clock. A `span` of NULL means no limit. */
uint64_t clock_deadline_after(const struct timespec *span);
/* `moment` is a time of the wall clock or of the monotonic one; its magnitude shows which. */
uint64_t clock_deadline_at(const struct timespec *moment);

/* Sleeps for the whole time, in a simulation or on the real kernel. */
void clock_pause(uint64_t ns);
