#include "server/net/io/socket_buffers.h"

#include <linux/tcp.h> // The C library's tcp_info lacks the shortest round trip.
#include <netinet/in.h>
#include <sys/socket.h>

#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

enum {
    SEND_LOCK = 1, /* The bits of SO_BUF_LOCK. */
    RECEIVE_LOCK = 2,
    USUAL_SEND_BYTES = 208 << 10, /* The default of unix sockets, which have no autotuning. */
};

static int get_option(int fd, int name) {
    int value = 0;
    socklen_t len = sizeof(value);
    return getsockopt(fd, SOL_SOCKET, name, &value, &len) == 0 ? value : 0;
}

/* A kernel that refuses an option leaves the buffer as it is, which only costs speed. */
static void set_option(int fd, int name, int value) {
    (void)setsockopt(fd, SOL_SOCKET, name, &value, sizeof(value));
}

static void unlock(int fd, int lock) {
    int locks = get_option(fd, SO_BUF_LOCK);
    if ((locks & lock) != 0) set_option(fd, SO_BUF_LOCK, locks & ~lock);
}

struct socket_path socket_path_of(int fd) {
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) return (struct socket_path){0};
    return (struct socket_path){
        .round_trip_us = info.tcpi_min_rtt != 0 ? info.tcpi_min_rtt : info.tcpi_rtt,
        .read_bytes = info.tcpi_rcv_space,
    };
}

uint32_t socket_receive_buffer_bytes(int fd) {
    return (uint32_t)get_option(fd, SO_RCVBUF);
}

/* The kernel doubles the size that it is given. */
void socket_fix_receive_buffer(int fd, uint32_t bytes) {
    set_option(fd, SO_RCVBUF, (int)(bytes / 2));
}

void socket_fix_send_buffer(int fd, uint32_t bytes) {
    set_option(fd, SO_SNDBUF, (int)(bytes / 2));
}

void socket_release_receive_buffer(int fd, uint32_t window_bytes) {
    unlock(fd, RECEIVE_LOCK);
    // Autotuning grows a buffer only when a round trip brings more than ever before, which a buffer
    // that was made small prevents. A low-water mark grows it at once, and beyond net.core.rmem_max.
    set_option(fd, SO_RCVLOWAT, (int)window_bytes);
    set_option(fd, SO_RCVLOWAT, 1);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &window_bytes, sizeof(window_bytes));
}

void socket_release_send_buffer(int fd) {
    socket_fix_send_buffer(fd, USUAL_SEND_BYTES);
    unlock(fd, SEND_LOCK);
}
