"""Clusters over IPv6, and seeds with addresses of both families."""
import pathlib

import pytest

from harness import DUNLIN_CLI, run, wait_for
from resp import Connection, ReplyError
from tls_mode import PLAIN
from world.machine import Machine

KEY = '3560'  # Its slot is 0.


def call(node, *words, host='::1'):
    with Connection(node.port, host) as connection:
        return connection.call(*words)


def start(node, host='::1', env=None):
    node.spawn(node.conf_path, env=env)
    wait_for(lambda: call(node, 'PING', host=host), 'it answers')


def wait_ok(nodes, host='::1'):
    wanted = {b'cluster_state:ok', b'cluster_known_nodes:%d' % len(nodes)}
    wait_for(lambda: all(wanted <= set(call(node, 'CLUSTER', 'INFO', host=host).split()) for node in nodes), 'the cluster is up')


def addresses(lines):
    return sorted(line.split()[1].split(',')[0] for line in lines.splitlines() if not line.startswith('vars'))


def fields(flat):
    return dict(zip(flat[::2], flat[1::2]))


def test_a_cluster_lives_on_ipv6_alone(lab):
    nodes = [lab.cluster_node({**PLAIN, 'bind': '::1', 'cluster-node-timeout': 1000}, start=False) for _ in range(6)]
    for node in nodes:
        start(node)
    run(DUNLIN_CLI, '--cluster', 'create', *['[::1]:%d' % node.port for node in nodes], '--cluster-replicas', 1, '--cluster-yes')
    wait_ok(nodes)
    by_port = {node.port: node for node in nodes}
    primary = by_port[min(call(nodes[0], 'CLUSTER', 'SLOTS'))[2][1]]
    replica = wait_for(lambda: [node for node in nodes if call(node, 'ROLE')[1:4] == [b'::1', primary.port, b'connected']],
                       'the replica is linked')[0]
    other = next(node for node in nodes if node not in (primary, replica))

    # Like Redis and Valkey, it writes addresses without brackets.
    expected = sorted('::1:%d@%d' % (port, port + 10000) for port in by_port)
    assert addresses(call(other, 'CLUSTER', 'NODES').decode()) == expected
    assert {member[0] for row in call(other, 'CLUSTER', 'SLOTS') for member in row[2:]} == {b'::1'}
    members = [fields(member) for shard in call(other, 'CLUSTER', 'SHARDS') for member in fields(shard)[b'nodes']]
    assert {(each[b'ip'], each[b'endpoint'], each[b'port']) for each in members} == {(b'::1', b'::1', port) for port in by_port}
    with pytest.raises(ReplyError, match='^MOVED 0 ::1:%d$' % primary.port):
        call(other, 'GET', KEY)
    assert run(DUNLIN_CLI, '-c', '-h', '::1', '-p', other.port, 'SET', KEY, 'v').stdout.split()[-1] == 'OK'
    wait_for(lambda: call(replica, 'DBSIZE') == 1, 'the replica has the write')

    call(primary, 'CLUSTER', 'SAVECONFIG')
    primary.kill()
    assert wait_for(lambda: call(replica, 'GET', KEY), 'the replica takes over') == b'v'
    assert addresses(pathlib.Path(primary.folder, 'nodes.conf').read_text()) == expected
    start(primary)
    wait_for(lambda: call(primary, 'ROLE')[1:4] == [b'::1', replica.port, b'connected'], 'the old primary follows')
    wait_ok(nodes)
    assert addresses(call(primary, 'CLUSTER', 'NODES').decode()) == expected


@pytest.mark.parametrize('bind', ['127.0.0.1', '::1', '127.0.0.1 ::1'])
def test_a_seed_with_both_families_forms_a_cluster_on_one(lab, bind):
    machine, host = Machine(lab.folder), bind.split()[0]
    machine.set_names({'dual.test': ['::1', '127.0.0.1']})
    ports = [lab.ports.take() for _ in range(3)]
    options = {**PLAIN, 'bind': bind, 'cluster-seeds': ' '.join('dual.test:%d' % port for port in ports),
               'cluster-bootstrap-expect': 3, 'cluster-bootstrap-replicas': 0}
    nodes = [lab.cluster_node(options, port=port, start=False) for port in ports]
    for node in nodes:
        start(node, host, machine.environment)
    wait_ok(nodes, host)
    for node in nodes:
        assert {row[2][0].decode() for row in call(node, 'CLUSTER', 'SLOTS', host=host)} == {host}
