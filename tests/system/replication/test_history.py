"""Deadlines and history: a log or a primary's stream is replayed as it happened, however late. A deadline that is met
meanwhile stays with its key, since the next command may be for that key, and takes effect when the replay is over."""
import os

import pytest

from fake_primary import FakePrimary
from harness import is_stand_in, wait_for

PAST = 1000000000000  # 2001
PREFIX = 'appendonly.aof'

# What happened in the time that a key still had, and what is there when it is over: {key: value}.
SET_OVER = [('SET', 'k', '1'), ('PEXPIREAT', 'k', PAST)]
CASES = {
    'nothing': ([], {}),
    'string': ([('INCR', 'k'), ('APPEND', 'k', 'x'), ('SETRANGE', 'k', '5', 'y')], {}),
    'kept': ([('SET', 'k', '5', 'KEEPTTL')], {}),
    'raised and persisted': ([('INCRBY', 'k', '4'), ('PERSIST', 'k')], {b'k': b'5'}),
    'replaced': ([('SET', 'k', 'new')], {b'k': b'new'}),
    'moved': ([('RENAME', 'k', 'n'), ('INCR', 'n')], {}),
    'moved and persisted': ([('RENAME', 'k', 'n'), ('PERSIST', 'n')], {b'n': b'1'}),
    'copied': ([('COPY', 'k', 'n'), ('PERSIST', 'n')], {b'n': b'1'}),
    'given more time': ([('INCR', 'k'), ('PEXPIREAT', 'k', 2 * PAST * 2)], {b'k': b'2'}),
    'only if there was some': ([('PEXPIREAT', 'k', 4 * PAST, 'XX'), ('INCR', 'k')], {b'k': b'2'}),
    'only if later': ([('PEXPIREAT', 'k', PAST + 1, 'GT'), ('INCR', 'k')], {}),
    'set with a time': ([('SET', 'k', '7', 'PXAT', PAST), ('INCR', 'k')], {}),
    'set with a time, persisted': ([('SET', 'k', '7', 'PXAT', PAST), ('INCR', 'k'), ('PERSIST', 'k')], {b'k': b'8'}),
    'asked with a time': ([('PERSIST', 'k'), ('GETEX', 'k', 'PXAT', PAST), ('INCR', 'k')], {}),
    'deleted and made again': ([('DEL', 'k'), ('INCR', 'k')], {b'k': b'1'}),
    'in a transaction': ([('MULTI',), ('INCR', 'k'), ('EXEC',)], {}),
    'in a transaction, persisted': ([('MULTI',), ('INCR', 'k'), ('PERSIST', 'k'), ('EXEC',)], {b'k': b'2'}),
    'in a script': ([('EVAL', "redis.call('incr', KEYS[1])", '1', 'k')], {}),
    'in a script, persisted': ([('EVAL', "redis.call('incr', KEYS[1]) redis.call('persist', KEYS[1])", '1', 'k')],
                               {b'k': b'2'}),
    'a deadline from a script': ([('PERSIST', 'k'),
                                  ('EVAL', "redis.call('pexpireat', KEYS[1], %d)" % PAST, '1', 'k'), ('INCR', 'k')], {}),
}

COLLECTIONS = {
    'hash': (('HSET', 'k', 'a', '1'), ('HSET', 'k', 'b', '2'), 'HLEN'),
    'list': (('RPUSH', 'k', 'a'), ('RPUSH', 'k', 'b'), 'LLEN'),
    'set': (('SADD', 'k', 'a'), ('SADD', 'k', 'b'), 'SCARD'),
    'zset': (('ZADD', 'k', '1', 'a'), ('ZADD', 'k', '2', 'b'), 'ZCARD'),
    'stream': (('XADD', 'k', '1-1', 'a', '1'), ('XADD', 'k', '1-2', 'b', '2'), 'XLEN'),
}


def encode(commands):
    out = b''
    for words in commands:
        words = [str(word).encode() for word in words]
        out += b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(word), word) for word in words)
    return out


def snapshot(keys):
    """A data set of strings whose time is over."""
    data = b'REDIS0009\xfe\x00'
    for key, value in keys.items():
        data += b'\xfc' + PAST.to_bytes(8, 'little') + b'\x00'
        data += b''.join(bytes([len(text)]) + text.encode() for text in (key, value))
    return data + b'\xff' + bytes(8)


def write_log(node, *increments, base=None):
    folder = os.path.join(node.folder, 'appendonlydir')
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, PREFIX + '.manifest'), 'w') as manifest:
        if base is not None:
            manifest.write('file %s.1.base.rdb seq 1 type b\n' % PREFIX)
            with open(os.path.join(folder, PREFIX + '.1.base.rdb'), 'wb') as log:
                log.write(base)
        for number, commands in enumerate(increments, 1):
            name = '%s.%d.incr.aof' % (PREFIX, number)
            manifest.write('file %s seq %d type i\n' % (name, number))
            with open(os.path.join(folder, name), 'wb') as log:
                log.write(encode([('SELECT', '0'), *commands]))


def strings(node):
    with node.connect() as connection:
        return {key: connection.call('GET', key) for key in connection.call('KEYS', '*')}


def settle(node):
    """Everything that is over has gone."""
    wait_for(lambda: node.call('DBSIZE') == len(node.call('KEYS', '*')), 'what is over has gone')


@pytest.fixture
def logged(lab):
    """A node that has a log and does not run."""
    return lab.node({'appendonly': 'yes', 'appendfsync': 'no', 'enable-debug-command': 'yes'}, start=False)


@pytest.mark.parametrize('name', CASES)
def test_a_log_is_replayed_with_its_own_time(logged, name):
    commands, expected = CASES[name]
    write_log(logged, [*SET_OVER, *commands])
    logged.start()
    settle(logged)
    assert strings(logged) == expected
    assert 'sending an error' not in logged.log_text()


@pytest.mark.parametrize('name', COLLECTIONS)
def test_collections_are_replayed_with_their_own_time(logged, name):
    first, second, count = COLLECTIONS[name]
    over = ('PEXPIREAT', 'k', PAST)
    kept = [(words[0], 'kept', *words[2:]) for words in (first, over, second)]
    write_log(logged, [first, over], [second, *kept, ('PERSIST', 'kept')])
    logged.start()
    settle(logged)
    assert logged.call('KEYS', '*') == [b'kept'] and logged.call(count, 'kept') == 2


def test_a_base_keeps_what_is_over_for_the_increments(logged):
    """The deadlines are in the snapshot that the log begins with, what follows is in increments."""
    keys = ['gone', 'kept', 'moved', 'copied']
    write_log(logged, [('INCR', key) for key in keys],
              [('PERSIST', 'kept'), ('RENAME', 'moved', 'elsewhere'), ('COPY', 'copied', 'copy'), ('PERSIST', 'copy')],
              base=snapshot({key: '1' for key in keys}))
    for _ in range(3):  # Another crash finds what the first start has made of it.
        logged.start()
        settle(logged)
        assert strings(logged) == {b'kept': b'2', b'copy': b'2'}
        logged.call('BGREWRITEAOF')
        wait_for(lambda: logged.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite ends')
        logged.kill()


def test_a_rewrite_keeps_what_is_over_until_it_is_deleted(logged):
    write_log(logged, [*SET_OVER, ('SET', 'kept', '1')])
    logged.options['aof-use-rdb-preamble'] = 'no'
    logged.write_conf()
    logged.start()
    logged.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    logged.call('BGREWRITEAOF')
    wait_for(lambda: logged.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite ends')
    assert logged.call('INCR', 'k') == 1  # Another key by now.
    logged.kill()
    logged.start()
    settle(logged)
    assert strings(logged) == {b'kept': b'1', b'k': b'1'}


EMPTY = b'REDIS0009\xff' + bytes(8)  # A snapshot.


@pytest.mark.parametrize('name', CASES)
def test_a_stream_is_applied_with_its_own_time(lab, name):
    """A clock that is ahead, or a link that was down: the replica promoted then has what the log would have given."""
    commands, expected = CASES[name]
    primary = FakePrimary(EMPTY, encode([('SELECT', '0'), *SET_OVER, *commands, ('SET', 'last', '1')]))
    node = lab.node({'enable-debug-command': 'yes'})
    try:
        node.call('REPLICAOF', '127.0.0.1', primary.port)
        wait_for(lambda: node.call('EXISTS', 'last'), 'the stream is applied')
        assert strings(node) == {**expected, b'last': b'1'}
        assert 'sending an error' not in node.log_text()
        node.call('REPLICAOF', 'NO', 'ONE')
        settle(node)
        assert strings(node) == {**expected, b'last': b'1'}
    finally:
        primary.close()


def test_a_replica_survives_its_promotion_within_a_command_of_the_stream(lab):
    """As when it wins the election before the CLUSTER FAILOVER of a primary that shuts down has returned."""
    cluster = lab.cluster(3, 1, {'cluster-metadata-log': 'no'})
    owner = cluster.owner_of(0)
    replica = cluster.replica_of(owner)
    key = '3560'  # Its slot is 0.
    primary = FakePrimary(EMPTY, encode([('SET', key, '1'), ('CLUSTER', 'FAILOVER', 'TAKEOVER'), ('PING',)]))
    try:
        owner.call('CONFIG', 'SET', 'cluster-announce-port', primary.port, 'cluster-announce-tls-port', primary.port)
        wait_for(lambda: replica.call('GET', key) == b'1', 'it is promoted')
        assert replica.call('INCR', key) == 2
    finally:
        primary.close()


def test_replicas_that_lag_have_what_their_primary_has(clock, lab, workers):
    """Their streams come when the deadlines in them are over; a chained one gets them from the first."""
    options = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0, 'appendonly': 'yes', 'appendfsync': 'no'}
    primary, replica, chained = [lab.node(options, workers=workers) for _ in range(3)]
    for node, upper in ((replica, primary), (chained, replica)):
        node.follow(upper)
    for node in (replica, chained):
        wait_for(lambda each=node: each.info('persistence')['aof_rewrite_in_progress'] == '0', 'the first base is written')
    replica.pause()
    with primary.connect() as connection:
        with clock.stopped():
            for number in range(40):
                connection.call('SET', 'k%d' % number, 'a', 'PX', 800)
                connection.call('APPEND', 'k%d' % number, 'b')
                if number % 4 == 0:
                    connection.call('PERSIST', 'k%d' % number)
                if number % 4 == 1:
                    connection.call('RENAME', 'k%d' % number, 'n%d' % number)
        settled = [b'k%d' % number for number in range(0, 40, 4)]
        wait_for(lambda: sorted(connection.call('KEYS', '*')) == sorted(settled), 'the time of the others is over')
        for number in range(2, 40, 4):
            connection.call('APPEND', 'k%d' % number, 'c')  # Made anew.
    replica.resume()
    expected = {**{key: b'ab' for key in settled}, **{b'k%d' % number: b'c' for number in range(2, 40, 4)}}
    for node in (primary, replica, chained):
        wait_for(lambda each=node: strings(each) == expected and each.call('DBSIZE') == len(expected), 'all have the same')
    for node in (replica, chained):  # Their logs are history, too.
        node.kill()
        node.start()
        settle(node)
        assert strings(node) == expected
