/* What a worker does when a long script has what it needs (adr/0098).
 *
 * Waiting would hold up all clients of the worker. So the command is put aside until the script ends,
 * or gets BUSY once the script is over its time.
 */
#pragma once

#include "server/dispatch/worker_internal.h"

/* How an attempt to take locks ended. Nothing is held, except after LOCKS_TAKEN. */
enum lock_result {
    LOCKS_TAKEN,
    LOCKS_AGAIN,     /* Another thread may have stopped the world meanwhile. */
    LOCKS_PUT_ASIDE, /* The session is woken when the script ends. */
    LOCKS_BUSY,
};

/* Looks for a long script that holds `lock`; with NULL, for any. Returns LOCKS_PUT_ASIDE or
 * LOCKS_BUSY, or LOCKS_AGAIN if the worker has to go on waiting. `session` may be NULL. */
enum lock_result script_waits_check(struct dispatch_worker *worker, struct session *session,
                                    const struct slot_lock *lock);

/* Whether a long script is known to be in somebody's way. The flag alone does not tell: if a
 * command sets it just as the script ends, it stays set until the end of the next long script. */
static inline bool script_waits_exist(const struct dispatcher *dispatcher) {
    return atomic_load_explicit(&dispatcher->scripts.has_waiters, memory_order_relaxed) &&
           exclusive_long_script(dispatcher->exclusive, NULL) != 0;
}

/* The worker's wait is over. */
static inline void script_waits_leave(struct dispatch_worker *worker) {
    if (UNLIKELY(atomic_load_explicit(&worker->turn->is_stalled, memory_order_relaxed)))
        atomic_store(&worker->turn->is_stalled, false);
}

/* The worker's script has released its locks: lets sections begin, and wakes the sessions. */
void script_waits_end_script(struct dispatch_worker *worker);
