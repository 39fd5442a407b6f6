"""The workers' clock on a machine whose cores' time stamp counters differ. A preloaded library emulates RDTSC."""
import platform
import subprocess
import time

import pytest

from harness import wait_for

pytestmark = pytest.mark.skipif(platform.machine() != 'x86_64', reason='other processors do not use the counter')

SOURCE = r'''
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>
static long long first_ns, rate, jump_after_ns, jump_ns;
int clock_gettime(clockid_t id, struct timespec *out) { return syscall(SYS_clock_gettime, id, out); }
int gettimeofday(struct timeval *out, void *zone) { return syscall(SYS_gettimeofday, out, zone); }
static void emulate(int number, siginfo_t *info, void *context) {
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    const void *code = (const void *)registers[REG_RIP];
    int len = memcmp(code, "\x0f\x31", 2) == 0 ? 2 : memcmp(code, "\x0f\x01\xf9", 3) == 0 ? 3 : 0; /* RDTSC, RDTSCP */
    if (len == 0) _exit(99);
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long long ns = now.tv_sec * 1000000000LL + now.tv_nsec;
    if (first_ns == 0) first_ns = ns;
    unsigned long long ticks = (1ULL << 50) + rate * (ns - first_ns + (ns - first_ns > jump_after_ns ? jump_ns : 0));
    registers[REG_RAX] = ticks & 0xffffffff;
    registers[REG_RDX] = ticks >> 32;
    registers[REG_RIP] += len;
}
int sigaction(int number, const struct sigaction *action, struct sigaction *old) {
    int (*real)(int, const struct sigaction *, struct sigaction *) = dlsym(RTLD_NEXT, "sigaction");
    return real(number, number == SIGSEGV && action != NULL && action->sa_sigaction != emulate ? NULL : action, old);
}
int pthread_sigmask(int how, const sigset_t *set, sigset_t *old) {
    sigset_t rest;
    if (set != NULL) rest = *set, sigdelset(&rest, SIGSEGV);
    return syscall(SYS_rt_sigprocmask, how, set != NULL ? &rest : NULL, old, 8) == 0 ? 0 : errno;
}
FILE *fopen(const char *path, const char *mode) {
    FILE *(*real)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
    return real(strstr(path, "/current_clocksource") != NULL ? getenv("CLOCK_SOURCE") : path, mode);
}
FILE *fopen64(const char *path, const char *mode) { return fopen(path, mode); }
__attribute__((constructor)) static void begin(void) {
    if (strstr(program_invocation_short_name, "server") == NULL) return;
    sscanf(getenv("COUNTER"), "%lld %lld %lld", &rate, &jump_after_ns, &jump_ns);
    sigaction(SIGSEGV, &(struct sigaction){.sa_sigaction = emulate, .sa_flags = SA_SIGINFO | SA_NODEFER}, NULL);
    if (prctl(PR_SET_TSC, PR_TSC_SIGSEGV) != 0) _exit(98);
}
'''
SECOND_NS = 10 ** 9
GIVEN_UP = "no longer uses the processor's time stamp counter"


@pytest.fixture(scope='module')
def library(tmp_path_factory):
    path = tmp_path_factory.mktemp('counter') / 'counter.so'
    subprocess.run(['cc', '-shared', '-fPIC', '-x', 'c', '-o', path, '-'], input=SOURCE.encode(), check=True, timeout=120)
    return path


@pytest.fixture
def start(lab, library, tmp_path, monkeypatch):
    def start_node(source, ghz, jump_after_ns, jump_ns):
        (tmp_path / 'source').write_text(source + '\n')
        monkeypatch.setenv('LD_PRELOAD', str(library))
        monkeypatch.setenv('ASAN_OPTIONS', 'verify_asan_link_order=0:handle_segv=0', prepend=':')
        monkeypatch.setenv('CLOCK_SOURCE', str(tmp_path / 'source'))
        monkeypatch.setenv('COUNTER', f'{ghz} {jump_after_ns} {jump_ns}')
        return lab.node({'enable-debug-command': 'yes'})
    return start_node


def assert_time_is_right(node):
    with node.connect() as client:
        for _ in range(5):
            before_ms = time.time_ns() // 10 ** 6
            client.call('SET', 'lock', 1, 'PX', 100000)
            assert before_ms - 1 <= client.call('PEXPIRETIME', 'lock') - 100000 <= time.time() * 1000
            time.sleep(0.03)
        began = time.monotonic()
        client.call('DEBUG', 'SLEEP', 0.05)
        elapsed_us = (time.monotonic() - began) * 1e6
        assert 48000 <= client.call('SLOWLOG', 'GET', 1)[0][2] <= elapsed_us * 1.02


@pytest.mark.parametrize('source, ghz, jump_after_ns, jump_ns', [
    ('hpet', 3, 20000000, -SECOND_NS), ('tsc', 3, 500000, -SECOND_NS), ('tsc', 3, 500000, SECOND_NS), ('tsc', 3, 500000, 500000),
    ('tsc', 0, 0, 0), ('tsc', 1000, 0, 0),
], ids=['not-the-kernels', 'back', 'ahead', 'slightly-ahead', 'standing', 'racing'])
def test_times_and_durations_stay_right(start, source, ghz, jump_after_ns, jump_ns):
    assert_time_is_right(start(source, ghz, jump_after_ns, jump_ns))


def test_the_counter_is_given_up_with_the_kernel(start, tmp_path):
    node = start('tsc', 3, 0, 0)
    assert_time_is_right(node)
    assert GIVEN_UP not in node.log_text()
    (tmp_path / 'source').write_text('hpet\n')
    wait_for(lambda: GIVEN_UP in node.log_text(), 'the server has noticed')
    assert_time_is_right(node)
