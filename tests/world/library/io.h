/* The calls that read and write. Each is passed to the simulated file, to the disk, or to the kernel
 * once the kernel can complete it without blocking. */
#pragma once

#include <stddef.h>
#include <sys/uio.h>

/* Makes stdio wait for a pipe as read and write do. It calls the kernel by a table of its own. */
void io_replace_stdio(void);

/* For a blocking call on a real descriptor: waits until it is ready. Returns -1 with errno if the
 * call has to fail instead. */
int io_await_kernel(int fd, short events);

size_t io_total_bytes(const struct iovec *pieces, size_t count);
