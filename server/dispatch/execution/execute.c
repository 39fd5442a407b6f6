/* The path of every request, from its arguments to its reply (docs/internals/command-path.md). */
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/acquire_internal.h"
#include "server/dispatch/execution/admit_internal.h"
#include "server/dispatch/execution/commit_internal.h"
#include "server/dispatch/execution/consume.h"
#include "server/dispatch/execution/fence_internal.h"
#include "server/dispatch/execution/forward_internal.h"
#include "server/dispatch/execution/invoke_internal.h"
#include "server/dispatch/execution/keys_internal.h"
#include "server/dispatch/execution/linked_keys.h"
#include "server/dispatch/execution/offload_internal.h"
#include "server/dispatch/execution/resolve_internal.h"
#include "server/dispatch/session/blocking.h"
#include "server/dispatch/session/long_reply.h"
#include "server/dispatch/session/transaction.h"
#include "server/dispatch/stats/account_internal.h"

/* The reply has found no memory. */
static COLD enum outcome take_reply_back(const struct command_context *context, size_t lent_bytes) {
    struct session *session = context->session;
    struct reply_writer *reply = &session->reply;
    bool lacks_headroom = context->worker->room.is_deferred;
    context->worker->room.is_deferred = false;
    if (!reply->may_repeat) pressure_note_refusal("a reply");
    // An error would deny the command's effects, so the reply stays cut and the client is closed.
    if (!reply->may_repeat &&
        (command_is_exec(context->command) || context->changes > 0 || session->has_written)) {
        reply->lacking_bytes =
            0; // Or the next command would take the cut back, as if it were its own.
        return OUTCOME_RUN;
    }
    reply_take_back(reply, session->reply_from, lent_bytes);
    if (reply->may_repeat) {
        session_deferral(session)->has_run = true;
        return outcome_defer(session, lacks_headroom ? WAIT_HEADROOM : WAIT_MEMORY);
    }
    reply->lacking_bytes = 0;
    reply_error(reply, NO_ROOM_ERROR);
    return OUTCOME_RUN;
}

static NOINLINE enum outcome admit_linked_keys(const struct command_context *context) {
    enum link_verdict verdict = linked_keys_secure(context);
    if (verdict == LINKS_SECURED) return OUTCOME_RUN;
    if (verdict == LINKS_NEED_WORLD) return OUTCOME_NEEDS_WORLD;
    if (verdict == LINKS_HELD) return outcome_defer(context->session, WAIT_HELD_KEY);
    if (context->session->forwarding == FORWARDING_STREAM) session_decline(context->session);
    reply_error(context->reply, LINKED_KEY_AWAY_ERROR);
    return OUTCOME_REFUSED;
}

/* The handler has returned without any effect or reply. */
static COLD enum outcome take_retry(const struct command_context *context,
                                    const struct plan *plan) {
    struct dispatch_worker *worker = context->worker;
    enum retry retry = worker->guard.retry;
    worker->guard.retry = RETRY_NONE;
    if (retry == RETRY_BUSY) {
        reply_refusal(context->reply, context->command, worker->dispatcher->scripts.busy_text);
        return OUTCOME_REFUSED;
    }
    session_deferral(context->session)->has_run = true;
    if (retry == RETRY_ON_POOL) return offload_admit(context, plan);
    return retry == RETRY_WITH_WORLD ? OUTCOME_NEEDS_WORLD : OUTCOME_DEFERRED;
}

/* The steps from admit to release. The guard is held, and no lock outlives this function. */
static inline enum outcome run_acquired(struct dispatch_worker *worker, struct session *session,
                                        const struct command_request *request, struct plan *plan,
                                        uint64_t *out_ticks) {
    struct command_context context;
    context_init(&context, worker, session, worker->clock.wall_ms);
    context_set_request(&context, request, plan->keys, plan->key_count);
    if (UNLIKELY(worker->dispatcher->tracking.prefixes.count > 0) && session->pushes != NULL)
        push_queue_catch_up(session->pushes, session->id);
    session_begin_reply(session);
    session->reply_from = reply_written_bytes(&session->reply);
    size_t lent_bytes = session->reply.lent_bytes;
    session->has_written = false;
    session->reply.is_of_write = (context.command->flags & COMMAND_WRITE) != 0;

    enum outcome outcome = admit_command(&context, plan);
    if (UNLIKELY(offload_may_apply(&context, plan)) && outcome == OUTCOME_RUN)
        outcome = offload_choose(&context, plan);
    if (UNLIKELY(context.command->find_linked != NULL) && outcome == OUTCOME_RUN)
        outcome = admit_linked_keys(&context);
    if (plan->is_metered &&
        UNLIKELY(plan->class == COMMAND_CLASS_SCRIPT ||
                 request->wire.len >= COMMAND_ROOM_LONG_BYTES) &&
        outcome == OUTCOME_RUN && !command_room_admit(&context))
        outcome = OUTCOME_REFUSED;
    bool runs = outcome == OUTCOME_RUN;
    if (LIKELY(runs)) *out_ticks = invoke_handler(&context);
    if (UNLIKELY(session->reply.lacking_bytes > 0)) outcome = take_reply_back(&context, lent_bytes);
    session_answered(session);
    if (LIKELY(runs)) {
        if (UNLIKELY(session->block != SESSION_NOT_BLOCKED)) {
            session->errors_when_blocked = session->reply.error_count;
            outcome = OUTCOME_BLOCKED;
        }
        if (UNLIKELY(worker->guard.retry != RETRY_NONE)) outcome = take_retry(&context, plan);
        if (UNLIKELY(worker->consumed.request != NULL) && outcome == OUTCOME_RUN &&
            worker->unit.count > 0)
            consume_rest(&context);
        commit_command(&context);
        if (UNLIKELY(worker->noted_count > 0) && !context.is_shared) blocking_serve_locked(worker);
    } else {
        keyspace_settle(); // Its admission may have reserved a part of a memory budget.
    }

    release_guard(worker, plan);
    return outcome;
}

static inline enum outcome run_guarded(struct dispatch_worker *worker, struct session *session,
                                       const struct command_request *request, struct plan *plan,
                                       uint64_t *out_ticks) {
    enum outcome outcome = acquire_guard(worker, session, request, plan);
    if (UNLIKELY(outcome != OUTCOME_RUN)) return outcome;
    outcome = run_acquired(worker, session, request, plan, out_ticks);
    // Woken clients that need more slots than the command had.
    if (UNLIKELY(worker->noted_count > 0) && worker->guard.kind != GUARD_WORLD)
        blocking_serve(worker);
    return outcome;
}

static COLD enum outcome run_exclusive(struct dispatch_worker *worker, struct session *session,
                                       struct command_request request, struct plan *plan,
                                       uint64_t *out_ticks) {
    request.has_key = false;
    plan_keys(worker, session, &request, plan);
    plan->class = COMMAND_CLASS_EXCLUSIVE;
    plan->needs_world = true;
    return run_guarded(worker, session, &request, plan, out_ticks);
}

/* A refused command fails the session's transaction, and a refused EXEC ends it. */
static COLD void fail_transaction(struct dispatch_worker *worker, struct session *session,
                                  const struct command_entry *entry) {
    if (entry == NULL || !command_is_exec(entry->row)) {
        transaction_fail(session);
        return;
    }
    transaction_discard(session);
    // A declined stream passes its watch on, for the next attempt.
    if (session->forwarding == FORWARDING_STREAM && session->close_after_reply) return;
    transaction_unwatch(worker->dispatcher->databases, session, worker->guard.kind == GUARD_WORLD);
}

void dispatch_refuse_for_memory(struct dispatch_worker *worker, struct session *session,
                                const struct command_entry *entry) {
    pressure_note_refusal("a request");
    if (entry == NULL) {
        reply_error(&session->reply, NO_ROOM_ERROR);
    } else {
        reply_refusal(&session->reply, entry->row, NO_ROOM_ERROR);
    }
    // The queued commands will never run, so their memory is freed now.
    if (session->transaction != NULL) {
        transaction_discard(session);
        transaction_begin(session);
    }
    fail_transaction(worker, session, entry);
    if (session->transaction == NULL) session->is_asking = false;
    fence_release_request(worker->dispatcher, session);
    session->commands_run++;
    session->usage.requests++;
    account_refusal(worker, session, entry);
}

/* ASKING and CLIENT CACHING apply to one command, or to one transaction. */
static inline void end_command_modes(struct dispatch_worker *worker, struct session *session,
                                     const struct command_request *request, bool was_asking) {
    if (UNLIKELY(was_asking) && session->transaction == NULL) session->is_asking = false;
    if (UNLIKELY(session->tracking != NULL)) {
        tracking_after_command(session);
        tracking_shrink(worker, request->argc);
    }
}

/* The last step, for a request that has been answered or is blocked. */
static inline void end_request(struct dispatch_worker *worker, struct session *session,
                               const struct command_request *request, enum outcome outcome,
                               bool was_asking, uint32_t slot, uint64_t ticks) {
    if (UNLIKELY(outcome == OUTCOME_REFUSED)) fail_transaction(worker, session, request->entry);
    if (UNLIKELY(session->holds_fence)) fence_release_request(worker->dispatcher, session);
    end_command_modes(worker, session, request, was_asking);
    account_request(worker, session, request, outcome, slot, ticks);
}

FLATTEN enum dispatch_result dispatch_execute(struct dispatch_worker *worker,
                                              struct session *session,
                                              const struct command_request *request) {
    struct command_request copy;
    if (UNLIKELY(worker->dispatcher->has_unsharded))
        request = request_follow_select(worker, session, request, &copy);
    session->request_bytes = request->wire.len;
    bool was_asking = session->is_asking;
    enum outcome outcome = OUTCOME_REFUSED;
    struct plan plan = {.slot = SLOT_COUNT};
    uint64_t ticks = 0;

    enum forward_verdict verdict = FORWARD_HERE;
    if (UNLIKELY(session->forwarding != FORWARDING_NONE)) {
        verdict = forward_offer(worker, session, request);
        if (verdict == FORWARD_WAITS) return DISPATCH_DEFERRED;
        if (verdict == FORWARD_SENT)
            return session->block == SESSION_NOT_BLOCKED ? DISPATCH_DONE : DISPATCH_BLOCKED;
    }
    if (LIKELY(verdict == FORWARD_HERE && resolve_request(worker, session, request))) {
        if (UNLIKELY(offload_may_skip_locks(session, request)) &&
            offload_skips_locks(worker, session, request))
            return DISPATCH_OFFLOADED;
        plan_keys(worker, session, request, &plan);
        outcome = run_guarded(worker, session, request, &plan, &ticks);
        if (UNLIKELY(outcome == OUTCOME_OFFLOADED)) return DISPATCH_OFFLOADED;
        if (UNLIKELY(outcome == OUTCOME_NEEDS_WORLD))
            outcome = run_exclusive(worker, session, *request, &plan, &ticks);
    }
    if (UNLIKELY(session->waiting_write != NULL)) long_reply_after_attempt(session);
    if (UNLIKELY(outcome == OUTCOME_DEFERRED)) return DISPATCH_DEFERRED;
    end_request(worker, session, request, outcome, was_asking, plan.slot, ticks);
    keys_trim(worker);
    return UNLIKELY(outcome == OUTCOME_BLOCKED) ? DISPATCH_BLOCKED : DISPATCH_DONE;
}

/* A walk through the slots sees changes until its end, so its reply follows their pushes. */
static enum outcome run_on_pool(struct dispatch_worker *worker,
                                const struct command_request *request, struct plan *plan,
                                uint64_t *out_ticks) {
    struct offload *offload = worker->offload;
    enum outcome outcome = acquire_offloaded(worker, offload->proxy, request, plan);
    if (!offload_update_proxy(offload)) {
        if (outcome == OUTCOME_RUN) release_guard(worker, plan);
        return OUTCOME_DEFERRED;
    }
    if (outcome != OUTCOME_RUN) return outcome;
    offload_copy_user(offload);
    offload_queue_begin(offload);
    if ((request->entry->row->flags & COMMAND_WALKS_SLOTS) == 0) offload_begin_reply(offload);
    key_time_set_held(worker, offload->proxy->db, plan->keys, plan->key_count);
    outcome = run_acquired(worker, offload->proxy, request, plan, out_ticks);
    key_time_set_held(worker, 0, NULL, 0);
    return outcome;
}

enum outcome execute_offloaded(struct dispatch_worker *worker,
                               const struct command_request *request) {
    struct session *proxy = worker->offload->proxy;
    bool was_asking = proxy->is_asking;
    struct plan plan = {.slot = SLOT_COUNT};
    uint64_t ticks = 0;
    plan_keys(worker, proxy, request, &plan);
    enum outcome outcome = run_on_pool(worker, request, &plan, &ticks);
    if (proxy->waiting_write != NULL) long_reply_after_attempt(proxy);
    if (outcome == OUTCOME_RUN || outcome == OUTCOME_REFUSED)
        end_request(worker, proxy, request, outcome, was_asking, plan.slot, ticks);
    keys_trim(worker);
    return outcome;
}

enum dispatch_result dispatch_run(struct dispatch_worker *worker, struct session *session,
                                  const struct bytes *argv, uint32_t argc) {
    struct command_request request = {.argv = argv, .argc = argc};
    request.entry = command_table_resolve_logged(worker->dispatcher->modules->commands, argv, argc,
                                                 &request.container);
    request_find_key(worker, session, &request);
    return dispatch_execute(worker, session, &request);
}
