#!/usr/bin/python3
"""usage: tests/peers/encoding_limits.py [--huge] SERVER...

Exchanges values of every type with each server, given by the path of its binary. The values have all lengths, integers and
counts near a limit of an encoding. They go both ways: as a dump file, by DUMP and RESTORE, by MIGRATE and by a full
synchronisation. They are read forwards and backwards, with the default limits of listpacks and with raised ones.

--huge tests only the limit at 256 MB instead, which needs 4 GB of memory. The status is 1 after a difference.
"""
import argparse
import marshal
import os
import shutil
import sys
import zlib

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system'))

import harness  # noqa: E402
from resp import ReplyError, encode  # noqa: E402

OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0, 'save': '""'}
RAISED = {'list-max-listpack-size': -5, 'stream-node-max-bytes': 0, 'stream-node-max-entries': 0, 'set-max-intset-entries': 1024,
          **{f'{kind}-max-listpack-{limit}': value for kind in ('hash', 'zset', 'set')
             for limit, value in (('value', 1 << 29), ('entries', 1024))}}
FAR_MS = 4102444800000
END = b'end of the replies'


def near(limits, below=1, above=1):
    return sorted({number for limit in limits for number in range(limit - below, limit + above + 1)})


# An entry of a listpack has up to 5 bytes before its text and 3 after it, and the listpack adds 7.
LENGTHS = near([1, 20, 32, 44, 256, 512, 1024, 32768, 65536]) + near([64, 128], 4) + near([4096, 8192, 16384], 16)
LONG_LENGTHS = near([(1 << 21) - 6])
HUGE_LENGTHS = near([(1 << 28) - 6])
INTEGERS = near([0, 13, *(sign << bits for sign in (1, -1) for bits in (7, 8, 12, 13, 15, 16, 23, 24, 31, 32, 53, 63, 64))])
COUNTS = near([2, 64, 100, 128, 256, 512])
LONG_COUNTS = near([16384], 1, 0)  # The length of an RDB grows to 32 bits.
NODE_COUNTS = near([13106])  # A stream's node with so many entries has 65,535 elements, which its header can't count.

# How to store a list of elements under a key.
WRITERS = {
    'string': lambda key, items: [('MSET', *(word for at, item in enumerate(items) for word in (f'{key} {at}', item)))],
    'list': lambda key, items: [('RPUSH', key, *items)],
    'set': lambda key, items: [('SADD', key, *items)],
    'zset': lambda key, items: [('ZADD', key, *(word for at, item in enumerate(items) for word in (at, item)))],
    'hash name': lambda key, items: [('HSET', key, *(word for item in items for word in (item, 'v')))],
    'hash value': lambda key, items: [('HSET', key, *(word for pair in enumerate(items) for word in pair))],
    'stream value': lambda key, items: [('XADD', key, f'{at + 1}-0', 'f', item) for at, item in enumerate(items)],
    'stream name': lambda key, items: [('XADD', key, f'1-{at + 1}', item, 'v') for at, item in enumerate([*items[1:], *items])],
    'stream group': lambda key, items: [
        *WRITERS['stream value'](key, items), ('XGROUP', 'CREATE', key, items[len(items) // 2], 0),
        ('XREADGROUP', 'GROUP', items[len(items) // 2], items[len(items) // 2], 'STREAMS', key, '>'),
        ('XDEL', key, f'{len(items) // 2 + 1}-0')],
    'timed hash': lambda key, items: [*WRITERS['hash value'](key, items), ('HPEXPIREAT', key, FAR_MS, 'FIELDS', 1, 0)],
    'array': lambda key, items: [('ARSET', key, 0, *items)],
}
NEEDS = {'timed hash': 'HPEXPIREAT', 'array': 'ARSET'}
LISTPACK_KINDS = ('list', 'set', 'zset', 'hash value', 'stream value')


def around(length):
    return [b'a', b'm' * length, b'z']


def sweep(kinds, is_raised):
    """The commands that create all values."""
    commands = [('SET', b'k' * length, 'v') for length in LENGTHS]
    for kind in kinds:
        write = WRITERS[kind]
        for length in LENGTHS:
            commands += write(f'{kind} of {length} bytes', around(length))
        for length in near([16378]):
            commands += write(f'{kind} of only {length} bytes', [b'm' * length])
        for number in INTEGERS:
            commands += write(f'{kind} of {number}', [1, number])
        for count in COUNTS if kind != 'string' else []:
            commands += write(f'{kind} of {count} numbers', list(range(count)))
        for count in COUNTS if kind in LISTPACK_KINDS else []:
            commands += write(f'{kind} of {count} texts', [f't{at}' for at in range(count)])
        for length in LONG_LENGTHS if is_raised and kind in LISTPACK_KINDS else []:
            commands += write(f'{kind} of {length} bytes', around(length))
        for count in LONG_COUNTS if not is_raised and kind in LISTPACK_KINDS[:-1] else []:
            commands += write(f'{kind} of {count} numbers', list(range(count)))
    for count in NODE_COUNTS if is_raised else []:
        commands += WRITERS['stream value'](f'stream value of {count} numbers', [0] * count)
    for number in INTEGERS:
        commands.append(('ZADD', f'zset with the score {number}', number, 'm', 1, 'n'))
        if 1 < number < 1 << 64:
            commands += [('XADD', f'stream with the id {number}', name, 'f', 'v') for name in ('1-1', f'{number}-{number}')]
    return commands


def unparsed(connection, *commands):
    """The bytes of the replies. Parsing them would take most of this program's time."""
    connection.send_raw(b''.join(encode(*command) for command in (*commands, ('ECHO', END))))
    replies = bytearray()
    while not replies.endswith(END + b'\r\n'):
        if not (piece := connection.socket.recv(1 << 20)):
            raise ConnectionError('the server has closed the connection')
        replies += piece
    return bytes(replies)


def pairs(flat):
    return [list(pair) for pair in zip(flat[::2], flat[1::2])]


def read_value(connection, key):
    """Servers parse a listpack when they walk it, so this walks it in both directions."""
    call, kind = connection.call, connection.call('TYPE', key)
    if kind == b'list':
        return unparsed(connection, ('LRANGE', key, 0, -1), ('LPOS', key, 'absent', 'RANK', -1))
    if kind == b'set':
        return sorted(call('SMEMBERS', key))
    if kind == b'zset' and b'score' in key:  # Servers print large scores differently.
        return [float(score) for score in call('ZMSCORE', key, 'm', 'n')]
    if kind == b'zset':
        return unparsed(connection, ('ZRANGE', key, 0, -1, 'WITHSCORES'), ('ZREVRANGE', key, 0, -1))
    if kind == b'hash':
        return [sorted(pairs(call('HGETALL', key))), key.startswith(b'timed') and call('HPEXPIRETIME', key, 'FIELDS', 1, 0)]
    if kind == b'stream':
        info = dict(pairs(call('XINFO', 'STREAM', key)))
        return [unparsed(connection, ('XRANGE', key, '-', '+'), ('XREVRANGE', key, '+', '-')),
                [info[name] for name in (b'last-generated-id', b'entries-added', b'max-deleted-entry-id')],
                [[group[1], call('XPENDING', key, group[1])] for group in call('XINFO', 'GROUPS', key)]]
    if kind == b'array':
        return call('ARGETRANGE', key, 0, call('ARLEN', key))
    return call('GET', key)


def picture(node):
    with node.connect(timeout=120) as connection:
        return {key: zlib.crc32(marshal.dumps(read_value(connection, key), 0)) for key in connection.call('KEYS', '*')}


def by_file(source, target):
    source.call('SAVE', timeout=120)
    shutil.copy(os.path.join(source.folder, 'dump.rdb'), os.path.join(target.folder, 'dump.rdb'))
    target.call('DEBUG', 'RELOAD', 'NOSAVE', timeout=120)


def by_payloads(source, target):
    with source.connect(timeout=120) as giver, target.connect(timeout=120) as taker:
        for key in giver.call('KEYS', '*'):
            taker.call('RESTORE', key, 0, giver.call('DUMP', key))


def by_migrate(source, target):
    source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 120000, 'COPY', 'KEYS', *source.call('KEYS', '*'), timeout=120)


def by_synchronisation(source, target):
    target.follow(source, timeout=120)
    target.call('REPLICAOF', 'NO', 'ONE')


def report(what, expected, node, move=lambda: None):
    try:
        move()
        found = picture(node)
    except (ReplyError, OSError, AssertionError) as error:
        print(f'  {what}: FAILED with {error!r:.200}\n{node.log_tail(5)}')
        return False
    wrong = sorted(key[:60] for key in {*expected, *found} if expected.get(key) != found.get(key))
    print(f'  {what}: ' + (f'{len(wrong)} keys DIFFER: {wrong[:8]}' if wrong else f'same, {len(found)} keys'))
    return not wrong


def knows(node, command):
    return node.call('COMMAND', 'INFO', command) != [None]


def file_options(peer):
    """What the manual tells an operator to set for this reader of files and payloads."""
    info = peer.info('server')
    if 'dunlin_version' in info:
        return {}
    is_valkey = 'valkey_version' in info
    release = tuple(int(part) for part in info['valkey_version' if is_valkey else 'redis_version'].split('.')[:3])
    ranges = [((9, 1, 0), (9, 1, 2))] if is_valkey else [((8, 8, 0), (8, 8, 4)), ((8, 10, 0), (8, 10, 3))]
    is_narrow = any(first <= release <= last for first, last in ranges)
    return {**({} if is_valkey else {'rdb-dialect': 'redis'}), **({'rdb-stream-backlen': 'narrow'} if is_narrow else {})}


def exchange(lab, binary, limits, make_commands):
    peer, replica = lab.node(OPTIONS, binary=binary), lab.node(OPTIONS, binary=binary)
    ours = lab.node({**OPTIONS, **file_options(peer)}, workers=2)
    for node in peer, replica, ours:
        for name, value in limits.items():
            if node.call('CONFIG', 'GET', name):
                node.call('CONFIG', 'SET', name, value)
    commands = make_commands([kind for kind in WRITERS if knows(peer, NEEDS.get(kind, 'GET'))])
    good = True
    for direction, source, target in ('from', peer, ours), ('to', ours, peer):
        source.call('FLUSHALL')
        with source.connect(timeout=120) as connection:
            connection.call_all(commands)
        expected = picture(source)
        for move in by_file, by_payloads, by_migrate, by_synchronisation:
            target.call('FLUSHALL')
            # A replica of Dunlin gets what RESTORE propagates.
            has_replica = target is ours and move is by_payloads
            if has_replica:
                replica.follow(ours)
            what = f'{direction} it, {move.__name__.replace("_", " ")}'
            good &= report(what, expected, target, lambda: move(source, target))
            if has_replica:
                good &= report(f'{what}, on a replica', expected, replica, lambda: ours.wait_replicated(replica, timeout=120))
                replica.kill()
            if not target.is_running():
                return False
    peer.kill()
    ours.kill()
    return good


def compare(lab, binary, is_huge):
    if is_huge:
        rounds = {f'{kind} of {length} bytes': (RAISED, lambda _, kind=kind, length=length: WRITERS[kind]('k', around(length)))
                  for kind in LISTPACK_KINDS for length in HUGE_LENGTHS}
    else:
        rounds = {'default limits': ({}, lambda kinds: sweep(kinds, False)),
                  'raised limits': (RAISED, lambda kinds: sweep(kinds, True))}
    good = True
    for name, (limits, make_commands) in rounds.items():
        print(f'{binary}, {name}')
        good = exchange(lab, binary, limits, make_commands) and good
    return good


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument('--huge', action='store_true')
    parser.add_argument('servers', nargs='+')
    arguments = parser.parse_args()
    lab, failed = harness.Lab(harness.Ports(), 'encoding-limits'), True
    try:
        failed = not all([compare(lab, binary, arguments.huge) for binary in arguments.servers])
    finally:
        lab.close(failed)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
