"""The processes of one server in a layout, and what clients see of them. Clients reach both sides of a partition."""
import collections
import contextlib
import functools
import os
import time

import harness
import values
from options import NO_FAILOVER
from resp import Closed, Connection, ReplyError

POLL_S = 0.5
NO_ANSWER = (ReplyError, Closed, OSError)
SUSPECTED = {'fail', 'fail?', 'noaddr'}
Row = collections.namedtuple('Row', 'flags primary slots')  # A line of CLUSTER NODES.
Served = collections.namedtuple('Served', 'node ranges values is_writable')  # A slot; `ranges` has all slots of its node.


def wait_for(claim, what, timeout_s, poll_s=POLL_S):
    """Like harness.wait_for, but the delay grows up to `poll_s`: dozens of sequences poll side by side."""
    deadline, delay_s = time.monotonic() + timeout_s, 0.1
    while True:
        is_last = time.monotonic() >= deadline
        try:
            if last := claim():
                return last
        except (*NO_ANSWER, AssertionError, LookupError) as error:
            last = error
        assert not is_last, 'still not: %s (%s)' % (what, last)
        time.sleep(min(delay_s, poll_s))
        delay_s *= 1.6


def holds_within(seconds, claim):
    with contextlib.suppress(AssertionError):
        return wait_for(claim, '', seconds)
    return False


@functools.lru_cache(1000)
def parse_row(flags, primary, slots=''):
    ends = [word.split('-') for word in slots.split() if not word.startswith('[')]
    return Row(frozenset(flags.split(',')), primary, tuple(range(int(pair[0]), int(pair[-1]) + 1) for pair in ends))


def owns(row, slot):
    return any(slot in slots for slots in row.slots)


class Node(harness.Node):
    def __init__(self, folder, host, port, binary, options):
        self.disk, self.backup = folder / 'disk', folder / 'backup'
        lines = {**options, 'bind': host, 'bind-source-addr': host, 'port': port, 'dir': self.disk}
        super().__init__(str(folder), port, binary, {name: str(value) or '""' for name, value in lines.items()}, folder.name)
        self.host, self.connection, self.last_id, self.start_arguments = host, None, None, ()
        self.password, self.is_standby = options.get('requirepass'), options.get(NO_FAILOVER) == 'yes'
        has_aof = options.get('appendonly') == 'yes'
        self.data_file, self.keeps_files = 'appendonlydir' if has_aof else 'dump.rdb', has_aof or bool(options.get('save'))
        self.had_slots = False  # After the last step in which it ran.
        self.held, self.backed_up = set(), set()  # Values of kept keys: after the last step or start, and in its backup.
        # From a stop until the node takes part in a served shard again: the way, and the values of a dump that it did not renew.
        self.last_stop = self.old_dump = None

    @property
    def address(self):
        return '%s:%d' % (self.host, self.port)

    def boot(self):
        self.disk.mkdir(exist_ok=True)
        self.held = self.held & values.in_files(self.disk / self.data_file) if self.keeps_files else set()
        self.disconnect()
        self.spawn(self.conf_path, *self.start_arguments)

    def has_loaded(self):
        return self.info('persistence')['loading'] == '0'

    def kill(self):
        super().kill()
        self.process, self.paused = None, False

    def is_up(self):
        return self.is_running() and not self.paused

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def connected(self):
        if not self.connection:
            self.connection = Connection(self.port, self.host, timeout=10)
            if self.password:
                self.connection.call('AUTH', self.password)
        return self.connection

    def call(self, *words):
        try:
            return self.connected().call(*words)
        except (Closed, OSError):
            self.disconnect()
            raise

    def view(self):
        lines = (line.split(None, 8) for line in self.call('CLUSTER', 'NODES').decode().splitlines())
        return {words[0]: parse_row(*words[2:4], *words[8:]) for words in lines}

    def kept_values(self):
        try:
            return values.kept_by(self)
        except ReplyError as error:
            if error.code != 'MASTERDOWN':  # From replica-serve-stale-data no.
                raise
            return self.held

    def takes_writes(self, slot):
        with contextlib.suppress(ReplyError):
            return self.call('DEL', values.tag(slot)) == 0  # No such key exists, so nothing is replicated.
        return False

    def is_rewriting(self):
        info = self.info('persistence') if self.data_file == 'appendonlydir' else {}
        return '1' in (info.get('aof_rewrite_scheduled'), info.get('aof_rewrite_in_progress'))

    def row(self):
        return self.view()[self.last_id]

    def report(self):
        return self.call('CLUSTER', 'NODES') + self.call('CLUSTER', 'INFO') + self.call('INFO', 'replication')

    def has_caught_up(self, primary):
        wanted, own = primary.info('replication'), self.info('replication')
        return (own.get('master_link_status') == 'up' and own['master_replid'] == wanted['master_replid']
                and int(own['master_repl_offset']) >= int(wanted['master_repl_offset']))


class Cluster:
    def __init__(self, name, layout, nodes, tool, timeout_s):
        self.name, self.layout, self.nodes, self.tool, self.timeout_s = name, layout, nodes, tool, timeout_s
        self.cut_off = set()  # Addresses.
        self.was_slow = False  # A restart in this procedure has left time for an ordinary election.

    def wait(self, claim, what, poll_s=POLL_S):
        return wait_for(claim, what, self.timeout_s, poll_s)

    def order(self, node, *words):
        self.wait(lambda: [node.call(*words)], '%s accepts %s' % (node.name, words))

    def pick(self, numbers):
        return [self.nodes[number] for number in numbers]

    def running(self):
        return [node for node in self.nodes if node.is_up()]

    def side(self, name):
        """The running nodes 'here', with the operator, or 'away', behind the partition."""
        return [node for node in self.running() if (node.host in self.cut_off) == (name == 'away')]

    def sides(self):
        return {name: nodes for name in ('here', 'away') if (nodes := self.side(name))}

    def owner(self, slot):
        return next((node for node in self.side('here') if owns(node.row(), slot)), None)

    def primary(self, shard):
        return self.wait(lambda: self.owner(self.layout.fixed_slots[shard]), 'shard %d has a primary' % shard)

    def survivors(self, shard):
        return [node for node in self.pick(self.layout.members(shard)) if node in self.side('here')]

    def read(self):
        """{(side, slot): Served} for the slots with keys that can be read."""
        served = {}
        for side, nodes in self.sides().items():
            for node in nodes:
                row = node.row()
                for slot in (slot for slot in self.layout.used_slots if owns(row, slot)):
                    with contextlib.suppress(ReplyError):
                        found = values.read(node, slot, values.keys_in(node, slot))
                        served[side, slot] = Served(node, row.slots, found, node.takes_writes(slot))
        return served

    def hides_outage(self, side, served):
        if all((side, slot) in served for slot in self.layout.used_slots):
            return False
        infos = (node.cluster_info() for node in self.side(side))
        return any((info['cluster_state'], info['cluster_slots_ok']) == ('ok', '16384') for info in infos)

    def has_new_primary(self):
        primaries = {node_id for node in self.running() for node_id, row in node.view().items() if row.slots}
        return any(node.last_id in primaries and not node.had_slots for node in self.nodes)

    def note_roles(self, compared):
        """At the end of a step. `compared` has the primaries whose data has passed the comparison."""
        ids = {node.last_id for node in compared}
        for node in self.running():
            row = node.row()
            node.had_slots = bool(row.slots)
            if ids & {node.last_id, row.primary}:
                node.last_stop = node.old_dump = None
        return True

    def is_replicated(self):
        for nodes in self.sides().values():
            by_id = {node.last_id: node for node in nodes}
            for node in nodes:
                primary = by_id.get(node.row().primary)
                assert not primary or node.has_caught_up(primary), '%s lags' % node.name
                assert not node.is_rewriting(), '%s rewrites its append-only file' % node.name
        return True

    def is_settled(self):
        """Every node has noticed the faults and the repairs, and no election is due."""
        for nodes in self.sides().values():
            present, view_of = {node.last_id: node for node in nodes}, functools.cache(Node.view)
            for node in nodes:
                view = view_of(node)
                for other in view.keys() - present.keys():
                    assert view[other].flags & SUSPECTED, '%s has not noticed a fault' % node.name
                for other in view.keys() & present.keys():
                    if node.last_id in (its_view := view_of(present[other])):
                        assert not view[other].flags & SUSPECTED, '%s has not noticed a repair' % node.name
                        assert view[other][1:] == its_view[other][1:], '%s has an old view' % node.name
                owners = {other for other, row in view.items() if row.slots}
                if 2 * len(owners & set(present)) > len(owners):
                    is_orphan = view[node.last_id].primary in owners - set(present)
                    assert node.is_standby or not is_orphan, '%s may be elected' % node.name
                    info = node.cluster_info()
                    assert info['cluster_state'] == 'ok' or info['cluster_slots_ok'] != '16384', '%s is down' % node.name
        return True

    def save_views(self):
        for node in self.running():
            with contextlib.suppress(*NO_ANSWER), open(os.path.join(node.folder, 'view.txt'), 'wb') as file:
                file.write(node.report())
