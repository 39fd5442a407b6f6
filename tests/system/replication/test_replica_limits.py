"""How much memory a replica, a primary and the connection between them can use is limited, as docs/reference/limits.md says."""
import random
import time

import pytest

from harness import wait_for
from resp import encode

MB = 1 << 20
DEBUG = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0, 'repl-ping-replica-period': 1,
         'rdbcompression': 'no'}  # It would only take time.


def write(node, count, size=MB):
    with node.connect() as connection:
        for i in range(count):
            connection.call('SET', 'big:%d' % (i % 4), b'%d' % i + b'x' * size)


def fill(node):
    """100 MB, which a snapshot can't make smaller."""
    value = random.Random(1).randbytes(MB - 4096)
    with node.connect() as connection:
        for i in range(100):
            connection.call('SET', 'big:%d' % i, value)


@pytest.mark.parametrize('kind, threads, silence_s', [
    ('dunlin', 4, 3600),
    # A machine that stands still for three seconds would lose the link.
    pytest.param('dunlin', 4, 3, marks=pytest.mark.deep), pytest.param('redis', 1, 3, marks=pytest.mark.deep)])
def test_a_replica_that_loads_keeps_little_of_the_stream_in_memory(lab, kind, threads, silence_s):
    """Also for longer than a silence may last: neither side takes the other one for dead."""
    options = {**DEBUG, 'repl-diskless-sync': 'no', 'repl-timeout': silence_s}
    primary = lab.redis(options) if kind == 'redis' else lab.node(options, workers=threads)
    primary.call('DEBUG', 'POPULATE', 50000)
    replica = lab.node({**options, 'key-load-delay': 10000, 'replica-full-sync-buffer-limit': '8mb'}, workers=threads)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.info('persistence')['loading'] == '1', 'the replica loads', every=0.01)
    write(primary, 100)
    if silence_s == 3:
        time.sleep(silence_s + 2)
    assert replica.info('persistence')['loading'] == '1'
    assert replica.used_memory() < 50 * MB
    replica.call('CONFIG', 'SET', 'key-load-delay', 0)
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica has loaded', timeout=60)
    primary.wait_replicated(replica, timeout=30)
    stats = primary.info('stats')
    assert (stats['sync_full'], stats['sync_partial_ok']) == ('1', '0')
    assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')  # Long enough to lose the link.


def test_a_replica_that_does_not_read_is_dropped_and_comes_back(lab, workers):
    primary = lab.node({**DEBUG, 'client-output-buffer-limit': 'replica 4mb 0 0'}, workers=workers)
    replica = lab.node(workers=workers)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'linked')
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'linked')
    replica.pause()
    try:
        write(primary, 60)
        wait_for(lambda: primary.info('replication')['connected_slaves'] == '0', 'it is dropped')
        assert primary.used_memory() < 30 * MB
    finally:
        replica.resume()
    primary.wait_replicated(replica, timeout=30)
    assert replica.call('GET', 'big:3') == primary.call('GET', 'big:3')


def ask_for_snapshot(primary):
    """As a replica that takes it from the link, and reads nothing."""
    connection = primary.connect()
    connection.call('REPLCONF', 'capa', 'eof', 'capa', 'psync2')
    connection.send('PSYNC', '?', '-1')
    wait_for(lambda: 'target: replicas sockets' in primary.log_text(), 'a snapshot is written')
    return connection


def test_a_snapshot_waits_for_who_reads_it(lab, workers):
    primary = lab.node({**DEBUG, 'repl-diskless-sync': 'yes'}, workers=workers)
    fill(primary)
    before = primary.used_memory()
    with ask_for_snapshot(primary):
        wait_for(lambda: primary.used_memory() - before > 3 * MB, 'it runs ahead')
        most = max(primary.used_memory() for _ in range(100))
        assert primary.info('replication')['connected_slaves'] == '1'
    assert most - before < 12 * MB


def test_writers_do_not_wait_for_a_replica_that_stands_still(lab, workers):
    """What they change is kept for its snapshot, up to a limit; then it has to come again."""
    primary = lab.node({**DEBUG, 'repl-diskless-sync': 'yes', 'snapshot-buffer-limit': '10mb', 'repl-timeout': 3600},
                       workers=workers)
    fill(primary)
    with ask_for_snapshot(primary), primary.connect(timeout=30) as writer:
        longest = 0
        for i in range(100):
            begin = time.monotonic()
            writer.call('SET', 'big:%d' % i, 'new')
            longest = max(longest, time.monotonic() - begin)
        assert longest > 0.5
    assert 'takes its snapshot so slowly' in primary.log_text()


@pytest.mark.deep  # A machine that stands still for a second would drop the replica.
def test_writers_go_at_the_pace_of_a_replica_that_reads(lab):
    """They resume long before half of the limit is free: that wait would get the replica dropped."""
    primary = lab.node({**DEBUG, 'repl-diskless-sync': 'yes', 'snapshot-buffer-limit': '24mb', 'rdbcompression': 'no'})
    primary.fill(1000, random.Random(1).randbytes(50000))
    with ask_for_snapshot(primary) as replica, primary.connect(timeout=30) as writer:
        writer.send_raw(b''.join(encode('SET', 'key:%d' % i, 'new') for i in range(1000)))
        taken = 0
        while primary.call('STRLEN', 'key:999') != 3:
            piece = replica.socket.recv(65536)
            assert piece, primary.log_tail()
            taken += len(piece)
            time.sleep(len(piece) / (8 * MB))
    assert int(primary.info('everything')['snapshot_paused_writes']) > 0
    assert 'takes its snapshot so slowly' not in primary.log_text()


def test_a_snapshot_waits_for_its_file(lab, workers):
    """With a disk that takes a second for each write: it runs no more than a megabyte ahead."""
    node = lab.node(DEBUG, workers=workers)
    fill(node)
    with node.connect() as watcher:
        used = lambda: int(watcher.call('INFO', 'memory').split(b'used_memory:')[1].split()[0])
        before = used()
        watcher.call('DEBUG', 'DISK-FAULT', 'slow', 'write', 1, 'temp*.rdb')
        watcher.call('BGSAVE')
        wait_for(lambda: used() - before > MB // 2, 'it has begun')
        most = max(used() for _ in range(100))
        assert b'rdb_bgsave_in_progress:1' in watcher.call('INFO', 'persistence')
        watcher.call('DEBUG', 'DISK-FAULT', 'OFF')
        assert most - before < 6 * MB  # With a value in work.
        wait_for(lambda: b'rdb_bgsave_in_progress:0' in watcher.call('INFO', 'persistence'), 'it is saved', timeout=60)


def test_migrate_sends_values_one_by_one(lab, workers):
    node, target = lab.node(DEBUG, workers=workers), lab.node(DEBUG, workers=workers)
    fill(node)
    digest, before = node.call('DEBUG', 'DIGEST'), node.peak_rss_bytes()
    node.call('PEXPIRE', 'big:99', 1000000)
    names = ['big:%d' % i for i in range(100)]
    assert node.call('MIGRATE', '127.0.0.1', target.port, '', 0, 20000, 'COPY', 'KEYS', *names, timeout=60) == b'OK'
    assert node.peak_rss_bytes() - before < 20 * MB
    assert 900000 < target.call('PTTL', 'big:99') <= 1000000
    target.call('PERSIST', 'big:99')
    assert target.call('DEBUG', 'DIGEST') == digest
    target.call('FLUSHALL')
    assert node.call('MIGRATE', '127.0.0.1', target.port, '', 0, 20000, 'KEYS', *names, timeout=60) == b'OK'
    assert (node.call('DBSIZE'), target.call('DBSIZE')) == (0, 100)


def test_a_snapshot_that_is_loaded_slowly_stays_with_its_primary(lab, workers):
    primary = lab.node({**DEBUG, 'repl-diskless-sync': 'yes'}, workers=workers)
    fill(primary)
    replica = lab.node({**DEBUG, 'key-load-delay': 60000000, 'repl-diskless-load': 'on-empty-db'}, workers=workers)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.info('persistence')['loading'] == '1', 'the replica loads', every=0.01)
    replica.call('CONFIG', 'SET', 'key-load-delay', 20000 * workers)
    held = 0
    while (persistence := replica.info('persistence'))['loading'] == '1':
        held = max(held, replica.used_memory() - int(persistence['loading_loaded_bytes']))
        time.sleep(0.02)
    assert held < 40 * MB
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'it has loaded')
    assert replica.call('DBSIZE') == 100
