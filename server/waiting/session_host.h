/* The host of sessions: how a module reaches clients that other threads serve.
 *
 * A *host* owns the clients' connections and the threads that serve them, its *workers*. A session
 * belongs to one worker, and only that worker's thread touches it. Other threads post a function to
 * the worker, or work while everything is parked. Output for a session goes through push_queue.h.
 *
 * In a running server the host is the network (network_host in server/net/network.h). Unit tests
 * have a host without sockets and threads (server/dispatch/test_host.h). Sessions without a client
 * have the id 0, which no host finds. So an append-only file can be loaded without a host.
 *
 * Rules for all functions that are passed to a host: they run later on the worker's thread, between
 * two commands, in the order in which a thread has posted them. They own `arg`. When the server
 * ends, functions that have not run yet are called with a session of NULL.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/waiting/wait_reason.h"

enum { SESSION_WORKERS_MAX = 64 };

struct buffer;
struct push_queues;
struct session;
struct session_host;

/* What session_host_hear has heard. */
enum hearing {
    HEARD_TEXT,
    HEARD_NOTHING, /* In the given time. */
    HEARD_END,     /* The connection is lost. */
};

/* The functions of a host. The functions below have the same names and describe them. */
struct session_host_calls {
    bool (*is_worker)(const struct session_host *host, uint32_t worker);
    void (*post_worker)(struct session_host *host, uint32_t worker, void (*fn)(void *arg),
                        void *arg);
    void (*post)(struct session_host *host, uint64_t session_id,
                 void (*fn)(struct session *session, void *arg), void *arg);
    void (*wake)(struct session_host *host, uint32_t reasons);
    void (*block)(struct session_host *host, struct session *session, uint64_t after_ms,
                  void (*fn)(struct session *session, void *arg), void *arg);
    void (*unblock)(struct session_host *host, struct session *session);
    void (*pushed)(struct session_host *host, struct session *session);
    void (*close)(struct session_host *host, struct session *session, bool at_once);
    bool (*has_left)(const struct session_host *host, const struct session *session);
    struct session *(*find)(struct session_host *host, uint64_t session_id);
    void (*each)(struct session_host *host, bool (*fn)(void *arg, struct session *session),
                 void *arg);
    void (*kill)(struct session_host *host, struct session *session, const struct session *me);
    void (*describe)(struct session_host *host, struct session *session, struct buffer *out);
    bool (*tell)(struct session_host *host, struct session *session, struct bytes text);
    enum hearing (*hear)(struct session_host *host, struct session *session, struct buffer *in,
                         int wait_ms);
    int (*socket)(const struct session_host *host, const struct session *session);
    void (*give_away)(struct session_host *host, struct session *session);
    void (*hang_up)(struct session_host *host, struct session *session);
    void (*serve_busy)(struct session_host *host, bool serves_all);
    void (*feed_links)(struct session_host *host, struct session *session);
};

/* The first member of whatever implements it. */
struct session_host {
    const struct session_host_calls *calls;
    uint32_t worker_count;          /* 1 .. SESSION_WORKERS_MAX; never changes. */
    const uint64_t *listener_limit; /* Bytes that may wait for a subscriber; 0: no limit. */
    struct push_queues *pushes;     /* See push_queue.h. */
};

/* -- any thread -- */

/* The worker that serves the session. */
static inline uint32_t session_host_worker_of(const struct session_host *host,
                                              uint64_t session_id) {
    return (uint32_t)(session_id % host->worker_count);
}

/* True on the thread of this worker. */
static inline bool session_host_is_worker(const struct session_host *host, uint32_t worker) {
    return host->calls->is_worker(host, worker);
}

/* Runs fn(arg) on the worker. */
static inline void session_host_post_worker(struct session_host *host, uint32_t worker,
                                            void (*fn)(void *arg), void *arg) {
    host->calls->post_worker(host, worker, fn, arg);
}

/* Runs fn(session, arg) on the session's worker, or fn(NULL, arg) when the session is gone. */
static inline void session_host_post(struct session_host *host, uint64_t session_id,
                                     void (*fn)(struct session *session, void *arg), void *arg) {
    host->calls->post(host, session_id, fn, arg);
}

/* Retries the requests that were deferred for one of these reasons (a set of WAKE), in their order. Call it
 * after the state has changed that they wait for. */
static inline void session_host_wake(struct session_host *host, uint32_t reasons) {
    host->calls->wake(host, reasons);
}

/* Whether the client has closed the connection, as far as the kernel knows: one system call. The
 * session can't be freed meanwhile. */
static inline bool session_host_has_left(const struct session_host *host,
                                         const struct session *session) {
    return host->calls->has_left(host, session);
}

/* -- on the session's worker -- */

/* Calls fn(session, arg) after `after_ms`, unless the session is unblocked or closed before. One
 * call at a time: a second one replaces the first. UINT64_MAX: never. The caller has set
 * session->block. */
static inline void session_host_block(struct session_host *host, struct session *session,
                                      uint64_t after_ms,
                                      void (*fn)(struct session *session, void *arg), void *arg) {
    host->calls->block(host, session, after_ms, fn, arg);
}

/* Ends the session's blocked state and continues with the commands that have arrived meanwhile. The
 * caller has written the reply. Does nothing if the session isn't blocked. */
static inline void session_host_unblock(struct session_host *host, struct session *session) {
    host->calls->unblock(host, session);
}

/* Sends what was written to the session's reply outside of a command of that session. */
static inline void session_host_pushed(struct session_host *host, struct session *session) {
    host->calls->pushed(host, session);
}

/* Closes the connection, after the queued output was sent or at once. */
static inline void session_host_close(struct session_host *host, struct session *session,
                                      bool at_once) {
    host->calls->close(host, session, at_once);
}

/* In the middle of the session's command: sends the stream to the replicas of its worker, if that is due.
 * Cheap otherwise. */
static inline void session_host_feed_links(struct session_host *host, struct session *session) {
    host->calls->feed_links(host, session);
}

/* -- on the session's worker, or with everything parked -- */

/* NULL: the session is gone, or belongs to another worker. */
static inline struct session *session_host_find(struct session_host *host, uint64_t session_id) {
    return host->calls->find(host, session_id);
}

/* Appends the session's line of CLIENT LIST, without the line's end. */
static inline void session_host_describe(struct session_host *host, struct session *session,
                                         struct buffer *out) {
    host->calls->describe(host, session, out);
}

/* -- with everything parked -- */

/* Calls fn for each session, also for the link to a primary, until it returns false. */
static inline void session_host_each(struct session_host *host,
                                     bool (*fn)(void *arg, struct session *session), void *arg) {
    host->calls->each(host, fn, arg);
}

/* Closes the connection of a session of any worker. `me` is the session whose command is running
 * (or NULL): it gets its reply first. */
static inline void session_host_kill(struct session_host *host, struct session *session,
                                     const struct session *me) {
    host->calls->kill(host, session, me);
}

/* While a script is over its time (adr/0098): accepts connections, and answers the clients of the
 * stalled workers, or of all, once. */
static inline void session_host_serve_busy(struct session_host *host, bool serves_all) {
    host->calls->serve_busy(host, serves_all);
}

/* -- a conversation in the middle of a command (SCRIPT DEBUG), with everything parked -- */

/* Sends text ahead of the command's reply and waits until the client takes it. Earlier replies must
 * have been sent. False: the connection is lost, or the client has read nothing for a minute. */
static inline bool session_host_tell(struct session_host *host, struct session *session,
                                     struct bytes text) {
    return host->calls->tell(host, session, text);
}

/* Appends what the client sends; waits for it for so long. */
static inline enum hearing session_host_hear(struct session_host *host, struct session *session,
                                             struct buffer *in, int wait_ms) {
    return host->calls->hear(host, session, in, wait_ms);
}

/* The descriptor of the client's connection; -1: it has none. */
static inline int session_host_socket(const struct session_host *host,
                                      const struct session *session) {
    return host->calls->socket(host, session);
}

/* A copy of this process goes on with the connection: it is closed here, and the client does not
 * notice. */
static inline void session_host_give_away(struct session_host *host, struct session *session) {
    host->calls->give_away(host, session);
}

/* In that copy, before it ends: closes the connection in good order. With TLS the client would
 * otherwise take the end for a failure. */
static inline void session_host_hang_up(struct session_host *host, struct session *session) {
    host->calls->hang_up(host, session);
}
