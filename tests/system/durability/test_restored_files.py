"""Whose data wins after a restart: docs/internals/whose-data-wins.md."""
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


def start_shard(lab, options):
    # No node is replaced for being away.
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 120000, 'cluster-ping-interval': 100, 'save': '3600 1', **options})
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
    winner, loser, lost = (b'later', primary, b'earlier') if mode is CONFIRMED else (b'earlier', replica, b'later')
    wait_value(primary.start(), winner)
    wait_value(replica, winner)
    assert lost in kept_by(loser)


@both_modes
@pytest.mark.parametrize('how', ['SAVE', 'FAILOVER'])
def test_the_folder_of_a_running_primary_wins_after_a_clean_stop(lab, mode, how):
    _, primary, replica = start_shard(lab, mode)
    write(primary, replica, 'restored')
    back_up(primary)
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
        wait_value(node, b'restored')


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


@pytest.mark.deep
@both_modes
@pytest.mark.parametrize('reason', ['written', 'not-kept'])
def test_a_hand_over_is_not_undone_with_less_data(lab, mode, reason):
    save = '3600 1' if reason == 'written' else '""'
    cluster, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 3000, 'save': save})
    write(primary, replica, 'first')
    others = [node for node in cluster.nodes if node not in (primary, replica)]
    primary.stop()
    if reason == 'written':
        wait_for(lambda: replica.call('SET', KEY, 'first'), 'the successor takes writes')
        shut_down(replica, *others)
        for node in others:
            node.start()
    else:
        replica.pause()
    primary.start()
    wait_for(lambda: int(primary.info('server')['uptime_in_seconds']) > 6, 'two node timeouts have passed')
    assert primary.role() == 'slave'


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
    dump_of(replica).unlink()
    wait_value(replica.start(), b'deleted')
    assert b'deleted' in dump_of(replica).read_bytes()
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
    second.call('CONFIG', 'SET', 'cluster-replica-priority', 2)
    first.call('CONFIG', 'SET', 'cluster-replica-priority', 1)
    standby.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    wait_for(lambda: b'nofailover' in primary.call('CLUSTER', 'NODES'), 'the primary knows')
    primary.stop()
    wait_for(lambda: first.call('ROLE')[0] == b'master', 'the preferred replica has taken over')


@both_modes
@pytest.mark.parametrize('is_written', [False, True])
def test_primaries_that_handed_over_start_alone_and_lose_only_to_later_writes(lab, mode, is_written):
    cluster, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 3000})
    write(primary, replica, 'first')
    primaries = [node for node in cluster.nodes if node.call('ROLE')[0] == b'master']
    replicas = [node for node in cluster.nodes if node not in primaries]
    for node in primaries:
        node.stop()
    if is_written:
        wait_for(lambda: replica.call('SET', KEY, 'successor'), 'the successor takes writes')
    for node in replicas:
        node.stop()
    for node in primaries:
        node.start()
    wait_for(lambda: primary.call('APPEND', KEY, '+alone'), 'the former primary takes writes', 60)
    for node in replicas:
        node.start()
    for node in (replica, primary):
        wait_value(node, b'successor' if is_written else b'first+alone')
    assert (b'+alone' in kept_by(primary)) == is_written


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
@pytest.mark.parametrize('meanwhile', ['nothing', 'restore', 'successor-restarts'])
def test_an_old_dump_after_a_hand_over(lab, mode, meanwhile):
    _, primary, replica = start_shard(lab, {**mode, 'save': '""'})
    write(primary, replica, 'saved')
    backup = back_up(primary)
    write(primary, replica, 'later')
    primary.stop()
    wait_for(lambda: replica.role() == 'master' and replica.call('GET', KEY), 'the successor serves')
    if meanwhile == 'restore':
        dump_of(primary).write_bytes(backup)
    elif meanwhile == 'successor-restarts':
        replica.stop()
        replica.start()
    primary.start()
    for node in (replica, primary):
        wait_value(node, b'later' if meanwhile == 'nothing' else b'saved')


@pytest.mark.parametrize('command, value', [('cp -p backup dump.rdb', b'saved'), ('mv backup dump.rdb', b'saved'),
                                            ('touch dump.rdb; chmod 600 dump.rdb; ln dump.rdb link', b'later')],
                         ids=['copied', 'moved', 'only-touched'])
def test_a_backup_of_the_last_dump_is_put_back_before_a_hand_over(lab, command, value):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'save': '""'})
    back_up(primary)
    write(primary, replica, 'saved')
    Path(primary.folder, 'backup').write_bytes(back_up(primary))
    write(primary, replica, 'later')
    subprocess.run(['sh', '-ec', command], cwd=primary.folder, check=True, timeout=60)
    primary.stop()
    primary.start()
    for node in (replica, primary):
        wait_value(node, value)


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
def test_a_successor_hears_from_others_that_the_former_primary_has_returned(lab, mode):
    _, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 3000})
    write(primary, replica, 'first')
    primary.stop()
    replica.stop()
    primary.start()
    wait_for(lambda: primary.call('SET', KEY, 'alone'), 'the former primary takes writes', 60)
    primary.stop()
    replica.start()
    wait_for(lambda: replica.call('ROLE')[0] == b'slave', 'the successor steps down')
    primary.start()
    wait_value(replica, b'alone')


@both_modes
@pytest.mark.parametrize('event', ['crash', 'wipe', 'restore'])
def test_a_successor_that_restarts_first_and_writes_nothing_gives_the_slots_back(lab, mode, event):
    _, primary, replica = start_shard(lab, {**mode, 'cluster-node-timeout': 3000})
    write(primary, replica, 'old')
    backup = back_up(primary)
    old_dump = back_up(replica)
    write(primary, replica, 'new')
    primary.stop()
    wait_for(lambda: replica.call('ROLE')[0] == b'master', 'the replica has taken over')
    if event == 'crash':
        replica.kill()
        dump_of(replica).write_bytes(old_dump)  # As if its first save as a primary had not ended.
    else:
        replica.stop()
    if event == 'wipe':
        dump_of(replica).unlink()
    if event == 'restore':
        dump_of(primary).write_bytes(backup)
    replica.start()
    wait_value(replica, {'crash': b'old', 'wipe': None, 'restore': b'new'}[event])
    wait_for(lambda: int(replica.info('server')['uptime_in_seconds']) > 3, 'the node timeout has passed')
    primary.start()
    wait_value(replica, b'old' if event == 'restore' else b'new')


@both_modes
def test_a_primary_starts_alone_after_its_slots_were_handed_on(lab, mode):
    cluster = lab.cluster(3, 2, {**mode, 'cluster-node-timeout': 3000, 'cluster-ping-interval': 100, 'save': '3600 1',
                                 'cluster-allow-replica-migration': 'no'})
    if mode is LOG:
        wait_in_sync(cluster)
    primary = cluster.owner_of(SLOT)
    replicas = [node for node in cluster.nodes if node.call('ROLE')[2] == primary.port]
    for replica in replicas:
        write(primary, replica, 'first')
    primary.stop()
    first = wait_for(lambda: next((node for node in replicas if node.call('ROLE')[0] == b'master'), None), 'a replica leads')
    second, = (node for node in replicas if node is not first)
    wait_for(lambda: second.call('ROLE')[2:4] == [first.port, b'connected'], 'the other one follows it')
    first.stop()
    second.stop()
    primary.start()
    wait_for(lambda: primary.call('APPEND', KEY, '+alone') == 11, 'the former primary takes writes', 60)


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


@pytest.mark.parametrize('mode, end, save', [(GOSSIP, 'stop', '3600 1'), (GOSSIP, 'stop', '""'),
                                             (GOSSIP, 'kill', '""'), (LOG, 'kill', '""')])
def test_a_replica_that_its_primary_has_chosen_keeps_no_old_dump(lab, mode, end, save):
    _, primary, replica = start_shard(lab, {**mode, 'save': save})
    replica.stop()
    replica.start()
    write(primary, replica, 'latest')
    assert dump_of(replica).exists()
    getattr(primary, end)()
    if end == 'kill':
        primary.start()
    if save == '""':
        wait_for(lambda: not dump_of(replica).exists(), 'the dump is gone')
    else:
        wait_for(lambda: b'latest' in dump_of(replica).read_bytes(), 'the successor has saved')


@pytest.mark.parametrize('writer, end, is_kept', [('operator', 'stop', True), ('operator', 'kill', True),
                                                  ('primary', 'stop', False)])
def test_a_successor_deletes_only_a_dump_that_is_known_to_be_of_a_synchronisation(lab, writer, end, is_kept):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'save': '""'})
    write(primary, replica, 'saved')
    replica.kill()
    dump_of(replica).unlink()
    wait_value(replica.start(), b'saved')
    dump = back_up(replica) if writer == 'operator' else dump_of(replica).read_bytes()
    for _ in range(2):
        getattr(replica, end)()
        replica.start()
        write(primary, replica, 'later')
    assert dump_of(replica).read_bytes() == dump
    primary.stop()
    wait_for(lambda: not dump_of(replica).exists(), 'the dump is gone')
    assert kept_by(replica) == (dump if is_kept else b'')


def test_a_successor_leaves_a_dump_that_does_not_fit_into_lost_and_found(lab):
    _, primary, replica = start_shard(lab, {**GOSSIP, 'save': '""', 'lost-found-limit': 0})
    write(primary, replica, 'saved')
    dump = back_up(replica)
    replica.restart()
    write(primary, replica, 'later')
    primary.stop()
    wait_for(lambda: "Can't move 'dump.rdb' to lost+found" in replica.log_text(), 'the successor warns')
    assert dump_of(replica).read_bytes() == dump
