/* Connections of the HTTP port, by libmicrohttpd (adr/0040).
 *
 * The loop accepts connections and hands them to the library, which parses requests and writes
 * answers whenever its epoll descriptor says so. Each connection is for one request and lives for
 * VISIT_MAX_MS at most; beyond VISITORS_MAX the oldest one makes room. So a client that sends or
 * reads slowly costs nobody anything, and can't keep others out.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include <ev.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/words.h"
#include "server/http/accept.h"
#include "server/http/http_internal.h"
#include "server/http/http_library.h"
#include "server/net/io/link.h"
#include "server/net/io/loop.h"

enum {
    ADDRESSES_MAX = 16, /* As `bind` takes. */
    VISITORS_MAX = 64,
    VISIT_MAX_MS = 5000,
    SWEEP_MS = 1000,
    HEAD_MAX = 8192, /* Bytes of a request's line and headers, and of the answer's headers. */
    BACKLOG = 64,
    /* A text of this age is answered as it is. An older one is written anew, and the request waits
     * for that, but not for long: everything may be parked. */
    TEXT_FRESH_MS = 1000,
    TEXT_WAIT_MS = 100,
};

/* A connection. */
struct visitor {
    int fd; /* -1: free. */
    uint64_t since_ms;
    struct MHD_Connection *waiting; /* It waits for a new text; else NULL. */
};

struct http_server {
    const struct command_modules *modules;
    struct exposition *exposition;
    struct loop *loop;
    struct http_library library;
    struct MHD_Daemon *daemon;
    ev_io io;                 /* Of the library's epoll descriptor. */
    struct loop_timer *again; /* The library has more to do. */
    struct loop_timer *sweep;
    struct loop_timer *patience; /* Runs while requests wait for a new text. */
    struct listener *listeners[ADDRESSES_MAX];
    uint32_t listener_count;
    uint32_t visitor_count;
    struct visitor visitors[VISITORS_MAX];
};

/* -- the library -- */

static void run(void *arg) {
    struct http_server *server = arg;
    MHD_UNSIGNED_LONG_LONG wait_ms = 1;
    server->library.run(server->daemon);
    if (server->library.get_timeout(server->daemon, &wait_ms) == MHD_YES && wait_ms == 0)
        loop_timer_start(server->again, 0, 0);
}

static void on_io(struct ev_loop *ev, ev_io *watcher, int events) {
    (void)ev;
    (void)events;
    run(watcher->data);
}

/* -- connections -- */

static struct visitor *find_free(struct http_server *server) {
    for (uint32_t i = 0; i < VISITORS_MAX; i++) {
        if (server->visitors[i].fd < 0) return &server->visitors[i];
    }
    return NULL;
}

static void on_connection(void *arg, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code) {
    struct http_server *server = arg;
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
        struct visitor *visitor = *context;
        visitor->fd = -1;
        server->visitor_count--;
        return;
    }
    const union MHD_ConnectionInfo *info =
        server->library.get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    struct visitor *visitor = find_free(server);
    ASSERT(visitor != NULL); // `accepted` has made room.
    *visitor = (struct visitor){.fd = info->connect_fd, .since_ms = clock_monotonic_ms()};
    server->visitor_count++;
    *context = visitor;
}

/* The library notices that the connection has ended, and closes it. */
static void hang_up(const struct visitor *visitor) {
    (void)shutdown(visitor->fd, SHUT_RDWR);
}

static void resume_waiting(struct http_server *server) {
    bool has_resumed = false;
    loop_timer_stop(server->patience);
    for (uint32_t i = 0; i < VISITORS_MAX; i++) {
        struct visitor *visitor = &server->visitors[i];
        if (visitor->fd < 0 || visitor->waiting == NULL) continue;
        server->library.resume_connection(visitor->waiting);
        visitor->waiting = NULL;
        has_resumed = true;
    }
    if (has_resumed) run(server);
}

static void hang_up_oldest(struct http_server *server) {
    const struct visitor *oldest = NULL;
    for (uint32_t i = 0; i < VISITORS_MAX; i++) {
        const struct visitor *visitor = &server->visitors[i];
        if (visitor->fd >= 0 && (oldest == NULL || visitor->since_ms < oldest->since_ms))
            oldest = visitor;
    }
    if (oldest != NULL) hang_up(oldest);
    resume_waiting(server); // One that waits would not notice.
    run(server);
}

static void accepted(void *arg, int fd) {
    struct http_server *server = arg;
    // The library asks for an address, and uses it for limits that are not set here.
    const struct sockaddr nobody = {.sa_family = AF_INET};
    if (server->visitor_count == VISITORS_MAX) hang_up_oldest(server);
    // It closes a connection that is one too many. Which other error there was does not matter.
    (void)server->library.add_connection(server->daemon, fd, &nobody, sizeof(nobody));
    run(server);
}

static void sweep(void *arg) {
    struct http_server *server = arg;
    uint64_t now_ms = clock_monotonic_ms();
    for (uint32_t i = 0; i < VISITORS_MAX; i++) {
        const struct visitor *visitor = &server->visitors[i];
        if (visitor->fd >= 0 && now_ms - visitor->since_ms > VISIT_MAX_MS) hang_up(visitor);
    }
}

/* -- requests -- */

static void on_text_written(void *arg) {
    resume_waiting(arg);
}

/* On the exposition's thread. */
static void post_text_written(void *arg) {
    struct http_server *server = arg;
    loop_post(server->loop, on_text_written, server);
}

static void on_patience_end(void *arg) {
    resume_waiting(arg);
}

static void wait_for_text(struct http_server *server, struct MHD_Connection *connection) {
    const union MHD_ConnectionInfo *info =
        server->library.get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct visitor *visitor = info->socket_context;
    server->library.suspend_connection(connection);
    visitor->waiting = connection;
    loop_timer_start(server->patience, TEXT_WAIT_MS, 0);
    exposition_refresh(server->exposition);
}

static enum MHD_Result send_answer(const struct http_server *server,
                                   struct MHD_Connection *connection,
                                   const struct http_answer *answer) {
    struct MHD_Response *response = server->library.create_response_from_buffer(
        answer->text.len, answer->text.data, MHD_RESPMEM_MUST_COPY);
    if (response == NULL) return MHD_NO;
    (void)server->library.add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, answer->type);
    (void)server->library.add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    (void)server->library.add_response_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
    if (answer->allow != NULL)
        (void)server->library.add_response_header(response, MHD_HTTP_HEADER_ALLOW, answer->allow);
    enum MHD_Result result = server->library.queue_response(connection, answer->status, response);
    server->library.destroy_response(response);
    return result;
}

/* Several Accept headers mean the same as one with commas. */
static enum MHD_Result collect_accept(void *arg, enum MHD_ValueKind kind, const char *name,
                                      const char *value) {
    (void)kind;
    if (value != NULL && bytes_equal_text_nocase(bytes_of_text(name), MHD_HTTP_HEADER_ACCEPT))
        buffer_append_format(arg, "%s,", value);
    return MHD_YES;
}

static enum metrics_format wanted_format(const struct http_server *server,
                                         struct MHD_Connection *connection) {
    struct buffer accept = {0};
    (void)server->library.get_connection_values(connection, MHD_HEADER_KIND, collect_accept,
                                                &accept);
    enum metrics_format format = accept_metrics_format(buffer_view(&accept));
    buffer_deinit(&accept);
    return format;
}

static enum MHD_Result collect_mode(void *arg, enum MHD_ValueKind kind, const char *name,
                                    const char *value) {
    struct http_request *request = arg;
    (void)kind;
    if (strcmp(name, "mode") == 0) request->mode = value != NULL ? value : "";
    return MHD_YES;
}

/* Called when the request's headers are there, and again after it was resumed. A body is not
 * waited for. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *path,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_len, void **context) {
    struct http_server *server = arg;
    (void)version;
    (void)upload;
    *upload_len = 0; // Whatever has come of it is dropped.
    if (*context == NULL && http_wants_metrics(method, path) &&
        exposition_age_ms(server->exposition) > TEXT_FRESH_MS) {
        *context = server; // Not NULL: it has waited.
        wait_for_text(server, connection);
        return MHD_YES;
    }
    struct http_answer answer;
    struct http_request request = {
        .method = method, .path = path, .format = wanted_format(server, connection)};
    (void)server->library.get_connection_values(connection, MHD_GET_ARGUMENT_KIND, collect_mode,
                                                &request);
    http_answer(server->modules, server->exposition, &request, &answer);
    enum MHD_Result result = send_answer(server, connection, &answer);
    buffer_deinit(&answer.text);
    return result;
}

/* -- life -- */

static bool listen_on(struct http_server *server, const char *address, bool is_optional,
                      uint16_t port, char *error, size_t cap) {
    const struct listen_options how = {.backlog = BACKLOG};
    struct listener *listener =
        listener_create(server->loop, address, port, &how, accepted, server);
    if (listener != NULL) {
        server->listeners[server->listener_count++] = listener;
        return true;
    }
    if (listener_is_dispensable(address, errno, is_optional)) return true;
    snprintf(error, cap, "Could not listen for metrics and probes on %s:%u: %s", address, port,
             strerror(errno));
    return false;
}

static bool listen_on_all(struct http_server *server, const char *addresses, uint16_t port,
                          char *error, size_t cap) {
    struct words words = {0};
    bool is_listening = words_split(&words, bytes_of_text(addresses), ADDRESSES_MAX) == STATUS_OK;
    if (!is_listening) snprintf(error, cap, "Too many addresses for metrics and probes");
    for (uint32_t i = 0; is_listening && i < words.count; i++) {
        char address[256];
        bool is_optional = words.items[i].len > 0 && words.items[i].data[0] == '-';
        bytes_to_text(bytes_from(words.items[i], is_optional), address, sizeof(address));
        is_listening = listen_on(server, address, is_optional, port, error, cap);
    }
    words_deinit(&words);
    return is_listening;
}

static struct MHD_Daemon *start_library(struct http_server *server) {
    const unsigned flags = MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME;
    return server->library.start_daemon(
        flags, 0, NULL, NULL, on_request, server, MHD_OPTION_CONNECTION_LIMIT,
        (unsigned)VISITORS_MAX, MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)HEAD_MAX,
        MHD_OPTION_NOTIFY_CONNECTION, on_connection, server, MHD_OPTION_END);
}

struct http_server *http_server_create(const struct command_modules *modules,
                                       struct exposition *exposition, const char *addresses,
                                       uint16_t port, char *error, size_t cap) {
    struct loop *loop = loop_try_create("http", NULL);
    if (loop == NULL) {
        snprintf(error, cap, "The HTTP server can't start: too many open files");
        return NULL;
    }
    struct http_server *server = mem_alloc_zero(sizeof(*server));
    server->modules = modules;
    server->exposition = exposition;
    server->loop = loop;
    server->again = loop_timer_create(server->loop, run, server);
    server->sweep = loop_timer_create(server->loop, sweep, server);
    server->patience = loop_timer_create(server->loop, on_patience_end, server);
    for (uint32_t i = 0; i < VISITORS_MAX; i++)
        server->visitors[i].fd = -1;
    bool is_loaded = http_library_load(&server->library, error, cap);
    if (is_loaded) server->daemon = start_library(server);
    if (is_loaded && server->daemon == NULL) snprintf(error, cap, "The HTTP server can't start");
    if (server->daemon == NULL || !listen_on_all(server, addresses, port, error, cap)) {
        http_server_destroy(server);
        return NULL;
    }
    const union MHD_DaemonInfo *info =
        server->library.get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    ev_io_init(&server->io, on_io, info->epoll_fd, EV_READ);
    server->io.data = server;
    ev_io_start(loop_ev(server->loop), &server->io);
    loop_timer_start(server->sweep, SWEEP_MS, SWEEP_MS);
    return server;
}

bool http_server_start(struct http_server *server) {
    exposition_on_written(server->exposition, post_text_written, server);
    return exposition_start(server->exposition) && loop_try_start(server->loop);
}

void http_server_destroy(struct http_server *server) {
    if (server == NULL) return;
    exposition_on_written(server->exposition, NULL, NULL);
    loop_stop(server->loop);
    loop_join(server->loop);
    for (uint32_t i = 0; i < server->listener_count; i++)
        listener_destroy(server->listeners[i]);
    if (server->daemon != NULL) {
        resume_waiting(server); // The library insists.
        server->library.stop_daemon(server->daemon);
    }
    loop_timer_destroy(server->again);
    loop_timer_destroy(server->sweep);
    loop_timer_destroy(server->patience);
    loop_destroy(server->loop);
    mem_free(server);
}
