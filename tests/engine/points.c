/* The functions through which threads meet. The linker replaces x by __wrap_x, and __real_x is x
 * (meson.build lists them). Outside a schedule they only call x.
 */
#include <errno.h>
#include <linux/futex.h>
#include <lua.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

#include "server/base/cgroup.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "tests/engine/schedule.h"

/* Declares both x's replacement and the real x. */
#define WRAP(result, name, ...)                                                                    \
    result __real_##name(__VA_ARGS__);                                                             \
    result __wrap_##name(__VA_ARGS__);                                                             \
    result __wrap_##name(__VA_ARGS__)

/* -- locks: the real ones are taken, but only when they are free -- */

/* From a mutex's lock to the thread's next unlock, a reading of a clock is no point. Slot locks share
 * mutexes by their addresses, so contention for one of those would differ between two runs of a seed. */
static _Thread_local bool is_in_critical_section;

static void wait_for_lock(int (*try)(void *lock), void *lock) {
    schedule_point();
    while (try(lock) != 0)
        schedule_wait(lock, UINT64_MAX);
}

static int try_mutex(void *lock) {
    return pthread_mutex_trylock(lock);
}

static int try_reading(void *lock) {
    return pthread_rwlock_tryrdlock(lock);
}

static int try_writing(void *lock) {
    return pthread_rwlock_trywrlock(lock);
}

WRAP(int, pthread_mutex_lock, pthread_mutex_t *lock) {
    if (!schedule_is_on()) return __real_pthread_mutex_lock(lock);
    wait_for_lock(try_mutex, lock);
    is_in_critical_section = true;
    return 0;
}

WRAP(int, pthread_mutex_unlock, pthread_mutex_t *lock) {
    int result = __real_pthread_mutex_unlock(lock);
    is_in_critical_section = false;
    if (!schedule_is_on()) return result;
    schedule_wake(lock, true);
    schedule_point();
    return result;
}

WRAP(int, pthread_rwlock_rdlock, pthread_rwlock_t *lock) {
    if (!schedule_is_on()) return __real_pthread_rwlock_rdlock(lock);
    wait_for_lock(try_reading, lock);
    return 0;
}

WRAP(int, pthread_rwlock_wrlock, pthread_rwlock_t *lock) {
    if (!schedule_is_on()) return __real_pthread_rwlock_wrlock(lock);
    wait_for_lock(try_writing, lock);
    return 0;
}

WRAP(int, pthread_rwlock_unlock, pthread_rwlock_t *lock) {
    int result = __real_pthread_rwlock_unlock(lock);
    if (!schedule_is_on()) return result;
    schedule_wake(lock, true);
    schedule_point();
    return result;
}

/* -- condition variables -- */

static bool wait_for_signal(pthread_cond_t *condition, pthread_mutex_t *lock,
                            uint64_t deadline_ns) {
    __real_pthread_mutex_unlock(lock);
    schedule_wake(lock, true);
    bool is_woken = schedule_wait(condition, deadline_ns);
    wait_for_lock(try_mutex, lock);
    return is_woken;
}

WRAP(int, pthread_cond_wait, pthread_cond_t *condition, pthread_mutex_t *lock) {
    if (!schedule_is_on()) return __real_pthread_cond_wait(condition, lock);
    wait_for_signal(condition, lock, UINT64_MAX);
    return 0;
}

WRAP(int, pthread_cond_timedwait, pthread_cond_t *condition, pthread_mutex_t *lock,
     const struct timespec *moment) {
    if (!schedule_is_on()) return __real_pthread_cond_timedwait(condition, lock, moment);
    uint64_t deadline_ns = schedule_deadline_ns(CLOCK_REALTIME, moment);
    return wait_for_signal(condition, lock, deadline_ns) ? 0 : ETIMEDOUT;
}

WRAP(int, pthread_cond_clockwait, pthread_cond_t *condition, pthread_mutex_t *lock, clockid_t clock,
     const struct timespec *moment) {
    if (!schedule_is_on()) return __real_pthread_cond_clockwait(condition, lock, clock, moment);
    return wait_for_signal(condition, lock, schedule_deadline_ns(clock, moment)) ? 0 : ETIMEDOUT;
}

WRAP(int, pthread_cond_signal, pthread_cond_t *condition) {
    if (!schedule_is_on()) return __real_pthread_cond_signal(condition);
    schedule_wake(condition, false);
    return 0;
}

WRAP(int, pthread_cond_broadcast, pthread_cond_t *condition) {
    if (!schedule_is_on()) return __real_pthread_cond_broadcast(condition);
    schedule_wake(condition, true);
    return 0;
}

/* -- the slots' locks: they use futexes -- */

static long wait_for_word(const uint32_t *word, uint32_t value, const struct timespec *limit) {
    if (__atomic_load_n(word, __ATOMIC_RELAXED) != value) return -1;
    uint64_t deadline_ns = UINT64_MAX;
    if (limit != NULL)
        deadline_ns = schedule_now_ns() + schedule_deadline_ns(CLOCK_MONOTONIC, limit);
    return schedule_wait(word, deadline_ns) ? 0 : -1;
}

long __real_syscall(long number, ...);
long __wrap_syscall(long number, ...);

long __wrap_syscall(long number, ...) {
    va_list rest;
    va_start(rest, number);
    long arguments[6];
    for (int i = 0; i < 6; i++)
        arguments[i] = va_arg(rest, long);
    va_end(rest);
    if (number != SYS_futex || !schedule_is_on())
        return __real_syscall(number, arguments[0], arguments[1], arguments[2], arguments[3],
                              arguments[4], arguments[5]);
    // The upper half of a word that is passed as an int is undefined.
    const uint32_t *word = (const uint32_t *)arguments[0];
    if (((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT)
        return wait_for_word(word, (uint32_t)arguments[2], (const struct timespec *)arguments[3]);
    schedule_wake(word, false);
    schedule_point();
    return 1;
}

/* -- threads -- */

struct started {
    struct started *next;
    pthread_t thread;
    struct schedule_task *task;
    void *(*run)(void *arg);
    void *arg;
    bool has_ended;
    bool is_detached;
};

/* Threads that have not ended, or may still be joined. */
static struct started *all_started;

static void forget(struct started *started) {
    struct started **link = &all_started;
    while (*link != started)
        link = &(*link)->next;
    *link = started->next;
    free(started);
}

static struct started *find(pthread_t thread) {
    struct started *started = all_started;
    while (started->is_detached || !pthread_equal(started->thread, thread))
        started = started->next;
    return started;
}

/* What a module does at the end of a thread (a destructor of thread-specific data) belongs to the
 * schedule. Such destructors run in rounds: the ledger uses the second, sanitizers the fourth. */
enum { LEAVING_ROUND = 3 };
static pthread_key_t ending;
static pthread_once_t has_ending = PTHREAD_ONCE_INIT;
static _Thread_local int destructor_round;

static void end_thread(void *arg) {
    struct started *started = arg;
    if (++destructor_round < LEAVING_ROUND) {
        pthread_setspecific(ending, started);
        return;
    }
    started->has_ended = true;
    schedule_wake(started, true);
    if (started->is_detached) forget(started);
    schedule_leave();
}

static void create_ending(void) {
    if (pthread_key_create(&ending, end_thread) != 0) abort();
}

static void *run_thread(void *arg) {
    struct started *started = arg;
    schedule_enter(started->task);
    pthread_setspecific(ending, started);
    return started->run(started->arg);
}

WRAP(int, pthread_create, pthread_t *thread, const pthread_attr_t *attributes,
     void *(*run)(void *arg), void *arg) {
    if (!schedule_is_on()) return __real_pthread_create(thread, attributes, run, arg);
    pthread_once(&has_ending, create_ending);
    struct started *started = malloc(sizeof(*started));
    if (started == NULL) abort();
    *started =
        (struct started){.next = all_started, .task = schedule_add(), .run = run, .arg = arg};
    all_started = started;
    if (__real_pthread_create(&started->thread, attributes, run_thread, started) != 0) abort();
    *thread = started->thread;
    schedule_point();
    return 0;
}

WRAP(int, pthread_join, pthread_t thread, void **result) {
    if (!schedule_is_on()) return __real_pthread_join(thread, result);
    struct started *started = find(thread);
    while (!started->has_ended)
        schedule_wait(started, UINT64_MAX);
    forget(started);
    return __real_pthread_join(thread, result);
}

WRAP(int, pthread_detach, pthread_t thread) {
    if (!schedule_is_on()) return __real_pthread_detach(thread);
    struct started *started = find(thread);
    started->is_detached = true;
    if (started->has_ended) forget(started);
    return __real_pthread_detach(thread);
}

/* Only one thread runs at a time, so no thread has to yield. */
WRAP(int, setpriority, __priority_which_t which, id_t who, int priority) {
    return schedule_is_on() ? 0 : __real_setpriority(which, who, priority);
}

/* -- time and randomness -- */

WRAP(int, clock_gettime, clockid_t clock, struct timespec *out) {
    if (!schedule_is_there()) return __real_clock_gettime(clock, out);
    schedule_read_clock(clock, out);
    if (!is_in_critical_section) schedule_clock_point();
    return 0;
}

/* Ticks of the processor's counter are real, but count as long, so that clocks are read again after
 * each call, independently of real time. */
WRAP(double, clock_ticks_per_us, void) {
    return schedule_is_there() ? 1e-6 : __real_clock_ticks_per_us();
}

/* Under a CPU quota, the thread pool would be throttled by timers that run in real time. */
WRAP(uint32_t, cpu_quota_read_exact, const char *root, struct cgroup_failure *out_failure) {
    if (!schedule_is_there()) return __real_cpu_quota_read_exact(root, out_failure);
    out_failure->error = 0;
    return 0;
}

WRAP(int, nanosleep, const struct timespec *length, struct timespec *rest) {
    if (!schedule_is_on()) return __real_nanosleep(length, rest);
    schedule_sleep_ns(schedule_deadline_ns(CLOCK_MONOTONIC, length));
    return 0;
}

WRAP(ssize_t, getrandom, void *out, size_t len, unsigned flags) {
    if (!schedule_is_there()) return __real_getrandom(out, len, flags);
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)out)[i] = (uint8_t)schedule_random(256);
    return (ssize_t)len;
}

/* Lua's collector visits some tables in the order of their addresses, so its steps would end at other
 * places in each run. With a multiplier of 0 each step is a whole cycle. */
WRAP(lua_State *, lua_newstate, lua_Alloc allocate, void *state) {
    lua_State *lua = __real_lua_newstate(allocate, state);
    if (lua != NULL) lua_gc(lua, LUA_GCSETSTEPMUL, 0);
    return lua;
}

/* -- allocations: they occur everywhere between the other points -- */

WRAP(void *, mem_alloc, size_t size) {
    schedule_point();
    return __real_mem_alloc(size);
}

WRAP(void *, mem_alloc_zero, size_t size) {
    schedule_point();
    return __real_mem_alloc_zero(size);
}

WRAP(void *, mem_realloc, void *block, size_t size) {
    schedule_point();
    return __real_mem_realloc(block, size);
}

/* A snapshot indexes leaves by their address, so how many buckets it frees differs between runs. */
WRAP(void, mem_free, void *block) {
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    ledger_leave(account);
    if (account != LEDGER_SNAPSHOT) schedule_point();
    __real_mem_free(block);
}
