/* Threads, and the primitives by which they wait for each other.
 *
 * Locks and semaphores keep their state in the C library's objects, and are taken by their
 * non-blocking functions. Condition variables and futexes are only addresses to wait for.
 */
#include <linux/futex.h>
#include <sched.h>
#include <semaphore.h>
#include <stdarg.h>
#include <sys/random.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/restrictions.h"
#include "tests/world/library/world.h"

#define LOCK_NS 50
#define THREAD_NS (20 * MICROSECOND)

/* -- threads -- */

static pthread_key_t exit_key;
static bool has_exit_key;
static THREAD_LOCAL int exit_rounds;

/* Waits for the last round of destructors, since the others may still take locks. */
static void on_thread_exit(void *task) {
    if (++exit_rounds < PTHREAD_DESTRUCTOR_ITERATIONS) {
        pthread_setspecific(exit_key, task);
        return;
    }
    scheduler_wake(current_task->process, current_task, INT_MAX);
    scheduler_leave();
}

static void *run_thread(void *argument) {
    struct task *task = argument;
    scheduler_enter(task);
    pthread_setspecific(exit_key, task);
    return task->start(task->argument);
}

EXPORT int pthread_create(pthread_t *out_thread, const pthread_attr_t *attributes,
                          void *(*start)(void *), void *argument) {
    if (!restrictions_allow_thread()) {
        if (is_simulated()) scheduler_point(THREAD_NS); // The allocator tries again at once.
        return EAGAIN;
    }
    if (!is_simulated()) return REAL(pthread_create)(out_thread, attributes, start, argument);
    if (!has_exit_key) has_exit_key = pthread_key_create(&exit_key, on_thread_exit) == 0;
    scheduler_pin();
    scheduler_point(THREAD_NS);
    struct task *task = scheduler_add(current_task->process);
    task->start = start;
    task->argument = argument;
    int error = REAL(pthread_create)(out_thread, attributes, run_thread, task);
    scheduler_unpin();
    if (error != 0) {
        scheduler_remove(task);
        return error;
    }
    task->thread = *out_thread;
    scheduler_await_entry(task);
    return 0;
}

EXPORT int pthread_join(pthread_t thread, void **out_result) {
    for (uint32_t i = 0; is_simulated() && i < world->scheduler.task_end; i++) {
        const struct task *task = &world->scheduler.tasks[i];
        while (task->process == current_task->process && task->thread == thread)
            (void)scheduler_wait(task, NEVER);
    }
    return REAL(pthread_join)(thread, out_result);
}

EXPORT int pthread_once(pthread_once_t *once, void (*initialize)(void)) {
    scheduler_pin();
    int error = REAL(pthread_once)(once, initialize);
    scheduler_unpin();
    return error;
}

EXPORT int sched_yield(void) {
    if (!is_simulated()) return REAL(sched_yield)();
    scheduler_yield();
    return 0;
}

/* -- locks -- */

/* How often Python takes its locks depends on what it has imported and cached before. */
static void lock_point(void) {
    if (!current_task->process->is_driver) scheduler_point(LOCK_NS);
}

static void await_unlock(const void *lock) {
    current_task->process->lock_waiter_count++;
    (void)scheduler_wait(lock, NEVER);
    current_task->process->lock_waiter_count--;
}

static int announce_unlock(const void *lock, int error) {
    if (is_simulated() && current_task->process->lock_waiter_count > 0)
        scheduler_wake(current_task->process, lock, INT_MAX);
    return error;
}

static int take_mutex(pthread_mutex_t *mutex) {
    int error;
    while ((error = REAL(pthread_mutex_trylock)(mutex)) == EBUSY)
        await_unlock(mutex);
    return error;
}

EXPORT int pthread_mutex_lock(pthread_mutex_t *mutex) {
    if (!is_simulated()) return REAL(pthread_mutex_lock)(mutex);
    lock_point();
    return take_mutex(mutex);
}

EXPORT int pthread_mutex_unlock(pthread_mutex_t *mutex) {
    return announce_unlock(mutex, REAL(pthread_mutex_unlock)(mutex));
}

static int take_rwlock(pthread_rwlock_t *lock, int (*try_lock)(pthread_rwlock_t *)) {
    int error;
    while ((error = try_lock(lock)) == EBUSY)
        await_unlock(lock);
    return error;
}

EXPORT int pthread_rwlock_rdlock(pthread_rwlock_t *lock) {
    return is_simulated() ? take_rwlock(lock, pthread_rwlock_tryrdlock)
                          : REAL(pthread_rwlock_rdlock)(lock);
}

EXPORT int pthread_rwlock_wrlock(pthread_rwlock_t *lock) {
    return is_simulated() ? take_rwlock(lock, pthread_rwlock_trywrlock)
                          : REAL(pthread_rwlock_wrlock)(lock);
}

EXPORT int pthread_rwlock_unlock(pthread_rwlock_t *lock) {
    return announce_unlock(lock, REAL(pthread_rwlock_unlock)(lock));
}

/* -- condition variables -- */

static int await_condition(pthread_cond_t *condition, pthread_mutex_t *mutex,
                           uint64_t deadline_ns) {
    scheduler_pin();
    lock_point();
    scheduler_unpin();
    pthread_mutex_unlock(mutex);
    enum wakeup wakeup = scheduler_wait(condition, deadline_ns);
    take_mutex(mutex);
    return wakeup == WAKEUP_TIMED_OUT ? ETIMEDOUT : 0;
}

EXPORT int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex) {
    return is_simulated() ? await_condition(condition, mutex, NEVER)
                          : REAL(pthread_cond_wait)(condition, mutex);
}

EXPORT int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                                  const struct timespec *moment) {
    return is_simulated() ? await_condition(condition, mutex, clock_deadline_at(moment))
                          : REAL(pthread_cond_timedwait)(condition, mutex, moment);
}

EXPORT int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                                  clockid_t clock, const struct timespec *moment) {
    return is_simulated() ? await_condition(condition, mutex, clock_deadline_at(moment))
                          : REAL(pthread_cond_clockwait)(condition, mutex, clock, moment);
}

EXPORT int pthread_cond_signal(pthread_cond_t *condition) {
    if (!is_simulated()) return REAL(pthread_cond_signal)(condition);
    scheduler_wake(current_task->process, condition, 1);
    return 0;
}

EXPORT int pthread_cond_broadcast(pthread_cond_t *condition) {
    if (!is_simulated()) return REAL(pthread_cond_broadcast)(condition);
    scheduler_wake(current_task->process, condition, INT_MAX);
    return 0;
}

/* -- semaphores, which forked processes can share -- */

static int await_semaphore(sem_t *semaphore, uint64_t deadline_ns) {
    while (sem_trywait(semaphore) != 0) {
        enum wakeup wakeup = scheduler_wait(semaphore, deadline_ns);
        if (wakeup == WAKEUP_TIMED_OUT) return fail_with(ETIMEDOUT);
        if (wakeup == WAKEUP_INTERRUPTED) return fail_with(EINTR);
    }
    return 0;
}

EXPORT int sem_wait(sem_t *semaphore) {
    return is_simulated() ? await_semaphore(semaphore, NEVER) : REAL(sem_wait)(semaphore);
}

EXPORT int sem_timedwait(sem_t *semaphore, const struct timespec *moment) {
    return is_simulated() ? await_semaphore(semaphore, clock_deadline_at(moment))
                          : REAL(sem_timedwait)(semaphore, moment);
}

EXPORT int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *moment) {
    return is_simulated() ? await_semaphore(semaphore, clock_deadline_at(moment))
                          : REAL(sem_clockwait)(semaphore, clock, moment);
}

EXPORT int sem_post(sem_t *semaphore) {
    if (is_simulated()) scheduler_wake(NULL, semaphore, INT_MAX);
    return REAL(sem_post)(semaphore);
}

/* -- system calls that programs make by number -- */

static long futex(const int *address, int operation, int value, const struct timespec *time) {
    int command = operation & FUTEX_CMD_MASK;
    if (command == FUTEX_WAKE || command == FUTEX_WAKE_BITSET)
        return scheduler_wake(current_task->process, address, value);
    REQUIRE(command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET,
            "a program uses a futex operation that is not simulated");
    lock_point();
    if (*address != value) return fail_with(EAGAIN);
    bool is_absolute = command == FUTEX_WAIT_BITSET && time != NULL;
    enum wakeup wakeup =
        scheduler_wait(address, is_absolute ? clock_deadline_at(time) : clock_deadline_after(time));
    return wakeup == WAKEUP_WOKEN ? 0 : fail_with(wakeup == WAKEUP_TIMED_OUT ? ETIMEDOUT : EINTR);
}

// NOLINTBEGIN(performance-no-int-to-ptr)
EXPORT __attribute__((no_sanitize_address)) long syscall(long number, ...) {
    va_list list;
    va_start(list, number);
    long words[6];
    for (size_t i = 0; i < COUNT_OF(words); i++)
        words[i] = va_arg(list, long);
    va_end(list);
    switch (is_simulated() ? number : -1) {
    case SYS_futex:
        return futex((int *)words[0], (int)words[1], (int)words[2], (struct timespec *)words[3]);
    case SYS_clock_gettime:
        return clock_gettime((clockid_t)words[0], (struct timespec *)words[1]);
    case SYS_getrandom:
        return getrandom((void *)words[0], (size_t)words[1], 0);
    case SYS_close_range:
        return close_range((unsigned)words[0], (unsigned)words[1], (int)words[2]);
    case SYS_io_uring_setup:
        return fail_with(ENOSYS);
    default:
        return REAL(syscall)(number, words[0], words[1], words[2], words[3], words[4], words[5]);
    }
}
// NOLINTEND(performance-no-int-to-ptr)
