"""CLUSTERSCAN: one scan over the keys of all nodes, also while slots move."""
import random

import pytest

from harness import wait_for
from resp import ReplyError
from test_slots_in_motion import ask, migrate, slot_of, tag_of


class Scan:
    """Goes from node to node as a client of a cluster does."""

    def __init__(self, cluster, *options):
        self.nodes = {node.port: node for node in cluster.nodes}
        self.at = cluster.nodes[0]
        self.options = options
        self.cursor = '0'
        self.found = []

    def call(self):
        words = ('CLUSTERSCAN', self.cursor, *self.options)
        for _ in range(8):
            try:
                return self.at.call(*words)
            except ReplyError as error:
                code, _, address = str(error).split()
                node = self.nodes[int(address.rsplit(':')[-1])]
                if code == 'ASK':
                    return ask(node, *words)
                assert code == 'MOVED', error
                self.at = node
        raise AssertionError('sent in circles with %s' % self.cursor)

    def step(self):
        """False at the end."""
        cursor, names = self.call()
        self.cursor = cursor.decode()
        self.found += [name.decode() for name in names]
        return self.cursor != '0'

    def run(self):
        while self.step():
            pass
        return self.found


def fill(cluster, count):
    client = {}
    keys = ['key:%d' % i for i in range(count)]
    for node in cluster.primaries():
        for first, last, primary, *_ in node.call('CLUSTER', 'SLOTS'):
            if primary[1] == node.port:
                client.update((slot, node) for slot in range(first, last + 1))
    for key in keys:
        client[slot_of(key)].call('SET', key, 'v')
    return keys


def test_a_scan_meets_each_key_of_a_cluster_once(shared_cluster, workers):
    cluster = shared_cluster(3, 0, workers=workers)
    keys = fill(cluster, 500)
    for options in ((), ('COUNT', 1), ('COUNT', 1000)):
        assert sorted(Scan(cluster, *options).run()) == sorted(keys), options
    assert sorted(Scan(cluster, 'MATCH', '*7').run()) == sorted(key for key in keys if key.endswith('7'))
    assert Scan(cluster, 'MATCH', 'key:7').run() == ['key:7']
    assert Scan(cluster, 'TYPE', 'hash').run() == []
    slot = slot_of('key:7')
    assert Scan(cluster, 'SLOT', slot).run() == [key for key in keys if slot_of(key) == slot]


def test_full_slots_side_by_side_are_scanned_once(shared_cluster, workers):
    cluster = shared_cluster(3, 0, workers=workers)
    node = cluster.nodes[0]
    first = slot_of(tag_of(node))
    tags = [next(tag for tag in map(str, range(1000000)) if slot_of(tag) == first + i) for i in range(3)]
    keys = ['{%s}%d' % (tag, i) for tag in tags for i in range(300)]
    with node.connect() as connection:
        for key in keys:
            assert connection.call('SET', key, 'v') == b'OK'
    assert sorted(Scan(cluster, 'COUNT', 70).run()) == sorted(keys)


def test_a_scan_goes_on_where_a_replica_took_over(lab):
    cluster = lab.cluster(3, 1)
    keys = fill(cluster, 300)
    cluster.wait_links()
    scan = Scan(cluster, 'COUNT', 5)
    while len(scan.found) < 40:
        assert scan.step()
    primary = scan.at
    replica = cluster.replica_of(primary)
    primary.wait_replicated(replica)
    assert replica.call('CLUSTER', 'FAILOVER') == b'OK'
    wait_for(lambda: replica.role() == 'master' and primary.role() == 'slave', 'the replica takes over')
    assert set(scan.run()) == set(keys)


@pytest.mark.parametrize('seed', range(3))
def test_a_scan_misses_no_key_of_a_slot_that_moves(lab, seed):
    """Keys leave between any two steps, and the slot with the last of them."""
    rng = random.Random(seed)
    cluster = lab.cluster(3, 0)
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    slot, keys = slot_of(tag), ['{%s}%d' % (tag, i) for i in range(400)]
    for key in keys:
        source.call('SET', key, 'v')
    left = rng.sample(keys, len(keys))
    scan = Scan(cluster, 'COUNT', 10, 'SLOT', slot)
    scan.step()
    for _ in range(rng.randrange(10)):
        scan.step()
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    while left:
        count = rng.randrange(1, 30)
        migrate(source, target, left[:count])
        del left[:count]
        if not scan.step():
            break
    if not left:
        for node in (target, source):
            assert node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'
    scan.run()
    assert set(scan.found) == set(keys)


def test_with_one_hash_seed_keys_that_left_before_the_cursor_are_not_missed(lab):
    cluster = lab.cluster(3, 0, {'hash-seed': 'same'})
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    slot, keys = slot_of(tag), ['{%s}%d' % (tag, i) for i in range(400)]
    source.call('MSET', *[word for key in keys for word in (key, 'v')])
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    migrate(source, target, keys[:200])
    scan = Scan(cluster, 'COUNT', 50, 'SLOT', slot)
    assert scan.step() and scan.step()
    migrate(source, target, keys[200:])
    for node in (target, source):
        node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
    assert set(scan.run()) == set(keys)


def test_a_slot_that_stays_half_moved_is_scanned_on_both_sides(lab):
    cluster = lab.cluster(3, 0)
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    slot, keys = slot_of(tag), ['{%s}%d' % (tag, i) for i in range(100)]
    for key in keys:
        source.call('SET', key, 'v')
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    migrate(source, target, keys[:50])
    assert sorted(Scan(cluster).run()) == sorted(keys)
    assert sorted(Scan(cluster, 'MATCH', '{%s}*' % tag).run()) == sorted(keys)


def test_a_scan_runs_in_transactions_and_scripts(lab, workers):
    node = lab.cluster_node(workers=workers)
    assert node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383) == b'OK'
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    node.call('SET', 'a', 1)
    cursor = node.call('CLUSTERSCAN', '0')[0]
    with node.connect() as connection:
        connection.call('MULTI')
        connection.call('SET', 'b', 1)
        assert connection.call('CLUSTERSCAN', cursor, 'COUNT', 100) == b'QUEUED'
        with pytest.raises(ReplyError, match='CROSSSLOT'):
            connection.call('EXEC')
        connection.call('MULTI')
        connection.call('CLUSTERSCAN', cursor, 'COUNT', 100)
        assert connection.call('EXEC') == [[b'0', [b'a']]]
    assert node.call('EVAL', 'return redis.call("CLUSTERSCAN", ARGV[1], "COUNT", 100)', 0, cursor) == [b'0', [b'a']]
