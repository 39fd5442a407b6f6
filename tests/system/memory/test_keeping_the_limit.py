"""maxmemory is kept whatever the size and place of values, and a write is refused only when no key can go."""
import pytest

from harness import wait_for
from resp import ReplyError, encode

MB = 1 << 20
FIELDS = [word for i in range(100) for word in ('field:%d' % i, 'v' * 70)]  # Enough to be freed in the background.


def data_bytes(node):
    return int(node.info('memory')['mem_account_data'])


def evicted(node):
    return int(node.info('stats')['evicted_keys'])


def run_all(connection, commands):
    commands = list(commands)
    for first in range(0, len(commands), 200):
        batch = commands[first:first + 200]
        connection.send_raw(b''.join(encode(*words) for words in batch))
        assert [reply for reply in (connection.read() for _ in batch) if isinstance(reply, ReplyError)] == []


def limit_to_data(node, more=0):
    limit = data_bytes(node) + more
    node.call('CONFIG', 'SET', 'maxmemory', limit)
    return limit


@pytest.mark.parametrize('is_lazy', ['yes', 'no'])
def test_collections_make_room_for_large_strings(lab, is_lazy):
    node = lab.node({'maxmemory-policy': 'allkeys-lru', 'lazyfree-lazy-eviction': is_lazy}, workers=2)
    with node.connect() as connection:
        run_all(connection, (['HSET', 'hash:%d' % i, *FIELDS] for i in range(1000)))
        limit = limit_to_data(node)
        freed_before = int(node.info('memory')['lazyfreed_objects'])
        for i in range(30):
            connection.call('SET', 'page:%d' % i, 'v' * 200000)
            assert limit * 0.9 < data_bytes(node) < limit * 1.05
    wait_for(lambda: node.info('memory')['lazyfree_pending_objects'] == '0', 'everything is freed')
    assert (int(node.info('memory')['lazyfreed_objects']) > freed_before) == (is_lazy == 'yes')


def test_a_large_write_makes_its_room_first(lab):
    node = lab.node({'maxmemory-policy': 'volatile-random', 'maxmemory-eviction-tenacity': 0, 'hz': 1})
    node.fill(40000, 'v' * 200, 'EX', 100000)  # The large values have no deadline: as victims they would free too much.
    limit = limit_to_data(node)
    for i in range(2):
        node.call('SET', 'large:%d' % i, 'v' * (2 * MB - 1000))
        assert limit * 0.9 < data_bytes(node) < limit * 1.02
    keys = node.call('DBSIZE')
    with pytest.raises(ReplyError, match='^OOM'):
        node.call('SET', 'larger than the limit', 'v' * limit)
    assert node.call('DBSIZE') > keys * 0.95


def test_writes_that_create_much_from_little_do_not_outrun_eviction(lab):
    node = lab.node({'maxmemory-policy': 'allkeys-lru', 'maxmemory-eviction-tenacity': 0})
    node.fill(40000, 'v' * 200)
    limit = limit_to_data(node)
    with node.connect() as connection:
        run_all(connection, (['SETRANGE', 'large:%d' % i, 200000, 'v'] for i in range(30)))
    assert data_bytes(node) < limit * 1.02 + MB / 2


@pytest.mark.parametrize('deletion', [['UNLINK', 'large'], ['FLUSHALL', 'ASYNC'], ['FLUSHDB', 'ASYNC'],
                                      ['PEXPIREAT', 'large', 1]])
def test_memory_that_is_being_freed_counts_as_gone(lab, deletion):
    node = lab.node()
    empty = data_bytes(node)
    with node.connect() as connection:
        connection.call('EVAL', "for i = 1, 60000 do redis.call('HSET', KEYS[1], i, i) end", 1, 'large')
        limit_to_data(node, more=-MB // 2)
        with pytest.raises(ReplyError, match='^OOM'):
            connection.call('SET', 'k', 'v')
        run_all(connection, [deletion, ['SET', 'k', 'v']])
    wait_for(lambda: node.info('memory')['lazyfree_pending_objects'] == '0', 'everything is freed')
    assert abs(data_bytes(node) - empty) < MB // 2, 'the estimate is corrected'


@pytest.mark.parametrize('option, commands', [
    ('lazyfree-lazy-expire', [['PEXPIRE', 'large', 1]]),
    ('lazyfree-lazy-server-del', [['SET', 'large', 'v'], ['DEL', 'large']]),
    ('lazyfree-lazy-server-del', [['SUNIONSTORE', 'large', 'missing']]),
    ('lazyfree-lazy-user-del', [['DEL', 'large']]),
    ('lazyfree-lazy-user-flush', [['FLUSHALL']]),
])
def test_the_lazyfree_options_say_where_values_are_freed(lab, option, commands):
    node = lab.node()

    def freed():
        wait_for(lambda: node.call('DBSIZE') == 0 and node.info('memory')['lazyfree_pending_objects'] == '0', 'all is freed')
        return int(node.info('memory')['lazyfreed_objects'])
    with node.connect() as connection:
        for is_lazy in ('no', 'yes'):
            before = freed()
            run_all(connection, [['CONFIG', 'SET', option, is_lazy], ['HSET', 'large', *FIELDS], *commands])
            assert freed() - before == (is_lazy == 'yes')


@pytest.mark.parametrize('policy', ['volatile-lfu', 'volatile-random', 'allkeys-random'])
def test_keys_with_a_hash_tag_go_as_often_as_others(lab, policy):
    node = lab.cluster_node({'maxmemory-policy': policy})
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    with node.connect() as connection:
        keys = ['{tag}%d' % i for i in range(4000)] + ['alone:%d' % i for i in range(1000)]
        run_all(connection, (['SET', key, 'v' * 1000, 'EX', 1000] for key in keys))
        limit = limit_to_data(node, more=-2 * MB)
        wait_for(lambda: data_bytes(node) <= limit, 'enough keys are evicted')
    tagged = node.call('CLUSTER', 'COUNTKEYSINSLOT', node.call('CLUSTER', 'KEYSLOT', 'tag'))
    assert 0.7 < tagged / node.call('DBSIZE') < 0.9


def test_few_keys_with_a_deadline_are_found_where_many_were(lab):
    node = lab.node({'maxmemory-policy': 'volatile-random'})
    with node.connect() as connection:
        node.fill(20000, 'v', 'EX', 100000)
        node.fill(20000, 'v')
        run_all(connection, (['SET', 'page:%d' % i, 'v' * 50000, 'EX', 1000] for i in range(10)))
        limit_to_data(node)
        run_all(connection, (['SET', 'page:%d' % i, 'v' * 50000, 'EX', 1000] for i in range(10, 100)))
    assert evicted(node) > 80 and node.call('DBSIZE') > 20000


def test_an_import_is_refused_and_not_evicted(lab):
    node = lab.node({'import-mode': 'yes', 'maxmemory-policy': 'allkeys-lru'})
    limit_to_data(node, more=MB)
    with node.connect() as connection, pytest.raises(ReplyError, match='^OOM'):
        connection.call('CLIENT', 'IMPORT-SOURCE', 'ON')
        for i in range(100):
            connection.call('SET', 'key:%d' % i, 'v' * 50000)
    assert evicted(node) == 0
    node.call('CONFIG', 'SET', 'import-mode', 'no')
    assert node.call('SET', 'k', 'v') == b'OK' and evicted(node) > 0
