/* getsockopt and setsockopt for simulated sockets. */
#include <linux/tcp.h>
#include <netinet/in.h>
#include <string.h>

#include "tests/world/library/readiness.h"
#include "tests/world/library/world.h"

#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

enum {
    BUFFER_BYTES_MIN = 2304,
    BUFFER_BYTES_MAX = 212992, /* The default of net.core.wmem_max and rmem_max. */
    KERNEL_TCP_ESTABLISHED = 1,
    KERNEL_TCP_CLOSE = 7,
};

static const struct {
    int level;
    int name;
} stored[OPTION_COUNT] = {
    [OPTION_REUSE_ADDRESS] = {SOL_SOCKET, SO_REUSEADDR},
    [OPTION_REUSE_PORT] = {SOL_SOCKET, SO_REUSEPORT},
    [OPTION_V6_ONLY] = {IPPROTO_IPV6, IPV6_V6ONLY},
    [OPTION_NO_DELAY] = {IPPROTO_TCP, TCP_NODELAY},
    [OPTION_KEEPALIVE] = {SOL_SOCKET, SO_KEEPALIVE},
    [OPTION_KEEPALIVE_IDLE_S] = {IPPROTO_TCP, TCP_KEEPIDLE},
    [OPTION_KEEPALIVE_INTERVAL_S] = {IPPROTO_TCP, TCP_KEEPINTVL},
    [OPTION_KEEPALIVE_COUNT] = {IPPROTO_TCP, TCP_KEEPCNT},
    [OPTION_SEND_BUFFER] = {SOL_SOCKET, SO_SNDBUF},
    [OPTION_RECEIVE_BUFFER] = {SOL_SOCKET, SO_RCVBUF},
    [OPTION_BUFFER_LOCKS] = {SOL_SOCKET, SO_BUF_LOCK},
    [OPTION_RECEIVE_LOW_WATER] = {SOL_SOCKET, SO_RCVLOWAT},
    [OPTION_UNSENT_LOW_WATER] = {IPPROTO_TCP, TCP_NOTSENT_LOWAT},
};

/* OPTION_COUNT if it is not stored. */
static enum option option_of(int level, int name) {
    enum option option = 0;
    while (option < OPTION_COUNT && (stored[option].level != level || stored[option].name != name))
        option++;
    return option;
}

static void store(struct socket_options *options, enum option option, int value) {
    if (option == OPTION_SEND_BUFFER || option == OPTION_RECEIVE_BUFFER) {
        value = (int)larger(2 * smaller((unsigned)value, BUFFER_BYTES_MAX), BUFFER_BYTES_MIN);
        options->values[OPTION_BUFFER_LOCKS] |=
            option == OPTION_SEND_BUFFER ? LOCK_SEND_BUFFER : LOCK_RECEIVE_BUFFER;
    }
    options->values[option] = value;
}

EXPORT int setsockopt(int fd, int level, int name, const void *value, socklen_t len) {
    struct file *file = descriptors_find_kind(fd, FILE_SOCKET);
    if (file == NULL) return REAL(setsockopt)(fd, level, name, value, len);
    struct socket_options *options = &file->socket->options;
    union {
        int number;
        struct linger linger;
        struct timeval time;
    } given = {.time = {0}};
    memcpy(&given, value, smaller(len, sizeof(given)));
    enum option option = option_of(level, name);
    if (option < OPTION_COUNT) store(options, option, given.number);
    if (level == SOL_SOCKET && name == SO_LINGER)
        options->resets_on_close = given.linger.l_onoff != 0 && given.linger.l_linger == 0;
    if (level == SOL_SOCKET && (name == SO_RCVTIMEO || name == SO_SNDTIMEO))
        *(name == SO_RCVTIMEO ? &options->receive_timeout_ns : &options->send_timeout_ns) =
            ns_of(&(struct timespec){given.time.tv_sec, given.time.tv_usec * 1000});
    if (file->socket->end != NULL) tcp_apply_options(file->socket->end);
    readiness_announce(file);
    return 0;
}

static int answer(const void *value, size_t size, void *out, socklen_t *inout_len) {
    *inout_len = (socklen_t)smaller(*inout_len, size);
    memcpy(out, value, *inout_len);
    return 0;
}

static struct tcp_info info_of(const struct tcp_end *end) {
    if (end == NULL || end->state != TCP_ESTABLISHED)
        return (struct tcp_info){.tcpi_state = KERNEL_TCP_CLOSE};
    uint32_t round_trip_us =
        (uint32_t)(links_round_trip_ns(end->host, end->peer->host) / MICROSECOND);
    return (struct tcp_info){.tcpi_state = KERNEL_TCP_ESTABLISHED,
                             .tcpi_rtt = round_trip_us,
                             .tcpi_min_rtt = round_trip_us,
                             .tcpi_rcv_space = (uint32_t)tcp_receive_window(end) / 2};
}

/* False if the option is not known. */
static bool read_number(struct socket *socket, int level, int name, int *out) {
    enum option option = option_of(level, name);
    if (option == OPTION_SEND_BUFFER && socket->end != NULL)
        *out = (int)tcp_send_capacity(socket->end);
    else if (option == OPTION_RECEIVE_BUFFER && socket->end != NULL)
        *out = (int)tcp_receive_window(socket->end);
    else if (option < OPTION_COUNT)
        *out = socket->options.values[option];
    else if (level == SOL_SOCKET && name == SO_DOMAIN)
        *out = socket->family;
    else if (level == SOL_SOCKET && name == SO_PROTOCOL)
        *out = IPPROTO_TCP;
    else if (level == SOL_SOCKET && name == SO_ACCEPTCONN)
        *out = socket->is_listening;
    else if (level == SOL_SOCKET && name == SO_ERROR)
        *out = socket->error;
    else
        return false;
    if (level == SOL_SOCKET && name == SO_ERROR) socket->error = 0;
    return true;
}

EXPORT int getsockopt(int fd, int level, int name, void *out, socklen_t *inout_len) {
    struct file *file = descriptors_find_kind(fd, FILE_SOCKET);
    int number;
    if (file != NULL && read_number(file->socket, level, name, &number))
        return answer(&number, sizeof(number), out, inout_len);
    if (file == NULL || level != IPPROTO_TCP || name != TCP_INFO)
        return REAL(getsockopt)(fd, level, name, out, inout_len);
    const struct tcp_info info = info_of(file->socket->end);
    return answer(&info, sizeof(info), out, inout_len);
}
