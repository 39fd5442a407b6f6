/* The kernel's buffers for a socket. The kernel sizes them by the path's round trip ("autotuning")
 * until a size is fixed. Before Linux 5.14 a fixed size can't be released. */
#pragma once

#include <stdint.h>

struct socket_path {
    uint32_t round_trip_us; /* The shortest so far. 0: this is no TCP socket. */
    uint32_t read_bytes;    /* The most that was read within one round trip. */
};

struct socket_path socket_path_of(int fd);

/* Sizes include the kernel's bookkeeping, which takes up to half of a buffer. */
uint32_t socket_receive_buffer_bytes(int fd);
void socket_fix_receive_buffer(int fd, uint32_t bytes);
void socket_fix_send_buffer(int fd, uint32_t bytes);

/* Resumes autotuning, from a buffer that holds at least `window_bytes` of data. */
void socket_release_receive_buffer(int fd, uint32_t window_bytes);
void socket_release_send_buffer(int fd);
