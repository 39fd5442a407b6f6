#include "tests/engine/host.h"

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/fence.h"
#include "server/dispatch/execution/suspension.h"
#include "server/dispatch/session/blocking.h"
#include "server/dispatch/session/long_reply.h"
#include "server/dispatch/session/tracking.h"
#include "server/dispatch/session/transaction.h"
#include "tests/engine/schedule.h"

struct host_mail {
    struct host_mail *next;
    uint64_t session_id; /* 0: the worker itself. */
    void (*to_session)(struct session *session, void *arg);
    void (*to_worker)(void *arg);
    void *arg;
};

/* The worker that belongs to this thread. */
static _Thread_local uint32_t serving = UINT32_MAX;

static struct host *host_of(const struct session_host *sessions) {
    return (struct host *)sessions;
}

static struct client *client_of(struct session *session) {
    return (struct client *)session;
}

/* -- who is where -- */

struct client *host_client(const struct host *host, uint32_t number) {
    uint32_t worker = session_host_worker_of(&host->sessions, number);
    return &host->workers[worker].clients[number / host->sessions.worker_count];
}

uint32_t host_client_count(const struct host *host) {
    return host->sessions.worker_count * host->clients_a_worker;
}

uint32_t host_client_number(const struct host *host, uint64_t session_id) {
    return (uint32_t)(session_id % host_client_count(host));
}

static bool is_worker(const struct session_host *sessions, uint32_t worker) {
    (void)sessions;
    return worker == serving;
}

static struct session *find(struct session_host *sessions, uint64_t session_id) {
    struct host *host = host_of(sessions);
    struct client *client = host_client(host, host_client_number(host, session_id));
    return client->session.id == session_id ? &client->session : NULL;
}

/* -- mail -- */

static void put_mail(struct host *host, uint32_t index, const struct host_mail *content) {
    struct host_worker *worker = &host->workers[index];
    struct host_mail *mail = mem_alloc(sizeof(*mail));
    *mail = *content;
    pthread_mutex_lock(&worker->lock);
    *worker->last = mail;
    worker->last = &mail->next;
    pthread_cond_signal(&worker->has_mail);
    pthread_mutex_unlock(&worker->lock);
}

static void post(struct session_host *sessions, uint64_t session_id,
                 void (*fn)(struct session *session, void *arg), void *arg) {
    put_mail(host_of(sessions), session_host_worker_of(sessions, session_id),
             &(struct host_mail){.session_id = session_id, .to_session = fn, .arg = arg});
}

static void post_worker(struct session_host *sessions, uint32_t worker, void (*fn)(void *arg),
                        void *arg) {
    put_mail(host_of(sessions), worker, &(struct host_mail){.to_worker = fn, .arg = arg});
}

static void deliver(struct host *host, struct host_worker *worker) {
    pthread_mutex_lock(&worker->lock);
    struct host_mail *mail = worker->first;
    worker->first = NULL;
    worker->last = &worker->first;
    pthread_mutex_unlock(&worker->lock);
    while (mail != NULL) {
        struct host_mail *next = mail->next;
        if (mail->session_id != 0) {
            mail->to_session(find(&host->sessions, mail->session_id), mail->arg);
        } else {
            mail->to_worker(mail->arg);
        }
        mem_free(mail);
        mail = next;
    }
}

/* -- waiting -- */

static void block(struct session_host *sessions, struct session *session, uint64_t after_ms,
                  void (*fn)(struct session *session, void *arg), void *arg) {
    (void)sessions;
    struct client *client = client_of(session);
    client->on_timeout = fn;
    client->timeout_arg = arg;
    client->timeout_ms = after_ms == UINT64_MAX ? UINT64_MAX : clock_monotonic_ms() + after_ms;
}

static void unblock(struct session_host *sessions, struct session *session) {
    if (session->block == SESSION_NOT_BLOCKED) return;
    struct client *client = client_of(session);
    session->block = SESSION_NOT_BLOCKED;
    client->timeout_ms = UINT64_MAX;
    client->state = CLIENT_ANSWERED;
    dispatch_note_late_answer(
        host_of(sessions)->engine->workers[session_host_worker_of(sessions, session->id)], session);
}

static bool has_left(const struct session_host *sessions, const struct session *session) {
    (void)sessions;
    (void)session;
    return false;
}

struct wake_up {
    struct host *host;
    uint32_t reasons;
};

static void retry_deferred(struct host *host, struct client *client, uint32_t reasons) {
    if (client->state != CLIENT_DEFERRED || (WAKE(client->reason) & reasons) == 0) return;
    if (wait_is_for_long_command(client->reason) &&
        suspension_continues(host->engine->modules.dispatcher, &client->session, client->reason))
        return;
    client->state = CLIENT_ASKING;
}

/* As run_wake_up in server/net/clients/host.c. */
static void run_wake_up(void *arg) {
    const uint32_t of_blocked =
        WAKE(WAIT_PAUSE) | WAKE(WAIT_TOPOLOGY) | WAKE(WAIT_HELD_KEY) | WAKE(WAIT_SLOT);
    const struct wake_up wake_up = *(const struct wake_up *)arg;
    mem_free(arg);
    struct host *host = wake_up.host;
    struct host_worker *worker = &host->workers[serving];
    struct dispatch_worker *dispatch = host->engine->workers[serving];
    if ((wake_up.reasons & WAKE_AFTER_LONG_COMMAND) != 0) {
        suspension_begin_retries(dispatch);
        blocking_serve_delayed(dispatch);
        worker->has_retried = true;
    }
    for (uint32_t i = 0; i < host->clients_a_worker; i++) {
        struct client *client = &worker->clients[i];
        if ((wake_up.reasons & of_blocked) != 0) blocking_retry(dispatch, &client->session);
        retry_deferred(host, client, wake_up.reasons);
    }
}

static void wake(struct session_host *sessions, uint32_t reasons) {
    ASSERT((reasons & ~WAKE_ALL) == 0);
    for (uint32_t i = 0; i < sessions->worker_count; i++) {
        struct wake_up *wake_up = mem_alloc(sizeof(*wake_up));
        *wake_up = (struct wake_up){host_of(sessions), reasons};
        post_worker(sessions, i, run_wake_up, wake_up);
    }
}

static void feed_links(struct session_host *sessions, struct session *session) {
    (void)sessions;
    (void)session; // There are no replicas.
}

static void pushed(struct session_host *sessions, struct session *session) {
    (void)sessions;
    (void)session; // The client's owner finds the reply in client->out.
}

static const struct session_host_calls calls = {
    .block = block,
    .post = post,
    .unblock = unblock,
    .has_left = has_left,
    .wake = wake,
    .is_worker = is_worker,
    .post_worker = post_worker,
    .find = find,
    .pushed = pushed,
    .feed_links = feed_links,
};

static void defer(struct host *host, struct client *client) {
    client->state = CLIENT_DEFERRED;
    client->reason = session_take_reason(&client->session);
    ASSERT(client->reason >= WAIT_FIRST_DEFERRED);
    // Nothing wakes a writer that the brake holds: the network tries it again by a timer.
    if (client->reason >= WAIT_BRAKE) client->timeout_ms = clock_monotonic_ms() + 1;
    if (host->owner.deferred != NULL) host->owner.deferred(host->owner.state, client);
}

/* -- the thread pool, as in server/net/clients/offload.c -- */

static struct bytes name_user(const struct session *session) {
    (void)session;
    return BYTES_LITERAL("default");
}

void host_enable_offloading(struct host *host, int64_t threshold_us) {
    struct dispatcher *dispatcher = host->engine->modules.dispatcher;
    dispatcher_create_pool(dispatcher, host->sessions.worker_count);
    dispatcher_set_offload_threshold(dispatcher, threshold_us);
    dispatcher_hooks(dispatcher)->user_name = name_user; // For the log of long commands.
    for (uint32_t i = 0; i < host->sessions.worker_count; i++)
        dispatch_worker_serve_clients(host->engine->workers[i]);
}

static void finish_offload(struct offload *offload) {
    struct client *client = client_of(offload->origin);
    struct host_offload *own = client->offload;
    struct host *host = own->host;
    bool is_done = offload->result == OFFLOAD_DONE;
    ASSERT(own->loans.count == 0);
    if (is_done) buffer_append_bytes(&client->out, buffer_view(&own->out));
    offload_merge(offload, host->engine->workers[serving]);
    client->offload = NULL;
    host->counts.returned += !is_done;
    if (is_done) {
        client->state = client->session.long_reply != NULL ? CLIENT_READING : CLIENT_ANSWERED;
    } else if (client->session.deferral.reason != WAIT_NONE) {
        defer(host, client);
    } else {
        client->state = CLIENT_ASKING;
    }
    buffer_deinit(&own->in);
    buffer_deinit(&own->out);
    mem_free(own);
}

static void start_offload(void *arg) {
    struct host_offload *own = arg;
    own->loans.buffer = &own->out;
    offload_start(&own->offload, &own->out, &own->loans);
}

static void begin_offload(struct host *host, struct client *client, struct bytes request) {
    struct host_offload *own = mem_alloc_zero(sizeof(*own));
    offload_init(&own->offload, host->engine->workers[serving]);
    buffer_append_bytes(&own->in, request);
    own->offload.input = buffer_view(&own->in);
    own->offload.origin = &client->session;
    own->offload.proxy = &own->proxy;
    own->offload.finished = finish_offload;
    own->host = host;
    client->offload = own;
    client->state = CLIENT_OFFLOADED;
    post_worker(&host->sessions, serving, start_offload, own);
}

/* -- serving -- */

bool host_is_quiet(const struct host *host, const struct client *but) {
    for (uint32_t i = 0; i < host_client_count(host); i++) {
        const struct client *client = host_client(host, i);
        if (client != but && client->state != CLIENT_BLOCKED && client->state != CLIENT_GONE)
            return false;
    }
    return true;
}

static void swap_words(struct words *a, struct words *b) {
    struct words kept = *a;
    *a = *b;
    *b = kept;
}

/* Moves the client's next command into client->command. False: it has nothing more to say. */
static bool next_command(struct host *host, struct client *client) {
    const struct host_owner *owner = &host->owner;
    if (client->pipelined_count > 0) {
        swap_words(&client->command, &client->pipelined[0]);
        client->pipelined_count--;
        for (uint32_t i = 0; i < client->pipelined_count; i++)
            swap_words(&client->pipelined[i], &client->pipelined[i + 1]);
        return true;
    }
    if (!owner->next(owner->state, client)) return false;
    bool has_more = owner->pipelines != NULL;
    while (has_more && client->pipelined_count < ARRAY_COUNT(client->pipelined) &&
           owner->pipelines(owner->state, client)) {
        struct words *last = &client->pipelined[client->pipelined_count];
        swap_words(&client->command, last);
        has_more = owner->next(owner->state, client);
        swap_words(&client->command, last);
        client->pipelined_count += has_more;
    }
    return true;
}

static void run_request(struct host *host, struct dispatch_worker *dispatch, struct client *client,
                        const struct command_request *request) {
    struct session *session = &client->session;
    atomic_fetch_add(&host->command_count, 1);
    client->timeout_ms = UINT64_MAX;
    client->attempt_ns = schedule_now_ns();
    command_room_set_repeating(dispatch, session_deferral(session)->has_run ? session : NULL);
    enum dispatch_result result = dispatch_execute(dispatch, session, request);
    command_room_set_repeating(dispatch, NULL);
    client->has_waited = result == DISPATCH_BLOCKED;
    host->counts.waited += client->has_waited;
    host->counts.put_aside += result == DISPATCH_DEFERRED;
    host->counts.long_replies += session->long_reply != NULL;
    if (result == DISPATCH_DEFERRED) {
        defer(host, client);
    } else if (result == DISPATCH_OFFLOADED) {
        begin_offload(host, client, request->wire);
    } else if (result == DISPATCH_DONE) {
        client->state = session->long_reply != NULL ? CLIENT_READING : CLIENT_ANSWERED;
    } else if (client->state == CLIENT_ASKING) { // Otherwise it was served before this returned.
        client->state = CLIENT_BLOCKED;
    }
}

/* Checks the fence as open_output in server/net/clients/output.c does. */
static void release_reply(struct host *host, struct client *client) {
    client->is_in_doubt = fence_doubts_replies(host->engine->modules.dispatcher, &client->session);
    client->session.stamp = (struct write_stamp){0};
    host->owner.answered(host->owner.state, client);
    buffer_clear(&client->out);
}

/* As the network does: parses all that the client has sent into a batch, and executes the requests until
 * one of them has to wait. */
static void run_commands(struct host *host, uint32_t worker, struct client *client) {
    struct buffer input = {0};
    request_append(&input, client->command.items, (uint32_t)client->command.count);
    for (uint32_t i = 0; i < client->pipelined_count; i++)
        request_append(&input, client->pipelined[i].items, (uint32_t)client->pipelined[i].count);
    struct dispatch_worker *dispatch = host->engine->workers[worker];
    struct command_batch *batch = &host->workers[worker].batch;
    const struct request_limits limits = {.bulk_max = UINT32_MAX, .is_authenticated = true};
    size_t need = 0;
    ASSERT(command_batch_read(batch, dispatch, &client->session, buffer_view(&input), &limits,
                              &need) == REQUEST_COMPLETE);
    run_request(host, dispatch, client, &batch->commands[0]);
    for (uint32_t i = 1; i < batch->count && client->state == CLIENT_ANSWERED; i++) {
        release_reply(host, client);
        ASSERT(next_command(host, client));
        client->state = CLIENT_ASKING;
        host->counts.pipelined++;
        struct turn *turn = dispatch_worker_turn(dispatch);
        if (turn_should_yield(turn)) turn_yield(turn);
        run_request(host, dispatch, client, &batch->commands[i]);
    }
    command_batch_end(batch);
    buffer_deinit(&input);
}

static void init_client(struct host *host, struct client *client, uint64_t id) {
    session_init(&client->session, id, &client->out);
    client->session.pushes = push_queue_of(&host->sessions, id);
    session_trust(&client->session);
    client->timeout_ms = UINT64_MAX;
}

/* Ends the connection as the network does. */
static void hang_up(struct host *host, struct client *client) {
    struct session *session = &client->session;
    ASSERT(client->offload == NULL);
    session->block = SESSION_NOT_BLOCKED;
    blocking_note_gone(session);
    tracking_stop(host->engine->modules.dispatcher, session);
    blocking_forget(host->engine->modules.dispatcher, session, false);
    transaction_unwatch(host->engine->databases, session, false);
    long_reply_forget(session);
    session_deinit(session);
    buffer_clear(&client->out);
    init_client(host, client, session->id + host_client_count(host));
    client->pipelined_count = 0;
    client->state = CLIENT_IDLE;
    host->counts.hung_up++;
    host->owner.returned(host->owner.state, client);
}

static void leave(struct host *host, struct client *client) {
    transaction_unwatch(host->engine->databases, &client->session, false);
    client->state = CLIENT_GONE;
    if (atomic_fetch_sub(&host->clients_left, 1) > 1) return;
    for (uint32_t i = 0; i < host->sessions.worker_count; i++) { // That was the last client.
        pthread_mutex_lock(&host->workers[i].lock);
        pthread_cond_signal(&host->workers[i].has_mail);
        pthread_mutex_unlock(&host->workers[i].lock);
    }
}

/* One step of the client. False: it waits for other clients, or for time to pass. */
static bool advance(struct host *host, uint32_t worker, struct client *client) {
    if (client->state != CLIENT_GONE && host->owner.hangs_up(host->owner.state, client)) {
        hang_up(host, client);
        return true;
    }
    if (schedule_now_ns() < client->resume_ns) return false;
    client->resume_ns = 0;
    switch (client->state) {
    case CLIENT_IDLE:
        if (next_command(host, client)) {
            client->state = CLIENT_ASKING;
        } else {
            leave(host, client);
        }
        return true;
    case CLIENT_ASKING:
        run_commands(host, worker, client);
        return true;
    case CLIENT_READING:
        if (long_reply_continue(host->engine->workers[worker], &client->session) ==
            LONG_REPLY_IS_OVER)
            client->state = CLIENT_ANSWERED;
        return true;
    case CLIENT_ANSWERED:
        if (client->reply_delay_ns != 0) {
            client->resume_ns = schedule_now_ns() + client->reply_delay_ns;
            client->reply_delay_ns = 0;
            return true;
        }
        release_reply(host, client);
        client->state = CLIENT_IDLE;
        return true;
    case CLIENT_BLOCKED:
        if (clock_monotonic_ms() < client->timeout_ms) return false;
        client->timeout_ms = UINT64_MAX;
        host->owner.waited(host->owner.state, client);
        client->on_timeout(&client->session, client->timeout_arg);
        return true;
    case CLIENT_DEFERRED:
        if (clock_monotonic_ms() < client->timeout_ms) return false;
        client->state = CLIENT_ASKING;
        return true;
    case CLIENT_OFFLOADED:
    case CLIENT_GONE:
        return false;
    }
    return false;
}

static uint64_t next_timeout_ns(const struct host *host, const struct host_worker *worker) {
    uint64_t first_ns = UINT64_MAX;
    for (uint32_t i = 0; i < host->clients_a_worker; i++) {
        const struct client *client = &worker->clients[i];
        if (client->resume_ns != 0) {
            first_ns = min_u64(first_ns, client->resume_ns);
        } else if (client->timeout_ms != UINT64_MAX) {
            first_ns = min_u64(first_ns, client->timeout_ms * 1000000);
        }
    }
    return first_ns;
}

static void wait_for_mail(struct host *host, struct host_worker *worker) {
    uint64_t timeout_ns = next_timeout_ns(host, worker);
    const struct timespec end = {(time_t)(timeout_ns / 1000000000),
                                 (long)(timeout_ns % 1000000000)};
    pthread_mutex_lock(&worker->lock);
    if (worker->first == NULL && atomic_load(&host->clients_left) > 0) {
        if (timeout_ns == UINT64_MAX) {
            pthread_cond_wait(&worker->has_mail, &worker->lock);
        } else {
            pthread_cond_clockwait(&worker->has_mail, &worker->lock, CLOCK_MONOTONIC, &end);
        }
    }
    pthread_mutex_unlock(&worker->lock);
}

void host_serve(struct host *host, uint32_t index) {
    struct host_worker *worker = &host->workers[index];
    serving = index;
    while (atomic_load(&host->clients_left) > 0) {
        engine_begin_turn(host->engine, index);
        uint64_t began_ns = schedule_now_ns();
        deliver(host, worker);
        bool has_advanced = false;
        for (uint32_t i = 0; i < host->clients_a_worker; i++)
            has_advanced |= advance(host, index, &worker->clients[i]);
        if (worker->has_retried) suspension_end_retries(host->engine->workers[index]);
        worker->has_retried = false;
        host->longest_iteration_ns =
            max_u64(host->longest_iteration_ns, schedule_now_ns() - began_ns);
        engine_end_turn(host->engine, index);
        if (!has_advanced) wait_for_mail(host, worker);
    }
    serving = UINT32_MAX;
}

void host_restart(struct host *host) {
    ASSERT(atomic_load(&host->clients_left) == 0);
    for (uint32_t i = 0; i < host_client_count(host); i++)
        host_client(host, i)->state = CLIENT_IDLE;
    atomic_store(&host->clients_left, host_client_count(host));
}

/* -- life -- */

void host_init(struct host *host, uint32_t worker_count, uint32_t clients_a_worker,
               const struct host_owner *owner) {
    *host = (struct host){.owner = *owner,
                          .sessions = {.calls = &calls, .worker_count = worker_count},
                          .clients_a_worker = clients_a_worker,
                          .clients_left = worker_count * clients_a_worker};
    push_queues_init(&host->sessions);
    for (uint32_t i = 0; i < worker_count; i++) {
        struct host_worker *worker = &host->workers[i];
        pthread_mutex_init(&worker->lock, NULL);
        pthread_cond_init(&worker->has_mail, NULL);
        worker->last = &worker->first;
        worker->clients = mem_alloc_zero(clients_a_worker * sizeof(*worker->clients));
    }
    for (uint32_t i = 0; i < host_client_count(host); i++)
        init_client(host, host_client(host, i), i + host_client_count(host));
}

void host_settle(struct host *host) {
    bool has_mail = true;
    while (has_mail) {
        has_mail = false;
        for (serving = 0; serving < host->sessions.worker_count; serving++) {
            has_mail |= host->workers[serving].first != NULL;
            deliver(host, &host->workers[serving]);
        }
    }
    serving = UINT32_MAX;
}

void host_deinit(struct host *host) {
    host_settle(host);
    for (uint32_t i = 0; i < host_client_count(host); i++) {
        struct client *client = host_client(host, i);
        tracking_stop(host->engine->modules.dispatcher, &client->session);
        session_deinit(&client->session);
        buffer_deinit(&client->out);
        words_deinit(&client->command);
        for (size_t k = 0; k < ARRAY_COUNT(client->pipelined); k++)
            words_deinit(&client->pipelined[k]);
    }
    for (uint32_t i = 0; i < host->sessions.worker_count; i++) {
        struct host_worker *worker = &host->workers[i];
        pthread_mutex_destroy(&worker->lock);
        pthread_cond_destroy(&worker->has_mail);
        mem_free(worker->clients);
        command_batch_deinit(&worker->batch);
    }
    push_queues_deinit(&host->sessions);
}
