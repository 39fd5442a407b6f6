#include "server/audit/audit_log.h"

#include <unistd.h>

#include "server/audit/audit_internal.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/turn.h"
#include "server/base/varint.h"

enum { SUMMARY_MS = 1000 };

#define SERVER_AS_USER "(server)"
#define SERVER_AS_ADDRESS "(local)"

/* Each change that may have taken effect gets a line of its own. */
static bool can_be_summarized(const struct audit_event *event) {
    return event->kind == AUDIT_LOGIN || event->outcome == AUDIT_FAILURE ||
           event->outcome == AUDIT_DENIED;
}

static struct audit_event event_of_server(enum audit_kind kind, bool is_success) {
    return (struct audit_event){.kind = kind,
                                .outcome = is_success ? AUDIT_SUCCESS : AUDIT_FAILURE,
                                .user = BYTES_LITERAL(SERVER_AS_USER),
                                .address = BYTES_LITERAL(SERVER_AS_ADDRESS)};
}

/* The caller deinits the line. */
static struct buffer format_now(const struct audit_event *event) {
    struct buffer line = {.account = LEDGER_CLIENTS};
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    audit_event_format(event, now, &line);
    return line;
}

/* The lock is held. While the file is slow, half of the queue is reserved for changes. */
static void enqueue(void *arg, const struct audit_event *event) {
    struct audit_log *log = arg;
    struct buffer line = format_now(event);
    audit_writer_add(log->writer, buffer_view(&line),
                     can_be_summarized(event) ? AUDIT_QUEUE_BYTES / 2 : AUDIT_QUEUE_BYTES);
    buffer_deinit(&line);
}

void audit_log_write(struct audit_log *log, const struct audit_event *event) {
    if (getpid() != log->pid) return;
    pthread_mutex_lock(&log->lock);
    if (!can_be_summarized(event) ||
        audit_floods_admit(&log->floods, event, clock_monotonic_ms())) {
        enqueue(log, event);
    } else {
        log->summarized_count++;
    }
    pthread_mutex_unlock(&log->lock);
}

void audit_log_add(struct audit_log *log, const struct audit_event *event) {
    if (audit_log_wants(log, event->kind)) audit_log_write(log, event);
}

void audit_log_add_own(struct audit_log *log, enum audit_kind kind, const char *reason,
                       bool is_success) {
    struct audit_event event = event_of_server(kind, is_success);
    event.reason = reason;
    audit_log_add(log, &event);
}

void audit_log_note_new_kinds(struct audit_log *log) {
    struct buffer arguments = {.account = LEDGER_CLIENTS};
    varint_append_bytes(&arguments, BYTES_LITERAL("audit-log-events"));
    struct audit_event event = event_of_server(AUDIT_OPTION, true);
    event.reason = "shared-state";
    event.arguments = buffer_view(&arguments);
    audit_log_write(log, &event);
    buffer_deinit(&arguments);
}

void audit_log_add_failed_login(struct audit_log *log, const char *address, const char *reason) {
    audit_log_add(log, &(struct audit_event){.kind = AUDIT_FAILED_LOGIN,
                                             .outcome = AUDIT_FAILURE,
                                             .user = BYTES_LITERAL(AUDIT_UNKNOWN_USER),
                                             .address = bytes_of_text(address),
                                             .reason = reason});
}

static bool changes_kinds(const struct audit_event *event) {
    struct bytes rest = event->arguments;
    for (struct bytes name; event->kind == AUDIT_OPTION && varint_take_bytes(&rest, &name);) {
        if (bytes_equal_text(name, "audit-log-events")) return true;
    }
    return false;
}

void audit_log_add_shared(struct audit_log *log, struct bytes description, const char *node) {
    struct audit_event event;
    if (!audit_event_decode(description, &event)) return;
    event.node = bytes_of_text(node);
    // The change itself may be in force already, and must not hide its own line.
    if (audit_log_wants(log, event.kind) || (log != NULL && log->is_on && changes_kinds(&event)))
        audit_log_write(log, &event);
}

/* The lock is held. While the file fails, each call tries again, so the line needs no later event. */
static void report_losses(struct audit_log *log) {
    struct audit_event event = event_of_server(AUDIT_LOST, false);
    event.count = audit_writer_unreported_count(log->writer);
    if (event.count == 0) return;
    struct buffer line = format_now(&event);
    audit_writer_add_report(log->writer, buffer_view(&line), event.count);
    buffer_deinit(&line);
}

void audit_log_summarize(struct audit_log *log, uint64_t now_ms) {
    if (!log->is_on) return;
    pthread_mutex_lock(&log->lock);
    if (now_ms >= log->summarized_ms + SUMMARY_MS) {
        if (now_ms != UINT64_MAX) log->summarized_ms = now_ms;
        audit_floods_summarize(&log->floods, now_ms, enqueue, log);
        report_losses(log);
    }
    pthread_mutex_unlock(&log->lock);
}

void audit_log_follow_options(struct audit_log *log) {
    ASSERT_WORLD_STOPPED();
    const struct audit_options *options = log->modules->settings.audit;
    if (log->must_reopen || strcmp(options->file, log->file) != 0) {
        log->must_reopen = false;
        audit_log_summarize(log, UINT64_MAX);
        audit_writer_redirect(log->writer, options->file);
        mem_free(log->file);
        log->file = bytes_copy_text(bytes_of_text(options->file));
    }
    log->is_on = options->file[0] != '\0';
    log->kinds = log->is_on ? options->kinds : 0;
}

void audit_log_note_exit(struct audit_log *log) {
    if (log != NULL) log->is_exiting = true;
}
