#include "server/net/io/greeter.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/queue.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"
#include "server/base/syscall_filter.h"
#include "server/net/io/loop.h"
#include "server/net/io/poller.h"
#include "server/net/io/socket.h"
#include "server/net/io/transport.h"

enum {
    NICENESS = 5, /* About a quarter of one processor, because workers need it, too. */
    BEGINS_AN_ITERATION = 8,
    HANDSHAKE_BYTES = 48 << 10, /* OpenSSL's memory for a handshake in progress. */
    CONCURRENT_MIN = 512,       /* Handshakes that any memory limit allows. */
    /* Added to the timeout for each other guest. One process may have opened all the connections,
     * and it answers them one after the other. */
    GRACE_PER_GUEST_MS = 25,
    TICK_MS = 100,
    RECORD_HEADER_BYTES = 5, /* The last two are the length. */
    LINK_MAX_MS = 10000,
};

enum guest_state {
    GUEST_AWAITS_HELLO,
    GUEST_QUEUED, /* The hello waits in the socket for this thread, so the guest can't time out. */
    GUEST_SHAKES_HANDS,
};

struct guest {
    struct transport transport;
    struct greeter *greeter;
    enum guest_state state;
    TAILQ_ENTRY(guest) link;
    TAILQ_ENTRY(guest) queue_link;
    uint64_t since_ms;    /* The guest's arrival, later the start of its handshake. */
    uint32_t most_others; /* The most guests that were there beside it. */
    int awaited_bytes;    /* The socket has its next event when so many are there; 0: with any. */
    greeter_done *greeted;
    greeter_plain *on_plain; /* NULL: TLS is required. */
    void *arg;
};

struct greeter {
    struct certificates *certificates;
    greeter_context *context_for;
    void (*failed)(void *arg); /* May be NULL. */
    uint64_t handshake_max_ms;
    int niceness; /* Still to be added to the nice value of the thread. */
    const char *thread_name;
    struct loop *loop; /* NULL before greeter_start. */
    struct loop_timer *tick;
    pthread_mutex_t greetings_lock; /* A leaf; of the states of greetings. */
    bool is_ending;
    TAILQ_HEAD(, guest) guests;
    TAILQ_HEAD(, guest) queue; /* Oldest first. */
    uint32_t guest_count;
    uint32_t shaking_count;
};

/* -- life of a guest -- */

static void set_state(struct guest *guest, enum guest_state state) {
    struct greeter *greeter = guest->greeter;
    if (guest->state == GUEST_QUEUED) TAILQ_REMOVE(&greeter->queue, guest, queue_link);
    if (state == GUEST_QUEUED) TAILQ_INSERT_TAIL(&greeter->queue, guest, queue_link);
    greeter->shaking_count -= guest->state == GUEST_SHAKES_HANDS;
    greeter->shaking_count += state == GUEST_SHAKES_HANDS;
    guest->state = state;
}

static void unlist(struct guest *guest) {
    struct greeter *greeter = guest->greeter;
    set_state(guest, GUEST_AWAITS_HELLO);
    TAILQ_REMOVE(&greeter->guests, guest, link);
    if (--greeter->guest_count == 0) loop_timer_stop(greeter->tick);
}

static void leave(struct guest *guest, struct tls_stream *stream) {
    unlist(guest);
    if (stream == NULL) {
        transport_close(&guest->transport);
    } else {
        poller_remove(loop_ev(guest->greeter->loop), guest->transport.fd);
    }
    guest->greeted(guest->arg, stream);
    ledger_free(LEDGER_CLIENTS, guest);
}

static void leave_plain(struct guest *guest) {
    unlist(guest);
    transport_watch_input(&guest->transport, false);
    poller_remove(loop_ev(guest->greeter->loop), guest->transport.fd);
    guest->on_plain(guest->arg);
    ledger_free(LEDGER_CLIENTS, guest);
}

static void note_refusal(const struct guest *guest, const char *reason) {
    char peer[64];
    socket_format_peer(guest->transport.fd, peer, sizeof(peer));
    log_write_of_strangers(LOG_LEVEL_WARNING, "TLS: no handshake with %s: %s", peer, reason);
    if (guest->greeter->failed != NULL) guest->greeter->failed(guest->arg);
}

static void refuse_plain(struct guest *guest) {
    note_refusal(guest, "the client does not speak TLS");
    socket_say(guest->transport.fd, "-ERR This port is for encrypted connections (TLS)\r\n");
    leave(guest, NULL);
}

/* -- handshakes -- */

/* False: the handshake is over, and the guest has left. */
static bool shake_hands(struct guest *guest) {
    enum tls_progress progress = transport_shake_hands(&guest->transport);
    if (progress != TLS_DONE && progress != TLS_FAILED) return true;
    if (progress == TLS_FAILED && guest->greeter->failed != NULL)
        guest->greeter->failed(guest->arg);
    leave(guest, progress == TLS_DONE ? transport_detach_tls(&guest->transport) : NULL);
    return false;
}

/* Queues the guest when its first record is complete. Until then it takes no memory of OpenSSL. An
 * event without the awaited bytes is the end of the connection, which the handshake reports. */
static void check_hello(struct guest *guest) {
    const int fd = guest->transport.fd;
    uint8_t header[RECORD_HEADER_BYTES];
    int unread = socket_peek_all(fd, header, sizeof(header));
    if (unread == 0) {
        leave(guest, NULL); // It disconnected without sending anything.
        return;
    }
    if (header[0] != TLS_FIRST_BYTE) {
        if (guest->on_plain != NULL)
            leave_plain(guest);
        else
            refuse_plain(guest);
        return;
    }
    int wanted =
        RECORD_HEADER_BYTES + (unread < RECORD_HEADER_BYTES ? 0 : header[3] << 8 | header[4]);
    bool waits = unread < wanted && unread >= guest->awaited_bytes &&
                 wanted <= RECORD_HEADER_BYTES + TLS_RECORD_MAX;
    if (waits || guest->awaited_bytes != 0) socket_await_bytes(fd, waits ? wanted : 1);
    guest->awaited_bytes = waits ? wanted : 0;
    if (waits) return;
    transport_watch_input(&guest->transport, false);
    set_state(guest, GUEST_QUEUED);
}

static void begin(struct guest *guest) {
    struct greeter *greeter = guest->greeter;
    set_state(guest, GUEST_SHAKES_HANDS);
    // Clients that time out connect again. Answering their old hellos would keep the queue long.
    if (!TAILQ_EMPTY(&greeter->queue) && socket_has_hung_up(guest->transport.fd)) {
        note_refusal(guest, "the peer closed the connection during the handshake");
        leave(guest, NULL);
        return;
    }
    struct tls_context *context =
        greeter->context_for(greeter->certificates, CERTIFICATES_FOR_CLIENTS);
    if (context == NULL) {
        note_refusal(guest, "no certificate is loaded");
        leave(guest, NULL);
        return;
    }
    transport_secure_take(&guest->transport, tls_stream_accept(context, guest->transport.fd), NULL);
    tls_context_unref(context);
    guest->since_ms = clock_monotonic_ms();
    shake_hands(guest);
}

static bool may_begin(const struct greeter *greeter) {
    if (TAILQ_EMPTY(&greeter->queue)) return false;
    size_t bound = pressure_share(LEDGER_CLIENTS);
    return bound == 0 || greeter->shaking_count < CONCURRENT_MIN ||
           greeter->shaking_count < bound / 2 / HANDSHAKE_BYTES;
}

/* Begins only a few handshakes in an event-loop iteration, so that those in progress finish first. */
static void serve_queue(void *arg) {
    struct greeter *greeter = arg;
    for (int i = 0; i < BEGINS_AN_ITERATION && may_begin(greeter); i++)
        begin(TAILQ_FIRST(&greeter->queue));
    if (may_begin(greeter)) loop_wake(greeter->loop);
}

static void on_ready(struct ev_loop *ev, ev_io *watcher, int events) {
    (void)ev;
    (void)events;
    struct guest *guest = watcher->data;
    if (guest->state == GUEST_SHAKES_HANDS) {
        shake_hands(guest);
    } else {
        check_hello(guest);
    }
}

/* Bytes that have arrived still count: it may be this thread that is late. */
static void time_out(struct guest *guest) {
    const int fd = guest->transport.fd;
    if (guest->state == GUEST_SHAKES_HANDS) {
        if (!shake_hands(guest)) return;
        note_refusal(guest, "the peer takes too long");
    } else {
        int unread = (int)socket_unread_bytes(fd);
        if (unread > 0 && unread >= guest->awaited_bytes) return;
        if (unread == 0 && guest->on_plain != NULL) { // A pool connects before it has requests.
            leave_plain(guest);
            return;
        }
        note_refusal(guest, "the client takes too long");
        socket_discard(fd, guest->awaited_bytes);
    }
    leave(guest, NULL);
}

static void on_tick(void *arg) {
    struct greeter *greeter = arg;
    uint64_t now_ms = clock_monotonic_ms();
    uint32_t others = greeter->guest_count - 1;
    struct guest *next = NULL;
    for (struct guest *guest = TAILQ_FIRST(&greeter->guests); guest != NULL; guest = next) {
        next = TAILQ_NEXT(guest, link);
        if (others > guest->most_others) guest->most_others = others;
        uint64_t max_ms =
            greeter->handshake_max_ms + (uint64_t)guest->most_others * GRACE_PER_GUEST_MS;
        if (guest->state != GUEST_QUEUED && now_ms - guest->since_ms > max_ms) time_out(guest);
    }
}

/* -- the thread -- */

static void arrive(void *arg) {
    struct guest *guest = arg;
    struct greeter *greeter = guest->greeter;
    if (greeter->guest_count++ == 0) loop_timer_start(greeter->tick, TICK_MS, TICK_MS);
    guest->since_ms = clock_monotonic_ms();
    TAILQ_INSERT_TAIL(&greeter->guests, guest, link);
    transport_watch_input(&guest->transport, true);
}

static struct guest *guest_create(struct greeter *greeter, int fd, greeter_done *greeted,
                                  void *arg) {
    struct guest *guest = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*guest));
    guest->greeter = greeter;
    guest->greeted = greeted;
    guest->arg = arg;
    transport_init(&guest->transport, loop_ev(greeter->loop), on_ready, on_ready, guest);
    transport_open_take(&guest->transport, fd);
    return guest;
}

/* The priority is lowered for the first client, so that it follows a renice after the start. */
static void arrive_as_client(void *arg) {
    struct greeter *greeter = ((struct guest *)arg)->greeter;
    if (greeter->niceness != 0 && !greeter->is_ending && !syscall_lower_priority(greeter->niceness))
        log_verbose("TLS: handshakes run with the priority of the workers");
    greeter->niceness = 0;
    arrive(arg);
}

void greeter_take(struct greeter *greeter, int fd, greeter_done *greeted, greeter_plain *on_plain,
                  void *arg) {
    struct guest *guest = guest_create(greeter, fd, greeted, arg);
    guest->on_plain = on_plain;
    loop_post(greeter->loop, arrive_as_client, guest);
}

static struct greeter *create(const char *thread_name, uint64_t handshake_max_ms, int niceness) {
    struct greeter *greeter = mem_alloc_zero(sizeof(*greeter));
    greeter->handshake_max_ms = handshake_max_ms;
    greeter->niceness = niceness;
    TAILQ_INIT(&greeter->guests);
    TAILQ_INIT(&greeter->queue);
    mutex_init(&greeter->greetings_lock, LOCK_LEAF);
    greeter->thread_name = thread_name;
    return greeter;
}

void greeter_on_failure(struct greeter *greeter, void (*failed)(void *arg)) {
    greeter->failed = failed;
}

struct greeter *greeter_create(const struct tls_options *options, greeter_context *context_for) {
    struct greeter *greeter = create("handshakes", options->handshake_timeout_s * 1000, NICENESS);
    greeter->certificates = options->certificates;
    greeter->context_for = context_for;
    return greeter;
}

struct greeter *greeter_create_for_links(void) {
    return create("link-handshakes", LINK_MAX_MS, 0);
}

static bool create_loop(struct greeter *greeter) {
    greeter->loop = loop_try_create(greeter->thread_name, NULL);
    if (greeter->loop == NULL) return false;
    greeter->tick = loop_timer_create(greeter->loop, on_tick, greeter);
    loop_before_sleep(greeter->loop, serve_queue, greeter);
    return true;
}

bool greeter_start(struct greeter *greeter) {
    pthread_mutex_lock(&greeter->greetings_lock);
    bool has_thread =
        (greeter->loop != NULL || create_loop(greeter)) && loop_try_start(greeter->loop);
    pthread_mutex_unlock(&greeter->greetings_lock);
    return has_thread;
}

static void destroy_loop(struct greeter *greeter) {
    loop_stop(greeter->loop);
    loop_join(greeter->loop);
    greeter->is_ending = true;
    loop_run_posted(greeter->loop); // Takes in the clients that came last.
    while (!TAILQ_EMPTY(&greeter->guests))
        leave(TAILQ_FIRST(&greeter->guests), NULL);
    loop_timer_destroy(greeter->tick);
    loop_destroy(greeter->loop);
}

void greeter_destroy(struct greeter *greeter) {
    if (greeter == NULL) return;
    if (greeter->loop != NULL) destroy_loop(greeter);
    pthread_mutex_destroy(&greeter->greetings_lock);
    mem_free(greeter);
}

/* -- links -- */

/* A link's handshake. The greeter's thread has it until it is over, then the link's; a link that
 * does not want it any more leaves it to the greeter's. */
struct greeting {
    struct greeter *greeter;
    struct guest *guest; /* NULL: the handshake is over. */
    struct loop *loop;
    greeter_done *greeted;
    void *arg;
    int fd;
    struct tls_stream *stream; /* Its outcome. */
    bool is_cancelled;         /* Under the lock; so is `is_delivered`: */
    bool is_delivered;         /* `deliver` is on its way to the link. */
};

static void drop_outcome(struct greeting *greeting) {
    if (greeting->stream != NULL) {
        tls_stream_destroy(greeting->stream);
        close(greeting->fd);
    }
    mem_free(greeting);
}

/* On the link's thread. */
static void deliver(void *arg) {
    struct greeting *greeting = arg;
    if (greeting->is_cancelled) {
        drop_outcome(greeting);
        return;
    }
    greeting->greeted(greeting->arg, greeting->stream);
    mem_free(greeting);
}

static void on_link_greeted(void *arg, struct tls_stream *stream) {
    struct greeting *greeting = arg;
    struct greeter *greeter = greeting->greeter;
    greeting->guest = NULL;
    greeting->stream = stream;
    pthread_mutex_lock(&greeter->greetings_lock);
    // A cancelled one is freed by `drop`. While the lock is held the link's loop exists.
    bool is_wanted = !greeting->is_cancelled && !greeter->is_ending;
    greeting->is_delivered = is_wanted;
    if (is_wanted) loop_post(greeting->loop, deliver, greeting);
    pthread_mutex_unlock(&greeter->greetings_lock);
}

/* On the greeter's thread. */
static void drop(void *arg) {
    struct greeting *greeting = arg;
    if (greeting->guest != NULL) leave(greeting->guest, NULL);
    drop_outcome(greeting);
}

static void arrive_at_once(void *arg) {
    struct guest *guest = arg;
    arrive(guest);
    set_state(guest, GUEST_SHAKES_HANDS);
    shake_hands(guest);
}

struct greeting *greeting_begin_take(struct greeter *greeter, int fd, struct tls_stream *stream,
                                     struct loop *loop, greeter_done *greeted, void *arg) {
    struct greeting *greeting = mem_alloc_zero(sizeof(*greeting));
    *greeting = (struct greeting){
        .greeter = greeter, .loop = loop, .greeted = greeted, .arg = arg, .fd = fd};
    greeting->guest = guest_create(greeter, fd, on_link_greeted, greeting);
    transport_secure_take(&greeting->guest->transport, stream, NULL);
    loop_post(greeter->loop, arrive_at_once, greeting->guest);
    return greeting;
}

void greeting_cancel(struct greeting *greeting) {
    struct greeter *greeter = greeting->greeter;
    pthread_mutex_lock(&greeter->greetings_lock);
    greeting->is_cancelled = true;
    if (!greeting->is_delivered) loop_post(greeter->loop, drop, greeting);
    pthread_mutex_unlock(&greeter->greetings_lock);
}
