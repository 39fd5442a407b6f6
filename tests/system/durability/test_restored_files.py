"""Files that an operator puts on a cleanly stopped primary win over its replica. The primary's own old files do not."""
import shutil
from pathlib import Path

import pytest

from harness import wait_for
from in_sync import wait_in_sync
from resp import ReplyError

KEY, SLOT = 'b', 3300
GOSSIP = {'cluster-metadata-log': 'no'}
LOG = {'cluster-metadata-log': 'yes'}
CONFIRMED = {**LOG, 'confirm-writes': 'yes', 'cluster-fast-failover': 'no'}
all_modes = pytest.mark.parametrize('mode', [GOSSIP, LOG, CONFIRMED], ids=['gossip', 'log', 'confirmed'])
both_modes = pytest.mark.parametrize('mode', [GOSSIP, LOG], ids=['gossip', 'log'])


def start_shard(lab, options):
    # No node is replaced for being away.
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 120000, 'cluster-ping-interval': 100, **options})
    if options['cluster-metadata-log'] == 'yes':
        wait_in_sync(cluster)
    primary = cluster.owner_of(SLOT)
    return cluster, primary, cluster.replica_of(primary)


def write(primary, replica, value):
    wait_for(lambda: primary.call('SET', KEY, value) == b'OK', 'the primary takes writes')
    primary.wait_replicated(replica)


def shut_down(*nodes, how='SAVE'):
    for node in nodes:
        with node.connect() as connection:
            connection.send('SHUTDOWN', how)
            assert node.process.wait(60) == 0


def wait_value(node, value):
    def read():
        with node.connect() as connection:
            connection.call('READONLY')
            return connection.call('GET', KEY)
    wait_for(lambda: read() == value, '%s has %r' % (node.name, value), 60)


def dump_of(node):
    return Path(node.folder, 'dump.rdb')


def back_up(node):
    node.call('SAVE')
    return dump_of(node).read_bytes()


@all_modes
def test_a_dump_wins_each_time_that_it_is_put_back(lab, mode):
    cluster, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    others = [node for node in cluster.nodes if node not in (primary, replica)]
    # The first time the backup equals the dump that it replaces.
    for how, order in (('NOSAVE', [replica, primary]), ('SAVE', [primary, replica, *others])):
        write(primary, replica, 'mistake')
        shut_down(replica)
        shut_down(*[node for node in order if node is not replica], how=how)
        dump_of(primary).write_bytes(backup)
        for node in order:
            node.start()
        wait_value(primary, b'restored')
        wait_value(replica, b'restored')
        assert primary.info('replication')['role'] == 'master'


@pytest.mark.parametrize('action, winner', [('cp -p', b'old'), ('cp -a folder', b'new'), ('chmod -R', b'new'),
                                            ('chmod and ln', b'new')])
def test_an_equal_dump_is_a_restore_only_if_it_alone_was_put_back(lab, action, winner):
    _, primary, replica = start_shard(lab, GOSSIP)
    write(primary, replica, 'old')
    back_up(primary)
    backup = shutil.copy2(dump_of(primary), primary.folder + '.rdb')
    write(primary, replica, 'new')
    shut_down(replica)
    shut_down(primary, how='NOSAVE')
    replica.start()
    if action == 'cp -p':
        shutil.copy2(backup, dump_of(primary))
    elif action == 'chmod and ln':
        Path(dump_of(primary)).chmod(0o660)
        Path(primary.folder + '.link').hardlink_to(dump_of(primary))
    elif action == 'cp -a folder':
        shutil.copytree(shutil.move(primary.folder, primary.folder + '.old'), primary.folder)
    else:
        for path in Path(primary.folder).iterdir():
            path.chmod(0o770)
    wait_value(primary.start(), winner)
    wait_value(replica, winner)


@all_modes
@pytest.mark.parametrize('files', ['dump', pytest.param('dump-for-aof', marks=pytest.mark.deep), 'aof'])
def test_files_of_another_server_outlast_a_crash_before_the_replica_is_back(lab, mode, files):
    options = {'appendonly': 'no' if files == 'dump' else 'yes'}
    other = lab.node(options)
    other.call('SET', KEY, 'restored')
    shut_down(other)
    _, primary, replica = start_shard(lab, {**mode, **options})
    write(primary, replica, 'mistake')
    shut_down(replica, primary)
    shutil.rmtree(Path(primary.folder, 'appendonlydir'), ignore_errors=True)
    if files == 'aof':
        shutil.copytree(Path(other.folder, 'appendonlydir'), Path(primary.folder, 'appendonlydir'))
    else:
        shutil.copy(dump_of(other), dump_of(primary))
    wait_value(primary.start(), b'restored')
    primary.kill()
    replica.start()
    wait_value(primary.start(), b'restored')
    wait_value(replica, b'restored')


@pytest.mark.parametrize('mode', [pytest.param(GOSSIP, marks=pytest.mark.deep), CONFIRMED], ids=['gossip', 'confirmed'])
def test_a_dump_wins_over_a_replica_that_kept_running(lab, mode):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    write(primary, replica, 'mistake')
    shut_down(primary)
    dump_of(primary).write_bytes(backup)
    wait_value(primary.start(), b'restored')
    wait_value(replica, b'restored')


@both_modes
@pytest.mark.parametrize('end', ['crash', 'nosave', pytest.param('no-dump', marks=pytest.mark.deep)])
def test_a_primary_with_its_own_old_dump_waits_for_its_replica(lab, mode, end):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'old')
    back_up(primary)
    write(primary, replica, 'new')
    shut_down(replica)
    if end == 'crash':
        primary.kill()
    else:
        shut_down(primary, how='NOSAVE')
        # Moving the folder to another disk is no restore either.
        shutil.move(primary.folder, primary.folder + '.old')
        shutil.copytree(primary.folder + '.old', primary.folder, copy_function=shutil.copy)
    if end == 'no-dump':
        dump_of(primary).unlink()
    primary.start()
    wait_for(lambda: int(primary.info('server')['uptime_in_seconds']) >= 3, 'a primary without replicas would serve')
    for words in (['GET', KEY], ['CLUSTER', 'DELSLOTS', SLOT]):
        with pytest.raises(ReplyError):
            primary.call(*words)
    replica.start()
    wait_value(primary, b'new')


@both_modes
def test_a_primary_with_its_final_dump_serves_without_its_replica(lab, mode):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'last')
    shut_down(replica, primary)
    wait_value(primary.start(), b'last')
    primary.kill()
    primary.start().call('CONFIG', 'SET', 'cluster-node-timeout', 2000)
    wait_value(primary, b'last')  # After a crash, the wait ends with the node timeout.


@pytest.mark.parametrize('is_rewritten', [False, True])
def test_a_dump_from_before_a_restart_from_the_append_only_file_is_old(lab, is_rewritten):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'appendonly': 'yes'})
    write(primary, replica, 'old' * 10000)
    back_up(primary)
    if is_rewritten:
        primary.call('BGREWRITEAOF')
        wait_for(lambda: list(Path(primary.folder).glob('appendonlydir/*.1.incr.aof')) == [], 'the rewrite has ended')
    primary.kill()
    primary.start()
    wait_for(lambda: primary.call('SET', KEY, 'new') == b'OK', 'the primary takes writes')
    wait_value(replica, b'new')
    primary.kill()
    shutil.rmtree(Path(primary.folder, 'appendonlydir'))
    wait_value(primary.start(), b'new')


@both_modes
@pytest.mark.parametrize('is_late', [False, pytest.param(True, marks=pytest.mark.deep)])
def test_a_primary_that_has_handed_over_takes_its_slots_back_within_the_node_timeout(lab, mode, is_late):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    write(primary, replica, 'later')
    if is_late:
        primary.call('CONFIG', 'SET', 'cluster-node-timeout', 1000)
        primary.call('CONFIG', 'REWRITE')
    shut_down(primary, how='FAILOVER')
    wait_for(lambda: replica.call('SET', KEY, 'later'), 'the replica has taken over')
    if is_late:
        stopped_s = int(replica.info('server')['uptime_in_seconds'])
        wait_for(lambda: int(replica.info('server')['uptime_in_seconds']) > stopped_s + 2, 'the node timeout is over')
    dump_of(primary).write_bytes(backup)
    primary.start()
    for node in (primary, replica):
        wait_value(node, b'later' if is_late else b'restored')
