"""Test data of every type and encoding, all kinds of writes, and a way to read a server's whole data through its
replies."""
import random
import time

from resp import ReplyError, encode

DATABASES = (0, 9)


def fill(node):
    """Data of every type in every shape, in two databases."""
    chance = random.Random(5)
    with node.connect() as connection:
        commands = []

        def call(*words):
            commands.append(words)
        for i in range(2000):
            call('SET', 'k:%d' % i, 'v' * chance.randrange(60))
        for value in (0, -1, 12, 9223372036854775807, -9223372036854775808, 70000, 3000000000):
            call('SET', 'int:%d' % value, value)
        call('SET', 'binary\0\r\n\xff', bytes(range(256)))
        call('SET', 'empty', '')
        call('SET', 'compressible', 'abc' * 20000)
        call('SET', 'huge', chance.randbytes(1 << 20))
        for i in range(200):
            call('SET', 'ttl:%d' % i, i, 'PX', 3600000 + i)
        call('HSET', 'hash:small', *[str(word) for i in range(20) for word in (i, i * i)])
        call('HSET', 'hash:long', 'field', 'x' * 5000, 'f' * 300, 'y')
        call('HSET', 'hash:big', *[word for i in range(3000) for word in ('field-%d' % i, 'value-%d' % i)])
        call('PEXPIRE', 'hash:big', 7200000)
        call('RPUSH', 'list:small', 'a', 1, 'b' * 100)
        call('RPUSH', 'list:big', *['element %d' % i for i in range(3000)])
        call('SADD', 'set:numbers', *range(100))
        call('SADD', 'set:small', 'a', 'b', 3)
        call('SADD', 'set:big', *['member %d' % i for i in range(3000)])
        call('ZADD', 'zset:small', 1, 'a', 2.5, 'b', '-inf', 'c')
        call('ZADD', 'zset:big', *[word for i in range(3000) for word in (i / 7, 'member %d' % i)])
        call('GEOADD', 'places', 13.361389, 38.115556, 'Palermo', 15.087269, 37.502669, 'Catania')
        call('PFADD', 'hll:small', 'a', 'b', 'c')
        call('PFADD', 'hll:big', *range(5000))
        for i in range(300):
            call('XADD', 'stream', '%d-1' % (i + 1), 'n', i, *(['other', 'x'] if i % 7 == 0 else []))
        call('XGROUP', 'CREATE', 'stream', 'readers', '0')
        call('XREADGROUP', 'GROUP', 'readers', 'one', 'COUNT', 50, 'STREAMS', 'stream', '>')
        call('SELECT', 9)
        call('MSET', *[word for i in range(100) for word in ('nine:%d' % i, str(i))])
        connection.call_all(commands)


def change(node, seed, count=1500):
    """Writes of every kind whose effect depends on state, chance or time."""
    chance = random.Random(seed)
    with node.connect() as connection:
        batch = []
        for i in range(count):
            key = 'k:%d' % chance.randrange(300)
            words = chance.choice([
                ('SET', key, chance.randrange(10 ** 6)), ('APPEND', key, 'tail'), ('SETRANGE', key, 7, 'mid'),
                ('DEL', key), ('UNLINK', key), ('SET', key, 'x', 'NX'), ('SET', key, 'y', 'XX', 'KEEPTTL'),
                ('SET', key, 'z', 'EX', 1000), ('GETEX', key, 'PX', 5000000), ('GETDEL', key), ('GETSET', key, 'n'),
                ('EXPIRE', key, 500), ('PERSIST', key), ('INCRBYFLOAT', 'float', '0.1'), ('INCR', 'count'),
                ('HINCRBYFLOAT', 'hash:small', 'float', '1.5'), ('HINCRBY', 'hash:small', 'count', 3),
                ('HSET', 'hash:big', 'field-%d' % chance.randrange(4000), i), ('HSETNX', 'hash:small', 'nx%d' % i, i),
                ('HDEL', 'hash:big', 'field-%d' % chance.randrange(4000)), ('HSET', key + 'h', 'f', 'v' * (i % 200)),
                ('RENAME', 'count', 'count2'), ('COPY', 'hash:small', 'copy:%d' % (i % 5), 'REPLACE'),
                ('MSET', key, 1, key + 'b', 2), ('MSETNX', key, 1, key + 'c', 2), ('MOVE', key, 9),
                ('SETBIT', key + 'bits', i % 100, i % 2), ('SET', key, 'short', 'PX', 1),
                ('BITFIELD', key + 'bits', 'INCRBY', 'u8', i % 50, 200, 'OVERFLOW', 'FAIL', 'SET', 'i5', '#3', -20),
                ('LPUSH', 'list:big', i), ('RPOP', 'list:big', 3), ('LMOVE', 'list:big', 'list:small', 'LEFT', 'RIGHT'),
                ('LINSERT', 'list:big', 'BEFORE', 'element 2000', i), ('LREM', 'list:big', 1, 'element %d' % (i * 2)),
                ('LSET', 'list:big', -5, i), ('LTRIM', 'list:small', 0, 40), ('LMPOP', 2, 'none', 'list:big', 'RIGHT', 'COUNT', 2),
                ('SADD', 'set:small', i % 150), ('SPOP', 'set:big'), ('SPOP', 'set:big', 5), ('SMOVE', 'set:numbers', 'set:small', i % 100),
                ('SREM', 'set:big', 'member %d' % i), ('SUNIONSTORE', 'set:all', 'set:small', 'set:numbers'),
                ('ZADD', 'zset:big', 'GT', 'CH', i / 3, 'member %d' % chance.randrange(4000)), ('ZINCRBY', 'zset:small', 0.1, 'b'),
                ('ZPOPMIN', 'zset:big', 2), ('ZREMRANGEBYSCORE', 'zset:big', 20, 20.5), ('ZMPOP', 1, 'zset:big', 'MAX'),
                ('ZUNIONSTORE', 'zset:all', 2, 'zset:small', 'set:small', 'WEIGHTS', 2, 3), ('ZRANGESTORE', 'zset:part', 'zset:big', 5, 90),
                ('GEOSEARCHSTORE', 'near', 'places', 'FROMLONLAT', 15, 37, 'BYRADIUS', 150, 'km', 'STOREDIST'),
                ('PFADD', 'hll:small', i), ('PFCOUNT', 'hll:small'), ('PFMERGE', 'hll:all', 'hll:small', 'hll:big'),
                ('XADD', 'stream', '*', 'n', i), ('XADD', 'stream', 'MAXLEN', '~', 250, '*', 'n', i), ('XTRIM', 'stream', 'MAXLEN', 280),
                ('XREADGROUP', 'GROUP', 'readers', 'one', 'COUNT', 3, 'STREAMS', 'stream', '>'),
                ('XREADGROUP', 'GROUP', 'readers', 'two', 'COUNT', 2, 'NOACK', 'STREAMS', 'stream', '>'),
                ('XAUTOCLAIM', 'stream', 'readers', 'two', 0, '-', 'COUNT', 4), ('XACK', 'stream', 'readers', '%d-1' % (i % 300)),
                ('XDEL', 'stream', '%d-1' % (i % 300)), ('SORT', 'set:small', 'ALPHA', 'STORE', 'sorted'),
            ])
            batch.append(encode(*words))
            if len(batch) == 10 or i == count - 1:
                connection.send_raw(b''.join(batch))
                for reply in [connection.read() for _ in batch]:
                    if isinstance(reply, ReplyError) and reply.code == 'ERR' and 'unknown command' in str(reply):
                        raise reply
                batch = []
        connection.call('MULTI')
        for i in range(10):
            connection.call('SET', 'tx:%d' % i, seed)
        connection.call('SELECT', 9)
        connection.call('INCR', 'nine:0')
        connection.call('SELECT', 0)
        assert len(connection.call('EXEC')) == 13


def time_fields(node):
    """Fields of small and large hashes get deadlines, far ones and near ones."""
    far_ms = int(time.time() * 1000) + 3600000
    with node.connect() as connection:
        connection.call('HSET', 'hash:timed', *[str(word) for i in range(9) for word in (i, 'value %d' % i)])
        connection.call('HPEXPIREAT', 'hash:timed', far_ms, 'FIELDS', 3, 1, 2, 3)
        connection.call('HPEXPIREAT', 'hash:timed', far_ms - 70000, 'FIELDS', 1, 5)
        connection.call('HPEXPIREAT', 'hash:big', far_ms, 'FIELDS', 500, *['field-%d' % i for i in range(500)])
        connection.call('HPEXPIRE', 'hash:big', 300, 'FIELDS', 100, *['field-%d' % i for i in range(600, 700)])


def write_fields(connection, chance, is_valkey, has_redis_replica):
    """One command about deadlines of fields."""
    key = chance.choice(['hash:timed', 'hash:big', 'hash:fresh'])
    names = ['field-%d' % chance.randrange(4000) for _ in range(chance.randrange(1, 4))]
    one = chance.randrange(9)
    fields = ['FIELDS', len(names), *names]
    words = chance.choice([
        ('HPEXPIRE', key, chance.choice([1, 30, 500000]), *fields), ('HEXPIRE', key, 1000, 'NX', *fields),
        ('HPERSIST', key, *fields), ('HSETEX', key, 'PX', chance.choice([20, 600000]), 'FIELDS', 1, one, 'v%d' % one),
        ('HSETEX', key, 'KEEPTTL', 'FIELDS', 1, one, chance.randrange(99)), ('HSET', key, one, 'plain'),
        ('HGETEX', key, 'EX', 900, *fields), ('HGETEX', key, 'PERSIST', 'FIELDS', 1, one), ('HGETDEL', key, 'FIELDS', 1, one),
        ('HINCRBYFLOAT', key, 'float', '0.5'), ('COPY', key, 'hash:copy', 'REPLACE'), ('RENAME', 'hash:copy', 'hash:moved'),
    ])
    if is_valkey and words[:2] == ('COPY', 'hash:big'):
        # Valkey's own replicas differ from it after such a COPY, if one command has named expired and live fields before.
        return
    if has_redis_replica and {'HPERSIST', 'PERSIST'} & set(words):
        # A Redis replica ignores an HPERSIST that reaches it after the field's deadline, also under a Redis primary.
        connection.call('HEXPIRE', key, 1000, 'XX', *words[words.index('FIELDS'):])
    connection.call(*words)


def write_some(node, chance, is_timed, has_redis_replica):
    """Some hundred writes; with `is_timed` some are about deadlines of fields."""
    change(node, chance.randrange(1 << 30), count=300)
    if not is_timed:
        return
    server = node.info('server')
    is_valkey = 'valkey_version' in server and 'dunlin_version' not in server
    with node.connect() as connection:
        for _ in range(150):
            try:
                write_fields(connection, chance, is_valkey, has_redis_replica)
            except ReplyError as error:
                if 'unknown' in str(error):
                    raise


def pending(connection, key, group):
    return [[entry[0], entry[1], entry[3]] for entry in connection.call('XPENDING', key, group, '-', '+', 100000)]


def stream(connection, key):
    groups = []
    for group in connection.call('XINFO', 'GROUPS', key):
        facts = dict(zip(group[::2], group[1::2]))
        groups.append([facts[b'name'], facts[b'last-delivered-id'], pending(connection, key, facts[b'name'])])
    return connection.call('XRANGE', key, '-', '+'), groups


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def stream_state(connection, key, has_counters=True):
    """What XINFO STREAM FULL says, without times and the layout. Fields that Dunlin leaves out have their defaults."""
    state = {b'idmp-duration': 100, b'idmp-maxsize': 100, b'pids-tracked': 0, b'iids-tracked': 0, b'iids-added': 0,
             b'iids-duplicates': 0, **pairs(connection.call('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0))}
    for group in map(pairs, state.pop(b'groups')):
        state[group[b'name']] = (group[b'last-delivered-id'], group.get(b'nacked-count', 0),
                                 [(entry, owner, count) for entry, owner, _, count in group[b'pending']])
    left_out = [b'radix-tree-keys', b'radix-tree-nodes'] + ([] if has_counters else [b'iids-duplicates'])
    return {name: value for name, value in state.items() if name not in left_out}


def use_newer_writes(node):
    """Writes that Redis 7.0 lacks, and whose results it can hold."""
    lines = """
        SET a abc; SET a abd IFEQ abc GET; SET b x IFNE y; SET b abc IFDNE 0000000000000000 EX 1000; MSETEX 2 c 1 d 2 NX EX 1000;
        MSETEX 1 c 5 KEEPTTL; DELIFEQ d 2; SET d 1; DELEX d IFEQ 1; INCREX n BYINT 2 UBOUND 9 EX 1000; BITOP DIFF bits a b;
        BITOP ONE bits2 a b; ZADD z 1 a 2 b; ZUNIONSTORE counts 2 z z AGGREGATE COUNT; ZINTERSTORE z 1 z AGGREGATE COUNT;
        HSETEX h NX FIELDS 2 f 1 g 2; HSETEX h KEEPTTL FIELDS 1 f 3; HGETDEL h FIELDS 1 g; HGETEX h PERSIST FIELDS 1 f;
        HSET h g 1; HEXPIRE h 0 FIELDS 1 g; GEOADD places 1 1 inside 9 9 outside; SET none x;
        GEOSEARCHSTORE near places BYPOLYGON 3 0 0 3 0 0 3; GEOSEARCHSTORE none places BYPOLYGON 3 20 20 23 20 20 23;
        XADD s 1-1 f v; XADD s 2-1 f v; XADD s 3-1 f v; XADD s 4-1 f v; XADD s 5-1 f v; XADD s 6-1 f v; XADD s 7-1 f v;
        XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >; XADD s IDMP p 1 * f v; XADD s IDMP p 1 * f v;
        XADD s IDMPAUTO p * f w; XCFGSET s IDMP-MAXSIZE 5; XIDMPRECORD s p 2 7-1; XACKDEL s g IDS 1 7-1; XDELEX s DELREF IDS 1 6-1;
        XADD s DELREF MINID 2 * f v; XACK s g 3-1; XTRIM s MAXLEN 0 ACKED; MULTI; XNACK s g FATAL IDS 2 5-1 2-1; INCR n; EXEC;
        XREADGROUP GROUP g d COUNT 1 CLAIM 100000 STREAMS s >"""
    with node.connect() as connection:
        for line in lines.split(';'):
            connection.call(*line.split())
        connection.call('RESTORE', 'restored', 0, connection.call('DUMP', 's'))


def hash_of(connection, key, knows_deadlines):
    value = pairs(connection.call('HGETALL', key))
    if not knows_deadlines or not value:  # All may be over by now.
        return value
    return value, connection.call('HPEXPIRETIME', key, 'FIELDS', len(value), *sorted(value))


def value_of(connection, key, kind, knows_deadlines):
    if kind == b'string':
        return connection.call('GET', key)
    if kind == b'list':
        return connection.call('LRANGE', key, 0, -1)
    if kind == b'set':
        return sorted(connection.call('SMEMBERS', key))
    if kind == b'zset':
        return {member: float(score) for member, score in pairs(connection.call('ZRANGE', key, 0, -1, 'WITHSCORES')).items()}
    if kind == b'hash':
        return hash_of(connection, key, knows_deadlines)
    if kind == b'array':
        return connection.call('ARSCAN', key, 0, 2 ** 64 - 2), connection.call('ARNEXT', key)
    return stream(connection, key)


def picture(node, knows_deadlines=False):
    """{(database, key): (type, when it expires, value)}, and the libraries of functions. With `knows_deadlines` fields of
    hashes have theirs."""
    seen = {}
    with node.connect(timeout=30.0) as connection:
        for db in DATABASES:
            connection.call('SELECT', db)
            keys = connection.call('KEYS', '*')
            kinds, expiries = (connection.call_all((name, key) for key in keys) for name in ('TYPE', 'PEXPIRETIME'))
            for key, kind, expiry in zip(keys, kinds, expiries):
                if kind != b'none':
                    seen[db, key] = kind, expiry, value_of(connection, key, kind, knows_deadlines)
        seen[-1, b'libraries'] = sorted(pairs(library)[b'library_name'] for library in connection.call('FUNCTION', 'LIST'))
    return seen
