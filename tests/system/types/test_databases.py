"""More than the usual 16 databases: as many as Redis allows, and only used ones take memory."""
import re

import pytest

from harness import StartFailed, is_stand_in, wait_for
from resp import ReplyError

MOST = 2147483647
PLAIN = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}


def put(node, db, *words):
    with node.connect() as connection:
        connection.call('SELECT', db)
        return connection.call(*words)


def shown(node):
    """{number: keys} as INFO has them, in its order."""
    lines = node.call('INFO', 'keyspace').decode().splitlines()[1:]
    return {int(line[2:line.index(':')]): int(line.split('keys=')[1].split(',')[0]) for line in lines}


def refusal(node, *words):
    with pytest.raises(ReplyError) as error:
        node.call(*words)
    return str(error.value)


@pytest.mark.skipif(is_stand_in(), reason='redis-server makes them all at its start')
def test_as_many_as_redis_takes(lab):
    node = lab.node({'databases': MOST, **PLAIN})
    assert node.call('CONFIG', 'GET', 'databases') == [b'databases', str(MOST).encode()]
    assert node.rss_bytes() < 30 << 20
    for db in (0, 255, 256, 70000, MOST - 1):
        assert put(node, db, 'SET', 'k', db) == b'OK'
    assert shown(node) == {0: 1, 255: 1, 256: 1, 70000: 1, MOST - 1: 1}
    assert refusal(node, 'SELECT', MOST) == 'ERR DB index is out of range'
    before = node.call('DEBUG', 'DIGEST')
    node.call('DEBUG', 'RELOAD')
    assert node.call('DEBUG', 'DIGEST') == before
    assert put(node, MOST - 1, 'GET', 'k') == str(MOST - 1).encode()


@pytest.mark.parametrize('count', [0, MOST + 1])
def test_what_is_no_number_of_databases(lab, count):
    with pytest.raises(StartFailed) as error:
        lab.node({'databases': count})
    assert '1 and 2147483647' in str(error.value)


def test_commands_between_far_databases(lab, workers):
    node = lab.node({'databases': 1000, **PLAIN}, workers=workers)
    node.call('SET', 'moved', 'v')
    assert node.call('MOVE', 'moved', 999) == 1
    assert refusal(node, 'MOVE', 'moved', 1000) == 'ERR DB index is out of range'
    assert put(node, 999, 'COPY', 'moved', 'copy', 'DB', 500) == 1
    assert refusal(node, 'COPY', 'moved', 'copy', 'DB', 1000) == 'ERR DB index is out of range'
    assert node.call('SWAPDB', 500, 998) == b'OK'
    assert refusal(node, 'SWAPDB', 0, 1000) == 'ERR DB index is out of range'
    assert shown(node) == {998: 1, 999: 1}
    assert put(node, 998, 'SCAN', 0) == [b'0', [b'copy']]
    assert put(node, 500, 'SCAN', 0) == [b'0', []]
    with node.connect() as watching:
        watching.call('SELECT', 999)
        watching.call('WATCH', 'moved')
        watching.call('MULTI')
        assert node.call('FLUSHALL') == b'OK'
        watching.call('SET', 'after', '1')
        assert watching.call('EXEC') is None
    assert shown(node) == {}


def test_keys_expire_in_all_databases(lab):
    node = lab.node({'databases': 3000, **PLAIN})
    with node.connect() as connection:
        for db in range(3000):
            connection.send('SELECT', db)
            connection.send('SET', 'gone', 'v', 'PX', 1)
            connection.send('SET', 'kept', 'v', 'EX', 1000)
        for _ in range(9000):
            assert connection.read() == b'OK'
    wait_for(lambda: set(shown(node).values()) == {1}, 'what is due has gone')
    assert len(shown(node)) == 3000


@pytest.mark.skipif(is_stand_in(), reason='its memory is its own')
def test_memory_follows_what_is_used(lab):
    node = lab.node({'databases': 10000, **PLAIN})
    before = node.used_memory()
    with node.connect() as connection:
        for db in range(10000):
            connection.send('SELECT', db)
            connection.send('SET', 'k', 'v')
        for _ in range(20000):
            assert connection.read() == b'OK'
    assert node.used_memory() - before < 10000 * 1600
    node.call('FLUSHALL', 'SYNC')
    assert node.used_memory() - before < 1 << 20


@pytest.mark.skipif(is_stand_in(), reason='it makes them all at its start')
def test_clients_that_wait_outlast_a_flushall_of_many_databases(lab):
    """scripts/benchmarks/bench_worst_cases.py measures its time."""
    node = lab.node({'databases': 10000, **PLAIN})
    with node.connect() as waiting, node.connect() as connection:
        waiting.send('BLPOP', 'q', 0)
        for db in range(10000):
            connection.send('SELECT', db)
            connection.send('SET', 'k', 'v')
        for _ in range(20000):
            assert connection.read() == b'OK'
        connection.call('FLUSHALL')
        connection.call('SELECT', 0)
        connection.call('RPUSH', 'q', 'x')
        assert waiting.read() == [b'q', b'x']


def test_a_log_keeps_them(lab):
    node = lab.node({'databases': 2000, 'appendonly': 'yes', **PLAIN})
    for db in (7, 99, 100, 1999):
        put(node, db, 'SET', 'k', db)
    node.restart()
    assert shown(node) == {7: 1, 99: 1, 100: 1, 1999: 1}
    put(node, 1000, 'SET', 'k', '1')
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    node.restart()
    assert shown(node) == {7: 1, 99: 1, 100: 1, 1000: 1, 1999: 1}


@pytest.mark.skipif(is_stand_in(), reason='redis-server ends, or writes into another database')
def test_a_file_of_a_server_with_more(lab):
    """Fewer are configured than the file has: nothing is lost, and clients see what is there."""
    node = lab.node({'databases': 32, **PLAIN})
    put(node, 20, 'SET', 'k', 'v')
    node.call('SAVE')
    node.stop()
    node.options['databases'] = 16
    node.write_conf()
    node.start()
    assert shown(node) == {20: 1}
    assert refusal(node, 'SELECT', 20) == 'ERR DB index is out of range'
    put(node, 3, 'SET', 'k', 'v')
    node.call('SAVE')
    node.stop()
    node.options['databases'] = 32
    node.write_conf()
    node.start()
    assert put(node, 20, 'GET', 'k') == b'v'
    assert shown(node) == {3: 1, 20: 1}


@pytest.mark.skipif(is_stand_in(), reason='redis-server writes into another database')
def test_a_primary_with_more(lab, workers):
    primary = lab.node({'databases': 2000, **PLAIN}, workers=workers)
    replica = lab.node(PLAIN, workers=workers)
    put(primary, 20, 'SET', 'before', '1')
    replica.follow(primary)
    put(primary, 20, 'SET', 'after', '1')
    put(primary, 1999, 'SET', 'far', '1')
    put(primary, 1999, 'COPY', 'far', 'copy', 'DB', 17)
    put(primary, 20, 'MOVE', 'before', 1000)
    primary.call('SWAPDB', 17, 18)
    primary.call('SET', 'near', '1')
    primary.wait_replicated(replica)
    assert shown(replica) == shown(primary) == {0: 1, 18: 1, 20: 1, 1000: 1, 1999: 1}
    assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')
    replica.call('REPLICAOF', 'NO', 'ONE')
    replica.call('SAVE')
    replica.restart()
    assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')


def test_a_dump_of_many_databases_is_what_was_there(lab):
    """Writes go on during the save, in databases that it has and has not reached, and in new ones."""
    node = lab.node({'databases': 600, 'rdb-key-save-delay': 20000, **PLAIN})
    with node.connect() as connection:
        for db in range(0, 600, 2):
            connection.call('SELECT', db)
            connection.call('SET', 'k', 'old')
        expected = connection.call('DEBUG', 'DIGEST')
        connection.call('BGSAVE')
        for db in range(599, -1, -1):
            connection.call('SELECT', db)
            connection.call('SET', 'k', 'new')
            connection.call('SET', 'more', 'new')
        connection.call('CONFIG', 'SET', 'rdb-key-save-delay', 0)
        wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'saved')
    # On a busy machine the save may end before the last write. It has met some of them.
    assert is_stand_in() or re.search(r'300 keys, [1-9]\d* of them copied just before a write', node.log_text())
    node.restart()
    assert node.call('DEBUG', 'DIGEST') == expected
