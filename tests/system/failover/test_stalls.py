"""A primary that serves no client is replaced, and one that is only busy is not (adr/0067)."""
import contextlib
import ctypes
import os
import pathlib
import subprocess
import time

import pytest

from harness import wait_for
from resp import Closed, ReplyError

TIMEOUT_S = 1
OPTIONS = {'cluster-node-timeout': TIMEOUT_S * 1000, 'enable-debug-command': 'yes'}
KEY = '3560'  # Its slot is 0.
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000

# While the file $STUCK_WHILE exists, the call that $STUCK_CALL names hangs on an increment of the append-only file.
STUCK_DISK = r'''
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static void hang(const char *call, int fd) {
    char link[64], path[512] = "";
    if (strcmp(getenv("STUCK_CALL"), call) != 0) return;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof(path) - 1) < 0 || strstr(path, ".incr.aof") == NULL) return;
    for (int i = 0; i < 6000 && access(getenv("STUCK_WHILE"), F_OK) == 0; i++) usleep(10000);
}
ssize_t write(int fd, const void *data, size_t len) { hang("write", fd); return syscall(SYS_write, fd, data, len); }
int fdatasync(int fd) { hang("sync", fd); return syscall(SYS_fdatasync, fd); }
'''


def start_shard(lab, options=None):
    """The primary of KEY, which has two workers, and its replica."""
    voters = [lab.cluster_node(OPTIONS) for _ in range(2)]
    primary, replica = [lab.cluster_node({**OPTIONS, **(options or {})}, workers=2) for _ in range(2)]
    nodes = [primary, *voters, replica]
    for epoch, (node, slots) in enumerate(zip(nodes, [(0, 16381), (16382, 16382), (16383, 16383)]), 1):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', epoch)
        node.call('CLUSTER', 'ADDSLOTSRANGE', *slots)
    for number, node in enumerate(nodes):
        for other in nodes[:number]:
            node.call('CLUSTER', 'MEET', '127.0.0.1', other.port)
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it knows its primary')
    wait_for(lambda: all(b'slave' in node.call('CLUSTER', 'NODES') for node in nodes), 'all know the replica')
    wait_until_linked(primary, replica)
    return primary, replica


def wait_until_linked(primary, replica):
    wait_for(lambda: primary.call('SET', KEY, 0), 'it takes writes')
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    primary.wait_replicated(replica)


def wait_for_takeover(replica):
    wait_for(lambda: replica.call('GET', KEY), 'the replica takes over')


def is_refused(connection):
    with contextlib.suppress(Closed):
        return isinstance(connection.read(), ReplyError)
    return True


@contextlib.contextmanager
def stopped_thread(node, name):
    thread, = [int(path.parent.name) for path in pathlib.Path('/proc/%d/task' % node.process.pid).glob('*/comm')
               if path.read_text().strip() == name]
    ptrace = ctypes.CDLL(None).ptrace
    assert ptrace(PTRACE_SEIZE, thread, None, None) == 0 and ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
    os.waitpid(thread, WAIT_ALL)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH, thread, None, None)


def restart_with_stuck_disk(lab, primary, replica, call):
    """Returns the file whose existence makes the disk hang."""
    library, flag = os.path.join(lab.folder, 'stuck.so'), pathlib.Path(lab.folder, 'stuck')
    subprocess.run(['cc', '-shared', '-fPIC', '-x', 'c', '-o', library, '-'], input=STUCK_DISK.encode(), check=True, timeout=60)
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.kill()
    primary.spawn(primary.conf_path, env={**os.environ, 'LD_PRELOAD': library, 'STUCK_CALL': call, 'STUCK_WHILE': str(flag),
                                          'ASAN_OPTIONS': 'verify_asan_link_order=0'})
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'the replica is back')
    wait_until_linked(primary, replica)
    wait_for(lambda: replica.cluster_info()['cluster_state'] == 'ok', 'the primary counts as well')
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no')
    return flag


def test_a_sleeping_primary_is_replaced_and_accepts_no_write_when_it_wakes(lab):
    primary, replica = start_shard(lab)
    with primary.connect() as sleeper, primary.connect() as other:
        other.call('PING')
        sleeper.send_raw(b'DEBUG SLEEP %d\r\nSET %s late\r\n' % (TIMEOUT_S * 5, KEY.encode()))
        wait_for_takeover(replica)
        other.send('SET', KEY, 'late')
        assert sleeper.read() == b'OK'
        assert is_refused(sleeper) and is_refused(other)
    wait_for(lambda: primary.role() == 'slave', 'the old primary follows')


def test_one_stuck_worker_stops_the_writes_of_the_others(lab):
    primary, replica = start_shard(lab)
    with primary.connect() as first, primary.connect() as second:
        clients = {client.call('CLIENT', 'ID') % 2: client for client in (first, second)}
        assert len(clients) == 2, 'each worker has one of them'
        with stopped_thread(primary, 'worker-1'):
            wait_for(lambda: 'A worker has made no progress' in primary.log_text(), 'the stall is noticed')
            for client in clients.values():
                client.send('SET', KEY, 'late')
            wait_for_takeover(replica)
        assert all(is_refused(client) for client in clients.values())


@pytest.mark.parametrize('policy, call', [('always', 'sync'), ('everysec', 'write')])
def test_a_primary_whose_replies_wait_for_a_stuck_disk_is_replaced(lab, policy, call):
    primary, replica = start_shard(lab, {'appendonly': 'yes', 'appendfsync': policy})
    restart_with_stuck_disk(lab, primary, replica, call).touch()
    with primary.connect() as client:
        client.send('SET', KEY, 'stuck')
        wait_for_takeover(replica)


def assert_stays(replica, meanwhile=lambda: None):
    end = time.monotonic() + TIMEOUT_S * 4
    while time.monotonic() < end:
        meanwhile()
        assert replica.role() == 'slave'
        time.sleep(0.05)


def test_a_stuck_fsync_that_no_reply_waits_for_is_no_stall(lab):
    primary, replica = start_shard(lab, {'appendonly': 'yes'})
    restart_with_stuck_disk(lab, primary, replica, 'sync').touch()
    assert_stays(replica, lambda: primary.call('INCR', KEY))


@pytest.mark.parametrize('work', [
    b'EVAL "while true do end" 0\r\n',
    b'CLIENT PAUSE 60000 ALL\r\n',
    b'CONFIG SET key-load-delay 10000000\r\nDEBUG RELOAD\r\n',
    b'DEBUG SLEEP 0.1\r\n' * 60,
], ids=['script', 'pause', 'reload', 'saturated'])
def test_a_busy_primary_is_not_replaced(lab, work):
    primary, replica = start_shard(lab, {'busy-reply-threshold': 100})
    with primary.connect() as client:
        client.send_raw(work)
        assert_stays(replica)
