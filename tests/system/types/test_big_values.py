"""Long strings stay in the buffer in which they arrived, and are sent from where they lie."""
import random

import pytest

from harness import wait_for
from resp import encode

MB = 1 << 20
CHANGES = [('SETRANGE', 'k', 20 * MB, 'new'), ('APPEND', 'k', 'new'), ('SETBIT', 'k', 8 * 20 * MB, 1), ('DEL', 'k'),
           ('SET', 'k', b'n' * 24 * MB), ('FLUSHALL',)]


def test_a_reply_shows_the_value_as_it_was(lab):
    node = lab.node(workers=2)
    value = b'0123456\0' * 3 * MB
    for change in CHANGES:
        node.call('SET', 'k', value)
        with node.connect() as slow:
            slow.send('GET', 'k')
            assert not slow.is_silent(20)
            node.call(*change)
            assert slow.read() == value, change[0]


def test_slow_readers_share_the_value(lab):
    node = lab.node()
    node.call('SET', 'k', b'v' * 30 * MB)
    before = node.used_memory()
    readers = [node.connect() for _ in range(5)]
    for reader in readers:
        reader.send('GET', 'k')
        assert not reader.is_silent(20)
    assert node.used_memory() < before + 5 * MB
    assert sum(int(client['omem']) >= 30 * MB for client in node.client().client_list()) == 5
    node.call('DEL', 'k')
    for reader in readers:
        reader.close()
    wait_for(lambda: node.used_memory() < before - 25 * MB, 'the last reader frees the value')


def test_slow_subscribers_share_a_message(lab):
    node = lab.node(workers=1)
    message = random.Random(1).randbytes(20 * MB)
    readers = [node.connect() for _ in range(5)]
    for reader in readers:
        reader.call('SUBSCRIBE', 'news')
    before = node.used_memory()
    assert [node.call('PUBLISH', 'news', text) for text in (message, 'next')] == [5, 5]
    assert node.used_memory() < before + 30 * MB
    readers.pop().close()
    for reader in readers:
        is_whole = reader.read() == [b'message', b'news', message]
        assert is_whole and reader.read() == [b'message', b'news', b'next']
    wait_for(lambda: node.used_memory() < before + 5 * MB, 'the last reader frees the message')


def test_a_value_of_a_transaction_becomes_data(lab):
    node = lab.node({'appendonly': 'yes'})
    value = random.Random(1).randbytes(9 * MB)
    before = node.used_memory()
    with node.connect() as connection:
        for words in [('MULTI',), ('SET', 'a', value), ('SET', 'b', value), ('APPEND', 'b', 'x'), ('SET', 'c', value), ('DEL', 'c')]:
            connection.call(*words)
        assert connection.call('EXEC')[2::2] == [9 * MB + 1, 1]
    assert node.call('SETRANGE', 'a', 0, 'new') == 9 * MB
    is_equal = node.call('MGET', *'abc') == [b'new' + value[3:], value + b'x', None]
    assert is_equal
    node.call('DEL', 'a', 'b')
    wait_for(lambda: node.used_memory() < before + 5 * MB, 'all copies are freed')


def test_a_value_is_in_memory_once_while_it_arrives(lab):
    node = lab.node()
    before = node.peak_rss_bytes()
    node.call('SET', 'k', b'v' * 100 * MB, 'EX', 1000)
    assert node.peak_rss_bytes() < before + 170 * MB
    assert 100 * MB < node.call('MEMORY', 'USAGE', 'k') < 125 * MB


def test_a_value_is_in_memory_once_while_it_is_queued(lab):
    node = lab.node()
    before = node.peak_rss_bytes()
    with node.connect() as connection:
        connection.send_raw(encode('MULTI') + encode('SET', 'k', b'v' * 100 * MB) + encode('STRLEN', 'k') + encode('EXEC'))
        assert [connection.read() for _ in range(4)][-1][-1] == 100 * MB
    assert node.peak_rss_bytes() < before + 170 * MB
    assert 100 * MB < int(node.info('memory')['mem_account_data']) < 130 * MB


@pytest.mark.parametrize('options', [{}, {'appendonly': 'yes', 'appendfsync': 'always'}], ids=['plain', 'gated'])
def test_pipelines_of_long_and_short_values_answer_as_redis_does(lab, options):
    chance = random.Random(1)

    def value():
        return chance.randbytes(chance.choice([3, 16383, 16384, 60000, 65536, 70000, 300000]))

    def any_command():
        key, other = chance.sample('abc', 2)
        return chance.choice([
            ('SET', key, value()), ('SET', key, value(), 'GET', 'EX', 1000), ('GET', key), ('MGET', *'abcab'), ('GETDEL', key),
            ('APPEND', key, value()), ('SETRANGE', key, 17, 'x'), ('COPY', key, other, 'REPLACE'), ('MULTI',), ('EXEC',), ('EXEC',),
            ('MSET', key, value(), other, value()), ('EVAL', 'return redis.call("GET", KEYS[1])', 1, key), ('KEYS', 'a')])

    def without_nested_multi():
        """It aborts the transaction here, as in Valkey 9.1, but not in Redis 7.0."""
        is_open = False
        while True:
            words = any_command()
            if not (is_open and words[0] == 'MULTI'):
                yield words
            is_open = {'MULTI': True, 'EXEC': False}.get(words[0], is_open)

    source = without_nested_multi()
    with lab.node(options).connect() as ours, lab.redis().connect() as theirs:
        for _ in range(40):
            commands = [next(source) for _ in range(chance.randint(1, 20))]
            for connection in (ours, theirs):
                connection.send_raw(b''.join(encode(*words) for words in commands))
            for words in commands:
                got, expected = ours.read(), theirs.read()
                is_equal = got == expected or repr(got) == repr(expected)  # Errors are compared by their text.
                assert is_equal, words[0]
