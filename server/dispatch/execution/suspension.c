#include "server/dispatch/execution/suspension.h"

#include <time.h>

#include "server/base/clock.h"
#include "server/dispatch/control/queue_internal.h"
#include "server/dispatch/execution/offload_internal.h"
#include "server/dispatch/execution/suspension_internal.h"
#include "server/waiting/session_host.h"

enum {
    URGENT_COUNT = 2,
    /* Nothing keeps new scripts on workers from overtaking a request. So after so many different long
     * commands it keeps its place in the lock's queue, and its thread waits with it. */
    SUSPENSIONS_MAX = 4,
    RETRIES_WAIT_MAX_US = 100000,
    RETRIES_POLL_NS = 20000,
    JOBS_WAIT_MAX_US = 20000,   /* How long the pool waits for control jobs after a wake-up. */
    SCRIPT_WAIT_MAX_US = 20000, /* See suspension_delays_loop. */
};

/* -- meeting a long command -- */

bool suspension_has_long_command(const struct dispatcher *dispatcher) {
    return exclusive_long_command(dispatcher->exclusive, NULL, NULL) != 0;
}

/* NULL for SLOT_COUNT. */
static const struct slot_lock *lock_or_world(const struct dispatcher *dispatcher, uint32_t slot) {
    return slot == SLOT_COUNT ? NULL : &databases_slot(dispatcher->databases, (uint16_t)slot)->lock;
}

bool suspension_delays_world(struct dispatcher *dispatcher) {
    if (suspension_await(dispatcher, NULL) == 0) return false;
    atomic_store(&dispatcher->scripts.has_urgent_waiter, true);
    return true;
}

bool suspension_delays_loop(struct dispatcher *dispatcher, uint32_t slot) {
    // Nothing holds back scripts on workers, so work that always avoided those could starve.
    uint64_t began_us = suspension_await(dispatcher, lock_or_world(dispatcher, slot));
    bool is_delayed = began_us != 0 && (dispatcher->offloading.running_count > 0 ||
                                        clock_monotonic_us() > began_us + SCRIPT_WAIT_MAX_US);
    if (is_delayed && slot == SLOT_COUNT)
        atomic_store(&dispatcher->scripts.has_urgent_waiter, true);
    return is_delayed;
}

bool suspension_script_uses_any_slot(const struct dispatcher *dispatcher) {
    return atomic_load(&dispatcher->scripts.uses_any_slot);
}

static bool can_be_deferred(const struct dispatcher *dispatcher, const struct session *session) {
    if (session == NULL || session->id == 0 || dispatcher->modules->host == NULL) return false;
    return session->kind == SESSION_NORMAL || session->kind == SESSION_IMPORTER ||
           session->can_wait;
}

static void state_reason(const struct dispatcher *dispatcher, struct session *session,
                         const struct slot_lock *lock) {
    if (lock == NULL || lock == &dispatcher->scripts.serial_lock)
        return session_defer(session, lock == NULL ? WAIT_WORLD : WAIT_SERIAL);
    const struct slot *slot =
        (const struct slot *)((const char *)lock - offsetof(struct slot, lock));
    session_defer(session, WAIT_SLOT);
    session->deferral.slot = (uint16_t)(slot - databases_slot(dispatcher->databases, 0));
}

static void insist_if_urgent(struct dispatcher *dispatcher, const struct deferral *deferral) {
    if (deferral->count >= URGENT_COUNT) atomic_store(&dispatcher->scripts.has_urgent_waiter, true);
}

/* False: the request has been suspended often enough, and only scripts on workers are in its way.
 * `own_count` is 1 if the request itself counts as a running offloaded one. */
static bool count_suspension(const struct dispatcher *dispatcher, struct deferral *own,
                             uint64_t began_us, uint32_t own_count) {
    if (own->blocker == (uint32_t)began_us) return true;
    if (own->count == SUSPENSIONS_MAX && dispatcher->offloading.running_count <= own_count)
        return false;
    own->blocker = (uint32_t)began_us;
    if (own->count < SUSPENSIONS_MAX) own->count++;
    return true;
}

/* False: the request must wait in place. */
static bool suspend(struct dispatch_worker *worker, struct session *session, uint64_t began_us) {
    struct dispatcher *dispatcher = worker->dispatcher;
    struct deferral *own = session_deferral(session);
    bool is_starting = worker->offload != NULL && worker->offload->began_us == 0;
    if (!count_suspension(dispatcher, own, began_us, is_starting)) return false;
    if (worker->offload != NULL) {
        worker->offload->result = OFFLOAD_SUSPENDED;
    } else {
        insist_if_urgent(dispatcher, own);
    }
    return true;
}

static bool is_over_its_time(const struct dispatcher *dispatcher, uint64_t began_us) {
    return began_us <= atomic_load(&dispatcher->scripts.busy_began_us);
}

enum lock_result suspension_check(struct dispatch_worker *worker, struct session *session,
                                  const struct slot_lock *lock) {
    struct dispatcher *dispatcher = worker->dispatcher;
    uint64_t began_us = suspension_await_other(dispatcher, worker->turn, lock);
    if (began_us == 0) return LOCKS_AGAIN;
    if (is_over_its_time(dispatcher, began_us) && session != NULL &&
        session->kind == SESSION_NORMAL)
        return LOCKS_BUSY;
    if (can_be_deferred(dispatcher, session) && suspend(worker, session, began_us)) {
        state_reason(dispatcher, session, lock);
        return LOCKS_DEFERRED;
    }
    atomic_store(&worker->turn->is_stalled, true);
    return LOCKS_AGAIN;
}

bool suspension_delays(struct dispatch_worker *worker, struct session *session, uint32_t slot) {
    const struct slot_lock *lock = lock_or_world(worker->dispatcher, slot);
    enum lock_result result = suspension_check(worker, session, lock);
    suspension_end_wait(worker);
    if (result == LOCKS_BUSY) state_reason(worker->dispatcher, session, lock);
    return result != LOCKS_AGAIN;
}

bool suspension_interrupts(struct dispatch_worker *worker, struct session *session,
                           const struct slot_lock *lock) {
    enum lock_result result = suspension_check(worker, session, lock);
    suspension_end_wait(worker);
    if (result == LOCKS_AGAIN) return false;
    worker->guard.retry = result == LOCKS_BUSY ? RETRY_BUSY : RETRY_DEFERRED;
    return true;
}

bool suspension_continues(struct dispatcher *dispatcher, struct session *session,
                          enum wait_reason reason) {
    const struct deferral *own = session_deferral(session);
    const struct slot_lock *lock =
        reason == WAIT_SERIAL
            ? &dispatcher->scripts.serial_lock
            : lock_or_world(dispatcher, reason == WAIT_SLOT ? own->slot : SLOT_COUNT);
    uint64_t began_us = suspension_await(dispatcher, lock);
    if (began_us == 0 || own->blocker != (uint32_t)began_us ||
        is_over_its_time(dispatcher, began_us))
        return false;
    insist_if_urgent(dispatcher, own);
    return true;
}

/* -- a serial script on a worker -- */

bool suspension_try_expose_script(struct dispatch_worker *worker) {
    struct dispatcher *dispatcher = worker->dispatcher;
    // An offloaded request counts itself and then reads this flag, so one of the two sees the other.
    atomic_store(&dispatcher->scripts.is_serial_exposed, true);
    if (LIKELY(dispatcher->offloading.running_count == 0 && !suspension_is_likely(dispatcher)))
        return true;
    atomic_store(&dispatcher->scripts.is_serial_exposed, false);
    return false;
}

void suspension_await_exposed_script(struct dispatch_worker *worker) {
    const struct script_state *scripts = &worker->dispatcher->scripts;
    // A script that has become long keeps its worker from other clients in any case.
    while (UNLIKELY(scripts->is_serial_exposed) &&
           exclusive_long_command(worker->dispatcher->exclusive, NULL, &scripts->serial_lock) == 0)
        turn_nap(worker->turn);
}

/* -- waking up -- */

void suspension_wake_all(struct dispatcher *dispatcher) {
    struct script_state *scripts = &dispatcher->scripts;
    if (dispatcher->modules->host == NULL) return;
    atomic_store(&scripts->woken_us, clock_monotonic_us());
    atomic_store(&scripts->has_waiters, false);
    atomic_store(&scripts->has_urgent_waiter, false);
    atomic_fetch_add(&scripts->wake_count, 1);
    session_host_wake(dispatcher->modules->host, WAKE_AFTER_LONG_COMMAND);
    control_wake_all(dispatcher);
    offload_queue_wake(dispatcher);
}

void suspension_end_command(struct dispatch_worker *worker) {
    struct dispatcher *dispatcher = worker->dispatcher;
    uint64_t began_us = atomic_load_explicit(&worker->turn->heavy_began_us, memory_order_relaxed);
    turn_end_heavy(worker->turn);
    if (LIKELY(!atomic_load(&dispatcher->scripts.has_waiters))) return;
    // Nobody has been suspended for a short script.
    if (clock_monotonic_us() > began_us + LONG_COMMAND_US) suspension_wake_all(dispatcher);
}

void suspension_begin_retries(struct dispatch_worker *worker) {
    worker->retrying_wake_count = atomic_load(&worker->dispatcher->scripts.wake_count);
}

void suspension_end_retries(struct dispatch_worker *worker) {
    atomic_store(&worker->retried_wake_count, worker->retrying_wake_count);
}

/* A worker that runs a long script, or waits for one, retries nobody. */
static bool have_workers_retried(struct dispatcher *dispatcher, uint64_t wake_count,
                                 bool counts_jobs) {
    bool have_retried = true;
    pthread_mutex_lock(&dispatcher->workers_lock);
    for (const struct dispatch_worker *worker = dispatcher->workers; worker != NULL;
         worker = worker->next) {
        have_retried &= !worker->serves_clients || worker->retried_wake_count >= wake_count ||
                        turn_is_stalled(worker->turn);
        have_retried &= !counts_jobs || worker->control.served_count == worker->control.wake_count;
    }
    pthread_mutex_unlock(&dispatcher->workers_lock);
    return have_retried;
}

uint64_t suspension_await_retries(struct dispatcher *dispatcher) {
    uint64_t wake_count = atomic_load(&dispatcher->scripts.wake_count);
    uint64_t woken_us = atomic_load(&dispatcher->scripts.woken_us);
    for (uint64_t now_us; (now_us = clock_monotonic_us()) < woken_us + RETRIES_WAIT_MAX_US;) {
        if (have_workers_retried(dispatcher, wake_count, now_us < woken_us + JOBS_WAIT_MAX_US))
            break;
        nanosleep(&(struct timespec){.tv_nsec = RETRIES_POLL_NS}, NULL);
    }
    return wake_count;
}

/* The flag may be left over from a request that was woken while it set the flag. */
bool suspension_yields_to_urgent(struct dispatcher *dispatcher, struct session *proxy) {
    if (!atomic_load(&dispatcher->scripts.has_urgent_waiter)) return false;
    uint64_t began_us = suspension_await(dispatcher, NULL);
    return began_us != 0 && count_suspension(dispatcher, session_deferral(proxy), began_us, 0);
}
