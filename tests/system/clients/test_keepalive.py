"""A new connection has the keepalive that tcp-keepalive names at that time."""
import pathlib

import pytest

from harness import wait_for

pytestmark = pytest.mark.real_kernel("reads the kernel's timers")


def keepalive_s(node, connection):
    """When the next probe is due. None: another timer runs."""
    ends = f':{node.port:04X}', f':{connection.socket.getsockname()[1]:04X}'
    for fields in map(str.split, pathlib.Path('/proc/net/tcp').read_text().splitlines()):
        if (fields[1][-5:], fields[2][-5:]) == ends:
            timer, ticks = fields[5].split(':')
            return {'00': 0, '02': int(ticks, 16) / 100}.get(timer)


def test_connections_follow_the_option(lab):
    node = lab.node({'tcp-keepalive': 3000})
    for seconds in 3000, 9000, 0:
        node.call('CONFIG', 'SET', 'tcp-keepalive', seconds)
        with node.connect() as connection:
            connection.call('PING')
            wait_for(lambda: (left := keepalive_s(node, connection)) is not None and abs(left - seconds) < 1000, 'the timer')
