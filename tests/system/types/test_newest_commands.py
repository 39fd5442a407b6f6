"""Commands and options of Redis 8.10 and Valkey 9.2. The expected replies follow their documentation."""
import itertools
import pathlib
import random

import pytest

from fake_primary import FakePrimary
from forwarding import error_of, forwarding_node, join, pipeline, plain
from harness import REDIS_SERVER, wait_for
from resp import encode
from standby_pair import Pair, make_cluster
from standby_sources import Server
from test_module_data import dump_of

ENDS = 'LEFT', 'RIGHT'
DEBUG = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}


def say(client, lines):
    """Sends commands that are separated by semicolons, and returns the last reply."""
    return pipeline(client, [line.split() for line in lines.split(';')])[-1]


def block(client, owner, line):
    before = int(owner.info('clients')['blocked_clients'])
    client.send(*line.split())
    wait_for(lambda: int(owner.info('clients')['blocked_clients']) > before, 'the client waits')


def logged(node):
    return b''.join(path.read_bytes() for path in pathlib.Path(node.folder).glob('appendonlydir/*.aof'))


@pytest.fixture
def node(lab):
    return lab.node(DEBUG, workers=2)


@pytest.fixture
def client(node):
    with node.connect() as connection:
        yield connection


def test_lmovem_orders_elements_and_redis_7_follows(lab, node, client):
    replica = lab.redis(DEBUG)
    replica.follow(node)
    cases = itertools.product(ENDS, ENDS, ('OBO', 'BULK'), (True, False), ((3, 2), (3, 5), (700, 600)))
    for number, (start, end, order, is_same, (size, count)) in enumerate(cases):
        source, target = f's{number}', f's{number}' if is_same else f't{number}'
        lists = {target: [b'old'], source: [b'%d' % i if i % 2 else b'e' * (i % 50) for i in range(size)]}
        for key, elements in lists.items():
            client.call('RPUSH', key, *elements)
            client.call('PEXPIREAT', key, 2 ** 42)
        moved = [lists[source].pop(0 if start == 'LEFT' else -1) for _ in range(min(count, size))]
        if end == 'LEFT' if order == 'OBO' else start == 'RIGHT':
            moved.reverse()
        lists[target] = moved + lists[target] if end == 'LEFT' else lists[target] + moved
        assert client.call('LMOVEM', source, target, start, end, 'COUNT', count, order) == moved
        for key, elements in lists.items():
            assert client.call('LRANGE', key, 0, -1) == elements
            assert client.call('PEXPIRETIME', key) == (2 ** 42 if elements else -2)
    node.wait_replicated(replica)
    assert replica.call('DEBUG', 'DIGEST') == node.call('DEBUG', 'DIGEST') and node.info('stats')['sync_full'] == '1'


def test_increx_with_a_condition(client):
    assert say(client, 'INCREX n XX EX 60') == [0, 0] and say(client, 'EXISTS n') == 0
    assert say(client, 'INCREX n NX') == [1, 1]
    assert say(client, 'INCREX n NX EX 60 UBOUND 0 SATURATE') == [1, 0] and say(client, 'TTL n') == -1
    assert say(client, 'INCREX n BYINT 5 xx EX 60') == [6, 5]
    assert say(client, 'INCREX n BYFLOAT 0.5 NX PERSIST') == [b'6', b'0'] and say(client, 'TTL n') > 0
    for words in 'NX XX', 'XX NX', 'NX NX':
        assert 'syntax error' in str(say(client, 'INCREX n ' + words))
    assert say(client, 'RPUSH l a; INCREX l NX').code == 'WRONGTYPE'


def test_lmovem_that_moves_nothing(client):
    assert say(client, 'RPUSH l a b; SET text x; LMOVEM l to LEFT LEFT EXACTLY 3 BULK') is None
    assert say(client, 'LMOVEM none to LEFT LEFT COUNT 3 BULK') is None and say(client, 'LMOVEM none to LEFT LEFT') is None
    assert say(client, 'BLMOVEM l to LEFT LEFT 0.01 EXACTLY 3 OBO') is None
    assert say(client, 'MULTI; BLMOVEM none to LEFT LEFT 0; EXEC') == [None]
    assert client.call('EVAL', "return redis.call('BLMOVEM', 'l', 'to', 'LEFT', 'LEFT', 0, 'EXACTLY', 3, 'OBO')", 0) is None
    for rest, error in (('COUNT 1', 'syntax'), ('OBO COUNT 1', 'syntax'), ('COUNT 1 OBO x', 'syntax'),
                        ('EXACTLY 0 OBO', 'greater than 0')):
        assert error in str(say(client, 'LMOVEM l to LEFT LEFT ' + rest))
    assert say(client, 'LMOVEM l text LEFT LEFT').code == say(client, 'LMOVEM text l LEFT LEFT').code == 'WRONGTYPE'
    assert say(client, 'EXISTS to') == 0 and say(client, 'LMOVEM l to LEFT LEFT') == [b'a']


def test_moves_notify_and_wake_waiters(node, client):
    with node.connect() as listener, node.connect() as waiter:
        say(client, 'RPUSH a 1 2; SELECT 1; SET b x; SELECT 0; CONFIG SET notify-keyspace-events Elg')
        block(waiter, node, 'BLPOP b 0')
        listener.call('PSUBSCRIBE', '__keyevent*')
        assert say(client, 'LMOVEM a b RIGHT LEFT COUNT 2 BULK; MOVE b 1 REPLACE') == 1
        assert waiter.read() == [b'b', b'1']
        events = [b' '.join(listener.read()[2:]).split(b':')[1] for _ in range(6)]
        assert events == [b'lpush b', b'rpop a', b'del a', b'lpop b', b'move_from b', b'move_to b']


def test_move_replace_reaches_redis_7(lab, node, client):
    replica = lab.redis(DEBUG)
    replica.follow(node)
    assert say(client, 'SELECT 1; RPUSH k old; EXPIRE k 999; SET kept 1; SELECT 0; MSET k new free 1; MOVE k 1') == 0
    assert [say(client, f'MOVE {key} 1 replace') for key in ('k', 'free', 'kept')] == [1, 1, 0]
    assert 'wrong number' in error_of(client, 'MOVE', 'k', 1, 'OTHER')
    assert say(client, 'DBSIZE') == 0 and say(client, 'SELECT 1; MGET k free kept') == [b'new', b'1', b'1']
    assert say(client, 'TTL k') == -1
    node.wait_replicated(replica)
    assert replica.call('DEBUG', 'DIGEST') == node.call('DEBUG', 'DIGEST') and node.info('stats')['sync_full'] == '1'


def test_a_newer_primary_is_followed_and_logged_in_older_commands(lab, workers):
    lines = ['SELECT 1', 'SET to old', 'SELECT 0', *['RPUSH l 1 2', 'LMOVEM l to LEFT LEFT EXACTLY 2 OBO'] * 2000,
             'MOVE to 1 REPLACE']
    stream = b''.join(encode(*line.split()) for line in lines)
    primary, node = FakePrimary(dump_of(b''), encode('SET', 'first', 1)), lab.node({'appendonly': 'yes'}, workers=workers)
    node.follow(primary)
    wait_for(lambda: node.call('GET', 'first') and node.info('persistence')['aof_rewrite_in_progress'] == '0',
             'the stream is logged')
    primary.connection.sendall(stream + encode('SET', 'last', 1))
    wait_for(lambda: node.call('GET', 'last'), 'the stream is applied')
    assert primary.tries == 1
    node.stop()
    primary.close()
    assert b'LMOVEM' not in logged(node) and b'REPLACE' not in logged(node)
    loader = lab.node({'appendonly': 'yes'}, workers=workers, start=False)
    pathlib.Path(loader.folder, 'appendonly.aof').write_bytes(stream)
    for each in node, loader:
        each.start()
        with each.connect() as client:
            assert say(client, 'SELECT 1; LRANGE to 0 -1') == [b'2', b'1'] * 2000


def test_a_standby_follows_lmovem_of_another_server(lab):
    # Redis replicates a command under the name that it was sent with.
    source = Server(lab, {**DEBUG, 'rename-command': ['LMOVE LMOVEM']}, binary=REDIS_SERVER)
    with Pair(lab, source, make_cluster(lab, 2, 0, {'cluster-node-timeout': 60000})) as pair, source.nodes[0].connect() as client:
        pair.follow()
        pair.wait_current()
        assert say(client, 'RPUSH a 1 2 3; LMOVEM a {a}near LEFT LEFT; LMOVEM a b LEFT LEFT') == b'2'
        pair.assert_equal()


def test_unions_and_differences_are_counted(client):
    chance = random.Random(1)
    sets = {f'{prefix}{size}': {f'{prefix}{n}' for n in chance.sample(range(2 * size), size)}
            for size in (0, 3, 40, 700) for prefix in ('', 'm')}
    client.call_all([('SADD', key, *members) for key, members in sets.items() if members])
    for _ in range(150):
        keys, limit = chance.choices(list(sets), k=chance.choice([1, 2, 3, 16])), chance.choice([0, 0, 2, 41, 710])
        for command, operation, *more in (('SUNIONCARD', set.union), ('SUNIONCARD', set.union, 'APPROX'),
                                          ('SDIFFCARD', set.difference)):
            size = len(operation(*map(sets.get, keys)))
            assert client.call(command, len(keys), *keys, *more, 'LIMIT', limit) == min(size, limit or size), (command, keys)
    for line, error in (('SET text x; SDIFFCARD 2 none text', 'WRONGTYPE'), ('SDIFFCARD 1 a APPROX', 'syntax'),
                        ('SUNIONCARD 2 a', 'Number of keys'), ('SUNIONCARD 1 a LIMIT -1', 'negative')):
        assert error in str(say(client, line))


def test_xx_tells_a_missing_key_from_a_missing_member(client):
    say(client, 'SADD s a; ZADD z 1 a')
    assert [say(client, 'SISMEMBER ' + rest) for rest in ('s a XX', 's b xx', 'none a XX', 'none XX')] == [1, 0, -1, 0]
    for line in ('ZRANGE %s 5 6', 'ZREVRANGE %s 5 6', 'ZRANGEBYSCORE %s 5 6', 'ZREVRANGEBYSCORE %s 6 5', 'ZRANGEBYLEX %s [x +',
                 'ZREVRANGEBYLEX %s + [x'):
        assert [say(client, line % 'none' + ' XX'), say(client, line % 'z' + ' XX'), say(client, line % 'none')] == [None, [], []]
    assert 'syntax' in str(say(client, 'ZRANGESTORE to z 0 1 XX'))


@pytest.mark.parametrize('read, start, is_pending', [
    ('XREAD', '0', False), ('XREADGROUP GROUP g c', '>', False), ('XREADGROUP GROUP g other', '0', True),
    ('XREADGROUP GROUP g c CLAIM 0', '>', True)])
def test_maxcount_and_maxsize_bound_all_streams_together(client, read, start, is_pending):
    for limits, counts in (('MAXCOUNT 4', [3, 1]), ('COUNT 2 MAXCOUNT 5', [2, 2, 1]), ('MAXCOUNT 3', [3]), ('MAXSIZE 1', [1]),
                           ('MAXSIZE 4500', [3, 2]), ('MAXSIZE 4500 MAXCOUNT 2', [2]), (f'MAXSIZE {2 ** 63 - 1}', [3, 3, 3])):
        for key in 'abc':
            say(client, f'DEL {key};' + f'XADD {key} * f {"v" * 1000};' * 3 + f'XGROUP CREATE {key} g 0')
        if is_pending:
            say(client, 'XREADGROUP GROUP g other STREAMS a b c > > >')
        # An earlier reply in the same buffer must not count.
        reply = say(client, f'MULTI; XRANGE a - +; {read} {limits} STREAMS a b c {start} {start} {start}; EXEC')[1]
        assert [len(entries) for _, entries in reply] == counts, limits
        assert sum(len(say(client, f'XPENDING {key} g - + 9 c')) for key in 'abc') == (sum(counts) if start == '>' else 0)
    for limits in 'MAXCOUNT 0', 'MAXSIZE -1', 'MAXSIZE x', 'MAXCOUNT 1 COUNT 2':
        assert limits.split()[0] in str(say(client, f'{read} {limits} STREAMS a {start}'))


def test_exec_runs_only_if_all_conditions_hold(client):
    say(client, f'MSET a 1 long {"v" * 2000}; RPUSH l x; DEBUG SET-ACTIVE-EXPIRE 0; SET gone 1 PXAT 1')
    met = 'IFEQ a 1', 'ifne a 01', 'IFNE none 1', 'XX l', 'NX gone', f'IFEQ long {"v" * 2000} NX XX XX a'
    for number, conditions in enumerate(met):
        assert say(client, 'MULTI; INCR runs; EXEC ' + conditions) == [number + 1]
    for conditions in 'IFEQ a 2', 'IFEQ none 1', 'IFNE a 1', 'NX l', 'XX gone', 'XX a NX a':
        assert say(client, 'MULTI; INCR runs; EXEC ' + conditions) is None
    for conditions, error in ('IFNE l x', 'WRONGTYPE'), ('IFEQ a', 'EXECABORT'), ('XX a OTHER a', 'EXECABORT'):
        assert error in str(say(client, 'MULTI; INCR runs; EXEC ' + conditions))
    assert say(client, 'WATCH a; SET a 1; MULTI; INCR runs; EXEC XX a') is None
    assert say(client, 'GET runs') == b'%d' % len(met)
    assert say(client, 'MULTI; SELECT 1; EXEC XX a') == [b'OK']
    assert say(client, 'COMMAND GETKEYS EXEC IFEQ XX NX NX b') == [b'XX', b'b']


def test_a_condition_needs_the_right_to_read_its_key(client):
    say(client, 'ACL SETUSER u on nopass +@all ~mine %W~secret db=1; AUTH u x')
    assert say(client, 'MULTI; PING; EXEC') == [b'PONG']
    assert 'NOPERM' in str(say(client, 'MULTI; SELECT 1; EXEC NX mine'))
    assert say(client, 'SELECT 1; MULTI; EXEC NX mine') == []
    assert 'NOPERM' in str(say(client, 'MULTI; EXEC IFEQ secret 1'))


def test_conditions_and_waits_in_a_cluster(lab):
    entry, owner = join([forwarding_node(lab) for _ in range(2)], [(0, 8000), (8001, 16383)]).nodes  # They have {b} and {a}.
    with entry.connect() as direct, plain(entry) as client, plain(entry) as first, plain(entry) as second:
        assert say(direct, 'MULTI; EXEC NX a').code == 'MOVED'
        assert say(direct, 'MULTI; SET b 1; EXEC NX c').code == say(client, 'MULTI; SET b 1; EXEC NX a').code == 'CROSSSLOT'
        assert say(client, 'SET a 1; MULTI; EXEC NX a') is None
        assert say(client, 'MULTI; INCR a; EXEC IFEQ a 1 NX d') == [2]

        block(first, owner, 'BLMOVEM {a}l {a}to LEFT RIGHT 0 EXACTLY 3 BULK')
        block(second, owner, 'BLMOVEM {a}l {a}to LEFT RIGHT 0 COUNT 3 BULK')
        say(client, 'RPUSH {a}l 1 2')
        assert second.read() == [b'1', b'2']
        say(client, 'RPUSH {a}l 3 4; LINSERT {a}l AFTER 4 5')
        assert first.read() == [b'3', b'4', b'5']

        # While the slot moves, a key that is missing here may be on the other node.
        direct.call('CLUSTER', 'SETSLOT', direct.call('CLUSTER', 'KEYSLOT', 'b'), 'MIGRATING', owner.id)
        assert say(direct, 'MULTI; EXEC NX b').code == 'ASK'
