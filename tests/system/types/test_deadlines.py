"""Deadlines at the end of the calendar, and keys that had expired before they were first read."""
import time

import pytest

LAST = 2**63 - 1


@pytest.mark.parametrize('words', [['PEXPIREAT', 'k', LAST], ['GETEX', 'k', 'PXAT', LAST], ['SET', 'k', 1, 'PXAT', LAST]],
                         ids=lambda words: words[0])
def test_the_last_of_all_times(lab, words):
    node = lab.node()
    node.call('SET', 'k', 1)
    node.call(*words)
    assert node.call('PEXPIRETIME', 'k') == LAST
    assert node.call('EXPIRETIME', 'k') == 9223372036854776
    assert node.call('TTL', 'k') > 0 and node.call('PTTL', 'k') > 0


CHANGES = {'GET': False, 'EXISTS': False, 'DEL': False, 'PERSIST': False, 'FLUSHALL': False, 'SET': True, 'APPEND': True}


@pytest.mark.parametrize('by_oneself', [True, False])
@pytest.mark.parametrize('command', CHANGES)
def test_a_watched_key_that_had_expired_may_go(lab, command, by_oneself):
    node = lab.node({'enable-debug-command': 'yes'})
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    with node.connect() as watcher, node.connect() as other:
        watcher.call('SET', 'k', 1, 'PX', 1)
        time.sleep(0.005)
        watcher.call('WATCH', 'k')
        words = {'SET': ['SET', 'k', 2], 'APPEND': ['APPEND', 'k', 'x'], 'FLUSHALL': ['FLUSHALL']}.get(command, [command, 'k'])
        (watcher if by_oneself else other).call(*words)
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') == (None if CHANGES[command] else [b'PONG'])


def test_a_watched_key_that_expires_is_a_change(clock, lab):
    node = lab.node()
    with node.connect() as watcher:
        with clock.stopped():
            watcher.call('SET', 'k', 1, 'PX', 30)
            watcher.call('WATCH', 'k')
        time.sleep(0.05)
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') is None


def test_an_import_sees_in_scripts_what_it_sees_itself(lab):
    """In import mode the client that imports works with expired keys, until the connection is somebody else's."""
    node = lab.node({'import-mode': 'yes'})
    with node.connect() as source:
        assert source.call('CLIENT', 'IMPORT-SOURCE', 'ON') == b'OK'
        source.call('SET', 'k', 'v', 'PXAT', 1)
        assert source.call('GET', 'k') == source.call('EVAL', "return redis.call('GET', KEYS[1])", 1, 'k') == b'v'
        assert node.call('GET', 'k') is None
        source.call('RESET')
        assert source.call('GET', 'k') is None
