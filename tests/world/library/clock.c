#include "tests/world/library/clock.h"

#include <sys/resource.h>
#include <sys/time.h>
#include <sys/timerfd.h>

#include "tests/world/library/counter.h"
#include "tests/world/library/machine.h"
#include "tests/world/library/world.h"

/* 2027-01-01. It lies in the past, so real file times differ from virtual ones. */
#define WALL_EPOCH_NS (UINT64_C(1798761600) * SECOND)
#define READ_NS 100
#define SPINNING_READ_MAX_NS (50 * MICROSECOND)
#define TIMER_SLACK_NS (100 * MICROSECOND)

enum { SPINNING_READS = 1000, SPINNING_STEP_NS = 10 };

static bool is_wall(clockid_t clock) {
    return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
}

static bool is_cpu_time(clockid_t clock) {
    return clock < 0 || clock == CLOCK_THREAD_CPUTIME_ID || clock == CLOCK_PROCESS_CPUTIME_ID;
}

static uint64_t on_machine(clockid_t clock, uint64_t ns) {
    if (machine == NULL || is_cpu_time(clock)) return ns;
    if (clock == CLOCK_BOOTTIME) return ns + (uint64_t)machine->boot_offset_ns;
    if (!is_wall(clock)) return ns + (uint64_t)machine->monotonic_offset_ns;
    uint64_t stopped_ns = (uint64_t)machine->stopped_wall_ns;
    return (stopped_ns != 0 ? stopped_ns : ns) + (uint64_t)machine->wall_offset_ns;
}

static uint64_t read_virtual(clockid_t clock) {
    return on_machine(clock, is_wall(clock) ? WALL_EPOCH_NS + world->now_ns - world->began_ns
                                            : world->now_ns);
}

uint64_t clock_wall_ns(void) {
    return read_virtual(CLOCK_REALTIME);
}

static uint64_t read_cpu_time(clockid_t clock) {
    if (clock == CLOCK_THREAD_CPUTIME_ID) return current_task->cpu_ns;
    if (clock == CLOCK_PROCESS_CPUTIME_ID) return current_task->process->cpu_ns;
    pid_t tid = ~(clock >> 3); // The kernel's encoding of the clock of another thread.
    for (uint32_t i = 0; i < world->scheduler.task_end; i++) {
        const struct task *task = &world->scheduler.tasks[i];
        if (task->state != TASK_FREE && task->tid == tid) return task->cpu_ns;
    }
    return 0;
}

/* A thread that only reads the clock is in a long computation that is not metered, such as a Lua
 * script. Its reads become dearer, so that its time limits are reached in little real time. */
static uint64_t cost_of_read(void) {
    uint32_t count = ++current_task->clock_reads;
    // How often Python reads the clock depends on what it has set up before.
    if (count < SPINNING_READS) return current_task->process->is_driver ? 0 : READ_NS;
    return smaller(READ_NS + (uint64_t)(count - SPINNING_READS) * SPINNING_STEP_NS,
                   SPINNING_READ_MAX_NS);
}

EXPORT int clock_gettime(clockid_t clock, struct timespec *out) {
    if (!is_simulated()) {
        int status = counter_is_emulated ? (int)KERNEL(clock_gettime, clock, out)
                                         : REAL(clock_gettime)(clock, out);
        if (status == 0 && machine != NULL) *out = timespec_of(on_machine(clock, ns_of(out)));
        return status;
    }
    // The allocator reads the coarse clock while it holds its locks.
    uint64_t cost_ns = clock == CLOCK_MONOTONIC_COARSE ? 0 : cost_of_read();
    if (cost_ns > 0) scheduler_point(cost_ns);
    *out = timespec_of(is_cpu_time(clock) ? read_cpu_time(clock) : read_virtual(clock));
    return 0;
}

static struct timeval timeval_of(uint64_t ns) {
    return (struct timeval){(time_t)(ns / SECOND), (suseconds_t)(ns % SECOND / MICROSECOND)};
}

EXPORT int gettimeofday(struct timeval *out, void *zone) {
    if (counter_is_emulated) return (int)KERNEL(gettimeofday, out, zone);
    if (!is_simulated()) return REAL(gettimeofday)(out, zone);
    *out = timeval_of(clock_wall_ns());
    return 0;
}

EXPORT time_t time(time_t *out) {
    if (!is_simulated()) return REAL(time)(out);
    time_t seconds = (time_t)(clock_wall_ns() / SECOND);
    if (out != NULL) *out = seconds;
    return seconds;
}

EXPORT int getrusage(__rusage_who_t who, struct rusage *out) {
    if (!is_simulated()) return REAL(getrusage)(who, out);
    *out = (struct rusage){0};
    if (who == RUSAGE_SELF) out->ru_utime = timeval_of(current_task->process->cpu_ns);
    if (who == RUSAGE_THREAD) out->ru_utime = timeval_of(current_task->cpu_ns);
    return 0;
}

/* -- deadlines and sleeps -- */

/* Timers are a little late, by a random time. Otherwise processes would keep their phase for ever. */
static uint64_t after(uint64_t span_ns) {
    return world->now_ns + span_ns + (span_ns == 0 ? 0 : world_draw(TIMER_SLACK_NS));
}

uint64_t clock_deadline_after(const struct timespec *span) {
    return span == NULL ? NEVER : after(ns_of(span));
}

uint64_t clock_deadline_at(const struct timespec *moment) {
    uint64_t moment_ns = ns_of(moment);
    uint64_t now_ns =
        read_virtual(moment_ns > WALL_EPOCH_NS / 2 ? CLOCK_REALTIME : CLOCK_MONOTONIC);
    return after(moment_ns > now_ns ? moment_ns - now_ns : 1);
}

void clock_pause(uint64_t ns) {
    if (is_simulated()) {
        scheduler_pause(ns);
        return;
    }
    struct timespec left = timespec_of(ns);
    while (REAL(clock_nanosleep)(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {
    }
}

EXPORT int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time,
                           struct timespec *out_left) {
    if (!is_simulated()) return REAL(clock_nanosleep)(clock, flags, time, out_left);
    uint64_t deadline_ns =
        flags == TIMER_ABSTIME ? clock_deadline_at(time) : after(ns_of(time) + 1);
    while (world->now_ns < deadline_ns) {
        if (!is_by_signal(scheduler_wait(NULL, deadline_ns))) continue;
        if (out_left != NULL)
            *out_left = timespec_of(larger(deadline_ns, world->now_ns) - world->now_ns);
        return EINTR;
    }
    return 0;
}

EXPORT int nanosleep(const struct timespec *span, struct timespec *out_left) {
    int error = clock_nanosleep(CLOCK_MONOTONIC, 0, span, out_left);
    return error == 0 ? 0 : fail_with(error);
}

EXPORT int usleep(useconds_t us) {
    const struct timespec span = timespec_of(us * MICROSECOND);
    return nanosleep(&span, NULL);
}

EXPORT unsigned sleep(unsigned seconds) {
    struct timespec left = {.tv_sec = seconds};
    return nanosleep(&left, &left) == 0 ? 0 : (unsigned)left.tv_sec;
}

/* Its timers would run on the real clock. */
EXPORT int timerfd_create(clockid_t clock, int flags) {
    return is_simulated() ? fail_with(ENOSYS) : REAL(timerfd_create)(clock, flags);
}
