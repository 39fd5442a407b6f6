"""`--cluster rebalance` and `reshard`: their output, which slots they move, and that interrupting them loses
nothing."""
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time

import pytest

import tls_mode
from gate import Gate
from harness import DUNLIN_CLI, REDIS_CLI, REDIS_SERVER, die_with_parent, run
from resp import ClusterClient, slot_of

PLAIN = {'TERM': 'dumb'}  # redis-cli colours whatever it finds a terminal type for.
AS_REDIS = {**PLAIN, 'DUNLINCLI_COMPAT': 'redis'}  # As when it is called redis-cli.


def cluster_command(tool, *words, check=False, timeout=120.0, stdin=None, env=PLAIN):
    done = run(tool, '--cluster', *words, check=check, timeout=timeout, stdin=stdin, env=env)
    return done.returncode, done.stdout, done.stderr


def moved_count(out):
    """Slots of the steps of a rebalance that have shown all their marks."""
    steps = re.findall(r'^Moving (\d+) slots .*\n(#+)$', out, re.M)
    return sum(int(count) for count, marks in steps if len(marks) == min(int(count), 64))


def slot_counts(cluster):
    counts = dict.fromkeys(cluster.ports, 0)
    for first, last, primary, *_ in cluster.nodes[0].call('CLUSTER', 'SLOTS'):
        counts[primary[1]] += last - first + 1
    return [counts[port] for port in cluster.ports]


def add_empty_node(lab, cluster, binary=None):
    node = lab.cluster_node(binary=binary)
    cluster_command(DUNLIN_CLI, 'add-node', node.address, cluster.nodes[0].address, check=True)
    cluster.nodes.append(node)
    cluster.wait_ok()
    return node


# ---- what operators and scripts read ----

def test_rebalance_says_what_redis_cli_says(lab):
    """All answers of a cluster that nobody changes meanwhile: same words, same streams, same exit status."""
    cluster = lab.cluster(primaries=3, replicas=0)
    address, second = cluster.nodes[0].address, cluster.nodes[1].id
    add_empty_node(lab, cluster)
    situations = [
        [], ['--cluster-use-empty-masters', '--cluster-simulate'],
        ['--cluster-use-empty-masters', '--cluster-simulate', '--verbose'],
        ['--cluster-weight', second + '=0', '--cluster-simulate', '--verbose'],
        ['--cluster-weight', second + '=0', '--cluster-yes', '--cluster-simulate'],
        ['--cluster-threshold', '40', '--cluster-weight', second + '=1.5'],
        ['--cluster-weight', 'nobody=1'], ['--cluster-weight', second[:8] + '=1'],
    ]
    for words in situations:
        assert cluster_command(DUNLIN_CLI, 'rebalance', address, *words, env=AS_REDIS) == \
            cluster_command(REDIS_CLI, 'rebalance', address, *words), words
    cluster.nodes[1].call('CLUSTER', 'SETSLOT', 6000, 'MIGRATING', cluster.nodes[0].id)
    ours, theirs = (cluster_command(tool, 'rebalance', address) for tool in (DUNLIN_CLI, REDIS_CLI))
    assert ours == theirs and ours[0] == 1


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_both_tools_bring_the_same_cluster_to_the_same_end(lab, binary):
    """The whole run, moved slots and all, on two clusters that are equal but for their ids."""
    ends = []
    for tool in (REDIS_CLI, DUNLIN_CLI):
        cluster = lab.cluster(primaries=3, replicas=0, binary=binary)
        add_empty_node(lab, cluster, binary)
        client = ClusterClient(cluster.ports)
        for i in range(300):
            client.call('SET', 'key:%d' % i, i)
        source, target = cluster.nodes[0], cluster.nodes[2]
        texts = [cluster_command(tool, 'reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id,
                                 '--cluster-slots', 40, '--cluster-yes')]
        cluster.wait_ok()
        weights = ['%s=%d' % (node.id, weight) for node, weight in zip(cluster.nodes, (5430, 5430, 5430, 94))]
        texts.append(cluster_command(tool, 'rebalance', source.address, '--cluster-use-empty-masters',
                                     '--cluster-weight', *weights, env=AS_REDIS))
        cluster.wait_ok()
        for i in range(300):
            assert client.call('GET', 'key:%d' % i) == b'%d' % i
        client.close()
        lines = []
        for status, out, err in texts:
            assert (status, err) == (0, '')
            for number, node in enumerate(cluster.nodes):
                out = out.replace(node.id, 'id-%d' % number).replace(node.address, 'node-%d' % number)
            lines.append(sorted(out.splitlines()))  # Nodes are listed in the order of their ids' hashes.
        ends.append((lines, slot_counts(cluster)))
        for node in cluster.nodes:
            node.kill()
    assert ends[1] == ends[0]
    assert ends[0][1] == [5430, 5430, 5430, 94]


# ---- ended in the middle ----

class Writer(threading.Thread):
    """Counts keys up, one after another, and knows what each of them has to be."""

    def __init__(self, ports, key_count):
        super().__init__(daemon=True)
        self.client = ClusterClient(ports)
        self.counts = dict.fromkeys(('counter:%d' % i for i in range(key_count)), 0)
        self.stopping = threading.Event()
        self.error = None

    def run(self):
        try:
            while not self.stopping.is_set():
                for key in self.counts:
                    got = self.client.call('INCR', key)
                    assert got == self.counts[key] + 1, '%s is %r, not %d' % (key, got, self.counts[key] + 1)
                    self.counts[key] = got
                    if self.stopping.wait(0.001):
                        return
        except BaseException as error:
            self.error = error

    def finish(self):
        self.stopping.set()
        self.join(30)
        assert not self.is_alive() and self.error is None, self.error
        self.counts = {key: count for key, count in self.counts.items() if count}


def check_whole(cluster, counts):
    """All slots covered, none open, and each key once, at the owner of its slot, with its value."""
    cluster.wait_ok()  # A third node may not have heard of the last move yet.
    status, out, err = cluster_command(DUNLIN_CLI, 'check', cluster.nodes[0].address)
    assert status == 0 and 'open' not in out.replace('Check for open slots', ''), out + err
    client = ClusterClient(cluster.ports)
    found = {}
    for node in cluster.primaries():
        for key in node.keys():
            assert key not in found, '%r is at %s and at %s' % (key, found[key].name, node.name)
            found[key] = node
            assert client.owners[slot_of(key)] == node.port, '%r is not at the owner of its slot' % key
    assert set(found) == {key.encode() for key in counts}
    assert client.call_all(('GET', key) for key in counts) == [b'%d' % count for count in counts.values()]
    client.close()


def start_tool(folder, *words):
    return subprocess.Popen([DUNLIN_CLI, '--cluster', *words, '--cluster-state-dir', os.path.join(folder, 'state'), '--verbose'],
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                            preexec_fn=die_with_parent)


def end_in_the_middle(tool, number, rng):
    """Ends it some moments after it has said that a slot has moved; returns its exit status and output."""
    text = ''
    for _ in range(rng.randrange(1, 60)):
        while True:  # A line for each slot of a reshard, a mark for each of a rebalance.
            text += tool.stdout.read(1)
            if text.endswith('\nMoving slot ') or text.endswith('#') or tool.poll() is not None:
                break
    time.sleep(rng.random() * 0.2)
    tool.send_signal(number)
    rest, error = tool.communicate(timeout=60)
    return tool.returncode, text + rest, error


@pytest.mark.parametrize('kills', [1, pytest.param(3, marks=pytest.mark.deep)])
@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_killed_run_is_ended_by_the_next_one(lab, binary, kills):
    """kill -9 at random moments of a reshard and of a rebalance, while somebody writes; nothing is lost or doubled."""
    rng = random.Random(8)
    cluster = lab.cluster(primaries=3, replicas=1, binary=binary)
    address = cluster.nodes[0].address
    source, target = cluster.nodes[0], cluster.nodes[1]
    counts = slot_counts(cluster)
    writer = Writer(cluster.ports, 3000)
    writer.start()
    slowly = ['--cluster-rate', '120', '--cluster-legacy-slot-migration']
    reshard = ['reshard', address, '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', '400',
               '--cluster-yes', *slowly]
    resume = ['reshard', address, '--cluster-resume', *slowly]
    for words in (reshard, resume, resume)[:kills + 1]:
        status, out, err = end_in_the_middle(start_tool(lab.folder, *words), signal.SIGKILL, rng)
        assert status == -signal.SIGKILL, out + err
    last = start_tool(lab.folder, 'reshard', address, '--cluster-resume')
    out, err = last.communicate(timeout=120)
    assert last.returncode == 0, out + err
    cluster.wait_ok()
    assert slot_counts(cluster)[:2] == [counts[0] - 400, counts[1] + 400]

    rebalance = ['rebalance', address, '--cluster-threshold', '0.01']
    for _ in range(kills):
        status, out, err = end_in_the_middle(start_tool(lab.folder, *rebalance, *slowly), signal.SIGKILL, rng)
        assert status == -signal.SIGKILL, out + err
    last = start_tool(lab.folder, *rebalance)
    out, err = last.communicate(timeout=120)
    assert last.returncode == 0, out + err
    cluster.wait_ok()
    assert sorted(slot_counts(cluster)) == [0, 0, 0, 5461, 5461, 5462]
    writer.finish()
    check_whole(cluster, writer.counts)
    assert os.listdir(os.path.join(lab.folder, 'state')) == []


@pytest.mark.parametrize('stride', [3, pytest.param(1, marks=pytest.mark.deep)])
def test_a_move_goes_on_after_any_step(lab, stride):
    """The tool is killed right after each kind of command that it sends; what was planned is what happens in the end."""
    cluster = lab.cluster(primaries=3, replicas=0)
    client = ClusterClient(cluster.ports)
    counts = {}
    for i in range(60000):  # Some keys in each of the slots 0 to 4.
        if slot_of('k%d' % i) < 5:
            counts['k%d' % i] = i
            client.call('SET', 'k%d' % i, i)
    client.close()
    givers = cluster.nodes[:2]
    any_step = re.compile(rb'(?i)SETSLOT|MIGRATE\b|GETKEYSINSLOT')
    state = ['--cluster-state-dir', os.path.join(lab.folder, 'state')]
    with Gate(cluster.nodes, any_step) as gate:
        for step in range(1, 15, stride):
            source, target = givers
            status, out, err = gate.run([DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-yes', *state,
                                         '--cluster-legacy-slot-migration',
                                         '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', '5'],
                                        step)
            if status == 0:
                break
            assert status == -signal.SIGKILL, out + err
            if step % 2:  # Somebody who does not know of the plan repairs the cluster.
                status, out, err = cluster_command(DUNLIN_CLI, 'fix', source.address, '--cluster-yes')
                assert status == 0, 'after step %d: %s%s' % (step, out, err)
                cluster.wait_ok()
                check_whole(cluster, counts)
            status, out, err = cluster_command(DUNLIN_CLI, 'reshard', source.address, '--cluster-resume', *state)
            assert status == 0, 'after step %d: %s%s' % (step, out, err)
            cluster.wait_ok()
            assert all(cluster.owner_of(slot) is target for slot in range(5)), 'after step %d' % step
            check_whole(cluster, counts)
            givers.reverse()
    assert step > 8, 'the move has more steps than that'


def test_whoever_ends_the_run_leaves_no_slot_open(lab):
    """An interrupt, a request to end, a closed output: the slots in work are finished, and the status says why."""
    cluster = lab.cluster(primaries=3, replicas=0)
    source, target = cluster.nodes[:2]
    words = ['reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', '500',
             '--cluster-yes', '--cluster-rate', '100']
    rng = random.Random(1)
    first = start_tool(lab.folder, *words)
    assert first.stdout.readline()
    while 'Moving slot' not in first.stdout.readline()[:11]:
        pass
    second = start_tool(lab.folder, *words)
    out, err = second.communicate(timeout=30)
    assert second.returncode == 1 and 'Another slot migration is in progress' in err, out + err
    first.terminate()
    first.communicate(timeout=30)
    for number in (signal.SIGINT, signal.SIGTERM):
        status, out, err = end_in_the_middle(start_tool(lab.folder, *words), number, rng)
        assert status == 128 + number, out[-500:] + err
        check_whole(cluster, {})
    tool = start_tool(lab.folder, *words)
    while 'Moving slot' not in tool.stdout.readline()[:11]:
        pass
    tool.stdout.close()
    assert tool.wait(30) == 128 + signal.SIGPIPE, tool.stderr.read()
    tool.stderr.close()
    check_whole(cluster, {})
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', source.address, '--cluster-threshold', '0')
    assert status == 0 and 'Rebalancing across 3 nodes' in out, out + err
    check_whole(cluster, {})


def test_keys_too_large_for_the_time_limit_get_more_time(lab):
    """The target stands still for a while: batches run out of time, and are sent again in smaller ones."""
    options = {'cluster-node-timeout': 15000, **tls_mode.PLAIN}  # redis-server waits longer for a TLS handshake.
    cluster = lab.cluster(primaries=3, replicas=0, options=options, binary=REDIS_SERVER)
    client = ClusterClient(cluster.ports)
    source, target = cluster.nodes[:2]
    tag = next('t%d' % i for i in range(10 ** 6) if slot_of('t%d' % i) == 0)
    counts = {'{%s}%d' % (tag, i): i for i in range(40)}
    client.call_all(('SET', key, count) for key, count in counts.items())
    client.close()
    with Gate(cluster.nodes, re.compile(rb'MIGRATE\r\n\$9')) as gate:
        def stand_still():
            if gate.steps == 0:
                target.pause()
                threading.Timer(0.7, target.resume).start()

        gate.before_step = stand_still
        status, out, err = gate.run([DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-from', source.id,
                                     '--cluster-to', target.id, '--cluster-slots', '1', '--cluster-yes',
                                     '--cluster-timeout', '200'])
        assert gate.steps > 4, 'nothing was sent again'
    assert status == 0, out[-1000:] + err
    cluster.wait_ok()
    check_whole(cluster, counts)


def test_a_second_interrupt_stops_in_the_middle_of_a_slot(lab):
    """The target stands still, the user loses patience: no key is out of reach, and the next run finishes the slot."""
    cluster = lab.cluster(primaries=3, replicas=0, options={'cluster-node-timeout': 15000}, binary=REDIS_SERVER)
    client = ClusterClient(cluster.ports)
    source, target = cluster.nodes[:2]
    tag = next('t%d' % i for i in range(10 ** 6) if slot_of('t%d' % i) == 0)
    counts = {'{%s}%d' % (tag, i): i for i in range(40)}
    client.call_all(('SET', key, count) for key, count in counts.items())

    state = ['--cluster-state-dir', os.path.join(lab.folder, 'state')]
    with Gate(cluster.nodes, re.compile(rb'MIGRATE\r\n\$9')) as gate:
        def lose_patience():
            if gate.steps > 0:
                return
            target.pause()
            gate.tool.send_signal(signal.SIGINT)
            time.sleep(0.2)
            gate.tool.send_signal(signal.SIGINT)
            threading.Timer(0.5, target.resume).start()

        gate.before_step = lose_patience
        status, out, err = gate.run([DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-from', source.id,
                                     '--cluster-to', target.id, '--cluster-slots', '1', '--cluster-yes', *state])
    assert status == 128 + signal.SIGINT and '--cluster fix ' + source.address in err, out[-1000:] + err
    assert source.call('DBSIZE') > 0 and target.call('DBSIZE') > 0
    for key, count in counts.items():
        assert client.call('GET', key) == b'%d' % count
    client.close()
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', source.address, *state)
    assert status == 0 and '>>> Finishing slots that an interrupted run has left open' in out, out + err
    cluster.wait_ok()
    assert cluster.owner_of(0) is target
    check_whole(cluster, counts)


def test_pairs_of_nodes_work_side_by_side(lab):
    """What is printed is in the order of the plan all the same."""
    cluster = lab.cluster(primaries=4, replicas=0, binary=REDIS_SERVER)
    client = ClusterClient(cluster.ports)
    counts = {'key:%d' % i: i for i in range(3000)}
    client.call_all(('SET', key, count) for key, count in counts.items())
    client.close()
    words = ['rebalance', cluster.nodes[0].address, '--cluster-weight',
             *('%s=%d' % (node.id, weight) for node, weight in zip(cluster.nodes, (4300, 3900, 4292, 3892)))]
    expected = cluster_command(DUNLIN_CLI, *words, '--cluster-simulate')
    assert expected[1].count('\nMoving ') == 2 and expected[1].count('#') == 2 * 64 and moved_count(expected[1]) == 400
    assert cluster_command(DUNLIN_CLI, *words) == expected
    cluster.wait_ok()
    assert slot_counts(cluster) == [4300, 3900, 4292, 3892]
    for parallel in ('1', '8'):
        status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', cluster.nodes[0].address, '--cluster-parallel', parallel,
                                           '--cluster-threshold', '0', '--cluster-rate', '100mb')
        assert status == 0, out + err
        cluster.wait_ok()
    assert slot_counts(cluster) == [4096] * 4
    check_whole(cluster, counts)


def test_a_replica_that_lags_is_waited_for(lab):
    cluster = lab.cluster(primaries=3, replicas=1, options={'cluster-node-timeout': 15000}, binary=REDIS_SERVER)
    client = ClusterClient(cluster.ports)
    counts = {'key:%d' % i: i for i in range(5000)}
    client.call_all(('SET', key, count) for key, count in counts.items())
    client.close()
    source, target = cluster.nodes[:2]
    replica = cluster.replica_of(target)
    replica.pause()
    tool = start_tool(lab.folder, 'reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id,
                      '--cluster-slots', '300', '--cluster-yes', '--cluster-max-lag', '1000')
    try:
        time.sleep(1.5)
        assert tool.poll() is None and slot_counts(cluster)[0] > 5461 - 300
    finally:
        replica.resume()
    out, err = tool.communicate(timeout=60)
    assert tool.returncode == 0, out + err
    cluster.wait_ok()
    assert slot_counts(cluster)[0] == 5461 - 300
    check_whole(cluster, counts)


def test_servers_that_hand_slots_over_by_themselves_do_so(lab):
    """CLUSTER MIGRATESLOTS of Valkey 9: the same lines, also when the tool is killed while the servers are at work."""
    binary = os.environ.get('VALKEY_SERVER') or shutil.which('valkey-server')
    if not binary:
        pytest.skip('no valkey-server: VALKEY_SERVER names one')
    cluster = lab.cluster(primaries=3, replicas=1, binary=binary)
    source, target = cluster.nodes[:2]
    if source.call('COMMAND', 'INFO', 'cluster|migrateslots') == [None]:
        pytest.skip('this valkey-server has no CLUSTER MIGRATESLOTS')
    writer = Writer(cluster.ports, 3000)
    writer.start()
    words = ['reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', '600',
             '--cluster-yes', '--cluster-use-atomic-slot-migration', '--cluster-batch-slots', '50']
    status, out, err = end_in_the_middle(start_tool(lab.folder, *words), signal.SIGKILL, random.Random(3))
    assert status == -signal.SIGKILL
    last = start_tool(lab.folder, 'reshard', source.address, '--cluster-resume')
    out, err = last.communicate(timeout=60)
    assert last.returncode == 0 and 0 < out.count('\nMoving slot ') < 600, out + err
    cluster.wait_ok()
    assert slot_counts(cluster)[:3] == [4861, 6062, 5461]
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', source.address)
    assert status == 0 and moved_count(out) == 600, out + err
    cluster.wait_ok()
    writer.finish()
    check_whole(cluster, writer.counts)


# ---- plans ----

def test_a_plan_is_shown_kept_and_carried_out(lab):
    cluster = lab.cluster(primaries=3, replicas=0)
    add_empty_node(lab, cluster)
    address = cluster.nodes[0].address
    plan = os.path.join(lab.folder, 'plan.json')
    weights = ['--cluster-weight', *('%s=%d' % (node.id, weight)
                                     for node, weight in zip(cluster.nodes, (5430, 5430, 5430, 94)))]
    words = ['rebalance', address, '--cluster-use-empty-masters', *weights]
    before = slot_counts(cluster)
    status, out, _ = cluster_command(DUNLIN_CLI, *words, '--plan', '--cluster-plan-out', plan)
    assert status == 0 and out.count('move-slots') == 3 and 'Nothing was changed.' in out
    assert slot_counts(cluster) == before
    with open(plan) as file:
        text = file.read()
    with open(plan, 'w', encoding='utf-16') as file:
        file.write(text)
    status, _, err = cluster_command(DUNLIN_CLI, 'rebalance', address, '--cluster-apply', plan)
    assert status == 1 and 'UTF-16' in err
    with open(plan, 'w', encoding='utf-8-sig', newline='\r\n') as file:
        file.write(text)
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', address, '--cluster-apply', plan)
    assert status == 0 and moved_count(out) == 94, out + err
    cluster.wait_ok()
    assert slot_counts(cluster) == [5430, 5430, 5430, 94]
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', address, '--cluster-apply', plan)
    assert status == 1 and 'plan is stale: slot ' in err, out + err
    assert cluster_command(DUNLIN_CLI, *words, '--plan')[0] == 2  # There is nothing to do.
    with open(plan, 'w') as file:
        file.write('{"type": "plan", "steps": [{"kind": "move-slots"}]}')
    status, _, err = cluster_command(DUNLIN_CLI, 'rebalance', address, '--cluster-apply', plan)
    assert status == 1 and 'it is no plan' in err

    # For programs: a line for each object, the result last.
    status, out, _ = cluster_command(DUNLIN_CLI, 'rebalance', address, '--cluster-threshold', '0', '--cluster-weight',
                                     cluster.nodes[3].id + '=0', '--json')
    events = [json.loads(line) for line in out.splitlines()]
    steps = next(event['steps'] for event in events if event['type'] == 'plan')
    assert sum(last - first + 1 for step in steps for first, last in step['slots']) == 94
    assert events[-1]['type'] == 'result' and events[-1]['ok'] and status == 0


def test_the_load_gets_even_not_the_slots(lab):
    """A node that has nearly all keys gives some slots away; the others keep theirs."""
    cluster = lab.cluster(primaries=3, replicas=0)
    client = ClusterClient(cluster.ports)
    keys = [key for key in map(str, range(3000)) if client.owners[slot_of(key)] == cluster.nodes[0].port]
    for key in keys:
        client.call('SET', key, key)
    status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', cluster.nodes[0].address, '--by', 'keys')
    assert status == 0, out + err
    cluster.wait_ok()
    sizes = [node.call('DBSIZE') for node in cluster.nodes]
    assert max(sizes) <= min(sizes) * 1.03, sizes
    assert all(client.call('GET', key) == key.encode() for key in keys)
    client.close()
    status, out, _ = cluster_command(DUNLIN_CLI, 'rebalance', cluster.nodes[0].address, '--by', 'keys')
    assert status == 0 and 'No rebalancing needed' in out
    for words, text in ((['--by', 'colour'], 'is slots, keys, bytes or ops'), (['--cluster-rate', 'fast'], 'is no rate')):
        status, out, err = cluster_command(DUNLIN_CLI, 'rebalance', cluster.nodes[0].address, '--cluster-weight',
                                           cluster.nodes[0].id + '=0', *words)
        assert status == 1 and text in out + err, out + err


# ---- replicas ----

@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_replicas_leave_the_zone_of_their_primary_when_asked_to(lab, binary):
    """All are in the zone of their primary. An interrupted run is ended by the next one; after that nothing moves."""
    cluster = lab.cluster(primaries=3, replicas=1, binary=binary)
    zones = {node.id: 'zone-%d' % i for i, primary in enumerate(cluster.primaries())
             for node in (primary, cluster.replica_of(primary))}
    words = ['rebalance', cluster.nodes[0].address, '--cluster-zone',
             ','.join('%s=%s' % (node.address, zones[node.id]) for node in cluster.nodes)]

    def primaries():
        return {node.id: node.call('CLUSTER', 'NODES').split(b'myself,slave ')[1][:40].decode()
                for node in cluster.nodes if node.role() == 'slave'}

    before = primaries()
    assert len(before) == 3 and all(zones[replica] == zones[primary] for replica, primary in before.items())
    status, out, _ = cluster_command(DUNLIN_CLI, *words)
    assert status == 0 and 'No rebalancing needed' in out and primaries() == before
    words.append('--cluster-spread-replicas')
    status, out, _ = cluster_command(DUNLIN_CLI, *words, '--plan')
    assert status == 0 and out.count('its primary is on the same host') == 3 and primaries() == before, out

    with Gate(cluster.nodes, re.compile(rb'REPLICATE')) as gate:
        gate.before_step = lambda: gate.steps or gate.tool.send_signal(signal.SIGINT)
        status, out, err = gate.run([DUNLIN_CLI, '--cluster', *words, '--cluster-state-dir', os.path.join(lab.folder, 'state')])
    assert status == 128 + signal.SIGINT and 'becomes a replica' in out, out + err
    cluster.wait_ok()
    cluster.wait_links()
    status, out, err = cluster_command(DUNLIN_CLI, *words, '--json')
    assert status == 0 and '"replicate"' in out, out + err
    after = primaries()
    assert len(set(after.values())) == 3 and all(zones[replica] != zones[primary] for replica, primary in after.items())
    assert all(node.call('CONFIG', 'GET', 'cluster-allow-replica-migration')[1] == b'yes' for node in cluster.nodes)
    cluster.wait_ok()
    assert cluster_command(DUNLIN_CLI, *words, '--plan')[0] == 2
    status, out, err = cluster_command(DUNLIN_CLI, *words)
    assert status == 0 and '[OK] No replica would be better off elsewhere.' in out and primaries() == after, out + err


# ---- what operators do ----

def checked_by_operators(tool, address):
    """How redis-operator, the Bitnami chart and KubeBlocks read `--cluster check`."""
    status, out, _ = cluster_command(tool, 'check', address)
    return status == 0 and out.count('[OK]') == 3 and '[ERR]' not in out and 'All 16384 slots covered' in out and \
        'slots are open' not in out and 'ing state' not in out


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_operators_scale_out_and_in(lab, binary):
    """The calls of the well-known operators and charts, in the order of their work, under the name that they use."""
    tool = os.path.join(lab.folder, 'redis-cli')
    os.symlink(DUNLIN_CLI, tool)
    cluster = lab.cluster(primaries=3, replicas=0, binary=binary)
    first = cluster.nodes[0]
    client = ClusterClient(cluster.ports)
    counts = {'key:%d' % i: i for i in range(1000)}
    client.call_all(('SET', key, count) for key, count in counts.items())
    client.close()

    new = lab.cluster_node(binary=binary)
    cluster.nodes.append(new)
    calls = [
        ['add-node', new.address, first.address],
        ['reshard', first.address, '--cluster-from', 'all', '--cluster-to', new.id, '--cluster-slots', '90', '--cluster-yes'],
        ['reshard', first.address, '--cluster-from', first.id, '--cluster-to', new.id, '--cluster-slots', '10',
         '--cluster-yes'],
        *([['rebalance', first.address, '--cluster-use-empty-masters'], ['rebalance', first.address]] if binary else []),
        ['rebalance', first.address, '--cluster-weight', new.id + '=0', '--cluster-yes'],
        ['del-node', first.address, new.id],
    ]
    for call in calls:
        status, out, err = cluster_command(tool, *call, stdin='yes\n' * 128)
        assert status == 0 and '[ERR]' not in out and err == '', '%s: %s%s' % (call, out[-2000:], err)
        if call[0] != 'del-node':
            cluster.wait_ok()
        assert checked_by_operators(tool, first.address), call
    new.stop()
    cluster.nodes.remove(new)
    cluster.wait_ok()
    assert sum(slot_counts(cluster)) == 16384 and max(slot_counts(cluster)) - min(slot_counts(cluster)) <= 1
    check_whole(cluster, counts)
