#include "server/dispatch/session/monitor.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/pressure/pressure.h"
#include "server/command/secrets.h"
#include "server/dispatch/worker_internal.h"

void monitor_add(struct dispatcher *dispatcher, struct session *session) {
    if (session->is_monitor) return;
    session->is_monitor = true;
    pthread_mutex_lock(&dispatcher->monitors_lock);
    session_ids_add(&dispatcher->monitors, session->id);
    atomic_fetch_add(&dispatcher->monitor_count, 1);
    pthread_mutex_unlock(&dispatcher->monitors_lock);
}

void monitor_forget(struct dispatcher *dispatcher, struct session *session) {
    if (!session->is_monitor) return;
    session->is_monitor = false;
    pthread_mutex_lock(&dispatcher->monitors_lock);
    session_ids_remove(&dispatcher->monitors, session->id);
    atomic_fetch_sub(&dispatcher->monitor_count, 1);
    pthread_mutex_unlock(&dispatcher->monitors_lock);
}

/* Writes a word in quotes, with unprintable characters escaped. */
static void append_quoted(struct buffer *out, struct bytes word) {
    static const char named[] = "\n\r\t\a\b\"\\";
    static const char letters[] = "nrtab\"\\";
    buffer_append_text(out, " \"");
    size_t plain_from = 0;
    for (size_t i = 0; i < word.len; i++) {
        uint8_t byte = word.data[i];
        if (byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\') continue;
        buffer_append(out, word.data + plain_from, i - plain_from);
        plain_from = i + 1;
        const char *found = byte == '\0' ? NULL : strchr(named, byte);
        if (found != NULL) {
            buffer_append_u8(out, '\\');
            buffer_append_u8(out, (uint8_t)letters[found - named]);
        } else {
            buffer_append_format(out, "\\x%02x", byte);
        }
    }
    if (plain_from < word.len) buffer_append_bytes(out, bytes_from(word, plain_from));
    buffer_append_u8(out, '"');
}

static void deliver_line(struct session *session, const struct push_content *content) {
    if (session == NULL) return;
    struct reply_writer reply = session_push(session);
    reply.is_muted |= session->reply_mode == SESSION_REPLY_OFF;
    reply_raw(&reply, content->parts[0]);
}

static void close_monitor(struct session *session, void *owner) {
    (void)owner;
    session->reply.is_cut = true;
}

static const struct push_type line_push = {PUSH_MONITOR, deliver_line, close_monitor};

void monitor_feed(struct dispatch_worker *worker, const struct command_context *context) {
    if ((context->command->flags & (COMMAND_SKIP_MONITOR | COMMAND_ADMIN)) == 0 &&
        worker->room.repeating != context->session)
        monitor_show(worker, context);
}

NOINLINE void monitor_show(struct dispatch_worker *worker, const struct command_context *context) {
    struct dispatcher *dispatcher = worker->dispatcher;
    const struct session *session = context->session;
    struct buffer line = {.account = LEDGER_CLIENTS};
    size_t asked_len = 0;
    int64_t now_us = (int64_t)clock_wall_us();
    buffer_append_format(&line, "+%lld.%06lld [%u %s%s]", (long long)(now_us / 1000000),
                         (long long)(now_us % 1000000), session->db,
                         session->is_unix_socket ? "unix:" : "",
                         context->in_script ? "lua" : session->peer);
    for (uint32_t i = 0; i < context->argc; i++) {
        bool is_secret = command_word_is_secret(dispatcher->modules->config, context->command,
                                                context->argv, context->argc, i);
        // An escape takes four bytes, and the line is copied for the monitors.
        enum { STEP_BYTES = 256 << 10 };
        size_t most = line.len + 4 * context->argv[i].len;
        bool must_ask = most > asked_len + STEP_BYTES;
        if (must_ask) asked_len = most;
        bool is_consumed = i > 1 && worker->consumed.from != NULL && !context->in_script;
        if (is_consumed || (must_ask && !pressure_fits(PRESSURE_WORK, 3 * most))) {
            buffer_append_text(&line, " \"(the rest does not fit into the memory limit)\"");
            break;
        }
        append_quoted(&line, is_secret ? BYTES_LITERAL("(redacted)") : context->argv[i]);
    }
    buffer_append_text(&line, "\r\n");
    const struct push_content content = {.type = &line_push, .parts = {buffer_view(&line)}};
    struct push_batch batch = {.host = dispatcher->modules->host};
    pthread_mutex_lock(&dispatcher->monitors_lock);
    push_batch_add(&batch, &content, dispatcher->monitors.items, dispatcher->monitors.count);
    push_batch_enqueue(&batch);
    pthread_mutex_unlock(&dispatcher->monitors_lock);
    push_batch_finish(&batch);
    buffer_deinit(&line);
}
