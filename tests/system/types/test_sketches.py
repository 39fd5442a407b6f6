"""Count-min sketches, top-k sketches and t-digests: answers, errors, limits, and copies that stay equal."""
import collections
import random
import struct

import pytest

from harness import wait_for
from resp import ReplyError, slot_of
from test_slot_moves import begin_and_stall, wait_for_end

OPTIONS = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes', 'save': '""'}
TOO_MUCH = 'too much work'


@pytest.fixture(scope='module')
def shared_node(module_lab):
    return module_lab.node(OPTIONS)


@pytest.fixture
def node(shared_node):
    shared_node.call('FLUSHALL')
    return shared_node


def pipe(node, commands):
    with node.connect() as connection:
        return connection.call_all(commands)


def refused(node, text, *words):
    before = node.call('DEBUG', 'DIGEST')
    with pytest.raises(ReplyError, match=text):
        node.call(*words)
    assert node.call('DEBUG', 'DIGEST') == before


def skewed_items():
    return random.Random(1).choices([b'item %d' % i for i in range(5000)], [1 / (i + 1) for i in range(5000)], k=30000)


def test_counts_are_never_low_and_rarely_beyond_the_error(node):
    counts = collections.Counter(skewed_items())
    node.call('CMS.INITBYPROB', 'c', 0.002, 0.01)
    node.call('CMS.INCRBY', 'c', *(word for pair in counts.items() for word in pair))
    assert node.call('CMS.INFO', 'c')[1::2] == [1000, 7, 30000]
    errors = [estimate - count for estimate, count in zip(node.call('CMS.QUERY', 'c', *counts), counts.values())]
    assert min(errors) >= 0
    assert sum(error > 0.002 * 30000 for error in errors) <= 0.01 * len(counts)


def test_a_weighted_merge_is_all_or_nothing(node):
    for key, count in (('a', 10), ('WEIGHTS', 3)):
        pipe(node, [('CMS.INITBYDIM', key, 700, 3), ('CMS.INCRBY', key, 'x', count, key, 1)])
    refused(node, 'overflow', 'CMS.MERGE', 'a', 2, 'a', 'WEIGHTS', 'WEIGHTS', 1, -1)
    refused(node, 'overflow', 'CMS.MERGE', 'a', 1, 'a', 'WEIGHTS', 2 ** 63 - 1)
    refused(node, 'keys/weights', 'CMS.MERGE', 'a', 2, 'a', 'a', 'WEIGHTS', 1)  # RedisBloom issue 753: a crash.
    node.call('CMS.MERGE', 'a', 3, 'a', 'WEIGHTS', 'a', 'WEIGHTS', -1, 5, 3)
    assert node.call('CMS.QUERY', 'a', 'x', 'a', 'WEIGHTS') == [35, 2, 5]
    count, = node.call('CMS.INCRBY', 'a', 'x', 2 ** 63 - 1)
    assert isinstance(count, ReplyError) and node.call('CMS.QUERY', 'a', 'x') == [2 ** 32 - 1]
    for name in ('CMS.MERGE', 'TDIGEST.MERGE'):
        assert node.call('COMMAND', 'GETKEYS', name, 'a', 2, 'b', 'c') == [b'a', b'b', b'c']


def test_the_most_frequent_items_are_listed(node):
    items = skewed_items()
    pipe(node, [('TOPK.RESERVE', 't', 20, 200, 5, 0.9), ('TOPK.ADD', 't', *items)])
    listed = node.call('TOPK.LIST', 't', 'WITHCOUNT')
    assert listed[1::2] == sorted(listed[1::2], reverse=True)
    for item, count in collections.Counter(items).most_common(18):
        assert 0.98 * count <= listed[listed.index(item) + 1] <= count


@pytest.mark.parametrize('increment', [1, 7, 300])
def test_a_cell_decays_at_the_stated_rate(node, increment):
    counts = []
    for item in range(60):
        counts += pipe(node, [('TOPK.RESERVE', item, 2, 1, 1, 0.9), ('TOPK.INCRBY', item, 'old', 20),
                              ('TOPK.INCRBY', item, *(item, increment) * (300 // increment)), ('TOPK.COUNT', item, item)])[-1]
    tries = 300 // increment * increment + 1 - sum(counts) / len(counts)
    assert tries == pytest.approx(sum(0.9 ** -count for count in range(1, 21)), rel=0.1)


def test_no_item_is_listed_twice(node):
    """RedisBloom pull request 330: an item whose cells had decayed got a second entry."""
    node.call('TOPK.RESERVE', 't', 12, 3, 2, 0.9)
    for item in random.choices(range(10), k=100):
        listed = pipe(node, [('TOPK.ADD', 't', item), ('TOPK.LIST', 't')])[1]
        assert len(listed) == len(set(listed))


def test_items_are_any_bytes_and_a_wrong_increment_ends_the_reply(node):
    node.call('TOPK.RESERVE', 't', 3, 100, 3, 1)
    assert node.call('TOPK.QUERY', 't', '') == [0]
    *added, error = node.call('TOPK.INCRBY', 't', 'a\0b', 3, 'a\0c', 2, '', 1, 'wrong', -1, 'later', 9)
    assert added == [None] * 3 and isinstance(error, ReplyError)
    node.call('DEBUG', 'RELOAD')
    assert node.call('TOPK.LIST', 't') == [b'a\0b', b'a\0c', b'']
    assert node.call('TOPK.INCRBY', 't', 'new', 5) == [b'']


def test_a_small_digest_is_exact(node):
    pipe(node, [('TDIGEST.CREATE', 'd'), ('TDIGEST.ADD', 'd', 7), ('DEBUG', 'RELOAD')])
    assert node.call('TDIGEST.QUANTILE', 'd', 0, 0.5, 1) == [b'7'] * 3
    node.call('TDIGEST.ADD', 'd', 30, -1, 7)
    assert node.call('TDIGEST.CDF', 'd', '-inf', -1, 7, 8, 'inf') == [b'0', b'0.125', b'0.5', b'0.75', b'1']
    assert node.call('TDIGEST.RANK', 'd', -2, -1, 7, 30, 31) == [-1, 0, 2, 3, 4]
    assert node.call('TDIGEST.REVRANK', 'd', -2, -1, 7, 30, 31) == [4, 3, 2, 0, -1]
    assert node.call('TDIGEST.BYRANK', 'd', 0, 2, 3, 4) == [b'-1', b'7', b'30', b'inf']
    assert node.call('TDIGEST.BYREVRANK', 'd', 0, 2, 3, 4) == [b'30', b'7', b'-1', b'-inf']
    assert node.call('TDIGEST.TRIMMED_MEAN', 'd', 0, 0.3) == b'3'
    refused(node, 'finite', 'TDIGEST.ADD', 'd', 1, 'inf')
    node.call('TDIGEST.RESET', 'd')
    assert pipe(node, [('TDIGEST.MAX', 'd'), ('TDIGEST.CDF', 'd', 1), ('TDIGEST.RANK', 'd', 1)]) == [b'nan', [b'nan'], [-2]]


def test_a_digest_does_not_overflow(node):
    """RedisBloom pull request 565."""
    pipe(node, [('TDIGEST.CREATE', 'd'), ('TDIGEST.ADD', 'd', -1.7e308, 1.7e308), *[('TDIGEST.MERGE', 'd', 1, 'd')] * 52])
    node.call('DEBUG', 'RELOAD')
    refused(node, 'overflow', 'TDIGEST.MERGE', 'd', 1, 'd')
    refused(node, 'overflow', 'TDIGEST.ADD', 'd', 1)
    assert list(map(float, node.call('TDIGEST.QUANTILE', 'd', 0.01, 0.99))) == [-1.7e308, 1.7e308]


def test_sizes_and_work_are_limited(lab):
    node = lab.node({**OPTIONS, 'maxmemory': '100mb'})
    refused(node, 'OOM', 'CMS.INITBYDIM', 'c', 10 ** 8, 2)
    refused(node, 'invalid init', 'CMS.INITBYDIM', 'c', 2 ** 32, 2 ** 32)
    refused(node, 'invalid init', 'CMS.INITBYPROB', 'c', 1e-300, 0.1)
    refused(node, 'OOM', 'TOPK.RESERVE', 't', 10 ** 7)
    refused(node, 'limit', 'TOPK.RESERVE', 't', 1, 2 ** 32 - 1, 2 ** 32 - 1, 1)
    refused(node, 'limit', 'TDIGEST.CREATE', 'd', 'COMPRESSION', 2 ** 62)
    pipe(node, [('CMS.INITBYDIM', 'c', 1, 500000), ('TOPK.RESERVE', 't', 1, 1, 100000, 0.999999),
                ('TDIGEST.CREATE', 'd', 'COMPRESSION', 1000), ('TDIGEST.ADD', 'd', *range(5000))])
    refused(node, TOO_MUCH, 'CMS.INCRBY', 'c', 'x' * 100000, 1)
    refused(node, TOO_MUCH, 'CMS.MERGE', 'c', 3000, *['c'] * 3000)
    refused(node, TOO_MUCH, 'TOPK.ADD', 't', *range(1000))
    refused(node, TOO_MUCH, 'TDIGEST.MERGE', 'd', 3000, *['d'] * 3000)
    # These are ten billion tries.
    assert node.call('TOPK.INCRBY', 't', 'a', 100000, 'b', 100000) == [None, None]
    for position in (-2 ** 63, -2, 0, 8, 2 ** 63 - 1):
        refused(node, 'Bad data', 'CMS.LOADCHUNK', 'c', position, 'x' * 9)
        refused(node, 'Bad data', 'TOPK.LOADCHUNK', 't', position, 'x' * 9)
    refused(node, 'Bad data', 'TDIGEST.LOADCHUNK', 'd', struct.pack('<ddQ', 0, 4999, 0), struct.pack('<dQ', 17, 1))


def fill(node, tag=''):
    """Of each type a small value, and one that is saved and moved in pieces."""
    pipe(node, [('CMS.INITBYDIM', tag + 'c0', 9000, 4), ('CMS.INITBYDIM', tag + 'c1', 9000, 4),
                ('CMS.INITBYPROB', tag + 'c2', 0.1, 0.1),
                ('TOPK.RESERVE', tag + 't0', 5), ('TOPK.RESERVE', tag + 't1', 4000, 500, 3, 0.925),
                ('TOPK.ADD', tag + 't1', *range(3000)), ('TDIGEST.CREATE', tag + 'd0', 'COMPRESSION', 20),
                ('TDIGEST.CREATE', tag + 'd1', 'COMPRESSION', 5000), ('TDIGEST.ADD', tag + 'd1', *range(8000))])
    change(node, tag)


def change(node, tag=''):
    commands = []
    for i in range(200):
        numbers = random.choices(range(300), k=6)
        commands += [('CMS.INCRBY', f'{tag}c{i % 3}', *numbers), ('TOPK.ADD', f'{tag}t{i % 2}', *numbers),
                     ('TDIGEST.ADD', f'{tag}d{i % 2}', *numbers), ('TDIGEST.QUANTILE', tag + 'd0', 0.5)]
        if i % 40 == 0:
            commands += [('CMS.MERGE', tag + 'c0', 2, tag + 'c0', tag + 'c1'), ('TOPK.INCRBY', tag + 't0', *numbers, 'x', 'x'),
                         ('TDIGEST.MERGE', tag + 'd2', 2, tag + 'd0', tag + 'd1')]
    pipe(node, commands + [('COPY', tag + key, tag + key + 'copy', 'REPLACE') for key in ('c2', 't0', 'd0')])


@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_replicas_and_files_equal_their_primary(lab, preamble):
    primary = lab.node({**OPTIONS, 'appendonly': 'yes', 'aof-use-rdb-preamble': preamble})
    replica = lab.node(OPTIONS, workers=4)
    fill(primary)
    replica.follow(primary)
    change(primary)
    primary.call('BGREWRITEAOF')
    change(primary)
    wait_for(lambda: primary.info('persistence')['aof_rewrite_in_progress'] == '0', 'the file is rewritten')
    primary.wait_replicated(replica)
    digest = primary.call('DEBUG', 'DIGEST')
    assert replica.call('DEBUG', 'DIGEST') == digest
    primary.call('DEBUG', 'LOADAOF')
    assert primary.call('DEBUG', 'DIGEST') == digest
    for key in primary.call('KEYS', '*'):
        primary.call('RESTORE', key, 0, replica.call('DUMP', key), 'REPLACE')
    assert primary.call('DEBUG', 'DIGEST') == digest


def test_a_merge_is_replayed_after_its_source_has_expired(lab):
    node = lab.node({**OPTIONS, 'appendonly': 'yes'})
    fill(node)
    merges = [('CMS.MERGE', 'c0', 1, 'c1'), ('TDIGEST.MERGE', 'd0', 1, 'd1')]
    pipe(node, [('MULTI',), ('PEXPIRE', 'c1', 1), ('PEXPIRE', 'd1', 1), *merges, ('EXEC',)])
    wait_for(lambda: node.call('EXISTS', 'c1', 'd1') == 0, 'the sources have expired')
    for merge in merges:
        refused(node, 'does not exist', *merge)
    digest = node.call('DEBUG', 'DIGEST')
    node.call('DEBUG', 'LOADAOF')
    assert node.call('DEBUG', 'DIGEST') == digest


def test_sketches_move_in_pieces_while_they_change(lab):
    cluster = lab.cluster(3, 0, {**OPTIONS, 'cluster-node-timeout': 60000})
    slot = slot_of('b')
    source = cluster.owner_of(slot)
    target = next(node for node in cluster.primaries() if node is not source)
    pipe(source, [('SET', '{b}%d' % i, random.randbytes(50000)) for i in range(300)])
    fill(source, '{b}')
    begin_and_stall(source, target, slot, slot)
    change(source, '{b}')
    digest = source.call('DEBUG', 'DIGEST')
    target.call('CLIENT', 'UNPAUSE')
    wait_for_end(source)
    assert target.call('DEBUG', 'DIGEST') == digest
    assert {f'cmdstat_{name}.loadchunk' for name in ('cms', 'topk', 'tdigest')} <= set(target.info('commandstats'))
