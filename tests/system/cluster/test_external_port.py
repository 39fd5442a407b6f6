"""Clients of cluster-external-port are told the nodes' external addresses, and other clients are not."""
import pytest

from harness import Cluster, StartFailed, wait_for
from resp import Connection, ReplyError


def redirection(client, key):
    with pytest.raises(ReplyError) as error:
        client.call('GET', key)
    return str(error.value)


def test_each_port_has_its_addresses(lab):
    port = lab.ports.take()
    first = lab.cluster_node({'cluster-external-port': port, 'cluster-announce-external': 'a.example:7001'})
    second = lab.cluster_node()
    first.call('CLUSTER', 'ADDSLOTSRANGE', 0, 8191)
    second.call('CLUSTER', 'ADDSLOTSRANGE', 8192, 16383)
    second.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    Cluster([first, second]).wait_ok()
    with Connection(port) as outside:
        assert redirection(outside, 'a') == 'MOVED 15495 ' + second.address, 'it has announced no other address'
        for address in '2001:db8::1:7002', 'b.example:7002':
            second.call('CONFIG', 'SET', 'cluster-announce-external', address)
            wait_for(lambda: redirection(outside, 'a') == 'MOVED 15495 ' + address, 'the address has spread')
        assert [entry[2][:2] for entry in outside.call('CLUSTER', 'SLOTS')] == [[b'a.example', 7001], [b'b.example', 7002]]
        for command in 'SLOTS', 'SHARDS', 'NODES':
            told = str(outside.call('CLUSTER', command))
            assert 'b.example' in told and '7002' in told and '127.0.0.1' not in told
            assert 'example' not in str(first.call('CLUSTER', command))
        first.call('CLUSTER', 'SETSLOT', 3300, 'MIGRATING', second.id)
        assert redirection(outside, 'b') == 'ASK 3300 b.example:7002'
    assert redirection(first, 'a') == 'MOVED 15495 ' + second.address

    for wrong in 'host', ':1', 'host:0', 'host:65536', 'a b:1', '[::1]:1', 'a:b:1', 'x' * 254 + ':1':
        with pytest.raises(ReplyError, match='HOST:PORT'):
            first.call('CONFIG', 'SET', 'cluster-announce-external', wrong)


def test_the_port_needs_a_cluster(lab):
    with pytest.raises(StartFailed, match='needs cluster-enabled'):
        lab.node({'cluster-external-port': lab.ports.take()})
