"""Two clusters and the follower between them."""
import contextlib
import os
import pathlib
import queue
import re
import socket
import subprocess
import threading
import time

import harness
import values
from harness import DUNLIN_CLI, wait_for
from resp import ClusterClient


def make_cluster(lab, shards, replicas, options=None, **kwargs):
    cluster = harness.Cluster([lab.cluster_node(options, **kwargs) for _ in range(shards * (1 + replicas))])
    harness.run(DUNLIN_CLI, '--cluster', 'create', *[node.address for node in cluster.nodes], '--cluster-replicas', replicas,
                '--cluster-yes', '--cluster-allow-few-masters')
    cluster.wait_ok()
    cluster.wait_links()
    return cluster


def call_all(cluster, commands):
    with contextlib.closing(ClusterClient([cluster.primaries()[0].port])) as client:
        return client.call_all(commands)


def picture(cluster):
    """{(database, key): (expiry time, value)}"""
    seen = {}
    for node in cluster.primaries():
        with node.connect() as connection:
            for db in node.info('keyspace'):
                connection.call('SELECT', db[2:])
                keys = connection.call('KEYS', '*')
                kinds, expiries = (connection.call_all((name, key) for key in keys) for name in ('TYPE', 'PEXPIRETIME'))
                for key, kind, expiry in zip(keys, kinds, expiries):
                    is_plain = kind in (b'string', b'list', b'set', b'zset', b'hash', b'array', b'stream')
                    seen[db, key] = expiry, (values.value_of(connection, key, kind, False) if is_plain
                                             else connection.call('DUMP', key))
    return seen


def role_of(cluster):
    """None for a cluster that takes writes."""
    return cluster.running()[0].info('replication').get('standby_role')


def move_slot(cluster, slot, is_atomic, midway=lambda: None):
    source = cluster.owner_of(slot)
    target = next(node for node in cluster.primaries() if node is not source)
    if is_atomic:
        source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
        midway()
    else:
        target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
        source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
        for count in 1, 10000, 10000:
            if keys := source.call('CLUSTER', 'GETKEYSINSLOT', slot, count):
                source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 10000, 'KEYS', *keys)
            if count == 1:
                midway()
        for node in target, source:
            node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
    wait_for(lambda: cluster.owner_of(slot) is target, 'the slot has moved')
    cluster.wait_applied()


class Line:
    """A proxy for one port, with a delay in each direction. It can be cut."""

    def __init__(self, lab, port, delay):
        self.target, self.delay, self.is_cut, self.sockets = port, delay, False, []
        self.on_data = lambda data: None  # Sees each piece before it is passed on.
        self.listener = socket.create_server(('127.0.0.1', lab.ports.take()))
        self.address = '127.0.0.1:%d' % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            for near, _ in iter(self.listener.accept, None):
                far = socket.socket()
                if self.is_cut or far.connect_ex(('127.0.0.1', self.target)) != 0:
                    near.close()
                    far.close()
                    continue
                self.sockets += [near, far]
                for source, target in (near, far), (far, near):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    pieces = queue.SimpleQueue()
                    threading.Thread(target=self.read, args=(source, pieces), daemon=True).start()
                    threading.Thread(target=self.write, args=(target, pieces), daemon=True).start()

    def read(self, source, pieces):
        with contextlib.suppress(OSError):
            for data in iter(lambda: source.recv(1 << 18), b''):
                self.on_data(data)
                pieces.put((time.monotonic() + self.delay, data))
        pieces.put(None)
        self.sockets.remove(source)

    @staticmethod
    def write(target, pieces):
        with contextlib.suppress(OSError):
            for due, data in iter(pieces.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def cut(self, is_cut):
        self.is_cut = is_cut
        for each in self.sockets * is_cut:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.cut(True)
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Pair:
    """The follower reaches the nodes of the first standby through lines."""

    def __init__(self, lab, source, standby, delay=0.0):
        self.lab, self.source, self.standby, self.followers = lab, source, standby, []
        self.lines = [Line(lab, node.port, delay) for node in standby.nodes]
        self.log = pathlib.Path(lab.folder, 'follower.log')

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.kill()
        for line in self.lines:
            line.close()
        if failure is not None and self.log.exists():
            print(self.log.read_text()[-3000:])

    def words(self, verb, *more):
        return [DUNLIN_CLI, '--cluster', verb, self.standby.running()[0].address, '--cluster-address-map',
                ','.join(f'127.0.0.1:{line.target}={line.address}' for line in self.lines), *more]

    def seed(self):
        """The address that names the source."""
        return getattr(self.source, 'watching', self.source.running)()[0].address

    def follow(self, *more):
        return self.start(self.words('follow', '--cluster-from', self.seed(), *more))

    def start(self, words):
        with self.log.open('a') as log:
            self.followers.append(subprocess.Popen(
                words, stdout=log, stderr=log, stdin=subprocess.DEVNULL, preexec_fn=harness.die_with_parent,
                env={**os.environ, 'TMPDIR': self.lab.folder, 'XDG_STATE_HOME': self.lab.folder}))
        return self.followers[-1]

    def kill(self):
        for follower in self.followers:
            follower.kill()
            follower.wait(30)
        self.followers = []

    def cut(self, is_cut=True):
        for line in self.lines:
            line.cut(is_cut)

    def interrupt(self, moment, fault):
        """Calls `fault` once, before the lines pass on a request of a switchover: 'rehearsal', 'pause' or 'commit'."""
        is_due = threading.Semaphore()

        def watch(data):
            is_checkpoint = b'STANDBY CHECKPOINT' in data
            if not (is_checkpoint or b'STANDBY EPOCH' in data):
                return
            is_stopped = role_of(self.source) == 'handing-over'
            now = {(True, False): 'rehearsal', (True, True): 'pause', (False, True): 'commit'}.get((is_checkpoint, is_stopped))
            if now == moment and is_due.acquire(blocking=False):
                fault()
        for line in self.lines:
            line.on_data = watch

    def run(self, verb, *more, check=True):
        return harness.run(*self.words(verb, *more), check=check)

    def switch_over(self):
        self.run('switchover')
        self.source, self.standby = self.standby, self.source

    def copied_slots(self):
        return sum(map(int, re.findall(r'Copying (\d+) slots', self.log.read_text())))

    def wait_current(self):
        """Until the standby says that it has all writes from before this call."""
        began = time.time()

        def is_current(node):
            elapsed, info = time.time() - began, node.info('replication')
            return info.get('standby_incomplete_slots') == '0' and float(info['standby_lag_seconds']) + 0.01 < elapsed
        wait_for(lambda: all(map(is_current, self.standby.primaries())), 'the standby has caught up', 40)

    def assert_equal(self):
        self.wait_current()
        ours, theirs = picture(self.standby), picture(self.source)
        assert not [key for key in ours.keys() | theirs.keys() if ours.get(key) != theirs.get(key)][:5]
