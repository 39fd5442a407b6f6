/* Replaces the network: it has clients of workers, mailboxes and timeouts, but no sockets.
 *
 * Each worker's thread calls host_serve. It runs the commands of the worker's clients one after the
 * other and delivers what other workers post, until all clients have finished. The clients' owner
 * decides what they send next, and checks their replies.
 *
 * As in the network, a deferred client is retried only by a wake-up that names its reason. The host has
 * no timer that would hide a lost wake-up.
 */
#pragma once

#include <pthread.h>

#include "server/base/words.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/batch.h"
#include "server/dispatch/execution/offload.h"
#include "server/resp/loans.h"
#include "server/waiting/session_host.h"
#include "tests/engine/engine.h"

struct host;
struct host_mail;

enum client_state {
    CLIENT_IDLE,      /* It may send its next command. */
    CLIENT_ASKING,    /* Its command is to be run, for the first time or again. */
    CLIENT_BLOCKED,   /* Its command waits for a key. */
    CLIENT_DEFERRED,  /* Its command is deferred until a wake-up names its reason. */
    CLIENT_OFFLOADED, /* Its command is on the thread pool. */
    CLIENT_READING,   /* A long reply continues. */
    CLIENT_ANSWERED,  /* The reply is complete. */
    CLIENT_GONE,
};

/* A client's request on the thread pool. */
struct host_offload {
    struct offload offload; /* The first member. */
    struct host *host;
    struct session proxy;
    struct buffer in;
    struct buffer out;
    struct loans loans; /* Stays empty: the replies of the tests are short. */
};

struct client {
    struct session session; /* The first member, so that a session can be cast to its client. */
    struct buffer out;
    struct words command;                           /* The command that is being run. */
    struct words pipelined[BATCH_COMMANDS_MAX - 1]; /* Those that were sent together with it. */
    uint32_t pipelined_count;
    enum client_state state;
    enum wait_reason reason; /* Of CLIENT_DEFERRED. */
    bool has_waited;         /* Its command waited for a key. */
    void (*on_timeout)(struct session *session, void *arg);
    void *timeout_arg;
    uint64_t timeout_ms;          /* Monotonic; UINT64_MAX: none. */
    struct host_offload *offload; /* Of CLIENT_OFFLOADED. */
    uint64_t attempt_ns;          /* When its worker last passed the command to dispatch. */
    uint64_t resume_ns;           /* The client does nothing before this time. */
    uint64_t reply_delay_ns; /* The owner sets it to hold the reply back, as a slow disk does. */
    bool is_in_doubt;  /* The fence doubts the reply, so the network would send an error instead. */
    void *owner_state; /* The owner's. */
};

/* How the owner of the clients controls them. Called on the client's worker, with its turn held. */
struct host_owner {
    /* Puts the next command into client->command. False: the client has nothing more to say. */
    bool (*next)(void *state, struct client *client);
    /* The reply of client->command is in client->out. */
    void (*answered)(void *state, struct client *client);
    /* Whether the client's connection ends now, whatever it is doing. */
    bool (*hangs_up)(void *state, struct client *client);
    /* The connection has ended. The client returns with a new session and a new id. */
    void (*returned)(void *state, struct client *client);
    /* client->command has waited for a key until its timeout. */
    void (*waited)(void *state, struct client *client);
    /* Whether the client sends a further command without waiting for replies. NULL: never. */
    bool (*pipelines)(void *state, const struct client *client);
    /* client->command has been deferred for client->reason. May be NULL. */
    void (*deferred)(void *state, struct client *client);
    void *state;
};

struct host_counts {
    uint64_t waited;
    uint64_t put_aside;
    uint64_t long_replies;
    uint64_t hung_up;
    uint64_t pipelined; /* Requests that ran behind another one of their batch. */
    uint64_t returned;  /* From the pool, without a reply. */
};

struct host_worker {
    pthread_mutex_t lock; /* For the mail. */
    pthread_cond_t has_mail;
    struct host_mail *first;
    struct host_mail **last;
    struct client *clients;
    struct command_batch batch;
    bool has_retried; /* In this iteration, for the end of a long command. */
};

struct host {
    struct session_host sessions; /* First. */
    struct engine *engine;        /* Set by its creator, once there is one. */
    struct host_owner owner;
    struct host_worker workers[ENGINE_WORKERS_MAX];
    uint32_t clients_a_worker;
    uint64_t longest_iteration_ns; /* Of any worker's loop. The owner may reset it. */
    _Atomic uint32_t clients_left;
    _Atomic uint64_t command_count; /* Replies so far, */
    struct host_counts counts;      /* and how the commands ended. */
};

void host_init(struct host *host, uint32_t worker_count, uint32_t clients_a_worker,
               const struct host_owner *owner);
void host_deinit(struct host *host); /* Nothing runs any more. */

/* Clients are numbered across all workers. */
struct client *host_client(const struct host *host, uint32_t number);
uint32_t host_client_count(const struct host *host);
/* The client that a session belongs, or belonged, to. */
uint32_t host_client_number(const struct host *host, uint64_t session_id);

/* Only this client can continue: all others wait, or have finished. */
bool host_is_quiet(const struct host *host, const struct client *but);

/* Gives the host's engine a thread pool, and offloads requests whose estimate reaches the threshold.
 * The host's clients must not hang up. Nothing runs yet. */
void host_enable_offloading(struct host *host, int64_t threshold_us);

void host_serve(struct host *host, uint32_t worker);

/* After all workers have returned from host_serve: lets the clients send commands again. */
void host_restart(struct host *host);

/* Delivers all mail. Nothing runs any more. */
void host_settle(struct host *host);
