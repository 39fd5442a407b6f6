"""A client that asks only for a snapshot never causes a save to the dump file."""
import os
import pathlib
import random
import resource

import pytest

from forwarding import join
from harness import DUNLIN_CLI, run, wait_for
from resp import ReplyError

KEY_COUNT = 300
OPTIONS = {'repl-diskless-sync-delay': 3600}  # Only replicas wait for each other.


def fill(node):
    node.fill(KEY_COUNT, random.Random(1).randbytes(1000))


def fill_disk(node):
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (100000, 100000))


def dumps_of(node):
    return [name for name in os.listdir(node.folder) if name.endswith('.rdb')]


def count_keys(lab, snapshot):
    node = lab.node(start=False)
    pathlib.Path(node.folder, 'dump.rdb').write_bytes(snapshot)
    return node.start().call('DBSIZE')


@pytest.mark.parametrize('cli, diskless', [(DUNLIN_CLI, 'yes'), (DUNLIN_CLI, 'no'), ('redis-cli', 'yes')], ids=os.path.basename)
def test_a_full_disk_neither_fails_the_copy_nor_stops_writes(lab, tmp_path, cli, diskless):
    node = lab.node({**OPTIONS, 'save': '3600 1', 'repl-diskless-sync': diskless})
    fill(node)
    fill_disk(node)
    run(cli, '-p', str(node.port), '--functions-rdb', str(tmp_path / 'functions.rdb'))
    run(cli, '-p', str(node.port), '--rdb', str(tmp_path / 'copy.rdb'))
    assert count_keys(lab, (tmp_path / 'copy.rdb').read_bytes()) == KEY_COUNT
    assert node.call('SET', 'a', 1) == b'OK' and dumps_of(node) == []


@pytest.mark.parametrize('pause', [[], ['--cluster-pause', '20000']], ids=['plain', 'paused'])
def test_a_backup_of_a_cluster_needs_no_disk(lab, tmp_path, pause):
    node = lab.cluster_node({**OPTIONS, 'save': '3600 1'})
    join([node], [(0, 16383)])
    fill(node)
    fill_disk(node)
    run(DUNLIN_CLI, '--cluster', 'backup', node.address, str(tmp_path), *pause)
    file, = tmp_path.glob('*.rdb')
    assert count_keys(lab, file.read_bytes()) == KEY_COUNT
    assert node.call('SET', 'a', 1) == b'OK' and dumps_of(node) == []


@pytest.mark.parametrize('pause, delay_s', [([], 0), (['--cluster-pause', '20000'], 3600)], ids=['streamed', 'not-delayed'])
def test_a_backup_of_redis_is_streamed_unless_writers_wait(lab, tmp_path, pause, delay_s):
    node = lab.redis({'cluster-enabled': 'yes', 'repl-diskless-sync-delay': delay_s})
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    run(DUNLIN_CLI, '--cluster', 'backup', node.address, str(tmp_path), *pause)
    assert dumps_of(node) == (['dump.rdb'] if pause else [])


def fetch_with_size(node):
    """As a client that knows no end mark."""
    with node.connect() as connection, connection.socket.makefile('rb') as stream:
        connection.call('REPLCONF', 'rdb-only', 1)
        connection.send('SYNC')
        line = next(line for line in stream if line != b'\n')
        if line.startswith(b'-'):
            raise ReplyError(line[1:].decode())
        return stream.read(int(line[1:]))


def test_a_client_that_needs_the_size_leaves_no_file(lab):
    node = lab.node({**OPTIONS, 'save': '3600 1'})
    fill(node)
    assert count_keys(lab, fetch_with_size(node)) == KEY_COUNT
    fill_disk(node)
    with pytest.raises(ReplyError, match="Can't write the snapshot to a temporary file"):
        fetch_with_size(node)
    assert node.call('SET', 'a', 1) == b'OK' and dumps_of(node) == []


def test_sync_with_an_end_mark_is_streamed_and_goes_on_after_an_acknowledgement(lab):
    node = lab.node({'repl-diskless-sync-delay': 0})
    with node.connect() as connection, connection.socket.makefile('rb') as stream:
        connection.call('REPLCONF', 'capa', 'eof')
        connection.send('SYNC')
        mark = next(line for line in stream if line != b'\n').removeprefix(b'$EOF:').strip()
        node.call('SET', 'a', 'later')
        received = b''
        while mark not in received:
            received += stream.read1() or pytest.fail('the connection has ended')
        assert received.startswith(b'REDIS') and received.endswith(mark)
        connection.send('REPLCONF', 'ACK', 0)
        assert b'later\r\n' in stream
    assert dumps_of(node) == []


def test_a_copy_does_not_hurry_a_waiting_replica(lab, tmp_path):
    node, replica = lab.node(OPTIONS), lab.node()
    replica.call('REPLICAOF', '127.0.0.1', node.port)
    wait_for(lambda: node.info('stats')['sync_full'] == '1', 'the replica waits')
    run(DUNLIN_CLI, '-p', str(node.port), '--rdb', str(tmp_path / 'copy.rdb'))
    assert node.log_text().count('Starting BGSAVE for SYNC') == 1
    assert replica.info('replication')['master_link_status'] == 'down'


def test_slow_copies_leave_room_for_a_save(lab):
    node = lab.node({**OPTIONS, 'rdb-key-save-delay': 10 ** 9})
    fill(node)
    connections = [node.connect() for _ in range(5)]
    for number, connection in enumerate(connections):
        connection.call('REPLCONF', 'capa', 'eof', 'rdb-only', 1)
        connection.send('SYNC')
        wait_for(lambda count=number + 1: int(node.info('stats')['sync_full']) == count, 'the request has arrived')
    assert node.log_text().count('Starting BGSAVE for SYNC') == 2
    assert node.call('BGSAVE') == b'Background saving started'
    node.call('CONFIG', 'SET', 'rdb-key-save-delay', 0)
    for connection in connections:
        with connection, connection.socket.makefile('rb') as stream:
            assert len(stream.read()) > KEY_COUNT * 1000
