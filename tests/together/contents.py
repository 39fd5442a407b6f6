"""Reads all data of a server through its replies, without what is about to expire, and compares such copies."""
import time

from plan import PATIENCE_S
from resp import ReplyError, encode
from values import pairs

SOON_MS = 3600 * 1000
UNTOUCHED = '*untouched*'
READS = {
    b'string': [['GET', 'KEY']],
    b'list': [['LRANGE', 'KEY', 0, -1]],
    b'set': [['SMEMBERS', 'KEY']],
    b'zset': [['ZRANGE', 'KEY', 0, -1, 'WITHSCORES']],
    b'hash': [['HGETALL', 'KEY']],
    b'stream': [['XINFO', 'STREAM', 'KEY', 'FULL', 'COUNT', 0]],
    b'array': [['ARSCAN', 'KEY', 0, 2 ** 64 - 2], ['ARNEXT', 'KEY']],
    b'vectorset': [['VRANGE', 'KEY', '-', '+']],
    b'ReJSON-RL': [['JSON.GET', 'KEY']],
}
ANY_TYPE = [['DEBUG', 'DIGEST-VALUE', 'KEY']]
# What a peer computes from the same commands in a way of its own: counters of streams, and the last bits of vectors.
COMPUTED = (b'max-deleted-entry-id', b'entries-read', b'vector')


def untouched_keys(tag):
    """Large values that no client names: only a fault can change them."""
    name = tag + b'untouched:'
    return [['RPUSH', name + b'list', *(b'%0200d' % number for number in range(400))], ['HSET', name + b'hash', *range(1200)],
            *(['SET', name + b'%d' % number, 'text ' * number] for number in range(30))]


def pipeline(connection, lines):
    connection.send_raw(b''.join(encode(*words) for words in lines))
    return [connection.read() for _ in lines]


def lasts(expiry_ms):
    return expiry_ms == -1 or expiry_ms > time.time() * 1000 + SOON_MS


def hash_value(connection, key, reply):
    fields = pairs(reply)
    times = pipeline(connection, [['HPEXPIRETIME', key, 'FIELDS', len(fields), *fields]])[0] if fields else []
    if isinstance(times, ReplyError) and 'unknown command' in str(times):
        times = [-1] * len(fields)
    return {field: (value, expiry) for (field, value), expiry in zip(fields.items(), times) if lasts(expiry)}


def stream_value(reply):
    stream = pairs(reply)
    value = {name: stream[name]
             for name in (b'entries', b'length', b'last-generated-id', b'entries-added', b'max-deleted-entry-id')}
    for group in map(pairs, stream[b'groups']):
        value[b'group ' + group[b'name']] = {
            b'last-delivered-id': group[b'last-delivered-id'], b'entries-read': group[b'entries-read'],
            b'pending': {entry: (owner, count) for entry, owner, _, count in group[b'pending']},
            b'consumers': sorted(pairs(consumer)[b'name'] for consumer in group[b'consumers'])}
    return value


def vector_value(connection, key, name):
    (form, blob, *scales), attributes = connection.call_all([['VEMB', key, name, 'RAW'], ['VGETATTR', key, name]])
    return {b'vector': (form, blob, [repr(float(scale)) for scale in scales]), b'attributes': attributes or None}


def value_of(connection, key, kind, replies):
    reply = replies[0]
    if kind == b'set':
        return sorted(reply)
    if kind == b'zset':
        return [(member, float(score)) for member, score in pairs(reply).items()]
    if kind == b'hash':
        return hash_value(connection, key, reply)
    if kind == b'stream':
        return stream_value(reply)
    if kind == b'vectorset':
        return {name: vector_value(connection, key, name) for name in reply}
    return replies


def read_database(connection, pattern):
    keys = connection.call('KEYS', pattern)
    facts = connection.call_all([[command, key] for key in keys for command in ('TYPE', 'PEXPIRETIME')])
    found = [(key, kind, expiry) for key, kind, expiry in zip(keys, facts[::2], facts[1::2]) if lasts(expiry)]
    replies = iter(connection.call_all([[key if word == 'KEY' else word for word in words]
                                        for key, kind, _ in found for words in READS.get(kind, ANY_TYPE)]))
    for key, kind, expiry in found:
        value = value_of(connection, key, kind, [next(replies) for _ in READS.get(kind, ANY_TYPE)])
        if value or kind != b'hash':
            yield key, {'type': kind, 'expiry': expiry, 'value': value}


def read(node, pattern='*'):
    """{(database, key): its type, expiry time and value}, and {('library', name): its code}."""
    data = {}
    with node.connect(timeout=PATIENCE_S) as connection:
        pipeline(connection, [['READONLY']])
        for database in node.info('keyspace'):
            connection.call('SELECT', database[2:])
            data.update(((database, key), value) for key, value in read_database(connection, pattern))
        for library in map(pairs, connection.call('FUNCTION', 'LIST', 'WITHCODE', 'LIBRARYNAME', pattern)):
            data['library', library[b'library_name']] = library[b'library_code']
    return data


def differences(one, other, ignored, path=''):
    if one == other:
        return
    if isinstance(one, list) and isinstance(other, list):
        one, other = dict(enumerate(one)), dict(enumerate(other))
    if isinstance(one, dict) and isinstance(other, dict):
        for name in {**one, **other}:
            if name not in ignored:
                yield from differences(one.get(name, 'missing'), other.get(name, 'missing'), ignored, f'{path} {name!r:.50}')
    else:
        yield f'{path}: {one!r:.200} became {other!r:.200}'


def assert_equal(original, copy, what, ignored=()):
    found = list(differences(original, copy, ignored))
    assert not found, '\n'.join([f'{what} has {len(found)} differences:', *found[:8]])
