"""Bloom and cuckoo filters. Their error rates are measured by the unit tests in server/types/bloom and cuckoo."""
import math
import os
import random
import string
import struct

import pytest

import harness
from harness import wait_for
from resp import ReplyError, encode, slot_of

OPTIONS = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}
OTHER_DEFAULTS = {'bf-error-rate': '0.2', 'bf-initial-size': 3, 'bf-expansion-factor': 0, 'cf-initial-size': 400,
                  'cf-bucket-size': 200, 'cf-max-iterations': 1, 'cf-expansion-factor': 0, 'cf-max-expansions': 1}
KINDS = pytest.mark.parametrize('kind', ['BF', 'CF'])


@pytest.fixture(scope='module')
def shared_node(module_lab):
    return module_lab.node(OPTIONS)


@pytest.fixture
def node(shared_node):
    shared_node.call('FLUSHALL')
    return shared_node


def refused(node, text, *words):
    with pytest.raises(ReplyError, match=text):
        node.call(*words)


def digest(node):
    return node.call('DEBUG', 'DIGEST')


def chunks(node, kind, key):
    position, chunk = node.call(kind + '.SCANDUMP', key, 0)
    while position != 0:
        yield position, chunk
        position, chunk = node.call(kind + '.SCANDUMP', key, position)


def bloom_header(bits=64, size=None, items=0, rate=0.1, probes=4, per_item=4.8, capacity=9, exponent=0, layers=1, flags=5):
    layer = struct.pack('<QQQddIQB', bits // 8 if size is None else size, bits, items, rate, per_item, probes, capacity, exponent)
    return struct.pack('<QIII', 0, layers, flags, 2) + layer * layers


def cuckoo_header(buckets=4, tables=1, bucket_size=2, iterations=20, expansion=1):
    return struct.pack('<QQQQHHH', 1, buckets, 0, tables, bucket_size, iterations, expansion)


def payload(name, version, *items):
    letters = string.ascii_uppercase + string.ascii_lowercase + string.digits + '-_'
    body = b'\x07\x81' + struct.pack('>Q', sum(letters.index(c) << 58 - 6 * i for i, c in enumerate(name)) + version)
    for item in items:
        if isinstance(item, bytes):
            body += b'\x05\x80' + struct.pack('>I', len(item)) + item
        else:
            body += b'\x04' + struct.pack('<d', item) if isinstance(item, float) else b'\x02\x81' + struct.pack('>Q', item)
    body += b'\x00\x09\x00'
    crc = 0
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95ac9329ac4bc9b5 if crc & 1 else 0)
    return body + struct.pack('<Q', crc)


def fill(node):
    node.call('BF.INSERT', '{f}BF', 'CAPACITY', 1000, 'EXPANSION', 1000, 'ITEMS', *range(3000))
    node.call('CF.RESERVE', '{f}CF', 1000, 'EXPANSION', 2000)
    node.call('CF.INSERT', '{f}CF', 'ITEMS', *range(3000))
    node.call('CF.RESERVE', '{f}empty', 300000)
    node.call('PEXPIREAT', '{f}BF', 4000000000000)


def change(node, seed):
    chance = random.Random(seed)
    with node.connect() as connection:
        for _ in range(600):
            bloom, cuckoo = 'b%d' % chance.randrange(30), 'c%d' % chance.randrange(30)
            items = [chance.randrange(40) for _ in range(12)]
            connection.send(*chance.choice([
                ('BF.ADD', bloom, items[0]), ('BF.MADD', bloom, *items), ('BF.RESERVE', bloom, 0.03, 5, 'NONSCALING'),
                ('BF.INSERT', bloom, 'CAPACITY', 2, 'ITEMS', *items), ('BF.RESERVE', 'nonscaling', 0.1, 5),
                ('CF.ADD', cuckoo, items[0]), ('CF.ADDNX', cuckoo, items[0]), ('CF.RESERVE', cuckoo, 8, 'EXPANSION', 0),
                ('CF.INSERT', cuckoo, 'CAPACITY', 4, 'ITEMS', *items), ('CF.INSERTNX', cuckoo, 'ITEMS', *items),
                ('CF.DEL', cuckoo, items[0]), ('CF.COMPACT', cuckoo), ('CF.LOADCHUNK', cuckoo, 3, 'ab'),
                ('BF.LOADCHUNK', bloom, 3, 'ab'), ('COPY', chance.choice([bloom, cuckoo]), 'copy%d' % items[0]),
                ('DEL', bloom, cuckoo)]))
            connection.read()


def test_replies_in_both_protocols(node):
    assert node.call('BF.MADD', 'b', 'x', '', 'x') == [1, 1, 0]
    assert node.call('BF.INFO', 'b', 'items') == [2]
    assert node.call('CF.INSERT', 'c', 'ITEMS', 'x', 'x') == [1, 1]
    assert node.call('BF.MEXISTS', 'c', 'x') == node.call('CF.MEXISTS', 'b', 'x') == [0]
    refused(node, 'WRONGTYPE', 'BF.ADD', 'c', 'x')
    refused(node, 'WRONGTYPE', 'CF.INFO', 'b')
    with node.connect() as connection:
        connection.call('HELLO', 3)
        assert connection.call('BF.EXISTS', 'b', '') is True
        assert connection.call('BF.INFO', 'b', 'capacity') == {b'Capacity': 100}
        assert connection.call('CF.DEL', 'c', 'x') is True
        assert connection.call('CF.COUNT', 'c', 'x') == 1
        assert repr(connection.call('CF.INSERT', 'c', 'ITEMS', 'y')) == '[True]'
        assert repr(connection.call('CF.INSERTNX', 'c', 'ITEMS', 'y', 'z')) == '[0, 1]'


def test_wrong_arguments_create_nothing(node):
    for text, line in [('syntax', 'BF.RESERVE k 0.99 1 EXPANSION 0 NOSCALING'), ('syntax', 'CF.RESERVE k 9 BUCKETS 1'),
                       ('Unknown', 'BF.INSERT k CAP 5 ITEMS a'), ('Capacity', 'CF.INSERT k CAPACITY -1 ITEMS a'),
                       ('error rate', 'BF.RESERVE k 5e-324 1'), ('4 GB', 'BF.RESERVE k 1e-300 1073741824'),
                       ('wrong number', 'BF.DEBUG'), ('wrong number', 'CF.COMPACT'), ('wrong number', 'CF.DEBUG k k')]:
        refused(node, text, *line.split())
    assert node.call('DBSIZE') == 0


def test_a_filter_without_expansion_gets_full(node):
    node.call('BF.RESERVE', 'b', 0.99, 1, 'EXPANSION', 0)
    added, error = node.call('BF.INSERT', 'b', 'ITEMS', *range(12))
    assert added == 1 and 'full' in str(error)
    node.call('CF.RESERVE', 'c', 4, 'EXPANSION', 0)
    assert node.call('CF.INSERT', 'c', 'ITEMS', *range(50)).count(-1) == 46
    refused(node, 'full', 'CF.ADD', 'c', 'more')


@KINDS
def test_chunks_payloads_and_copies_give_the_same_filter(node, kind):
    fill(node)
    key = '{f}' + kind
    node.call('PERSIST', key)
    for position, chunk in chunks(node, kind, key):
        node.call(kind + '.LOADCHUNK', 'chunks', position, chunk)
    node.call('RESTORE', 'restored', 0, node.call('DUMP', key))
    node.call('COPY', key, 'copy')
    for position in (-2 ** 63, -1, 0, 2, 2 ** 32 + 4, 2 ** 63 - 1):
        refused(node, '.', kind + '.LOADCHUNK', 'chunks', position, 'abc')
    assert node.call(kind + '.SCANDUMP', key, 2 ** 63 - 1)[0] == 0
    assert len(set(node.call('DEBUG', 'DIGEST-VALUE', key, 'chunks', 'restored', 'copy'))) == 1
    assert all(node.call(kind + '.MEXISTS', 'chunks', *range(3000)))
    assert 1 << 20 < node.call('MEMORY', 'USAGE', key) < 3 << 20


def test_impossible_headers_are_refused(node):
    for fields in [{'bits': 0}, {'bits': 65}, {'bits': 2 ** 63}, {'size': 1}, {'items': 1}, {'rate': math.nan}, {'rate': 0},
                   {'probes': 5}, {'probes': 693147181, 'per_item': 1e9}, {'capacity': 0}, {'exponent': 7}, {'exponent': 64},
                   {'layers': 0}, {'layers': 2000}, {'flags': 21}]:
        refused(node, 'bad data', 'BF.LOADCHUNK', 'b', 1, bloom_header(**fields))
    for fields in [{'buckets': 0}, {'buckets': 3}, {'buckets': 2 ** 63}, {'tables': 0}, {'tables': 2 ** 32 + 1},
                   {'bucket_size': 0}, {'bucket_size': 256}, {'expansion': 3}, {'tables': 2, 'expansion': 0},
                   {'iterations': 0}, {'tables': 70, 'expansion': 2}]:
        refused(node, 'Invalid header', 'CF.LOADCHUNK', 'c', 1, cuckoo_header(**fields))
    refused(node, 'OOM', 'CF.LOADCHUNK', 'c', 1, cuckoo_header(buckets=2 ** 30, tables=60000))
    node.call('BF.LOADCHUNK', 'b', 1, bloom_header())
    node.call('CF.LOADCHUNK', 'c', 1, cuckoo_header())


def test_old_encodings_load_and_broken_payloads_do_not(node):
    layer = (13, 0.1, 4, 4.8, 64, 6, bytes(8), 0)
    for version, head, width in [(1, (0, 1), 32), (2, (0, 1, 0), 32), (3, (0, 1, 4), 64), (4, (0, 1, 4, 2), 64)]:
        node.call('RESTORE', version, 0, payload('MBbloom--', version, *head, *layer))
        node.call('BF.MADD', version, *range(30))
        assert b'bits:256 hashes:5 hashwidth:%d' % width in node.call('BF.DEBUG', version)[2]
    node.call('CF.INSERT', 'c', 'CAPACITY', 8, 'ITEMS', *range(20))
    tables = [chunk for _, chunk in chunks(node, 'CF', 'c')][1:]
    node.call('RESTORE', 'old', 0, payload('MBbloomCF', 3, len(tables), 4, 20, *tables))
    assert node.call('DUMP', 'old') == node.call('DUMP', 'c')
    for items in [('MBbloom--', 5, 0, 1, 4, 2, *layer), ('MBbloom--', 1, 0, 2, *layer), ('MBbloom--', 1, 0, 2 ** 60),
                  ('MBbloom--', 1, 0, 1, *layer[:6], b'short', 0), ('MBbloomCF', 3, 1, 2 ** 30, 0, b'short'),
                  ('MBbloomCF', 4, 1, 4, 0, 0, 2, 20, 1, 8, bytes(16))]:
        refused(node, 'Bad data', 'RESTORE', 'broken', 0, payload(*items))


def test_the_work_of_one_command_is_bounded(node):
    node.call('CF.RESERVE', 'c', 4, 'MAXITERATIONS', 65535, 'EXPANSION', 0)
    replies = node.call('CF.INSERT', 'c', 'ITEMS', *range(5000))
    assert len(replies) < 300 and 'too much work' in str(replies[-1])
    node.call('CF.LOADCHUNK', 'long', 1, cuckoo_header(tables=65536))
    refused(node, 'too much work', 'CF.MEXISTS', 'long', *range(300))


def test_a_replica_with_other_options_has_the_same_filters(lab):
    primary, replica = lab.node(OPTIONS), lab.node({**OPTIONS, **OTHER_DEFAULTS, 'propagation-error-behavior': 'panic'})
    fill(primary)
    replica.follow(primary)
    change(primary, 1)
    primary.wait_replicated(replica)
    assert digest(replica) == digest(primary)
    refused(replica, 'READONLY', 'CF.COMPACT', '{f}CF')
    primary.call('DEBUG', 'RELOAD')
    assert digest(replica) == digest(primary)


@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_a_log_gives_the_same_filters_under_other_options(lab, preamble):
    node = lab.node({**OPTIONS, 'appendonly': 'yes', 'aof-use-rdb-preamble': preamble})
    fill(node)
    change(node, 2)
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    change(node, 3)
    before = digest(node)
    node.call('CONFIG', 'SET', *[word for pair in OTHER_DEFAULTS.items() for word in pair])
    node.call('CONFIG', 'REWRITE')
    node.restart()
    assert [node.call('CONFIG', 'GET', name)[1].decode() for name in OTHER_DEFAULTS] == list(map(str, OTHER_DEFAULTS.values()))
    assert digest(node) == before


def test_a_log_of_redisbloom_is_read_as_loosely_as_there(lab):
    node = lab.node({'appendonly': 'yes', 'propagation-error-behavior': 'panic'}, start=False)
    lines = ['BF.RESERVE NonScaling 0.001 1', 'BF.MADD NonScaling x y z', 'BF.ADD NonScaling y', 'BF.RESERVE a 0.1 7 NOSCALING',
             'BF.INSERT b cap 9 err 0.1 exp 3 item x']
    with open(os.path.join(node.folder, 'appendonly.aof'), 'wb') as log:
        log.write(b''.join(encode(*line.split()) for line in lines))
    node.start()
    assert [node.call('BF.INFO', key)[1::2] for key in ('NonScaling', 'a', 'b')] == [
        [1, 104, 1, 1, None], [7, 104, 1, 0, 2], [9, 104, 1, 1, 3]]
    assert node.info('errorstats') == {}


@pytest.mark.parametrize('policy', ['noeviction', 'allkeys-lru'])
def test_what_exceeds_maxmemory_is_refused_and_not_propagated(lab, policy):
    primary, replica = lab.node({**OPTIONS, 'maxmemory': '64mb', 'maxmemory-policy': policy}), lab.node(OPTIONS)
    replica.follow(primary)
    refused(primary, 'OOM', 'BF.RESERVE', 'b', 0.01, 10 ** 8)
    refused(primary, 'OOM', 'BF.LOADCHUNK', 'b', 1, bloom_header(bits=2 ** 22, layers=200))
    refused(primary, 'OOM', 'CF.INSERT', 'c', 'CAPACITY', 10 ** 8, 'ITEMS', 'x')
    assert primary.call('DBSIZE') == 0
    assert 'OOM' in str(primary.call('BF.INSERT', 'b', 'CAPACITY', 2000, 'EXPANSION', 32768, 'ITEMS', *range(3000))[-1])
    primary.call('CF.RESERVE', 'c', 4096, 'EXPANSION', 32768)
    assert 'OOM' in str(primary.call('CF.INSERT', 'c', 'ITEMS', *['same'] * 9)[4])
    refused(primary, 'OOM', 'CF.ADD', 'c', 'same')
    primary.wait_replicated(replica)
    assert replica.call('DBSIZE') == 2 and digest(replica) == digest(primary)
    assert 'OOM' in str(primary.call('CF.INSERT', 'small tables', 'CAPACITY', 500000, 'ITEMS', *['same'] * 1000)[-1])


def test_a_payload_is_checked_against_maxmemory(lab):
    node = lab.node({'maxmemory': '64mb'})
    node.call('CF.RESERVE', 'c', 2 ** 25)
    refused(node, 'OOM', 'RESTORE', 'second', 0, node.call('DUMP', 'c'))


def test_the_log_has_copies_that_are_longer_than_an_argument_may_be(lab):
    node = lab.node({**OPTIONS, 'appendonly': 'yes', 'proto-max-bulk-len': '1mb'})
    fill(node)
    node.call('COPY', '{f}CF', 'copy')
    before = digest(node)
    node.restart()
    assert digest(node) == before


def test_the_initial_size_must_hold_two_buckets(lab, node):
    refused(node, 'twice', 'CONFIG', 'SET', 'cf-initial-size', 3)
    assert node.call('CONFIG', 'GET', 'cf-initial-size')[1] == b'1024'
    with pytest.raises(harness.StartFailed):
        lab.node({'cf-initial-size': 100, 'cf-bucket-size': 51})


def test_filters_move_with_their_slot(lab):
    cluster = lab.cluster(3, 0, OPTIONS)
    slot = slot_of('f')
    source = cluster.owner_of(slot)
    target = next(node for node in cluster.nodes if node is not source)
    fill(source)
    before = digest(source)
    source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
    wait_for(lambda: source.call('DBSIZE') == 0 and digest(target) == before, 'the filters have moved')


def test_the_tables_of_a_cuckoo_filter_have_a_limit(lab):
    node = lab.node({'cf-max-expansions': 3})
    with pytest.raises(ReplyError, match='Maximum expansions'):
        for _ in range(100):
            node.call('CF.ADD', 'f', 'the same')
    assert node.call('CF.INFO', 'f')[4:6] == [b'Number of filters', 3]
