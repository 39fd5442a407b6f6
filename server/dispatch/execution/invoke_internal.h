/* Step "invoke": the only call of a command's handler.
 *
 * A request comes here from dispatch_execute. The commands of EXEC and of a script, and a blocked
 * command that is woken, come here under the guard that their worker already holds.
 */
#pragma once

#include "server/base/clock.h"
#include "server/dispatch/execution/plan_internal.h"
#include "server/dispatch/execution/running.h"
#include "server/dispatch/session/monitor.h"
#include "server/dispatch/session/tracking.h"

/* The session's database, as far as the guard gives access to it. */
static inline struct keyspace *guarded_keyspace(const struct dispatch_worker *worker, unsigned db) {
    const struct guard *guard = &worker->guard;
    struct databases *databases = worker->dispatcher->databases;
    if (guard->kind == GUARD_SHARED) return guard->shared_keyspace;
    if (LIKELY(guard->slot_count > 0)) return databases_keyspace(databases, db, guard->slots[0]);
    return exclusive_is_mine() ? databases_whole(databases, db) : NULL;
}

/* A context without a command yet. Every member is named, since otherwise the compiler first clears the
 * whole struct in a loop. */
static inline void context_init(struct command_context *context, struct dispatch_worker *worker,
                                struct session *session, int64_t now_ms) {
    const uint32_t keeps_expired = ADMISSION_REPLICA | PAUSE_BITS | ADMISSION_IMPORT;
    const struct dispatcher *dispatcher = worker->dispatcher;
    const struct journal *journal = dispatcher->modules->journal;
    uint32_t admission = admission_now(dispatcher);
    struct keyspace *keyspace = guarded_keyspace(worker, session->db);
    worker->actor_id = session->id;
    session->reply.double_format = dispatcher->types->double_format;
    *context = (struct command_context){
        .request = NULL,
        .command = NULL,
        .argv = NULL,
        .argc = 0,
        .reply = &session->reply,
        .session = session,
        .databases = dispatcher->databases,
        .keyspace = keyspace,
        .types = dispatcher->types,
        .worker = worker,
        .rng = &worker->rng,
        .now_ms = now_ms,
        .is_primary = true,
        .is_from_primary = false,
        .sees_expired = false,
        .is_journaled = journal != NULL && journal_is_wanted(journal),
        .in_transaction = false,
        .in_script = false,
        .is_exclusive = worker->guard.kind == GUARD_WORLD,
        .is_shared = worker->guard.kind == GUARD_SHARED,
        .changes = 0,
        .has_effects = false,
        .unit = &worker->unit,
        .waiter = NULL,
        .keys = NULL,
        .key_count = 0,
    };
    if (LIKELY((admission & keeps_expired) == 0 && session->kind < SESSION_IMPORTER)) return;
    context->is_primary = false;
    context->is_from_primary = session->kind >= SESSION_PRIMARY;
    context->sees_expired = session->kind >= SESSION_IMPORTER ||
                            (session->is_import_source && (admission & ADMISSION_IMPORT) != 0);
    context->is_journaled = context->is_journaled && !context->is_from_primary &&
                            ((admission & ADMISSION_REPLICA) == 0 || journal_is_logged(journal));
}

/* Puts a command into a context. The request and the keys must outlive it. */
static inline void context_set_request(struct command_context *context,
                                       const struct command_request *request,
                                       const struct key *keys, uint32_t key_count) {
    context->request = request;
    context->command = request->entry->row;
    context->argv = request->argv;
    context->argc = request->argc;
    context->keys = keys;
    context->key_count = key_count;
}

/* A command is propagated as it was sent, unless its handler has named other effects. */
static inline bool is_its_own_effect(const struct command_context *context) {
    if (LIKELY(context->session->kind != SESSION_PRIMARY) || context->is_journaled)
        return context->is_journaled && context->changes > 0 && !context->has_effects;
    // The stream consists of effects, so a replica logs it unchanged, but see context_log_own_effects.
    return ((context->command->flags & COMMAND_WRITE) != 0 || context->changes > 0) &&
           journal_is_logged(context->worker->dispatcher->modules->journal);
}

void invoke_add_own_effect(const struct command_context *context);

/* An error is counted once, by the innermost command that answers it. EXEC has not failed if one of
 * its commands has. */
void invoke_count_failure(const struct command_context *context, bool has_inner_errors);

static inline void call_handler(struct command_context *context) {
    const struct command_context *outer = running_exchange(context);
    context->command->handler(context);
    running_exchange(outer);
}

/* As call_handler, for a data command on a thread of the pool. A handler that may take long runs detached
 * (base/turn.h), so that a partial stop does not wait for it. */
void invoke_on_pool(struct command_context *context);

/* As call_handler, and offers the command to the audit log. */
void invoke_audited(struct command_context *context);

/* Calls the handler, shows the command to MONITOR and client tracking, and notes its effects in the
 * worker's unit. Returns the ticks since the last worker_read_clock, without any wait for a slot. */
static inline uint64_t invoke_handler(struct command_context *context) {
    struct dispatch_worker *worker = context->worker;
    struct session *session = context->session;
    uint32_t errors_answered = session->reply.error_count;
    uint64_t errors_counted = worker->stats.errors;
    uint64_t began_ticks = worker->clock.ticks - lock_waited_ticks;

    if (UNLIKELY(context->command->class != COMMAND_CLASS_KEYS)) {
        invoke_audited(context);
    } else if (UNLIKELY(worker->offload != NULL)) {
        invoke_on_pool(context);
    } else {
        call_handler(context);
    }

    worker->clock.ticks = clock_ticks();
    uint64_t ticks = worker->clock.ticks - lock_waited_ticks - began_ticks;
    if (UNLIKELY(worker->dispatcher->modules->after_handler != NULL))
        worker->dispatcher->modules->after_handler(context);
    // A woken command was shown when it blocked.
    if (UNLIKELY(has_monitors(worker->dispatcher)) && context->waiter == NULL)
        monitor_feed(worker, context);
    if (UNLIKELY(session->tracking != NULL)) tracking_note_read(worker, context, session);
    if (is_its_own_effect(context)) invoke_add_own_effect(context);
    if (UNLIKELY(context->key_count > 1) && context->is_journaled && context->changes > 0 &&
        worker->dispatcher->modules->after_write_of_keys != NULL)
        worker->dispatcher->modules->after_write_of_keys(context);
    worker->stats.changes += context->changes;
    if (UNLIKELY(session->reply.error_count != errors_answered))
        invoke_count_failure(context, worker->stats.errors != errors_counted);
    return ticks;
}

/* -- commands inside of EXEC or a script -- */

/* `session` is the outer command's, or the script's own. Finds the keys; those of the worker's other
 * contexts become invalid. */
void context_init_inner(struct command_context *context, const struct command_context *outer,
                        struct session *session, const struct command_request *request);

/* Invokes and accounts such a command; the outer one commits it. Returns its duration in ticks. */
uint64_t invoke_inner(struct command_context *context);
