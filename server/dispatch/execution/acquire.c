#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/acquire_internal.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/dispatch/execution/budget_check.h"
#include "server/dispatch/execution/fence_internal.h"
#include "server/dispatch/execution/guard_internal.h"
#include "server/dispatch/execution/invoke_internal.h"
#include "server/dispatch/execution/keys_internal.h"
#include "server/dispatch/execution/offload_internal.h"
#include "server/dispatch/execution/resolve_internal.h"
#include "server/dispatch/session/delays_internal.h"
#include "server/dispatch/session/queue_internal.h"
#include "server/keyspace/memory_policy.h"
#include "server/keyspace/prefetch.h"
#include "server/waiting/session_host.h"

/* A command that its user may not run must neither evict keys nor stop the world. */
static bool will_be_denied(const struct dispatch_worker *worker, struct session *session,
                           const struct command_request *request) {
    return UNLIKELY(session->access == SESSION_ACCESS_LIMITED) &&
           access_check_request(worker->dispatcher, session, request, true) != ACCESS_GRANTED;
}

/* -- a script is over its time -- */

/* False, with nothing held: no script is over its time any more, or the session's watches can't be removed
 * in this freeze. */
static bool freeze_world(struct dispatch_worker *worker, const struct session *session) {
    if (!stop_try_partial(worker)) return false;
    worker_read_clock(worker);
    bool are_watches_in_use = suspension_uses_watches(worker->dispatcher, session);
    if (dispatcher_busy_text(worker->dispatcher) != NULL && !are_watches_in_use) return true;
    stop_end(worker);
    if (are_watches_in_use) turn_nap(worker->turn);
    return false;
}

/* False: no script is over its time any more. */
static COLD bool refuse_as_busy(struct dispatch_worker *worker, struct session *session,
                                const struct command *row) {
    const char *text = dispatcher_busy_text(worker->dispatcher);
    if (text == NULL) return false;
    if (command_is_exec(row) && session->watches != NULL && freeze_world(worker, session)) {
        transaction_unwatch(worker->dispatcher->databases, session, true);
        stop_end(worker);
    }
    reply_refusal(&session->reply, row, text);
    return true;
}

/* The few commands that are allowed meanwhile run in a freeze. Any other is refused.
 * False: try again. */
static COLD bool meet_busy(struct dispatch_worker *worker, struct session *session,
                           const struct command *row, enum outcome *out_outcome) {
    if ((row->flags & COMMAND_ALLOW_BUSY) != 0 && !command_is_exec(row))
        return freeze_world(worker, session);
    if (!refuse_as_busy(worker, session, row)) return false;
    *out_outcome = OUTCOME_REFUSED;
    return true;
}

/* -- memory -- */

/* The size of the arguments of a command that may add data; else 0. */
static inline uint64_t write_bytes_of(const struct command_request *request) {
    const uint32_t may_add = COMMAND_DENY_OOM | COMMAND_MAY_REPLICATE;
    uint64_t flags = request->entry->row->flags;
    if ((flags & may_add) == 0 || (flags & COMMAND_PUBSUB) != 0) return 0;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < request->argc; i++)
        bytes += request->argv[i].len;
    return bytes;
}

struct room_wait {
    struct session *session;
    enum lock_result result;
    bool may_brake;
};

bool dispatch_lock_slot_for_room(struct dispatch_worker *worker, uint16_t slot) {
    struct room_wait *wait = worker->room_wait;
    if (wait == NULL || wait->result != LOCKS_TAKEN) return false;
    wait->result = guard_lock_slots(worker, wait->session, &slot, 1);
    return wait->result == LOCKS_TAKEN;
}

bool dispatch_brake_command(struct dispatch_worker *worker) {
    struct room_wait *wait = worker->room_wait;
    if (wait == NULL || !wait->may_brake) return false;
    wait->result = LOCKS_DEFERRED;
    session_defer(wait->session, WAIT_BRAKE);
    return true;
}

/* Eviction locks slots of its own, so this comes before the command's locks. */
static NOINLINE enum outcome make_room(struct dispatch_worker *worker, struct session *session,
                                       const struct command_request *request, struct plan *plan) {
    const struct dispatch_hooks *hooks = &worker->dispatcher->hooks;
    worker->room.unasked_bytes = pressure_is_limited() ? pressure_share(SHARE_UNASKED) : 0;
    if (will_be_denied(worker, session, request)) return OUTCOME_RUN;
    // A plain read is never refused, and would only search for victims in vain.
    if (worker->has_found_no_room && (plan->flags & COMMAND_READONLY) != 0 &&
        plan->class == COMMAND_CLASS_KEYS && session->transaction == NULL)
        return OUTCOME_RUN;
    uint64_t write_bytes = write_bytes_of(request);
    if (UNLIKELY(worker->dispatcher->budget_precheck != NULL)) {
        enum budget_forecast forecast = budget_forecast(worker->dispatcher, session, request);
        if (forecast == BUDGET_WILL_REFUSE) return OUTCOME_RUN;
        // It is treated as a small write: keys are evicted for its data once that has been stored.
        if (forecast == BUDGET_MAY_REFUSE &&
            memory_policy_evicts(&worker->dispatcher->types->memory))
            write_bytes = min_u64(write_bytes, 1);
    }
    bool may_brake = request_may_be_braked(worker, session, request, plan);
    for (;;) {
        struct room_wait wait = {session, LOCKS_TAKEN, may_brake};
        worker->waiting_plan = plan;
        worker->room_wait = &wait;
        worker->is_out_of_memory = !hooks->make_room(hooks->make_room_state, worker, write_bytes);
        worker->has_found_no_room = worker->is_out_of_memory;
        worker->room_wait = NULL;
        worker->waiting_plan = NULL;
        if (UNLIKELY(wait.result == LOCKS_DEFERRED || plan->is_cancelled)) return OUTCOME_DEFERRED;
        if (LIKELY(wait.result == LOCKS_TAKEN)) return OUTCOME_RUN;
        if (refuse_as_busy(worker, session, request->entry->row)) return OUTCOME_REFUSED;
    }
}

NOINLINE enum outcome acquire_memory(struct dispatch_worker *worker, struct session *session,
                                     const struct command_request *request, struct plan *plan) {
    worker->is_out_of_memory = false;
    enum { FREED_MAX = 1 << 20 };
    worker->data_before_bytes = ledger_thread_bytes(LEDGER_DATA);
    size_t most = LIKELY(request->wire.len > 0) ? request->wire.len : write_bytes_of(request);
    int64_t bytes = worker->data_before_bytes + (int64_t)most;
    // What the worker has deleted is not its own to fill: others may do that, or a snapshot may keep it.
    if (UNLIKELY(bytes >= worker->room_until || bytes + FREED_MAX < worker->room_until)) {
        enum outcome outcome = make_room(worker, session, request, plan);
        if (UNLIKELY(outcome != OUTCOME_RUN)) return outcome;
        worker->data_before_bytes = ledger_thread_bytes(LEDGER_DATA);
    }
    acquire_begin_metering(worker);
#if defined(DUNLIN_DEBUG_ASSERTS) && defined(DUNLIN_JEMALLOC)
    if (worker->room.unasked_bytes > 0 && session->kind == SESSION_NORMAL &&
        (plan->flags & COMMAND_PROTECTED) == 0) {
        mem_watch_begin(worker->room.unasked_bytes);
        if (request->wire.len >= COMMAND_ROOM_LONG_BYTES || session->transaction != NULL)
            mem_watch_allow(ledger_own_reservation()); // Its client has asked for that.
    }
#endif
    return OUTCOME_RUN;
}

/* -- the slots of several keys -- */

/* As share_key does for one key: reads the clock, and checks that the read will change nothing. */
static bool may_read_shared(struct dispatch_worker *worker, uint32_t db, const struct plan *plan) {
    struct databases *databases = worker->dispatcher->databases;
    struct keyspace **keyspace = &worker->guard.shared_keyspace;
    bool has_deadlines = databases_prefetch_records(databases, db, plan->keys, plan->key_count);
    worker_read_clock(worker);
    (void)databases_find_shared(databases, db, plan->keys, keyspace);
    if (*keyspace == NULL) return false;
    for (uint32_t i = 0; has_deadlines && i < plan->key_count; i++) {
        const struct record *record =
            databases_find_shared(databases, db, &plan->keys[i], keyspace);
        if (record != NULL && may_have_expired(worker, record)) return false;
    }
    return !serial_order_is_in_doubt(worker);
}

/* For so few keys, sorting and prefetching cost more than they save. False: nothing is locked. */
static bool try_few_keys(struct dispatch_worker *worker, const struct plan *plan) {
    enum { KEYS_MAX = 3 };
    if (plan->lock_count > KEYS_MAX) return false;
    uint32_t i = 0;
    while (i < plan->lock_count && guard_try_slot(worker, plan->keys[i].slot))
        i++;
    if (i < plan->lock_count) guard_unlock_slots(worker, false);
    return i == plan->lock_count;
}

/* Cache misses that need no lock come first, so that other workers don't wait for them. */
static enum lock_result lock_keys(struct dispatch_worker *worker, struct session *session,
                                  const struct plan *plan) {
    struct databases *databases = worker->dispatcher->databases;
    bool shares = may_share(session, plan) && plan->key_count > 1;
    if (!shares && try_few_keys(worker, plan)) return LOCKS_TAKEN;
    databases_prefetch_buckets(databases, session->db, plan->keys, plan->lock_count, shares);
    if (shares) {
        enum lock_result result = guard_share_keys(worker, session, plan);
        if (worker->guard.kind == GUARD_SHARED) {
            if (may_read_shared(worker, session->db, plan)) return LOCKS_TAKEN;
            guard_unshare_slots(worker);
        } else if (result != LOCKS_AGAIN) {
            return result;
        }
        worker->guard.leaves_open = true;
    }
    enum lock_result result = guard_lock_keys(worker, session, plan->keys, plan->lock_count);
    if (result == LOCKS_TAKEN && !plan->is_cancelled)
        (void)databases_prefetch_records(databases, session->db, plan->keys, plan->lock_count);
    return result;
}

/* A command that is only queued locks its slots for the cluster's check of its keys. That check looks up
 * no key of a command with several slots, so one with many locks nothing. */
static NOINLINE enum lock_result lock_for_queueing(struct dispatch_worker *worker,
                                                   struct session *session,
                                                   const struct plan *plan) {
    enum { SLOTS_MAX = 64 };
    uint16_t slots[SLOT_COUNT];
    uint32_t count = slots_of_keys(plan->keys, plan->lock_count, slots);
    return count <= SLOTS_MAX ? guard_lock_slots(worker, session, slots, count) : LOCKS_TAKEN;
}

/* -- slots, or the world -- */

static enum lock_result lock_span(struct dispatch_worker *worker, struct session *session,
                                  struct slot_span span) {
    uint16_t slots[SLOT_SPAN_MAX];
    uint32_t count = 0;
    for (uint32_t slot = span.first; slot < span.end; slot++)
        slots[count++] = (uint16_t)slot;
    return guard_lock_slots(worker, session, slots, count);
}

/* A command that counts keys locks nothing. It only waits for the end of the commands that its client
 * may know of already (guard_reveal). */
static enum lock_result await_revealed(struct dispatch_worker *worker, struct session *session,
                                       const struct plan *plan) {
    struct dispatcher *dispatcher = worker->dispatcher;
    if (session->kind == SESSION_NORMAL && dispatcher_busy_text(dispatcher) != NULL)
        return LOCKS_BUSY;
    // The list of workers may change during a wait, so the slots are collected first.
    enum { REVEALED_MAX = 3 * SESSION_WORKERS_MAX + 8 }; // Also replay, the pool and the node.
    uint16_t slots[REVEALED_MAX];
    uint32_t count = 0;
    for (const struct dispatch_worker *other = dispatcher->workers;
         other != NULL && count < REVEALED_MAX; other = other->next) {
        uint32_t revealed = atomic_load(&other->guard.revealed_slot);
        if (revealed != 0) slots[count++] = (uint16_t)(revealed - 1);
    }
    enum lock_result result = LOCKS_TAKEN;
    if (atomic_load(&dispatcher->scripts.has_pushed)) result = guard_await_serial(worker, session);
    for (uint32_t i = 0; i < count && result == LOCKS_TAKEN && !plan->is_cancelled; i++) {
        result = guard_lock_slots(worker, session, &slots[i], 1);
        guard_unlock_slots(worker, false);
    }
    return result;
}

/* For a command that names slots instead of keys. LOCKS_AGAIN: it needs the world. */
static enum lock_result lock_named_slots(struct dispatch_worker *worker, struct session *session,
                                         const struct command_request *request, struct plan *plan) {
    const struct command *row = request->entry->row;
    plan->is_offloaded = false;
    bool walks = (row->flags & COMMAND_WALKS_SLOTS) != 0;
    struct buffer nothing = {0};
    struct reply_writer muted = {.out = &nothing, .is_muted = true};
    struct command_context context;
    context_init(&context, worker, session, worker->clock.wall_ms);
    context_set_request(&context, request, plan->keys, plan->key_count);
    context.reply = &muted;
    if (walks && offload_takes_walk(&context, plan, false))
        return guard_lock_keys(worker, session, plan->keys, plan->lock_count);
    struct slot_span span =
        row->find_slots != NULL ? row->find_slots(&context) : (struct slot_span){0, SLOT_COUNT};
    if (span.end == span.first) return await_revealed(worker, session, plan);
    if (span.end - span.first <= SLOT_SPAN_MAX) return lock_span(worker, session, span);
    if (!walks || !offload_takes_walk(&context, plan, true)) return LOCKS_AGAIN;
    return guard_lock_keys(worker, session, plan->keys, plan->lock_count);
}

/* For a script, or any offloaded request. A script is planned again after each wait, since its function
 * may have been replaced. LOCKS_AGAIN: other threads keep stopping the world. */
static enum lock_result lock_for_script(struct dispatch_worker *worker, struct session *session,
                                        const struct command_request *request, struct plan *plan) {
    enum { BANNED_MAX_MS = 100 };
    enum lock_result result = LOCKS_AGAIN;
    for (uint64_t since_ms = 0;;) {
        plan_scripts(worker, session, request, plan);
        result = plan->class == COMMAND_CLASS_SCRIPT
                     ? guard_begin_script(worker, session, plan->keys, plan->lock_count,
                                          plan->is_parallel)
                     : guard_begin_offloaded(worker, session, plan->keys, plan->lock_count);
        if (LIKELY(result != LOCKS_AGAIN)) break;
        // Threads that stop the world in turns would ban scripts for ever. So queue up with them.
        uint64_t now_ms = clock_monotonic_ms();
        if (since_ms == 0 || suspension_is_likely(worker->dispatcher)) since_ms = now_ms;
        if (now_ms - since_ms > BANNED_MAX_MS) break;
    }
    suspension_end_wait(worker);
    return result;
}

static NOINLINE enum lock_result lock_offloaded(struct dispatch_worker *worker,
                                                struct session *session,
                                                const struct command_request *request,
                                                struct plan *plan) {
    suspension_await_exposed_script(worker);
    enum lock_result result = lock_for_script(worker, session, request, plan);
    if (result != LOCKS_AGAIN) return result;
    worker->offload->result = OFFLOAD_NEEDS_WORKER;
    return LOCKS_DEFERRED;
}

/* The debugger talks to its client in the middle of a script, and history is replayed in one piece. */
static bool runs_scripts_alone(const struct session *session) {
    return session->kind != SESSION_NORMAL || session->debugging != SESSION_DEBUGS_NOTHING;
}

/* After an attempt to stop the world for a request that may change the role. */
static enum lock_result follow_role_order(struct dispatch_worker *worker, struct session *session,
                                          const struct command_request *request,
                                          enum lock_result result) {
    struct dispatcher *dispatcher = worker->dispatcher;
    enum role_order order = fence_classify_request(dispatcher, session, request);
    if (result == LOCKS_BUSY) fence_note_busy_refusal(dispatcher, session, request);
    if (result == LOCKS_DEFERRED && order == ROLE_ORDER_DEMOTES)
        fence_hold_for_request(dispatcher, session);
    if (result != LOCKS_TAKEN || order != ROLE_ORDER_WAITS || session->kind != SESSION_NORMAL)
        return result;
    dispatcher_hold_long(dispatcher, true); // Or the next one would hold up the stream again.
    session_defer(session, WAIT_TOPOLOGY);
    stop_end(worker);
    return LOCKS_DEFERRED;
}

static NOINLINE enum lock_result lock_by_class(struct dispatch_worker *worker,
                                               struct session *session,
                                               const struct command_request *request,
                                               struct plan *plan) {
    if (plan->class == COMMAND_CLASS_CLIENT) return LOCKS_TAKEN; // Its keys serve routing only.
    if (UNLIKELY(transaction_would_queue(session, request->entry->row))) {
        plan_scripts(worker, session, request, plan);
        return lock_for_queueing(worker, session, plan);
    }
    if (plan->class == COMMAND_CLASS_KEYS) return lock_keys(worker, session, plan);
    if (will_be_denied(worker, session, request)) return LOCKS_TAKEN;
    const struct command *row = request->entry->row;
    if ((row->flags & COMMAND_FANS_OUT) != 0) return LOCKS_TAKEN;
    if ((row->flags & COMMAND_BESIDE_LONG) != 0 && !plan->needs_world) {
        stop_beside_long(worker);
        return LOCKS_TAKEN;
    }
    enum lock_result result = LOCKS_AGAIN;
    if ((row->find_slots != NULL && !plan->needs_world) || (row->flags & COMMAND_WALKS_SLOTS) != 0)
        result = lock_named_slots(worker, session, request, plan);
    if (plan->class == COMMAND_CLASS_SCRIPT && !runs_scripts_alone(session))
        result = lock_for_script(worker, session, request, plan);
    if (result != LOCKS_AGAIN) return result;
    result = guard_stop_world(worker, session);
    if (plan->is_cancelled) return result;
    if (result == LOCKS_TAKEN) plan_scripts(worker, session, request, plan);
    return follow_role_order(worker, session, request, result);
}

/* -- the time -- */

/* A script and TIME show microseconds, which only a new reading has. */
static void read_time(struct dispatch_worker *worker, const struct plan *plan) {
    bool is_plain = plan->class == COMMAND_CLASS_KEYS || plan->class == COMMAND_CLASS_CLIENT;
    if (!is_plain || (plan->flags & COMMAND_USES_CLOCK) != 0) worker->clock.stale_ticks = 0;
    worker_read_clock(worker);
    worker->unit_us = worker->clock.wall_us;
}

/* False: the command must come after the serial script. */
static bool take_time(struct dispatch_worker *worker, const struct session *session,
                      const struct command_request *request, const struct plan *plan) {
    const struct command *row = request->entry->row;
    read_time(worker, plan);
    if (worker->guard.has_serial) {
        atomic_store_explicit(&worker->dispatcher->scripts.uses_any_slot, plan->uses_any_slot,
                              memory_order_relaxed);
        // The other commands of a transaction don't tell when they act on the time.
        serial_order_begin(worker, !command_is_exec(row));
        return true;
    }
    if (LIKELY(!serial_order_is_in_doubt(worker)) || worker->guard.kind == GUARD_WORLD) return true;
    bool sees_nothing = worker->guard.slot_count == 0 && !worker->guard.is_heavy &&
                        (plan->flags & COMMAND_USES_CLOCK) == 0;
    if (sees_nothing || session->id == 0 || transaction_would_queue(session, row)) return true;
    return serial_order_admits(worker, session, request, plan);
}

/* -- all together -- */

static enum lock_result lock_request(struct dispatch_worker *worker, struct session *session,
                                     const struct command_request *request, struct plan *plan) {
    for (;;) {
        enum lock_result result = LOCKS_TAKEN;
        if (UNLIKELY(worker->offload != NULL)) {
            result = lock_offloaded(worker, session, request, plan);
        } else if (!request->has_key) {
            result = lock_by_class(worker, session, request, plan);
        } else if (worker->guard.slot_count == 0) {
            result = guard_lock_slots(worker, session, &request->key.slot, 1);
        }
        if (result != LOCKS_TAKEN || plan->is_cancelled) return result;
        if (worker->guard.kind == GUARD_SHARED) return LOCKS_TAKEN; // It has its time.
        if (LIKELY(take_time(worker, session, request, plan))) return LOCKS_TAKEN;
        guard_unlock_slots(worker, false);
        if (worker->guard.is_heavy) guard_end_heavy(worker);
        result = guard_await_serial(worker, session);
        if (result != LOCKS_TAKEN || plan->is_cancelled) return result;
    }
}

static enum outcome lock_or_give_up(struct dispatch_worker *worker, struct session *session,
                                    const struct command_request *request, struct plan *plan) {
    const struct command *row = request->entry->row;
    enum outcome outcome = OUTCOME_RUN;
    // DISCARD, UNWATCH and RESET would wait in their handlers for the slots of the watched keys.
    if (UNLIKELY(session->watches != NULL) && (row->flags & COMMAND_ALLOW_BUSY) != 0) {
        if (dispatcher_busy_text(worker->dispatcher) != NULL && freeze_world(worker, session))
            return outcome;
        if (watched_slot_is_delayed(worker, session)) return OUTCOME_DEFERRED;
    }
    for (;;) {
        worker->waiting_plan = plan;
        enum lock_result result = lock_request(worker, session, request, plan);
        worker->waiting_plan = NULL;
        if (UNLIKELY(result == LOCKS_DEFERRED || plan->is_cancelled)) return OUTCOME_DEFERRED;
        if (LIKELY(result == LOCKS_TAKEN)) return outcome;
        if (meet_busy(worker, session, row, &outcome)) return outcome;
    }
}

bool dispatch_cancel_waiting(struct dispatch_worker *worker) {
    ASSERT_WORLD_STOPPED();
    if (worker->waiting_plan == NULL) return false;
    worker->waiting_plan->is_cancelled = true;
    worker->waiting_plan = NULL;
    return true;
}

NOINLINE enum outcome acquire_by_waiting(struct dispatch_worker *worker, struct session *session,
                                         const struct command_request *request, struct plan *plan) {
    if (UNLIKELY(worker->guard.kind == GUARD_WORLD)) {
        worker->guard.nesting++;
        read_time(worker, plan);
        return OUTCOME_RUN;
    }
    enum outcome outcome = lock_or_give_up(worker, session, request, plan);
    if (UNLIKELY(outcome != OUTCOME_RUN)) {
        worker->guard.leaves_open = false;
        release_guard(worker, plan);
    }
    return outcome;
}
