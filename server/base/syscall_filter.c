#include "server/base/syscall_filter.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "server/base/log.h"

static bool fatal_syscalls[OPTIONAL_SYSCALL_COUNT];

/* Each of these runs in a child, and changes nothing outside of it. */

static void try_setpriority(void) {
    setpriority(PRIO_PROCESS, (id_t)gettid(), getpriority(PRIO_PROCESS, 0) + 1);
}

static void try_sched_setaffinity(void) {
    const cpu_set_t none = {0};
    sched_setaffinity(0, sizeof(none), &none);
}

static void try_chown(void) {
    if (chown("", (uid_t)-1, (gid_t)-1) != 0) return; // No file has the empty name.
}

static void try_io_uring(void) {
    syscall(SYS_io_uring_setup, 0, NULL);
    syscall(SYS_io_uring_register, -1, 0, NULL, 0);
    syscall(SYS_io_uring_enter, -1, 0, 0, 0, NULL, 0);
}

static const struct probe {
    void (*attempt)(void);
    const char *name;
    const char *consequence;
} probes[OPTIONAL_SYSCALL_COUNT] = {
    [SYSCALL_SETPRIORITY] = {try_setpriority, "setpriority",
                             "snapshots and TLS handshakes run at the priority of the workers"},
    [SYSCALL_SCHED_SETAFFINITY] = {try_sched_setaffinity, "sched_setaffinity",
                                   "threads can't be bound to processors"},
    [SYSCALL_CHOWN] = {try_chown, "chown", "unixsocketgroup can't be used"},
    [SYSCALL_IO_URING] = {try_io_uring, "io_uring", "sockets are served without it"},
};

/* The child reports through a pipe, since an inherited SIG_IGN for SIGCHLD discards its exit status.
 * When there is no child to be had, the call counts as fatal. */
static bool survives(void (*attempt)(void)) {
    int ends[2];
    char byte = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) return false;
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_DUMPABLE, 0); // Leaves no core dump.
        attempt();
        _exit(write(ends[1], &byte, 1) == 1 ? 0 : 1);
    }
    close(ends[1]);
    bool has_survived = TEMP_FAILURE_RETRY(read(ends[0], &byte, 1)) == 1;
    close(ends[0]);
    if (child > 0) TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
    return has_survived;
}

void syscall_filter_probe(void) {
    if (prctl(PR_GET_SECCOMP) == 0) return;
    for (int call = 0; call < OPTIONAL_SYSCALL_COUNT; call++) {
        fatal_syscalls[call] = !survives(probes[call].attempt);
        if (fatal_syscalls[call])
            log_notice("The system call filter of this process forbids %s: %s", probes[call].name,
                       probes[call].consequence);
    }
}

bool syscall_filter_allows(enum optional_syscall call) {
    if (fatal_syscalls[call]) errno = EPERM;
    return !fatal_syscalls[call];
}

bool syscall_lower_priority(int steps) {
    return syscall_filter_allows(SYSCALL_SETPRIORITY) &&
           setpriority(PRIO_PROCESS, (id_t)gettid(), getpriority(PRIO_PROCESS, 0) + steps) == 0;
}
