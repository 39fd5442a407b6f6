"""Hash fields with a time to live: hidden when they have expired, deleted soon after, on replicas, too."""
import time

import pytest

from harness import wait_for

OPTIONS = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes', 'notify-keyspace-events': 'EA'}
LAST = 2**63 - 1
FAR_S = 4000000000


@pytest.fixture
def node(lab, workers):
    return lab.node(OPTIONS, workers=workers)


def digest(node):
    return node.call('DEBUG', 'DIGEST')


def pairs(node, key='h'):
    words = node.call('HGETALL', key)
    return dict(zip(words[::2], words[1::2]))


def test_a_field_is_hidden_at_once_and_deleted_later(node):
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('HSET', 'h', 'a', 1, 'b', 2, 'c', 3)
    assert node.call('HPEXPIRE', 'h', 20, 'FIELDS', 2, 'a', 'b') == [1, 1]
    time.sleep(0.025)
    assert node.call('HMGET', 'h', 'a', 'b', 'c') == [None, None, b'3']
    assert node.call('HGETALL', 'h') == [b'c', b'3'] and node.call('HKEYS', 'h') == [b'c'] and node.call('HVALS', 'h') == [b'3']
    assert node.call('HEXISTS', 'h', 'a') == node.call('HSTRLEN', 'h', 'a') == node.call('HDEL', 'h', 'a') == 0
    assert node.call('HSCAN', 'h', 0) == [b'0', [b'c', b'3']]
    assert node.call('HRANDFIELD', 'h') == b'c'
    assert node.call('HRANDFIELD', 'h', 5) == [b'c'] and node.call('HRANDFIELD', 'h', -3) == [b'c'] * 3
    assert node.call('HLEN', 'h') == 3  # What is there, as DBSIZE says of keys.
    assert b'keys_with_volatile_items=1' in node.call('INFO', 'keyspace')
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
    wait_for(lambda: node.call('HLEN', 'h') == 1, 'deleted')
    assert b'keys_with_volatile_items=0' in node.call('INFO', 'keyspace')
    assert node.info('stats')['expired_fields'] == '2'


def test_random_picks_pass_over_what_is_over(node):
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    names = [b'%d' % i for i in range(100)]
    node.call('HSET', 'h', *[word for name in names for word in (name, 'v')])
    node.call('HPEXPIRE', 'h', 1, 'FIELDS', 30, *names[:30])
    time.sleep(0.005)
    living = set(names[30:])
    for count in (1, 20, 35, 36, 70, 1000):
        picked = node.call('HRANDFIELD', 'h', count)
        assert len(picked) == len(set(picked)) == min(count, 70) and set(picked) <= living
    assert set(node.call('HRANDFIELD', 'h', -2000)) == living
    assert all(node.call('HRANDFIELD', 'h') in living for _ in range(50))


def test_random_picks_of_a_large_hash_skip_a_field_that_waits(node):
    """scripts/benchmarks/bench_worst_cases.py measures their time."""
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('HSET', 'h', *[word for i in range(100000) for word in (i, 'v')])
    node.call('HPEXPIRE', 'h', 1, 'FIELDS', 1, 7)
    time.sleep(0.005)
    for count in [(), (1,), (10,), (-5,)] * 5:
        picked = node.call('HRANDFIELD', 'h', *count)
        assert picked and b'7' not in (picked if count else [picked])


def test_the_last_field_takes_the_key_along(node):
    with node.connect() as listener:
        listener.call('PSUBSCRIBE', '__keyevent@0__:*')
        node.call('HSET', 'h', 'a', 1, 'b', 2)
        node.call('HPEXPIRE', 'h', 20, 'FIELDS', 2, 'a', 'b')
        wait_for(lambda: node.call('EXISTS', 'h') == 0, 'gone')
        events = [listener.read()[2].decode().split(':')[1] for _ in range(4)]
    assert events == ['hset', 'hexpire', 'hexpired', 'del']


def test_many_fields_and_many_hashes_go(node):
    for i in range(300):
        node.call('HSETEX', f'h{i}', 'PX', 50 + i, 'FIELDS', 2, 'a', 1, 'b', 2)
    words = [word for i in range(20000) for word in (f'f{i}', i)]
    node.call('HSET', 'large', 'stays', 1, *words)
    for i in range(0, 20000, 5000):
        node.call('HPEXPIRE', 'large', 100 + i // 100, 'FIELDS', 5000, *[f'f{n}' for n in range(i, i + 5000)])
    wait_for(lambda: node.call('DBSIZE') == 1 and node.call('HLEN', 'large') == 1, 'gone')
    assert node.call('HGETALL', 'large') == [b'stays', b'1']


@pytest.mark.parametrize('command, answer, deadline', [
    (['HSET', 'h', 'f', 2], 0, -1), (['HINCRBY', 'h', 'f', 2], 3, FAR_S), (['HINCRBYFLOAT', 'h', 'f', '0.5'], b'1.5', FAR_S),
    (['HSETNX', 'h', 'f', 2], 0, FAR_S), (['HSETEX', 'h', 'KEEPTTL', 'FIELDS', 1, 'f', 2], 1, FAR_S),
    (['HSETEX', 'h', 'FIELDS', 1, 'f', 2], 1, -1),
    (['HGETEX', 'h', 'FIELDS', 1, 'f'], [b'1'], FAR_S), (['HGETEX', 'h', 'PERSIST', 'FIELDS', 1, 'f'], [b'1'], -1),
    (['HGETDEL', 'h', 'FIELDS', 1, 'f'], [b'1'], -2)], ids=lambda value: value[0] if isinstance(value, list) else '')
def test_what_a_write_does_to_the_time(node, command, answer, deadline):
    node.call('HSET', 'h', 'f', 1, 'other', 1)
    node.call('HEXPIREAT', 'h', FAR_S, 'FIELDS', 1, 'f')
    assert node.call(*command) == answer
    assert node.call('HEXPIRETIME', 'h', 'FIELDS', 1, 'f') == [deadline]


def test_a_copy_and_a_new_name_keep_the_times(node):
    node.call('HSET', 'h', 'a', 1, 'b', 2)
    node.call('HPEXPIREAT', 'h', LAST, 'FIELDS', 1, 'a')
    node.call('COPY', 'h', 'copy')
    node.call('RENAME', 'h', 'renamed')
    node.call('MOVE', 'renamed', 3)
    assert node.call('HPEXPIRETIME', 'copy', 'FIELDS', 2, 'a', 'b') == [LAST, -1]
    node.call('HPEXPIRE', 'copy', 20, 'FIELDS', 1, 'a')
    wait_for(lambda: node.call('HLEN', 'copy') == 1, 'the copy is searched, too')
    with node.connect() as connection:
        connection.call('SELECT', 3)
        assert connection.call('HPEXPIRETIME', 'renamed', 'FIELDS', 2, 'a', 'b') == [LAST, -1]


def test_a_watched_hash_changes_when_a_field_goes(clock, node):
    node.call('HSET', 'h', 'a', 1, 'b', 2)
    with node.connect() as watcher:
        with clock.stopped():
            watcher.send('HPEXPIRE', 'h', 30, 'FIELDS', 1, 'a')
            watcher.send('WATCH', 'h')
            assert [watcher.read(), watcher.read()] == [[1], b'OK']
        wait_for(lambda: node.call('HLEN', 'h') == 1, 'gone')
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') is None


def test_a_replica_hides_and_waits_for_the_primary(lab, workers):
    primary, replica = lab.node(OPTIONS, workers=workers), lab.node(OPTIONS, workers=workers)
    replica.follow(primary)
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    primary.call('HSET', 'h', 'a', 1, 'b', 2, 'c', 3, 'd', 4)
    primary.call('HPEXPIRE', 'h', 20, 'FIELDS', 3, 'a', 'b', 'c')
    primary.wait_replicated(replica)
    time.sleep(0.025)
    assert pairs(replica) == {b'd': b'4'} and replica.call('HLEN', 'h') == 4
    # Each of them finds the old value there still.
    primary.call('HINCRBY', 'h', 'a', 5)
    primary.call('HSETNX', 'h', 'b', 6)
    primary.call('HSETEX', 'h', 'KEEPTTL', 'FIELDS', 1, 'c', 7)
    primary.call('HDEL', 'h', 'd')
    primary.wait_replicated(replica)
    assert pairs(replica) == pairs(primary) == {b'a': b'5', b'b': b'6', b'c': b'7'}
    assert replica.call('HTTL', 'h', 'FIELDS', 3, 'a', 'b', 'c') == [-1, -1, -1]
    primary.call('HPEXPIRE', 'h', 20, 'FIELDS', 3, 'a', 'b', 'c')
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
    wait_for(lambda: replica.call('EXISTS', 'h') == 0, 'the primary says so')
    assert digest(primary) == digest(replica)


def test_the_log_brings_times_back(lab, workers):
    node = lab.node({**OPTIONS, 'appendonly': 'yes'}, workers=workers)
    node.call('HSETEX', 'h', 'EX', 1000, 'FIELDS', 2, 'a', 1, 'b', 2)
    node.call('HSET', 'h', 'c', 3, 'd', 4)
    node.call('HPEXPIRE', 'h', 300, 'FIELDS', 1, 'd')
    node.call('HINCRBY', 'h', 'b', 1)
    times = node.call('HPEXPIRETIME', 'h', 'FIELDS', 3, 'a', 'b', 'c')
    node.kill()
    time.sleep(0.3)
    node.start()
    assert node.call('HPEXPIRETIME', 'h', 'FIELDS', 3, 'a', 'b', 'c') == times
    assert pairs(node) == {b'a': b'1', b'b': b'3', b'c': b'3'}
    wait_for(lambda: node.call('HLEN', 'h') == 3, 'what was over while it was down goes after the start')


def test_a_stored_sort_keeps_what_it_found(clock, lab, workers):
    """Where it is repeated, in a log or a replica, the time of the fields that it found may be over."""
    primary = lab.node({**OPTIONS, 'appendonly': 'yes'}, workers=workers)
    replica = lab.node(OPTIONS, workers=workers)
    replica.follow(primary)
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    primary.call('RPUSH', 'l', 'a', 'b', 'c')
    for name in 'abc':
        primary.call('HSET', 'of:' + name, 'f', 'value of ' + name, 'g', 1)
    with clock.stopped():
        primary.call('HPEXPIRE', 'of:a', 1, 'FIELDS', 1, 'f')
        primary.call('HPEXPIRE', 'of:b', 300, 'FIELDS', 1, 'f')
        clock.advance(0.01)
        primary.call('RPUSH', 'found', 'old')
        assert primary.call('SORT', 'l', 'BY', 'nosort', 'GET', 'of:*->f', 'STORE', 'found') == 3
    expected = [b'', b'value of b', b'value of c']
    assert primary.call('LRANGE', 'found', 0, -1) == expected
    primary.wait_replicated(replica)
    assert replica.call('LRANGE', 'found', 0, -1) == expected
    primary.kill()
    time.sleep(0.3)
    primary.start()
    assert primary.call('LRANGE', 'found', 0, -1) == expected


def test_an_import_works_with_fields_that_are_over(node):
    """What is brought over may still be changed by what follows it; others don't see it."""
    node.call('CONFIG', 'SET', 'import-mode', 'yes')
    with node.connect() as source:
        source.call('CLIENT', 'IMPORT-SOURCE', 'ON')
        source.call('HSETEX', 'h', 'PXAT', 1, 'FIELDS', 2, 'a', 1, 'b', 2)
        assert source.call('HINCRBY', 'h', 'a', 1) == 2
        assert source.call('HMGET', 'h', 'a', 'b') == [b'2', b'2']
        assert len(source.call('HGETALL', 'h')) == len(source.call('HSCAN', 'h', 0)[1]) == 4
        assert source.call('EVAL', "return redis.call('HGET', KEYS[1], 'a')", 1, 'h') == b'2'
        assert source.call('HPEXPIRETIME', 'h', 'FIELDS', 1, 'a') == [1]
        assert pairs(node) == {}
    node.call('CONFIG', 'SET', 'import-mode', 'no')
    wait_for(lambda: node.call('EXISTS', 'h') == 0, 'all is over')


def test_a_hash_without_times_pays_nothing(node):
    node.call('CONFIG', 'SET', 'hash-max-listpack-entries', 0)
    node.call('HSET', 'plain', *range(40))
    node.call('COPY', 'plain', 'timed')
    node.call('HEXPIRE', 'timed', 100, 'FIELDS', 20, *range(0, 40, 2))
    assert node.call('MEMORY', 'USAGE', 'timed') > node.call('MEMORY', 'USAGE', 'plain')
    node.call('HPERSIST', 'timed', 'FIELDS', 20, *range(0, 40, 2))
    assert node.call('MEMORY', 'USAGE', 'timed') == node.call('MEMORY', 'USAGE', 'plain')


def test_the_time_is_read_after_the_condition_on_the_key(node):
    node.call('HSET', 'h', 'a', 1)
    assert node.call('HSETEX', 'h', 'NX', 'EX', 'x', 'FIELDS', 1, 'a', 2) == 0
    with pytest.raises(Exception, match='not an integer'):
        node.call('HSETEX', 'h', 'FNX', 'EX', 'x', 'FIELDS', 1, 'a', 2)
