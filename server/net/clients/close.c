/* Closing a client, and freeing it. */
#include "server/audit/audit_log.h"
#include "server/dispatch/execution/fence.h"
#include "server/dispatch/execution/offload.h"
#include "server/dispatch/execution/suspension.h"
#include "server/dispatch/session/blocking.h"
#include "server/dispatch/session/long_reply.h"
#include "server/dispatch/session/monitor.h"
#include "server/dispatch/session/tracking.h"
#include "server/dispatch/session/transaction.h"
#include "server/net/clients/client_internal.h"
#include "server/pubsub/pubsub.h"

void client_cancel_offload(const struct client *client) {
    if (client->offload != NULL) client->offload->is_cancelled = true;
}

/* Ends the connection. The memory is freed at the end of the iteration, because callers further up the
 * stack may still use it. */
NOINLINE void client_kill(struct client *client) {
    if (client->is_dying) return;
    struct worker *worker = client->worker;
    pthread_mutex_lock(&worker->by_id_lock);
    client->is_dying = true;
    pthread_mutex_unlock(&worker->by_id_lock);
    transport_watch_input(&client->transport, false);
    transport_watch_output(&client->transport, false);
    ev_timer_stop(loop_ev(worker->loop), &client->block_timer);
    // A command whose answer was ready finds the client gone.
    client->session.block = SESSION_NOT_BLOCKED;
    blocking_note_gone(&client->session);
    client_cancel_offload(client);
    client_set_wait(client, WAIT_NONE);
    fence_release_request(worker->network->dispatcher, &client->session);
    if (client->feed != NULL) client->feed->closed(client->feed_state);
    pubsub_forget(worker->network->modules->pubsub, &client->session);
    monitor_forget(worker->network->dispatcher, &client->session);
    tracking_stop(worker->network->dispatcher, &client->session);
    client->feed = NULL;
    held_leave(client);
    client_forget_memory(client);
    if (UNLIKELY(client->unauthenticated_bytes != 0))
        atomic_fetch_sub(&worker->network->unauthenticated_bytes, client->unauthenticated_bytes);
    client->unauthenticated_bytes = 0;
    if (client->residence != RESIDENCE_HOME) handover_forget_visitor(client);
    client_leave_list(client);
    client->next = worker->dying;
    worker->dying = client;
    if (client->session.kind == SESSION_REPLICA) {
        atomic_fetch_sub(&worker->network->replica_count, 1);
        feeder_remove_link(client);
    }
    if (client->session.forwarding == FORWARDING_STREAM)
        atomic_fetch_sub(&worker->network->stream_count, 1);
    if (client->has_priority) atomic_fetch_sub(&worker->network->priority_count, 1);
    atomic_fetch_sub(&worker->network->client_count, 1);
}

void client_kill_and_drop_output(struct client *client) {
    if (client->is_in_command) { // The output of its own command, or of evictions for it.
        client->session.close_now = client->session.reply.is_muted = true;
        return;
    }
    client_kill(client);
    // One message may exceed the limit of many clients, and each of them has large buffers.
    if (!client->is_in_work) {
        client_return_output_buffer(client);
        buffer_deinit(&client->session.behind);
    }
}

/* The list may have been dropped already, when the worker ends. */
static void cancel_departure(struct client *client) {
    struct client **link = &client->worker->departing;
    while (*link != NULL && *link != client)
        link = &(*link)->next_departing;
    if (*link != NULL) *link = client->next_departing;
}

static void client_free(struct client *client) {
    struct worker *worker = client->worker;
    if (UNLIKELY(client->is_departing)) cancel_departure(client);
    client_leave_bucket(client);
    if (client->session.forwarding_state != NULL)
        worker->network->forwarding->closed(&client->session);
    blocking_forget(worker->network->dispatcher, &client->session, false);
    transaction_unwatch(dispatcher_databases(worker->network->dispatcher), &client->session, false);
    long_reply_forget(&client->session);
    audit_log_note_close(worker->network->modules->audit, &client->session);
    session_deinit(&client->session);
    buffer_deinit(&client->in);
    buffer_deinit(&client->out);
    loans_truncate(&client->loans, 0);
    // Last: once the peer sees the end, nothing is given to the client or counted for it any more.
    transport_close(&client->transport);
    ledger_free(LEDGER_CLIENTS, client);
}

void client_free_dying(struct worker *worker) {
    struct client **link = &worker->dying;
    while (*link != NULL) {
        struct client *client = *link;
        struct session *session = &client->session;
        bool needs_slots =
            session->watches != NULL || session->waiter != NULL || session->long_reply != NULL;
        if (UNLIKELY(client->offload != NULL) ||
            (UNLIKELY(needs_slots) && suspension_delays_session(worker->dispatch, session))) {
            transport_shutdown(&client->transport);
            link = &client->next;
        } else {
            *link = client->next;
            client_free(client);
        }
    }
}
