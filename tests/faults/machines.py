"""A cluster whose nodes each have a host of the switch and a small disk. Needs a mount namespace of its own."""
import contextlib
import glob
import os
import shutil
import subprocess

import harness
from network import Switch
from resp import Closed, Connection, ReplyError

PORT = 6379
SHARDS = 3
DISK_MB = 8
NO_ANSWER = (ReplyError, Closed, OSError)


class Machine(harness.Node):
    def __init__(self, host, folder, name, binary, options):
        self.disk = os.path.join(folder, name, 'disk')
        super().__init__(os.path.join(folder, name), PORT, binary, {**options, 'dir': self.disk}, name)
        self.host = host
        self.extra_arguments = []  # For the next process only.
        self.lacks_aof = False
        self.filler = os.path.join(self.disk, 'filler')
        os.mkdir(self.disk)
        harness.run('mount', '-t', 'tmpfs', '-o', 'size=%dm' % DISK_MB, 'disk', self.disk)

    @property
    def address(self):
        return '%s:%d' % (self.host.address, PORT)

    def boot(self):
        """Does not wait until the server answers."""
        with open(self.log_path, 'ab') as log:
            self.process = subprocess.Popen(['setpriv', '--pdeathsig', 'KILL', *self.host.prefix, self.binary, self.conf_path,
                                             *self.extra_arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.extra_arguments = []

    def kill(self):
        super().kill()
        self.process = None

    def shut_down(self):
        self.stop(30)
        self.process = None

    def lose(self, *names):
        for name in names:
            shutil.rmtree(os.path.join(self.disk, name), ignore_errors=True)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(os.path.join(self.disk, name))

    def shorten_aof(self, count):
        path = max(glob.glob(os.path.join(self.disk, 'appendonlydir', '*.incr.aof')), key=os.path.getmtime)
        os.truncate(path, max(os.path.getsize(path) - count, 0))

    def has_dump(self):
        return os.path.exists(os.path.join(self.disk, 'dump.rdb'))

    def keep_only_dump(self):
        self.lose('appendonlydir')
        self.extra_arguments, self.lacks_aof = ['--appendonly', 'no'], True

    def assert_aof_is_whole(self):
        if self.lacks_aof:
            self.call('CONFIG', 'SET', 'appendonly', 'yes')
            self.lacks_aof = False
        info = self.info('persistence')
        state = [info['aof_' + name] for name in ('enabled', 'rewrite_in_progress', 'rewrite_scheduled', 'last_write_status')]
        assert state == ['1', '0', '0', 'ok'], 'the append-only file of %s: %s' % (self.name, state)

    def has_ended_by_itself(self):
        return self.process is not None and not self.is_running()

    def call(self, *words, timeout=2.0):
        with Connection(PORT, self.host.address, timeout=timeout) as connection:
            return connection.call(*words)

    def fill_disk(self):
        with open(self.filler, 'wb', buffering=0) as filler, contextlib.suppress(OSError):
            for _ in range(DISK_MB + 1):
                filler.write(bytes(1 << 20))

    def repair(self):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.filler)
        self.resume()
        if not self.is_running():
            self.boot()


class Machines(harness.Cluster):
    def __init__(self, folder, binary, options, replicas, has_log):
        self.switch, self.replicas = Switch(SHARDS * (1 + replicas)), replicas
        super().__init__([Machine(host, folder, 'n%d' % index, binary, options) for index, host in enumerate(self.switch.hosts)])
        self.by_id = {}
        self.has_log = has_log
        self.generations = set()  # Of the metadata log.

    def form(self):
        for node in self.nodes:
            node.boot()
        for node in self.nodes:
            self.by_id[harness.wait_for(lambda each=node: each.id, '%s answers' % node.name, 60)] = node
        self.create(self.replicas)

    def shards(self):
        """A list of nodes for each shard, the primary first."""
        picture = harness.slots_picture(self.nodes[0])
        return [[self.by_id[primary], *[self.by_id[row[0]] for row in picture if row[2] == primary]]
                for primary, role, *_ in picture if role == 'primary']

    def is_even(self, shards):
        return all(len(shard) == 1 + self.replicas for shard in shards)

    def has_half_open_slot(self):
        """Whether a slot is migrating that no node imports."""
        views = b''.join(node.call('CLUSTER', 'NODES', timeout=1) for node in self.nodes)
        return b'->-' in views and b'-<-' not in views

    def shards_when_well(self):
        """Asserts that all nodes agree and that each replica has caught up, so that any one node may lose its files."""
        for node in self.nodes:
            info = node.cluster_info()
            assert info['cluster_state'] == 'ok', '%s is down' % node.name
            if self.has_log:
                assert info['cluster_log_state'] == 'on', '%s has no log' % node.name
                assert int(info['cluster_shard_in_sync']) == 1 + self.replicas, 'the set of %s is not whole' % node.name
                self.generations.add(info['cluster_log_generation'])
            else:
                assert info.get('cluster_log_state', 'off') == 'off', '%s has a log' % node.name
        # Slots keep moving, so their owners are left out.
        assert len({tuple(row[:3] for row in harness.slots_picture(node)) for node in self.nodes}) == 1, 'the nodes disagree'
        shards = self.shards()
        assert sum(map(len, shards)) == len(self.nodes), 'a node is marked as failed'
        for primary, *replicas in shards:
            for replica in replicas:
                assert replica.info('replication')['master_link_status'] == 'up', '%s has no link' % replica.name
            primary.wait_replicated(*replicas, timeout=1)
        for node in self.nodes:
            node.assert_aof_is_whole()
        return shards

    def agree_on_slots(self):
        return len(set(map(harness.slots_picture, self.nodes))) == 1

    def print_views(self):
        for node in self.nodes:
            with contextlib.suppress(*NO_ANSWER):
                print('%s sees:\n%s' % (node.name, node.call('CLUSTER', 'NODES').decode()))
                print(*['%s=%s' % pair for pair in node.cluster_info().items() if '_log_' in pair[0] or '_shard' in pair[0]])

    def close(self):
        for node in self.nodes:
            node.kill()
            harness.run('umount', '--lazy', node.disk)
