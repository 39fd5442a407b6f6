"""HOTKEYS: sessions as Redis 8.8 has them, and HOTKEYS TOP, which needs none.

The tests of sessions pass with redis-server 8.8, too.
"""
import time

import pytest

from harness import is_stand_in, wait_for
from resp import ReplyError
from test_slots_in_motion import slot_of

# Arguments of HOTKEYS START in a cluster, with the replies of redis-server 8.8.0.
ARGUMENTS = """
METRICS -> METRICS parameter is required
METRICS 0 -> METRICS count must be > 0 and <= 2
METRICS 0 CPU -> METRICS count must be > 0 and <= 2
METRICS -1 CPU -> METRICS count must be > 0 and <= 2
METRICS x CPU -> METRICS count must be > 0 and <= 2
METRICS 1 -> METRICS count does not match number of metric types provided
METRICS 1 FOO -> METRICS no valid metrics passed. Supported: CPU|NET
METRICS 2 CPU -> METRICS count does not match number of metric types provided
METRICS 2 CPU CPU -> METRICS CPU defined more than once!
METRICS 2 CPU FOO -> OK
METRICS 3 CPU NET CPU -> METRICS count must be > 0 and <= 2
METRICS 3 CPU NET -> METRICS count must be > 0 and <= 2
METRICS 1 CPU NET -> syntax error
CPU -> METRICS parameter is required
COUNT 10 -> METRICS parameter is required
COUNT 10 METRICS 1 CPU -> METRICS parameter is required
METRICS 1 CPU -> OK
METRICS 1 CPU METRICS 1 NET -> syntax error
METRICS 1 CPU COUNT -> syntax error
METRICS 1 CPU COUNT 0 -> COUNT must be between 1 and 64
METRICS 1 CPU COUNT -1 -> COUNT must be between 1 and 64
METRICS 1 CPU COUNT 65 -> COUNT must be between 1 and 64
METRICS 1 CPU COUNT 64 -> OK
METRICS 1 CPU COUNT x -> COUNT must be between 1 and 64
METRICS 1 CPU COUNT 1000000 -> COUNT must be between 1 and 64
METRICS 1 CPU COUNT 99999999999999999999 -> COUNT must be between 1 and 64
METRICS 1 CPU DURATION -1 -> DURATION must be between 1 and 1000000
METRICS 1 CPU DURATION x -> DURATION must be between 1 and 1000000
METRICS 1 CPU DURATION -> syntax error
METRICS 1 CPU DURATION 9223372036854775807 -> DURATION must be between 1 and 1000000
METRICS 1 CPU DURATION 1000001 -> DURATION must be between 1 and 1000000
METRICS 1 CPU SAMPLE 0 -> SAMPLE ratio must be positive
METRICS 1 CPU SAMPLE -1 -> SAMPLE ratio must be positive
METRICS 1 CPU SAMPLE x -> SAMPLE ratio must be positive
METRICS 1 CPU SAMPLE -> syntax error
METRICS 1 CPU SAMPLE 2147483648 -> SAMPLE ratio must be positive
METRICS 1 CPU SAMPLE 2147483647 -> OK
METRICS 1 CPU SLOTS -> syntax error
METRICS 1 CPU SLOTS 0 -> SLOTS count must be between 1 and 16384
METRICS 1 CPU SLOTS 1 -> not enough slot numbers provided
METRICS 1 CPU SLOTS 1 5 -> OK
METRICS 1 CPU SLOTS 1 x -> Invalid or out of range slot
METRICS 1 CPU SLOTS 1 16384 -> Invalid or out of range slot
METRICS 1 CPU SLOTS 1 -1 -> Invalid or out of range slot
METRICS 1 CPU SLOTS 2 5 5 -> duplicate slot number
METRICS 1 CPU SLOTS 2 5 -> not enough slot numbers provided
METRICS 1 CPU SLOTS 3 5 6 COUNT 10 -> Invalid or out of range slot
METRICS 1 CPU SLOTS 1 5 6 -> syntax error
METRICS 1 CPU SLOTS 1 5 SLOTS 1 6 -> SLOTS parameter already specified
METRICS 1 CPU SLOTS 16385 5 -> SLOTS count must be between 1 and 16384
METRICS 1 CPU COUNT 5 COUNT 6 -> OK
METRICS 1 CPU DURATION 5 DURATION 6 -> OK
METRICS 1 CPU SAMPLE 5 SAMPLE 6 -> OK
METRICS 1 CPU FOO -> syntax error
METRICS 1 CPU 7 -> syntax error
METRICS 1 1 CPU -> METRICS no valid metrics passed. Supported: CPU|NET
metrics 1 cpu count 3 -> OK
METRICS 2 FOO CPU -> OK
METRICS 2 NET NET -> METRICS NET defined more than once!
METRICS 2 FOO FOO -> METRICS no valid metrics passed. Supported: CPU|NET
METRICS 2 FOO BAR -> METRICS no valid metrics passed. Supported: CPU|NET
METRICS 2 CPU COUNT 5 -> syntax error
METRICS 2 CPU COUNT -> OK
METRICS 1 CPU COUNT 5 DURATION 3 SAMPLE 2 SLOTS 1 3 -> OK
METRICS 1 CPU SLOTS 1 3 COUNT 5 -> OK
METRICS 1 CPU SLOTS 01 3 -> SLOTS count must be between 1 and 16384
METRICS 01 CPU -> METRICS count must be > 0 and <= 2
METRICS 1 CPU SLOTS x -> SLOTS count must be between 1 and 16384
METRICS 1 CPU SLOTS 2 1 16384 -> Invalid or out of range slot
METRICS 1 CPU SLOTS 2 x -> not enough slot numbers provided
METRICS 1 CPU SLOTS 1 3 SLOTS -> syntax error
METRICS 1 CPU SLOTS 1 3 COUNT 0 -> COUNT must be between 1 and 64
METRICS 1 FOO COUNT 0 -> METRICS no valid metrics passed. Supported: CPU|NET
METRICS 2 -> METRICS count does not match number of metric types provided
METRICS 9223372036854775808 CPU -> METRICS count must be > 0 and <= 2
x METRICS 1 CPU -> METRICS parameter is required
METRICS 1 CPU SLOTS 1 3 SLOTS 0 -> SLOTS parameter already specified
"""


def ask(connection, *words):
    try:
        reply = connection.call(*words)
    except ReplyError as error:
        return str(error).removeprefix('ERR ')
    return reply.decode() if isinstance(reply, bytes) else reply


def session(connection, *words):
    """The reply of HOTKEYS GET as a dict."""
    report, = connection.call('HOTKEYS', 'GET')
    assert not isinstance(report, dict)
    return {name.decode(): value for name, value in zip(report[::2], report[1::2])}


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


@pytest.fixture
def alone(lab, workers):
    """One node that owns all slots but 7."""
    node = lab.cluster_node(workers=workers)
    assert node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 6, 8, 16383) == b'OK'
    node.call('CONFIG', 'SET', 'cluster-require-full-coverage', 'no')
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    return node


def test_arguments_of_start(alone):
    with alone.connect() as connection:
        for line in ARGUMENTS.strip().splitlines():
            words, expected = line.split(' -> ')
            reply = ask(connection, 'HOTKEYS', 'START', *words.split())
            assert reply == expected, words
            if reply == 'OK':
                assert ask(connection, 'HOTKEYS', 'STOP') == 'OK'
        assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 1, 'CPU', 'SLOTS', 2, 7, 99999) == 'slot 7 not handled by this node'


def test_slots_are_for_clusters(lab):
    with lab.node().connect() as connection:
        for words in (['SLOTS', 1, 5], ['SLOTS', 0]):
            assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 1, 'CPU', *words) == \
                'SLOTS parameter cannot be used in non-cluster mode'
        assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 1, 'CPU', 'SLOTS') == 'syntax error'


def test_the_life_of_a_session(lab, workers):
    began = time.time()
    with lab.node(workers=workers).connect() as connection:
        assert ask(connection, 'HOTKEYS', 'GET') is None
        assert ask(connection, 'HOTKEYS', 'STOP') is None
        assert ask(connection, 'HOTKEYS', 'RESET') == 'OK'
        assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 2, 'NET', 'CPU') == 'OK'
        assert ask(connection, 'HOTKEYS', 'START', 'FOO') == 'hotkey tracking session already in progress'
        assert ask(connection, 'HOTKEYS', 'RESET') == 'hotkey tracking session in progress, stop tracking first'
        for words in (['SET', 'a', 1], ['SET', 'b', 2], ['GET', 'a'], ['GET', 'a'], ['PING']):
            connection.call(*words)
        report = session(connection)
        assert list(report) == [
            'tracking-active', 'sample-ratio', 'selected-slots', 'all-commands-all-slots-us', 'net-bytes-all-commands-all-slots',
            'collection-start-time-unix-ms', 'collection-duration-ms', 'total-cpu-time-user-ms', 'total-cpu-time-sys-ms',
            'total-net-bytes', 'by-cpu-time-us', 'by-net-bytes']
        assert report['tracking-active'] == 1 and report['selected-slots'] == [[0, 16383]]
        assert report['by-net-bytes'] == [b'a', 86, b'b', 32]
        assert report['total-net-bytes'] == report['net-bytes-all-commands-all-slots'] == 118
        assert began - 1 < report['collection-start-time-unix-ms'] / 1000 <= time.time()
        assert ask(connection, 'HOTKEYS', 'STOP') == 'OK'
        connection.call('GET', 'a')
        stopped = session(connection)
        assert stopped['tracking-active'] == 0 and stopped['by-net-bytes'] == report['by-net-bytes']
        assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 1, 'NET', 'COUNT', 1) == 'OK'
        connection.call('MGET', 'a', 'a', 'b')
        report = session(connection)
        assert len(report) == 9 and report['by-net-bytes'] == [b'a', 40]
        assert ask(connection, 'HOTKEYS', 'STOP') == 'OK'
        assert ask(connection, 'HOTKEYS', 'RESET') == 'OK'
        assert ask(connection, 'HOTKEYS', 'GET') is None


def test_a_session_ends_by_itself(lab):
    with lab.node().connect() as connection:
        connection.call('HOTKEYS', 'START', 'METRICS', 1, 'CPU', 'DURATION', 1)
        wait_for(lambda: session(connection)['tracking-active'] == 0, 'the session is over')
        connection.call('SET', 'late', 1)
        report = session(connection)
        assert report['by-cpu-time-us'] == [] and report['collection-duration-ms'] >= 1000
        time.sleep(0.01)
        assert session(connection)['collection-duration-ms'] == report['collection-duration-ms']
        assert ask(connection, 'HOTKEYS', 'STOP') is None
        assert ask(connection, 'HOTKEYS', 'START', 'METRICS', 1, 'CPU') == 'OK'


def test_a_session_for_some_slots(alone):
    slot = slot_of('a')
    with alone.connect() as connection:
        connection.call('HELLO', 3)
        connection.call('HOTKEYS', 'START', 'METRICS', 2, 'CPU', 'NET', 'SAMPLE', 4, 'SLOTS', 4, 3, slot, 1, 2)
        for _ in range(400):
            connection.call('GET', 'a')
            connection.call('GET', 'b')
        report, = connection.call('HOTKEYS', 'GET')
        assert [name.decode() for name in report] == [
            'tracking-active', 'sample-ratio', 'selected-slots', 'sampled-commands-selected-slots-us',
            'all-commands-selected-slots-us', 'all-commands-all-slots-us', 'net-bytes-sampled-commands-selected-slots',
            'net-bytes-all-commands-selected-slots', 'net-bytes-all-commands-all-slots', 'collection-start-time-unix-ms',
            'collection-duration-ms', 'total-cpu-time-user-ms', 'total-cpu-time-sys-ms', 'total-net-bytes', 'by-cpu-time-us',
            'by-net-bytes']
        assert report[b'selected-slots'] == [[1, 3], [slot]]
        assert report[b'net-bytes-all-commands-selected-slots'] * 2 == report[b'net-bytes-all-commands-all-slots'] == 400 * 2 * 23
        assert report[b'by-net-bytes'] == [b'a', report[b'net-bytes-sampled-commands-selected-slots']]
        assert 40 * 23 < report[b'total-net-bytes'] < 200 * 23
        connection.call('HOTKEYS', 'STOP')
        connection.call('HOTKEYS', 'START', 'METRICS', 1, 'CPU')
        assert connection.call('HOTKEYS', 'GET')[0][b'selected-slots'] == [[0, 6], [8, 16383]]


def test_what_counts_as_a_use(lab):
    with lab.node().connect() as connection:
        connection.call('HOTKEYS', 'START', 'METRICS', 1, 'NET', 'COUNT', 64)
        for words in (
                ['MULTI'], ['SET', 'queued', 1], ['EXEC'], ['EVAL', 'return redis.call("SET", "inner", 1)', 1, 'declared'],
                ['SPUBLISH', 'channel', 'x'], ['KEYS', '*'], ['GET', 'absent'], ['LPUSH', 'queued', 1], ['SELECT', 1],
                ['GET', 'absent']):
            ask(connection, *words)
        used = pairs(session(connection)['by-net-bytes'])
        assert sorted(used) == [b'absent', b'declared', b'queued']
        one = len('*2 $3 GET $6 absent $-1 ') + 6
        assert used[b'absent'] == 2 * one


# -- TOP --

def top(connection, *words):
    connection.call('HELLO', 3)
    return connection.call('HOTKEYS', 'TOP', *words)


@pytest.mark.skipif(is_stand_in(), reason='only Dunlin has it')
def test_top_needs_no_session(lab, workers):
    node = lab.node(workers=workers)
    long = 'long' * 1000
    with node.connect() as connection, node.connect() as other:
        assert top(connection) == []
        # The shares are exact only in the first second. After it, each worker divides its counts by its own time.
        connection.call_all([('SET', long, 1)] + [('GET', 'read')] * 30)
        other.call_all([('GET', 'read')] * 30 + [('INCR', 'written')] * 39)
        first, second, third = top(connection)
        assert [entry[b'key'] for entry in (first, second, third)] == [b'read', b'written', long.encode()]
        assert first[b'percent'] == 60 and second[b'percent'] == 39 and third[b'percent'] == 1
        assert first[b'writes-per-sec'] == 0 and first[b'reads-per-sec'] > 0
        assert second[b'writes-per-sec'] > 0 and second[b'reads-per-sec'] == 0
        assert list(first) == [b'key', b'database', b'percent', b'reads-per-sec', b'writes-per-sec']
        assert len(top(connection, 'COUNT', 2)) == 2
        for words in (['COUNT', 0], ['COUNT', 101], ['COUNT', 'x'], ['COUNT'], ['FOO'], ['COUNT', 1, 2]):
            with pytest.raises(ReplyError, match='syntax error|COUNT must be between 1 and 100'):
                top(connection, *words)


@pytest.mark.skipif(is_stand_in(), reason='only Dunlin has it')
def test_top_finds_a_hot_key_among_many(lab, workers):
    """One command in ten is on one key; the others are on 20000 keys."""
    node = lab.node(workers=workers)
    with node.connect() as connection:
        connection.call_all(('GET', 'hot' if i % 10 == 0 else 'cold:%d' % (i * 7919 % 20000)) for i in range(100000))
        first = top(connection)[0]
    assert first[b'key'] == b'hot' and 5 < first[b'percent'] < 20


@pytest.mark.skipif(is_stand_in(), reason='only Dunlin has it')
def test_top_names_slots_in_a_cluster(alone):
    with alone.connect() as connection:
        connection.call('SET', 'a', 1)
        assert top(connection)[0][b'slot'] == slot_of('a')
