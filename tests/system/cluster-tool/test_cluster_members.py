"""Adding and removing nodes: create, ensure, add-node and del-node, with nodes of Dunlin, of Redis and of both."""
import os
import shutil
import subprocess

import pytest

from fake_cluster import FakeCluster
from gate import Gate
from harness import DUNLIN_CLI, REDIS_CLI, REDIS_SERVER, Cluster, wait_for
from json_lines import read_lines
from resp import slot_of
from world.machine import Machine


def start(lab, count, binary=None):
    return [lab.cluster_node(binary=binary, workers=1 if binary is None else None) for _ in range(count)]


def addresses(nodes):
    return [node.address for node in nodes]


def run(*words, cli=None, timeout=90):
    done = subprocess.run([cli or DUNLIN_CLI, '--cluster', *words], capture_output=True, text=True, timeout=timeout,
                          stdin=subprocess.DEVNULL)
    return done.returncode, done.stdout, done.stderr


def expect(*words, status=0, cli=None):
    done = run(*words, cli=cli)
    assert done[0] == status, '%s\n%s%s' % (words, done[1], done[2])
    return done[1]


def ensure(nodes, *options, primaries=3, replicas=1, status=0):
    return expect('ensure', *addresses(nodes), '--cluster-masters', str(primaries), '--cluster-replicas', str(replicas),
                  *options, status=status)


def shape(nodes):
    """How many replicas each primary with slots has, as the nodes say: [1, 1, 1]."""
    cluster = Cluster(nodes)
    cluster.wait_ok(known=None)
    counts = {node.id: 0 for node in cluster.primaries()}
    for line in nodes[0].call('CLUSTER', 'NODES').decode().splitlines():
        words = line.split()
        if 'slave' in words[2] and 'fail' not in words[2]:
            counts[words[3]] += 1
    return sorted(counts.values())


def forget_all(nodes):
    """Back to nodes that know nothing."""
    for node in nodes:
        if node.role() == 'master':
            node.call('FLUSHALL')
        node.call('CLUSTER', 'RESET', 'HARD')


def owned(node):
    """How many slots the node says that it has."""
    line = next(line for line in node.call('CLUSTER', 'NODES').decode().splitlines() if 'myself' in line)
    ranges = [word.split('-') for word in line.split()[8:] if not word.startswith('[')]
    return sum(int(words[-1]) - int(words[0]) + 1 for words in ranges)


# ---- ensure ----

@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('kinds', ['dunlin', 'redis', 'mixed'])
def test_ensure_makes_the_cluster_and_has_nothing_to_do_again(lab, kinds):
    binaries = {'dunlin': [None] * 6, 'redis': [REDIS_SERVER] * 6, 'mixed': [None, REDIS_SERVER] * 3}[kinds]
    nodes = [start(lab, 1, binary)[0] for binary in binaries]
    assert 'Nothing was changed' in ensure(nodes, '--plan')
    assert all(owned(node) == 0 for node in nodes)
    assert '3 masters, 3 slaves.' in ensure(nodes)
    assert shape(nodes) == [1, 1, 1]
    assert 'nothing to do' in ensure(nodes)
    assert 'Nothing was changed' in ensure(nodes, '--plan', status=2)


def test_ensure_waits_for_nodes_that_start_later(lab):
    nodes = start(lab, 3)
    nodes[2].kill()
    words = [DUNLIN_CLI, '--cluster', 'ensure', *addresses(nodes)]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as tool:
        assert tool.stdout.readline() == '>>> Waiting: %s does not answer\n' % nodes[2].address
        nodes[2].start()
        tool.communicate(timeout=60)
        assert tool.returncode == 0
    assert shape(nodes) == [0, 0, 0]


# The name `pods` has as many addresses as the variable says.
def test_ensure_finds_the_nodes_behind_one_name(lab):
    """As the pods behind a headless service: each has the same port and an address of its own."""
    port = lab.ports.take()
    for i in range(3):
        address = '127.0.0.%d' % (i + 2)
        node = lab.cluster_node({'bind': address, 'cluster-announce-ip': address}, port=port, name='pod-%d' % i, start=False)
        node.spawn(node.conf_path)
    machine = Machine(lab.folder)
    machine.set_names({'pods': ['127.0.0.4', '127.0.0.3', '127.0.0.2']})
    environment = machine.environment
    for _ in range(2):
        done = subprocess.run([DUNLIN_CLI, '--cluster', 'ensure', 'pods:%d' % port], env=environment, capture_output=True,
                              text=True, timeout=90)
        assert done.returncode == 0, done.stdout
    assert 'nothing to do' in done.stdout
    assert expect('check', '127.0.0.2:%d' % port).count('\nM: ') == 3


def test_ensure_gives_up_when_nothing_comes(lab):
    nodes = start(lab, 2)
    out = ensure(nodes, '--cluster-wait', '1', replicas=0, status=1)
    assert '[ERR] The cluster is not as wanted: 3 nodes are needed and 2 answer.' in out
    assert all(owned(node) == 0 for node in nodes)


def test_many_callers_at_once_do_no_damage(lab):
    nodes = start(lab, 6)
    words = [DUNLIN_CLI, '--cluster', 'ensure', *addresses(nodes), '--cluster-masters', '3', '--cluster-replicas', '1']
    for _ in range(2):
        callers = [subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for _ in nodes]
        outputs = [caller.communicate(timeout=90)[0] for caller in callers]
        assert [caller.returncode for caller in callers] == [0] * 6, '\n'.join(outputs)
        assert shape(nodes) == [1, 1, 1]


def test_ensure_replaces_a_dead_replica(lab):
    nodes = start(lab, 6)
    ensure(nodes)
    Cluster(nodes).wait_links()
    lost = next(node for node in nodes if node.role() == 'slave')
    lost.kill()
    nodes = [node for node in nodes if node is not lost] + start(lab, 1)
    ensure(nodes)
    assert shape(nodes) == [1, 1, 1]
    known = nodes[0].call('CLUSTER', 'NODES').decode()
    assert len(known.splitlines()) == 6 and ':%d@' % lost.port not in known


def test_ensure_replaces_a_primary_that_lost_its_data_and_id(lab):
    nodes = start(lab, 6)
    ensure(nodes)
    Cluster(nodes).wait_links()
    lost = Cluster(nodes).primaries()[0]
    successor = Cluster(nodes).replica_of(lost)
    lost.kill()
    shutil.rmtree(lost.folder)
    os.makedirs(lost.folder)
    lost.write_conf()
    lost.start()
    ensure(nodes)
    assert shape(nodes) == [1, 1, 1] and successor.role() == 'master' and lost.role() == 'slave'
    assert len(nodes[1].call('CLUSTER', 'NODES').splitlines()) == 6


def test_ensure_balances(lab):
    nodes = start(lab, 4)
    ensure(nodes, primaries=4, replicas=0)
    first, last = nodes[0], nodes[3]
    expect('reshard', first.address, '--cluster-from', last.id, '--cluster-to', first.id, '--cluster-slots', '100',
           '--cluster-yes')
    assert owned(last) == 3996
    ensure(nodes, primaries=4, replicas=0)
    assert [owned(node) for node in nodes] == [4096] * 4
    assert 'nothing to do' in ensure(nodes, primaries=4, replicas=0)


def test_ensure_refuses_nodes_of_another_cluster(lab):
    ours, theirs = start(lab, 3), start(lab, 3)
    ensure(ours, replicas=0)
    ensure(theirs, replicas=0)
    for nodes in (ours, theirs):
        for node in nodes:
            node.call('SET', next(key for key in map(str, range(99)) if Cluster(nodes).owner_of(slot_of(key)) is node), 'x')
    before = [node.call('CLUSTER', 'NODES').decode().count('\n') for node in ours + theirs]
    assert '[ERR] Nothing was changed: ' in ensure(ours + theirs[:1], replicas=0, status=1)
    assert [node.call('CLUSTER', 'NODES').decode().count('\n') for node in ours + theirs] == before


def test_replicas_are_in_other_zones_than_their_primary(lab):
    nodes = [lab.cluster_node({'availability-zone': zone}) for zone in ('x', 'x', 'y', 'y', 'z', 'z')]
    zones = dict(zip((node.id for node in nodes), ('x', 'x', 'y', 'y', 'z', 'z')))
    for words in (['ensure', '--cluster-masters', '3'], ['create', '--cluster-yes']):
        expect(*words, *addresses(nodes), '--cluster-replicas', '1')
        pairs = [line.split()[:4] for line in nodes[0].call('CLUSTER', 'NODES').decode().splitlines()]
        assert sorted(zones[own] for own, _, flags, _ in pairs if 'master' in flags) == ['x', 'y', 'z']
        assert all(zones[own] != zones[primary] for own, _, _, primary in pairs if primary != '-')
        Cluster(nodes).wait_links()
        forget_all(nodes)
        zones = dict(zip((node.id for node in nodes), ('x', 'x', 'y', 'y', 'z', 'z')))


# ---- ended in the middle ----

@pytest.mark.parametrize('verb, steps', [
    ('ensure', (3, 9)), ('create', (3, 13)), pytest.param('ensure', (1, 5, 7, 11), marks=pytest.mark.deep),
    pytest.param('create', (1, 6, 10, 15, 16), marks=pytest.mark.deep)])
def test_a_creation_goes_on_after_any_step(lab, verb, steps):
    nodes = start(lab, 6)
    words = [verb, *addresses(nodes), '--cluster-replicas', '1', '--cluster-yes']
    with Gate(nodes) as gate:
        for last_step in steps:
            assert gate.run([DUNLIN_CLI, '--cluster', *words], last_step)[0] == -9
            expect(*words)
            assert shape(nodes) == [1, 1, 1], 'ended after step %d' % last_step
            Cluster(nodes).wait_links()
            forget_all(nodes)


def test_coming_and_going_go_on_after_any_step(lab):
    nodes = start(lab, 5)
    members, guest = nodes[:4], nodes[4]
    expect('create', *addresses(members[:3]), '--cluster-yes')
    expect('add-node', members[3].address, members[0].address, '--cluster-slave')
    add = ['add-node', guest.address, members[0].address, '--cluster-slave']
    with Gate(nodes) as gate:
        for last_step in (1, 2):
            assert gate.run([DUNLIN_CLI, '--cluster', *add], last_step)[0] == -9
            expect(*add)
            assert shape(nodes) == [0, 1, 1]
            remove = ['del-node', members[0].address, guest.id]
            assert gate.run([DUNLIN_CLI, '--cluster', *remove], last_step * 2)[0] == -9
            status, lines, _ = run(*remove)
            if status != 0:  # The others have told each other meanwhile to forget it: only its own memory is left.
                assert lines.endswith('[ERR] No such node ID %s\n' % guest.id)
                assert guest.call('CLUSTER', 'RESET') == b'OK'
            Cluster(members).wait_applied(cluster_known_nodes=4)
            assert len(guest.call('CLUSTER', 'NODES').splitlines()) == 1
            expect(*remove, '--cluster-ignore-missing')


def test_a_drained_node_loses_no_key_when_the_tool_is_killed(lab):
    nodes = start(lab, 4, REDIS_SERVER)
    entry, last = nodes[0], nodes[3]
    expect('create', *addresses(nodes[:3]), '--cluster-yes')
    expect('add-node', last.address, entry.address)
    expect('reshard', entry.address, '--cluster-from', entry.id, '--cluster-to', last.id, '--cluster-slots', '12', '--cluster-yes')
    keys = [key for key in map(str, range(30000)) if slot_of(key) < 12]
    for key in keys:
        last.call('SET', key, key)
    remove = ['del-node', entry.address, last.id, '--cluster-drain']
    with Gate(nodes) as gate:
        for last_step in (2, 5, 9):
            gate.run([DUNLIN_CLI, '--cluster', *remove, '--cluster-pipeline', '1'], last_step)
        expect(*remove)
    cluster = Cluster(nodes[:3])
    cluster.wait_ok()
    assert all(cluster.owner_of(slot_of(key)).call('GET', key) == key.encode() for key in keys)


# ---- add-node and del-node ----

@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_removed_node_comes_back_within_the_minute_of_its_ban(lab, binary):
    nodes = start(lab, 4, binary)
    guest, entry = nodes[3], nodes[0]
    expect('create', *addresses(nodes[:3]), '--cluster-yes')
    for _ in range(2):
        expect('add-node', guest.address, entry.address)
        assert {len(node.call('CLUSTER', 'NODES').splitlines()) for node in nodes} == {4}
        expect('del-node', entry.address, guest.id)


def test_several_nodes_come_at_once_and_one_goes_drained(lab):
    nodes = start(lab, 6)
    expect('create', *addresses(nodes[:3]), '--cluster-yes')
    plan = expect('add-node', *addresses(nodes[3:]), nodes[0].address, '--cluster-slave', '--plan')
    assert plan.count(' replicate ') == 3
    assert '[OK] New nodes added correctly.' in expect('add-node', *addresses(nodes[3:]), nodes[0].address, '--cluster-slave')
    assert shape(nodes) == [1, 1, 1]
    leaving = start(lab, 1)[0]
    expect('add-node', leaving.address, nodes[0].address)
    expect('reshard', nodes[0].address, '--cluster-from', nodes[0].id, '--cluster-to', leaving.id, '--cluster-slots', '20',
           '--cluster-yes')
    key = next(key for key in map(str, range(99999)) if slot_of(key) < 20)
    leaving.call('SET', key, 'kept')
    assert 'is not empty' in expect('del-node', nodes[0].address, leaving.id, status=1)
    expect('del-node', nodes[0].address, leaving.id, '--cluster-drain')
    cluster = Cluster(nodes)
    cluster.wait_ok()
    assert sum(owned(node) for node in cluster.primaries()) == 16384
    assert cluster.owner_of(slot_of(key)).call('GET', key) == b'kept'
    assert len(leaving.call('CLUSTER', 'NODES').splitlines()) == 1


@pytest.mark.parametrize('cli', [REDIS_CLI, DUNLIN_CLI], ids=['redis-cli', 'dunlin-cli'])
def test_both_tools_manage_members_of_dunlin(lab, cli):
    nodes = start(lab, 5)
    expect('create', *addresses(nodes[:3]), '--cluster-yes', cli=cli)
    expect('add-node', nodes[3].address, nodes[0].address, cli=cli)
    Cluster(nodes[:4]).wait_ok()
    primary = nodes[1].id
    expect('add-node', nodes[4].address, nodes[0].address, '--cluster-slave', '--cluster-master-id', primary, cli=cli)
    Cluster(nodes).wait_ok()
    # A node that loads its primary's data refuses CLUSTER RESET, so it must have them.
    wait_for(lambda: nodes[4].call('ROLE')[2:4] == [nodes[1].port, b'connected'], 'it replicates the one that was named')
    for leaving in (nodes[4], nodes[3]):
        expect('del-node', nodes[0].address, leaving.id, cli=cli)
    Cluster(nodes[:3]).wait_ok()


def test_programs_get_objects(lab):
    nodes = start(lab, 4)
    for words in (['create', *addresses(nodes[:3]), '--cluster-yes'], ['add-node', nodes[3].address, nodes[0].address],
                  ['ensure', *addresses(nodes), '--cluster-masters', '3'], ['del-node', nodes[0].address, nodes[3].id, '--cluster-drain']):
        lines = read_lines(expect(*words, '--json'))
        assert lines[-1]['ok'] and any(line['type'] == 'plan' and line['steps'] for line in lines), words


# ---- loading ----

@pytest.mark.parametrize('count', [200, pytest.param(1000, marks=pytest.mark.deep)])
def test_a_large_cluster_is_loaded(lab, count):
    """scripts/benchmarks/bench_worst_cases.py measures its processor time."""
    with FakeCluster(lab.ports.take(), count) as cluster:
        status, out, err = run('info', cluster.entry, timeout=90)
    assert (status, err) == (0, '') and '[OK] 0 keys in %d masters.' % count in out
