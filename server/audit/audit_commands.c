/* Turns commands, logins and refusals into events of the audit log. */
#include <string.h>

#include "server/acl/acl.h"
#include "server/acl/acl_event.h"
#include "server/audit/audit_internal.h"
#include "server/audit/audit_rules_internal.h"
#include "server/base/ledger.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/running.h"

enum { NAME_BYTES = 96 };

static const char *const contexts[] = {[ACCESS_IN_MULTI] = "multi", [ACCESS_IN_SCRIPT] = "lua"};

static struct audit_event event_of_session(const struct session *session, enum audit_kind kind,
                                           enum audit_outcome outcome) {
    return (struct audit_event){.kind = kind,
                                .outcome = outcome,
                                .user = acl_session_user_name(session),
                                .address = bytes_of_text(session->peer),
                                .is_forwarded = session->forwarding == FORWARDING_STREAM};
}

static struct bytes name_of(const struct command *row, char out[NAME_BYTES]) {
    return bytes_of(out, row == NULL ? 0 : command_full_name(row, out, NAME_BYTES));
}

/* -- logins and refusals -- */

void audit_note_access(void *state, const struct acl_event *access) {
    struct audit_log *log = state;
    static const enum audit_kind kinds[] = {[ACL_EVENT_LOGIN] = AUDIT_LOGIN,
                                            [ACL_EVENT_FAILED_LOGIN] = AUDIT_FAILED_LOGIN,
                                            [ACL_EVENT_REFUSAL] = AUDIT_REFUSAL};
    static const enum audit_outcome outcomes[] = {[ACL_EVENT_LOGIN] = AUDIT_SUCCESS,
                                                  [ACL_EVENT_FAILED_LOGIN] = AUDIT_FAILURE,
                                                  [ACL_EVENT_REFUSAL] = AUDIT_DENIED};
    if (!audit_log_wants(log, kinds[access->type])) return;
    char name[NAME_BYTES];
    struct audit_event event =
        event_of_session(access->session, kinds[access->type], outcomes[access->type]);
    bool is_secret = access->type == ACL_EVENT_FAILED_LOGIN &&
                     acl_event_may_name_password(log->modules->acl, access);
    event.user = is_secret ? BYTES_LITERAL(AUDIT_UNKNOWN_USER) : access->user;
    event.is_user_unknown = access->is_user_unknown;
    event.command = name_of(access->row, name);
    event.reason = access->reason;
    event.object = access->object;
    event.context = contexts[access->place];
    audit_log_write(log, &event);
}

static void note_unauthenticated(struct audit_log *log, const struct session *session,
                                 const struct command *row) {
    if (!audit_log_wants(log, AUDIT_REFUSAL)) return;
    char name[NAME_BYTES];
    struct audit_event event = event_of_session(session, AUDIT_REFUSAL, AUDIT_DENIED);
    event.user = BYTES_LITERAL(AUDIT_UNKNOWN_USER);
    event.command = name_of(row, name);
    event.reason = "not-logged-in";
    audit_log_write(log, &event);
}

/* -- commands -- */

/* A command whose reply is not known yet. It has copies, because the command may delete its own user, and
 * because its arguments end with its handler. */
struct audit_record {
    struct audit_event event; /* Without the outcome and the arguments. */
    struct buffer user;
    char address[sizeof(((struct session *)NULL)->peer)];
    char command[NAME_BYTES];
    struct buffer arguments_of_success;
    struct buffer other_arguments;
    uint32_t error_count; /* The session's, before the command. */
    bool is_in_doubt;
};

/* A script and a standby's batch run commands in a session of their own. NULL: no client has asked. */
static const struct session *client_of(const struct command_context *context) {
    const struct command_context *outer = running_command();
    const struct session *session = context->session;
    if (session->id == 0 && session->kind != SESSION_INTERNAL && outer != NULL)
        session = outer->session;
    bool is_client = session->kind != SESSION_INTERNAL && session->kind < SESSION_PRIMARY;
    return is_client ? session : NULL;
}

static struct audit_record *audit_record_create(const struct audit_rule *rule,
                                                const struct command_context *context,
                                                const struct session *client) {
    struct audit_record *record = ledger_alloc(LEDGER_CLIENTS, sizeof(*record));
    *record = (struct audit_record){
        .event = event_of_session(client, audit_rule_kind(rule), AUDIT_SUCCESS),
        .user.account = LEDGER_CLIENTS,
        .arguments_of_success.account = LEDGER_CLIENTS,
        .other_arguments.account = LEDGER_CLIENTS,
        .error_count = context->session->reply.error_count,
    };
    struct audit_event *event = &record->event;
    buffer_append_bytes(&record->user, event->user);
    event->user = buffer_view(&record->user);
    event->address =
        bytes_of_text(bytes_to_text(event->address, record->address, sizeof(record->address)));
    event->command = name_of(context->command, record->command);
    event->context = contexts[context->in_script        ? ACCESS_IN_SCRIPT
                              : context->in_transaction ? ACCESS_IN_MULTI
                                                        : ACCESS_AT_TOP];
    event->has_db = event->kind == AUDIT_INDEX || event->kind == AUDIT_FLUSH;
    event->db = context->session->db;
    audit_rule_list_arguments(rule, context, AUDIT_SUCCESS, &record->arguments_of_success);
    audit_rule_list_arguments(rule, context, AUDIT_FAILURE, &record->other_arguments);
    return record;
}

static void audit_record_destroy(struct audit_record *record) {
    buffer_deinit(&record->user);
    buffer_deinit(&record->arguments_of_success);
    buffer_deinit(&record->other_arguments);
    ledger_free(LEDGER_CLIENTS, record);
}

static struct audit_event event_of_record(const struct audit_record *record,
                                          enum audit_outcome outcome) {
    struct audit_event event = record->event;
    event.outcome = outcome;
    event.arguments = buffer_view(outcome == AUDIT_SUCCESS ? &record->arguments_of_success
                                                           : &record->other_arguments);
    return event;
}

/* Some errors of search have no code, and may begin with the client's text. */
static const char *error_code_of(const struct session *session) {
    const char *word = session->reply.last_error;
    return word[strspn(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_")] == '\0' ? word : NULL;
}

static void write_answered_take(struct audit_log *log, struct audit_record *record,
                                const struct session *session) {
    bool has_failed = session->reply.error_count != record->error_count;
    enum audit_outcome failure = record->is_in_doubt ? AUDIT_UNKNOWN : AUDIT_FAILURE;
    struct audit_event event = event_of_record(record, has_failed ? failure : AUDIT_SUCCESS);
    if (has_failed) event.error = error_code_of(session);
    audit_log_write(log, &event);
    audit_record_destroy(record);
}

/* A change of the audit log's own options is recorded whatever audit-log-events says. */
static bool names_own_option(const struct audit_rule *rule, const struct command_context *context) {
    for (uint32_t i = 2; audit_rule_kind(rule) == AUDIT_OPTION && i < context->argc; i++) {
        if (context_argument_is(context, i, "audit-log-file") ||
            context_argument_is(context, i, "audit-log-events"))
            return true;
    }
    return false;
}

static struct audit_record *begin_command(struct audit_log *log,
                                          const struct command_context *context) {
    const struct audit_rule *rule = log->is_on ? log->rules[context->request->entry->id] : NULL;
    if (rule == NULL || !audit_rule_applies(rule, context) ||
        !(audit_log_wants(log, audit_rule_kind(rule)) || names_own_option(rule, context)))
        return NULL;
    const struct session *client = client_of(context);
    return client == NULL ? NULL : audit_record_create(rule, context, client);
}

static void end_command(struct audit_log *log, struct audit_record *record,
                        const struct command_context *context, bool will_repeat) {
    struct session *session = context->session;
    bool may_change_file = record->event.kind == AUDIT_OPTION && context->is_exclusive;
    if (will_repeat) {
        audit_record_destroy(record);
    } else if (session->block != SESSION_NOT_BLOCKED && session->audit_record == NULL) {
        session->audit_record = record;
    } else {
        write_answered_take(log, record, session);
    }
    // Only now, so that the old file has the command that has replaced it.
    if (may_change_file) audit_log_follow_options(log);
}

static void end_late(struct audit_log *log, struct audit_record *record, bool has_failed) {
    struct audit_event event = event_of_record(record, has_failed ? AUDIT_FAILURE : AUDIT_SUCCESS);
    if (has_failed) event.error = "ERR";
    audit_log_write(log, &event);
    audit_record_destroy(record);
}

const struct audit_hooks audit_hooks = {
    .begin_command = begin_command,
    .end_command = end_command,
    .end_late = end_late,
    .note_unauthenticated = note_unauthenticated,
};

void audit_log_note_doubt(struct session *session) {
    if (session->audit_record != NULL) session->audit_record->is_in_doubt = true;
}

void audit_log_note_answer(struct audit_log *log, struct session *session) {
    if (session->audit_record == NULL) return;
    write_answered_take(log, session->audit_record, session);
    session->audit_record = NULL;
}

void audit_log_note_close(struct audit_log *log, struct session *session) {
    struct audit_record *record = session->audit_record;
    if (record == NULL) return;
    bool has_ended_process = record->event.kind == AUDIT_SHUTDOWN && log->is_exiting;
    const struct audit_event event =
        event_of_record(record, has_ended_process ? AUDIT_SUCCESS : AUDIT_UNKNOWN);
    audit_log_write(log, &event);
    audit_record_destroy(record);
    session->audit_record = NULL;
}

void audit_log_describe(const struct command_context *context, struct buffer *out) {
    const struct audit_rule *rule = audit_rule_find(context->command);
    if (rule == NULL) return;
    struct audit_record *record = audit_record_create(rule, context, context->session);
    const struct audit_event event = event_of_record(record, AUDIT_SUCCESS);
    audit_event_encode(&event, out);
    audit_record_destroy(record);
}

void audit_log_add_last(struct audit_log *log, const struct command_context *context) {
    if (log == NULL) return;
    struct audit_record *record = begin_command(log, context);
    audit_log_summarize(log, UINT64_MAX);
    if (record != NULL) write_answered_take(log, record, context->session);
    audit_writer_flush(log->writer);
}
