"""Whoever has a slot's keys also knows whether they may be deleted: from the stream, a snapshot or the append-only file."""
import pathlib

import pytest

import tls_mode
from harness import WITH_LOG, wait_for
from in_sync import wait_in_sync
from test_competing_moves import KEY, OPTIONS, STALE, begin_import, saved_labels
from test_slot_moves import begin, wait_for_end


def ends(cluster):
    return cluster.owner_of(0), cluster.owner_of(16383)


def move_key(source, target):
    wait_for(lambda: target.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id), 'the slot opens')
    wait_for(lambda: source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id), 'on both sides')
    assert source.call('MIGRATE', '127.0.0.1', target.port, KEY, 0, 30000) == b'OK'


def check_no_keys_are_left(cluster, node):
    assert node.call('DBSIZE') == 0 and node.cluster_info()['cluster_stray_keys'] == '0'
    cluster.wait_ok()
    wait_for(lambda: saved_labels(node) == [], 'the copy is deleted')
    assert node.call('DBSIZE') == 0


def test_a_planned_failover_keeps_keys_that_came_back_while_the_replica_was_down(lab):
    cluster = lab.cluster(3, 1, {**WITH_LOG, 'cluster-node-timeout': 5000, 'confirm-writes': 'yes', 'save': '3600 1'})
    home, away = ends(cluster)
    replica = cluster.replica_of(home)
    wait_in_sync(cluster)
    home.call('SET', KEY, 'old')
    home.call('SAVE')
    begin(home, away, 0, 0)
    wait_for_end(home)
    away.call('SET', KEY, 'confirmed')
    replica.stop()
    move_key(away, home)
    home.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    replica.start()
    wait_in_sync(cluster)
    replica.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: replica.role() == 'master', 'the replica takes over')
    home.call('CLIENT', 'UNPAUSE')
    wait_for(lambda: replica.call('CLUSTER', 'SETSLOT', 0, 'NODE', replica.id), 'the move ends')
    assert wait_for(lambda: replica.call('MGET', KEY), 'it serves') == [b'confirmed']


def test_a_stalled_replica_turns_no_started_move_into_an_error(lab):
    cluster = lab.cluster(3, 1, {**OPTIONS, **WITH_LOG, 'min-replicas-to-ack': 1})
    source, target = ends(cluster)
    replica = cluster.replica_of(source)
    wait_in_sync(cluster)
    wait_for(lambda: source.call('SET', KEY, 'data'), 'writes are confirmed')
    source.call('CONFIG', 'SET', 'min-replicas-to-ack-timeout', 100)
    replica.pause()
    begin(source, target, 0, 0)
    replica.resume()
    wait_for_end(source)
    assert target.call('GET', KEY) == b'data'


def test_a_stalled_replica_turns_no_opened_slot_into_an_error(lab):
    cluster = lab.cluster(3, 1, {**OPTIONS, 'cluster-metadata-log': 'no'})
    source, target = ends(cluster)
    source.call('CONFIG', 'SET', 'min-replicas-to-ack', 1, 'min-replicas-to-ack-timeout', 100)
    cluster.replica_of(source).pause()
    assert source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id) == b'OK'


@pytest.mark.parametrize('file', ['dump', 'increment', 'base', 'base of commands'])
def test_half_an_import_is_no_data_after_a_restart(lab, file):
    cluster = lab.cluster(3, 0, {**OPTIONS, 'appendonly': 'no' if file == 'dump' else 'yes',
                                 'aof-use-rdb-preamble': 'no' if 'commands' in file else 'yes'})
    _, target = ends(cluster)
    with target.connect() as stream:
        begin_import(stream)
        stream.call('SET', STALE, 'copy')
        if file == 'dump':
            assert saved_labels(target) == [b'importing 0-0']
        elif 'base' in file:
            target.call('BGREWRITEAOF')
            wait_for(lambda: not list(pathlib.Path(target.folder).glob('*/*.1.incr.aof')), 'the file is rewritten')
        target.kill()
    target.start()
    check_no_keys_are_left(cluster, target)


def test_a_full_synchronisation_brings_the_labels(lab):
    cluster = lab.cluster(3, 1, OPTIONS)
    _, target = ends(cluster)
    replica = cluster.replica_of(target)
    replica.kill()
    pathlib.Path(replica.folder, 'dump.rdb').unlink(missing_ok=True)
    with target.connect() as stream:
        begin_import(stream)
        stream.call('SET', STALE, 'copy')
        replica.start()
        cluster.wait_links()
        assert replica.call('DBSIZE') == 0
        assert saved_labels(replica) == [b'importing 0-0']


@pytest.mark.parametrize('release', ['this', 'earlier'])
def test_a_dump_from_before_a_move_brings_no_keys_back(lab, release):
    cluster = lab.cluster(3, 0, OPTIONS)
    source, target = ends(cluster)
    old_list = pathlib.Path(source.folder, 'nodes.conf.copies')
    source.call('SET', KEY, 'old')
    source.call('SAVE')
    begin(source, target, 0, 0)
    wait_for_end(source)
    source.kill()
    if release == 'earlier':
        pathlib.Path(source.folder, 'nodes.conf.moved').unlink()
        old_list.write_text('copies\n0-0\n')
    source.start()
    assert not old_list.exists()
    source.kill()
    source.start()
    check_no_keys_are_left(cluster, source)


@pytest.mark.parametrize('way', ['atomic', 'key by key'])
def test_moved_keys_are_saved_when_both_sides_fall_back_to_older_dumps(lab, way):
    source, target = ends(lab.cluster(3, 0, {**OPTIONS, 'lost-found-limit': '1gb'}))
    source.call('SET', KEY, 'the only copy')
    source.call('SAVE')
    if way == 'atomic':
        begin(source, target, 0, 0)
        wait_for_end(source)
        wait_for(lambda: b'discardable' in pathlib.Path(source.folder, 'nodes.conf.moved').read_bytes(), 'the copy is given up')
    else:
        move_key(source, target)
    target.kill()
    source.kill()
    source.start()
    assert source.call('DBSIZE') == 0
    [saved] = pathlib.Path(source.folder, 'lost+found').glob('*.rdb')
    assert b'the only copy' in saved.read_bytes()


def test_a_reader_of_the_stream_can_tell_moves_from_writes(lab):
    home, away = ends(lab.cluster(3, 0, {**OPTIONS, **tls_mode.PLAIN}))
    home.call('SET', KEY, 'data')
    with home.connect() as reader:
        reader.send('SYNC')
        wait_for(lambda: 'online' in str(home.info('replication')), 'the reader has its snapshot')
        for source, target in (home, away), (away, home):
            begin(source, target, 0, 0)
            wait_for_end(source)
        home.call('APPEND', KEY, '!')
        move_key(home, away)
        stream = b''
        for word in (b'exporting 0-0', b'discardable 0-0', b'UNLINK', b'importing 0-0', b'RESTORE', b'none 0-0', b'APPEND',
                     b'MOVED', b'DEL'):
            while word not in stream:
                more = reader.socket.recv(65536)
                assert more
                stream += more
            stream = stream.partition(word)[2]
