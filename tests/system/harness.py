"""Processes for whole-process tests: `Node` is one server, `Cluster` several, `Lab` owns what a test starts.

Words: a *node* is a server process with a folder, a port and a log of its own; a *stand-in* is a real
redis-server used where Dunlin's binary is wanted (to develop a test, or to see that the test itself is right).

The binaries come from the build folder; the environment names others:
  DUNLIN_BUILD    build folder (default: the first of build-world, build-test, build that has a server)
  DUNLIN_SERVER   the server under test       DUNLIN_CLI     its command line client
  DUNLIN_TLS      1: everything is encrypted (tls_mode.py)
  DUNLIN_IO_URING yes or no, for all nodes; by default a node uses io_uring only under load
  DUNLIN_COMPRESS 1: every value is compressed as soon as it is written
  DUNLIN_OFFLOAD  offload-threshold of all nodes whose test does not set it; 0 runs all commands on the pool
  DUNLIN_METADATA_LOG  cluster-metadata-log of all cluster nodes whose test does not set it
  DUNLIN_PORTS    first-last, default 17000-17999; bus ports lie 10000 higher
Everything listens on 127.0.0.1 only. Every wait ends at a deadline, and a process outlives neither its test
nor the test run.
"""
import ctypes
import functools
import glob
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

import redis

import tls_mode
from resp import Closed, Connection, ReplyError, encode

sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from world import native, network  # noqa: E402

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SYSTEM = os.path.join(ROOT, 'tests', 'system')
# Test files have unique names and import each other by them, whatever their area.
sys.path += sorted({os.path.dirname(path) for path in glob.glob(os.path.join(SYSTEM, '*', 'test_*.py'))})
REDIS_SERVER = os.environ.get('REDIS_SERVER', '/usr/bin/redis-server')
REDIS_CLI = tls_mode.program(os.environ.get('REDIS_CLI', '/usr/bin/redis-cli'))
REDIS_BENCHMARK = tls_mode.program(os.environ.get('REDIS_BENCHMARK', '/usr/bin/redis-benchmark'))
BUS_OFFSET = 10000
NODE_TIMEOUT_MS = 2000
_LIBC = ctypes.CDLL(None, use_errno=True)
_PR_SET_PDEATHSIG = 1
DYING_WITH_PARENT = ('/usr/bin/setpriv', '--pdeathsig', 'KILL')  # A preexec_fn would make Python fork, which is slow.

FORCED_COMPRESSION = {'compress-values': 'yes', 'compress-values-forced': 'yes'}
WITH_LOG = {'cluster-metadata-log': 'yes'}
# For a node whose scores or digests are compared with those of redis-server 7.0, or with its recordings.
AS_REDIS_7 = {'double-format': '17-digits'}


def built(path):
    folders = [os.environ['DUNLIN_BUILD']] if 'DUNLIN_BUILD' in os.environ else ['build-world', 'build-test', 'build']
    for folder in folders:
        found = os.path.join(ROOT, folder, path)
        if os.path.exists(found):
            return found
    return os.path.join(ROOT, folders[-1], path)


DUNLIN_SERVER = os.environ.get('DUNLIN_SERVER') or built('server/dunlin-server')
DUNLIN_CLI = tls_mode.program(os.environ.get('DUNLIN_CLI') or built('tools/cli/dunlin-cli'))


def is_stand_in(binary=None):
    binary = binary or DUNLIN_SERVER
    return os.path.exists(binary) and _is_of_another_make(binary)


@functools.cache
def _is_of_another_make(binary):
    version = subprocess.run([binary, '--version'], capture_output=True, text=True, timeout=10)
    return version.stdout.startswith(('Redis server', 'Valkey server'))


def wait_for(claim, what, timeout=20.0, every=0.05):
    """Returns the first true value of `claim()`; fails with `what` after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    last = None
    while True:
        try:
            value = claim()
            if value:
                return value
            last = value
        except (redis.exceptions.RedisError, ReplyError, Closed, OSError, AssertionError, LookupError) as error:
            last = error  # A LookupError: what is looked for is not in the answer yet.
        if time.monotonic() > deadline:
            raise AssertionError('after %.0f s still not: %s (last: %r)' % (timeout, what, last))
        time.sleep(every)


def die_with_parent():
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def has_io_uring():
    """Whether the kernel has the kind of ring that the server uses, and lets this process have one."""
    assert not native.is_simulated(), 'a test of io_uring needs the marker real_kernel'
    io_uring_setup, single_issuer_and_deferred_work = 425, 3 << 12
    ring = _LIBC.syscall(io_uring_setup, 1, (ctypes.c_uint32 * 30)(0, 0, single_issuer_and_deferred_work))
    if ring >= 0:
        os.close(ring)
    return ring >= 0


class Ports:
    """Hands out ports whose bus port is free as well; goes round its range."""

    def __init__(self):
        first, last = os.environ.get('DUNLIN_PORTS', '17000-17999').split('-')
        self.first, self.last = int(first), int(last)
        # Two runs side by side (pytest -n 2) have a part of the range each.
        index = int(os.environ.get('PYTEST_XDIST_WORKER', 'gw0')[2:])
        count = int(os.environ.get('PYTEST_XDIST_WORKER_COUNT', '1'))
        size = (self.last - self.first + 1) // count
        self.first += index * size
        self.last = self.first + size - 1
        self.next = self.first

    @staticmethod
    def is_free(port):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(('0.0.0.0', port))  # Tests also listen on other addresses than 127.0.0.1.
            except OSError:
                return False
        return True

    def take(self):
        for _ in range(self.last - self.first + 1):
            port = self.next
            self.next = self.first if port == self.last else port + 1
            if self.is_free(port) and self.is_free(port + BUS_OFFSET):
                tls_mode.forget(port)
                return port
        raise AssertionError('no free port in %d-%d' % (self.first, self.last))


class StartFailed(AssertionError):
    pass


def awaits_loading(words):
    """Valkey refuses these, too, while a new replica loads its snapshot. A test can't tell when that is."""
    return words[0] == 'CLUSTER' and words[1] in (
        'MEET', 'FORGET', 'REPLICATE', 'FAILOVER', 'RESET', 'SAVECONFIG', 'LINKS', 'REPLICAS', 'KEYSLOT', 'COUNTKEYSINSLOT')


class Node:
    """A server process. `options` are lines of its configuration file: {name: value or list of values}."""

    def __init__(self, folder, port, binary, options, name):
        self.folder, self.port, self.binary, self.name = folder, port, binary, name
        self.options = dict(options)
        self.by_arguments = False
        self.process = None
        self.paused = False
        os.makedirs(folder, exist_ok=True)
        self.log_path = os.path.join(folder, 'output.log')
        self.conf_path = os.path.join(folder, 'node.conf')
        self.write_conf()

    def __hash__(self):
        return self.port  # The order of a set must not depend on addresses, or a simulation would not replay.

    def write_conf(self):
        lines = []
        for name, value in tls_mode.options(self.options, self.binary == DUNLIN_SERVER and not is_stand_in()).items():
            for one in value if isinstance(value, list) else [value]:
                lines.append('%s %s\n' % (name, one))
        with open(self.conf_path, 'w') as conf:
            conf.writelines(lines)

    def arguments(self):
        """The options as words of a command line: there is no configuration file then."""
        return [word for name, value in tls_mode.options(self.options).items() for word in ('--' + name, str(value).strip('"'))]

    def spawn(self, *arguments, **popen):
        with open(self.log_path, 'ab') as log:
            self.process = subprocess.Popen(
                [*(() if native.is_simulated() else DYING_WITH_PARENT), self.binary, *arguments], cwd=self.folder,
                stdin=popen.pop('stdin', subprocess.DEVNULL), stdout=log, stderr=subprocess.STDOUT, **popen)
        self.paused = False
        return self.process

    def start(self, timeout=15.0):
        assert not self.is_running(), '%s runs already' % self.name
        self.spawn(*(self.arguments() if self.by_arguments else [self.conf_path]))
        self.wait_ready(timeout)
        return self

    def wait_ready(self, timeout=15.0):
        deadline = time.monotonic() + timeout
        while True:
            if self.process.poll() is not None:
                raise StartFailed('%s ended with %s:\n%s' % (self.name, self.process.returncode, self.log_tail()))
            try:
                with Connection(self.port, timeout=2.0) as connection:
                    if self.options.get('requirepass'):  # A stranger is not told that data is being loaded.
                        connection.send('AUTH', self.options['requirepass'])
                        connection.read()
                    connection.send('PING')
                    reply = connection.read()
                    if reply == b'PONG' or isinstance(reply, ReplyError) and reply.code in ('NOAUTH', 'MASTERDOWN'):
                        return
            except (OSError, Closed):
                pass
            if time.monotonic() > deadline:
                raise StartFailed('%s does not answer after %.0f s:\n%s' % (self.name, timeout, self.log_tail()))
            time.sleep(0.02)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def stop(self, timeout=15.0):
        """Ends the process as an operator would (SIGTERM) and returns its exit status."""
        if not self.is_running():
            return self.process.returncode if self.process else None
        self.resume()
        self.process.terminate()
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError('%s ignored SIGTERM for %.0f s' % (self.name, timeout)) from None

    def kill(self):
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait(10)

    def queued_bytes(self):
        """In the kernel's send queues of its connections. They may be lost when the process is killed."""
        if native.is_simulated():
            return network.queued_bytes(self.port)
        with open('/proc/net/tcp') as table:
            rows = [line.split() for line in table]
        return sum(int(row[4].split(':')[0], 16) for row in rows if row[1].endswith(':%04X' % self.port))

    def unread_bytes(self):
        """In the kernel's receive queues of its clients and replicas."""
        if native.is_simulated():
            return network.unread_bytes(self.port)
        with open('/proc/net/tcp') as table:
            rows = [line.split() for line in table]
        return sum(int(row[4].split(':')[1], 16) for row in rows if row[2].endswith(':%04X' % self.port))

    def pause(self):
        """Returns when every thread of it stands still: the signal alone is only on its way."""
        self.process.send_signal(signal.SIGSTOP)
        self.paused = True
        wait_for(self.stands_still, '%s stands still' % self.name, every=0.001)

    def stands_still(self):
        if native.is_simulated():
            return self.paused
        tasks = '/proc/%d/task' % self.process.pid
        states = []
        for task in os.listdir(tasks):
            with open('%s/%s/stat' % (tasks, task)) as stat:
                states.append(stat.read().rsplit(')', 1)[1].split()[0])
        return all(state in 'Tt' for state in states)

    def resume(self):
        if self.paused:
            self.process.send_signal(signal.SIGCONT)
            self.paused = False

    def restart(self):
        self.kill()
        return self.start()

    @property
    def address(self):
        return '127.0.0.1:%d' % self.port

    def connect(self, **kwargs):
        return Connection(self.port, **kwargs)

    def call(self, *words, timeout=30.0):
        """One command on a connection of its own. An error reply is raised as ReplyError."""
        assert words[0].upper() not in ('WAIT', 'WAITAOF'), \
            '%s speaks of the writes of its own connection: send it where they were sent, or use wait_replicated' % words[0]
        with Connection(self.port, timeout=timeout) as connection:
            deadline = time.monotonic() + timeout
            while True:
                try:
                    return connection.call(*words)
                except ReplyError as error:
                    if error.code != 'LOADING' or not awaits_loading(words) or time.monotonic() > deadline:
                        raise
                time.sleep(0.02)

    def wait_replicated(self, *replicas, timeout=15.0):
        """Returns when the replicas have applied everything that was written here, by whomever."""
        offset = int(self.info('replication')['master_repl_offset'])

        def has_caught_up(replica):
            info = replica.info('replication')
            # The offset stays 0 until the first replica asks for a synchronization, whatever has been written.
            return int(info['master_repl_offset']) >= offset if offset else info['master_link_status'] == 'up'

        for replica in replicas:
            wait_for(lambda each=replica: has_caught_up(each), '%s has what %s had' % (replica.name, self.name), timeout)

    def client(self, **kwargs):
        kwargs.setdefault('socket_timeout', 30)
        return redis.Redis('127.0.0.1', self.port, **kwargs)

    def info(self, section='all'):
        fields = {}
        for line in self.call('INFO', section).decode('latin-1').splitlines():
            if line and not line.startswith('#'):
                name, _, value = line.partition(':')
                fields[name] = value
        return fields

    def cluster_info(self):
        lines = self.call('CLUSTER', 'INFO').decode().splitlines()
        return dict(line.split(':', 1) for line in lines if ':' in line)

    @property
    def id(self):
        return self.call('CLUSTER', 'MYID').decode()

    def role(self):
        return self.call('ROLE')[0].decode()

    def _status_bytes(self, field):
        with open('/proc/%d/status' % self.process.pid) as status:
            return int(re.search(field + r':\s+(\d+) kB', status.read()).group(1)) * 1024

    def used_memory(self):
        return int(self.info('memory')['used_memory'])

    def keys(self):
        """Every key of the first database, by SCAN."""
        keys, cursor = set(), b'0'
        with self.connect() as connection:
            while True:
                cursor, page = connection.call('SCAN', cursor, 'COUNT', 1000)
                keys.update(page)
                if cursor == b'0':
                    return keys

    def fill(self, count, value, *options, first=0):
        """See fill_strings."""
        with self.connect() as connection:
            fill_strings(connection, count, value, *options, first=first)

    def follow(self, primary, timeout=20.0):
        """Makes it a replica and waits until it is in sync."""
        assert self.call('REPLICAOF', '127.0.0.1', primary.port) == b'OK'
        wait_for(lambda: self.info('replication').get('master_link_status') == 'up', 'the link is up', timeout)

    def rss_bytes(self):
        return self._status_bytes('VmRSS')

    def anonymous_bytes(self):
        return self._status_bytes('RssAnon')

    def peak_rss_bytes(self):
        """The most it ever had, also while it could not answer."""
        return self._status_bytes('VmHWM')

    def log_text(self):
        try:
            with open(self.log_path, errors='replace') as log:
                return log.read()
        except OSError:
            return ''

    def log_tail(self, lines=30):
        return '\n'.join(self.log_text().splitlines()[-lines:])


class Cluster:
    """Nodes that form one cluster. `primaries` and `replicas` ask the nodes, so they are true after a failover."""

    def __init__(self, nodes):
        self.nodes = nodes

    @property
    def ports(self):
        return [node.port for node in self.nodes]

    def create(self, replicas):
        words = [DUNLIN_CLI, '--cluster', 'create', *[node.address for node in self.nodes],
                 '--cluster-replicas', str(replicas), '--cluster-yes']
        done = subprocess.run(words, capture_output=True, text=True, timeout=90)
        assert done.returncode == 0, 'cluster create: %s\n%s' % (done.stdout, done.stderr)
        self.wait_ok()
        self.wait_links()
        return self

    def running(self):
        return [node for node in self.nodes if node.is_running() and not node.paused]

    def wait_applied(self, timeout=40.0, **expected):
        """The barrier after a change: all running nodes show the same roles and owners, and the same position in the metadata log.
        A node shows only what it has applied. `expected`: fields of CLUSTER INFO that all must have at the same time."""
        def state_of(node):
            info = node.cluster_info()
            for name, value in expected.items():
                assert info[name] == str(value), '%s has %s:%s' % (node.name, name, info[name])
            # Without a leader no node can catch up.
            has_log = info.get('cluster_log_state', 'off') != 'off' and info['cluster_log_has_leader'] == '1'
            position = has_log and tuple(info['cluster_log_' + name] for name in ('state', 'generation', 'applied_index'))
            return position, slots_picture(node)

        def agreed():
            positions, pictures = zip(*map(state_of, self.running()))
            assert len(set(positions)) == 1, positions
            return len(set(pictures)) == 1
        try:
            wait_for(agreed, 'all nodes have applied the same', timeout)
        except AssertionError as error:
            views = [(node.port, node.call('CLUSTER', 'NODES')) for node in self.running()]
            raise AssertionError('%s; their views: %r' % (error, views)) from None

    def wait_ok(self, timeout=40.0, known=None):
        """wait_applied, and every running node says that the cluster is whole and ok."""
        self.wait_applied(timeout, cluster_state='ok', cluster_slots_ok=16384, cluster_known_nodes=known or len(self.nodes))

    def wait_links(self, timeout=30.0):
        """Every running replica has its link up."""
        def up():
            for node in self.running():
                info = node.info('replication')
                if info['role'] == 'slave' and info['master_link_status'] != 'up':
                    return False
            return True
        wait_for(up, 'replicas are linked to their primaries', timeout, 0.1)

    def wait_bus_links(self):
        """Every node has a link to and from each other node. Until then, published messages can be lost.
        A link that was opened before its receiver knew the sender counts only from its next ping."""
        wait_for(lambda: all(len(node.call('CLUSTER', 'LINKS')) == 2 * (len(self.nodes) - 1) for node in self.nodes),
                 'the nodes are linked on the bus')

    def primaries(self):
        return [node for node in self.running() if node.role() == 'master' and serves_slots(node)]

    def replica_of(self, primary):
        for node in self.running():
            role = node.call('ROLE')
            if role[0] == b'slave' and int(role[2]) == primary.port:
                return node
        raise AssertionError('%s has no replica' % primary.name)

    def owner_of(self, slot):
        for first, last, primary, *_ in self.running()[0].call('CLUSTER', 'SLOTS'):
            if first <= slot <= last:
                return next(node for node in self.nodes if node.port == primary[1])
        raise AssertionError('slot %d has no owner' % slot)


def slots_picture(node):
    """What a node thinks of the cluster, as one comparable value: each node's role, primary and slots."""
    picture = []
    for line in node.call('CLUSTER', 'NODES').decode().splitlines():
        words = line.split()
        flags = set(words[2].split(','))
        assert not flags & {'handshake', 'fail?'}, line
        role = 'fail' if 'fail' in flags else 'replica' if 'slave' in flags else 'primary'
        picture.append((words[0], role, words[3], *[w for w in words[8:] if not w.startswith('[')]))
    return tuple(sorted(picture))


def serves_slots(node):
    return any(primary[1] == node.port for _, _, primary, *_ in node.call('CLUSTER', 'SLOTS'))


class Lab:
    """What one test starts. Its folder goes when the test has passed and stays when it has failed."""

    def __init__(self, ports, name):
        self.ports = ports
        self.nodes = []
        self.folder = tempfile.mkdtemp(prefix='dunlin-%s-' % re.sub(r'\W+', '-', name)[:40])

    def node(self, options=None, *, workers=1, binary=None, start=True, port=None, name=None, folder=None,
             by_arguments=False):
        """A Dunlin node. `workers` sets worker-threads, which a stand-in does not know; None leaves it to the server.
        With one worker the order of all that clients see is that of redis-server, whatever the machine."""
        binary = binary or DUNLIN_SERVER
        port = port or self.ports.take()
        name = name or '%s-%d' % (os.path.basename(binary), port)
        folder = folder or os.path.join(self.folder, name)
        lines = {'port': port, 'bind': '127.0.0.1', 'dir': folder, 'save': '""'}
        if workers is not None and not is_stand_in(binary):
            lines['worker-threads'] = workers
        if 'DUNLIN_IO_URING' in os.environ and not is_stand_in(binary) and not native.is_simulated() and has_io_uring():
            lines['io-uring'] = os.environ['DUNLIN_IO_URING']
        if os.environ.get('DUNLIN_COMPRESS') == '1' and binary == DUNLIN_SERVER and not is_stand_in(binary):
            lines.update(FORCED_COMPRESSION)
        if 'DUNLIN_OFFLOAD' in os.environ and binary == DUNLIN_SERVER and not is_stand_in(binary):
            lines['offload-threshold'] = os.environ['DUNLIN_OFFLOAD']
        if native.is_simulated() and is_stand_in(binary):
            lines['jemalloc-bg-thread'] = 'no'  # A shared jemalloc starts its thread past the preloaded library.
        lines.update(options or {})
        if 'DUNLIN_METADATA_LOG' in os.environ and 'cluster-enabled' in lines and binary == DUNLIN_SERVER and not is_stand_in():
            lines.setdefault('cluster-metadata-log', os.environ['DUNLIN_METADATA_LOG'])
        node = Node(folder, port, binary, lines, name)
        node.by_arguments = by_arguments
        self.nodes.append(node)
        return node.start() if start else node

    def redis(self, options=None, **kwargs):
        """A real redis-server 7.0."""
        lines = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
        lines.update(options or {})
        return self.node(lines, binary=REDIS_SERVER, **kwargs)

    def cluster_node(self, options=None, **kwargs):
        lines = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_MS,
                 'repl-diskless-sync-delay': 0}
        lines.update(options or {})
        return self.node(lines, **kwargs)

    def cluster(self, primaries=3, replicas=1, options=None, **kwargs):
        nodes = [self.cluster_node(options, **kwargs) for _ in range(primaries * (1 + replicas))]
        return Cluster(nodes).create(replicas)

    def close(self, failed):
        for node in self.nodes:
            node.kill()
        if not failed:
            shutil.rmtree(self.folder, ignore_errors=True)


def run(*words, timeout=180.0, check=True, stdin=None, env=None, cwd=None):
    """Runs a command to its end and returns it (text output, bounded time)."""
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=timeout,
                          input=stdin, env={**os.environ, **(env or {})}, cwd=cwd, errors='replace')
    if check:
        assert done.returncode == 0, '%s: status %d\n%s\n%s' % (
            ' '.join(str(w) for w in words), done.returncode, done.stdout[-4000:], done.stderr[-4000:])
    return done


def fill_strings(connection, count, value, *options, first=0):
    """Sets the strings key:0, key:1, ... to one value; `options` are those of SET."""
    for begin in range(first, first + count, 500):
        numbers = range(begin, min(begin + 500, first + count))
        connection.send_raw(b''.join(encode('SET', 'key:%d' % number, value, *options) for number in numbers))
        for _ in numbers:
            assert connection.read() == b'OK'


def run_until_complete(words, seconds, attempts):
    """Runs a command that can be repeated, and kills it earlier or later, until it ends by itself. `seconds(attempt)` is how
    long it may run at the most; after so many attempts it may take its time, since the machine may be busy. Asserts that it
    was killed at least once and succeeded in the end."""
    kills = 0
    for attempt in range(attempts + 1):
        running = subprocess.Popen(words, stdout=subprocess.DEVNULL)
        try:
            running.wait(timeout=random.uniform(seconds(0), seconds(attempt)) if attempt < attempts else 120)
        except subprocess.TimeoutExpired:
            running.kill()
            kills += 1
        if running.wait() == 0:
            break
    assert running.returncode == 0 and kills > 0
