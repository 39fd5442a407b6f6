/* What a worker does when a long command has the locks that it needs (adr/0098, adr/0246).
 *
 * A *long command* is an offloaded request, or a script that has run on a worker for a millisecond.
 * Waiting for it would hold up all clients of the worker. So the request is *suspended*: it is deferred,
 * and tried again after a *wake-up*, which follows the end of each long command that somebody has met. If
 * that is a script over its time, the request gets BUSY instead.
 *
 * Three rules keep a stream of long commands from starving a suspended request:
 *
 * 1. After a wake-up, no offloaded request begins until the workers have retried their clients and their
 *    control jobs.
 * 2. A request that two long commands have suspended is *urgent*. No offloaded request begins until the
 *    next wake-up.
 * 3. Nothing holds back scripts on workers. So a request that four of them have suspended waits in the lock's
 *    queue. If it is an offloaded one, rule 2 no longer delays it.
 */
#pragma once

#include "server/dispatch/execution/suspension.h"
#include "server/dispatch/worker_internal.h"

/* How an attempt to take locks ended. Nothing is held, except after LOCKS_TAKEN. */
enum lock_result {
    LOCKS_TAKEN,
    LOCKS_AGAIN,    /* Another thread may have stopped the world meanwhile. */
    LOCKS_DEFERRED, /* The session is woken when the long command ends. */
    LOCKS_BUSY,
};

/* Looks for a long command that holds `lock`; with NULL, for any. Returns LOCKS_DEFERRED or
 * LOCKS_BUSY, or LOCKS_AGAIN if the worker has to go on waiting. `session` may be NULL. */
enum lock_result suspension_check(struct dispatch_worker *worker, struct session *session,
                                  const struct slot_lock *lock);

/* The same for a caller that does not wait now. True: it should try again after the next wake-up.
 * SLOT_COUNT stands for all slots. */
bool suspension_delays(struct dispatch_worker *worker, struct session *session, uint32_t slot);

/* The same for a handler that has had no effect. True: it must return, and guard.retry says what follows. */
bool suspension_interrupts(struct dispatch_worker *worker, struct session *session,
                           const struct slot_lock *lock);

/* When the long command began that holds `lock`, or any with NULL; its end will cause a wake-up. 0: there
 * is none. The command of `own` does not count. */
static inline uint64_t suspension_await_other(struct dispatcher *dispatcher, const struct turn *own,
                                              const struct slot_lock *lock) {
    for (;;) {
        uint64_t began_us = exclusive_long_command(dispatcher->exclusive, own, lock);
        if (began_us == 0) return 0;
        // The command looks at this flag after it has ended, so check again that it still runs.
        atomic_store(&dispatcher->scripts.has_waiters, true);
        if (exclusive_long_command(dispatcher->exclusive, own, lock) == began_us) return began_us;
    }
}

static inline uint64_t suspension_await(struct dispatcher *dispatcher,
                                        const struct slot_lock *lock) {
    return suspension_await_other(dispatcher, NULL, lock);
}

static inline bool suspension_awaits_slot(struct dispatcher *dispatcher, uint16_t slot) {
    return suspension_await(dispatcher, &databases_slot(dispatcher->databases, slot)->lock) != 0;
}

/* Whether suspension_check is worth a call before any wait. `has_waiters` alone does not tell: if a
 * request sets it just as a script ends, it stays set until the end of the next long command. */
static inline bool suspension_is_likely(const struct dispatcher *dispatcher) {
    return (atomic_load_explicit(&dispatcher->scripts.has_waiters, memory_order_relaxed) ||
            atomic_load_explicit(&dispatcher->offloading.running_count, memory_order_relaxed) >
                0) &&
           suspension_has_long_command(dispatcher);
}

/* The worker's wait is over. */
static inline void suspension_end_wait(struct dispatch_worker *worker) {
    if (UNLIKELY(atomic_load_explicit(&worker->turn->is_stalled, memory_order_relaxed)))
        atomic_store(&worker->turn->is_stalled, false);
}

/* The worker's script or offloaded request has released its locks: lets other threads stop the world,
 * and wakes the suspended requests. */
void suspension_end_command(struct dispatch_worker *worker);

void suspension_wake_all(struct dispatcher *dispatcher);

/* -- a serial script on a worker --
 *
 * It locks slots as it goes, so it may meet a long command after it has written. If long commands run at its
 * start, it therefore keeps the old values for an undo, or goes to the pool. Otherwise it is *exposed*, and
 * no offloaded request takes its locks before the script has ended. */

/* The worker holds the serial lock. False: long commands may run beside the script. */
bool suspension_try_expose_script(struct dispatch_worker *worker);

/* On the pool, with nothing locked. Waits for at most LONG_COMMAND_US. */
void suspension_await_exposed_script(struct dispatch_worker *worker);

/* -- before an offloaded request takes its locks -- */

/* Rule 1. The caller holds no turn. Returns the number of wake-ups so far. */
uint64_t suspension_await_retries(struct dispatcher *dispatcher);

/* Rules 2 and 3. True: the offloaded request must be suspended. */
bool suspension_yields_to_urgent(struct dispatcher *dispatcher, struct session *proxy);
