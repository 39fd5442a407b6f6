"""A command of the append-only file that can't be carried out stops the start, unless it fails on every server."""
import os

import pytest

from harness import StartFailed
from resp import encode

HEAD = encode('SELECT', 0) + encode('SET', 'k', 'v')
UNKNOWN_OPTION = encode('SET', 'k', 'w', 'NOSUCHOPTION')
WRONG_TYPE = encode('LPUSH', 'k', 'x')


def with_log(lab, commands, options=None):
    node = lab.node({'appendonly': 'yes', **(options or {})}, start=False)
    with open(os.path.join(node.folder, 'appendonly.aof'), 'wb') as file:
        file.write(HEAD + commands + encode('SET', 'last', 1))
    return node


@pytest.mark.parametrize('before, command', [
    (b'', UNKNOWN_OPTION), (b'', encode('NOSUCH', 'k')), (b'', encode('XADD', 's', 'NOSUCHOPTION', '1-1', 'f', 'v')),
    (b'', encode('INCR', 'k', 'more')), (b'', encode('RESTORE', 'r', 0, 'not a payload')),
    (b'', encode('ZADD', 'z', 'NOSUCH', 'OPTION', 1, 'm')),
    (encode('MULTI') + UNKNOWN_OPTION + WRONG_TYPE, encode('EXEC')),
], ids=['option', 'command', 'id', 'arity', 'payload', 'option for a number', 'transaction'])
def test_the_start_stops_with_the_position(lab, before, command):
    node = with_log(lab, before + command)
    with pytest.raises(StartFailed):
        node.start()
    assert 'at offset %d' % len(HEAD + before) in node.log_text()


@pytest.mark.parametrize('commands, options', [
    (encode('MULTI') + WRONG_TYPE + encode('INCR', 'k') + encode('EXEC') + encode('EVAL', 'error("x")', 0), {}),
    (UNKNOWN_OPTION, {'propagation-error-behavior': 'ignore'}),
], ids=['fails everywhere', 'ignored'])
def test_the_start_goes_on(lab, commands, options):
    assert with_log(lab, commands, options).start().call('MGET', 'k', 'last') == [b'v', b'1']


def test_a_duplicate_that_redis_has_logged_adds_nothing_after_its_id_has_expired(lab):
    node = with_log(lab, b''.join(encode('XADD', 's', 'IDMP', 'p', 'i', entry_id, 'f', 'v') for entry_id in ('5-0', '*')))
    assert node.start().call('XLEN', 's') == 1
