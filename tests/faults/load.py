"""What goes on during the faults: clients that append to lists and read them, and an operator who moves their slots."""
import collections
import contextlib
import itertools
import random
import threading
import time

import harness
from list_history import ACKNOWLEDGED, UNKNOWN, Append, Read, outcome_of
from machines import NO_ANSWER, PORT
from resp import Closed, Connection, ReplyError, slot_of

TAGS = 'abcdfg'  # Two slots of each shard.
MOVING_TAGS = {'whole': 'abc', 'keys': 'cdfg'}  # The two ways compete for one slot.
BURDENED_TIMEOUT_S = 10  # A node with a slow command or a hanging disk may delay the operator's commands.


def say(text, monotonic=None):
    """With the time as the servers' logs have it: now, or that moment."""
    now = time.time() - (time.monotonic() - monotonic if monotonic else 0)
    print('%s.%03d %s' % (time.strftime('%H:%M:%S', time.localtime(now)), now % 1 * 1000, text), flush=True)


class Worker(threading.Thread):
    """Repeats step()."""

    def __init__(self, mean_pause_s):
        super().__init__(daemon=True)
        self.mean_pause_s = mean_pause_s
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(random.uniform(0, 2 * self.mean_pause_s)):
            self.step()

    def finish(self):
        assert self.is_alive(), 'a thread has ended early'
        self.stopping.set()
        self.join(60)
        assert not self.is_alive(), 'a thread hangs'


class Route:
    """Stays with a node for as long as that one answers, as client libraries do. Then it asks any node.
    One with a short timeout also leaves a node that says the cluster is down, since that node may be cut off."""

    def __init__(self, cluster, timeout_s):
        self.cluster, self.timeout_s = cluster, timeout_s
        self.connection = self.address = None

    def connect(self, address):
        self.close()
        self.connection, self.address = Connection(PORT, address, timeout=self.timeout_s), address

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def call(self, *words, redirections=3):
        try:
            if not self.connection:
                self.connect(random.choice(self.cluster.nodes).host.address)
            return self.connection.call(*words)
        except ReplyError as error:
            if redirections == 0 or (error.code == 'CLUSTERDOWN' and self.timeout_s < 1):
                self.close()
            if error.code not in ('MOVED', 'ASK') or redirections == 0:
                raise
            self.connect(str(error).split()[2].rpartition(':')[0] or self.connection.socket.getpeername()[0])
            if error.code == 'ASK':
                self.call('ASKING')
            return self.call(*words, redirections=redirections - 1)
        except (Closed, OSError):
            self.close()
            raise


class Client(Worker):
    """Uses a new list in each round, so that reads stay short. `waits_for`: replicas that WAIT must count after an append."""

    numbers = itertools.count()

    def __init__(self, cluster, tag, timeout_s, waits_for):
        super().__init__(0.08)
        self.route, self.tag, self.waits_for = Route(cluster, timeout_s), tag, waits_for
        self.round = 0
        self.histories = collections.defaultdict(list)  # By round and key.
        self.acknowledged_by = {}  # The node's address, by value.
        self.served_at = 0  # When the last acknowledged append began.

    def append(self, key, value):
        try:
            self.route.call('RPUSH', key, value)
            self.acknowledged_by[value] = self.route.address
        except NO_ANSWER as error:
            return outcome_of(error)
        with contextlib.suppress(*NO_ANSWER):
            if self.waits_for == 0 or self.route.call('WAIT', self.waits_for, 1000) >= self.waits_for:
                return ACKNOWLEDGED
        return UNKNOWN

    def step(self):
        number, began = self.round, time.monotonic()
        key = '{%s}%d' % (self.tag, number)
        history = self.histories[number, key]
        if random.random() < 0.25:
            with contextlib.suppress(*NO_ANSWER):
                values = self.route.call('LRANGE', key, 0, -1)
                history.append(Read(began, time.monotonic(), values))
            return
        value = b'%d' % next(self.numbers)
        outcome = self.append(key, value)
        history.append(Append(began, time.monotonic(), value, outcome))
        if outcome == ACKNOWLEDGED:
            self.served_at = began


class Mover(Worker):
    """Moves one slot after the other. It believes what any node says about their owners."""

    def __init__(self, cluster, way):
        super().__init__(0.3)
        self.cluster, self.way = cluster, way
        self.move = {'whole': self.move_whole, 'keys': self.move_keys}[way]
        self.count = 0
        self.needs_fix = False
        self.focus = None  # The id of a node that must be the source or the target.
        self.begun = []  # For each move: when it was requested and when accepted, and the ids of the two nodes.

    def step(self):
        slot = slot_of(random.choice(MOVING_TAGS[self.way]))
        with contextlib.suppress(*NO_ANSWER):
            ranges = random.choice(self.cluster.nodes).call('CLUSTER', 'SLOTS', timeout=0.3)
            sources = {owner[2].decode() for first, last, owner, *_ in ranges if first <= slot <= last}
            targets = {owner[2].decode() for _, _, owner, *_ in ranges} - sources
            if (focus := self.focus) and focus not in sources:
                targets &= {focus}
            if sources and targets and not self.needs_fix:
                self.move(slot, sources.pop(), random.choice(sorted(targets)))

    def timeout_s(self, usual_s):
        return BURDENED_TIMEOUT_S if self.focus else usual_s

    def note_begun(self, requested, *ids):
        self.count += 1
        self.begun.append((requested, time.monotonic(), ids))

    def move_whole(self, slot, source_id, target_id):
        requested = time.monotonic()
        self.cluster.by_id[source_id].call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target_id,
                                           timeout=self.timeout_s(0.3))
        self.note_begun(requested, source_id, target_id)

    def move_keys(self, slot, source_id, target_id):
        """As the tools do it: on one connection to each of the two, and no further after an error."""
        addresses = [self.cluster.by_id[each].host.address for each in (source_id, target_id)]
        requested, timeout = time.monotonic(), self.timeout_s(2)
        with Connection(PORT, addresses[0], timeout=timeout) as source, Connection(PORT, addresses[1], timeout=timeout) as target:
            try:
                target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source_id)
                source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target_id)
                self.note_begun(requested, source_id, target_id)
                while keys := source.call('CLUSTER', 'GETKEYSINSLOT', slot, 50):
                    source.call('MIGRATE', addresses[1], PORT, '', 0, 1000, 'KEYS', *keys)
                for node in (target, source):
                    node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id)
            except NO_ANSWER as error:
                say('the move of slot %d from %.6s to %.6s is interrupted: %r' % (slot, source_id, target_id, error))
                self.needs_fix = True

    def fix(self):
        """An interrupted move of single keys needs the operator's tool."""
        if self.needs_fix:
            say('fix')
            harness.run(harness.DUNLIN_CLI, '--cluster', 'fix', self.cluster.nodes[0].address, '--cluster-yes', '--cluster-replace',
                        stdin='yes\n' * 4, cwd=self.cluster.nodes[0].folder)  # It saves the values that it replaces.
            self.needs_fix = False
