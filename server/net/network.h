/* Workers and their clients: sockets, buffers, limits.
 *
 * A client belongs to one worker at a time, and only that worker's thread accesses it.
 * Other threads reach it by its id through the worker's mailbox, or while everything is parked.
 */
#pragma once

#include <stdint.h>

#include "server/config/option.h"
#include "server/dispatch/dispatch.h"
#include "server/net/io/certificates.h"
#include "server/net/io/loop.h"

struct module;
struct network;

/* Limits for output that a client has not read: at most hard_bytes, and not more than soft_bytes
 * for soft_seconds.
 */
struct output_limit {
    uint64_t hard_bytes;
    uint64_t soft_bytes;
    uint64_t soft_seconds;
};

/* worker-threads */
struct worker_threads {
    uint32_t wanted; /* 0: auto. */
    uint32_t count;  /* The real number; 0 before network_decide_workers. */
};

/* io-uring */
enum ring_use { RING_NEVER, RING_ALWAYS, RING_UNDER_LOAD };

/* Options of this module. */
struct network_options {
    struct worker_threads worker_threads;
    int64_t offload_threshold_us; /* Negative: never. */
    uint64_t ring_use;            /* enum ring_use */
    uint64_t port;
    char *bind;        /* Addresses, separated by spaces. */
    char *bind_source; /* bind-source-addr */
    char *unix_socket;
    char *availability_zone; /* availability-zone: shown to clients. */
    char *redis_version;     /* redis-version: so is this. */
    uint64_t unix_socket_perm;
    char *unix_socket_group; /* unixsocketgroup */
    uint64_t backlog;        /* tcp-backlog */
    uint64_t socket_mark;    /* socket-mark-id */
    uint64_t max_clients;
    uint64_t reserved_clients; /* maxclients-reserved */
    char *priority_subnets;
    uint64_t timeout_s;
    uint64_t keepalive_s;
    bool protected_mode;
    bool notifies_maintenance; /* cluster-maint-notifications */
    bool reconnects_stackexchange;
    uint64_t query_buffer_limit;
    int64_t max_memory_clients; /* maxmemory-clients: bytes; negative: percent of maxmemory. */
    uint64_t tracking_max_keys; /* tracking-table-max-keys; 0: no limit. */
    struct output_limit output_limits[3]; /* normal, replica, pubsub */
    struct tls_options tls;
};
extern const struct option network_option_rows[];
extern const uint32_t network_option_count;
extern const struct option tls_option_rows[]; /* Of the same struct. */
extern const uint32_t tls_option_count;

/* The port to show where there is room for only one: the unencrypted one, if there is one. */
static inline uint64_t network_first_port(const struct network_options *options) {
    return options->port != 0 ? options->port : options->tls.port;
}

/* Decides the number of workers, on a machine that can run `cpu_count` threads at once. Before
 * network_create. */
void network_decide_workers(struct network_options *options, unsigned cpu_count);

/* `modules` already has a dispatcher; users and subscriptions must exist before clients connect. */
struct network *network_create(struct network_options *options,
                               const struct command_modules *modules);

/* Why the options of ports contradict each other; NULL: they don't. */
const char *network_find_port_problem(const struct network *network);

/* Opens the listening sockets. False: `error` (cap bytes) has the address and the reason. */
bool network_listen(struct network *network, char *error, size_t cap);

/* Applies changed options to the listening sockets; sockets that stay are not touched. A new host
 * name is refused, because looking it up would delay everybody; with `is_rollback` it is accepted,
 * to restore the old state. False: it failed (logged), and the old sockets are back. The world is
 * stopped. */
bool network_listen_anew(struct network *network, bool is_rollback);

/* Reads certificates and keys again, if TLS is used. False: the old ones stay in use, and the log
 * has the reason. Everything is parked, or on worker 0. */
bool network_reload_certificates(struct network *network);

/* To be called when maxmemory-clients has changed, or maxmemory if that is a percentage of it, and
 * at the start. The world is stopped. */
void network_limit_client_memory(struct network *network);

/* New clients wait instead of getting LOADING: until network_release_commands, or for `max_ms`
 * (UINT64_MAX: no limit). Before network_start. */
void network_hold_commands(struct network *network, uint64_t max_ms);
void network_release_commands(struct network *network); /* Any thread. */

/* Starts the workers' threads. */
void network_start(struct network *network);
/* Ends the workers' threads. Queued output is written for at most `grace_ms`. Not from a worker. */
void network_stop(struct network *network, uint64_t grace_ms);
/* The workers have ended: calls functions that other threads have posted since with a session of
 * NULL, so that they free their arguments. */
void network_deliver_rest(struct network *network);
void network_destroy(struct network *network);

extern const struct module network_module;
extern const struct command connection_commands[]; /* CLIENT, HELLO, AUTH, PING, ... */

struct loop *network_loop(struct network *network, uint32_t worker);
struct dispatch_worker *network_dispatch_worker(struct network *network, uint32_t worker);

/* The host of its clients, for all modules that need to reach them (waiting/session_host.h). Lives
 * as long as the network. */
struct session_host *network_host(struct network *network);

/* Before the workers start: sets a function that worker 0 calls whenever it retries the clients that
 * were put aside. It is for the link to a primary, which is no client. */
void network_on_retry(struct network *network, void (*fn)(void *state), void *state);

/* -- replies that wait: for the disk, or for replicas -- */

/* Before the workers start: sets a function that each worker calls before it writes to its
 * clients. */
void network_before_replies(struct network *network, void (*fn)(void *state), void *state);

/* Any thread: replies of sessions whose write_position is higher than `position` wait until it has
 * moved on; UINT64_MAX, the initial value, lets all pass. Later output of the same client waits
 * behind them; other clients' replies do not. */
void network_set_gate(struct network *network, uint64_t position);
/* Any thread: while the gate has failed, no reply waits for it. If the held replies of a client
 * acknowledge a write, one MISCONF error replaces them. Other replies are sent. */
void network_fail_gate(struct network *network, bool has_failed);
/* Whether replies wait for the disk, so that what they confirm is durable. Any thread. */
bool network_is_gated(const struct network *network);

/* The tracker of acknowledged writes (waiting/ack_tracker.h) has moved, or time has passed that it
 * counts: checks the replies that wait. Any thread. */
void network_recheck_held(struct network *network);

/* This server's term as the primary is over: clients whose replies wait for replicas get an error
 * instead, and are closed. The world is stopped, and the tracker has no state of a later term. */
void network_disown_held(struct network *network);

/* Another node may have taken over while a worker hangs: until network_end_doubt, a write that has not
 * been sent to all replicas by now gets an error instead of its reply, and its client is closed. That includes
 * the writes of the worker that hangs. One thread calls both. */
void network_disown_unfed(struct network *network);
void network_end_doubt(struct network *network);

/* -- feeds: replicas -- */

/* The client becomes a replica's link, for life. While its worker is late with the stream, replies to
 * writes wait on all workers. On its worker, or with the world stopped. */
void network_make_replica(struct network *network, struct session *session);

/* A client whose output comes from elsewhere: when its socket accepts bytes and no reply is queued,
 * the worker asks the feed for more. Called on the client's worker. */
struct client_feed {
    struct bytes (*peek)(void *state);          /* Empty: nothing at the moment. */
    void (*advance)(void *state, size_t count); /* So many bytes were written. */
    void (*closed)(void *state);                /* The client has disconnected. */
    size_t (*unsent)(const void *state); /* Bytes that are kept for it. Also while it is parked. */
};
/* On the session's worker: lets the kernel join small writes into larger packets, with a delay of
 * up to 40 ms. */
void network_gather_writes(struct session *session);
void network_set_feed(struct network *network, struct session *session,
                      const struct client_feed *feed, void *state);
void *network_feed_state(const struct session *session); /* NULL if it has none. */
/* On the session's worker: whether output is queued in the kernel behind unacknowledged segments. That
 * is not so if the peer merely reads slowly. */
bool network_waits_for_path(struct session *session);
/* On the session's worker: closes it at once, and counts it as over its output limit. */
void network_drop_lagging(struct session *session);

/* Any thread: there may be more to send to this client. */
void network_kick(struct network *network, uint64_t session_id);

/* -- a stream that is not a client's -- */

/* Sessions that other modules create (the connection to a primary) appear in CLIENT LIST with an
 * id. CLIENT KILL sets close_now, which the module must check. On worker 0. */
void network_register_session(struct network *network, struct session *session);
void network_unregister_session(struct network *network, struct session *session);

/* -- figures -- */

struct network_stats {
    uint64_t connected_clients;
    uint64_t blocked_clients;
    uint64_t held_clients; /* Their replies wait for the disk or for replicas. */
    uint64_t connections_received;
    uint64_t connections_rejected;
    uint64_t priority_clients;
    uint64_t priority_rejected;
    uint64_t input_bytes;
    uint64_t output_bytes;
    uint64_t largest_input_buffer;
    uint64_t largest_output_buffer;
    uint64_t query_limit_closed;
    uint64_t output_limit_closed;
    uint64_t evicted_clients;
    uint64_t reads;
    uint64_t ring_reads;
    uint64_t writes;
    uint64_t other_reads; /* Of all workers except the first. */
    uint64_t other_writes;
    uint64_t handovers;  /* Of clients, from one worker to another. */
    uint64_t iterations; /* Of all workers' loops. */
    uint64_t busy_ticks;
    uint64_t first_busy_ticks; /* Of the first worker. */
};
void network_stats_read(struct network *network, struct network_stats *out);
void network_reset_stats(struct network *network);

/* Counts the open TCP connections without TLS, for INFO tls. Any thread. */
void network_count_plain(struct network *network, int change);

/* Adds a port for clients, with TLS if tls-port is set; 0: none. Call it before the network listens. */
void network_set_external_port(struct network *network, uint16_t port);
