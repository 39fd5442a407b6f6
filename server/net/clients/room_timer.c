/* A worker's timer under a memory limit. It resumes the clients that wait for memory, and closes stalled
 * clients whose memory is needed. Memory is freed on any thread and by the kernel, so waiting is polling. */
#include "server/base/clock.h"
#include "server/dispatch/session/long_reply.h"
#include "server/net/clients/client_internal.h"
#include "server/net/io/socket.h"

enum {
    SMALL_BYTES = 4096, /* No client is closed for so little. */
    STALLED_SHARE = 8,  /* Of the bound: stalled clients may keep so much in any case. */
    LOOK_MAX_MS = 1000, /* A longer gap between two looks is the server's fault. */
    OVERDRAFT_STALLED_MS =
        10000, /* Even if no client waits: the limit of data may be lower for it. */
};

/* -- stalled clients -- */

static bool has_output(const struct client *client) {
    return client_unsent_bytes(client) + client->room.unsent_bytes > 0;
}

/* A client that leaves its replies unread makes no progress by sending a little. */
static uint32_t progress_of(const struct client *client) {
    uint64_t input = has_output(client) ? client->input_bytes / READ_BUFFER : client->input_bytes;
    return (uint32_t)(client->output_bytes - client->room.unsent_bytes + input);
}

static bool is_held_up(const struct client *client) {
    if (client->gate_end != 0) return true;
    if (has_output(client)) return false;
    const struct session *session = &client->session;
    if (session->block != SESSION_NOT_BLOCKED) return session->block == SESSION_BLOCKED_SAVE;
    return client->room.link != NULL || client->is_put_aside || session->awaits_owners;
}

static void note_progress(struct client *client, uint64_t elapsed_ms) {
    struct client_room *room = &client->room;
    if (has_output(client) || room->unread_bytes > 0 || room->link != NULL)
        socket_memory_measure(client);
    uint32_t progress = progress_of(client);
    if (progress != room->progress || is_held_up(client)) {
        room->stalled_ms = 0;
    } else if (room->stalled_ms < OVERDRAFT_STALLED_MS) {
        room->stalled_ms += (uint32_t)elapsed_ms;
    }
    room->progress = progress;
}

/* What closing the client would free; 0: it must stay. */
static size_t stalled_bytes(const struct client *client) {
    if (client->room.stalled_ms < ROOM_STALLED_MS || !room_applies(client) ||
        client->session.is_no_evict || client->session.close_now || client_has_results(client))
        return 0;
    size_t bytes = client_memory(client) - sizeof(*client) + client_socket_bytes(client);
    // Silence is normal for a subscriber or a blocked client.
    bool is_midway =
        has_output(client) || client->in.len > 0 || client->session.transaction != NULL;
    return is_midway || client->room.has_overdraft ||
                   bytes > ledger_bound(LEDGER_CLIENTS) / STALLED_SHARE
               ? bytes
               : 0;
}

static void close_stalled(struct client *client) {
    client_note_evicted(client->worker, client);
    if (client->room.unsent_bytes > 0) socket_reset_on_close(client->transport.fd);
    client_kill(client);
}

/* The largest first, by powers of two. */
static void close_largest(struct worker *worker, size_t largest, uint64_t wanted_bytes) {
    uint64_t freed = 0;
    for (size_t least = largest; least > SMALL_BYTES / 2; least /= 2) {
        for (struct client *client = worker->clients, *next; client != NULL; client = next) {
            if (freed >= wanted_bytes) return;
            next = client->next;
            size_t bytes = stalled_bytes(client);
            if (bytes < least || bytes <= SMALL_BYTES) continue;
            freed += bytes;
            close_stalled(client);
        }
    }
}

/* True: there is a reason to look again soon. */
static bool look_at_clients(struct worker *worker, uint64_t elapsed_ms) {
    struct network *network = worker->network;
    bool has_waiters = atomic_load(&network->room.waiting_count) > 0;
    bool has_backlog = false;
    size_t largest = 0;
    uint64_t stalled = 0;
    for (struct client *client = worker->clients, *next; client != NULL; client = next) {
        next = client->next;
        note_progress(client, elapsed_ms);
        room_settle(client);
        bool delays_write = long_reply_retry_gathering(&client->session);
        has_backlog |= delays_write || client_socket_bytes(client) > 0;
        size_t bytes = stalled_bytes(client);
        bool is_in_way = client->room.has_overdraft &&
                         (has_waiters || client->room.stalled_ms >= OVERDRAFT_STALLED_MS);
        if (bytes > 0 && (delays_write || is_in_way)) {
            close_stalled(client);
        } else {
            stalled += bytes;
            if (bytes > largest) largest = bytes;
        }
    }
    uint64_t bound = ledger_bound(LEDGER_CLIENTS);
    uint64_t allowed = has_waiters ? bound / 4 : bound;
    uint64_t bytes = bound == 0 ? 0 : room_bounded_bytes(network);
    uint64_t tolerated = bound / STALLED_SHARE / network->host.worker_count;
    if (bytes > allowed && stalled > tolerated)
        close_largest(worker, largest,
                      bytes - allowed < stalled - tolerated ? bytes - allowed
                                                            : stalled - tolerated);
    return has_backlog || bytes > allowed;
}

/* -- waiting clients -- */

static void retry(struct session *session, void *arg) {
    (void)arg;
    struct client *client = client_of(session);
    if (session == NULL || client->room.link == NULL) return;
    client->room.has_asked = false;
    bool awaits_input = !client->is_put_aside && !client->is_input_over;
    client_resume(client);
    // It keeps its place in the queue only if it asks again now.
    if (awaits_input && !client->is_dying && client->transport.wants_input && client->in.len > 0)
        client_ask_for_input_room(client);
    if (!client->room.has_asked) room_end_wait(client);
    room_settle(client);
    room_is_short(client->worker->network); // For the next one.
}

/* Resumes those that have a chance, in their order. */
static void retry_waiting(struct worker *worker, bool retries_all) {
    struct network *network = worker->network;
    uint64_t bytes = room_bounded_bytes(network);
    bool has_overdraft = !atomic_load(&network->room.is_overdrawn);
    bool is_short = room_is_short(network);
    for (struct client *client = worker->waiting.first; client != NULL;
         client = client->room.next) {
        size_t wanted = client->room.wanted_bytes;
        if (wanted == 0 ? !is_short : room_fits(bytes, wanted)) {
            bytes += wanted;
        } else if (has_overdraft && wanted > 0 && !has_output(client)) {
            has_overdraft = false;
        } else if (!retries_all && !client->room.has_overdraft) {
            continue;
        }
        session_host_post(&network->host, client->session.id, retry, NULL);
    }
}

void room_on_timer(void *arg) {
    struct worker *worker = arg;
    struct room_queue *queue = &worker->waiting;
    if (ledger_bound(LEDGER_CLIENTS) == 0 && queue->period_ms == 0) return;
    uint64_t elapsed_ms = clock_monotonic_ms() - queue->looked_ms;
    bool looks = elapsed_ms >= ROOM_LOOK_MS - ROOM_RETRY_MS;
    bool goes_on = true;
    if (looks) {
        queue->looked_ms += elapsed_ms;
        goes_on = look_at_clients(worker, elapsed_ms < LOOK_MAX_MS ? elapsed_ms : LOOK_MAX_MS);
    }
    if (queue->first != NULL) return retry_waiting(worker, looks);
    loop_timer_stop(queue->timer);
    queue->period_ms = 0;
    if (goes_on) room_start_timer(worker, ROOM_LOOK_MS);
}
