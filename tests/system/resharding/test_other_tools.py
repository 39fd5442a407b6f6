"""Slots move beside redis-cli's repair, under its permissions, and while a tool reads the replication stream."""
import contextlib
import pathlib

import pytest

from harness import DUNLIN_CLI, REDIS_CLI, run, wait_for
from resp import ReplyError

KEYS = ['{3560}%d' % i for i in range(10)]  # Their slot is 0.
REDIS_CLI_RIGHTS = ('+info', '+select', '+migrate', '+restore-asking', '+cluster|nodes', '+cluster|info', '+cluster|setslot',
                    '+cluster|getkeysinslot')


def fill(node):
    node.call('MSET', *(word for key in KEYS for word in (key, 'v')))


def move_some_keys(source, target):
    fill(source)
    target.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id)
    source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *KEYS[:3])


def fix_and_count(cluster, cli=REDIS_CLI):
    run(cli, '--cluster', 'fix', cluster.nodes[0].address, '--cluster-yes')
    cluster.wait_ok()
    return cluster.owner_of(0).call('EXISTS', *KEYS)


@contextlib.contextmanager
def stream_reader(node):
    """Yields a function that acknowledges the stream. The reader names a port, as some tools do."""
    before = int(node.info('replication')['connected_slaves'])
    with node.connect() as reader:
        reader.call('REPLCONF', 'listening-port', 1)
        reader.send('PSYNC', '?', -1)
        wait_for(lambda: node.call('INFO', 'replication').count(b'state=online') > before, 'the reader is online')
        yield lambda: reader.send('REPLCONF', 'ACK', node.info('replication')['master_repl_offset'])


def test_the_owner_keeps_its_keys_when_a_repair_gives_the_slot_to_strays(lab):
    cluster = lab.cluster(3, 0)
    owner, other = cluster.owner_of(0), cluster.owner_of(16383)
    move_some_keys(owner, other)
    for node in (owner, other):
        node.call('CLUSTER', 'SETSLOT', 0, 'STABLE')
    with other.connect() as tool:  # redis-cli's first step; the bus is faster than its second.
        for command in ('MULTI', 'CLUSTER DELSLOTS 0', 'CLUSTER ADDSLOTS 0', 'CLUSTER BUMPEPOCH', 'EXEC'):
            tool.call(*command.split())
    cluster.wait_applied()
    assert cluster.owner_of(0) is other
    assert fix_and_count(cluster, DUNLIN_CLI) == len(KEYS)


def test_no_repair_serves_strays_in_place_of_newer_values(lab):
    cluster = lab.cluster(3, 0)
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    move_some_keys(source, target)
    target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id)
    cluster.wait_applied()
    target.call('SET', KEYS[-1], 'new')
    for cli, status in (REDIS_CLI, 0), (DUNLIN_CLI, 1), (REDIS_CLI, 0):
        done = run(cli, '--cluster', 'fix', source.address, '--cluster-yes', check=False)
        assert (done.returncode, target.call('GET', KEYS[-1])) == (status, b'new'), done.stdout
    assert target.call('EXISTS', *KEYS) == len(KEYS)
    assert source.cluster_info()['cluster_stray_keys'] == '1'


@pytest.mark.parametrize('first', ['MIGRATE', 'GET', 'SETSLOT', 'MIGRATESLOTS'])
def test_strays_go_to_lost_and_found_when_their_slot_returns(lab, first):
    cluster = lab.cluster(3, 0, {'save': '3600 1'})
    holder, owner = cluster.owner_of(0), cluster.owner_of(16383)
    move_some_keys(holder, owner)
    owner.call('CLUSTER', 'SETSLOT', 0, 'NODE', owner.id)
    cluster.wait_applied()
    owner.call('DEL', *KEYS)
    if first != 'SETSLOT':
        owner.call('SET', KEYS[-1], 'new')
    expected = owner.call('MGET', *KEYS)
    if first == 'MIGRATESLOTS':
        owner.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 0, 'NODE', holder.id)
    else:
        holder.call('CLUSTER', 'SETSLOT', 0, 'STABLE')  # As a repair does that has met a conflict.
        holder.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', owner.id)
        owner.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', holder.id)
        if first == 'GET':
            with holder.connect() as client:
                client.call('ASKING')
                assert client.call('GET', KEYS[-2]) is None
        owner.call('MIGRATE', '127.0.0.1', holder.port, KEYS[-1], 0, 30000)
        for node in holder, owner:
            node.call('CLUSTER', 'SETSLOT', 0, 'NODE', holder.id)
    wait_for(lambda: holder.call('CLUSTER', 'SLOTS')[0][2][1] == holder.port, 'the slot has returned')
    assert holder.call('MGET', *KEYS) == expected
    saved, = pathlib.Path(holder.folder).glob('lost*/*.rdb')
    assert all(key.encode() in saved.read_bytes() for key in KEYS[3:])


def test_redis_cli_repairs_after_a_planned_failover(lab):
    cluster = lab.cluster(3, 1)
    target = cluster.replica_of(cluster.owner_of(16383))
    target.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: target.role() == 'master', 'the replica takes over')
    cluster.wait_ok()
    move_some_keys(cluster.owner_of(0), target)
    assert fix_and_count(cluster) == len(KEYS)


def test_slots_move_with_the_permissions_that_redis_cli_needs(lab):
    cluster = lab.cluster(3, 0, {'cluster-allow-replica-migration': 'no'})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    ids = {node: node.id for node in cluster.nodes}
    fill(source)
    everything = ('nopass', '+@all')
    for of_tool, of_source in ((REDIS_CLI_RIGHTS, everything), (('+@all', '-cluster|migrateslots'), everything),
                               (('+@all', '-cluster|getslotmigrations'), everything), (('+@all',), ('>secret', '+@all')),
                               (('+@all',), ('nopass', '-@all', '+cluster'))):
        with contextlib.ExitStack() as stack:
            admins = [stack.enter_context(node.connect()) for node in cluster.nodes]
            for admin in admins:
                admin.call('ACL', 'SETUSER', 'tool', 'reset', 'on', '>word', '~*', *of_tool)
                admin.call('ACL', 'SETUSER', 'default', *of_source, '+acl')
            run(DUNLIN_CLI, '--user', 'tool', '-a', 'word', '--cluster', 'reshard', source.address, '--cluster-from', ids[source],
                '--cluster-to', ids[target], '--cluster-slots', 2, '--cluster-yes', '--cluster-state-dir', 'none')
            for admin in admins:
                admin.call('ACL', 'SETUSER', 'default', *everything)
        cluster.wait_ok()
        assert target.call('EXISTS', *KEYS) == len(KEYS), (of_tool, of_source)
        source, target = target, source


def test_a_reader_of_the_stream_does_not_stand_in_for_a_replica(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 600000, 'cluster-metadata-log': 'no'})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    replica = cluster.replica_of(target)
    with stream_reader(target) as acknowledge, target.connect() as client:
        acknowledge()
        for action in (('IMPORTING', source.id), ('STABLE',), ('IMPORTING', source.id), ('NODE', target.id, 'TIMEOUT', 0)):
            target.call('CLUSTER', 'SETSLOT', 1, *action)  # The silent reader is not awaited.
        assert replica.info('stats')['unexpected_error_replies'] == '0'
        target.call('CONFIG', 'SET', 'min-replicas-to-ack', 2, 'min-replicas-to-ack-timeout', 600000)
        with pytest.raises(ReplyError, match='NOREPLICAS'):
            target.call('SET', 'foo', 1)
        target.call('CONFIG', 'SET', 'min-replicas-to-ack', 0)

        replica.pause()
        with pytest.raises(ReplyError, match='NOREPLICAS'):
            target.call('CLUSTER', 'SETSLOT', 2, 'NODE', target.id, 'TIMEOUT', 100)
        client.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', 'a' * 40, source.id, 0, 0)
        client.call('SET', KEYS[0], 'v')
        acknowledge()
        with pytest.raises(ReplyError, match='A replica of the target lacks the keys'):
            client.call('CLUSTER', 'SYNCSLOTS', 'READY', 'a' * 40, 3000)
    replica.resume()
