"""Options that concern the operating system: processors, marks and priorities of packets, broken disks."""
import ctypes
import os
import socket

import pytest

import harness
from harness import wait_for

pytestmark = [pytest.mark.real_kernel("reads the kernel's view of threads and sockets"),
              pytest.mark.skipif(harness.is_stand_in(), reason='a thread here is a process there')]
QUICK = {'repl-diskless-sync-delay': 0}
SO_MARK = 36


def sockets_of(node):
    """The TCP sockets of a running server, as sockets of this process."""
    libc = ctypes.CDLL(None, use_errno=True)
    watched = libc.syscall(434, node.process.pid, 0)  # pidfd_open
    if watched < 0:
        pytest.skip('this system lends no descriptors')
    found = []
    for name in os.listdir('/proc/%d/fd' % node.process.pid):
        try:
            if not os.readlink('/proc/%d/fd/%s' % (node.process.pid, name)).startswith('socket:'):
                continue
        except OSError:
            continue  # Closed meanwhile.
        lent = libc.syscall(438, watched, int(name), 0)  # pidfd_getfd
        if lent < 0 and ctypes.get_errno() == 1:
            pytest.skip('this user may not look into other processes')
        if lent >= 0:
            each = socket.socket(fileno=lent)
            if each.family == socket.AF_INET:
                found.append(each)
            else:
                each.close()
    os.close(watched)
    return found


def processors(node, thread):
    """Where threads of this name may run, as the kernel writes it."""
    found = set()
    for task in os.listdir('/proc/%d/task' % node.process.pid):
        try:
            with open('/proc/%d/task/%s/status' % (node.process.pid, task)) as text:
                lines = dict(line.split(':\t', 1) for line in text.read().splitlines() if ':\t' in line)
        except OSError:
            continue  # It has ended.
        if lines['Name'] == thread:
            found.add(lines['Cpus_allowed_list'])
    return found


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason='needs two processors')
def test_each_kind_of_thread_has_its_processors(lab):
    first, second = sorted(os.sched_getaffinity(0))[:2]
    node = lab.node({'server-cpulist': first, 'bio_cpulist': second, 'bgsave-cpulist': second, 'aof-rewrite-cpulist': second,
                     'appendonly': 'yes', 'rdb-key-save-delay': 1000})
    for thread, processor in ('worker-0', first), ('reclaimer', second), ('aof', second):  # They name themselves.
        wait_for(lambda name=thread, own=processor: processors(node, name) == {str(own)}, '%s has begun' % thread)
    with node.connect() as connection:
        for i in range(3000):
            connection.send('SET', 'k%d' % i, 'v')
        for _ in range(3000):
            connection.read()
    for command, thread in ('BGSAVE', 'snapshot'), ('BGREWRITEAOF', 'aof-rewrite'):
        node.call(command)
        wait_for(lambda name=thread: processors(node, name) == {str(second)}, '%s runs where it should' % thread, every=0.001)


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason='needs two processors')
def test_the_allocator_gives_memory_back_in_a_thread_of_its_own(lab):
    """Not in one that clients wait for."""
    first, second = sorted(os.sched_getaffinity(0))[:2]
    node = lab.node({'server-cpulist': first, 'bio_cpulist': second})
    if not node.info('memory')['mem_allocator'].startswith('jemalloc'):
        pytest.skip('a build without jemalloc')
    wait_for(lambda: processors(node, 'jemalloc_bg_thd') == {str(second)}, 'it is there')
    assert node.call('CONFIG', 'SET', 'jemalloc-bg-thread', 'no') == b'OK'
    wait_for(lambda: processors(node, 'jemalloc_bg_thd') == set(), 'it has ended')
    node.call('CONFIG', 'SET', 'jemalloc-bg-thread', 'yes')
    wait_for(lambda: processors(node, 'jemalloc_bg_thd') == {str(second)}, 'it is back')


@pytest.mark.skipif(os.geteuid() != 0, reason='only root marks packets')
def test_sockets_are_marked(lab):
    node = lab.node({'socket-mark-id': 7})
    with node.connect() as connection:
        connection.call('PING')
        marks = [each.getsockopt(socket.SOL_SOCKET, SO_MARK) for each in sockets_of(node)]
    assert marks == [7, 7], 'the listening one and its connection'


@pytest.mark.parametrize('gathers', ['no', 'yes'])
def test_small_writes_to_replicas_are_gathered(lab, gathers):
    primary = lab.node({**QUICK, 'repl-disable-tcp-nodelay': gathers})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    wait_for(lambda: len(sockets_of(primary)) == 2, 'only the listener and the main link are left')
    delays = [each.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) == 0 for each in sockets_of(primary)
              if each.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) == 0]
    assert delays == [gathers == 'yes']


def spoil_disk(node):
    """Its next save fails: a folder stands where the dump is to be."""
    path = os.path.join(node.folder, 'dump.rdb')
    if os.path.exists(path):
        os.unlink(path)
    os.makedirs(os.path.join(path, 'in the way'))
    node.call('BGSAVE')
    # By its log: a replica that is to end does so with the next word of its primary, which may be a PING.
    wait_for(lambda: 'Background saving error' in node.log_text(), 'the save has failed')
    wait_for(lambda: node.process.poll() is not None or node.info('persistence')['rdb_last_bgsave_status'] == 'err', 'it knows that')


@pytest.mark.parametrize('ignores, ends', [(None, False), ('yes', False), ('no', True)])
def test_a_replica_whose_disk_takes_nothing(lab, ignores, ends):
    """It goes on unless it was told not to."""
    options = {'save': '3600 1000', 'repl-diskless-load': 'swapdb'}
    if ignores:
        options['replica-ignore-disk-write-errors'] = ignores
    primary = lab.node(QUICK)
    replica = lab.node({**options, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    spoil_disk(replica)
    primary.call('SET', 'key', 'value')
    if ends:
        assert replica.process.wait(60) == 1
        assert 'replica-ignore-disk-write-errors' in replica.log_text()
    else:
        wait_for(lambda: replica.call('GET', 'key') == b'value', 'the write has arrived')
        assert "can't write to its disk" in replica.log_text()


def test_a_replica_drops_the_old_data_before_it_loads(lab):
    primary = lab.node(QUICK)
    replica = lab.node({'repl-diskless-load': 'flush-before-load'})
    primary.call('SET', 'new', 1)
    replica.call('SET', 'old', 1)
    replica.follow(primary)
    assert replica.call('KEYS', '*') == [b'new']
    log = replica.log_text()
    assert log.index('Flushing old data') < log.index('Loading DB in memory') and 'to parser' in log
