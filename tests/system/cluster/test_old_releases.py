"""The log and `check` name a peer that runs Dunlin 0.4 or older, and no other peer. All peers are simulated."""
import json
import socket
import struct
import subprocess

import pytest

from fake_cluster import FakeCluster, bulk
from fake_primary import FakePrimary
from harness import DUNLIN_CLI, wait_for
from resp import ReplyError
from tls_mode import PLAIN

WARNING = 'runs Dunlin 0.4 or older'
DUNLIN_0_2 = ['slot-moves', 'vrestore', 'rdb-14']
DUNLIN_0_4 = [*DUNLIN_0_2, 'slot-labels', 'module-types']


@pytest.mark.parametrize('capabilities, is_old', [
    (DUNLIN_0_2, True), (DUNLIN_0_4, True), ([*DUNLIN_0_4, 'indexes'], False),
    (['dual-channel'], False), (['rdb-channel-repl'], False),
], ids=['0.2', '0.4', '0.5', 'valkey', 'redis'])
def test_an_old_replica_is_refused(lab, capabilities, is_old):
    node = lab.node()
    with node.connect() as link:
        for name in 'psync2', *capabilities:
            link.call('REPLCONF', 'listening-port', 1, 'capa', name)
        if is_old:
            with pytest.raises(ReplyError, match=f'NOMASTERLINK.*{WARNING}'):
                link.call('PSYNC', '?', -1)
        else:
            link.send('PSYNC', '?', -1)
            wait_for(lambda: 'asks for synchronization' in node.log_text(), 'it has asked')
            assert not link._line().strip().startswith(b'-NOMASTERLINK')
    assert (WARNING in node.log_text()) == is_old


class VersionedPrimary(FakePrimary):
    """Answers the handshake as Dunlin does."""

    def __init__(self, version):
        self.version = version
        super().__init__(b'', b'')

    def say(self, connection, stage, right):
        if stage != 'replconf':
            return stage == 'ping' and super().say(connection, stage, right)
        connection.sendall(right[:-len(b'+OK\r\n')] + b'+OK redis\r\n')
        self.hear(connection, b'server\r\n')
        connection.sendall(bulk(b'# Server\r\nredis_version:7.2.4\r\ndunlin_version:%s\r\n' % self.version))
        return True


@pytest.mark.parametrize('version, is_old', [(b'0.3.0', True), (b'0.5.0', False), (b'0.10.0', False)])
def test_a_replica_names_an_old_primary(lab, version, is_old):
    primary = VersionedPrimary(version)
    try:
        node = lab.node({'replicaof': f'127.0.0.1 {primary.port}'})
        wait_for(lambda: primary.asked, 'it has asked for the stream')
        assert (f'The primary 127.0.0.1:{primary.port} {WARNING}' in node.log_text()) == is_old
    finally:
        primary.close()


def pong(node_id, flags):
    packet = bytearray(2256)
    struct.pack_into('>4sIHHH', packet, 0, b'RCmb', len(packet), 1, 0, 1)
    packet[40:80] = node_id.encode()
    packet[2253:] = flags
    return packet


@pytest.mark.parametrize('flags, is_old', [(b'\4\x08\3', True), (b'\4\x09\3', False), (b'\4\0\0', False), (b'\0\0\0', False)],
                         ids=['0.3', '0.5', 'valkey', 'redis'])
def test_the_bus_names_an_old_node(lab, flags, is_old):
    node, node_id = lab.cluster_node(PLAIN), '5' * 40
    with socket.create_server(('127.0.0.1', 0)) as listener, node.connect() as operator:
        listener.settimeout(30)
        operator.send('CLUSTER', 'MEET', '127.0.0.1', 1, listener.getsockname()[1])
        with listener.accept()[0] as link:
            link.sendall(pong(node_id, flags))
            wait_for(lambda: b'cluster_stats_messages_pong_received' in node.call('CLUSTER', 'INFO'), 'it has read the answer')
    assert (f'Node {node_id} at 127.0.0.1 {WARNING}' in node.log_text()) == is_old


class MixedCluster(FakeCluster):
    VERSIONS = [b'dunlin_version:0.3.0\r\ndunlin_commit:2aa86df5', b'dunlin_version:0.5.0', b'valkey_version:0.3.0', b'']

    def answer(self, request, host):
        if b'INFO' not in request:
            return super().answer(request, host)
        return bulk(b'redis_version:7.2.4\r\n%s\r\ncluster_enabled:1\r\n' % self.VERSIONS[self.hosts.index(host)])


def test_check_names_an_old_node(lab):
    with MixedCluster(lab.ports.take(), 4) as cluster:
        check = [DUNLIN_CLI, '--cluster', 'check', cluster.entry]
        text, report = (subprocess.run(words, capture_output=True, text=True, timeout=60).stdout
                        for words in (check, [*check, '--json']))
    assert text.count(WARNING) == 1 and f'Node {cluster.entry} {WARNING}' in text
    events = map(json.loads, report.splitlines())
    assert [event['nodes'] for event in events if event.get('code') == 'unsupported-version'] == [[cluster.entry]]
