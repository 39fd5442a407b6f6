"""Operators' mistakes with a cluster: two tools at once, a node named twice, a missing password."""
import os
import re
import subprocess
import threading

import pytest

from gate import Gate
from harness import DUNLIN_CLI, REDIS_SERVER, wait_for

KEYS = 20000


def start(folder, *words):
    """A tool that knows nothing of the others, as on a machine of its own."""
    environment = dict(os.environ, XDG_STATE_HOME=str(folder))
    return subprocess.Popen([DUNLIN_CLI, '--cluster', *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, env=environment)


def run(*words, before=()):
    done = subprocess.run([DUNLIN_CLI, *before, '--cluster', *words], stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=90)
    return done.returncode, done.stdout, done.stderr


def fill(cluster):
    commands = ''.join('SET key:%d %d\r\n' % (i, i) for i in range(KEYS))
    done = subprocess.run([DUNLIN_CLI, '-c', '-p', str(cluster.nodes[0].port), '--pipe'], input=commands,
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


def count_keys(cluster):
    return sum(node.call('DBSIZE') for node in cluster.nodes)


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('slots', [60, pytest.param(600, marks=pytest.mark.deep)])
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_two_tools_take_slots_from_one_node(lab, tmp_path, binary, slots):
    """The servers would let both have them; whoever came last would throw away what the other had received."""
    cluster = lab.cluster(4, 0, binary=binary)
    fill(cluster)
    ids = [node.id for node in cluster.nodes]
    for source, targets in ((0, (1, 2)), (3, (2, 0)), (1, (3, 0))):
        tools = [start(tmp_path / str(i), 'reshard', cluster.nodes[i].address, '--cluster-from', ids[source],
                       '--cluster-to', ids[i], '--cluster-slots', str(slots), '--cluster-legacy-slot-migration',
                       '--cluster-yes') for i in targets]
        told = [tool.communicate(timeout=400)[0] for tool in tools]  # Each slot waits for several fsyncs.
        if run('check', cluster.nodes[0].address)[0] != 0:
            wait_for(lambda: run('fix', cluster.nodes[0].address)[0] == 0, 'what is left half way is finished')
        cluster.wait_ok()
        assert count_keys(cluster) == KEYS, told


@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_tool_yields_to_one_that_has_overtaken_it(lab, binary):
    """Between the tool's look at a slot and its mark, another one moves all keys, and has only the owner left to set."""
    cluster = lab.cluster(3, 0, binary=binary)
    source, slow, fast = cluster.nodes
    key = 'key:24358'
    assert source.call('CLUSTER', 'KEYSLOT', key) == 0
    source.call('SET', key, 'only copy')

    def overtake():
        fast.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
        source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', fast.id)
        source.call('MIGRATE', '127.0.0.1', fast.port, key, 0, 20000)

    with Gate(cluster.nodes, re.compile(rb'SETSLOT 0 MIGRATING ' + slow.id.encode())) as gate:
        gate.before_step = overtake
        status, out, err = gate.run([DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-from', source.id,
                                     '--cluster-to', slow.id, '--cluster-slots', '1', '--cluster-legacy-slot-migration',
                                     '--cluster-yes'])
    assert status == 1 and 'another slot migration is in progress' in out + err
    assert '[0->-%s]' % fast.id in source.call('CLUSTER', 'NODES').decode()
    for node in (fast, source):
        node.call('CLUSTER', 'SETSLOT', 0, 'NODE', fast.id)
    cluster.wait_ok()
    assert fast.call('GET', key) == b'only copy'
    assert run('check', source.address)[0] == 0


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_node_joins_although_the_other_stands_still_for_longer_than_a_handshake(lab, binary):
    cluster = lab.cluster(3, 0, binary=binary)
    known, new = cluster.nodes[0], lab.cluster_node(binary=binary)
    resumption = threading.Timer(6, known.resume)

    def stand_still():
        gate.before_step = None
        known.pause()
        resumption.start()

    with Gate([*cluster.nodes, new], re.compile(rb'MEET')) as gate:
        gate.before_step = stand_still
        status, out, err = gate.run([DUNLIN_CLI, '--cluster', 'add-node', new.address, known.address])
    resumption.join(30)
    assert status == 0, out + err
    cluster.nodes.append(new)
    cluster.wait_ok()


def test_a_node_that_is_named_twice_is_drained_once(lab):
    cluster = lab.cluster(3, 0)
    first = cluster.nodes[0]
    status, out, err = run('drain', first.address, first.id, first.id[:12], first.address)
    assert status == 0 and '[OK] 5461 slots have moved.' in out, out + err


def test_who_wants_which_password_is_told(lab):
    nodes = [lab.cluster_node() for _ in range(2)]
    nodes[0].call('CONFIG', 'SET', 'requirepass', 'secret')
    for words in (['check', nodes[0].address], ['create', *[node.address for node in nodes]]):
        assert run(*words)[:2] == (1, '[ERR] Node %s NOAUTH Authentication required.\n' % nodes[0].address)
        status, _, err = run(*words, before=['-a', 'wrong', '--no-auth-warning'])
        assert status == 1 and err.startswith('Node %s replied with error:\nWRONGPASS ' % nodes[0].address)


def test_words_too_many_change_nothing(lab):
    nodes = [lab.cluster_node() for _ in range(3)]
    first = nodes[0]
    status, out, _ = run('create', first.address, nodes[1].address, 'localhost:%d' % first.port, '--cluster-yes')
    assert (status, out) == (1, '[ERR] Node localhost:%d was named twice.\n' % first.port)
    assert first.cluster_info()['cluster_slots_assigned'] == '0'
    for verb in ('check', 'fix', 'reshard', 'rebalance'):
        status, out, err = run(verb, first.address, nodes[1].address)
        assert (status, out) == (1, '') and err.startswith('[ERR] Invalid arguments: '), verb


def test_a_node_that_lost_sight_of_owners_gives_its_keys_back(lab):
    """What a node imports, no gossip tells it about: it sees no owner, is down therefore, and sends no keys."""
    cluster = lab.cluster(3, 0, binary=REDIS_SERVER)
    keys = ['key:%d' % i for i in range(400)]
    owner, stray = cluster.nodes[0], cluster.nodes[1]
    slots = {}
    for key in keys:
        slot = owner.call('CLUSTER', 'KEYSLOT', key)
        if slot <= 5460 and len(slots) < 6:
            slots[slot] = key
    with stray.connect() as connection:
        for slot, key in slots.items():
            stray.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', owner.id)
            connection.send('ASKING')
            connection.read()
            connection.send('SET', key, 'value')
            assert connection.read() in ('OK', b'OK')
        commands = [['MULTI'], ['CLUSTER', 'DELSLOTS', *slots],
                    *[['CLUSTER', 'SETSLOT', slot, 'IMPORTING', owner.id] for slot in slots], ['EXEC']]
        for command in commands:
            connection.send(*command)
            reply = connection.read()
        assert set(reply) <= {'OK', b'OK'}, reply
    wait_for(lambda: stray.cluster_info()['cluster_state'] == 'fail', 'it is down')
    status, out, err = run('fix', owner.address)
    assert status == 0, out + err
    cluster.wait_ok()
    assert {cluster.owner_of(slot).call('GET', key) for slot, key in slots.items()} == {b'value'}
