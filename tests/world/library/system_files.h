/* The files of /proc and /sys through which the real machine would influence a simulation.
 *
 * Each process seems to be in the root of a cgroup v2 hierarchy that has its machine's limits. The
 * kernel's clock source is hidden, so the server does not use the processor's time stamp counter.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* False if the file is not simulated. Otherwise `out_fd` is the result of open. */
bool system_files_open(const char *path, int flags, int *out_fd);

/* Has the real size of the anonymous memory, and fixed sizes for what depends on the page cache.
 * An `offset` of -1 stands for the descriptor's position. */
ssize_t system_files_read_statm(int fd, void *out, size_t cap, off_t offset);
uint64_t system_files_anonymous_bytes(void);
