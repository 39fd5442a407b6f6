"""Replication between Dunlin and a real redis-server in both directions, and between Dunlin servers."""
import threading
import time

import pytest

from harness import AS_REDIS_7, REDIS_SERVER, wait_for
from resp import Connection, ReplyError, encode
from values import change, fill, picture

DEBUG = {'enable-debug-command': 'yes', 'repl-ping-replica-period': 1, 'repl-diskless-sync-delay': 0}


@pytest.fixture(params=['redis-to-dunlin', 'dunlin-to-redis', 'dunlin-to-dunlin'])
def pair(request, lab, workers):
    """(primary, a node that is to be its replica and is not yet)."""
    primary, replica = request.param.split('-to-')

    options = {**DEBUG, **AS_REDIS_7} if 'redis' in request.param else DEBUG

    def make(kind):
        return lab.redis(DEBUG) if kind == 'redis' else lab.node(options, workers=workers)
    return make(primary), make(replica)


def digest(node):
    return node.call('DEBUG', 'DIGEST')


def wait_linked(replica, timeout=20):
    wait_for(lambda: replica.info('replication').get('master_link_status') == 'up', 'the link is up', timeout)


def wait_same(primary, replica, timeout=15):
    """The replica has applied everything and holds the same data."""
    primary.wait_replicated(replica, timeout=timeout)
    # Keys expire meanwhile, on either side of a look at both.
    wait_for(lambda: digest(primary) == digest(replica), 'digests are equal', timeout)
    wait_for(lambda: primary.call('DBSIZE') == replica.call('DBSIZE'), 'as many keys', timeout)


def test_full_synchronisation_and_stream_give_the_same_data(pair):
    primary, replica = pair
    fill(primary)
    replica.call('SET', 'old', 'data of the replica goes')
    replica.follow(primary)
    wait_same(primary, replica)
    assert replica.call('GET', 'old') is None
    for seed in range(4):
        change(primary, seed)
    wait_same(primary, replica)
    info = primary.info('replication')
    assert info['role'] == 'master' and info['connected_slaves'] == '1' and 'state=online' in info['slave0']
    assert 'port=%d' % replica.port in info['slave0']
    assert replica.info('replication')['master_replid'] == info['master_replid']
    role = replica.call('ROLE')
    assert role[:4] == [b'slave', b'127.0.0.1', primary.port, b'connected'] and role[4] > 0
    assert primary.call('ROLE')[2][0][:2] == [b'127.0.0.1', b'%d' % replica.port]
    primary.call('FLUSHDB')
    wait_same(primary, replica)
    primary.call('FLUSHALL')
    wait_same(primary, replica)
    assert replica.call('DBSIZE') == 0


@pytest.mark.deep_variants('dunlin-to-redis')
@pytest.mark.parametrize('count', [15000, pytest.param(60000, marks=pytest.mark.deep)])
@pytest.mark.parametrize('diskless', ['yes', 'no'])
def test_writes_during_a_full_synchronisation_are_not_lost(pair, diskless, count):
    primary, replica = pair
    primary.call('CONFIG', 'SET', 'repl-diskless-sync', diskless)
    primary.call('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
    fill(primary)
    with primary.connect() as connection:
        connection.send_raw(b''.join(encode('SET', 'bulk:%d' % i, 'x' * 100) for i in range(count)))
        for _ in range(count):
            assert connection.read() == b'OK'
    stopping = threading.Event()
    written = [0]

    def write():
        with Connection(primary.port) as connection:
            while not stopping.wait(0.001):
                i = written[0]
                connection.call('SET', 'bulk:%d' % (i * 17 % count), 'during %d' % i)
                connection.call('HSET', 'hash:big', 'field-%d' % (i % 3000), 'during %d' % i)
                connection.call('DEL', 'k:%d' % (i % 2000))
                written[0] += 1
    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_for(lambda: written[0] > 50, 'writes are under way')
        replica.follow(primary)
        count_at_sync = written[0]
        wait_for(lambda: written[0] > count_at_sync + 100, 'writes have followed the snapshot')
    finally:
        stopping.set()
        writer.join(60)
    wait_same(primary, replica)


@pytest.mark.parametrize('rounds', [1, pytest.param(3, marks=pytest.mark.deep)])
@pytest.mark.parametrize('cut', ['at-primary', 'at-replica'])
def test_a_cut_link_is_continued_with_a_partial_resynchronisation(pair, cut, rounds):
    primary, replica = pair
    fill(primary)
    replica.follow(primary)
    wait_same(primary, replica)
    for round_number in range(rounds):
        if cut == 'at-primary':
            assert primary.call('CLIENT', 'KILL', 'TYPE', 'replica') == 1
        else:
            assert replica.call('CLIENT', 'KILL', 'TYPE', 'master') == 1
        change(primary, round_number)
        wait_for(lambda: int(primary.info('stats')['sync_partial_ok']) == round_number + 1, 'a partial resync')
        wait_linked(replica)
        wait_same(primary, replica)
    assert primary.info('stats')['sync_full'] == '1'


@pytest.mark.parametrize('kind', ['master', 'replica'])
def test_each_end_of_the_link_is_found_by_its_id(pair, kind):
    primary, replica = pair
    replica.follow(primary)
    wait_linked(replica)
    node = replica if kind == 'master' else primary
    shown = node.call('CLIENT', 'LIST', 'TYPE', kind).split()[0]
    assert node.call('CLIENT', 'LIST', 'ID', shown[3:]).split()[0] == shown
    assert node.call('CLIENT', 'KILL', 'ID', shown[3:], 'TYPE', 'normal') == 0
    assert node.call('CLIENT', 'KILL', 'ID', shown[3:]) == 1


def test_a_replica_that_missed_too_much_synchronises_fully(pair):
    primary, replica = pair
    primary.call('CONFIG', 'SET', 'repl-backlog-size', 16384)
    replica.follow(primary)
    replica.pause()
    try:
        primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
        for i in range(100):
            primary.call('SET', 'k:%d' % i, 'x' * 2000)
    finally:
        replica.resume()
    wait_for(lambda: int(primary.info('stats')['sync_full']) == 2, 'a second full synchronisation')
    wait_linked(replica)
    wait_same(primary, replica)
    assert int(primary.info('stats')['sync_partial_err']) >= 1


def test_wait_counts_replicas_that_have_the_write(pair):
    primary, replica = pair
    stranger = primary.connect()
    assert stranger.call('WAIT', 0, 100) == 0
    started = time.monotonic()
    assert stranger.call('WAIT', 1, 200) == 0
    assert time.monotonic() - started >= 0.19
    replica.follow(primary)
    with primary.connect() as connection:
        for i in range(50):
            connection.call('SET', 'k', i)
            assert connection.call('WAIT', 1, 0) == 1
            assert replica.call('GET', 'k') == b'%d' % i
        replica.pause()
        try:
            connection.call('SET', 'k', 'unseen')
            started = time.monotonic()
            assert connection.call('WAIT', 1, 300) == 0
            assert time.monotonic() - started >= 0.29
        finally:
            replica.resume()
        assert connection.call('WAIT', 1, 0) == 1
    with pytest.raises(ReplyError, match='WAIT cannot be used with replica instances'):
        replica.connect().call('WAIT', 0, 100)


def test_keys_expire_on_both_and_by_the_primary_only(pair):
    primary, replica = pair
    replica.follow(primary)
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '0')
    for i in range(100):
        primary.call('SET', 'short:%d' % i, 'v', 'PX', 1000)
    deadline_ms = int(time.time() * 1000) + 1000
    primary.call('SET', 'long', 'v', 'EX', 1000)
    wait_for(lambda: replica.call('DBSIZE') == 101, 'the replica has the keys')
    assert 0 < replica.call('PTTL', 'long') <= 1000000
    assert abs(replica.call('PEXPIRETIME', 'long') - primary.call('PEXPIRETIME', 'long')) <= 0
    time.sleep(max(0.0, deadline_ms / 1000 + 0.05 - time.time()))
    # The time is over and no DEL has come yet: a reader does not see the key, the replica still has it.
    assert replica.call('GET', 'short:0') is None
    assert replica.call('EXISTS', 'short:1') == 0
    assert replica.call('DBSIZE') >= 1
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '1')
    wait_for(lambda: primary.call('DBSIZE') == 1 and replica.call('DBSIZE') == 1, 'expired keys are gone on both')
    wait_same(primary, replica)


def test_a_replica_refuses_writes_and_serves_reads(pair):
    primary, replica = pair
    primary.call('SET', 'k', 'v')
    replica.follow(primary)
    assert replica.call('GET', 'k') == b'v'
    with pytest.raises(ReplyError, match="^READONLY You can't write against a read only replica."):
        replica.call('SET', 'k', 'w')
    primary.pause()
    try:
        assert replica.call('GET', 'k') == b'v'
    finally:
        primary.resume()


def test_a_replica_without_link_says_so_when_it_may_not_serve_stale_data(pair):
    primary, replica = pair
    replica.follow(primary)
    replica.call('CONFIG', 'SET', 'replica-serve-stale-data', 'no')
    text = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'"
    with replica.connect() as harmless, replica.connect() as reading:
        for connection, words in ((harmless, ('ECHO', 'a')), (reading, ('GET', 'k'))):
            connection.call('MULTI')
            connection.call(*words)
        primary.kill()
        wait_for(lambda: replica.info('replication')['master_link_status'] == 'down', 'the link is down')
        with pytest.raises(ReplyError, match='^' + text):
            replica.call('GET', 'k')
        with pytest.raises(ReplyError, match='^EXECABORT Transaction discarded because of: ' + text):
            reading.call('EXEC')
        assert harmless.call('EXEC') == [b'a']


def test_a_promoted_replica_is_followed_without_a_full_synchronisation(pair):
    """The old primary continues from the shared history of the two (the second replication id)."""
    primary, replica = pair
    # A word of the old primary to nobody, between the two REPLICAOF, makes histories that differ.
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '0')
    primary.call('CONFIG', 'SET', 'repl-ping-replica-period', '3600')
    fill(primary)
    replica.follow(primary)
    change(primary, 3)
    wait_same(primary, replica)
    primary.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    wait_same(primary, replica)
    assert replica.call('REPLICAOF', 'NO', 'ONE') == b'OK'
    primary.call('CLIENT', 'UNPAUSE')
    info = replica.info('replication')
    assert info['role'] == 'master'
    assert info['master_replid2'] == primary.info('replication')['master_replid'] != info['master_replid']
    replica.call('SET', 'after', 'promotion')
    full = int(replica.info('stats')['sync_full'])
    primary.follow(replica)
    wait_same(replica, primary)
    assert primary.call('GET', 'after') == b'promotion'
    assert int(replica.info('stats')['sync_full']) == full
    assert int(replica.info('stats')['sync_partial_ok']) == 1


def test_a_chain_carries_writes_to_its_end(lab, workers):
    """redis, then Dunlin, then redis: the one in the middle passes the stream on as it came."""
    first = lab.redis(DEBUG)
    middle = lab.node({**DEBUG, **AS_REDIS_7}, workers=workers)
    last = lab.node(DEBUG, binary=REDIS_SERVER)
    fill(first)
    middle.follow(first)
    last.follow(middle)
    change(first, 1)
    wait_for(lambda: digest(first) == digest(middle) == digest(last), 'all three have the same data')
    assert first.call('CLIENT', 'KILL', 'TYPE', 'replica') == 1
    change(first, 2)
    wait_linked(middle)
    wait_for(lambda: digest(first) == digest(middle) == digest(last), 'all three have the same data again')
    assert middle.info('stats')['sync_full'] == '1', 'the last one had to synchronise anew'
    ids = {node.info('replication')['master_replid'] for node in (first, middle, last)}
    assert len(ids) == 1


def test_a_primary_with_a_password_is_followed(lab, workers):
    primary = lab.redis({**DEBUG, 'requirepass': 'secret'})
    replica = lab.node({**DEBUG, 'masterauth': 'secret'}, workers=workers)
    replica.follow(primary)
    with primary.connect() as connection:
        connection.call('AUTH', 'secret')
        connection.call('SET', 'k', 'v')
        assert connection.call('WAIT', 1, 0) == 1
    assert replica.call('GET', 'k') == b'v'


def test_too_few_good_replicas_refuse_writes(pair):
    primary, replica = pair
    primary.call('CONFIG', 'SET', 'min-replicas-to-write', '1')
    with pytest.raises(ReplyError, match='^NOREPLICAS Not enough good replicas to write.'):
        primary.call('SET', 'k', 'v')
    replica.follow(primary)
    wait_for(lambda: primary.call('SET', 'k', 'v') == b'OK', 'a good replica is there')


def test_a_server_ends_amid_a_snapshot_that_its_replica_does_not_read(lab, workers):
    """The pass waits for room in the queue of a replica that has stopped reading. It must end before what it writes to."""
    node = lab.node({**DEBUG, 'rdbcompression': 'no', 'repl-timeout': 3600, 'shutdown-timeout': 3600}, workers=workers)
    node.call('DEBUG', 'POPULATE', '30000', 'k', '1000')
    with node.connect() as replica, node.connect() as client:
        assert replica.call('REPLCONF', 'capa', 'eof', 'capa', 'psync2') == b'OK'
        replica.send('PSYNC', '?', '-1')
        wait_for(lambda: 'slave0' in node.info('replication'), 'the replica is known')
        time.sleep(0.3)  # Until the queue is full.
        client.send('SHUTDOWN', 'NOSAVE', 'NOW')
        assert node.process.wait(60) == 0, node.log_tail()


@pytest.mark.parametrize('way', ['disabled', 'swapdb'])
def test_a_snapshot_that_has_arrived_outlives_its_primary(lab, workers, way):
    primary = lab.node(DEBUG, workers=workers)
    replica = lab.node({**DEBUG, 'repl-diskless-load': way, 'key-load-delay': 100}, workers=workers)
    primary.call('DEBUG', 'POPULATE', 8000)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.info('persistence')['loading'] == '1', 'the replica loads', every=0.01)
    wait_for(lambda: 'state=online' in primary.info('replication')['slave0'], 'the snapshot has been sent', every=0.01)
    wait_for(lambda: primary.queued_bytes() == 0 and primary.unread_bytes() == 0, 'the replica has read it', every=0.01)
    primary.kill()
    wait_for(lambda: replica.info('persistence')['loading'] == '0', 'the replica has loaded')
    assert replica.call('DBSIZE') == 8000
    replica.call('REPLICAOF', 'NO', 'ONE')
    assert replica.call('SET', 'after', '1') == b'OK'


def test_a_restarted_replica_goes_on_in_the_selected_database(lab, workers):
    """It continues from its dump amid a stream whose last SELECT was long ago."""
    primary = lab.node({'repl-diskless-sync-delay': 0}, workers=workers)
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port, 'save': '3600 1'}, workers=workers)
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'linked')
    with primary.connect() as connection:
        connection.call('SELECT', 3)
        connection.call('INCR', 'count')
        assert connection.call('WAIT', 1, 0) == 1
        replica.stop()
        connection.call('INCR', 'count')
        replica.start()
        wait_for(lambda: connection.call('WAIT', 1, 100) == 1, 'it has everything')
    assert int(primary.info('stats')['sync_partial_ok']) == 1
    with replica.connect() as connection:
        assert connection.call('DBSIZE') == 0
        connection.call('SELECT', 3)
        assert connection.call('GET', 'count') == b'2'


@pytest.mark.parametrize('number', [0, 1])
def test_a_timer_that_is_due_at_a_change_of_the_primary_waits_for_that_change(lab, number):
    """The server asserts that it begins no handshake before it has reset the retry state of the former primary."""
    primary = lab.node({'repl-diskless-sync-delay': 0})
    # With min-replicas-to-ack the replication timer runs all the time.
    replica = lab.node({'min-replicas-to-ack': 1, 'enable-debug-command': 'yes'}, workers=2)
    with replica.connect() as first, replica.connect() as second:  # Only one of them is on the worker of that timer.
        commands = [['MULTI'], ['DEBUG', 'SLEEP', '0.2'], ['REPLICAOF', '127.0.0.1', primary.port], ['EXEC']]
        assert [first, second][number].call_all(commands)[-1] == [b'OK', b'OK']
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is connected')
