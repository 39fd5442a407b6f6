"""While a machine is suspended, CLOCK_MONOTONIC stands still. The other nodes' clocks do not."""
import os
import pathlib
import struct
import subprocess
import time

from harness import wait_for
from resp import ReplyError
from test_stalls import KEY, start_shard, wait_for_takeover, wait_until_linked

# The file $SHIFTS has two numbers of nanoseconds, which are added to CLOCK_MONOTONIC and to CLOCK_BOOTTIME.
SOURCE = r'''
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static int file = -1;
__attribute__((constructor)) static void open_file(void) { file = open(getenv("SHIFTS"), O_RDONLY); }
int clock_gettime(clockid_t clock, struct timespec *now) {
    long long shifts[2] = {0};
    int result = syscall(SYS_clock_gettime, clock, now);
    if (file < 0 || (clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME)) return result;
    syscall(SYS_pread64, file, shifts, sizeof(shifts), 0);
    long long ns = now->tv_sec * 1000000000LL + now->tv_nsec + shifts[clock == CLOCK_BOOTTIME];
    now->tv_sec = ns / 1000000000;
    now->tv_nsec = ns % 1000000000;
    return result;
}
'''


def shift_clocks(lab, monotonic_ns=0, boot_ns=0):
    pathlib.Path(lab.folder, 'shifts').write_bytes(struct.pack('qq', monotonic_ns, boot_ns))


def start_with_shifted_clocks(lab, node):
    library = os.path.join(lab.folder, 'clocks.so')
    subprocess.run(['cc', '-shared', '-fPIC', '-x', 'c', '-o', library, '-'], input=SOURCE.encode(), check=True, timeout=60)
    node.spawn(node.conf_path, env={**os.environ, 'LD_PRELOAD': library, 'SHIFTS': os.path.join(lab.folder, 'shifts'),
                                    'ASAN_OPTIONS': 'verify_asan_link_order=0'})
    node.wait_ready()


def test_a_primary_that_was_replaced_during_a_suspend_accepts_no_write(lab):
    primary, replica = start_shard(lab, {'appendonly': 'yes'})
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.kill()
    shift_clocks(lab)
    start_with_shifted_clocks(lab, primary)
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'the replica is back')
    wait_until_linked(primary, replica)
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no')
    with primary.connect() as client:
        client.call('PING')
        primary.pause()
        began_ns = time.monotonic_ns()
        wait_for_takeover(replica)
        for node in lab.nodes:  # No news may reach it.
            if node.is_running() and not node.paused:
                node.pause()
        client.send('SET', KEY, 'late')
        shift_clocks(lab, monotonic_ns=began_ns - time.monotonic_ns())
        primary.resume()
        assert isinstance(client.read(), ReplyError)


def test_timed_waits_end_in_time_on_a_machine_that_was_suspended_for_a_day(lab):
    node = lab.cluster_node({'appendonly': 'yes'}, start=False)
    shift_clocks(lab, boot_ns=86400 * 10 ** 9)
    start_with_shifted_clocks(lab, node)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: '0-16383' in pathlib.Path(node.folder, 'nodes.conf').read_text(), 'nodes.conf is written')
    wait_for(lambda: node.call('SET', KEY, 0), 'it takes writes')
    with node.connect() as client:
        client.call('SET', KEY, 1)
        assert client.call('WAITAOF', 1, 0, 15000) == [1, 0]
