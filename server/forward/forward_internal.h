/* Shared by the files of this folder. forward.h explains the terms. Each section is a file, and calls
 * only earlier ones. All functions run on the worker that has the client or the tunnel. */
#pragma once

#include "server/base/rng.h"
#include "server/cluster/routing/owners.h"
#include "server/forward/forward.h"
#include "server/forward/mux.h"
#include "server/forward/policy.h"
#include "server/net/forwarding.h"

struct pipeline;
struct tunnel;

/* Written by their worker; INFO may read slightly old values. */
struct forward_stats {
    uint64_t commands;
    uint64_t retries;
    uint64_t uncertain;
    uint64_t timeouts;
    uint64_t tunnels;
};

struct forward_worker {
    struct forward *forward;
    uint32_t index;
    bool is_started; /* It has a client or a tunnel, or had one. */
    bool is_retry_timed;
    struct loop *loop;
    struct tunnel *tunnels;
    struct tunnel *due_tunnels;         /* They have work at the end of the iteration, */
    struct pipeline *due_pipelines;     /* as these do. */
    struct pipeline *waiting_pipelines; /* They are due when the retry timer fires. */
    struct loop_timer *tunnel_timer;
    struct loop_timer *retry_timer;
    struct buffer shards;    /* For each primary its first slot, a uint16_t; */
    uint64_t shards_version; /* by this cluster_owners_version, plus 1. */
    uint64_t refusal_log_ms; /* Monotonic: before it, no refused tunnel is logged. */
    struct rng rng;
    struct forward_stats stats;
} CACHE_ALIGNED;

struct forward {
    const struct command_modules *modules;
    const struct forward_options *options;
    struct forward_policy *policies;
    struct forward_worker *workers;
    const struct mux_events *stream_events; /* Of streams.c. */
};

/* How long a command waits for a slot to be served, and a tunnel for a sign of life. */
static inline uint64_t forward_timeout_ms(const struct forward *forward) {
    enum { ELECTION_MS = 5000, NODE_TIMEOUT_MAX_MS = 3600000 };
    uint64_t node_timeout_ms = forward->modules->settings.cluster->node_timeout_ms;
    if (forward->options->timeout_ms != 0) return forward->options->timeout_ms;
    if (node_timeout_ms > NODE_TIMEOUT_MAX_MS) node_timeout_ms = NODE_TIMEOUT_MAX_MS;
    return 2 * node_timeout_ms + ELECTION_MS;
}

/* -- tunnel.c -- */

#define FORWARD_VERSION "1"

/* The mux to this node, which is connected if it was not. `events` are for its streams, and their
 * `arg` is the tunnel. NULL: the last attempt has failed a moment ago. */
struct mux *tunnel_to(struct forward_worker *worker, const struct node_id *node,
                      const struct mux_events *events);
bool tunnel_is_ready(const struct forward_worker *worker, const struct node_id *node);
/* If the node will not accept a tunnel: a reply that says why, which is a literal. Else NULL. */
const char *tunnel_refusal(const struct tunnel *tunnel);

/* The session's connection becomes the owner's end of a tunnel. */
void tunnel_accept(struct forward_worker *worker, struct session *session);
size_t tunnel_receive(struct session *session, struct bytes input);
struct forward_worker *tunnel_worker(const struct tunnel *tunnel);
bool tunnel_is_own(const struct tunnel *tunnel); /* Both its ends are in this worker. */

void tunnels_flush(struct forward_worker *worker); /* Those that are due. */
void tunnels_tick(void *worker);
void tunnels_destroy(struct forward_worker *worker);

/* -- streams.c: at the owner -- */

extern const struct mux_events stream_events;
enum forward_verdict stream_screen(struct forward *forward, struct session *session,
                                   struct forward_request *offer);
size_t stream_write(struct session *session, struct bytes output);
void stream_closed(struct session *session);

/* -- route.c: at the entry, above pipeline_internal.h -- */

enum forward_verdict route_request(struct forward_worker *worker, struct session *session,
                                   struct forward_request *offer);
