/* A system that gives a program less than usual, or whose libraries are stricter. The fields of
 * struct machine select each restriction. They also apply on the real kernel. */
#pragma once

#include <stdbool.h>

/* Whether the machine allows another thread. If it has a limit, that uses up one thread. */
bool restrictions_allow_thread(void);

/* NFS refuses an exclusive flock on a file that is open only for reading. */
bool restrictions_allow_lock(int fd, int operation);
