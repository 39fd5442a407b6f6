/* Writes a client's output to its socket, at the end of each event-loop iteration. */
#include <errno.h>

#include "server/acl/user_stats.h"
#include "server/base/clock.h"
#include "server/dispatch/execution/fence.h"
#include "server/dispatch/session/file_save.h"
#include "server/dispatch/session/long_reply.h"
#include "server/journal/journal.h"
#include "server/net/clients/client_internal.h"

enum {
    PIECES_A_WRITE = 64,
    REPLY_WRITE_MAX =
        1 << 19, /* Bytes for one client in an iteration, since others may be waiting. */
    FEED_WRITE_MAX = 1 << 18, /* Bytes by which a replica catches up in an iteration. */
    SHORT_WRITE_MAX = 8192,   /* For `timeout`, a client has received such a write at once. */
};

/* A replica's `active_ms` proves that it is alive, which a write to it does not. */
static void note_write(struct client *client, size_t len) {
    client->worker->stats.writes++;
    client->worker->stats.output_bytes += len;
    user_stats_add_output(&client->session, len);
    client->output_bytes += len;
    if (pressure_is_limited() && socket_memory_note_write(client, len))
        room_start_timer(client->worker, ROOM_LOOK_MS);
    if (client->session.kind != SESSION_NORMAL) return;
    client->session.active_ms = clock_monotonic_ms();
    if (len > SHORT_WRITE_MAX) client->send_queue_bytes = SEND_QUEUE_UNKNOWN;
}

static NOINLINE ssize_t write_to_stream(struct client *client, const struct iovec *piece) {
    size_t taken = client->worker->network->forwarding->write(
        &client->session, bytes_of(piece->iov_base, piece->iov_len));
    client->output_bytes += taken;
    return (ssize_t)taken;
}

/* Shortens the pieces to `left` bytes, and returns their number. */
static NOINLINE int cut_pieces(struct iovec *pieces, int count, size_t left) {
    int kept = 0;
    for (; kept < count && left > 0; kept++) {
        if (pieces[kept].iov_len > left) pieces[kept].iov_len = left;
        left -= pieces[kept].iov_len;
    }
    return kept;
}

/* Writes some bytes. Returns how many; 0 if the socket is full, -1 if the connection has failed. */
static ssize_t write_some(struct client *client, struct iovec *pieces, int count) {
    if (UNLIKELY(client->session.forwarding == FORWARDING_STREAM))
        return write_to_stream(client, pieces);
    if (UNLIKELY(client->room.has_small_send_buffer) ||
        (pressure_is_limited() &&
         client->room.socket_bytes + client_unsent_bytes(client) > ROOM_CROWDED_BYTES))
        count = cut_pieces(pieces, count, socket_memory_write_max(client));
    while (count > 0) {
        ssize_t sent = transport_write_pieces(&client->transport, pieces, count);
        if (sent >= 0) {
            note_write(client, (size_t)sent);
            return sent;
        }
        if (errno == EINTR) continue;
        if (errno == EAGAIN) break;
        disconnect_lose_output(client);
        return -1;
    }
    if (client->send_queue_bytes == 0) client->send_queue_bytes = SEND_QUEUE_UNKNOWN;
    return 0;
}

/* Returns how much of the output may be sent. */
static size_t open_output(struct client *client) {
    const struct network *network = client->worker->network;
    uint64_t gate = atomic_load_explicit(&network->gate, memory_order_acquire);
    if (client->session.stamp.slot_groups != 0 &&
        UNLIKELY(fence_doubts_replies(network->dispatcher, &client->session) ||
                 acknowledged_offset(&client->session) > atomic_load(&network->doubted_offset)))
        client->is_disowned = true;
    if (LIKELY(client->session.write_position <= gate && !client->is_disowned &&
               !atomic_load_explicit(&network->acks->is_on, memory_order_relaxed) &&
               !awaits_feeder(client, acknowledged_offset(&client->session)))) {
        client->held_end = 0;
        client->session.stamp.slot_groups = 0;
        held_note_passed(client);
        return client->out.len;
    }
    return held_open_output(client);
}

/* Frees the part that was sent, for clients whose output never becomes empty. */
static void drop_sent(struct client *client) {
    if (client->out_sent == 0) return;
    buffer_consume(&client->out, client->out_sent);
    loans_shift(&client->loans, client->out_sent);
    client->held_end -= client->out_sent;
    client->open_end = 0;
    client->out_sent = 0;
}

enum flush_result {
    FLUSHED,              /* Everything was written. */
    FLUSH_SOCKET_IS_FULL, /* Or other clients come first, or the client is gone. */
    FLUSH_IS_HELD,        /* The rest waits for the disk or replicas. */
};

static enum flush_result flush_replies(struct client *client) {
    size_t end = open_output(client);
    // A stream has no socket that would bring it back, and a limit of its own.
    bool is_long = UNLIKELY(client_unsent_bytes(client) > REPLY_WRITE_MAX) &&
                   client->session.forwarding != FORWARDING_STREAM &&
                   loop_is_current(client->worker->loop);
    size_t allowance = REPLY_WRITE_MAX;
    while (client->out_sent < end) {
        struct iovec pieces[PIECES_A_WRITE];
        int count = loans_gather(&client->loans, client->out_sent, end, pieces, PIECES_A_WRITE);
        if (UNLIKELY(is_long)) count = cut_pieces(pieces, count, allowance);
        ssize_t sent = count == 0 ? 0 : write_some(client, pieces, count);
        if (sent <= 0) {
            client->open_end = end;
            return FLUSH_SOCKET_IS_FULL;
        }
        allowance -= (size_t)sent;
        client->out_sent = loans_advance(&client->loans, client->out_sent, (size_t)sent);
    }
    if (UNLIKELY(end < client->out.len)) {
        drop_sent(client);
        return FLUSH_IS_HELD;
    }
    client->soft_since_ms = 0;
    client_return_output_buffer(client);
    return FLUSHED;
}

static enum flush_result flush_feed(struct client *client) {
    // With a fixed allowance, a replica would fall ever further behind a crowd that writes long values.
    const struct worker *worker = client->worker;
    size_t allowance = FEED_WRITE_MAX + worker->read_bytes * worker->network->host.worker_count;
    if (client->session.kind == SESSION_REPLICA) allowance += feeder_overdue_bytes(worker);
    while (client->feed != NULL) {
        struct bytes bytes = client->feed->peek(client->feed_state);
        if (bytes.len == 0) return FLUSHED;
        if (allowance == 0) return FLUSH_SOCKET_IS_FULL;
        size_t len = bytes.len < allowance ? bytes.len : allowance;
        ssize_t sent = write_some(client, &(struct iovec){(void *)bytes.data, len}, 1);
        if (sent <= 0) return FLUSH_SOCKET_IS_FULL;
        if (client->feed != NULL) client->feed->advance(client->feed_state, (size_t)sent);
        allowance -= (size_t)sent;
    }
    return FLUSHED;
}

/* One piece per event-loop iteration, so that others are served in between. */
static NOINLINE void continue_long_reply(struct client *client) {
    client_take_output_buffer(client);
    client->has_piece = true;
    // The worker may be parked while it waits for the slot, and busy.c must then leave the client alone.
    bool was_in_work = client->is_in_work;
    client->is_in_work = true;
    size_t before = client->out.len;
    enum long_reply_progress progress =
        long_reply_continue(client->worker->dispatch, &client->session);
    client->is_piece_delayed = progress == LONG_REPLY_IS_DELAYED;
    client->is_in_work = was_in_work;
    client->long_reply_bytes += client->out.len - before;
    uint64_t limit = client_output_limit(client)->hard_bytes;
    if (client->session.reply.is_cut || (limit != 0 && client->long_reply_bytes > limit)) {
        client_close_over_output_limit(client);
    } else if (progress == LONG_REPLY_IS_OVER) {
        network_resume(client->worker->network, &client->session);
    }
}

static void note_output_gone(struct client *client) {
    if (UNLIKELY(client->session.awaits_owners))
        client->worker->network->forwarding->drained(&client->session);
    if (LIKELY(client->wait != WAIT_OUTPUT)) return;
    client->wait = WAIT_NONE;
    network_resume(client->worker->network, &client->session);
}

/* The connection has failed, but its commands still run. */
static NOINLINE void discard_output(struct client *client) {
    transport_watch_output(&client->transport, false);
    held_leave(client);
    client_return_output_buffer(client);
    buffer_deinit(&client->session.behind);
    note_output_gone(client);
    if (client->session.close_after_reply) {
        client_kill(client);
    } else if (client->session.long_reply != NULL) {
        client->is_piece_delayed =
            long_reply_is_delayed(client->worker->dispatch, &client->session);
        if (client->is_piece_delayed) return;
        long_reply_forget(&client->session);
        network_resume(client->worker->network, &client->session);
    }
}

/* It has deleted its own shared user, and the other nodes have yet to confirm that. */
static bool awaits_last_reply(const struct session *session) {
    return session->block == SESSION_BLOCKED_CLUSTER && session->access == SESSION_ACCESS_NONE;
}

void client_flush(struct client *client) {
    if (client->is_dying) return;
    if (UNLIKELY(client->is_output_lost)) {
        discard_output(client);
        return;
    }
    if (UNLIKELY(client->session.holds_output || file_save_holds_output(&client->session))) {
        transport_watch_output(&client->transport, false);
        return;
    }
    enum flush_result result = flush_replies(client);
    if (LIKELY(result == FLUSHED)) result = flush_feed(client);
    if (client->is_dying || UNLIKELY(client->is_output_lost)) return;
    if (UNLIKELY(client->session.close_after_reply)) client->transport.may_defer = false;
    if (UNLIKELY(!transport_flush(&client->transport))) result = FLUSH_SOCKET_IS_FULL;
    bool is_done = result == FLUSHED;
    if (is_done) note_output_gone(client);
    bool is_buffering = client_buffers_long_reply(client);
    if (UNLIKELY(client->session.long_reply != NULL) && (is_done || is_buffering)) {
        continue_long_reply(client);
        if (client->is_dying) return;
        if (client->is_piece_delayed) {
            transport_watch_output(&client->transport, result == FLUSH_SOCKET_IS_FULL);
            return;
        }
        transport_watch_output(&client->transport, result != FLUSH_IS_HELD);
        // The socket may stay full, so the mailbox brings the client back for the next piece.
        // A stream has no socket that would.
        bool has_no_event = is_done && client->session.forwarding == FORWARDING_STREAM;
        if ((is_buffering || has_no_event) && client->session.long_reply != NULL)
            network_resume(client->worker->network, &client->session);
        return;
    }
    if (is_done && client->session.close_after_reply && client->offload == NULL &&
        !awaits_last_reply(&client->session)) {
        client_kill(client);
        return;
    }
    transport_watch_output(&client->transport, result == FLUSH_SOCKET_IS_FULL);
}

NOINLINE void worker_feed_links(struct worker *worker) {
    if (worker->replica_links == NULL) return;
    uint64_t offset = journal_offset(worker->network->modules->journal);
    bool has_fed_all = true;
    for (struct client *link = worker->replica_links, *next; link != NULL; link = next) {
        next = link->next_replica_link;
        if (link->is_in_work)
            has_fed_all = false;
        else
            client_flush(link);
    }
    if (has_fed_all && feeder_note_fed(worker, offset, clock_ticks()))
        network_recheck_held(worker->network);
}

static FLATTEN void flush_each(struct worker *worker) {
    while (worker->pending != NULL) {
        struct client *client = worker->pending;
        worker->pending = client->next_pending;
        client->is_pending = false;
        client->transport.may_defer = client->session.long_reply == NULL;
        client_flush(client);
        client->transport.may_defer = false;
        client_note_memory(client);
    }
}

void client_flush_pending(struct worker *worker) {
    const struct network *network = worker->network;
    uint64_t moves = atomic_load(&network->release_count);
    if (UNLIKELY(atomic_load_explicit(&network->acks->is_on, memory_order_relaxed)))
        held_ask_ahead(worker);
    // Replies may still wait for a worker whose last link has been closed.
    bool feeds = worker->replica_links != NULL ||
                 atomic_load_explicit(&worker->feeder.is_awaited, memory_order_relaxed);
    uint64_t offset = feeds ? feeder_queue_links(worker) : 0;
    flush_each(worker);
    if (feeds && feeder_note_fed(worker, offset, 0)) network_recheck_held(worker->network);
    worker->read_bytes = 0;
    if (LIKELY(worker->held == NULL)) return;
    if (worker->needs_offset > 0) held_ask(worker);
    // The thread that releases replies checks this word afterwards; this thread checks the number of
    // moves after setting the word.
    atomic_store(&worker->has_held, true);
    if (atomic_load(&network->release_count) == moves) return;
    held_recheck(worker);
    flush_each(worker);
}
