"""The --cluster verbs reach the node that they mean, also where an address leads to several nodes."""
import os
import pathlib
import subprocess

import pytest

import tls_files
from balancer import balancing
from harness import DUNLIN_CLI, REDIS_SERVER, Cluster, Lab, run, wait_for
from test_cluster_backup import folder, picture, write_many
from test_tls_tools import identity, trust
from tls_mode import PLAIN


def verb(*words: object, status: int = 0) -> str:
    """Runs a verb and returns all that it printed."""
    done = run(DUNLIN_CLI, '--cluster', *words, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('family', [{}, {'binary': REDIS_SERVER}], ids=['dunlin', 'redis'])
def test_verbs_through_a_load_balancer(lab: Lab, family: dict) -> None:
    """Each verb gets the first node as its entry, and other nodes on later connections."""
    cluster = lab.cluster(3, 0, PLAIN, **family)
    first, second, _ = cluster.nodes
    write_many(cluster, 300)
    before, path = picture(cluster), folder(lab)

    def balanced(name: str, *words: object, before_entry: tuple = ()) -> str:
        with balancing(lab.ports.take(), [node.port for node in cluster.nodes]) as balancer:
            return verb(name, *before_entry, balancer.address, *words)

    for node in cluster.nodes:
        node.call('ACL', 'SETUSER', 'saver', 'on', '>word', '+info', '+cluster|nodes', '+psync', '+replconf')
    balanced('backup', path, '--user', 'saver', '--pass', 'word')
    assert 'has 300 keys in 3 file(s)' in verb('verify-backup', path)
    for node in cluster.nodes:
        node.call('FLUSHALL')
    balanced('restore', path)
    assert picture(cluster) == before
    for source, target in (first, second), (second, first):
        balanced('reshard', '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', 100,
                 '--cluster-yes', '--cluster-legacy-slot-migration')
    assert picture(cluster) == before

    source = lab.node(PLAIN, **family)
    source.call('MSET', *(word for number in range(50) for word in (number, number)))
    balanced('import', '--cluster-from', source.address)
    assert len(picture(cluster)) == 350

    new = lab.cluster_node(PLAIN, **family)
    balanced('add-node', before_entry=(new.address,))
    Cluster([*cluster.nodes, new]).wait_ok()
    assert 'is a member already' in balanced('add-node', before_entry=(first.address,))


def test_a_snapshot_of_another_node_fails_the_backup(lab: Lab) -> None:
    """The connection proves the right node, and then a proxy takes the snapshot from another."""
    cluster, stranger = lab.cluster(3, 0, PLAIN), lab.node(PLAIN)
    write_many(cluster, 300)
    stranger.call('SET', 'foo', 'in slot 12182')
    path = folder(lab)
    with balancing(lab.ports.take(), [cluster.nodes[0].port]) as balancer:
        for node in cluster.nodes[1], stranger:
            balancer.sync_port = node.port
            assert 'These slots would be missing: 0-5460' in verb('backup', balancer.address, path, status=1)
            assert os.listdir(path) == ['manifest.json.new']
            verb('verify-backup', path, status=1)


def test_a_replaced_node_is_noticed(lab: Lab) -> None:
    """Another node answers at the address of a member."""
    cluster, stranger = lab.cluster(3, 0, PLAIN), lab.cluster_node(PLAIN)
    first, second, _ = cluster.nodes
    path = folder(lab)
    with balancing(lab.ports.take(), [second.port, stranger.port, stranger.port]) as balancer:
        mapped = ('--cluster-address-map', f'{second.address}={balancer.address}')
        said = verb('backup', first.address, path, *mapped, status=1)
        assert f'it is {stranger.id}, not {second.id}' in said
        assert 'manifest.json' not in os.listdir(path)
        verb('call', first.address, 'CONFIG', 'SET', 'timeout', 700, *mapped)
    assert stranger.call('CONFIG', 'GET', 'timeout')[1] == b'0'
    assert 'not in a cluster yet' in verb('backup', stranger.address, path, status=1)


@pytest.mark.real_kernel('replaces /etc/hosts')
def test_a_name_with_several_addresses(lab: Lab) -> None:
    """The name's first address is a node that has not joined. TLS checks the name at each address."""
    if subprocess.run(['unshare', '--mount', 'true'], capture_output=True, timeout=10, check=False).returncode != 0:
        pytest.skip('a private /etc/hosts needs root')
    port, tls_port = lab.ports.take(), lab.ports.take()
    ips = ['127.0.0.2', '127.0.0.3']
    secure = {'tls-port': tls_port, **tls_files.server_options('server')}
    fresh, member = (lab.cluster_node({**secure, 'bind': ip, 'cluster-port': port + 10000}, port=port, name=ip, start=False)
                     for ip in ips)
    for node, ip in zip((fresh, member), ips, strict=True):
        node.spawn(*node.arguments())
        wait_for(lambda ip=ip: run(DUNLIN_CLI, '-h', ip, '-p', port, 'PING', check=False).stdout == 'PONG\n', 'it runs')
    run(DUNLIN_CLI, '-h', ips[1], '-p', port, 'CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: run(DUNLIN_CLI, '-h', ips[1], '-p', port, 'SET', 'k', 'v').stdout == 'OK\n', 'it serves')
    hosts = pathlib.Path(lab.folder, 'hosts')
    hosts.write_text(''.join(f'{ip} localhost\n' for ip in ips))
    path = folder(lab)
    run('unshare', '--mount', 'sh', '-ec', 'mount --bind "$0" /etc/hosts; exec "$@"', hosts, DUNLIN_CLI,
        *trust(), *identity(), '--tls-check-name', '--cluster', 'backup', f'localhost:{tls_port}', path,
        env={'RESOLV_MULTI': 'on'})
    assert 'has 1 keys' in verb('verify-backup', path)
