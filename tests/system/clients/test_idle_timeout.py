"""`timeout` closes clients that do nothing, and no others."""
import socket
import time

import pytest

from harness import wait_for
from resp import encode


def let_a_timeout_pass(node, meanwhile=lambda: None):
    """Returns when the server has closed a client that is idle from now on."""
    with node.connect() as idle:
        name = b'id=%d ' % idle.call('CLIENT', 'ID')
        wait_for(lambda: meanwhile() or name not in node.call('CLIENT', 'LIST'), 'an idle client is closed')


def test_the_end_of_a_wait_counts_as_activity(lab):
    node = lab.node({'timeout': 2})
    with node.connect() as client:
        client.send('BRPOP', 'jobs', 0)
        let_a_timeout_pass(node)
        began = time.monotonic()
        node.call('LPUSH', 'jobs', 'job')
        assert client.read() == [b'jobs', b'job']
        assert client.socket.recv(1) == b''
        assert time.monotonic() - began > 1.9


@pytest.mark.deep  # A pause of the test looks like an idle client.
def test_slow_transfers_go_on_and_a_stuck_reader_is_closed(lab):
    node = lab.node({'timeout': 2}, workers=4)
    size = 16 << 20
    node.call('SETRANGE', 'blob', size - 1, 'x')
    node.call('EVAL', "for i = 1, 160 do redis.call('RPUSH', 'list', string.rep('x', 100000)) end", 0)
    with node.connect() as download, node.connect() as upload, node.connect() as stuck:
        stuck.call('CLIENT', 'SETNAME', 'stuck')
        stuck.send('LRANGE', 'list', 0, -1)
        download.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        download.send('GET', 'blob')
        request = bytearray(encode('SET', 'key', 'x' * 100000))

        def trickle():
            download.buffer += download.socket.recv(16384)
            upload.send_raw(request[:100])
            del request[:100]
        let_a_timeout_pass(node, trickle)
        wait_for(lambda: trickle() or b'name=stuck' not in node.call('CLIENT', 'LIST'), 'the stuck reader is closed')
        upload.send_raw(request)
        assert upload.read() == b'OK'
        assert len(download.read()) == size


def test_a_long_command_makes_nobody_idle(lab):
    node = lab.node({'timeout': 1, 'enable-debug-command': 'yes'})
    with node.connect() as sleeper, node.connect() as other:
        other.call('PING')
        sleeper.send('DEBUG', 'SLEEP', 2.1)
        assert sleeper.is_silent(0.1)
        assert other.call('PING') == b'PONG'
        assert sleeper.read() == b'OK'
