"""Shards and replicas: as new nodes arrange themselves, and as `--cluster ensure --cluster-exact` rearranges them."""
import subprocess

from harness import DUNLIN_CLI, run, wait_for
from resp import slot_of

LIBRARY = "#!lua name=shape\nredis.register_function('answer', function() return 42 end)"
QUICK = {'repl-diskless-sync-delay': 0, 'cluster-node-timeout': 15000}


def rows_of(node):
    return [line.split() for line in node.call('CLUSTER', 'NODES').decode().splitlines()]


def shards_of(nodes):
    """For each primary with slots its nodes, the primary first, as the nodes say of themselves."""
    own = {node: next(row for row in rows_of(node) if 'myself' in row[2]) for node in nodes}
    return [[node, *(other for other in nodes if own[other][3] == own[node][0])] for node in nodes if len(own[node]) > 8]


def sizes_of(nodes):
    return [len(shard) for shard in shards_of(nodes)]


def is_apart(nodes, option):
    return all(len({node.call('CONFIG', 'GET', option)[1] for node in shard}) == len(shard) for shard in shards_of(nodes))


def ensure(nodes, shards, replicas):
    run(DUNLIN_CLI, '--cluster', 'ensure', *(node.address for node in nodes), '--cluster-exact', '--cluster-allow-few-masters',
        '--cluster-masters', str(shards), '--cluster-replicas', str(replicas), timeout=240)
    assert sizes_of(nodes) == [replicas + 1] * shards
    assert all(len(rows_of(node)) == len(nodes) for node in nodes)


def test_new_nodes_pair_across_zones_and_machines_and_form_whole_shards(lab):
    port = lab.ports.take()
    options = {**QUICK, 'cluster-seeds': '127.0.0.1:%d' % port, 'cluster-bootstrap-expect': 6}

    # One zone has half of the nodes, so it needs a node of every shard.
    zones = 'aaabbc'
    nodes = [lab.cluster_node({**options, 'availability-zone': zone}, port=None if i else port) for i, zone in enumerate(zones)]
    wait_for(lambda: sizes_of(nodes) == [2] * 3, 'three shards', 60, 0.2)
    assert is_apart(nodes, 'availability-zone')

    more = [lab.cluster_node({**options, 'cluster-announce-machine': name}) for name in 'xy']
    wait_for(lambda: sorted(node.role() for node in more) == ['master', 'slave'], 'a shard without slots', 60, 0.2)
    ensure(nodes + more, 4, 1)


def test_exact_drains_fails_over_and_removes(lab):
    nodes = [lab.cluster_node(QUICK) for _ in range(5)]
    ensure(nodes[:4], 2, 1)
    keys = ['key%d' % i for i in range(20)]
    for key in keys:
        run(DUNLIN_CLI, '-c', '-e', '-p', str(nodes[0].port), 'SET', key, key)
    for shard in shards_of(nodes[:4]):
        shard[0].call('FUNCTION', 'LOAD', LIBRARY)

    # Both primaries leave. One shard is drained, the other fails over.
    nodes = [shard[1] for shard in shards_of(nodes[:4])] + nodes[4:]
    ensure(nodes, 1, 2)
    assert all(node.call('DBSIZE') == len(keys) for node in nodes)

    # Replicas become primaries of their own.
    ensure(nodes, 3, 0)
    for key in keys:
        port = next(row[2][1] for row in nodes[0].call('CLUSTER', 'SLOTS') if row[0] <= slot_of(key) <= row[1])
        assert next(node for node in nodes if node.port == port).call('GET', key) == key.encode()
    assert all(node.call('FCALL', 'answer', 0) == 42 for node in nodes)


def test_exact_separates_copies_on_one_machine(lab):
    nodes = [lab.cluster_node(QUICK) for _ in range(4)]
    ensure(nodes, 2, 1)
    for number, shard in enumerate(shards_of(nodes)):
        for node in shard:
            node.call('CONFIG', 'SET', 'cluster-announce-machine', 'machine%d' % number)
    ensure(nodes, 2, 1)
    assert is_apart(nodes, 'cluster-announce-machine')


def test_exact_needs_the_number_of_shards(lab):
    done = subprocess.run([DUNLIN_CLI, '--cluster', 'ensure', '127.0.0.1:%d' % lab.ports.take(), '--cluster-exact'],
                          capture_output=True, text=True, timeout=30)
    assert done.returncode == 1 and '--cluster-exact needs --cluster-masters' in done.stdout
