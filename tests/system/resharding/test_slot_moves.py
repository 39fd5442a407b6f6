"""CLUSTER MIGRATESLOTS: slots move with all their keys, and have one owner at every moment."""
import random

import pytest

from harness import REDIS_SERVER, Cluster, wait_for
from resp import ClusterClient, ReplyError, slot_of
from test_reshard_under_load import Load, RawSession

MOVED = (0, 999)


def moves(node):
    """What GETSLOTMIGRATIONS says, the newest first."""
    return [dict(zip([name.decode() for name in row[::2]], row[1::2])) for row in node.call('CLUSTER', 'GETSLOTMIGRATIONS')]


def begin(source, target, first=MOVED[0], last=MOVED[1]):
    assert source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', first, last, 'NODE', target.id) == b'OK'


def wait_for_end(node, state='success', timeout=30):
    def has_ended():
        newest = moves(node)[0]
        assert newest['state'].decode() in (state, 'waiting-to-snapshot', 'snapshotting', 'replicating', 'failover-granted'), newest
        return newest['state'].decode() == state and newest
    return wait_for(has_ended, 'the move ends: %s' % state, timeout, every=0.01)


def names(first, last, count):
    """Names of keys in these slots."""
    found, i = [], 0
    while len(found) < count:
        name = 'key:%d' % i
        if first <= slot_of(name) <= last:
            found.append(name)
        i += 1
    return found


def fill(cluster, keys, value='v'):
    client = ClusterClient(cluster.ports)
    client.call_all(('SET', key, value) for key in keys)
    client.close()


def keys_in(node, first=MOVED[0], last=MOVED[1]):
    with node.connect() as connection:
        return sum(connection.call_all(('CLUSTER', 'COUNTKEYSINSLOT', slot) for slot in range(first, last + 1)))


def test_everything_arrives(lab, workers):
    """Also the replicas have it, and nothing is left behind."""
    cluster = lab.cluster(3, 1, {'enable-debug-command': 'yes'}, workers=workers)
    source, target = cluster.primaries()[:2]
    plain = names(*MOVED, 3000)
    fill(cluster, plain)
    tag = '{%s}' % plain[0]
    source.call('HSET', tag + 'hash', *range(2000))
    source.call('RPUSH', tag + 'list', *range(1000))
    source.call('ZADD', tag + 'zset', *range(400))
    source.call('XADD', tag + 'stream', '1-1', 'field', 'value')
    source.call('SET', tag + 'timed', 'v', 'PX', 500000)
    digest = source.call('DEBUG', 'DIGEST-VALUE', *(tag + name for name in ('hash', 'list', 'zset', 'stream')))
    count = len(plain) + 5
    assert keys_in(source) == count
    begin(source, target)
    ended = wait_for_end(source)
    assert (ended['operation'], ended['slot_ranges'], ended['message']) == (b'EXPORT', b'0-999', b'')
    assert moves(target)[0]['name'] == ended['name'] and moves(target)[0]['state'] == b'success'
    assert keys_in(target) == count and keys_in(source) == 0
    assert target.call('DEBUG', 'DIGEST-VALUE', *(tag + name for name in ('hash', 'list', 'zset', 'stream'))) == digest
    assert 400000 < target.call('PTTL', tag + 'timed') <= 500000
    with pytest.raises(ReplyError, match='MOVED'):
        source.call('GET', plain[0])
    for node in (cluster.replica_of(target), target):
        wait_for(lambda: keys_in(node) == count, 'the replica has them, too')
    wait_for(lambda: source.call('DBSIZE') == 0 and cluster.replica_of(source).call('DBSIZE') == 0, 'the copies are gone')
    begin(target, source)
    wait_for_end(target)
    assert keys_in(source) == count


@pytest.mark.parametrize('count', [3000, pytest.param(20000, marks=pytest.mark.deep)])
def test_clients_notice_only_redirections(lab, workers, count):
    cluster = lab.cluster(3, 1, workers=workers)
    fill(cluster, names(*MOVED, count), 'x' * 100)
    loads = [Load(index, RawSession(cluster.ports)) for index in range(3)]
    for load in loads:
        load.start()
    source, target = cluster.primaries()[:2]
    wait_for(lambda: all(load.operations > 100 or load.error for load in loads), 'clients are running')
    for _ in range(4):
        begin(source, target)
        wait_for_end(source)
        source, target = target, source
    for load in loads:
        load.finish()


def begin_and_stall(source, target, first, last):
    """The target agrees to the move while the source can't send."""
    target.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    begin(source, target, first, last)
    wait_for(lambda: int(target.info('clients')['blocked_clients']) == 1, 'the source has asked')
    source.pause()
    target.call('CLIENT', 'UNPAUSE')
    wait_for(lambda: moves(target), 'the target has agreed')
    target.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    source.resume()
    wait_for(lambda: moves(source)[0]['remaining_repl_size'] >= 1 << 20, 'the source waits for the target')
    assert moves(source)[0]['state'] == b'snapshotting'


def stalled_move(cluster, count=5000, size=4000):
    """A move that is in the middle."""
    source, target = cluster.primaries()[:2]
    keys = names(*MOVED, count)
    fill(cluster, keys, 'x' * size)
    begin(source, target)
    wait_for(lambda: moves(source)[0]['state'] != b'waiting-to-snapshot', 'it has begun', every=0.001)
    return source, target, keys


def test_long_values_are_popped_from_a_slot_that_moves(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 30000})
    source, target = cluster.primaries()[:2]
    fill(cluster, names(1, MOVED[1], 2000), random.randbytes(10000))
    key, value = names(0, 0, 1)[0], random.randbytes(100000)
    source.call('RPUSH', key, *[value] * 4, 'last')
    begin_and_stall(source, target, *MOVED)
    with source.connect() as connection:
        assert connection.call_all([['LPOP', key], ['MULTI'], ['LPOP', key, 2], ['LPOP', key], ['EXEC']])[-1] == [[value] * 2, value]
    target.call('CLIENT', 'UNPAUSE')
    wait_for_end(source)
    assert target.call('LRANGE', key, 0, -1) == [b'last']


def test_a_copy_is_hidden_and_goes_with_its_source(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 30000})
    source, target = cluster.primaries()[:2]
    fill(cluster, names(*MOVED, 2000), random.randbytes(10000))
    begin_and_stall(source, target, *MOVED)
    source.pause()
    target.call('CLIENT', 'UNPAUSE')  # It imports what the sockets hold.
    wait_for(lambda: target.info('clients')['blocked_clients'] == '0', 'the first keys have arrived')
    assert target.call('DBSIZE') == 0 and target.call('SCAN', 0, 'COUNT', 1000)[1] == []
    assert target.call('KEYS', '*') == [] and target.call('RANDOMKEY') is None
    assert keys_in(target) == 0
    source.kill()
    wait_for(lambda: moves(target)[0]['state'] == b'failed', 'the target gives up')
    wait_for(lambda: target.used_memory() < 8 << 20, 'the copy is deleted')
    source.start()
    cluster.wait_ok()
    assert target.call('DBSIZE') == 0


def test_a_target_that_dies_leaves_the_slots_where_they_were(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 30000, 'appendonly': 'yes'})
    source, target, keys = stalled_move(cluster)
    target.kill()
    # A source that has granted the slots must wait for the target's return.
    wait_for(lambda: moves(source)[0]['state'] in (b'failed', b'success', b'failover-granted'), 'it stops')
    target.start()
    state = wait_for(lambda: moves(source)[0]['state'].decode() in ('failed', 'success') and moves(source)[0]['state'], 'it ends')
    cluster.wait_ok()
    owner = source if state == b'failed' else target
    assert keys_in(owner) == len(keys)
    other = target if state == b'failed' else source
    wait_for(lambda: other.call('DBSIZE') == 0, 'there is one copy')
    begin(owner, other)
    wait_for_end(owner)
    assert keys_in(other) == len(keys)


def test_it_can_be_stopped(lab):
    cluster = lab.cluster(3, 0)
    source, target = cluster.primaries()[:2]
    keys = names(*MOVED, 100)
    fill(cluster, keys)
    target_id = target.id
    target.pause()
    assert source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', *MOVED, 'NODE', target_id) == b'OK'
    with pytest.raises(ReplyError, match='already migrating slot 0'):
        source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 5, 'NODE', target_id)
    with pytest.raises(ReplyError, match='Slot export in progress'):
        source.call('CLUSTER', 'SETSLOT', 5, 'MIGRATING', target_id)
    assert source.call('CLUSTER', 'CANCELSLOTMIGRATIONS') == b'OK'
    target.resume()
    assert moves(source)[0]['state'] == b'cancelled' and keys_in(source) == len(keys)
    with pytest.raises(ReplyError, match='No migrations ongoing'):
        source.call('CLUSTER', 'CANCELSLOTMIGRATIONS')
    begin(source, target)
    wait_for_end(source)


def test_flushing_ends_it(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 30000})
    source, target, _ = stalled_move(cluster)
    source.call('FLUSHALL')
    state = wait_for(lambda: moves(source)[0]['state'] in (b'failed', b'success') and moves(source)[0]['state'], 'it ends')
    owner = source if state == b'failed' else target
    assert owner.call('CLUSTER', 'COUNTKEYSINSLOT', 0) == 0 or owner is target
    begin(*((source, target) if owner is source else (target, source)))
    wait_for_end(owner)


def test_the_grants_of_an_earlier_release_leave_the_slots_with_their_owner(lab):
    cluster = lab.cluster(3, 0, {'appendonly': 'yes', 'cluster-node-timeout': 1000})
    source, other = cluster.primaries()[:2]
    key = names(*MOVED, 1)[0]
    source.call('SET', key, 'v')
    source.stop()
    with open(source.folder + '/nodes.conf.copies', 'w') as notes:
        notes.write('copies\n0-999\ngranted\n0-999\n')
    source.start()
    cluster.wait_ok()
    assert wait_for(lambda: source.call('GET', key), 'the slot is served') == b'v'
    with pytest.raises(ReplyError, match='MOVED'):
        other.call('GET', key)
    begin(source, other)
    wait_for_end(source)
    assert other.call('GET', key) == b'v'


def test_a_silent_replica_of_the_source_delays_the_move(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 1000})
    source, target = cluster.primaries()[:2]
    fill(cluster, names(*MOVED, 100))
    replica = cluster.replica_of(source)
    replica.pause()
    begin(source, target)
    wait_for_end(source)
    replica.resume()
    cluster.wait_ok()
    assert keys_in(target) == 100
    wait_for(lambda: replica.call('DBSIZE') == 0, 'the replica has no copy either')


@pytest.mark.parametrize('fate', ['returns', 'fails'])
def test_the_source_serves_while_a_replica_of_the_target_is_silent(lab, fate):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 60000})
    source, target = cluster.primaries()[:2]
    keys = names(*MOVED, 100)
    fill(cluster, keys)
    replica = cluster.replica_of(target)
    replica.pause()
    begin(source, target)
    wait_for(lambda: [move['state'] for move in moves(target)] == [b'replicating'], 'the source asks for the hand-over')
    assert source.call('SET', keys[0], 'later') == b'OK'
    if fate == 'returns':
        replica.resume()
    else:
        for node in cluster.nodes:
            if node is not replica:
                node.call('CONFIG', 'SET', 'cluster-node-timeout', 5000)
    wait_for_end(source)
    assert keys_in(target) == 100 and target.call('GET', keys[0]) == b'later'


@pytest.mark.deep
def test_a_move_that_the_target_refuses_at_the_end_names_the_reason(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 60000})
    source, target = cluster.primaries()[:2]
    fill(cluster, names(*MOVED, 100))
    cluster.replica_of(target).pause()
    begin(source, target)
    assert b'NOREPLICAS' in wait_for_end(source, 'failed', 60)['message']
    assert keys_in(source) == 100


def test_a_replica_that_was_held_for_failed_knows_a_copy(lab):
    """It takes over in the middle of an import, and deletes what has come."""
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 1000})
    source, target = cluster.primaries()[:2]
    heir = cluster.replica_of(target)
    heir.pause()
    wait_for(lambda: b'slave,fail ' in target.call('CLUSTER', 'NODES'), 'the replica is held for failed')
    begin(source, target, 2000, 2000)
    wait_for_end(source)
    heir.resume()
    wait_for(lambda: not any(b'fail' in node.call('CLUSTER', 'NODES') for node in cluster.nodes), 'all see the replica again')
    cluster.wait_ok()
    with target.connect() as stream:
        assert stream.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', 'a' * 40, source.id, *MOVED) == b'OK'
        stream.send('SET', names(*MOVED, 1)[0], 'v')
        wait_for(lambda: 'cmdstat_set' in heir.info('commandstats'), 'the key has come')
        target.kill()
    wait_for(lambda: heir.role() == 'master', 'the replica takes over')
    assert 'that other nodes own' not in heir.log_text()
    cluster.wait_ok()
    begin(source, heir)
    wait_for_end(source)
    assert keys_in(heir) == 0


def test_an_import_ends_when_its_source_falls_silent(lab):
    """The connection stays open, as after a power cut. The source's successor can move the same slots."""
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    heir = cluster.replica_of(source)
    fill(cluster, names(*MOVED, 10))
    source.wait_replicated(heir)
    with target.connect() as stream:
        assert stream.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', 'a' * 40, source.id, *MOVED) == b'OK'
        source.pause()
        wait_for(lambda: moves(target)[0]['state'] == b'failed', 'the target gives up')
        wait_for(lambda: heir.role() == 'master', 'the replica takes over')
        cluster.wait_ok()
        begin(heir, target)
        wait_for_end(heir)
    assert keys_in(target) == 10


def test_imported_keys_are_neither_expired_nor_evicted_nor_flushed(lab):
    source, target = lab.cluster(3, 0).primaries()[:2]
    key, = names(*MOVED, 1)
    with target.connect() as stream:
        stream.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', 'a' * 40, source.id, *MOVED)
        stream.call('SET', key, 'v', 'PX', 1)
        with pytest.raises(ReplyError, match='Slot import in progress'):
            target.call('CLUSTER', 'FLUSHSLOT', slot_of(key))
        target.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-random', 'maxmemory', 1)
        assert stream.is_silent()
        target.call('CONFIG', 'SET', 'maxmemory', 0)
        assert stream.call('RENAME', key, key) == b'OK'
        stream.call('DEL', key)
        with pytest.raises(ReplyError, match='no such key'):
            stream.call('RENAME', key, key)


def test_a_server_of_another_kind_is_named_as_the_reason(lab):
    ours, other, _ = Cluster([lab.cluster_node(binary=binary) for binary in (None, REDIS_SERVER, None)]).create(0).nodes
    begin(ours, other)
    assert b'target is a server of another kind' in wait_for_end(ours, 'failed')['message']
    ours.call('CLUSTER', 'MIGRATION', 'IMPORT', 7000, 7000)
    wait_for(lambda: b'source is a server of another kind' in moves(ours)[0]['message'], 'the request is refused')
