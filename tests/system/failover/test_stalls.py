"""A primary that serves no client is replaced, and one that is only busy is not (adr/0067)."""
import contextlib
import ctypes
import os
import pathlib
import re

import pytest

from harness import Cluster, wait_for
from resp import Closed, ReplyError

TIMEOUT_S = 1
OPTIONS = {'cluster-node-timeout': TIMEOUT_S * 1000, 'enable-debug-command': 'yes'}
CALM = {**OPTIONS, 'cluster-node-timeout': 3600000, 'cluster-ping-interval': 100}
KEY = '3560'  # Its slot is 0.
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000


def start_shard(lab, options=None, common=OPTIONS):
    """The primary of KEY, which has two workers, and its replica."""
    voters = [lab.cluster_node(common) for _ in range(2)]
    primary, replica = [lab.cluster_node({**common, **(options or {})}, workers=2) for _ in range(2)]
    nodes = [primary, *voters, replica]
    for epoch, (node, slots) in enumerate(zip(nodes, [(0, 16381), (16382, 16382), (16383, 16383)]), 1):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', epoch)
        node.call('CLUSTER', 'ADDSLOTSRANGE', *slots)
    for number, node in enumerate(nodes):
        for other in nodes[:number]:
            node.call('CLUSTER', 'MEET', '127.0.0.1', other.port)
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it knows its primary')
    Cluster(nodes).wait_applied()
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
    wait_for(lambda: ptrace(PTRACE_SEIZE, thread, None, None) == 0, 'no random stall holds the thread')
    assert ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
    os.waitpid(thread, WAIT_ALL)
    try:
        yield
    finally:
        ptrace(PTRACE_DETACH, thread, None, None)


@pytest.mark.real_kernel('stops a thread with ptrace')
def test_a_sleeping_primary_is_replaced_and_accepts_no_write_when_it_wakes(lab):
    primary, replica = start_shard(lab)
    with primary.connect() as sleeper, primary.connect() as other:
        other.call('PING')
        sleeper.send_raw(b'DEBUG SLEEP %d\r\nSET %s late\r\n' % (TIMEOUT_S * 5, KEY.encode()))
        wait_for(lambda: 'A worker has made no progress' in primary.log_text(), 'the stall is noticed')
        with stopped_thread(primary, 'worker-1'):  # On a busy machine the election outlasts the sleep.
            wait_for_takeover(replica)
            other.send('SET', KEY, 'late')
        assert sleeper.read() == b'OK'
        assert is_refused(sleeper) and is_refused(other)
    wait_for(lambda: primary.role() == 'slave', 'the old primary follows')


@pytest.mark.real_kernel('stops a thread with ptrace')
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


def test_a_write_that_a_stuck_worker_has_not_sent_is_never_acknowledged(slow, lab):
    primary, replica = start_shard(lab)
    slow.prepare(primary, 'slow')
    feeder = int(re.match(rb'id=(\d+)', primary.call('CLIENT', 'LIST', 'TYPE', 'replica'))[1]) % 2
    with primary.connect() as first, primary.connect() as second:
        clients = {client.call('CLIENT', 'ID') % 2 == feeder: client for client in (first, second)}
        runner, writer = clients[True], clients[False]
        runner.call_all([['MULTI'], ['UNWATCH'], ['SORT_RO', 'slow', 'LIMIT', 0, 1]])
        runner.send('EXEC')
        wait_for(lambda: slow.point.begun > 0, 'SORT has begun', every=0.005)
        assert runner.is_silent(0.02)
        writer.send('SET', KEY, 'unsent')  # Usually before the stall is noticed, so it runs.
        wait_for_takeover(replica)
        slow.release_oldest()
        assert is_refused(writer)


@pytest.mark.parametrize('policy, call', [('always', 'sync'), ('everysec', 'write')])
def test_a_primary_whose_replies_wait_for_a_stuck_disk_is_replaced(stuck_disk, lab, policy, call):
    primary, replica = start_shard(lab, {'appendonly': 'yes', 'appendfsync': policy})
    stuck_disk.hold(call, primary.folder + '/*/*.incr.aof')
    with primary.connect() as client:
        client.send('SET', KEY, 'stuck')
        wait_for_takeover(replica)
        stuck_disk.release()
        assert is_refused(client) or replica.call('GET', KEY) == b'stuck'


def test_a_stuck_worker_does_not_acknowledge_its_own_write_afterwards(lab):
    primary, replica = start_shard(lab)
    with primary.connect() as client:
        client.call_all([['MULTI'], ['SET', KEY, 'late'], ['DEBUG', 'SLEEP', 8]])
        client.send('EXEC')
        wait_for_takeover(replica)
        assert is_refused(client)


def assert_heartbeats_go_on(primary, replica, meanwhile=lambda: None):
    """Twenty take two seconds or more. A stall would end them sooner, and the work of each test outlasts the wait."""
    pongs = set()

    def count_pongs():
        line, = [line for line in replica.call('CLUSTER', 'NODES').decode().splitlines() if ':%d@' % primary.port in line]
        pongs.add(line.split()[5])
        return len(pongs)
    for count in range(20):
        meanwhile()
        wait_for(lambda: count_pongs() > count, 'the primary answers once more', every=0.1)
    assert replica.role() == 'slave'


def test_a_stuck_fsync_that_no_reply_waits_for_is_no_stall(stuck_disk, lab):
    primary, replica = start_shard(lab, {'appendonly': 'yes'}, CALM)
    stuck_disk.hold('sync', primary.folder + '/*/*.incr.aof')
    assert_heartbeats_go_on(primary, replica, lambda: primary.call('INCR', KEY))


@pytest.mark.parametrize('work', [
    b'EVAL "while true do end" 0\r\n',
    b'CLIENT PAUSE 600000 ALL\r\n',
    b'CONFIG SET key-load-delay 600000000\r\nDEBUG RELOAD\r\n',
    b'DEBUG SLEEP 0.1\r\n' * 900,
], ids=['script', 'pause', 'reload', 'saturated'])
def test_a_busy_primary_is_not_replaced(lab, work):
    primary, replica = start_shard(lab, {'busy-reply-threshold': 100}, CALM)
    with primary.connect() as client:
        client.send_raw(work)
        assert_heartbeats_go_on(primary, replica)
