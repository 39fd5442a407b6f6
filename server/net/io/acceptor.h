/* Watches a listening socket in one event loop.
 *
 * When accept fails for lack of descriptors or memory, the connection stays in the backlog and the
 * socket stays readable. The acceptor then stops watching for a moment, so that its loop does not spin.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <ev.h>

struct acceptor {
    ev_io watcher;
    ev_timer retry;
    bool (*accept)(void *arg); /* Accepts waiting connections. False: a resource is exhausted. */
    void *arg;
};

/* On the loop's thread, or while that is parked. */
void acceptor_start(struct acceptor *acceptor, struct ev_loop *ev, int fd,
                    bool (*accept)(void *arg), void *arg);
void acceptor_stop(struct acceptor *acceptor, struct ev_loop *ev);
/* Stops watching for so long. On the loop's thread. */
void acceptor_rest(struct acceptor *acceptor, struct ev_loop *ev, uint32_t rest_ms);

/* Whether this errno of accept means that a resource is exhausted. */
bool acceptor_is_shortage(int error);
/* Logs that the socket `fd` can't accept, at most every ten seconds. `warned_ms` belongs to the socket
 * and is 0 at first. Any thread. */
void acceptor_warn(int fd, int error, _Atomic uint64_t *warned_ms);
