"""dunlin-cli and dunlin-benchmark over ::1. The servers also listen on 127.0.0.1, for the test's own questions."""
import os

import tls_mode
from harness import DUNLIN_CLI, Cluster, run
from test_benchmark import BENCHMARK

OPTIONS = {'bind': '::1 127.0.0.1', **tls_mode.PLAIN}
KEY = '3560'  # Its slot is 0.


def cli(*words):
    return run(DUNLIN_CLI, *words).stdout


def address(node):
    return '[::1]:%d' % node.port


def test_one_server(lab):
    node = lab.node(OPTIONS)
    for words in (('-h', '::1', '-p', node.port), ('-u', 'redis://' + address(node)), ('-6', '-h', '::1', '-p', node.port)):
        assert 'laddr=' + address(node) in cli(*words, 'CLIENT', 'INFO')
    for words in (('-h', '::1', '-p', node.port), ('-u', 'redis://' + address(node))):
        node.call('FLUSHALL')
        run(BENCHMARK, *words, '-n', 100, '-c', 2, '-q', 'INCR', KEY)
        assert node.call('GET', KEY) == b'100'


def test_a_cluster(lab):
    nodes = [lab.cluster_node(OPTIONS) for _ in range(4)]
    first, second, third, new = nodes
    cli('--cluster', 'create', address(first), '::1:%d' % second.port, address(third), '--cluster-yes')
    cli('--cluster', 'add-node', address(new), '::1', first.port)
    Cluster(nodes).wait_ok()
    assert b'127.0.0.1' not in first.call('CLUSTER', 'NODES')
    assert cli('-c', '-h', '::1', '-p', third.port, 'SET', KEY, 'v') == 'OK\n'
    for words in ((address(first),), ('::1:%d' % first.port,), ('::1', first.port)):
        assert 'All 16384 slots covered' in cli('--cluster', 'check', *words)

    for source, target, *how in ((first, new), (new, first, '--cluster-legacy-slot-migration')):
        cli('--cluster', 'reshard', address(first), '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', 1,
            '--cluster-yes', '--cluster-state-dir', 'none', *how)
        assert target.call('GET', KEY) == b'v'

    folder = os.path.join(lab.folder, 'backup')
    os.mkdir(folder)
    cli('--cluster', 'backup', address(first), folder)
    first.call('DEL', KEY)
    first.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', second.id)  # So the key is redirected: ASK 0 ::1:port
    second.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', first.id)
    cli('--cluster', 'restore', address(first), folder)
    assert cli('-c', '-u', 'redis://' + address(first), 'GET', KEY) == 'v\n'
    cli('--cluster', 'fix', address(first), '--cluster-yes')

    source = lab.node(OPTIONS)
    source.fill(50, 'v')
    for how in (('--cluster-copy',), ('--cluster-replace',)):
        cli('--cluster', 'import', address(first), '--cluster-from', address(source), *how)
    assert source.call('DBSIZE') == 0 and sum(node.call('DBSIZE') for node in nodes[:3]) == 51
    assert len(cli('-c', '-h', '::1', '-p', first.port, '--scan').split()) >= first.call('DBSIZE')
    assert 'SET' in run(BENCHMARK, '--cluster', '-h', '::1', '-p', first.port, '-n', 300, '-c', 3, '-t', 'set', '-q').stdout
