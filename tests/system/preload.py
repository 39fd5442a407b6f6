"""A library for LD_PRELOAD with which a test stops a server's wall clock, its disk or a command. What the test does meanwhile may
take any time. The fixtures `clock`, `stuck_disk` and `slow` load it into each process that starts after them.
"""
import contextlib
import ctypes
import mmap
import subprocess
import time

SOURCE = r'''
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static struct {
    _Atomic int64_t wall_ns, ahead_seconds, begun, allowed, includes_subfolders, parses_begun, parses_allowed;
    char call[8], pattern[512];
} *control;
static int (*real_clock)(clockid_t, struct timespec *);
__attribute__((constructor)) static void attach(void) {
    int fd = open(getenv("PRELOAD_CONTROL"), O_RDWR);
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
    control = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
}
int clock_gettime(clockid_t id, struct timespec *out) {
    if (control == NULL) return syscall(SYS_clock_gettime, id, out);
    int status = real_clock(id, out);
    int64_t ns = control->wall_ns;
    if (id == CLOCK_REALTIME && ns != 0) *out = (struct timespec){ns / 1000000000, ns % 1000000000};
    if (id == CLOCK_REALTIME) out->tv_sec += control->ahead_seconds;
    return status;
}
static void hang(const char *call, int fd) {
    char link[64], path[512] = "";
    if (control == NULL || strcmp(control->call, call) != 0) return;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    int flags = FNM_PATHNAME | (control->includes_subfolders ? FNM_LEADING_DIR : 0);
    if (readlink(link, path, sizeof(path) - 1) < 0 || fnmatch(control->pattern, path, flags) != 0) return;
    int64_t number = ++control->begun;
    for (int i = 0; i < 30000 && number > control->allowed; i++) usleep(10000);
}
ssize_t write(int fd, const void *data, size_t len) { hang("write", fd); return syscall(SYS_write, fd, data, len); }
int fdatasync(int fd) { hang("sync", fd); return syscall(SYS_fdatasync, fd); }
int fsync(int fd) { hang("sync", fd); return syscall(SYS_fsync, fd); }
double strtod(const char *text, char **end) {
    static double (*_Atomic real_strtod)(const char *, char **);
    if (real_strtod == NULL) real_strtod = dlsym(RTLD_NEXT, "strtod");
    int64_t number = control != NULL && strcmp(text, "7.7e77") == 0 ? ++control->parses_begun : 0;
    for (int i = 0; i < 300000 && number != 0 && number > control->parses_allowed; i++) usleep(1000);
    return real_strtod(text, end);
}
'''


class Control(ctypes.Structure):
    """The memory that the test shares with the library."""

    _fields_ = [('wall_ns', ctypes.c_int64), ('ahead_seconds', ctypes.c_int64), ('begun', ctypes.c_int64),
                ('allowed', ctypes.c_int64), ('includes_subfolders', ctypes.c_int64), ('parses_begun', ctypes.c_int64),
                ('parses_allowed', ctypes.c_int64), ('call', ctypes.c_char * 8), ('pattern', ctypes.c_char * 512)]


def build(path, source=SOURCE):
    subprocess.run(['cc', '-shared', '-fPIC', '-x', 'c', '-o', path, '-'], input=source.encode(), check=True, timeout=120)
    return path


def attach(path):
    with open(path, 'a+b') as file:
        file.truncate(ctypes.sizeof(Control))
        return Control.from_buffer(mmap.mmap(file.fileno(), 0))


class Clock:
    """The wall clock, by which keys expire. Timeouts use the monotonic clock, which goes on."""

    def __init__(self, path):
        self.path, self.control = path, attach(path)

    @contextlib.contextmanager
    def stopped(self):
        """Afterwards the clock jumps to the real time."""
        self.control.wall_ns = time.time_ns()
        try:
            yield
        finally:
            self.control.wall_ns = 0

    def advance(self, seconds):
        """Sleeps as long, so that the stopped clock never gets ahead of the real one."""
        self.control.wall_ns += round(seconds * 1e9)
        time.sleep(seconds)


class StuckDisk:
    def __init__(self, path):
        self.control = attach(path)

    def hold(self, call, pattern):
        """Each `call` (write or sync) of a file whose path matches the glob hangs from now on."""
        self.control.pattern = pattern.encode()
        self.control.call = call.encode()

    def hold_all_syncs(self, folder):
        """Each sync in or below the folder hangs from now on, also after a release. Returns the count before that."""
        self.control.call = b''
        self.control.includes_subfolders = 1
        self.control.allowed = count = self.count
        self.hold('sync', folder)
        return count

    @property
    def count(self):
        """How many such calls have begun."""
        return self.control.begun

    def release(self, count=2 ** 62):
        """Lets the first `count` calls end."""
        self.control.allowed = count
