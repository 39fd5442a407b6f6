#include "server/dispatch/execution/budget_check.h"

#include <stdio.h>

#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/command/value_bytes.h"
#include "server/dispatch/session/queue_internal.h"
#include "server/dispatch/worker_internal.h"
#include "server/keyspace/budgets.h"
#include "server/keyspace/positions.h"

void dispatcher_follow_budgets(struct dispatcher *dispatcher) {
    ASSERT_PARKED();
    dispatcher->budget_gate = budgets_gate(dispatcher->databases);
    dispatcher->budget_checks = dispatcher->budget_gate != NULL ? ADMISSION_MEMORY : 0;
}

/* -- the budgets of a command -- */

/* COPY may write to another database than the selected one. */
static uint32_t written_database(const struct command_request *request, uint32_t db) {
    enum { FIRST_OPTION = 3 };
    if (request->entry->row->databases != DATABASES_OPTION) return db;
    for (uint32_t i = FIRST_OPTION; i + 1 < request->argc; i++) {
        uint64_t number;
        if (bytes_equal_text_nocase(request->argv[i], "db") &&
            number_parse_u64(request->argv[i + 1], &number) && number < DATABASE_MAX)
            db = (uint32_t)number;
    }
    return db;
}

/* A bit for each budget with BUDGET_REFUSE that has a key which the request may write. */
static uint64_t written_budgets(const struct databases *databases,
                                const struct command_request *request, uint32_t db) {
    enum { FEW_KEYS = 8 };
    const struct budget_list *list = budgets_list(databases);
    const struct command *row = request->entry->row;
    uint32_t few[2 * FEW_KEYS];
    uint32_t *positions = few;
    uint32_t *flags = few + FEW_KEYS;
    int count = command_keys(row, request->argv, request->argc, positions, flags, FEW_KEYS);
    if (count > FEW_KEYS) {
        positions = mem_alloc(2 * (size_t)count * sizeof(*positions));
        flags = positions + count;
        count = command_keys(row, request->argv, request->argc, positions, flags, (uint32_t)count);
    }
    db = written_database(request, db);
    uint64_t budgets = 0;
    for (int i = 0; i < count; i++) {
        if ((flags[i] & (KEY_RW | KEY_OW)) == 0) continue;
        uint32_t index = budget_list_match(list, db, request->argv[positions[i]]);
        if (index != BUDGET_NONE) budgets |= UINT64_C(1) << index;
    }
    if (positions != few) mem_free(positions);
    return budgets & list->refusing;
}

/* RESTORE-ASKING brings a key of a slot that is being moved here. */
static bool adds_data(const struct command *row) {
    return (command_memory_flags(row->flags) & (COMMAND_DENY_OOM | COMMAND_ASKING)) ==
           COMMAND_DENY_OOM;
}

static uint64_t budgets_of_transaction(const struct databases *databases,
                                       const struct transaction *transaction) {
    uint64_t budgets = 0;
    for (uint32_t i = 0; !transaction->is_failed && i < transaction->count; i++) {
        const struct queued_command *queued = &transaction->commands[i];
        const struct command_request request = {
            .entry = queued->entry, .argv = queued->argv, .argc = queued->argc};
        if (adds_data(queued->entry->row))
            budgets |= written_budgets(databases, &request, queued->db);
    }
    return budgets;
}

/* -- refusing -- */

/* Data that another server has accepted already is never refused. */
static bool is_exempt(const struct command_context *context) {
    uint32_t admission = admission_now(context->worker->dispatcher);
    return context->session->kind != SESSION_NORMAL || (admission & ADMISSION_REPLICA) != 0 ||
           (context->session->is_import_source && (admission & ADMISSION_IMPORT) != 0) ||
           databases_are_standby(context->databases);
}

static bool refuse(struct databases *databases, uint32_t index, char text[BUDGET_ERROR_SIZE]) {
    const struct bytes name = budgets_list(databases)->entries[index].name;
    snprintf(text, BUDGET_ERROR_SIZE,
             "OOM command not allowed when used memory > budget '%.*s' of 'memory-budgets'.",
             (int)name.len, (const char *)name.data);
    budgets_note_refusal(databases, index);
    return true;
}

static bool refuses_any(const struct command_context *context, uint64_t budgets,
                        uint64_t request_bytes, char text[BUDGET_ERROR_SIZE]) {
    bool is_large = request_bytes >= context->worker->dispatcher->budget_gate->large_request_bytes;
    for (; budgets != 0; budgets &= budgets - 1) {
        uint32_t index = (uint32_t)__builtin_ctzll(budgets);
        if (is_large ? budgets_is_exceeded_or_reserve(context->databases, index, request_bytes)
                     : budgets_is_exceeded(context->databases, index))
            return refuse(context->databases, index, text);
    }
    return false;
}

bool budget_refuses_request(const struct command_context *context, char text[BUDGET_ERROR_SIZE]) {
    const struct session *session = context->session;
    if (context->worker->dispatcher->budget_gate == NULL || is_exempt(context) ||
        (context->command->flags & COMMAND_ASKING) != 0)
        return false;
    if (session->transaction == NULL)
        return refuses_any(context,
                           written_budgets(context->databases, context->request, session->db),
                           context->request->wire.len, text);
    if (command_is_exec(context->command))
        return refuses_any(context,
                           budgets_of_transaction(context->databases, session->transaction),
                           session->transaction->write_bytes, text);
    return refuses_any(
        context, written_budgets(context->databases, context->request, session->transaction->db), 0,
        text);
}

/* -- scripts -- */

/* Applications may share a script, so runs that declare a key of the budget count as another script. */
static uint64_t script_hash(const struct command_context *outer, uint32_t index) {
    const struct table_hasher *hasher = databases_hasher(outer->databases);
    uint64_t declared = written_budgets(outer->databases, outer->request, outer->session->db);
    return hasher->order(hasher->state, outer->argv[1]) << 2 | (declared >> index & 1) << 1 | 1;
}

/* For a script that has called write commands without effect. Refusing it leaves nothing half done. */
static bool refuses_repeated_overrun(const struct command_context *outer, uint64_t budgets,
                                     char text[BUDGET_ERROR_SIZE]) {
    for (; budgets != 0; budgets &= budgets - 1) {
        uint32_t index = (uint32_t)__builtin_ctzll(budgets);
        if (!budgets_is_exceeded(outer->databases, index)) continue;
        if (budgets_has_overrun(outer->databases, index, script_hash(outer, index)))
            return refuse(outer->databases, index, text);
        budgets_note_overrun(outer->databases, index, script_hash(outer, index));
    }
    return false;
}

bool budget_refuses_call(struct script_budgets *script, const struct command_context *outer,
                         const struct command_context *call, char text[BUDGET_ERROR_SIZE]) {
    struct databases *databases = outer->databases;
    const struct budget_gate *gate = outer->worker->dispatcher->budget_gate;
    if (gate == NULL || !adds_data(call->command) || is_exempt(outer)) return false;
    uint64_t near_limit = atomic_load_explicit(&gate->near_limit, memory_order_relaxed);
    if (outer->session->has_written) {
        if (UNLIKELY(near_limit != 0) && !script->has_changed && !outer->in_transaction &&
            refuses_repeated_overrun(
                outer, near_limit & written_budgets(databases, call->request, call->session->db),
                text))
            return true;
        if (LIKELY((script->exceeded & near_limit) == 0)) return false;
        uint64_t overrun =
            script->exceeded & written_budgets(databases, call->request, call->session->db);
        script->exceeded &= ~overrun;
        for (; overrun != 0; overrun &= overrun - 1) {
            uint32_t index = (uint32_t)__builtin_ctzll(overrun);
            budgets_note_overrun(databases, index, script_hash(outer, index));
        }
        return false;
    }
    uint64_t request_bytes = outer->request->wire.len;
    if (LIKELY(near_limit == 0 && request_bytes < gate->large_request_bytes)) return false;
    if (refuses_any(outer, written_budgets(databases, call->request, call->session->db),
                    request_bytes, text))
        return true;
    for (; near_limit != 0; near_limit &= near_limit - 1) {
        uint32_t index = (uint32_t)__builtin_ctzll(near_limit);
        if (!budgets_is_exceeded(databases, index)) continue;
        if (budgets_has_overrun(databases, index, script_hash(outer, index)))
            return refuse(databases, index, text);
        script->exceeded |= UINT64_C(1) << index;
    }
    return false;
}
