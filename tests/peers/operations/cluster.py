"""The processes of one server in a layout, and what clients see of them. Clients reach both sides of a partition."""
import collections
import contextlib
import os

import harness
from resp import Closed, Connection, ReplyError, slot_of

POLL_S = 0.25
NO_ANSWER = (ReplyError, Closed, OSError)
Row = collections.namedtuple('Row', 'flags primary slots')  # A line of CLUSTER NODES.


def parse_slots(words):
    ends = [word.split('-') for word in words if not word.startswith('[')]
    return tuple(range(int(pair[0]), int(pair[-1]) + 1) for pair in ends)


def owns(row, key):
    return any(slot_of(key) in slots for slots in row.slots)


class Node(harness.Node):
    def __init__(self, folder, host, port, binary, options):
        self.disk = os.path.join(folder, 'disk')
        self.backup = os.path.join(folder, 'backup')
        options = {**options, 'bind': host, 'bind-source-addr': host, 'port': port, 'dir': self.disk}
        super().__init__(folder, port, binary, options, os.path.basename(folder))
        self.host, self.connection, self.last_id = host, None, None

    def boot(self):
        os.makedirs(self.disk, exist_ok=True)
        self.disconnect()
        self.spawn(self.conf_path)

    def kill(self):
        super().kill()
        self.process, self.paused = None, False

    def is_up(self):
        return self.is_running() and not self.paused

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def call(self, *words):
        try:
            self.connection = self.connection or Connection(self.port, self.host, timeout=10)
            return self.connection.call(*words)
        except (Closed, OSError):
            self.disconnect()
            raise

    def view(self):
        lines = map(str.split, self.call('CLUSTER', 'NODES').decode().splitlines())
        return {words[0]: Row(set(words[2].split(',')), words[3], parse_slots(words[8:])) for words in lines}

    def row(self):
        return self.view()[self.last_id]

    def has_caught_up(self, primary):
        wanted, own = primary.info('replication'), self.info('replication')
        return (own.get('master_link_status') == 'up' and own['master_replid'] == wanted['master_replid']
                and int(own['master_repl_offset']) >= int(wanted['master_repl_offset']))


class Cluster:
    def __init__(self, name, layout, nodes, timeout_s):
        self.name, self.layout, self.nodes, self.timeout_s = name, layout, nodes, timeout_s
        self.cut_off = set()  # Addresses.

    def wait(self, claim, what):
        return harness.wait_for(claim, what, self.timeout_s, POLL_S)

    def pick(self, numbers):
        return [self.nodes[number] for number in numbers]

    def running(self):
        return [node for node in self.nodes if node.is_up()]

    def side(self, name):
        """The running nodes 'here', with the operator, or 'away', behind the partition."""
        return [node for node in self.running() if (node.host in self.cut_off) == (name == 'away')]

    def sides(self):
        return {name: nodes for name in ('here', 'away') if (nodes := self.side(name))}

    def owner(self, key):
        return next((node for node in self.side('here') if owns(node.row(), key)), None)

    def primary(self, shard):
        return self.wait(lambda: self.owner(self.layout.fixed_keys[shard]), 'shard %d has a primary' % shard)

    def survivors(self, shard):
        return [node for node in self.pick(self.layout.members(shard)) if node in self.side('here')]

    def read(self):
        """{(side, key): (node, values)} for the keys that are served."""
        served = {}
        for side, nodes in self.sides().items():
            for node in nodes:
                row = node.row()
                for key in (key for key in self.layout.keys if owns(row, key)):
                    with contextlib.suppress(ReplyError):
                        served[side, key] = node, {value.decode() for value in node.call('SMEMBERS', key)}
        return served

    def is_replicated(self):
        for nodes in self.sides().values():
            by_id = {node.last_id: node for node in nodes}
            for node in nodes:
                primary = by_id.get(node.row().primary)
                assert not primary or node.has_caught_up(primary), '%s lags' % node.name
        return True

    def is_settled(self):
        """Every node has noticed the faults and the repairs, and no election is due."""
        for nodes in self.sides().values():
            views = {node.last_id: node.view() for node in nodes}
            rows = {node_id: view[node_id] for node_id, view in views.items()}
            for node in nodes:
                view = views[node.last_id]
                for other, row in view.items():
                    assert bool(row.flags & {'fail', 'fail?', 'noaddr'}) == (other not in rows) or (
                        other in rows and node.last_id not in views[other]), '%s has not noticed' % node.name
                    if node.last_id in views.get(other, ()):
                        assert row[1:] == rows[other][1:], '%s has an old view' % node.name
                owners = {other for other, row in view.items() if row.slots}
                if 2 * len(owners & set(rows)) > len(owners):
                    assert view[node.last_id].primary not in owners - set(rows), '%s may be elected' % node.name
                    info = node.cluster_info()
                    assert info['cluster_state'] == 'ok' or info['cluster_slots_ok'] != '16384', '%s is down' % node.name
        return True

    def save_views(self):
        for node in self.running():
            with contextlib.suppress(*NO_ANSWER), open(os.path.join(node.folder, 'view.txt'), 'wb') as file:
                file.write(node.call('CLUSTER', 'NODES') + node.call('CLUSTER', 'INFO') + node.call('INFO', 'replication'))
