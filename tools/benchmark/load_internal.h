/* The parts of a run: connections, the threads that serve them, and what these share. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "server/tls/tls.h"
#include "tools/benchmark/load.h"
#include "tools/benchmark/reply_scanner.h"

#define INPUT_SIZE (256u * 1024u)

/* A request in flight. */
struct flight {
    uint64_t planned_ns;
    uint64_t sent_ns;
    uint64_t key;
    uint64_t oldest; /* Verifying: the oldest version that it may see. */
    uint32_t command;
    uint32_t reply_due_count; /* A request of several commands has as many replies. */
    bool is_marked_write;
};

enum connection_phase {
    CONNECTION_OPENING,  /* Until connect has succeeded. */
    CONNECTION_SECURING, /* Until the TLS handshake is done. */
    CONNECTION_SETUP,    /* Until the replies to the setup are there. */
    CONNECTION_READY,
    CONNECTION_DONE,  /* Has sent its share, and all replies are there. */
    CONNECTION_RETRY, /* Lost, and to be opened again. */
    CONNECTION_LOST,
};

struct connection {
    int fd;
    struct tls_stream *tls; /* NULL: plain, or not connected yet. */
    enum connection_phase phase;
    uint32_t index; /* Among all of the run. */
    uint32_t node;
    uint32_t setup_due_count;
    uint64_t lost_ns;    /* Since when it is lost; 0: it is not. */
    uint64_t retry_ns;   /* CONNECTION_RETRY: when it is opened again. */
    bool waits_for_room; /* The socket's buffer is full: epoll reports when it has room. */

    struct flight *flights; /* A ring of settings->pipeline. */
    uint32_t flight_first, flight_count;
    uint64_t batch_read_ns; /* Closed loop: when the first reply to the batch came; 0: not yet. */

    uint64_t plan_index; /* Open loop: how many requests it has planned, */
    uint64_t planned_ns; /* ... and when the next one is due; UINT64_MAX: there is none. */
    bool is_waiting;     /* Among worker->waiting. */

    struct buffer out;
    size_t sent_len;
    struct reply_scanner scanner;
    struct buffer payload; /* Verifying, or for a follow-up: the value that is being read. */
    bool has_string;       /* Verifying contents: the reply so far has a string, */
    bool has_damage;       /* ... and a long one that is no value of its key. */
};

/* Counts of a worker since the last tick. */
struct worker_count {
    struct load_tally *tallies; /* One a command. */
    uint64_t dropped_count;
    uint64_t sent_bytes, received_bytes;
};

struct worker {
    struct load *load;
    pthread_t thread;
    int epoll_fd;
    struct connection *connections;
    uint32_t connection_count;
    uint32_t open_count;   /* Connections that became ready. */
    bool is_started;       /* Those that become ready now may begin at once. */
    uint32_t active_count; /* Connections that are neither done nor lost. */
    bool has_retries;      /* Some connection is in CONNECTION_RETRY. */
    struct template_source source;
    uint64_t ended_ns;

    /* Open loop: connections that wait for the time of their next request, the earliest first. */
    struct connection **waiting;
    uint32_t waiting_count;

    /* Held during a turn of the loop, and to swap `count` for an empty one. */
    pthread_mutex_t lock;
    struct worker_count count;

    uint8_t input[INPUT_SIZE];
};

struct load {
    const struct load_settings *settings;
    struct worker **workers;
    double request_gap_ns; /* Open loop: between two requests of the whole run. */

    pthread_mutex_t gate_lock;
    pthread_cond_t gate_changed;
    uint32_t opened_count; /* Workers that have opened their connections, or given up. */
    bool is_started;       /* All have, and the times below are set. */

    uint64_t start_ns;
    _Atomic uint64_t end_ns; /* No request is begun later; UINT64_MAX: none such. */

    _Atomic uint64_t issued_count; /* Closed loop: requests that were sent or soon will be. */
    atomic_bool is_warming_up;
    atomic_bool is_stopping;
    atomic_bool is_cut_short;    /* end_ns was moved to an earlier time. */
    atomic_bool is_redirected;   /* The slots have other owners than we think. */
    _Atomic uint32_t open_count; /* Connections of all workers that became ready. */
    atomic_uint running_count;   /* Workers that have not ended. */
    int ended_fd;                /* An eventfd: the last worker has ended. */

    pthread_mutex_t error_lock;
    char error[512];       /* Why the run stops; "" if it does not. */
    char first_error[256]; /* An error reply that did not stop it. */
};

/* connection.c: sockets. The caller holds the worker's lock, or the run has not begun. */

void connection_open(struct worker *worker, struct connection *connection);

/* Closes and opens it, at another node if its own has lost all slots. */
void connection_reopen(struct worker *worker, struct connection *connection);
bool connection_must_move(const struct worker *worker, const struct connection *connection);

/* Goes on with the TLS handshake. True when it is done, or when none is wanted. */
MUST_USE bool connection_secure(struct worker *worker, struct connection *connection);

/* Sends from `out` as much as the socket accepts. */
void connection_flush(struct worker *worker, struct connection *connection);

/* Takes what has arrived, at most `cap` bytes. 0: nothing, or the connection is lost. */
size_t connection_receive(struct worker *worker, struct connection *connection, void *out,
                          size_t cap);

/* The connection has failed: it is opened again in a moment, or given up, or ends the run. */
void connection_lose(struct worker *worker, struct connection *connection, const char *why);

/* Reopens the connections whose retry is due. */
void connection_retry_all(struct worker *worker);

/* Counts its requests in flight as lost. */
void connection_drop_flights(struct worker *worker, struct connection *connection);

/* The thread of a worker. */
void *worker_run(void *worker);

/* The `index`-th of the nodes that have slots, counted round. There is one. */
uint32_t load_choose_node(const struct load *load, uint32_t index);

/* Notes why the run cannot go on, if nothing was noted before, and stops it. */
void load_fail(struct load *load, const char *format, ...) PRINTF_LIKE(2, 3);

/* For reply_scanner's on_string, when contents are verified. `arg` is the connection. */
void worker_check_string(void *arg, struct bytes text);
