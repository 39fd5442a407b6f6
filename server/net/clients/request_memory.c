/* The memory policy around one request: asks for memory before it runs, and reviews the client's output
 * afterwards. room_needs.c knows how much a request needs, and room.c decides. */
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/consume.h"
#include "server/net/clients/client_internal.h"

/* -- before -- */

/* The source of a slot move needs only the outcome of a change. A popped value would travel back, and
 * exceed the source's limit for a reply. */
static enum dispatch_result execute_import(struct client *client,
                                           const struct command_request *request) {
    struct session *session = &client->session;
    const struct command_entry *entry = request->entry;
    bool is_change =
        entry != NULL && (command_is_exec(entry->row) ||
                          (entry->has_keys && (entry->row->flags & COMMAND_WRITE) != 0));
    if (!is_change) return dispatch_execute(client->worker->dispatch, session, request);
    struct buffer error = {0};
    session->reply.is_muted = true;
    session->reply.muted_error = &error;
    enum dispatch_result result = dispatch_execute(client->worker->dispatch, session, request);
    session->reply.is_muted = false;
    session->reply.muted_error = NULL;
    if (result == DISPATCH_DONE) reply_muted_outcome(&session->reply, buffer_view(&error));
    buffer_deinit(&error);
    return result;
}

static enum dispatch_result execute_granted(struct client *client,
                                            const struct command_request *request, bool has_run) {
    struct session *session = &client->session;
    struct dispatch_worker *dispatch = client->worker->dispatch;
    client->room.reply_bytes = 0;
    command_room_set_repeating(dispatch, has_run ? session : NULL);
    command_room_set_waited(dispatch, client_deferred_ms(client));
    enum dispatch_result result = session->kind == SESSION_IMPORTER
                                      ? execute_import(client, request)
                                      : dispatch_execute(dispatch, session, request);
    command_room_set_repeating(dispatch, NULL);
    command_room_set_waited(dispatch, 0);
    ledger_reserve(0);
    return result;
}

NOINLINE enum dispatch_result request_memory_execute(struct client *client,
                                                     const struct command_request *request) {
    struct session *session = &client->session;
    struct dispatch_worker *dispatch = client->worker->dispatch;
    if (room_brake_delays(client, request)) {
        session_defer(session, WAIT_BRAKE);
        return DISPATCH_DEFERRED;
    }
    bool has_run = session_deferral(session)->has_run;
    bool is_large_import = session->kind == SESSION_IMPORTER && pressure_is_limited() &&
                           request->wire.len >= COMMAND_ROOM_STEP;
    enum pressure_verdict verdict =
        room_applies(client) || is_large_import ? room_for_command(client, request) : PRESSURE_GO;
    enum dispatch_result result = DISPATCH_DEFERRED;
    if (LIKELY(verdict == PRESSURE_GO)) {
        room_end_wait(client);
        result = execute_granted(client, request, has_run);
    } else if (verdict == PRESSURE_REFUSE) {
        room_end_wait(client);
        dispatch_refuse_for_memory(dispatch, session, request->entry);
        result = DISPATCH_DONE;
    } else {
        session_defer(session, WAIT_MEMORY);
    }
    if (result != DISPATCH_DEFERRED && result != DISPATCH_OFFLOADED)
        client->room.complete_bytes = 0;
    consume_end(dispatch);
    session->reply.may_repeat = false;
    return result;
}

/* -- afterwards -- */

/* Whether the reply that begins at `from` carries data of a write, and not only its outcome. */
static bool is_result(const struct client *client, size_t from) {
    if (!client->session.reply.is_of_write || from >= client->out.len) return false;
    uint8_t type = client->out.data[from];
    return type != '+' && type != ':' && type != '-';
}

NOINLINE void request_memory_review_long_output(struct client *client,
                                                const struct command_entry *entry,
                                                struct output_mark before, size_t rest_bytes) {
    const struct reply_writer *reply = &client->session.reply;
    if (reply->uses_headroom || is_result(client, before.len)) client_keep_results(client);
    if (client_unsent_bytes(client) > before.unsent_bytes + ROOM_FREE_BYTES)
        room_note_reply(client, entry);
    // A request that comes later must not add to a large result either.
    bool has_more = rest_bytes > 0 || reply->uses_headroom;
    if (!client->is_dying && client_is_over_output_limit(client)) {
        client_close_over_output_limit(client);
    } else if (has_more && client_may_run(client) && client_must_read_first(client, rest_bytes)) {
        client->wait = WAIT_OUTPUT;
    }
}
