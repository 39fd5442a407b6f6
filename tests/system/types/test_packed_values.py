"""Shared field names, slim records and packed sets save memory, and clients can't tell."""
import random

from harness import wait_for
from resp import ReplyError

DEBUG = {'enable-debug-command': 'yes'}
NAMES = ['identifier', 'electronic-mail-address', 'time-of-the-last-login', '1234', 'country-of-residence', 'subscription-plan']


def call_all(connection, commands):
    replies = []
    for first in range(0, len(commands), 200):
        for words in commands[first:first + 200]:
            connection.send(*words)
        replies += [connection.read() for _ in commands[first:first + 200]]
    return [str(reply) if isinstance(reply, ReplyError) else reply for reply in replies]


def test_hashes_share_their_names_however_they_were_made(lab):
    node = lab.node({**DEBUG, 'repl-diskless-sync-delay': 0}, workers=4)
    pairs = [word for name in NAMES for word in (name, 'v')]
    keys = ['%d:%04d' % (way, i) for way in range(4) for i in range(300)]
    with node.connect() as connection:
        connection.call('HSET', 'a:0000', *pairs)
        alone, payload = connection.call('MEMORY', 'USAGE', 'a:0000'), connection.call('DUMP', 'a:0000')
        call_all(connection, [('HSET', key, *pairs) for key in keys[:300]] +
                 [('HSET', key, name, 'v') for key in keys[300:600] for name in NAMES] +
                 [('RESTORE', key, 0, payload) for key in keys[600:900]] +
                 [words for key in keys[900:] for words in (('HSET', key, key, 'v', *pairs), ('HDEL', key, key))])
        assert connection.call('OBJECT', 'ENCODING', keys[-1]) == b'listpack'
        assert connection.call('HRANDFIELD', keys[-1]).decode() in NAMES
        assert set(connection.call('HRANDFIELD', keys[-1], -500, 'WITHVALUES')) == {word.encode() for word in pairs}
        assert len(set(connection.call('HRANDFIELD', keys[-1], 4))) == 4

    def check(server):
        with server.connect() as reader:
            assert set(call_all(reader, [('DUMP', key) for key in keys])) == {payload}
            assert sum(size > alone - 60 for size in call_all(reader, [('MEMORY', 'USAGE', key) for key in keys])) < 200
    check(node)
    node.call('DEBUG', 'RELOAD')
    check(node)
    replica = lab.node()
    replica.follow(node)
    wait_for(lambda: replica.call('DBSIZE') > len(keys), 'the replica has the keys')
    check(replica)


def test_a_scan_goes_on_when_a_packed_set_becomes_a_table(lab):
    members = [b'member:%d' % i for i in range(2000)]
    with lab.node().connect() as connection:
        connection.call('SADD', 's', *members)
        assert connection.call('OBJECT', 'ENCODING', 's') == b'hashtable'
        assert connection.call('MEMORY', 'USAGE', 's') < 22 * len(members)
        cursor, first = connection.call('SSCAN', 's', 0, 'COUNT', 1000)
        connection.call('SADD', 's', *range(2000))
        cursor, rest = connection.call('SSCAN', 's', cursor, 'COUNT', 10000)
    assert cursor == b'0' and 1000 <= len(first) < 1050
    assert sorted(member for member in first + rest if not member.isdigit()) == sorted(members)


def random_command(rng):
    def number(below=600):
        return rng.randrange(below)

    def member():
        chosen = number()
        return 'm%0*d' % (chosen % (140 if chosen % 5 == 0 else 40), chosen)

    def element():
        return ['item:%06d', '17900000%05d', '{"job":"mail","user":%d,"retry":true}'][kind] % number(3000)
    kind, small, name, start = number(3), 'h%d' % number(60), rng.choice(NAMES[:4]), number(1200) - 600
    queue, end, value = 'l%d' % kind, rng.choice('LR'), rng.choice([number(10 ** number(18)), 'v' * number(60)])
    return rng.choice([
        ('HSET', small, name, value), ('HINCRBY', small, name, 7), ('HDEL', small, name), ('HGETALL', small),
        ('HMGET', small, *NAMES), ('HSCAN', small, 0), ('HVALS', small), ('COPY', small, 'h%d' % number(60), 'REPLACE'),
        ('HSET', 'big', member(), value, member(), 'v' * number(300)), ('HINCRBY', 'big', member(), 10 ** number(12)),
        ('HDEL', 'big', member()), ('HGET', 'big', member()),
        ('SADD', 's', member()[-60:], number()), ('SREM', 's', number()), ('SMISMEMBER', 's', number(), member()),
        ('ZADD', 'z', number(50), member(), number(999) / 8, member()), ('ZREM', 'z', member()), ('ZRANK', 'z', member()),
        ('ZRANGE', 'z', start, start + 90), ('ZREVRANGE', 'z', start, start + 90),
        (end + 'PUSH', queue, *[element() for _ in range(1 + number(60))]), (end + 'POP', queue, number(20)),
        ('LRANGE', queue, start, start + 90), ('LINDEX', queue, start), ('LPOS', queue, element(), 'RANK', -1),
        ('LTRIM', queue, number(3), 2500), ('RPOPLPUSH', queue, queue),
        rng.choice([('LSET', queue, start, element()), ('LREM', queue, 1, element()),
                    ('LINSERT', queue, 'AFTER', element(), element()), ('COPY', queue, 'copy', 'REPLACE')]),
    ])


def test_random_commands_on_similar_data_equal_those_of_redis(lab):
    options = {**DEBUG, 'list-max-listpack-size': -1}
    rng = random.Random(1)
    with lab.node(options).connect() as ours, lab.redis(options).connect() as theirs:
        for _ in range(3):
            commands = [random_command(rng) for _ in range(2000)] + [('DEBUG', 'RELOAD'), ('DEBUG', 'DIGEST')]
            for words, got, wanted in zip(commands, call_all(ours, commands), call_all(theirs, commands)):
                assert got == wanted, words


def test_a_field_that_is_named_many_times_reserves_nothing(lab):
    node = lab.node()
    node.call('HSET', 'hash', 'field', 'x' * 100, *['field', 1] * 20000)
    assert node.call('MEMORY', 'USAGE', 'hash') < 300
    assert node.call('HSCAN', 'hash', 0) == [b'0', [b'field', b'1']]
