"""Keys that a change of the topology drops go to lost+found/, unless another node has them."""
import shutil
from pathlib import Path

import pytest

from harness import DUNLIN_CLI, run, wait_for
from in_sync import wait_in_sync

KEYS = {'b': 3300, 'c': 7365, 'a': 15495}  # One for each shard, with its slot.
pytestmark = pytest.mark.parametrize('log', ['no', 'yes'])


def start(lab, log, options=None):
    cluster = lab.cluster(3, 1, {'cluster-metadata-log': log, 'cluster-node-timeout': 120000, 'cluster-ping-interval': 100,
                                 'cluster-allow-replica-migration': 'no', 'lost-found-limit': '1gb', **(options or {})})
    if log == 'yes':
        wait_in_sync(cluster)
    primaries = [cluster.owner_of(slot) for slot in KEYS.values()]
    replicas = [cluster.replica_of(primary) for primary in primaries]
    for key, primary, replica in zip(KEYS, primaries, replicas):
        primary.call('SET', key, 1)
        primary.wait_replicated(replica)
    return cluster, primaries, replicas


def files_of(node):
    return list(Path(node.folder).glob('lost+found/*'))


def saved_keys(lab, node):
    [path] = [path for path in files_of(node) if path.suffix == '.rdb']
    reader = lab.node(start=False)
    shutil.copy(path, Path(reader.folder, 'dump.rdb'))
    return reader.start().call('KEYS', '*')


def wait_keys(node, *keys):
    wait_for(lambda: sorted(node.call('KEYS', '*')) == list(keys), '%s has the keys %r' % (node.name, keys), 60)


def wait_disconnected(node, other_id):
    wait_for(lambda: any(line.startswith(other_id) and 'disconnected' in line
                         for line in node.call('CLUSTER', 'NODES').decode().splitlines()), 'the end of the node is seen')


@pytest.mark.parametrize('command', ['REPLICATE', 'RESET'])
def test_a_replica_that_leaves_a_dead_primary(lab, log, command):
    _, primaries, [replica, *_] = start(lab, log)
    dead_id = primaries[0].id
    if command == 'REPLICATE':  # The primary dies between the command and the snapshot.
        replica.call('CONFIG', 'SET', 'masterauth', 'wrong', 'masteruser', 'nobody')
        replica.call('CLUSTER', 'REPLICATE', primaries[1].id)
    primaries[0].kill()
    wait_disconnected(replica, dead_id)
    if command == 'REPLICATE':
        replica.call('CONFIG', 'SET', 'masterauth', '', 'masteruser', '')
        wait_keys(replica, b'c')
    else:
        wait_for(lambda: replica.info('replication')['master_link_status'] == 'down', 'replication has ended')
        replica.call('CLUSTER', 'RESET')
        wait_keys(replica)
    assert saved_keys(lab, replica) == [b'b']


def test_a_replica_whose_primary_serves_without_its_data(lab, log):
    _, [primary, *_], [replica, *_] = start(lab, log, {'cluster-allow-data-loss': 'yes'})
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.kill()
    Path(primary.folder, 'dump.rdb').unlink(missing_ok=True)
    primary.start()
    wait_keys(replica)
    assert saved_keys(lab, replica) == [b'b']


def test_a_primary_whose_slot_is_taken(lab, log):
    _, [loser, taker, _], _ = start(lab, log)
    loser.call('SET', 'f', 1)  # In another slot.
    taker.call('CLUSTER', 'SETSLOT', KEYS['b'], 'IMPORTING', loser.id)
    taker.call('CLUSTER', 'SETSLOT', KEYS['b'], 'NODE', taker.id)
    wait_keys(loser, b'f')
    assert saved_keys(lab, loser) == [b'b']


def test_ordinary_operation_saves_nothing(lab, log):
    cluster, primaries, replicas = start(lab, log, {'appendonly': 'yes', 'cluster-allow-replica-migration': 'yes',
                                                    'cluster-migration-barrier': 9})
    [increment] = Path(primaries[0].folder).glob('appendonlydir/*.incr.aof')
    wait_for(lambda: increment.read_bytes().splitlines()[-1].startswith(b'#HISTORY'), 'the file names its offset')
    primaries[0].kill()
    primaries[0].start()
    wait_for(lambda: primaries[0].call('SET', 'f', 1), 'the primary serves again', 60)
    wait_keys(replicas[0], b'b', b'f')
    replicas[1].call('CLUSTER', 'REPLICATE', primaries[0].id)
    wait_keys(replicas[1], b'b', b'f')
    cluster.wait_ok()
    # The source's replica saves its keys if it loses its link before it has learned of the move. The delay keeps that link up.
    primaries[1].call('CONFIG', 'SET', 'repl-diskless-sync-delay', 3)
    primaries[2].call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 10923, 16383, 'NODE', primaries[1].id)
    for node in (primaries[2], replicas[2]):
        wait_keys(node, b'a', b'c')
    cluster.wait_ok()
    run(DUNLIN_CLI, '--cluster', 'del-node', primaries[0].address, replicas[0].id)
    wait_keys(replicas[0])
    assert [path for node in cluster.nodes for path in files_of(node)] == []


@pytest.mark.parametrize('replica_count', [0, pytest.param(1, marks=pytest.mark.deep)])
def test_keys_that_have_moved_are_not_saved_although_they_are_not_deleted_yet(lab, log, replica_count):
    cluster = lab.cluster(3, replica_count, {'cluster-metadata-log': log, 'cluster-node-timeout': 120000,
                                             'cluster-ping-interval': 100})
    source, target = cluster.owner_of(KEYS['a']), cluster.owner_of(KEYS['c'])
    target.call('SET', 'c', 1)
    source.call('EVAL', "for i = 1, 20000 do redis.call('SET', '{a}' .. i, i) end", 1, 'a')
    source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 10923, 16383, 'NODE', target.id)
    wait_for(lambda: source.call('KEYS', 'c') == [b'c'], 'the source replicates the target', 60)
    assert files_of(source) == []
    assert 'lost+found' not in Path(source.folder, 'output.log').read_text()


def test_a_replica_keeps_the_write_that_a_cut_append_only_file_lacks(lab, log):
    _, [primary, *_], [replica, *_] = start(lab, log, {'appendonly': 'yes'})
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.call('SET', 'b', 'last')
    primary.wait_replicated(replica)
    primary.kill()
    [increment] = Path(primary.folder).glob('appendonlydir/*.incr.aof')
    text = increment.read_bytes()
    increment.write_bytes(text[:text.rindex(b'*3')])
    primary.start()
    wait_for(lambda: any(b'last' in path.read_bytes() for path in files_of(replica) if path.suffix), 'the write is saved', 60)
