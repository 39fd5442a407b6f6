/* TCP sockets as programs see them: addresses, listening, options and blocking calls. */
#pragma once

#include <sys/queue.h>
#include <sys/socket.h>

#include "tests/world/library/descriptors.h"

/* IPv4 addresses are mapped to ::ffff:a.b.c.d. */
struct endpoint {
    uint8_t ip[16];
    uint16_t port;
};

/* The options that are stored. The others are accepted, and have no effect on the model. */
enum option {
    OPTION_REUSE_ADDRESS,
    OPTION_REUSE_PORT,
    OPTION_V6_ONLY,
    OPTION_NO_DELAY,
    OPTION_KEEPALIVE,
    OPTION_KEEPALIVE_IDLE_S,
    OPTION_KEEPALIVE_INTERVAL_S,
    OPTION_KEEPALIVE_COUNT,
    OPTION_SEND_BUFFER,
    OPTION_RECEIVE_BUFFER,
    OPTION_BUFFER_LOCKS,
    OPTION_RECEIVE_LOW_WATER,
    OPTION_UNSENT_LOW_WATER,
    OPTION_COUNT,
};

enum buffer_lock { LOCK_SEND_BUFFER = 1, LOCK_RECEIVE_BUFFER = 2 };

struct socket_options {
    int values[OPTION_COUNT];
    bool resets_on_close;
    uint64_t receive_timeout_ns; /* 0: none. */
    uint64_t send_timeout_ns;
};

struct socket {
    LIST_ENTRY(socket) of_port;
    TAILQ_ENTRY(socket) of_listener;
    struct file *file; /* NULL until it has been accepted. */
    uint32_t host;
    int family;
    bool is_bound; /* It is in the table of ports. An accepted socket is not. */
    bool is_listening;
    bool is_read_shut;
    int error; /* SO_ERROR. */
    struct endpoint local;
    struct socket_options options;
    struct tcp_end *end; /* NULL if it has never been connected. */
    TAILQ_HEAD(, socket) unaccepted;
    int unaccepted_count;
    int backlog;
};

struct socket_table {
    uint32_t ephemeral_count;
    LIST_HEAD(, socket) by_port[UINT16_MAX + 1];
    POOL(struct socket, FILES_MAX) sockets;
};

/* 0 unless the address is an IPv4 one. */
uint32_t endpoint_ipv4(const struct endpoint *endpoint);

ssize_t sockets_send(struct file *file, const struct iovec *pieces, size_t count, int flags);
ssize_t sockets_receive(struct file *file, const struct iovec *pieces, size_t count, int flags);
/* As poll reports them. */
uint32_t sockets_events(const struct socket *socket);
/* Answers an ioctl for the size of a queue. False for other requests. */
bool sockets_count(const struct socket *socket, unsigned long request, int *out_bytes);
void sockets_destroy(struct socket *socket);

/* -- for tcp.c -- */

struct socket *sockets_find_listener(uint32_t host, const struct endpoint *target);
/* Creates the socket of a new connection. NULL if the listener's queue is full. */
struct socket *sockets_enqueue(struct socket *listener, const struct endpoint *local);
