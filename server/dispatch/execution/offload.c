/* What a pool thread does with an offloaded request. */
#include "server/dispatch/execution/offload.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/mem_arenas.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/consume.h"
#include "server/dispatch/execution/guard_internal.h"
#include "server/dispatch/execution/offload_internal.h"
#include "server/dispatch/session/blocking.h"

/* -- the pool -- */

void dispatcher_create_pool(struct dispatcher *dispatcher, uint32_t worker_count) {
    struct offloading *offloading = &dispatcher->offloading;
    offloading->pool = pool_create(dispatcher->exclusive, worker_count);
    offloading->workers =
        mem_alloc_zero(pool_thread_max(offloading->pool) * sizeof(struct dispatch_worker *));
}

struct pool *dispatcher_pool(const struct dispatcher *dispatcher) {
    return dispatcher->offloading.pool;
}

void dispatch_worker_serve_clients(struct dispatch_worker *worker) {
    worker->serves_clients = true;
    worker->grant = mem_alloc_zero(sizeof(*worker->grant));
}

uint64_t *dispatch_worker_estimates(struct dispatch_worker *worker) {
    return &worker->estimated_ns;
}

/* The turn is held. */
static struct dispatch_worker *worker_of_thread(const struct offload *offload, struct turn *turn) {
    struct dispatch_worker **worker =
        &offload->dispatcher->offloading.workers[pool_job_thread_index(&offload->job)];
    if (*worker == NULL) *worker = dispatch_worker_create(offload->dispatcher, turn);
    return *worker;
}

/* -- one attempt -- */

/* False: other requests have taken the granted memory while this one was in the queue. */
static bool take_grant(struct dispatch_worker *worker, struct offload *offload,
                       const struct command_request *request) {
    const struct offload_grant *grant = &offload->grant;
    ledger_reserve(grant->reserved_bytes);
    worker->room.waited_ms = grant->waited_ms;
    worker->room.repeating = offload->proxy->deferral.has_run ? offload->proxy : NULL;
    if (grant->is_consumed)
        worker->consumed = (struct consumed_request){.request = request, .input = &offload->offer};
    return grant->reserved_bytes < COMMAND_ROOM_STEP ||
           pressure_fits(PRESSURE_FINISH, grant->reserved_bytes);
}

static void end_grant(struct dispatch_worker *worker) {
    ledger_reserve(0);
    worker->room.waited_ms = 0;
    worker->room.repeating = NULL;
    consume_end(worker);
}

static enum offload_result result_of(const struct offload *offload, enum outcome outcome) {
    if (outcome == OUTCOME_NEEDS_WORLD) return OFFLOAD_NEEDS_WORKER;
    if (outcome == OUTCOME_DEFERRED) return offload->result;
    ASSERT(outcome == OUTCOME_RUN || outcome == OUTCOME_REFUSED);
    return OFFLOAD_DONE;
}

static enum offload_result attempt(struct dispatch_worker *worker, struct offload *offload) {
    if (!offload_update_proxy(offload)) return OFFLOAD_NOT_RUN;
    if (suspension_yields_to_urgent(worker->dispatcher, offload->proxy)) return OFFLOAD_SUSPENDED;
    // A walk would reach that slot only after part of its work.
    if (offload->has_given_way &&
        suspension_awaits_slot(worker->dispatcher, (uint16_t)offload->awaited_slot))
        return OFFLOAD_SUSPENDED;
    struct command_request request;
    dispatch_prepare(worker, offload->proxy, offload->parsed.argv, offload->parsed.argc,
                     bytes_part(offload->input, 0, offload->request_len), &request);
    offload->entry = request.entry;
    offload->result = OFFLOAD_NOT_RUN; // Until the command path knows a better reason.
    (void)session_take_reason(offload->proxy);
    worker->offload = offload;
    enum outcome outcome = OUTCOME_DEFERRED;
    if (take_grant(worker, offload, &request)) {
        offload_count_running(worker->dispatcher, 1);
        outcome = execute_offloaded(worker, &request);
        offload_count_running(worker->dispatcher, -1);
    } else {
        session_defer(offload->proxy, WAIT_BRAKE);
    }
    offload_free_user(offload);
    end_grant(worker);
    worker->offload = NULL;
    return result_of(offload, outcome);
}

/* The worker has checked the request against its limits. False: there is no memory for the arguments. */
static bool parse_once(struct offload *offload) {
    const struct request_limits limits = {.bulk_max = INT64_MAX, .is_authenticated = true};
    size_t need = 0;
    return offload->request_len > 0 ||
           request_parse(&offload->parsed, offload->input, &limits, &offload->request_len, &need) ==
               REQUEST_COMPLETE;
}

static bool run(void *arg, struct turn *turn) {
    struct offload *offload = arg;
    struct dispatcher *dispatcher = offload->dispatcher;
    mem_arenas_rotate(); // Workers will change the values that it creates.
    bool is_parsed = parse_once(offload);
    uint64_t wake_count = suspension_await_retries(dispatcher);
    turn_begin(turn);
    struct dispatch_worker *worker = worker_of_thread(offload, turn);
    enum offload_result result = is_parsed ? attempt(worker, offload) : OFFLOAD_NEEDS_WORKER;
    if (result == OFFLOAD_SUSPENDED) {
        offload_queue_suspend(offload, wake_count);
    } else {
        if (offload->began_us == 0) offload_queue_remove(offload);
        // As on a worker, woken clients are served before the command is answered.
        if (worker->noted_count > 0) blocking_serve(worker);
        pool_job_announce_end(&offload->job);
        offload_return(offload, result);
    }
    turn_end(turn);
    return true;
}

/* -- for the owner -- */

void offload_init(struct offload *offload, const struct dispatch_worker *worker) {
    offload->dispatcher = worker->dispatcher;
    offload->grant = *worker->grant;
    offload->awaited_slot = offload->grant.first_slot;
    offload->job = (struct pool_job){.run = run, .arg = offload};
}

void offload_start(struct offload *offload, struct buffer *out, struct loans *loans) {
    offload->offer = (struct blob_offer){
        .block = offload->grant.is_consumed ? NULL : (void *)offload->input.data,
        .len = offload->input.len,
        .is_needed = offload->grant.needs_adoption,
    };
    offload_create_proxy(offload, out, loans);
    if (offload->is_cancelled) {
        offload_return(offload, OFFLOAD_NOT_RUN);
    } else {
        offload_queue_add(offload);
    }
}

void long_command_log(const struct dispatcher *dispatcher, const struct session *session,
                      const char *script, uint64_t elapsed_ms) {
    char name[96];
    command_full_name(session->command, name, sizeof(name));
    struct bytes user = dispatcher->hooks.user_name(session);
    log_warning(
        "A long command is still running after %llu ms: cmd=%s%s%s id=%llu addr=%s user=%.*s",
        (unsigned long long)elapsed_ms, name,
        script == NULL ? "" : " script=", script == NULL ? "" : script,
        (unsigned long long)session->id, session->peer, (int)user.len, (const char *)user.data);
}

/* -- for handlers -- */

uint64_t offload_origin_id(const struct command_context *context) {
    const struct offload *offload = context->worker->offload;
    return offload == NULL ? 0 : offload->proxy->id;
}

bool context_is_offloaded(const struct command_context *context) {
    return context->worker->offload != NULL && !context->in_transaction;
}

static bool stops_waiting(void *arg) {
    (void)arg;
    return true;
}

/* A script that wants to stop the world waits for this command. A script over its time may be endless. */
static bool may_never_be_released(const struct dispatcher *dispatcher,
                                  const struct slot_lock *lock) {
    const struct script_state *scripts = &dispatcher->scripts;
    return (scripts->wants_world &&
            slot_lock_holder(lock) == slot_lock_holder(&scripts->serial_lock)) ||
           dispatcher_busy_text(dispatcher) != NULL;
}

/* A walk gives its thread back when it meets a long command, and begins again later. Long commands that
 * follow each other could thus starve it, so one walk at a time may wait in place on a later attempt. */
static bool gives_way(struct dispatch_worker *worker, const struct slot_lock *lock,
                      bool *inout_is_waiting) {
    struct session *proxy = worker->offload->proxy;
    if (may_never_be_released(worker->dispatcher, lock)) {
        worker->guard.retry = RETRY_WITH_WORLD;
        return true;
    }
    if (!*inout_is_waiting && worker->offload->has_given_way)
        *inout_is_waiting =
            !atomic_exchange(&worker->dispatcher->offloading.has_waiting_walk, true);
    if (*inout_is_waiting || !suspension_interrupts(worker, proxy, lock)) return false;
    if (worker->guard.retry == RETRY_BUSY) worker->guard.retry = RETRY_WITH_WORLD;
    worker->offload->has_given_way = true;
    return true;
}

/* Other threads recognise the slots of a long command by its turn's `heavy_holder`. Without that they
 * wait in place, which is better than a suspension while each slot is held only for a moment. */
bool offload_lock_slot(struct command_context *context, uint16_t slot) {
    struct dispatch_worker *worker = context->worker;
    struct slot_lock *lock = lock_of(worker, slot);
    ASSERT(context_is_offloaded(context));
    // CLUSTERSCAN was admitted with the slot of its cursor.
    if (worker->guard.slot_count > 0) offload_unlock_slot(context);
    atomic_store_explicit(&worker->turn->heavy_holder, SLOT_LOCK_NOBODY, memory_order_relaxed);
    lock_order_check(LOCK_SLOT);
    turn_allow_freeze(worker->turn);
    bool is_waiting = false;
    bool is_locked = true;
    while (is_locked && !slot_lock_try(lock) && !slot_lock_wait(lock, stops_waiting, NULL)) {
        is_locked = !gives_way(worker, lock, &is_waiting);
        turn_allow_freeze(worker->turn);
    }
    if (is_waiting) worker->dispatcher->offloading.has_waiting_walk = false;
    if (!is_locked) return false;
    guard_add_slot(&worker->guard, slot);
    context->keyspace = databases_keyspace(context->databases, context->session->db, slot);
    return true;
}

void offload_hold_slot_long(struct command_context *context) {
    atomic_store(&context->worker->turn->heavy_holder, slot_lock_own_number());
    turn_detach(context->worker->turn);
}

void offload_unlock_slot(struct command_context *context) {
    struct dispatch_worker *worker = context->worker;
    if (worker->turn->is_detached) turn_attach(worker->turn);
    guard_unlock_slots(worker, false);
    context->keyspace = NULL;
    bool was_long =
        atomic_exchange(&worker->turn->heavy_holder, SLOT_LOCK_NOBODY) != SLOT_LOCK_NOBODY;
    if (was_long && atomic_load(&worker->dispatcher->scripts.has_waiters))
        suspension_wake_all(worker->dispatcher);
}
