#include "server/base/thread.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/log.h"

#define FAILURE_FORMAT                                                                             \
    "Can't start the thread '%s': %s. Check the limits on threads (TasksMax, the container's "     \
    "pids limit, ulimit -u) and on memory, and whether a seccomp profile forbids clone3."

enum { QUIET_MS = 1000 };

static _Atomic uint64_t quiet_until_ms;

void thread_log_failure(const char *name, int error) {
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms < atomic_load(&quiet_until_ms)) return;
    atomic_store(&quiet_until_ms, now_ms + QUIET_MS);
    log_warning(FAILURE_FORMAT, name, strerror(error));
}

bool thread_start(pthread_t *out, const char *name, void *(*run)(void *arg), void *arg) {
    int error = pthread_create(out, NULL, run, arg);
    if (error != 0) thread_log_failure(name, error);
    return error == 0;
}

void thread_refuse_start(const char *name, int error) {
    log_warning(FAILURE_FORMAT, name, strerror(error));
    if (log_descriptor() != STDOUT_FILENO || !isatty(STDOUT_FILENO))
        fprintf(stderr, "dunlin-server: " FAILURE_FORMAT "\n", name, strerror(error));
    _exit(1);
}

void thread_start_or_exit(pthread_t *out, const char *name, void *(*run)(void *arg), void *arg) {
    int error = pthread_create(out, NULL, run, arg);
    if (error != 0) thread_refuse_start(name, error);
}

bool thread_wait_until(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t deadline_us) {
    // Goes by the time that is left, so the kernel's clock need not be that of clock.h.
    uint64_t now_us = clock_monotonic_us();
    uint64_t left_us = deadline_us > now_us ? deadline_us - now_us : 0;
    struct timespec end;
#ifdef __GLIBC__
    clock_gettime(CLOCK_MONOTONIC, &end);
#else // musl lacks pthread_cond_clockwait.
    clock_gettime(CLOCK_REALTIME, &end);
#endif
    end.tv_nsec += (long)(left_us % 1000000) * 1000;
    end.tv_sec += (time_t)(left_us / 1000000) + end.tv_nsec / 1000000000;
    end.tv_nsec %= 1000000000;
#ifdef __GLIBC__
    return pthread_cond_clockwait(condition, lock, CLOCK_MONOTONIC, &end) == 0;
#else
    return pthread_cond_timedwait(condition, lock, &end) == 0;
#endif
}
