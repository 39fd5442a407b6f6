/* Starting threads where the system may have none to give (TasksMax, a container's pids limit,
 * ulimit -u), and waiting for a condition with a time limit. */
#pragma once

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* Logs that the thread of this name could not be started, and which limits to look at. `error` is
 * the result of pthread_create. There is one line a second at most, so callers may retry at any pace. */
void thread_log_failure(const char *name, int error);

/* Starts a joinable thread. False: there is none, which was logged. */
bool thread_start(pthread_t *out, const char *name, void *(*run)(void *arg), void *arg);

/* Only during the start of the server, for a thread that it can't run without: names the cause in
 * the log and on standard error, and exits with status 1. */
_Noreturn void thread_refuse_start(const char *name, int error);
void thread_start_or_exit(pthread_t *out, const char *name, void *(*run)(void *arg), void *arg);

/* Like pthread_cond_timedwait, but until a time of clock_monotonic_us, so that setting the wall
 * clock neither lengthens nor shortens the wait. False: the time is over. */
bool thread_wait_until(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t deadline_us);
