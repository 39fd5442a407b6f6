/* The disk of a machine: its rules, speed and capacity. The kernel still holds the files.
 *
 * In a simulation, file times follow the wall clock of the process that made the change.
 */
#pragma once

#include <sys/types.h>

/* For regular files. An `offset` of -1 stands for the descriptor's position. */
ssize_t disk_read(int fd, void *out, size_t len, off_t offset);
ssize_t disk_write(int fd, const void *data, size_t len, off_t offset);
