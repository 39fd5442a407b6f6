/* System calls that the server can do without, and that a seccomp filter may answer by killing the
 * process. systemd does that unless a unit sets SystemCallErrorNumber, and the units of Debian's
 * redis-server and valkey-server do not. A filter can't be read, so a child process tries each
 * call (adr/0071).
 *
 * Every other system call of the server must be in systemd's @system-service, and in neither
 * @privileged nor @resources. tests/system/operations/test_restricted_process.py checks that.
 */
#pragma once

#include <stdbool.h>

enum optional_syscall {
    SYSCALL_SETPRIORITY,
    SYSCALL_SCHED_SETAFFINITY,
    SYSCALL_CHOWN,
    SYSCALL_IO_URING,
    OPTIONAL_SYSCALL_COUNT,
};

/* Finds out which of the calls are fatal, and logs them. Call it once, before the process has
 * threads or data. Without a filter it costs one system call. */
void syscall_filter_probe(void);

/* False, with errno set to EPERM, when the call must not be made. Any thread. */
bool syscall_filter_allows(enum optional_syscall call);

/* Raises the nice value of the calling thread by `steps`. False: it stays as it is. */
bool syscall_lower_priority(int steps);
