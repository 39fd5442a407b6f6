/* Waiting for descriptors: poll, select and epoll, over simulated and real ones alike. */
#pragma once

#include <poll.h>

#include "tests/world/library/descriptors.h"
#include "tests/world/library/scheduler.h"

/* To be called when the file may have become ready. */
void readiness_announce(struct file *file);

/* Waits once for a blocking call on the file. Returns 0 if the call is to be tried again, and
 * otherwise its error: EAGAIN at the deadline, EINTR, or EBADF if the file is gone. */
int readiness_await(struct file *file, short events, uint64_t deadline_ns);
/* Returns 0 when the real descriptor is ready, or else EAGAIN or EINTR. */
int readiness_await_kernel(int fd, short events, uint64_t deadline_ns);

void readiness_forget_file(struct file *file);
void readiness_forget_task(struct task *task);
