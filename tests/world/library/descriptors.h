/* Simulated files, and the descriptors that refer to them.
 *
 * TCP sockets, eventfds and the interest lists of epoll are simulated. Each also has a real
 * descriptor as a placeholder, so the kernel still assigns the numbers and keeps their flags.
 * Pipes, Unix sockets and regular files are the kernel's own.
 */
#pragma once

#include <sys/queue.h>
#include <sys/types.h>

#include "tests/world/library/libc.h"
#include "tests/world/library/pool.h"

enum { DESCRIPTORS_MAX = 1 << 16, FILES_MAX = 1 << 17, WATCHES_MAX = 1 << 18 };

enum file_kind {
    FILE_SOCKET,
    FILE_EPOLL,
    FILE_EVENT,
    FILE_STATM, /* /proc/self/statm, which the server keeps open. */
};

/* An epoll instance or a task that waits for a file. readiness.c maintains them. */
struct watch {
    LIST_ENTRY(watch) of_file;
    LIST_ENTRY(watch) of_owner;
    TAILQ_ENTRY(watch) of_candidates;
    struct file *file;
    struct file *epoll; /* Exactly one of these two owners is set. */
    struct task *task;
    int fd;
    uint32_t events;
    uint64_t data;
    bool is_candidate;
};

struct file {
    LIST_HEAD(, watch) watches;
    enum file_kind kind;
    uint32_t references; /* Descriptors in all processes, and waiting tasks. */
    bool is_nonblocking;
    ino_t inode; /* Of a socket's placeholder, by which a new program recognizes it. Otherwise 0. */
    union {
        struct socket *socket;
        uint64_t counter;
        struct {
            LIST_HEAD(, watch) interests;
            TAILQ_HEAD(, watch) candidates; /* Interests that may be ready. */
            uint32_t kernel_fd_count;       /* In the placeholder, which is a real instance. */
        } epoll;
    };
};

struct descriptor_table {
    int end;
    struct file *files[DESCRIPTORS_MAX];
};

struct file_table {
    POOL(struct file, FILES_MAX) files;
    POOL(struct watch, WATCHES_MAX) watches;
};

/* NULL outside a simulation, and for a descriptor of the kernel's own. */
struct file *descriptors_find(int fd);
struct file *descriptors_find_kind(int fd, enum file_kind kind);
/* Creates the file for the new placeholder `fd`. */
struct file *descriptors_create(int fd, enum file_kind kind, bool is_nonblocking);
/* Returns false if that was the last reference, and the file is gone. */
bool file_release(struct file *file);

/* After fork, in the child. Leaves out what a handler of pthread_atfork has closed. */
void descriptors_copy(struct descriptor_table *to, const struct descriptor_table *from);
/* After exec: replaces the entries by the sockets that the calling process has inherited. */
void descriptors_discover(struct descriptor_table *table);
void descriptors_close_all(struct descriptor_table *table);
