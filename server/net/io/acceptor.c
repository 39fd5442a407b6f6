#include "server/net/io/acceptor.h"

#include <errno.h>
#include <string.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/net/io/socket.h"

enum { RETRY_MS = 100, WARN_EVERY_MS = 10000 };

static void on_readable(struct ev_loop *ev, ev_io *watcher, int events) {
    (void)events;
    struct acceptor *acceptor = watcher->data;
    if (!acceptor->accept(acceptor->arg)) acceptor_rest(acceptor, ev, RETRY_MS);
}

void acceptor_rest(struct acceptor *acceptor, struct ev_loop *ev, uint32_t rest_ms) {
    ev_io_stop(ev, &acceptor->watcher);
    ev_timer_set(&acceptor->retry, rest_ms / 1000.0, 0);
    ev_timer_start(ev, &acceptor->retry);
}

static void on_retry(struct ev_loop *ev, ev_timer *timer, int events) {
    (void)events;
    struct acceptor *acceptor = timer->data;
    ev_io_start(ev, &acceptor->watcher);
}

void acceptor_start(struct acceptor *acceptor, struct ev_loop *ev, int fd,
                    bool (*accept)(void *arg), void *arg) {
    *acceptor = (struct acceptor){.accept = accept, .arg = arg};
    ev_io_init(&acceptor->watcher, on_readable, fd, EV_READ);
    ev_init(&acceptor->retry, on_retry);
    acceptor->watcher.data = acceptor->retry.data = acceptor;
    ev_io_start(ev, &acceptor->watcher);
}

void acceptor_stop(struct acceptor *acceptor, struct ev_loop *ev) {
    ev_io_stop(ev, &acceptor->watcher);
    ev_timer_stop(ev, &acceptor->retry);
}

bool acceptor_is_shortage(int error) {
    return error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM;
}

void acceptor_warn(int fd, int error, _Atomic uint64_t *warned_ms) {
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t last_ms = atomic_load(warned_ms);
    if (last_ms != 0 && now_ms < last_ms + WARN_EVERY_MS) return;
    if (!atomic_compare_exchange_strong(warned_ms, &last_ms, now_ms)) return;
    char name[64] = "the Unix socket";
    struct sockaddr_storage address = {0};
    socklen_t len = sizeof(address);
    if (getsockname(fd, (struct sockaddr *)&address, &len) == 0 && address.ss_family != AF_UNIX)
        socket_format(&address, name, sizeof(name));
    log_warning("Can't accept connections on %s: %s.%s", name, strerror(error),
                error == EMFILE ? " Raise 'ulimit -n' or lower maxclients." : "");
}
