"""Whose data wins after a restart: docs/internals/spec/cluster-bus.md, section 10."""
import contextlib
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import DUNLIN_CLI, Cluster, run, wait_for
from in_sync import wait_in_sync
from resp import ReplyError

KEY, SLOT = 'b', 3300
GOSSIP = {'cluster-metadata-log': 'no'}
LOG = {'cluster-metadata-log': 'yes'}
CONFIRMED = {**LOG, 'confirm-writes': 'yes', 'cluster-fast-failover': 'no'}
all_modes = pytest.mark.parametrize('mode', [GOSSIP, LOG, CONFIRMED], ids=['gossip', 'log', 'confirmed'])
both_modes = pytest.mark.parametrize('mode', [GOSSIP, LOG], ids=['gossip', 'log'])


def is_rewriting(node):
    info = node.info('persistence')
    return '1' in (info['aof_rewrite_scheduled'], info['aof_rewrite_in_progress'])


def start_shard(lab, options):
    # No node is replaced for being away.
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 120000, 'cluster-ping-interval': 100, 'save': '3600 1',
                                 'lost-found-limit': '1gb', **options})
    if options['cluster-metadata-log'] == 'yes':
        wait_in_sync(cluster)
    for node in cluster.nodes:  # A replica refuses SHUTDOWN while it writes its first base.
        wait_for(lambda each=node: not is_rewriting(each), 'the first base is written')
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


def kept_by(node):
    return b''.join(path.read_bytes() for path in Path(node.folder).glob('lost+found/*.???'))


@all_modes
def test_an_old_dump_wins_after_a_clean_stop_unless_writes_were_confirmed(lab, mode):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'earlier')
    back_up(primary)
    write(primary, replica, 'later')
    shut_down(primary, how='NOSAVE')
    winner = b'later' if mode is CONFIRMED else b'earlier'
    wait_value(primary.start(), winner)
    wait_value(replica, winner)
    assert kept_by(primary) == b''
    assert (b'later' in kept_by(replica)) == (winner == b'earlier')


@both_modes
@pytest.mark.parametrize('how', ['SAVE', 'FAILOVER'])
def test_the_folder_of_a_running_primary_wins_unless_a_replica_has_taken_over(lab, mode, how):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    back_up(primary)
    primary.call('CLUSTER', 'SAVECONFIG')  # After a slow write, nodes.conf can be seconds old.
    folder = Path(primary.folder)
    backup = {name: (folder / name).read_bytes() for name in ('dump.rdb', 'nodes.conf')}
    write(primary, replica, 'mistake')
    shut_down(primary, how=how)
    for path in folder.glob('nodes.conf*'):
        path.unlink()
    for name, content in backup.items():
        (folder / name).write_bytes(content)
    primary.start()
    for node in (replica, primary):
        wait_value(node, b'restored' if how == 'SAVE' else b'mistake')
    assert (b'restored' in kept_by(primary)) == (how == 'FAILOVER')


def test_an_append_only_folder_that_is_put_back_before_a_hand_over_wins(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'appendonly': 'yes', 'appendfsync': 'always'})
    write(primary, replica, 'restored')
    folder = Path(primary.folder, 'appendonlydir')
    backup = shutil.copytree(folder, primary.folder + '.backup')
    write(primary, replica, 'mistake')
    shutil.rmtree(folder)
    shutil.copytree(backup, folder)
    primary.stop()
    primary.start()
    for node in (replica, primary):
        wait_value(node, b'restored')


def test_a_dump_that_is_put_back_too_early_is_not_overwritten(lab):
    node = lab.node({'cluster-enabled': 'yes'})
    back_up(node)
    back_up(node)
    assert kept_by(node) == b''
    dump_of(node).write_bytes(b'the only copy')
    shut_down(node)
    assert kept_by(node) == b'the only copy'


@both_modes
@pytest.mark.parametrize('end', ['kill', 'stop'])
def test_a_cache_does_not_come_back_with_the_file_of_a_synchronisation(lab, mode, end):
    cluster, primary, replica = start_shard(lab, {**mode, 'save': '""'})
    write(primary, replica, 'deleted')
    replica.kill()
    wait_value(replica.start(), b'deleted')
    assert not dump_of(replica).exists()
    primary.call('DEL', KEY)
    primary.wait_replicated(replica)
    for node in (primary, replica):
        getattr(node, end)()
    for node in (replica, primary):
        node.start()
    cluster.wait_ok()
    assert cluster.owner_of(SLOT).call('GET', KEY) is None


@both_modes
def test_the_wait_for_a_dead_replica_shows_and_ends(lab, mode):
    cluster, primary, replica = start_shard(lab, mode)
    other = cluster.owner_of(16000)
    write(primary, replica, 'lost')
    replica.kill()
    primary.kill()
    primary.start()
    wait_for(lambda: b'master,fail ' in other.call('CLUSTER', 'NODES'), 'another node shows the waiting primary as failed')
    # If the replica was late once before it died, the other node expects it to take over for a node timeout.
    other.call('CONFIG', 'SET', 'cluster-node-timeout', 2000)
    wait_for(lambda: b'cluster_state:fail' in other.call('CLUSTER', 'INFO'), 'another node shows the outage')
    primary.call('CONFIG', 'SET', 'cluster-node-timeout', 2000)
    wait_value(primary, None)
    wait_for(lambda: b'cluster_state:ok' in other.call('CLUSTER', 'INFO'), 'another node shows its end')


def test_a_hand_over_goes_by_no_failover_and_priority(lab):
    cluster = lab.cluster(3, 3, GOSSIP)
    primary = cluster.owner_of(SLOT)
    replicas = [node for node in cluster.nodes if node.call('ROLE')[2] == primary.port]
    standby, second, first = sorted(replicas, key=lambda node: node.id)
    for replica in replicas:
        write(primary, replica, 'linked')
    # The primary shows no priorities, so the flag tells when they have arrived.
    for priority, replica in enumerate((standby, first, second)):
        replica.call('CONFIG', 'SET', 'cluster-replica-priority', priority, 'cluster-replica-no-failover', 'yes')
    wait_for(lambda: primary.call('CLUSTER', 'NODES').count(b'nofailover') == 3, 'the primary knows the priorities')
    for replica in (first, second):
        replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no')
    wait_for(lambda: primary.call('CLUSTER', 'NODES').count(b'nofailover') == 1, 'only the standby has the flag')
    primary.stop()
    wait_for(lambda: first.call('ROLE')[0] == b'master', 'the preferred replica has taken over')


@both_modes
@pytest.mark.parametrize('remedy', ['start', 'command'])
def test_primaries_that_handed_over_wait_for_their_successors(lab, mode, remedy):
    cluster, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 2000})
    write(primary, replica, 'first')
    primaries = [node for node in cluster.nodes if node.call('ROLE')[0] == b'master']
    replicas = [node for node in cluster.nodes if node not in primaries]
    for node in primaries:
        node.stop()
    # A primary exits after its hand-over, whether or not it has resynchronized with the successor by then.
    has_followed = 'Successful partial resynchronization' in primary.log_text()
    wait_for(lambda: replica.call('SET', KEY, 'successor'), 'the successor takes writes')
    for node in replicas:
        node.stop()
    for node in primaries:
        node.start()
    advice = 'CLUSTER FAILOVER TAKEOVER'
    wait_for(lambda: advice in primary.log_text(), 'the former primary names the remedy')
    assert primary.role() == 'slave'
    check = subprocess.run([DUNLIN_CLI, '--cluster', 'check', primary.address], capture_output=True, text=True, timeout=60)
    assert 'send %s %s, which gives up the writes' % (primary.address, advice) in check.stdout
    if remedy == 'command':
        assert primary.call(*advice.split()) == b'OK'
        for node in primaries:
            if node.role() == 'slave':
                with contextlib.suppress(ReplyError):  # An election may have come first.
                    node.call(*advice.split())
        wait_value(primary, b'first')
        return
    for node in replicas:
        node.start()
    for node in (replica, primary):
        wait_value(node, b'successor')
    # If it has not, the restarted successor no longer knows its history, so it must keep a copy of its data.
    if has_followed or 'All of its old data is in lost+found' not in primary.log_text():
        assert kept_by(primary) == b''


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
@pytest.mark.parametrize('end', ['crash', pytest.param('no-dump', marks=pytest.mark.deep)])
def test_a_primary_with_its_own_old_dump_waits_for_its_replica_after_a_crash(lab, mode, end):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'old')
    back_up(primary)
    write(primary, replica, 'new')
    shut_down(replica)
    primary.kill()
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


@both_modes
@pytest.mark.parametrize('lost_bytes', [0, 1, 29], ids=['whole', 'torn', 'cut'])
def test_a_replica_takes_over_only_if_the_append_only_file_has_lost_a_write(lab, mode, lost_bytes):
    _, primary, replica = start_shard(lab, {**mode, 'appendonly': 'yes', 'appendfsync': 'always'})
    write(primary, replica, 'linked')
    with primary.connect() as connection:
        for value in ('old', 'old', 'new'):
            connection.call('SET', KEY, value)
            assert connection.call('WAIT', 2, 20) < 2  # Adds bytes to the stream that the file does not get.
    primary.wait_replicated(replica)
    primary.kill()
    log, = Path(primary.folder).glob('appendonlydir/*.incr.aof')
    content = log.read_bytes()
    if lost_bytes:
        log.write_bytes(content[:content.rindex(b'new\r\n') + 5 - lost_bytes])
    wait_value(primary.start(), b'new')
    assert primary.role() == ('slave' if lost_bytes else 'master')


@both_modes
@pytest.mark.parametrize('appendonly', ['no', 'yes'])
@pytest.mark.parametrize('is_put_back', [False, True])
def test_the_last_dump_undoes_a_hand_over_only_if_it_is_put_back(lab, mode, appendonly, is_put_back):
    _, primary, replica = start_shard(lab, {**mode, 'save': '""', 'appendonly': appendonly})
    write(primary, replica, 'saved')
    backup = back_up(primary)
    write(primary, replica, 'later')
    primary.stop()
    wait_for(lambda: replica.role() == 'master' and replica.call('GET', KEY), 'the successor serves')
    assert dump_of(primary).read_bytes() == backup
    shutil.rmtree(Path(primary.folder, 'appendonlydir'), ignore_errors=True)
    if is_put_back:
        dump_of(primary).write_bytes(backup)
    primary.start()
    for node in (primary, replica):
        wait_value(node, b'saved' if is_put_back else b'later')
    assert kept_by(primary) == b''


def test_a_deleted_append_only_folder_loses_no_confirmed_write(lab):
    _, primary, replica = start_shard(lab, {**CONFIRMED, 'save': '""', 'appendonly': 'yes'})
    write(primary, replica, 'saved')
    back_up(primary)
    write(primary, replica, 'confirmed')
    shut_down(primary, how='NOSAVE')
    shutil.rmtree(Path(primary.folder, 'appendonlydir'))
    wait_value(primary.start(), b'confirmed')


def test_a_dump_that_is_put_on_a_replica_is_kept(lab):
    _, primary, replica = start_shard(lab, GOSSIP)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    write(primary, replica, 'later')
    shut_down(replica)
    wait_value(replica.start(), b'later')
    shut_down(replica)
    assert kept_by(replica) == b''
    dump_of(replica).write_bytes(backup)
    wait_value(replica.start(), b'later')
    assert b'restored' in kept_by(replica)


@pytest.mark.parametrize('is_copy', [True, False])
def test_a_shorter_log_wins_after_the_replica_has_stopped_only_in_a_copy_of_the_folder(lab, is_copy):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'appendonly': 'yes', 'appendfsync': 'always'})
    write(primary, replica, 'linked')
    write(primary, replica, 'earlier')
    patterns = ['appendonlydir/*.incr.aof', *['nodes.conf', 'nodes.conf.latest'] * is_copy]
    files = {path: path.read_bytes() for pattern in patterns for path in Path(primary.folder).glob(pattern)}
    write(primary, replica, 'later')
    shut_down(replica)
    primary.kill()
    for path, content in files.items():
        path.write_bytes(content)
    replica.start()
    for node in (primary.start(), replica):
        wait_value(node, b'earlier' if is_copy else b'later')


def test_a_replica_that_is_stopped_after_the_crash_of_its_primary_offers_its_files(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'appendonly': 'yes', 'appendfsync': 'always'})
    write(primary, replica, 'linked')
    write(primary, replica, 'synced')
    log, = Path(primary.folder).glob('appendonlydir/*.incr.aof')
    synced = log.read_bytes()
    write(primary, replica, 'later')
    primary.kill()
    log.write_bytes(synced)
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'down', 'the replica notices')
    shut_down(replica)
    replica.start()
    wait_value(primary.start(), b'later')


def test_primaries_that_are_restored_without_the_log_serve_while_a_replica_is_missing(lab):
    cluster, primary, replica = start_shard(lab, {**LOG, 'cluster-node-timeout': 3000})
    primaries = [node for node in cluster.nodes if node.role() == 'master']
    write(primary, replica, 'restored')
    shut_down(*[node for node in cluster.nodes if node not in primaries], *primaries)
    for node in primaries:
        Path(node.folder, 'nodes.conf.raft').unlink()
    for node in cluster.nodes:
        if node is not replica:
            node.start()
    wait_value(primary, b'restored')


@both_modes
def test_a_dump_and_nodes_conf_in_an_empty_folder_win(lab, mode):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    write(primary, replica, 'mistake')
    shut_down(replica, primary)
    for path in list(Path(primary.folder).glob('nodes.conf.*')):
        path.unlink()
    dump_of(primary).write_bytes(backup)
    replica.start()
    wait_value(primary.start(), b'restored')
    wait_value(replica, b'restored')


@pytest.mark.deep  # On a busy machine a stopping replica may keep its vote.
def test_the_sole_voter_gets_its_old_folder_back_beside_running_replicas(lab):
    nodes = [lab.cluster_node({**LOG, 'cluster-node-timeout': 120000, 'cluster-ping-interval': 100}) for _ in range(3)]
    run(DUNLIN_CLI, '--cluster', 'create', *(node.address for node in nodes), '--cluster-replicas', 2, '--cluster-yes',
        '--cluster-allow-few-masters')
    cluster = Cluster(nodes)
    wait_in_sync(cluster)
    primary = cluster.owner_of(SLOT)
    replicas = [node for node in nodes if node is not primary]
    shut_down(*replicas, primary)
    files = {path: path.read_bytes() for path in (dump_of(primary), *Path(primary.folder).glob('nodes.conf*'))}
    for node in primary, *replicas:
        node.start()
    wait_in_sync(cluster)
    shut_down(primary)
    for path, content in files.items():
        path.write_bytes(content)
    primary.start()
    wait_for(lambda: all(node.cluster_info()['cluster_log_generation'] == '2' for node in nodes), 'a new log is founded')
    wait_in_sync(cluster)


@both_modes
def test_restored_files_win_over_a_successor_that_has_restarted_and_written_nothing(lab, mode):
    _, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 3000})
    write(primary, replica, 'old')
    backup = back_up(primary)
    write(primary, replica, 'new')
    primary.stop()
    wait_for(lambda: replica.call('ROLE')[0] == b'master', 'the replica has taken over')
    replica.stop()
    dump_of(primary).write_bytes(backup)
    wait_value(replica.start(), b'new')
    wait_for(lambda: int(replica.info('server')['uptime_in_seconds']) > 3, 'the node timeout has passed')
    primary.start()
    wait_value(replica, b'old')


@both_modes
def test_the_whole_folder_of_a_running_primary_wins_after_its_replica_has_stopped_first(lab, mode):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    back_up(primary)
    names = 'dump.rdb', 'nodes.conf', 'nodes.conf.latest'
    files = {path: path.read_bytes() for path in Path(primary.folder).iterdir() if path.name in names}
    write(primary, replica, 'mistake')
    shut_down(replica, primary)
    Path(primary.folder, 'nodes.conf.stopped').unlink()
    for path, content in files.items():
        path.write_bytes(content)
    replica.start()
    wait_value(primary.start(), b'restored')
    wait_value(replica, b'restored')
    assert b'mistake' in kept_by(replica)


@pytest.mark.parametrize('mode, end', [(GOSSIP, 'stop'), (GOSSIP, 'kill'), (LOG, 'kill')])
def test_a_replica_that_its_primary_has_chosen_saves(lab, mode, end):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'latest')
    getattr(primary, end)()
    if end == 'kill':
        primary.start()
    wait_for(lambda: b'latest' in dump_of(replica).read_bytes(), 'the successor has saved')


def test_a_successor_without_save_points_leaves_the_dump_of_an_operator_alone(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'save': '""'})
    write(primary, replica, 'saved')
    dump = back_up(replica)
    replica.restart()
    write(primary, replica, 'later')
    primary.stop()
    wait_for(lambda: replica.role() == 'master' and replica.call('GET', KEY), 'the successor serves')
    assert (dump_of(replica).read_bytes(), kept_by(replica)) == (dump, b'')


@all_modes
@pytest.mark.parametrize('steps', ['copy NOSAVE', 'copy kill', 'kill copy', 'NOSAVE copy'])
@pytest.mark.parametrize('is_latest', [True, False], ids=['latest', 'earlier'])
def test_a_dump_wins_after_any_kind_of_stop(lab, mode, steps, is_latest):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    backup = back_up(primary)
    write(primary, replica, 'mistake')
    if not is_latest:
        back_up(primary)
    for step in steps.split():
        if step == 'copy':
            dump_of(primary).write_bytes(backup)
        elif step == 'kill':
            primary.kill()
        else:
            shut_down(primary, how=step)
    primary.start()
    for node in (primary, replica):
        wait_value(node, b'restored')
    assert b'mistake' in kept_by(replica)


@both_modes
def test_a_moved_directory_is_no_restore(lab, mode):
    _, primary, replica = start_shard(lab, {**mode, 'save': '""'})
    write(primary, replica, 'saved')
    back_up(primary)
    primary.stop()
    wait_for(lambda: replica.role() == 'master' and replica.call('SET', KEY, 'later'), 'the successor takes writes')
    former = shutil.move(primary.folder, primary.folder + '.former')
    shutil.copytree(former, primary.folder, copy_function=shutil.copy)
    wait_value(primary.start(), b'later')
