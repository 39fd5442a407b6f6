"""CLUSTER commands of newer servers: what they change, and which other nodes learn of it."""
import os
import socket
import time

import pytest

from harness import Cluster, wait_for
from resp import Closed, ReplyError, encode
from test_slots_in_motion import open_slots, slot_of, tag_of


@pytest.fixture
def alone(lab, workers):
    """One node that owns all slots."""
    node = lab.cluster_node({'cluster-slot-stats-enabled': 'yes'}, workers=workers)
    assert node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383) == b'OK'
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    return node


# -- FLUSHSLOT --

def test_flushslot_empties_a_slot_here_and_on_replicas(lab):
    cluster = lab.cluster(3, 1, {'appendonly': 'yes'})
    primary = cluster.nodes[0]
    replica = cluster.replica_of(primary)
    tag = tag_of(primary)
    with primary.connect() as connection:
        for i in range(300):
            connection.call('SET', '{%s}%d' % (tag, i), 'v')
        other = next(word for word in map(str, range(100000)) if slot_of(word) == slot_of(tag) + 1)
        connection.call('SET', other, 'v')
    with pytest.raises(ReplyError, match='READONLY'):
        replica.call('CLUSTER', 'FLUSHSLOT', slot_of(tag))
    with primary.connect() as connection:
        connection.call('MULTI')
        connection.call('CLUSTER', 'FLUSHSLOT', slot_of(tag))
        connection.call('SET', '{%s}new' % tag, 'v')
        assert connection.call('EXEC') == [b'OK', b'OK']
    primary.wait_replicated(replica)
    for node in (primary, replica):
        assert node.call('DBSIZE') == 2
    primary.restart()
    cluster.wait_ok()
    assert primary.call('DBSIZE') == 2


def test_flushslot_wakes_who_watches(alone):
    with alone.connect() as connection:
        connection.call('SET', 'a', 1)
        connection.call('WATCH', 'a')
        assert alone.call('CLUSTER', 'FLUSHSLOT', slot_of('a'), 'ASYNC') == b'OK'
        connection.call('MULTI')
        connection.call('PING')
        assert connection.call('EXEC') is None


# -- REPLICATE NO ONE --

def test_a_replica_becomes_an_empty_primary(lab):
    cluster = lab.cluster(3, 1)
    primary = cluster.nodes[0]
    replica = cluster.replica_of(primary)
    primary.call('SET', '{%s}' % tag_of(primary), 'v')
    primary.wait_replicated(replica)
    for words in (('NO', 'ONE'), (primary.id,)):
        with pytest.raises(ReplyError, match='not allowed from script'):
            replica.call('EVAL', 'return redis.call("CLUSTER", "REPLICATE", unpack(ARGV))', 0, *words)
    assert replica.call('CLUSTER', 'REPLICATE', 'NO', 'ONE') == b'OK'
    assert replica.role() == 'master' and replica.call('DBSIZE') == 0
    assert replica.call('CLUSTER', 'MYSHARDID') != primary.call('CLUSTER', 'MYSHARDID')
    wait_for(lambda: primary.call('CLUSTER', 'REPLICAS', primary.id) == [], 'its old primary knows')
    assert primary.call('DBSIZE') == 1
    assert replica.call('CLUSTER', 'REPLICATE', primary.id) == b'OK'
    wait_for(lambda: replica.call('DBSIZE') == 1, 'it comes back')


# -- SETSLOT --

def owns(owner, slot, seen_by):
    """Whether the slot is the owner's in the eyes of a node. It stands alone there, not in a range."""
    line = next(line for line in seen_by.call('CLUSTER', 'NODES').decode().splitlines() if line.startswith(owner.id))
    return str(slot) in line.split()[8:]


def wait_acknowledged(primary):
    """SETSLOT waits only for a replica that has sent an acknowledgement."""
    with primary.connect() as client:
        client.call('SET', tag_of(primary), 'v')
        client.call('DEL', tag_of(primary))
        assert client.call('WAIT', 1, 15000) == 1


def test_replicas_know_of_a_new_slot_before_its_owner_answers(lab):
    """Only without the metadata log: a replica that is elected in it has all earlier entries."""
    cluster = lab.cluster(3, 1, {'cluster-metadata-log': 'no'})
    source, target = cluster.primaries()[:2]
    replica = cluster.replica_of(target)
    slot = slot_of(tag_of(source))
    wait_acknowledged(target)
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id, 'TIMEOUT', 5000) == b'OK'
    assert owns(target, slot, replica) and open_slots(replica) == []


@pytest.mark.parametrize('log', ['yes', 'no'])
def test_a_node_takes_no_slot_while_a_replica_is_silent(lab, log):
    """All else that is said of slots waits for no replica."""
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 20000, 'cluster-metadata-log': log})
    source, target = cluster.primaries()[:2]
    replicas = [cluster.replica_of(node) for node in (source, target)]
    slot = slot_of(tag_of(source))
    wait_acknowledged(target)
    for replica in replicas:
        replica.pause()
    try:
        target.call('SET', tag_of(target), 'the replica lacks this')
        began = time.monotonic()
        assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id, 'TIMEOUT', 100) == b'OK'
        assert time.monotonic() - began > 0.09 or target.cluster_info()['cluster_log_state'] != 'off'
        assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id, 'TIMEOUT', 1) == b'OK'
        began = time.monotonic()
        with pytest.raises(ReplyError, match='NOREPLICAS Not enough good replicas to write'):
            target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id, 'TIMEOUT', 300)
        assert time.monotonic() - began > 0.25
        assert open_slots(target) == ['[%d-<-%s]' % (slot, source.id)] and not owns(target, slot, target)
        with pytest.raises(ReplyError, match='Unknown node'):  # What is wrong is told at once.
            target.call('CLUSTER', 'SETSLOT', slot, 'NODE', 'x', 'TIMEOUT', 0)
        assert source.call('CLUSTER', 'SETSLOT', slot, 'STABLE', 'TIMEOUT', 1) == b'OK'
        assert source.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id, 'TIMEOUT', 1) == b'OK'
    finally:
        for replica in replicas:
            replica.resume()
    assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'
    wait_for(lambda: all(owns(target, slot, node) for node in cluster.nodes), 'all know')


@pytest.mark.parametrize('log', ['yes', 'no'])
def test_a_slot_is_taken_also_when_who_asked_for_it_has_left(lab, log):
    """Replicas may have read the command by then: its node must not be the only one that did not carry it out."""
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 20000, 'cluster-metadata-log': log})
    source, target = cluster.primaries()[:2]
    replica = cluster.replica_of(target)
    slot = slot_of(tag_of(source))
    wait_acknowledged(target)
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    replica.pause()
    try:
        with target.connect() as client:
            client.call('SET', tag_of(target), 'the replica lacks this')
            client.send('CLUSTER', 'SETSLOT', slot, 'NODE', target.id, 'TIMEOUT', 15000)
            wait_for(lambda: 'cmd=cluster|setslot' in target.call('CLIENT', 'LIST').decode(), 'it waits')
        target.call('CLIENT', 'KILL', 'TYPE', 'NORMAL')
        wait_for(lambda: 'cmd=cluster|setslot' not in target.call('CLIENT', 'LIST').decode(), 'it has left')
        time.sleep(0.3)  # The server forgets who waits for nothing in this time.
        assert not owns(target, slot, target)
    finally:
        replica.resume()
    wait_for(lambda: all(owns(target, slot, node) for node in cluster.nodes), 'all know')


def test_a_replica_that_the_cluster_holds_for_failed_is_not_waited_for(lab):
    """It may stand still for as long as its connection does: repl-timeout, a minute."""
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    replica, replica_id = cluster.replica_of(target), cluster.replica_of(target).id
    slot = slot_of(tag_of(source))

    def is_failed():
        lines = target.call('CLUSTER', 'NODES').decode().splitlines()
        return 'fail' in next(line for line in lines if line.startswith(replica_id)).split()[2].split(',')

    wait_acknowledged(target)
    replica.pause()
    try:
        wait_for(is_failed, 'the replica has failed')
        assert 'state=online' in target.call('INFO', 'replication').decode()
        assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
        assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'
    finally:
        replica.resume()
    wait_for(lambda: owns(target, slot, replica), 'both have it')


def with_one_slot(lab, options=None):
    """A primary with slot 0 alone, the owner of all others, and a replica of the first."""
    source, target, replica = nodes = [lab.cluster_node(options) for _ in range(3)]
    source.call('CLUSTER', 'ADDSLOTS', 0)
    target.call('CLUSTER', 'ADDSLOTSRANGE', 1, 16383)
    for i, node in enumerate(nodes):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)
    for node in nodes[1:]:
        node.call('CLUSTER', 'MEET', '127.0.0.1', source.port)
    cluster = Cluster(nodes)
    cluster.wait_ok()
    assert replica.call('CLUSTER', 'REPLICATE', source.id) == b'OK'
    source.wait_replicated(replica)
    wait_acknowledged(source)
    return nodes


def test_a_primary_with_a_replica_gives_its_last_slot_away(lab):
    source, target, _ = with_one_slot(lab)
    assert source.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id) == b'OK'
    assert target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id) == b'OK'
    wait_for(lambda: len(target.call('CLUSTER', 'REPLICAS', target.id)) == 2, 'both follow its new owner')


def test_who_loses_its_slots_while_a_replica_is_silent_hears_that_it_is_no_primary(lab):
    source, target, replica = with_one_slot(lab, {'cluster-metadata-log': 'no'})
    replica.pause()
    try:
        with source.connect() as client:
            client.send('CLUSTER', 'SETSLOT', 1, 'NODE', source.id, 'TIMEOUT', 9000)
            wait_for(lambda: 'cmd=cluster|setslot' in source.call('CLIENT', 'LIST').decode(), 'it waits')
            assert target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id) == b'OK'
            assert str(client.read()) == 'ERR Please use SETSLOT only with masters.'
    finally:
        replica.resume()


def test_keys_of_a_slot_are_told_wherever_it_is_asked(lab):
    """Alone, in a transaction that has other slots locked, and in a script."""
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    slot = slot_of('b')
    for key in 'b', '{b}2', 'a':
        node.call('SET', key, 'v')
    assert sorted(node.call('CLUSTER', 'GETKEYSINSLOT', slot, 9)) == [b'b', b'{b}2']
    assert len(node.call('CLUSTER', 'GETKEYSINSLOT', slot, 1)) == 1
    assert node.call('CLUSTER', 'GETKEYSINSLOT', 1, 9) == node.call('CLUSTER', 'GETKEYSINSLOT', slot, 0) == []
    with node.connect() as client:
        client.call('MULTI')
        client.call('SET', '{a}2', 'v')
        client.call('CLUSTER', 'GETKEYSINSLOT', slot_of('a'), 9)
        client.call('CLUSTER', 'GETKEYSINSLOT', slot, 9)
        _, *found = client.call('EXEC')
    assert [sorted(keys) for keys in found] == [[b'a', b'{a}2'], [b'b', b'{b}2']]
    script = 'redis.call("SET", KEYS[1], "v") return redis.call("CLUSTER", "GETKEYSINSLOT", ARGV[1], 9)'
    assert sorted(node.call('EVAL', script, 1, 'a', slot)) == [b'b', b'{b}2']


def test_who_has_ended_what_it_sends_is_answered_when_the_disk_has_it(lab, workers):
    """As by `printf ... | nc`."""
    node = lab.cluster_node({'enable-debug-command': 'yes'}, workers=workers)
    node.call('CLUSTER', 'ADDSLOTS', 0)
    node.call('DEBUG', 'DISK-FAULT', 'slow', 'sync', 1, 'nodes.conf*')
    with node.connect() as connection:
        for words in ('CLUSTER', 'ADDSLOTS', 1), ('SAVE',), ('PING',):
            connection.send(*words)
        connection.socket.shutdown(socket.SHUT_WR)
        assert [connection.read() for _ in range(3)] == [b'OK', b'OK', b'PONG']
        with pytest.raises(Closed):
            connection.read()


def test_nobody_waits_for_the_disk_of_a_slot_that_is_lost(stuck_disk, lab):
    """Its keys go when the loss is durable. Scripts, which want all other threads to stand still, go on meanwhile."""
    loser, winner, _ = lab.cluster(3, 0, {'cluster-node-timeout': 60000}).nodes
    key = tag_of(loser)
    loser.call('SET', key, 'v')
    winner.call('CLUSTER', 'SETSLOT', slot_of(key), 'IMPORTING', loser.id)
    stuck_disk.hold('sync', loser.folder + '/*')

    def step():
        held = stuck_disk.count
        assert loser.call('EVAL', 'return 1', 0) == 1
        stuck_disk.release(held)
        return held > 0 and loser.call('DBSIZE') == 0
    with winner.connect() as operator:
        operator.send('CLUSTER', 'SETSLOT', slot_of(key), 'NODE', winner.id)
        wait_for(step, 'a script runs during each sync, until the key has gone')
        stuck_disk.release()
        assert operator.read() == b'OK'


# -- SLOT-STATS --

def figures(node, word):
    slot = slot_of(word)
    (_, pairs), = node.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot)
    return {name.decode(): value for name, value in zip(pairs[::2], pairs[1::2])}


def test_slot_stats_count_what_commands_cost(alone):
    with alone.connect() as connection:
        connection.call('SET', 'foo', 'bar')
        connection.call('GET', 'foo')
        found = figures(alone, 'foo')
        assert found.pop('cpu-usec') >= 0
        assert found == {'key-count': 1, 'network-bytes-in': 31 + 22, 'network-bytes-out': 5 + 9}
        alone.call('CONFIG', 'RESETSTAT')
        connection.call('MULTI')
        connection.call('SET', 'foo', 'bar')
        connection.call('MGET', 'foo', '{foo}2')
        connection.call('EXEC')
        assert figures(alone, 'foo')['network-bytes-in'] == 15 + 31 + 35 + 14
        connection.call('EVAL', 'for i = 1, 300000 do KEYS[1]:len() end', 1, 'foo')
    top = alone.call('CLUSTER', 'SLOT-STATS', 'ORDERBY', 'CPU-USEC', 'LIMIT', 1)
    assert [slot for slot, _ in top] == [slot_of('foo')]
    alone.call('CLUSTER', 'DELSLOTS', slot_of('foo'))
    assert alone.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot_of('foo'), slot_of('foo')) == []
    alone.call('CLUSTER', 'ADDSLOTS', slot_of('foo'))
    assert figures(alone, 'foo') == {'key-count': 1, 'cpu-usec': 0, 'network-bytes-in': 0, 'network-bytes-out': 0}
    alone.call('CONFIG', 'SET', 'cluster-slot-stats-enabled', 'no')
    assert figures(alone, 'foo') == {'key-count': 1}


def full_figures(node, word):
    slot = slot_of(word)
    (_, pairs), = node.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot, 'FULL')
    return {name.decode(): value for name, value in zip(pairs[::2], pairs[1::2])}


def test_hot_slots_are_always_known(lab, workers):
    """Reads, writes and memory need no option, and don't change replies that other clients know."""
    node = lab.cluster_node(workers=workers)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    with node.connect() as connection:
        for _ in range(30):
            connection.call('GET', 'read')
        for _ in range(20):
            connection.call('SET', 'written', 'x' * 5000)
        connection.call('MULTI')
        connection.call('GET', '{written}1')
        connection.call('MSET', '{written}2', 2, '{written}3', 3)
        connection.call('EXEC')
        connection.call('SPUBLISH', 'read', 'x')
        connection.call('EVAL', 'return redis.call("GET", KEYS[1])', 1, 'read')
    read, written = slot_of('read'), slot_of('written')
    order = ['CLUSTER', 'SLOT-STATS', 'ORDERBY']
    assert node.call(*order, 'reads', 'LIMIT', 2) == [
        [read, [b'key-count', 0, b'reads', 31]], [written, [b'key-count', 3, b'reads', 1]]]
    assert node.call(*order, 'WRITES', 'LIMIT', 1) == [[written, [b'key-count', 3, b'writes', 21]]]
    (slot, (_, _, name, size)), = node.call(*order, 'memory-bytes', 'LIMIT', 1)
    assert (slot, name) == (written, b'memory-bytes')
    assert size == sum(node.call('MEMORY', 'USAGE', key) for key in ('written', '{written}2', '{written}3'))
    assert full_figures(node, 'written') == {'key-count': 3, 'memory-bytes': size, 'reads': 1 + 3, 'writes': 21}
    assert figures(node, 'written') == {'key-count': 3}
    node.call('CONFIG', 'SET', 'cluster-slot-stats-enabled', 'yes')
    assert list(full_figures(node, 'written')) == [
        'key-count', 'memory-bytes', 'cpu-usec', 'network-bytes-in', 'network-bytes-out', 'reads', 'writes']
    node.call('GET', 'read')
    assert full_figures(node, 'read')['reads'] == 32
    node.call('CONFIG', 'RESETSTAT')
    assert full_figures(node, 'read')['reads'] == 0
    for words in (['SLOTSRANGE', 0, 1, 'FOO'], ['SLOTSRANGE', 0, 1, 'FULL', 1], ['ORDERBY', 'reads', 'FOO']):
        with pytest.raises(ReplyError):
            node.call('CLUSTER', 'SLOT-STATS', *words)
    with node.connect() as connection:
        connection.call('MULTI')
        connection.call(*order, 'key-count', 'LIMIT', 1)
        connection.call(*order, 'memory-bytes', 'LIMIT', 1)
        stats, memory = connection.call('EXEC')
        assert stats == [[written, [b'key-count', 3, b'cpu-usec', 0, b'network-bytes-in', 0, b'network-bytes-out', 0]]]
        assert memory == node.call(*order, 'memory-bytes', 'LIMIT', 1)


def test_reads_of_a_busy_slot_are_estimated(lab, workers):
    """One command in up to 128 is noted, and stands for the others."""
    node = lab.cluster_node(workers=workers)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    turns = 200
    with node.connect() as connection:
        batch = b''.join(encode('GET' if i % 4 else 'INCR', 'busy' if i % 2 else 'other') for i in range(1000))
        for turn in range(turns):
            connection.send_raw(batch)
            for i in range(1000):
                connection.read()
    reads = full_figures(node, 'busy')['reads']
    others = full_figures(node, 'other')
    assert 0.8 < reads / (turns * 500) < 1.2
    assert 0.7 < others['reads'] / (turns * 250) < 1.3 and 0.7 < others['writes'] / (turns * 250) < 1.3


def test_memory_of_many_keys_is_estimated(alone):
    with alone.connect() as connection:
        connection.call('EVAL', "for i = 1, 20000 do redis.call('SET', '{many}' .. i, ('x'):rep(100)) end", 1, '{many}')
    one = alone.call('MEMORY', 'USAGE', '{many}12345')
    (slot, pairs), = alone.call('CLUSTER', 'SLOT-STATS', 'ORDERBY', 'memory-bytes', 'LIMIT', 1)
    assert slot == slot_of('many') and 0.9 * 20000 * one < pairs[3] <= 1.1 * 20000 * one


# -- users --

def test_rules_may_name_moves_of_slots(lab):
    """ACL files of operators name them."""
    names = ('migrateslots', 'getslotmigrations', 'cancelslotmigrations', 'syncslots')
    node = lab.cluster_node({'aclfile': 'users.acl'}, start=False)
    with open(os.path.join(node.folder, 'users.acl'), 'w') as users:
        users.write('user default on nopass ~* &* +@all\n'
                    'user operator on nopass ~* &* -@all +ping %s\n' % ' '.join('+cluster|' + name for name in names))
    node.start()
    rules = next(line.decode() for line in node.call('ACL', 'LIST') if b'operator' in line)
    assert all('+cluster|' + name in rules for name in names)
    node.call('ACL', 'SAVE')
    node.restart()
    assert rules in [line.decode() for line in node.call('ACL', 'LIST')]
    with pytest.raises(ReplyError, match='Unknown command or category name'):
        node.call('ACL', 'SETUSER', 'operator', '+cluster|moveslots')


# -- zones --

def zones(node):
    """{port: zone} as CLUSTER SLOTS and CLUSTER SHARDS tell."""
    found = {}
    for _, _, *nodes in node.call('CLUSTER', 'SLOTS'):
        found.update((entry[1], dict(zip(entry[3][::2], entry[3][1::2])).get(b'availability-zone')) for entry in nodes)
    for shard in node.call('CLUSTER', 'SHARDS'):
        for entry in dict(zip(shard[::2], shard[1::2]))[b'nodes']:
            fields = dict(zip(entry[::2], entry[1::2]))
            assert found[fields.get(b'port', fields.get(b'tls-port'))] == fields.get(b'availability-zone')
    return found


def test_clients_learn_the_zone_of_each_node(lab):
    cluster = lab.cluster(3, 0, {'availability-zone': 'eu-1a'})
    first, second, third = cluster.nodes
    for node in cluster.nodes:
        wait_for(lambda: set(zones(node).values()) == {b'eu-1a'}, 'all zones are known')
    second.call('CONFIG', 'SET', 'availability-zone', 'eu-1b')
    third.call('CONFIG', 'SET', 'availability-zone', 'none, or two')  # What nodes can't remember they are not told.
    expected = {first.port: b'eu-1a', second.port: b'eu-1b', third.port: None}
    wait_for(lambda: zones(first) == expected, 'the news is there')
    second.stop()
    first.restart()
    assert zones(first) == expected
