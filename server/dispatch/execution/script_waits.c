#include "server/base/clock.h"
#include "server/dispatch/execution/script_waits_internal.h"
#include "server/waiting/session_host.h"

/* A command steps aside for so many different scripts. Then it keeps its place in the lock's queue,
 * since new scripts could overtake it for ever. */
enum { STEPS_ASIDE_MAX = 4 };

static bool can_be_put_aside(const struct dispatcher *dispatcher, const struct session *session) {
    if (session == NULL || session->id == 0 || dispatcher->modules->host == NULL) return false;
    return session->kind == SESSION_NORMAL || session->can_wait;
}

static bool steps_aside(struct session *session, uint64_t script_began_us) {
    struct stepping_aside *steps = &session->stepping_aside;
    if (steps->command != (uint32_t)session->commands_run)
        *steps = (struct stepping_aside){.command = (uint32_t)session->commands_run};
    if (steps->script == (uint32_t)script_began_us) return true;
    if (steps->count == STEPS_ASIDE_MAX) return false;
    steps->script = (uint32_t)script_began_us;
    steps->count++;
    return true;
}

enum lock_result script_waits_check(struct dispatch_worker *worker, struct session *session,
                                    const struct slot_lock *lock) {
    struct dispatcher *dispatcher = worker->dispatcher;
    uint64_t began_us = exclusive_long_script(dispatcher->exclusive, lock);
    if (began_us == 0) return LOCKS_AGAIN;
    // The script looks at this flag after it has ended, so check again that it still runs.
    atomic_store(&dispatcher->scripts.has_waiters, true);
    if (exclusive_long_script(dispatcher->exclusive, lock) != began_us) return LOCKS_AGAIN;
    bool is_busy = began_us <= atomic_load(&dispatcher->scripts.busy_began_us);
    if (is_busy && session != NULL && session->kind == SESSION_NORMAL) return LOCKS_BUSY;
    if (can_be_put_aside(dispatcher, session) && steps_aside(session, began_us))
        return LOCKS_PUT_ASIDE;
    atomic_store(&worker->turn->is_stalled, true);
    return LOCKS_AGAIN;
}

void script_waits_end_script(struct dispatch_worker *worker) {
    struct dispatcher *dispatcher = worker->dispatcher;
    uint64_t began_us = atomic_load_explicit(&worker->turn->script_began_us, memory_order_relaxed);
    turn_end_script(worker->turn);
    if (LIKELY(!atomic_load(&dispatcher->scripts.has_waiters))) return;
    // Nobody has stepped aside for a short script.
    if (clock_monotonic_us() <= began_us + SCRIPT_LONG_US) return;
    atomic_store(&dispatcher->scripts.has_waiters, false);
    if (dispatcher->modules->host != NULL) session_host_retry_paused(dispatcher->modules->host);
}
