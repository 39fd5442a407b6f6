"""The servers of a round: shards of a primary and at most one replica. A standalone server is one shard with all slots."""
import collections
import contextlib
import os
import pathlib

import harness
from commands import TAGS
from plan import PATIENCE_S
from resp import slot_of

# A replica that can't run a command must not hide that by a new synchronisation.
COMMON = {'enable-debug-command': 'yes', 'propagation-error-behavior': 'panic', 'client-output-buffer-limit': 'pubsub 0 0 0'}
# A HyperLogLog is a string whose bytes depend on this, so all servers that run the same commands need the same value.
SHAPING = ('hll-sparse-max-bytes',)
# No failover and no error may come from a busy machine.
CLUSTER = {'cluster-enabled': 'yes', 'cluster-node-timeout': PATIENCE_S * 1000}
OURS = {'cluster-ping-interval': 100, 'cluster-manual-failover-timeout': PATIENCE_S * 1000, 'shutdown-timeout': PATIENCE_S,
        'min-replicas-to-ack-timeout': PATIENCE_S * 1000, 'cluster-allow-replica-migration': 'no', 'cluster-databases': 4}
# The server reads the limit from a folder that lies over the control groups. The kernel does not enforce it.
CONTAINER = """#!/bin/sh
exec unshare --mount sh -ec 'findmnt -rn -t cgroup,cgroup2 -o TARGET | while read -r path; do mount --bind "$0" "$path"; done
    exec "$@"' "${0%%/*}" "%s" "$@"
"""


def wait_for(claim, what):
    return harness.wait_for(claim, what, PATIENCE_S, every=0.02)


def option(node, name):
    return node.call('CONFIG', 'GET', name)[1].decode()


def quoted(options):
    return {name: f'"{value}"' if isinstance(value, str) and name != 'client-output-buffer-limit' else value
            for name, value in options.items()}


def cli(*words):
    return harness.run(harness.DUNLIN_CLI, *words, timeout=2 * PATIENCE_S)


class Deployment:
    def __init__(self, lab, plan):
        self.lab, self.plan = lab, plan
        self.interruptions = collections.Counter()  # For each node; odd while it may close its clients.
        self.common = {**COMMON, **{name: plan.options[name] for name in SHAPING if name in plan.options}}
        self.fixed = {**self.common, **OURS}
        if not plan.is_cluster or plan.peer:
            self.fixed['cluster-shared-state'] = 'no'
        else:
            self.fixed['cluster-secret'] = 'needed for shared state'
        if 'confirm-writes' in plan.options or plan.options.get('cluster-shared-state') == 'yes':
            self.fixed['cluster-metadata-log'] = 'yes'
        self.binary = self.write_container() if plan.memory_limit and os.geteuid() == 0 else harness.DUNLIN_SERVER
        self.shards = [[self.start_ours()] for _ in range(plan.shard_count)]
        for shard in self.shards if plan.has_replicas else ():
            shard.append(self.start_peer() if plan.peer else self.start_ours())
        self.nodes = [node for shard in self.shards for node in shard]
        self.ours = [node for node in self.nodes if node.binary == self.binary]
        self.shard_of = {tag: self.shards[slot_of(tag) * plan.shard_count // 16384] for tag in TAGS}
        if plan.is_cluster:
            self.form_cluster()
        elif plan.has_replicas:
            self.nodes[1].follow(self.nodes[0], PATIENCE_S)
        self.wait_healthy()

    def write_container(self):
        folder = pathlib.Path(self.lab.folder, 'cgroup')
        folder.mkdir()
        for name in ('memory.max', 'memory.limit_in_bytes'):
            (folder / name).write_text(f'{self.plan.memory_limit}\n')
        (folder / 'server').write_text(CONTAINER % harness.DUNLIN_SERVER)
        (folder / 'server').chmod(0o755)
        return str(folder / 'server')

    def start_ours(self):
        node = self.lab.node(quoted({**self.plan.options, **self.fixed, **(CLUSTER if self.plan.is_cluster else {})}),
                             start=False)
        node.binary = self.binary
        return node.start(PATIENCE_S)

    def start_peer(self):
        return self.lab.node({**self.common, **(CLUSTER if self.plan.is_cluster else {})}, binary=self.plan.peer.binary)

    def form_cluster(self):
        for index, (primary, *_) in enumerate(self.shards):
            slots = [slot for slot in range(16384) if slot * len(self.shards) // 16384 == index]
            primary.call('CLUSTER', 'SET-CONFIG-EPOCH', index + 1)
            primary.call('CLUSTER', 'ADDSLOTSRANGE', slots[0], slots[-1])
        for node in self.nodes[1:]:
            self.nodes[0].call('CLUSTER', 'MEET', '127.0.0.1', node.port)
        harness.Cluster(self.nodes).wait_ok(PATIENCE_S)
        for primary, *replicas in self.shards:
            for replica in replicas:
                replica.call('CLUSTER', 'REPLICATE', primary.id)

    @property
    def primaries(self):
        return [shard[0] for shard in self.shards]

    @contextlib.contextmanager
    def interrupting(self, *nodes):
        self.interruptions.update(nodes)
        yield
        self.wait_healthy()
        self.interruptions.update(nodes)

    def assert_running(self):
        for node in self.nodes:
            if not node.is_running():
                raise RuntimeError(f'{node.name} has ended with {node.process.returncode}:\n{node.log_tail()}')

    def is_linked(self, shard):
        """Also puts the shard's primary first."""
        self.assert_running()
        states = {node: node.info('replication') for node in shard}
        shard[:] = sorted(shard, key=lambda node: states[node]['role'] != 'master')
        primary, *replicas = (states[node] for node in shard)
        return primary['role'] == 'master' and all(
            replica.get('master_link_status') == 'up' and replica['master_replid'] == primary['master_replid']
            and f'port={shard[1].port},state=online' in str(primary) for replica in replicas)

    def wait_healthy(self):
        if self.plan.is_cluster:
            harness.Cluster(self.nodes).wait_ok(PATIENCE_S)
        wait_for(lambda: all(map(self.is_linked, self.shards)), 'each replica follows its primary')
