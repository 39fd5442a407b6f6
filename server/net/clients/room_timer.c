/* A worker's timer. It resumes the clients that wait for memory or for the brake, and closes slow
 * clients whose memory is needed. Memory is freed on any thread and by the kernel, so waiting is polling. */
#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/dispatch/session/long_reply.h"
#include "server/dispatch/session/transaction.h"
#include "server/net/clients/client_internal.h"
#include "server/net/io/socket.h"

enum {
    SMALL_BYTES = 4096, /* No client is closed for so little. */
    SLOW_MS = 1000,     /* A heavy client that keeps others waiting must move, in this time, */
    SLOW_SHARE = 4,     /* this part of its memory. */
    LOOK_MAX_MS = 1000, /* A longer gap between two looks is the server's fault. */
    LONG_STALLED_MS =
        10000, /* For results of writes, and for an overdraft that nobody waits for. */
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
    const struct session *session = &client->session;
    // A client may read QUEUED only after it has sent EXEC.
    if (has_output(client))
        return client->room.is_waiting && client->room.wanted_bytes > 0 &&
               client->out.len < transaction_bytes(session);
    if (session->block != SESSION_NOT_BLOCKED) return session->block == SESSION_BLOCKED_SAVE;
    return client->room.is_waiting || client_is_put_aside(client) || session->awaits_owners;
}

static void note_progress(struct client *client, uint64_t elapsed_ms) {
    struct client_room *room = &client->room;
    if (has_output(client) || room->unread_bytes > 0 || room->link != NULL)
        socket_memory_measure(client);
    uint32_t progress = progress_of(client);
    if (progress != room->progress || is_held_up(client)) {
        room->stalled_ms = 0;
    } else if (room->stalled_ms < LONG_STALLED_MS) {
        room->stalled_ms += (uint32_t)elapsed_ms;
    }
    room->progress = progress;
    room->slow_ms += (uint32_t)elapsed_ms;
    if (!has_output(client) || is_held_up(client) ||
        progress - room->slow_progress >= client_memory(client) / SLOW_SHARE) {
        room->slow_progress = progress;
        room->slow_ms = 0;
    }
}

/* What closing the client would free; 0: it must stay. */
static size_t closable_bytes(const struct client *client, bool is_critical) {
    if (!room_applies(client) || client->session.is_no_evict || client->session.close_now) return 0;
    uint32_t stalled_ms = client->room.stalled_ms;
    if (client_has_results(client))
        return is_critical && stalled_ms >= LONG_STALLED_MS ? client_memory(client) : 0;
    if (stalled_ms < ROOM_STALLED_MS && !(is_critical && client->room.has_pushes)) return 0;
    size_t bytes = client_memory(client) - sizeof(*client) + client_socket_bytes(client);
    // Silence is normal for a subscriber or a blocked client.
    bool is_midway =
        has_output(client) || client->in.len > 0 || client->session.transaction != NULL;
    return is_midway || client->room.has_overdraft || bytes > pressure_share(SHARE_IDLE_CLIENTS)
               ? bytes
               : 0;
}

static void close_stalled(struct client *client) {
    client_note_evicted(client->worker, client);
    if (client->room.unsent_bytes > 0) socket_reset_on_close(client->transport.fd);
    client_kill(client);
}

/* The largest first, by powers of two. */
static void close_largest(struct worker *worker, size_t largest, uint64_t wanted_bytes,
                          bool is_critical) {
    uint64_t freed = 0;
    for (size_t least = largest; least > SMALL_BYTES / 2; least /= 2) {
        for (struct client *client = worker->clients, *next; client != NULL; client = next) {
            if (freed >= wanted_bytes) return;
            next = client->next;
            size_t bytes = closable_bytes(client, is_critical);
            if (bytes < least || bytes <= SMALL_BYTES) continue;
            freed += bytes;
            close_stalled(client);
        }
    }
}

/* Its output alone fills the bound of clients, and will for seconds. */
static bool is_slow_and_heavy(const struct client *client) {
    return client->room.slow_ms >= SLOW_MS && room_applies(client) &&
           !client->session.is_no_evict && !client_has_results(client) &&
           client_memory(client) > pressure_share(SHARE_UNREAD_OUTPUT);
}

/* True: there is a reason to look again soon. */
static bool look_at_clients(struct worker *worker, uint64_t elapsed_ms) {
    const struct network_room *shared = &worker->network->room;
    bool stops_writers = pressure_write_rate(true) == 0;
    bool has_waiters = shared->waiting_count > 0 || stops_writers;
    bool is_critical = room_level() == PRESSURE_CRITICAL;
    bool has_backlog = false;
    uint64_t largest = 0;
    uint64_t closable = 0;
    // A wait that ends between two looks is no reason to close a client.
    bool had_blameless = worker->waiting.had_blameless;
    worker->waiting.had_blameless = shared->blameless_count > 0 || stops_writers;
    for (struct client *client = worker->clients, *next; client != NULL; client = next) {
        next = client->next;
        note_progress(client, elapsed_ms);
        room_settle(client);
        bool delays_write = long_reply_retry_gathering(&client->session);
        has_backlog |= delays_write || client_socket_bytes(client) > 0;
        size_t bytes = closable_bytes(client, is_critical);
        bool delays_others = delays_write || (had_blameless && worker->waiting.had_blameless);
        bool keeps_overdraft = (client->room.has_overdraft || client->room.is_draining) &&
                               (has_waiters || client->room.stalled_ms >= LONG_STALLED_MS);
        // A client that sends on without reading its results would wait for ever.
        bool is_stuck = client->room.is_waiting && !client->transport.wants_input &&
                        client->room.stalled_ms >= LONG_STALLED_MS && !client->session.is_no_evict;
        if ((bytes > 0 && (delays_write || keeps_overdraft)) ||
            (delays_others && is_slow_and_heavy(client)) || is_stuck) {
            close_stalled(client);
        } else {
            closable += bytes;
            largest = max_u64(largest, bytes);
        }
    }
    uint64_t bytes = pressure_client_bytes() + (is_critical ? pressure_get(GAUGE_RESULT_BYTES) : 0);
    uint64_t excess = sub_or_zero(
        bytes, pressure_cap(has_waiters ? SHARE_HEAVY_CLIENT : LEDGER_CLIENTS, UINT64_MAX));
    uint64_t tolerated = pressure_share(SHARE_IDLE_CLIENTS) / worker->network->host.worker_count;
    close_largest(worker, largest, min_u64(excess, sub_or_zero(closable, tolerated)), is_critical);
    return has_backlog || excess > 0;
}

/* -- waiting clients -- */

static void retry(struct session *session, void *arg) {
    (void)arg;
    struct client *client = client_of(session);
    if (session == NULL || client->room.link == NULL) return;
    client->room.has_asked = false;
    bool awaits_input = !client_is_put_aside(client) && !client->is_input_over;
    client_resume(client);
    // It keeps its place in the queue only if it asks again now.
    if (awaits_input && !client->is_dying && client->transport.wants_input && client->in.len > 0)
        client_ask_for_input_room(client);
    if (!client->room.has_asked) room_end_wait(client);
    room_settle(client);
    room_level(); // For the next one.
}

/* Resumes those that have a chance, in their order. */
static void retry_waiting(struct worker *worker, bool retries_all) {
    struct network *network = worker->network;
    uint64_t bytes = 0;
    bool has_overdraft = !atomic_load(&network->room.is_overdrawn);
    bool is_short = room_level() != PRESSURE_NORMAL;
    for (struct client *client = worker->waiting.first; client != NULL;
         client = client->room.next) {
        size_t wanted = client->room.wanted_bytes;
        if (client->wait == WAIT_BRAKE) {
            // The command itself asks the brake.
        } else if (wanted == 0 ? !is_short : pressure_fits(PRESSURE_BUFFER, bytes + wanted)) {
            bytes += wanted;
        } else if (has_overdraft && wanted > 0 && !has_output(client) &&
                   room_may_take_overdraft(client)) {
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
    if (!pressure_is_limited() && queue->period_ms == 0) return;
    uint64_t elapsed_ms = clock_monotonic_ms() - queue->looked_ms;
    bool looks = elapsed_ms >= ROOM_LOOK_MS - ROOM_RETRY_MS;
    bool goes_on = true;
    if (looks) {
        queue->looked_ms += elapsed_ms;
        goes_on = pressure_is_limited() &&
                  look_at_clients(worker, elapsed_ms < LOOK_MAX_MS ? elapsed_ms : LOOK_MAX_MS);
    }
    if (queue->first != NULL) return retry_waiting(worker, looks);
    loop_timer_stop(queue->timer);
    queue->period_ms = 0;
    if (goes_on) room_start_timer(worker, ROOM_LOOK_MS);
}
