"""The server stays within maxmemory, and evicts the keys that the policy says."""
import threading
import time

import pytest

from harness import fill_strings, wait_for

LIMIT = 12 << 20
VALUE = 'v' * 200


def info(node, section, field):
    for line in node.call('INFO', section).decode().splitlines():
        if line.startswith(field + ':'):
            return int(line.split(':')[1])
    raise AssertionError('INFO %s has no %s' % (section, field))


def counted(node):
    """The memory that is compared with maxmemory."""
    memory = node.info('memory')
    return int(memory['used_memory']) - int(memory['mem_not_counted_for_evict'])


@pytest.mark.deep_variants('allkeys-lfu', 'volatile-lru', 'volatile-random')
@pytest.mark.parametrize('policy', ['allkeys-lru', 'allkeys-lfu', 'allkeys-random', 'volatile-lru', 'volatile-lfu',
                                    'volatile-ttl', 'volatile-random'])
def test_writes_go_on_within_the_limit(lab, workers, policy):
    node = lab.node({'maxmemory': LIMIT, 'maxmemory-policy': policy}, workers=workers)
    options = ['EX', 1000] if policy.startswith('volatile') else []

    def write(number):
        node.fill(20000, VALUE, *options, first=number * 100000)
    writers = [threading.Thread(target=write, args=(number,)) for number in range(4)]
    for writer in writers:
        writer.start()
    highest = 0
    while any(writer.is_alive() for writer in writers):
        highest = max(highest, counted(node))
        time.sleep(0.02)
    for writer in writers:
        writer.join(30)
    # A worker looks again when it took a page, and reading what 500 commands brought takes more.
    assert highest < LIMIT * 1.05
    wait_for(lambda: counted(node) <= LIMIT, 'the rest is within the limit')
    wait_for(lambda: node.call('DBSIZE') + info(node, 'stats', 'evicted_keys') == 80000, 'each key is there or evicted')
    assert node.call('DBSIZE') > 10000


def test_keys_in_use_stay(lab):
    """The clock of LRU counts seconds: what is old is made so before what is used is used."""
    for policy in ('allkeys-lru', 'allkeys-lfu'):
        node = lab.node({'maxmemory': LIMIT, 'maxmemory-policy': policy, 'maxmemory-samples': 10, 'lfu-decay-time': 0})
        with node.connect() as connection:
            node.fill(30000, VALUE)
            time.sleep(1.1)
            for begin in range(30000, 60000, 3000):
                connection.call_all([('GET', 'key:%d' % i) for i in range(1000)] * 3)
                node.fill(3000, VALUE, first=begin)
            kept = connection.call('EXISTS', *['key:%d' % i for i in range(1000)])
            assert info(node, 'stats', 'evicted_keys') > 5000
            assert kept > 990, '%d of 1000 under %s' % (kept, policy)


def test_only_keys_with_a_deadline_go(lab, workers):
    node = lab.node({'maxmemory': LIMIT, 'maxmemory-policy': 'volatile-ttl'}, workers=workers)
    with node.connect() as connection:
        node.fill(5000, VALUE)
        node.fill(5000, VALUE, 'EX', 100000, first=5000)
        node.fill(50000, VALUE, 'EX', 1000, first=10000)
        assert connection.call('EXISTS', *['key:%d' % i for i in range(5000)]) == 5000
        # The later deadline is kept for longer.
        assert connection.call('EXISTS', *['key:%d' % i for i in range(5000, 10000)]) > 4900


def test_without_a_policy_writes_are_refused_until_there_is_room(lab, workers):
    node = lab.node({'maxmemory': LIMIT}, workers=workers)
    with node.connect() as connection:
        for i in range(2000):
            connection.send('SET', 'key:%d' % i, 'v' * 20000)
            refusal = connection.read()
            if refusal != b'OK':
                break
        assert str(refusal) == "OOM command not allowed when used memory > 'maxmemory'." and i > 100
        connection.send('SET', 'one more', 'x')
        refusal = connection.read()
        assert str(refusal) == "OOM command not allowed when used memory > 'maxmemory'."
        connection.send('MULTI')
        connection.send('SET', 'one more', 'x')
        connection.send('EXEC')
        replies = [str(connection.read()) for _ in range(3)]
        assert replies[1].startswith('OOM') and replies[2].startswith('EXECABORT')
        connection.call('MULTI')
        connection.call('STRLEN', 'key:1')
        connection.call('DEL', 'key:1')
        assert connection.call('EXEC') == [20000, 1]
        connection.call('CONFIG', 'SET', 'maxmemory', 2 * LIMIT)
        assert connection.call('SET', 'one more', 'x') == b'OK'
        connection.call('MULTI')
        connection.call('SET', 'one more', 'y')
        node.call('CONFIG', 'SET', 'maxmemory', 1)
        connection.send('EXEC')
        assert str(connection.read()) == ("EXECABORT Transaction discarded because of: OOM command not allowed when "
                                          "used memory > 'maxmemory'.")


def test_a_limit_counts_from_when_it_is_set_to_when_it_is_lifted(lab, workers):
    """Also with other things to look at, and after more was freed than taken."""
    node = lab.node({'requirepass': 'secret'}, workers=workers)
    with node.connect() as connection:
        connection.call('AUTH', 'secret')
        fill_strings(connection, 5000, VALUE)
        connection.call('DEL', *['key:%d' % i for i in range(5000)])
        connection.call('CONFIG', 'SET', 'maxmemory', 1)
        connection.send('SET', 'k', 'v')
        assert str(connection.read()).startswith('OOM')
        connection.call('CONFIG', 'SET', 'maxmemory', 0)
        assert connection.call('SET', 'k', 'v') == b'OK'


def test_replicas_follow_the_primary_and_do_not_evict(lab):
    debug = {'maxmemory-policy': 'allkeys-lru', 'enable-debug-command': 'yes'}
    primary = lab.node({'repl-diskless-sync-delay': 0, 'repl-backlog-size': '1mb', 'maxmemory': LIMIT, **debug})
    replica = lab.node({'maxmemory': LIMIT // 4, **debug})
    replica.follow(primary)
    primary.fill(60000, VALUE)
    wait_for(lambda: primary.call('DEBUG', 'DIGEST') == replica.call('DEBUG', 'DIGEST'), 'both hold the same')
    assert 1000 < replica.call('DBSIZE') < 50000
    assert info(replica, 'stats', 'evicted_keys') == 0


def test_listeners_and_trackers_hear_of_evictions(lab):
    node = lab.node({'maxmemory-policy': 'allkeys-random', 'notify-keyspace-events': 'Ee'})
    with node.connect() as listener, node.connect() as tracker:
        listener.call('SUBSCRIBE', '__keyevent@0__:evicted')
        tracker.call('HELLO', 3)
        tracker.call('CLIENT', 'TRACKING', 'ON')
        node.call('SET', 'k', VALUE)
        tracker.call('GET', 'k')
        node.call('CONFIG', 'SET', 'maxmemory', 1)
        assert listener.read() == [b'message', b'__keyevent@0__:evicted', b'k']
        assert tracker.read() == [b'invalidate', [b'k']]


@pytest.mark.parametrize('policy', ['volatile-lru', 'volatile-random'])
def test_fields_with_a_time_do_not_hide_the_keys_that_may_go(lab, policy):
    node = lab.node({'maxmemory-policy': policy})
    with node.connect() as connection:
        for i in range(8000):
            connection.send('HSETEX', 'hash:%d' % i, 'EX', 1000, 'FIELDS', 1, 'f', 'v')
        assert [connection.read() for _ in range(8000)] == [1] * 8000
        for i in range(30):
            connection.call('SET', 'large:%d' % i, 'v' * 5000, 'EX', 1000)
        connection.call('CONFIG', 'SET', 'maxmemory', counted(node))
        for first in range(0, 5000, 50):  # The connection's buffers may shrink meanwhile, which makes room.
            node.fill(50, VALUE, first=first)
            if info(node, 'stats', 'evicted_keys') > 0:
                break
        assert info(node, 'stats', 'evicted_keys') > 0
        assert connection.call('EXISTS', *['hash:%d' % i for i in range(8000)]) == 8000
