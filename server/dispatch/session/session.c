#include "server/dispatch/session/session.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/dispatch/session/transaction.h"

void session_init(struct session *session, uint64_t id, struct buffer *out) {
    *session = (struct session){
        .id = id,
        .out = out,
        .behind = {.account = LEDGER_CLIENTS},
        .reply = {.out = out, .resp = 2},
        .created_ms = clock_monotonic_ms(),
    };
    session->active_ms = session->created_ms;
}

void session_trust(struct session *session) {
    session->is_authenticated = true;
    session->access = SESSION_ACCESS_ALL;
    session->user = NULL;
}

struct reply_writer session_push(struct session *session) {
    bool is_amid = session->is_answering || session->is_in_steps || session->long_reply != NULL;
    return (struct reply_writer){
        .out = is_amid ? &session->behind : session->out,
        .loans = session->reply.loans,
        // The node of a forwarded client must be able to tell pushes from replies.
        .resp = session->forwarding == FORWARDING_STREAM ? 3 : session->reply.resp,
        // Its connection ends with its command, which may say much before that.
        .is_muted = session->close_now || session->reply.is_cut,
    };
}

NOINLINE void session_append_pushed(struct session *session) {
    if (session->long_reply != NULL || session->is_in_steps) return;
    buffer_append_bytes(session->out, buffer_view(&session->behind));
    buffer_deinit(&session->behind);
}

void session_receive_pushes(struct session *session, bool in_transaction) {
    if (session->pushes == NULL) return;
    bool was_answering = session->is_answering;
    if (!in_transaction) session_answered(session);
    push_queue_drain(session->pushes);
    session->is_answering = was_answering;
}

void session_deinit(struct session *session) {
    transaction_discard(session);
    buffer_deinit(&session->behind);
    ledger_free(LEDGER_CLIENTS, session->name);
    ledger_free(LEDGER_CLIENTS, session->lib_name);
    ledger_free(LEDGER_CLIENTS, session->lib_version);
    session->name = session->lib_name = session->lib_version = NULL;
}
