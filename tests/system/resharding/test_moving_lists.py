"""Slots are always on the move as a whole while clients append to lists, and nodes die. What was acknowledged stays, once, and
every list that was read is the beginning of the list as it is in the end."""
import random
import threading
import time

import pytest

from harness import wait_for
from resp import Closed, ClusterClient, ReplyError
from test_slot_moves import MOVED, keys_in, moves, names

OPTIONS = {'appendonly': 'yes', 'min-replicas-to-ack': 1, 'min-replicas-to-ack-timeout': 2000, 'min-replicas-max-lag': 3,
           'cluster-node-timeout': 2000}
LISTS = 12


class Appender(threading.Thread):
    """Appends numbers that nobody else uses, and reads."""

    def __init__(self, index, ports, keys):
        super().__init__(daemon=True)
        self.index, self.ports, self.keys = index, ports, keys
        self.acknowledged, self.seen = [], []
        self.stopping = threading.Event()
        self.failures = 0

    def run(self):
        client, count = None, 0
        random_of = random.Random(self.index)
        while not self.stopping.wait(0.002):
            key, value = random_of.choice(self.keys), b'%d-%d' % (self.index, count)
            count += 1
            try:
                client = client or ClusterClient(self.ports)
                client.call('RPUSH', key, value)
                self.acknowledged.append((key, value))
                if count % 5 == 0:
                    self.seen.append((key, client.call('LRANGE', key, 0, -1)))
            except (ReplyError, Closed, OSError, LookupError):
                self.failures += 1  # It may have been appended or not.
                client = None
                time.sleep(0.02)


class Mover(threading.Thread):
    """Begins the next move when there is none."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.moving = None  # Source and target.
        self.count = 0
        self.stopping = threading.Event()

    def step(self):
        source = self.cluster.owner_of(MOVED[0])
        under_way = [move for move in moves(source) if move['state'] not in (b'success', b'failed', b'cancelled')]
        if under_way:
            return
        target = random.choice([node for node in self.cluster.primaries() if node is not source])
        self.moving = source, target
        source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', *MOVED, 'NODE', target.id)
        self.count += 1

    def run(self):
        while not self.stopping.is_set():
            try:
                self.step()
            except (ReplyError, Closed, OSError, LookupError, AssertionError):
                pass  # A node is down.
            time.sleep(0.01)


def check(final, appenders):
    for appender in appenders:
        for key, value in appender.acknowledged:
            assert final[key].count(value) == 1, '%s of %s is there %d times' % (value, key, final[key].count(value))
        for key, seen in appender.seen:
            assert final[key][:len(seen)] == seen, 'a reader of %s saw another history' % key


@pytest.mark.parametrize('rounds', [1, pytest.param(4, marks=pytest.mark.deep)])
@pytest.mark.parametrize('who', ['source', 'target'])
def test_lists_outlive_the_death_of_a_node_in_the_middle_of_a_move(lab, who, rounds):
    cluster = lab.cluster(3, 1, OPTIONS)
    keys = names(*MOVED, LISTS)
    filler = ClusterClient(cluster.ports)
    filler.call_all(('SET', 'f{%s}' % key, 'x' * 1000) for key in names(*MOVED, 3000))  # So that a move takes a moment.
    appenders = [Appender(index, cluster.ports, keys) for index in range(3)]
    mover = Mover(cluster)
    for thread in (*appenders, mover):
        thread.start()
    for _ in range(rounds):
        before = mover.count
        wait_for(lambda: mover.count > before + 1, 'slots move', 60)
        time.sleep(random.random() * 0.3)
        victim = mover.moving[0 if who == 'source' else 1]
        victim.kill()
        time.sleep(random.choice([0, 0.1, 3]))
        victim.start()
        cluster.wait_ok(60)
        cluster.wait_links(60)
    for thread in (mover, *appenders):
        thread.stopping.set()
        thread.join(60)
    owner = wait_for(lambda: cluster.owner_of(MOVED[0]), 'there is an owner')
    wait_for(lambda: all(move['state'] in (b'success', b'failed', b'cancelled') for node in cluster.primaries() for move in moves(node)),
             'the last move ends', 60)
    cluster.wait_ok()
    owner = cluster.owner_of(MOVED[0])
    assert all(appender.acknowledged for appender in appenders)
    reader = ClusterClient(cluster.ports)
    check(wait_for(lambda: {key: reader.call('LRANGE', key, 0, -1) for key in keys}, 'the owner has its lease'), appenders)
    wait_for(lambda: all(keys_in(node) == 0 for node in cluster.primaries() if node is not owner), 'there is one copy', 30)
