#include "server/dispatch/audit_hooks.h"
#include "server/dispatch/execution/clock_internal.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/cost.h"
#include "server/dispatch/execution/invoke_internal.h"
#include "server/dispatch/execution/keys_internal.h"
#include "server/dispatch/stats/account_internal.h"
#include "server/dispatch/stats/errors_internal.h"
#include "server/keyspace/observer.h"

NOINLINE void invoke_add_own_effect(const struct command_context *context) {
    uint32_t db = context_database(context);
    if (!journal_unit_add_request(context->unit, db, context->request->wire, context->argv,
                                  context->argc))
        journal_unit_add(context->unit, db, context->argv, context->argc);
}

/* EXEC's commands decide for themselves, and a walk has a safepoint at each slot. */
static bool may_detach(const struct command_context *context) {
    enum { MANY_ARGUMENTS = 256 };
    const struct command *row = context->command;
    if (context->worker->guard.kind != GUARD_SLOTS || context->waiter != NULL ||
        command_is_exec(row) || (row->flags & COMMAND_WALKS_SLOTS) != 0)
        return false;
    return !context->in_transaction || context->argc > MANY_ARGUMENTS ||
           cost_model_applies(&row->cost, context, context->argc, false);
}

NOINLINE void invoke_on_pool(struct command_context *context) {
    struct turn *turn = context->worker->turn;
    bool detaches = may_detach(context);
    if (detaches) turn_detach(turn);
    call_handler(context);
    if (detaches) turn_attach(turn);
}

NOINLINE void invoke_audited(struct command_context *context) {
    const struct dispatch_worker *worker = context->worker;
    const struct command_modules *modules = worker->dispatcher->modules;
    const struct audit_hooks *hooks = modules->audit_hooks;
    struct audit_record *record =
        hooks == NULL ? NULL : hooks->begin_command(modules->audit, context);
    call_handler(context);
    if (record != NULL)
        hooks->end_command(modules->audit, record, context,
                           worker->room.is_deferred || worker->guard.retry != RETRY_NONE);
}

COLD void invoke_count_failure(const struct command_context *context, bool has_inner_errors) {
    if (has_inner_errors && command_is_exec(context->command)) return;
    struct dispatch_worker *worker = context->worker;
    worker->command_stats[context->request->entry->id].failed++;
    dispatch_count_new_error(worker, context->session);
    dispatch_note_failure(worker, context->session, context->command);
    access_note_failure(worker->dispatcher, context->session, context->request, running_command());
}

/* -- commands inside of EXEC or a script -- */

void context_init_inner(struct command_context *context, const struct command_context *outer,
                        struct session *session, const struct command_request *request) {
    struct dispatch_worker *worker = outer->worker;
    // A long transaction's safepoint. A script has its own.
    if (UNLIKELY(worker->offload != NULL) && worker->room.script == NULL &&
        worker->guard.kind != GUARD_WORLD)
        turn_allow_freeze(worker->turn);
    uint32_t key_count =
        keys_append(worker, session->db, request->entry, request->argv, request->argc, 0);
    context_init(context, worker, session, outer->now_ms);
    context_set_request(context, request, worker->keys, key_count);
    context->in_transaction = true;
    // Changes of a replayed script belong to replayed history, too.
    if (UNLIKELY(outer->is_from_primary)) {
        context->is_from_primary = true;
        context->sees_expired = true;
        context->is_primary = false;
        if (outer->session->kind == SESSION_LOADER) context->is_journaled = false;
    }
}

uint64_t invoke_inner(struct command_context *context) {
    struct dispatch_worker *worker = context->worker;
    context->session->command = context->command;
    if (worker->room.is_metered && UNLIKELY(!command_room_admit_inner(context))) {
        invoke_count_failure(context, false);
        return 0;
    }
    worker_read_clock(worker);
    uint64_t ticks = invoke_handler(context);
    keyspace_settle_sizes();
    if (UNLIKELY(worker->room.repeating == context->session)) return ticks;
    worker->stats.commands++;
    account_call(worker, context->request->entry, ticks);
    account_cost(worker, context->session, context->request, ticks);
    return ticks;
}
