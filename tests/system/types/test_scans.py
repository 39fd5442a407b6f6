"""SCAN, HSCAN, SSCAN and ZSCAN return every element, whatever the encoding, and their options work."""
import contextlib

import pytest

from harness import wait_for
from resp import ReplyError


@pytest.fixture
def node(lab, workers):
    return lab.node({'enable-debug-command': 'yes'}, workers=workers)


def scan(connection, *words, cursor_at=2, count=7):
    """All elements that a scan to its end shows."""
    words, cursor, found = [str(word) for word in words], '0', []
    for _ in range(100000):
        cursor, more = connection.call(*words[:cursor_at], cursor, *words[cursor_at:], 'COUNT', count)
        found += more
        if cursor == b'0':
            return found
    raise AssertionError('the scan does not end')


@pytest.mark.parametrize('size', [3, 2000], ids=['small', 'table'])
@pytest.mark.parametrize('resp', [2, 3])
def test_half_of_a_hash_or_sorted_set(node, size, resp):
    names = {b'name-%d' % i for i in range(size)}
    with node.connect() as connection:
        connection.call('HELLO', resp)
        connection.call('HSET', 'h', *[word for name in names for word in (name, b'v' + name)])
        connection.call('ZADD', 'z', *[word for i, name in enumerate(names) for word in (i, name)])
        for command, key, word in (('HSCAN', 'h', 'NOVALUES'), ('ZSCAN', 'z', 'NOSCORES')):
            assert set(scan(connection, command, key, word)) == names
            assert set(scan(connection, command, key, word, 'MATCH', '*-1*')) == {name for name in names if b'-1' in name}
            whole = scan(connection, command, key)
            assert set(whole[::2]) == names and len(whole) >= 2 * size
        assert all(value == b'v' + name for name, value in zip(*[iter(scan(connection, 'HSCAN', 'h'))] * 2))


def test_fields_that_are_over_are_not_shown(node):
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('HSET', 'h', *[word for i in range(1000) for word in ('f%d' % i, i)])
    node.call('HPEXPIREAT', 'h', 1900000000000, 'FIELDS', 100, *['f%d' % i for i in range(100)])
    node.call('HPEXPIRE', 'h', 1, 'FIELDS', 500, *['f%d' % i for i in range(100, 600)])
    with node.connect() as connection:
        connection.call('DEBUG', 'SLEEP', '0.005')
        assert set(scan(connection, 'HSCAN', 'h', 'NOVALUES')) == {b'f%d' % i for i in [*range(100), *range(600, 1000)]}


@pytest.mark.parametrize('words, text', [
    ('HSCAN h 0 NOSCORES', 'NOSCORES option can only be used in ZSCAN'), ('ZSCAN z 0 NOVALUES', 'NOVALUES option can only be used in HSCAN'),
    ('SSCAN s 0 NOVALUES', 'NOVALUES option can only be used in HSCAN'), ('SCAN 0 NOSCORES', 'NOSCORES option can only be used in ZSCAN'),
    ('HSCAN h 0 NOVALUES 1', 'syntax error'), ('HSCAN h 0 COUNT 0', 'syntax error'), ('HSCAN h x NOVALUES', 'invalid cursor')])
def test_words_that_belong_to_another(node, words, text):
    for fill in ('HSET h a 1', 'ZADD z 1 a', 'SADD s a'):
        node.call(*fill.split())
    with pytest.raises(ReplyError, match=text):
        node.call(*words.split())


def test_keys_of_one_type(node):
    with node.connect() as connection:
        for i in range(600):
            connection.call('SET', 'string:%d' % i, i)
            connection.call('HSET', 'hash:%d' % i, 'f', i)
        connection.call('PFADD', 'hll', 'a')
        connection.call('GEOADD', 'places', 1, 1, 'a')
        connection.call('XADD', 'stream', '*', 'f', 'v')
        hashes = {b'hash:%d' % i for i in range(600)}
        assert set(scan(connection, 'SCAN', 'TYPE', 'hash', cursor_at=1)) == hashes
        assert set(scan(connection, 'SCAN', 'TYPE', 'HASH', 'MATCH', '*:7', cursor_at=1)) == {b'hash:7'}
        assert set(scan(connection, 'SCAN', 'MATCH', 'h*', 'TYPE', 'string', cursor_at=1)) == {b'hll'}
        assert scan(connection, 'SCAN', 'TYPE', 'zset', cursor_at=1) == [b'places']
        assert scan(connection, 'SCAN', 'TYPE', 'stream', cursor_at=1) == [b'stream']
        assert scan(connection, 'SCAN', 'TYPE', 'list', cursor_at=1) == []


# -- cursors --

SCANS = [('SCAN',), ('HSCAN', 'hash'), ('SSCAN', 'packed'), ('SSCAN', 'set'), ('ZSCAN', 'zset'), ('ZSCAN', 'union'),
         ('HSCAN', 'renamed')]


def fill_for_scans(node):
    """Returns the names that each of SCANS must show."""
    names = [b'name-%d' % i for i in range(600)]
    long_names = [name.ljust(80, b'.') for name in names]
    pairs = [word for name in names for word in (name, 1)]
    node.call('MSET', *pairs)
    node.call('HSET', 'hash', *pairs)
    node.call('HSET', 'temporary', *pairs)
    node.call('RENAME', 'temporary', 'renamed')
    node.call('SADD', 'packed', *names)
    node.call('SADD', 'set', *long_names)
    node.call('ZADD', 'zset', *reversed(pairs))
    node.call('ZUNIONSTORE', 'union', 1, 'zset')
    return {words: set(long_names if words[-1] == 'set' else names) for words in SCANS}


def scan_in_turn(nodes, words, count=10):
    """Asks the nodes in turn, and returns the names that they show."""
    cursor, found = b'0', []
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(node.connect()) for node in nodes]
        for step in range(5000):
            cursor, more = connections[step % len(nodes)].call(*words, cursor, 'COUNT', count, 'MATCH', 'name-*')
            assert int(cursor) < 10 ** 14
            found += [name for name in more if name != b'1']
            if cursor == b'0':
                return found
    raise AssertionError('the scan does not end')


def test_cursors_survive_the_numbers_of_lua(node):
    script = """local cursor, found = 0, 0
        for step = 1, 5000 do
            local words = {unpack(ARGV)}
            table.insert(words, cursor .. '')
            local page = redis.call(unpack(words))
            for _, name in ipairs(page[2]) do found = found + (name:find('^name') and 1 or 0) end
            cursor = tonumber(page[1])
            if cursor == 0 then return found end
        end"""
    for words, names in fill_for_scans(node).items():
        assert node.call('EVAL', script, 0, *words) == len(names), words
        assert sorted(scan_in_turn([node], words, count=1)) == sorted(names), words


def test_with_one_hash_seed_a_scan_goes_on_at_any_node(lab):
    """One node has run the commands, one has got them from its primary, and one has loaded a file."""
    options = {'hash-seed': '"the same"', 'repl-diskless-sync-delay': 0}
    primary, replica, restarted = (lab.node(options) for _ in range(3))
    replica.follow(primary)
    expected = fill_for_scans(primary)
    primary.wait_replicated(replica)
    fill_for_scans(restarted)
    restarted.call('SAVE')
    restarted.restart()
    for words, names in expected.items():
        assert sorted(scan_in_turn([primary, replica, restarted], words)) == sorted(names), words


@pytest.mark.parametrize('seeds', [('a', 'b'), ('""', '""')])
def test_another_seed_or_none_gives_another_order(lab, seeds):
    nodes = [lab.node({'hash-seed': seed}) for seed in seeds]
    for node in nodes:
        fill_for_scans(node)
    assert scan_in_turn(nodes[:1], ['SCAN']) != scan_in_turn(nodes[1:], ['SCAN'])


# -- the last entry of a stream --

def test_the_last_entry_of_each_stream(node):
    with node.connect() as connection:
        assert connection.call('XREAD', 'STREAMS', 'a', 'b', '+', '+') is None
        for i in range(1, 501):
            connection.call('XADD', 'a', '%d-0' % i, 'n', i)
        connection.call('XADD', 'b', '7-7', 'f', 'v')
        assert connection.call('XREAD', 'COUNT', 10, 'STREAMS', 'a', 'b', '+', '+') == [
            [b'a', [[b'500-0', [b'n', b'500']]]], [b'b', [[b'7-7', [b'f', b'v']]]]]
        assert connection.call('XREAD', 'STREAMS', 'a', 'b', '+', '7-7') == [[b'a', [[b'500-0', [b'n', b'500']]]]]
        with pytest.raises(ReplyError):
            connection.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'a', '+')


def test_who_asks_an_empty_stream_for_its_last_entry_gets_the_next(node):
    with node.connect() as waiter:
        waiter.send('XREAD', 'BLOCK', 0, 'STREAMS', 'a', '+')
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'it waits')
        node.call('XADD', 'a', '1-1', 'f', 'v')
        assert waiter.read() == [[b'a', [[b'1-1', [b'f', b'v']]]]]
