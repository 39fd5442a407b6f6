#include "server/dispatch/test_host.h"

#include "server/base/check.h"
#include "server/base/mem.h"

struct client {
    struct session session; /* First, so that a session of this host is its client. */
    struct buffer out;
    struct buffer sent; /* What test_host_sent gave last. */
    uint64_t due_ms;    /* When its block ends; UINT64_MAX: never. */
    void (*on_due)(struct session *session, void *arg);
    void *due_arg;
    bool has_hung_up;
    bool is_closed;
    struct client *next;
};

struct letter {
    uint32_t worker;
    void (*fn)(void *arg);
    void *arg;
    struct letter *next;
};

struct test_host {
    struct session_host host; /* First. */
    uint32_t playing;
    uint64_t now_ms;
    uint64_t last_ids[64]; /* By worker. */
    struct client *clients;
    struct letter *letters; /* Of all workers, in the order in which they were posted. */
    uint32_t woken_reasons;
};

static struct test_host *test_host_of(struct session_host *host) {
    return (struct test_host *)host;
}

static struct client *client_of(struct session *session) {
    return (struct client *)session;
}

/* -- mailboxes -- */

static bool is_worker(const struct session_host *host, uint32_t worker) {
    return ((const struct test_host *)host)->playing == worker;
}

static void post_worker(struct session_host *host, uint32_t worker, void (*fn)(void *arg),
                        void *arg) {
    ASSERT(worker < host->worker_count);
    struct letter **end = &test_host_of(host)->letters;
    while (*end != NULL)
        end = &(*end)->next;
    *end = mem_alloc(sizeof(**end));
    **end = (struct letter){.worker = worker, .fn = fn, .arg = arg};
}

static struct letter *take_letter(struct test_host *host, uint32_t worker) {
    struct letter **link = &host->letters;
    while (*link != NULL && (*link)->worker != worker)
        link = &(*link)->next;
    struct letter *letter = *link;
    if (letter != NULL) *link = letter->next;
    return letter;
}

void test_host_run_worker(struct test_host *host, uint32_t worker) {
    uint32_t before = host->playing;
    host->playing = worker;
    for (struct letter *letter; (letter = take_letter(host, worker)) != NULL;) {
        letter->fn(letter->arg);
        mem_free(letter);
    }
    host->playing = before;
}

void test_host_run(struct test_host *host) {
    while (host->letters != NULL)
        test_host_run_worker(host, host->letters->worker);
}

struct session_letter {
    struct session_host *host;
    uint64_t session_id;
    void (*fn)(struct session *session, void *arg);
    void *arg;
};

static void open_letter(void *arg) {
    struct session_letter *letter = arg;
    letter->fn(session_host_find(letter->host, letter->session_id), letter->arg);
    mem_free(letter);
}

static void post(struct session_host *host, uint64_t session_id,
                 void (*fn)(struct session *session, void *arg), void *arg) {
    struct session_letter *letter = mem_alloc(sizeof(*letter));
    *letter = (struct session_letter){host, session_id, fn, arg};
    post_worker(host, session_host_worker_of(host, session_id), open_letter, letter);
}

static void wake(struct session_host *host, uint32_t reasons) {
    test_host_of(host)->woken_reasons |= reasons;
}

uint32_t test_host_woken_reasons(const struct test_host *host) {
    return host->woken_reasons;
}

/* -- one session -- */

static void block(struct session_host *host, struct session *session, uint64_t after_ms,
                  void (*fn)(struct session *session, void *arg), void *arg) {
    struct client *client = client_of(session);
    uint64_t now_ms = test_host_of(host)->now_ms;
    client->due_ms = after_ms == UINT64_MAX ? UINT64_MAX : now_ms + after_ms;
    client->on_due = fn;
    client->due_arg = arg;
}

static void unblock(struct session_host *host, struct session *session) {
    (void)host;
    session->block = SESSION_NOT_BLOCKED;
    client_of(session)->due_ms = UINT64_MAX;
}

void test_host_pass_time(struct test_host *host, uint64_t ms) {
    host->now_ms += ms;
    for (struct client *client = host->clients; client != NULL; client = client->next) {
        if (client->due_ms > host->now_ms) continue;
        client->due_ms = UINT64_MAX;
        client->on_due(&client->session, client->due_arg);
    }
}

static void pushed(struct session_host *host, struct session *session) {
    (void)host;
    if (session->reply.is_cut) client_of(session)->is_closed = true;
}

static void close_session(struct session_host *host, struct session *session, bool at_once) {
    (void)host;
    (void)at_once;
    client_of(session)->is_closed = true;
}

static bool has_left(const struct session_host *host, const struct session *session) {
    (void)host;
    return ((const struct client *)session)->has_hung_up;
}

static struct session *find(struct session_host *host, uint64_t session_id) {
    struct client *client = test_host_of(host)->clients;
    while (client != NULL && client->session.id != session_id)
        client = client->next;
    return client == NULL ? NULL : &client->session;
}

static void each(struct session_host *host, bool (*fn)(void *arg, struct session *session),
                 void *arg) {
    struct client *next = NULL;
    for (struct client *client = test_host_of(host)->clients; client != NULL; client = next) {
        next = client->next;
        if (!fn(arg, &client->session)) return;
    }
}

static void kill_session(struct session_host *host, struct session *session,
                         const struct session *me) {
    (void)host;
    session->close_after_reply = session == me;
    session->close_now = session != me;
    client_of(session)->is_closed = true;
}

static void describe(struct session_host *host, struct session *session, struct buffer *out) {
    (void)host;
    buffer_append_format(out, "id=%llu", (unsigned long long)session->id);
}

/* Nobody talks in the middle of a command. */
static bool tell(struct session_host *host, struct session *session, struct bytes text) {
    (void)host;
    (void)session;
    (void)text;
    return false;
}

static enum hearing hear(struct session_host *host, struct session *session, struct buffer *in,
                         int wait_ms) {
    (void)host;
    (void)session;
    (void)in;
    (void)wait_ms;
    return HEARD_END;
}

static int socket_of(const struct session_host *host, const struct session *session) {
    (void)host;
    (void)session;
    return -1;
}

static void give_away(struct session_host *host, struct session *session) {
    (void)host;
    session->close_now = true;
}

static void serve_busy(struct session_host *host, bool serves_all) {
    (void)host; // No client sends anything by itself.
    (void)serves_all;
}

static void feed_links(struct session_host *host, struct session *session) {
    (void)host; // It has no replicas.
    (void)session;
}

static const struct session_host_calls calls = {
    .is_worker = is_worker,
    .post_worker = post_worker,
    .post = post,
    .wake = wake,
    .block = block,
    .unblock = unblock,
    .pushed = pushed,
    .close = close_session,
    .has_left = has_left,
    .find = find,
    .each = each,
    .kill = kill_session,
    .describe = describe,
    .tell = tell,
    .hear = hear,
    .socket = socket_of,
    .give_away = give_away,
    .serve_busy = serve_busy,
    .feed_links = feed_links,
};

/* -- the test's side -- */

static const uint64_t listener_limit = 1 << 20;

struct test_host *test_host_create(uint32_t worker_count) {
    struct test_host *host = mem_alloc_zero(sizeof(*host));
    ASSERT(worker_count > 0 && worker_count <= sizeof(host->last_ids) / sizeof(host->last_ids[0]));
    host->host = (struct session_host){&calls, worker_count, &listener_limit, NULL};
    push_queues_init(&host->host);
    return host;
}

void test_host_destroy(struct test_host *host) {
    while (host->clients != NULL)
        test_host_disconnect(host, &host->clients->session);
    test_host_run(host);
    push_queues_deinit(&host->host);
    mem_free(host);
}

struct session_host *test_host_sessions(struct test_host *host) {
    return &host->host;
}

void test_host_play(struct test_host *host, uint32_t worker) {
    host->playing = worker;
}

struct session *test_host_connect(struct test_host *host, uint32_t worker) {
    struct client *client = mem_alloc_zero(sizeof(*client));
    uint32_t count = host->host.worker_count;
    uint64_t id = ++host->last_ids[worker] * count + worker; // Never 0, which is no session's id.
    session_init(&client->session, id, &client->out);
    client->session.pushes = push_queue_of(&host->host, id);
    session_trust(&client->session);
    client->due_ms = UINT64_MAX;
    client->next = host->clients;
    host->clients = client;
    return &client->session;
}

void test_host_disconnect(struct test_host *host, struct session *session) {
    struct client **link = &host->clients;
    while (*link != client_of(session))
        link = &(*link)->next;
    struct client *client = *link;
    *link = client->next;
    session_deinit(session);
    buffer_deinit(&client->out);
    buffer_deinit(&client->sent);
    mem_free(client);
}

void test_host_hang_up(struct session *session) {
    client_of(session)->has_hung_up = true;
}

bool test_host_is_closed(const struct session *session) {
    return ((const struct client *)session)->is_closed;
}

const char *test_host_sent(struct session *session) {
    struct client *client = client_of(session);
    buffer_clear(&client->sent);
    for (size_t i = 0; i < client->out.len; i++) {
        uint8_t c = client->out.data[i];
        if (c != '\r' && !(c == '\n' && i + 1 == client->out.len))
            buffer_append_u8(&client->sent, c == '\n' ? ' ' : c);
    }
    buffer_append_u8(&client->sent, '\0');
    buffer_clear(&client->out);
    return (const char *)client->sent.data;
}
