"""How much memory strangers can use through the bus's port is limited, as docs/reference/limits.md says."""
import os
import socket
import struct
import time

import pytest

from harness import BUS_OFFSET, wait_for
from resp import Connection
from tls_mode import PLAIN

MB = 1 << 20
HEADER = 2256
PING, MEET, MFSTART, LIGHT_PUBLISH = 0, 2, 8, 0x8004


def packet(kind, length=HEADER, sender='5' * 40, bus_port=0):
    """A header that says nothing but who sends it."""
    data = bytearray(HEADER)
    struct.pack_into('>4sIHHH', data, 0, b'RCmb', length, 1, 0, kind)
    data[40:80] = sender.encode()
    struct.pack_into('>H', data, 2248, bus_port)
    return bytes(data)


def dial(node):
    return socket.create_connection(('127.0.0.1', node.port + BUS_OFFSET), 10)


def send_until_closed(connection, data, most, patience_s=2):
    """Never reads. How many bytes left before the other side had enough, or until it took no more."""
    connection.settimeout(patience_s)
    sent = 0
    try:
        while sent < most:
            sent += connection.send(data)
    except (socket.timeout, OSError):
        pass
    return sent


@pytest.mark.parametrize('kind', [PING, LIGHT_PUBLISH], ids=['gossip', 'a message'])
def test_a_stranger_sends_no_long_packets(lab, kind):
    node = lab.cluster_node(PLAIN)
    with dial(node) as stranger:
        assert send_until_closed(stranger, packet(kind, 1 << 30) + b'x' * MB, 100 * MB) < 30 * MB
    assert node.peak_rss_bytes() < 60 * MB


def test_strangers_packets_have_a_bound_together(lab):
    node = lab.cluster_node(PLAIN)
    before = node.used_memory()
    strangers = [dial(node) for _ in range(100)]
    for stranger in strangers:
        send_until_closed(stranger, packet(PING, 2 * MB) + b'x' * (2 * MB - HEADER - 1), 1)
    wait_for(lambda: node.used_memory() - before > 30 * MB, 'it has read them')
    time.sleep(0.2)
    assert node.used_memory() - before < 150 * MB  # 64 MB, in buffers that grow by doubling.
    for stranger in strangers:
        stranger.close()
    wait_for(lambda: node.used_memory() - before < 2 * MB, 'the memory is given back')


def test_who_does_not_read_the_answers_is_closed(lab):
    node = lab.cluster_node(PLAIN)
    with dial(node) as stranger:
        assert send_until_closed(stranger, packet(PING) * 100, 300 * MB) < 300 * MB
    assert node.peak_rss_bytes() < 100 * MB


def test_nor_may_the_one_whom_the_node_has_dialled(lab):
    node = lab.cluster_node({**PLAIN, 'cluster-node-timeout': 60000})
    with socket.create_server(('127.0.0.1', 0)) as listener, dial(node) as stranger:
        listener.settimeout(10)
        stranger.sendall(packet(MEET, bus_port=listener.getsockname()[1]))
        dialled, _ = listener.accept()
        with dialled:
            assert send_until_closed(dialled, packet(PING) * 100, 300 * MB) < 300 * MB
    assert node.peak_rss_bytes() < 100 * MB


def test_orders_that_need_rest_do_not_pile_up(lab):
    node = lab.cluster_node({**PLAIN, 'enable-debug-command': 'yes'})
    with Connection(node.port) as sleeper, dial(node) as stranger:
        sleeper.send('DEBUG', 'SLEEP', 2)
        time.sleep(0.1)
        assert send_until_closed(stranger, packet(MFSTART) * 100, 50 * MB, 60) >= 50 * MB
        assert sleeper.read() == b'OK'
    assert node.peak_rss_bytes() < 50 * MB


def test_answers_that_wait_for_the_disk_are_few(lab):
    """While a claim is not durable no packet leaves; the node reads no more when too many of them wait."""
    node = lab.cluster_node({**PLAIN, 'enable-debug-command': 'yes'})
    wait_for(lambda: os.path.exists(os.path.join(node.folder, 'nodes.conf.latest')), 'there is room for claims')
    assert node.call('DEBUG', 'DISK-FAULT', 'slow', 'sync', 1, 'nodes.conf*') == b'OK'
    own = node.id
    with node.connect() as claimant, dial(node) as stranger:
        claimant.send('CLUSTER', 'SETSLOT', 1, 'NODE', own)
        send_until_closed(stranger, packet(PING) * 100, 300 * MB)
        assert claimant.read() == b'OK'
    assert node.peak_rss_bytes() < 100 * MB
