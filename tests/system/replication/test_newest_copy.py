"""A full synchronization saves what its source may lack, and nothing else, also outside a cluster."""
from pathlib import Path

import pytest

from harness import wait_for
from resp import ReplyError

OPTIONS = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}
LOGGED = {'appendonly': 'yes'}


def files_of(node):
    return sorted(Path(node.folder).glob('lost+found/*.???'))


def is_saved(node, text):
    return any(text in path.read_bytes() for path in files_of(node))


def wait_following(primary, *replicas):
    def follows(replica):
        info = replica.info('replication')
        return info['master_link_status'] == 'up' and info['master_replid'] == primary.info('replication')['master_replid']
    for replica in replicas:
        wait_for(lambda each=replica: follows(each), 'the replica has synchronized', 60)


def follower(lab, primary, options=None):
    replica = lab.node({**OPTIONS, 'lost-found-limit': '1gb', 'replicaof': '127.0.0.1 %d' % primary.port, **(options or {})})
    wait_following(primary, replica)
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'its log has a base')
    return replica


def write(primary, value, *replicas):
    primary.call('SET', 'last', value)
    primary.wait_replicated(*replicas)


@pytest.mark.parametrize('files, load, make', [
    ('nothing', 'disabled', 'dunlin'), ('dump', 'disabled', 'dunlin'), ('cut log', 'disabled', 'dunlin'),
    ('dump', 'swapdb', 'dunlin'), ('nothing', 'flush-before-load', 'dunlin'),
    ('dump', 'disabled', 'redis'), ('cut log', 'on-empty-db', 'redis')])
def test_replicas_save_what_a_restarted_primary_lacks(lab, files, load, make):
    primary = (lab.redis if make == 'redis' else lab.node)({**OPTIONS, **(LOGGED if files == 'cut log' else {})})
    replica = follower(lab, primary, {'repl-diskless-load': load})
    chained = follower(lab, replica)
    write(primary, 'older', replica)
    if files == 'dump':
        primary.call('SAVE')
    logs = {path: path.read_bytes() for path in Path(primary.folder).glob('appendonlydir/*.incr.aof')}
    write(primary, 'newest', replica, chained)
    replica.pause()
    primary.kill()
    for path, content in logs.items():
        path.write_bytes(content)
    primary.start().fill(100, 'its offset is ahead')
    replica.resume()
    wait_following(primary, replica, chained)
    assert replica.call('GET', 'last') == (None if files == 'nothing' else b'older')
    assert is_saved(replica, b'newest') and is_saved(chained, b'newest')


@pytest.mark.parametrize('files', ['log', 'rewritten log', 'dump'])
@pytest.mark.parametrize('primary_has_all', [False, True])
def test_a_restarted_replica_compares_its_files(lab, files, primary_has_all):
    primary = lab.node(OPTIONS)
    replica = follower(lab, primary, {} if files == 'dump' else LOGGED)
    write(primary, 'older', replica)
    primary.call('SAVE')
    if files == 'rewritten log':
        replica.call('BGREWRITEAOF')
        wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    write(primary, 'newest', replica)
    if files == 'dump':
        replica.call('SAVE')
    replica.kill()
    if primary_has_all:
        primary.call('SET', 'later', 1)
        primary.call('SAVE')
    wait_following(primary.restart(), replica.start())
    assert files_of(replica) == [] if primary_has_all else is_saved(replica, b'newest')


@pytest.mark.parametrize('end', ['stop', 'kill'])
def test_a_primary_that_restarts_with_its_whole_log_causes_no_file(lab, end):
    primary = lab.node({**OPTIONS, **LOGGED})
    replica = follower(lab, primary)
    chained = follower(lab, replica)
    for value in range(2):
        primary.call('PUBLISH', 'channel', 'only in the stream')
        write(primary, value, replica, chained)
        getattr(primary, end)()
        wait_following(primary.start(), replica, chained)
    assert files_of(replica) == files_of(chained) == []


def test_writes_after_a_cut_do_not_count_for_the_lost_ones(lab):
    primary = lab.node({**OPTIONS, **LOGGED})
    replica = follower(lab, primary)
    write(primary, 'older', replica)
    [log] = Path(primary.folder).glob('appendonlydir/*.incr.aof')
    content = log.read_bytes()
    write(primary, 'newest', replica)
    replica.pause()
    primary.kill()
    log.write_bytes(content)
    primary.start().fill(100, 'other writes')
    primary.restart()
    replica.resume()
    wait_following(primary, replica)
    assert is_saved(replica, b'newest')


@pytest.mark.parametrize('backlog', ['overrun', 'freed'])
def test_a_replica_that_is_only_behind_saves_nothing(lab, backlog):
    primary = lab.node({**OPTIONS, 'repl-backlog-size': '16kb', 'repl-backlog-ttl': 1 if backlog == 'freed' else 0})
    replica = follower(lab, primary)
    write(primary, 'older', replica)
    replica.pause()
    primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
    if backlog == 'freed':
        wait_for(lambda: primary.info('replication')['repl_backlog_active'] == '0', 'the backlog is freed')
    primary.fill(3000, 'x' * 1000)
    replica.resume()
    wait_for(lambda: replica.call('DBSIZE') == 3001, 'the replica has caught up')
    assert primary.info('stats')['sync_full'] == '2' and files_of(replica) == []


def test_a_replica_that_is_sent_to_an_unrelated_server_saves_its_data(lab):
    primary, stranger = lab.node(OPTIONS), lab.node(OPTIONS)
    replica = follower(lab, primary)
    write(primary, 'newest', replica)
    primary.kill()
    replica.follow(stranger)
    assert is_saved(replica, b'newest')


def test_a_replica_keeps_what_it_cannot_save(lab):
    primary = lab.node(OPTIONS)
    replica = follower(lab, primary)
    write(primary, 'newest', replica)
    replica.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, 'unfinished')
    primary.restart()
    wait_for(lambda: int(replica.info('stats')['lost_found_failures']) >= 2, 'two attempts have failed')
    assert replica.call('GET', 'last') == b'newest'
    replica.call('DEBUG', 'DISK-FAULT', 'OFF')
    wait_following(primary, replica)
    assert is_saved(replica, b'newest')


def test_a_primary_that_crashes_repeatedly_does_not_evict_the_first_file(lab):
    primary = lab.node(OPTIONS)
    replica = follower(lab, primary, {'lost-found-limit': 25000, 'rdbcompression': 'no'})
    for number in range(4):
        write(primary, 'crash %d' % number + 'x' * 10000, replica)
        wait_following(primary.restart(), replica)
    assert [is_saved(replica, b'crash %d' % number) for number in range(4)] == [True, False, False, True]


COPY_BYTES = 400_000


def on_small_disk(machine, lab, copies):
    """Returns a primary that has saved, and its replica."""
    plain = {'rdbcompression': 'no', 'repl-backlog-size': '16kb'}
    primary = lab.node({**OPTIONS, **plain})
    primary.call('SET', 'large', 'x' * COPY_BYTES)
    primary.call('SAVE')
    replica = follower(lab, primary, plain)
    machine.limit_disk(replica.folder, int(copies * COPY_BYTES))
    return primary, replica


def lose_writes(primary, replica, number):
    write(primary, 'crash %d' % number, replica)
    for _ in range(12):  # More than the backlog holds.
        primary.call('SET', 'large', 'y' * COPY_BYTES)
        primary.wait_replicated(replica)
    primary.kill()
    wait_following(primary.start(), replica)
    assert replica.call('GET', 'last') is None and is_saved(replica, b'crash %d' % number)


@pytest.mark.parametrize('copies, keeps_first', [(2.3, False), (3, False), (3.3, True), (4.3, True)])
def test_a_replica_on_a_small_disk_follows_a_crash_loop(machine, lab, copies, keeps_first):
    primary, replica = on_small_disk(machine, lab, copies)
    for number in range(3):
        lose_writes(primary, replica, number)
    assert replica.call('SAVE') == b'OK' and is_saved(replica, b'crash 0') == keeps_first


def test_a_full_disk_loses_precautions_first(machine, lab):
    primary, replica = on_small_disk(machine, lab, 3.3)
    folder = Path(replica.folder, 'lost+found')
    folder.mkdir()
    older, precaution = folder / '20200101T000000Z-a-1.rdb', folder / '20210101T000000Z-a-1-precaution.rdb'
    for path in older, precaution:
        path.write_bytes(bytes(COPY_BYTES))
    replica.call('SAVE')
    assert files_of(replica) == [older]


def test_no_file_is_deleted_for_a_save_that_cannot_fit(machine, lab):
    primary, replica = on_small_disk(machine, lab, 1.5)
    small = Path(replica.folder, 'lost+found', '20200101T000000Z-a-1.aof')
    small.parent.mkdir()
    small.write_bytes(bytes(100))
    with pytest.raises(ReplyError):
        replica.call('SAVE')
    assert small.exists()


def test_the_default_limit_has_room_for_the_data(lab):
    node = lab.node({'maxmemory': '3gb'})
    assert node.call('CONFIG', 'GET', 'lost-found-limit')[1] == b'0'
    node.call('CONFIG', 'SET', 'save', '3600 1')
    assert node.call('CONFIG', 'GET', 'lost-found-limit')[1] == b'%d' % (6 << 30)
    node.call('CONFIG', 'SET', 'lost-found-limit', '1gb')
    assert node.call('CONFIG', 'GET', 'lost-found-limit')[1] == b'%d' % (1 << 30)


@pytest.mark.parametrize('load', ['disabled', 'swapdb'])
def test_a_server_without_persistence_writes_no_keys_to_its_disk(lab, load):
    primary = lab.node(OPTIONS)
    replica = lab.node({**OPTIONS, 'repl-diskless-load': load, 'rdb-del-sync-files': 'yes'})
    replica.follow(primary)
    write(primary, 'secret', replica)
    wait_following(primary.restart(), replica)
    assert replica.call('GET', 'last') is None and replica.info('stats')['lost_found_failures'] == '0'
    assert sorted(path.name for path in Path(replica.folder).iterdir()) == ['node.conf', 'output.log']


def test_a_copy_that_keeps_failing_does_not_block_the_synchronization(lab):
    primary = lab.node(OPTIONS)
    replica = follower(lab, primary, {'lost-found-limit': 10})
    write(primary, 'newest', replica)
    wait_following(primary.restart(), replica)
    assert replica.call('GET', 'last') is None and replica.info('stats')['lost_found_failures'] == '4'


def test_a_copy_that_leaves_no_room_for_the_snapshot_is_given_up(machine, lab):
    plain = {'rdbcompression': 'no', 'repl-backlog-size': '16kb'}
    primary, other = lab.node({**OPTIONS, **plain}), lab.node({**OPTIONS, **plain})
    for node in primary, other:
        node.call('SET', 'large', node.name * (COPY_BYTES // len(node.name)))
    replica = follower(lab, primary, {**plain, **LOGGED})
    Path(replica.folder, 'dump.rdb').unlink(missing_ok=True)
    machine.limit_disk(replica.folder, int(2.5 * COPY_BYTES))
    replica.call('REPLICAOF', '127.0.0.1', other.port)
    wait_following(other, replica)
    assert replica.call('GET', 'large') == other.call('GET', 'large') and 'It deletes the copy' in replica.log_text()


@pytest.mark.parametrize('options', [{}, LOGGED], ids=['dump', 'log'])
def test_refreshes_leave_room_for_the_data_files(machine, lab, options):
    source = lab.node({**OPTIONS, 'rdbcompression': 'no'})
    source.call('SET', 'large', 'x' * COPY_BYTES)
    node = lab.node({**OPTIONS, 'rdbcompression': 'no', 'save': '3600 1', **options})
    machine.limit_disk(node.folder, int(4.4 * COPY_BYTES))
    for number in range(5):
        node.follow(source)
        wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'its log has a base')
        node.call('REPLICAOF', 'NO', 'ONE')
        assert node.call('SET', 'last', 'test %d' % number) == node.call('SAVE') == b'OK'
        node.restart()
    for _ in range(2):
        assert node.call('SET', 'large', 'y' * COPY_BYTES) == b'OK'
    assert node.info('persistence')['aof_last_write_status'] == 'ok'
