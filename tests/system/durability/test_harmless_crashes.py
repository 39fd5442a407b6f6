"""A crash that loses nothing leaves no file in lost+found/, and waits for no replica that has failed."""
from pathlib import Path

import pytest

from harness import wait_for
from in_sync import wait_in_sync

KEY, SLOT = 'b', 3300
GOSSIP = {'cluster-metadata-log': 'no'}
CONFIRMED = {'cluster-metadata-log': 'yes', 'confirm-writes': 'yes'}
DUMPS = {'save': '3600 1'}
AOF = {'save': '""', 'appendonly': 'yes'}
both_files = pytest.mark.parametrize('files', [DUMPS, AOF], ids=['dump', 'aof'])
both_modes = pytest.mark.parametrize('mode', [GOSSIP, CONFIRMED], ids=['gossip', 'confirmed'])


def start_shard(lab, options):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 120000, 'cluster-ping-interval': 100, 'lost-found-limit': '1gb',
                                 **options})
    if options['cluster-metadata-log'] == 'yes':
        wait_in_sync(cluster)
    primary = cluster.owner_of(SLOT)
    return cluster, primary, cluster.replica_of(primary)


def write(primary, replica, value):
    wait_for(lambda: primary.call('SET', KEY, value) == b'OK', 'the primary takes writes')
    primary.wait_replicated(replica)


def wait_linked(*nodes):
    wait_for(lambda: any(node.info('replication').get('master_link_status') == 'up' for node in nodes), 'the shard is whole', 60)


def assert_no_alarm(*nodes):
    for node in nodes:
        assert list(Path(node.folder).glob('lost+found/*')) == []
        assert node.info('stats')['lost_found_files'] == '0'


@both_modes
@both_files
@pytest.mark.parametrize('victim', ['primary', 'replica'])
def test_files_from_several_failovers_ago_raise_no_alarm(lab, mode, files, victim):
    _, primary, replica = start_shard(lab, {**mode, **files, 'repl-backlog-size': '16kb'})
    write(primary, replica, 'saved')
    for node in (primary, replica):
        node.call('SAVE')
    for new, old in ((replica, primary), (primary, replica)):
        new.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: new.role() == 'master' and old.call('ROLE')[3] == b'connected', 'the roles are exchanged')
        write(new, old, 'x' * 100000)
    write(primary, replica, 'last')
    node = primary if victim == 'primary' else replica
    node.kill()
    if victim == 'primary' and mode is GOSSIP:
        replica.call('CLUSTER', 'FAILOVER', 'FORCE')
    if victim == 'primary':
        wait_for(lambda: replica.role() == 'master', 'the replica has taken over')
    node.start()
    wait_linked(node)
    assert_no_alarm(primary, replica)


@both_modes
@pytest.mark.parametrize('victims', [1, 2])
def test_append_only_files_that_end_with_a_write_raise_no_alarm(lab, mode, victims):
    _, primary, replica = start_shard(lab, {**mode, **AOF, 'cluster-fast-failover': 'no'})
    write(primary, replica, 'linked')
    write(primary, replica, 'last')
    killed = [primary, replica][:victims]
    for node in killed:
        node.kill()
    for node in killed:
        node.start()
    wait_linked(primary, replica)
    assert_no_alarm(primary, replica)


@both_files
def test_a_replica_that_has_only_later_pings_does_not_take_over(lab, files):
    _, primary, replica = start_shard(lab, {**GOSSIP, **files, 'repl-ping-replica-period': 1})
    write(primary, replica, 'last')
    primary.call('SAVE')
    saved = int(primary.info('replication')['master_repl_offset'])
    wait_for(lambda: int(replica.info('replication')['master_repl_offset']) > saved + 28, 'three pings have come')
    replica.call('SAVE')
    primary.kill()
    replica.stop() if files is AOF else replica.kill()
    replica.start()
    primary.start()
    wait_linked(primary, replica)
    assert primary.role() == 'master'
    assert_no_alarm(primary, replica)


def test_writes_behind_the_last_position_of_an_append_only_file_are_not_taken_for_pings(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, **AOF, 'appendfsync': 'always', 'repl-ping-replica-period': 3600})
    write(primary, replica, 'linked')
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'the replica has a base')

    def increment_of(node):
        return max(Path(node.folder).glob('appendonlydir/*.incr.aof'))

    def write_without_a_position():
        for value in ('first', 'synced', 'last'):
            synced = increment_of(primary).read_bytes()
            primary.call('SET', KEY, value)
            wait_for(lambda: value.encode() in increment_of(replica).read_bytes().rpartition(b'SET')[2], 'the replica has it')
        return b'#POSITION' not in increment_of(replica).read_bytes().rpartition(b'synced')[2] and synced

    synced = wait_for(write_without_a_position, 'no request for an acknowledgement lies between two writes', 60)
    primary.kill()
    increment_of(primary).write_bytes(synced)
    replica.stop()
    replica.start()
    primary.start()
    wait_for(lambda: replica.call('GET', KEY) == b'last', 'the replica has taken over', 60)


def test_a_dump_with_a_write_that_the_successor_lacks_is_saved(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, **DUMPS})
    write(primary, replica, 'both')
    replica.call('CONFIG', 'SET', 'masterauth', 'wrong', 'masteruser', 'nobody')
    primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
    primary.call('SET', KEY, 'only here')
    primary.call('SAVE')
    primary.kill()
    replica.call('CLUSTER', 'FAILOVER', 'FORCE')
    wait_for(lambda: replica.role() == 'master', 'the replica has taken over')
    wait_linked(primary.start())
    [path] = Path(primary.folder).glob('lost+found/*')
    assert b'only here' in path.read_bytes()


@pytest.mark.parametrize('options, is_saved, waits', [
    ({**GOSSIP, **DUMPS}, False, False), ({**CONFIRMED, **AOF}, False, False),
    ({**CONFIRMED, **DUMPS}, True, False), ({**CONFIRMED, **DUMPS}, False, True),
], ids=['gossip', 'aof', 'later-dump', 'earlier-dump'])
def test_a_failed_replica_is_awaited_only_for_confirmed_writes(lab, options, is_saved, waits):
    cluster, primary, replica = start_shard(lab, {**options, 'cluster-node-timeout': 2000})
    write(primary, replica, 'earlier')
    primary.call('SAVE')
    write(primary, replica, 'later')
    if is_saved:
        primary.call('SAVE')
    replica.kill()
    wait_for(lambda: b'slave,fail ' in primary.call('CLUSTER', 'NODES'), 'the replica has failed')
    for node in cluster.nodes:
        if node is not replica:
            node.call('CONFIG', 'SET', 'cluster-node-timeout', 3600000)
    primary.call('CONFIG', 'REWRITE')
    primary.call('CLUSTER', 'SAVECONFIG')
    primary.kill()
    primary.start()
    if waits:
        wait_for(lambda: int(primary.info('server')['uptime_in_seconds']) > 3, 'a primary that does not wait would serve')
        assert b'cluster_state:fail' in primary.call('CLUSTER', 'INFO')
    else:
        wait_for(lambda: primary.call('SET', KEY, 'again'), 'the primary serves')
