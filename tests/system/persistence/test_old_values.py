"""A snapshot gets a value before anything changes it: a command of any type, or the expiry of a field.

Builds with debug assertions also compare each saved value with a fingerprint (server/snapshot/pass_check.c).
"""
import json
import os
import pathlib
import random
import shutil
import struct
import sys

import pytest

from harness import ROOT, built, is_stand_in, run, wait_for
from resp import ReplyError

sys.path.append(os.path.join(ROOT, 'tests', 'random'))

import grammar  # noqa: E402
import module_arguments  # noqa: E402

pytestmark = pytest.mark.skipif(is_stand_in(), reason='asks for options of Dunlin')

CHECK_RDB = built('tools/check/dunlin-check-rdb')
SEED = 1
HELD = 60_000_000  # rdb-key-save-delay at which a snapshot stands still after its first key.
NO_EXPIRY = {'replicaof': '127.0.0.1 1'}  # A replica deletes nothing by itself.
FAR_MS = 4102444800000


def wait_saved(node):
    wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'the save has ended', 60)
    assert node.info('persistence')['rdb_last_bgsave_status'] == 'ok'


def release_save(node):
    node.call('CONFIG', 'SET', 'rdb-key-save-delay', 0)
    wait_saved(node)


def begin_held_save(node):
    """Starts a save that stops in database 0. Returns the digest of the data at that moment."""
    node.call('SET', 'first', 1)
    node.call('CONFIG', 'SET', 'rdb-key-save-delay', HELD)
    with node.connect() as connection:
        for words in (['MULTI'], ['DEBUG', 'DIGEST'], ['BGSAVE']):
            connection.call(*words)
        return connection.call('EXEC')[0]


def expiry_times_in(path):
    """The expiry time of each field of the hash `h`, from a dump in Redis's format without compression."""
    data = pathlib.Path(path).read_bytes()
    at = data.index(b'\x18\x01h') + 3

    def length():
        nonlocal at
        first = data[at]
        size = {0x80: 5, 0x81: 9}.get(first, 1 + (first >> 6))
        at += size
        return int.from_bytes(data[at - size:at], 'big') & (0x3fff if size == 2 else (1 << 8 * max(size - 1, 1)) - 1)

    def text():
        nonlocal at
        size = length()
        at += size
        return data[at - size:at]

    base_ms = int.from_bytes(data[at:at + 8], 'little')
    at += 8
    times = {}
    for _ in range(length()):
        distance, field, _ = length(), text(), text()
        times[field] = base_ms + distance - 1 if distance else None
    return times


@pytest.mark.parametrize('later_fields', [0, 40])
def test_fields_that_expire_during_a_save_keep_their_times(lab, later_fields):
    node = lab.node({'enable-debug-command': 'yes', 'rdb-dialect': 'redis', 'rdbcompression': 'no'})
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    past_ms = 1700000000000
    times = {b'kept': None, **{b'past%d' % i: past_ms + i for i in range(3)},
             **{b'late%d' % i: FAR_MS + i for i in range(later_fields)}}
    with node.connect() as connection:
        connection.call('SELECT', 1)
        node.call('CONFIG', 'SET', 'import-mode', 'yes')  # Accepts a time that has passed.
        for field, at_ms in times.items():
            connection.call('HSETEX', 'h', *(['PXAT', at_ms] if at_ms else []), 'FIELDS', 1, field, 'v')
        node.call('CONFIG', 'SET', 'import-mode', 'no')
    begin_held_save(node)
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
    wait_for(lambda: node.info('stats')['expired_fields'] == '3', 'the fields have expired')
    release_save(node)
    assert expiry_times_in(os.path.join(node.folder, 'dump.rdb')) == times


def test_a_file_in_the_format_of_redis_has_no_time_that_redis_refuses(lab):
    node = lab.node({'rdb-dialect': 'redis', 'rdbcompression': 'no'})
    for field, at_ms in (('later', 2 ** 60), ('late', 2 ** 48), ('soon', FAR_MS)):
        node.call('HSETEX', 'h', 'PXAT', at_ms, 'FIELDS', 1, field, 'v')
    node.call('SAVE')
    times = expiry_times_in(os.path.join(node.folder, 'dump.rdb'))
    assert times == {b'later': 2 ** 48 - 1, b'late': 2 ** 48 - 1, b'soon': FAR_MS}


def misdated_dump(base_ms, times):
    """As version 0.2.0 wrote a hash whose earliest fields had just expired: against a base that is too late."""
    fields = b''.join(b'\x81' + struct.pack('>Q', (at_ms - base_ms + 1) % 2 ** 64 if at_ms else 0)
                      + bytes([len(field)]) + field + b'\x01v' for field, at_ms in times.items())
    return b'REDIS0014\xfe\x00\x18\x01h' + struct.pack('<q', base_ms) + bytes([len(times)]) + fields + b'\xff' + bytes(8)


@pytest.mark.parametrize('base_ms', [2 ** 63 - 1, FAR_MS + 500])
@pytest.mark.parametrize('name', ['dump.rdb', 'appendonly.aof'])
def test_files_of_0_2_0_with_a_wrong_base_load_and_are_repaired(lab, base_ms, name):
    times = {b'kept': None, b'over': 1700000000000, b'a': FAR_MS, b'b': FAR_MS + 7}
    node = lab.node({'appendonly': 'yes' if name.endswith('aof') else 'no', 'rdb-dialect': 'redis'}, start=False)
    path = pathlib.Path(node.folder, name)
    path.write_bytes(misdated_dump(base_ms, times))
    assert "3 hash fields have an expiry time that Redis and Dunlin 0.2.0 can't read" in run(CHECK_RDB, path).stdout
    node.start()
    assert node.call('HPEXPIRETIME', 'h', 'FIELDS', 4, *times) == [-1, -2, FAR_MS, FAR_MS + 7]
    node.call('SAVE')
    assert json.loads(run(CHECK_RDB, '--json', os.path.join(node.folder, 'dump.rdb')).stdout)['misdated_fields'] == 0


FILL = """for _, n in ipairs({'0', '1'}) do
    redis.call('SET', 's' .. n, n == '0' and '17' or 'some text')
    redis.call('PFADD', 'p' .. n, 'a', 'b', n)
    redis.call('ARSET', 'r' .. n, 0, 'a', 'b', 'c', '1')
    for i, member in ipairs({'a', 'b', 'c', '0', '1', '2'}) do
        redis.call('RPUSH', 'l' .. n, member)
        redis.call('SADD', 'e' .. n, member)
        redis.call('ZADD', 'z' .. n, i, member)
        redis.call('HSET', 'h' .. n, member, i)
        redis.call('XADD', 'x' .. n, i .. '-1', 'f', member)
        redis.call('VADD', 'v' .. n, 'VALUES', 2, i, 1, member)
    end
    redis.call('XGROUP', 'CREATE', 'x' .. n, 'g', '0')
    redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 5, 'STREAMS', 'x' .. n, '>')
end
redis.call('HEXPIRE', 'h1', 1000, 'FIELDS', 2, 'a', '1')
redis.call('EXPIRE', 's1', 1000)"""
DATABASES = 60  # Each has one command's keys. All fit into the sample of the assertion.
TRIES = 12


@pytest.mark.parametrize('entries_max', [128, 2])
def test_every_command_on_keys_leaves_the_snapshot_its_old_values(lab, entries_max):
    print('seed', SEED)
    rng = random.Random(SEED)
    limits = ('hash-max-listpack-entries', 'zset-max-listpack-entries', 'set-max-listpack-entries', 'list-max-listpack-size',
              'stream-node-max-entries')
    node = lab.node({'enable-debug-command': 'yes', 'databases': DATABASES + 2, **dict.fromkeys(limits, entries_max)})
    reader = lab.node({'enable-debug-command': 'yes', **NO_EXPIRY})

    def key(kind):
        prefix = command.group if command.group in module_arguments.VALUES else kind or rng.choice('sezhlxprv')
        return prefix.encode() + rng.choice([b'0', b'1'])

    maker = grammar.Maker(rng, key, disorder=0)
    with node.connect() as connection:
        commands = [command for name, command in sorted(grammar.read_commands(connection).items())
                    if command.group not in ('server', 'connection', 'cluster', 'pubsub', 'transactions', 'scripting', 'sentinel')
                    and name not in ('migrate', 'wait', 'waitaof')]
        assert len(commands) > 200
        for first in range(0, len(commands), DATABASES):
            batch = list(enumerate(commands[first:first + DATABASES], 1))
            connection.call('FLUSHALL')
            for db, command in batch:
                connection.call('SELECT', db)
                connection.call('EVAL', FILL, 0)
                for n in (0, 1) if command.group in module_arguments.VALUES else ():
                    connection.call_all(module_arguments.opening(command.group, f'{command.group}{n}', entries_max == 2))
            digest = begin_held_save(node)
            for db, command in batch:
                connection.call('SELECT', db)
                for _ in range(TRIES):
                    # A transaction keeps blocking commands from waiting.
                    for words in (['MULTI'], maker.line(command), ['EXEC']):
                        connection.send(*words)
                    replies = [connection.read() for _ in range(3)]
                    assert isinstance(replies[-1], (list, ReplyError))
            assert node.info('persistence')['rdb_bgsave_in_progress'] == '1'
            assert node.call('DEBUG', 'DIGEST') != digest
            release_save(node)
            shutil.copy(os.path.join(node.folder, 'dump.rdb'), reader.folder)
            reader.call('DEBUG', 'RELOAD', 'NOSAVE')
            assert reader.call('DEBUG', 'DIGEST') == digest
