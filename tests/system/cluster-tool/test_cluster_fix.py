"""`--cluster fix` on clusters that are broken on purpose: afterwards they are in order and no key is lost.

Each way to break a cluster is a function that leaves one or several slots in trouble and returns the keys that it has
written there. Both tools and both kinds of servers go through all of them.
"""
import glob
import os
import subprocess

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, REDIS_CLI, REDIS_SERVER, Cluster, run, wait_for
from json_lines import read_lines
from resp import ReplyError, slot_of

YES = 'yes\n' * 128  # As some operators feed it.


class Breaker:
    """Breaks slots of a cluster's first node; each slot only once."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.a, self.b, self.c, self.d = cluster.nodes
        self.tags = iter(range(1000000))

    def fill(self, count=6):
        """Keys of a fresh slot of the first node, and the slot."""
        tag = next(tag for tag in self.tags if self.cluster.owner_of(slot_of('{%d}' % tag)) is self.a)
        keys = ['{%d}%d' % (tag, i) for i in range(count)]
        for key in keys:
            self.a.call('SET', key, 'value of ' + key)
        return keys, slot_of('{%d}' % tag)

    def set_slot(self, node, slot, *words):
        assert node.call('CLUSTER', 'SETSLOT', slot, *words) == b'OK'

    def open(self, slot, target):
        self.set_slot(target, slot, 'IMPORTING', self.a.id)
        self.set_slot(self.a, slot, 'MIGRATING', target.id)

    def move(self, keys, target):
        assert self.a.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *keys) == b'OK'

    def forget_owner(self, slot):
        for node in self.cluster.nodes:
            try:
                node.call('CLUSTER', 'DELSLOTS', slot)
            except ReplyError as error:
                assert 'already unassigned' in str(error)


def move_begun(breaker):
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    return keys


def move_half_done(breaker):
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    breaker.move(keys[:3], breaker.b)
    return keys


def move_nearly_done(breaker):
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    breaker.move(keys[:5], breaker.b)
    return keys


def only_migrating(breaker):
    keys, slot = breaker.fill()
    breaker.set_slot(breaker.a, slot, 'MIGRATING', breaker.b.id)
    return keys


def only_importing(breaker):
    keys, slot = breaker.fill()
    breaker.set_slot(breaker.b, slot, 'IMPORTING', breaker.a.id)
    return keys


def only_importing_with_keys(breaker):
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    breaker.move(keys[:2], breaker.b)
    breaker.set_slot(breaker.a, slot, 'STABLE')
    return keys


def several_importing(breaker):
    keys, slot = breaker.fill()
    breaker.set_slot(breaker.c, slot, 'IMPORTING', breaker.a.id)
    breaker.open(slot, breaker.b)
    return keys


def several_importing_but_not_the_target(breaker):
    keys, slot = breaker.fill()
    for node in breaker.b, breaker.c:
        breaker.set_slot(node, slot, 'IMPORTING', breaker.a.id)
    breaker.set_slot(breaker.a, slot, 'MIGRATING', breaker.d.id)
    return keys


def no_owner(breaker):
    """One such slot without keys, one with keys in one node, one with keys in two."""
    _, empty_slot = breaker.fill(0)
    keys, slot = breaker.fill()
    more_keys, other_slot = breaker.fill()
    breaker.open(other_slot, breaker.b)
    breaker.move(more_keys[:2], breaker.b)
    for node in breaker.a, breaker.b:
        breaker.set_slot(node, other_slot, 'STABLE')
    for each in empty_slot, slot, other_slot:
        breaker.forget_owner(each)
    return keys + more_keys


def open_without_an_owner(breaker):
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    breaker.forget_owner(slot)
    return keys


BREAKAGES = [move_begun, move_half_done, move_nearly_done, only_migrating, only_importing, only_importing_with_keys,
             several_importing, several_importing_but_not_the_target, no_owner, open_without_an_owner]


def keys_outside_their_owner(breaker):
    keys, slot = breaker.fill()
    breaker.a.call('CLUSTER', 'DELSLOTS', slot)
    with breaker.b.connect() as connection:  # Between the commands, a late packet could give the slot back to the first node.
        for command in 'MULTI', f'CLUSTER DELSLOTS {slot}', f'CLUSTER ADDSLOTS {slot}', 'CLUSTER BUMPEPOCH', 'EXEC':
            connection.call(*command.split())
    wait_for(lambda: breaker.cluster.owner_of(slot) is breaker.b, 'the first node knows the new owner')
    assert breaker.a.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == len(keys)
    return keys


def new_cluster(lab, binary=DUNLIN_SERVER, options=None):
    nodes = [lab.cluster_node(options, binary=binary) for _ in range(4)]
    return Cluster(nodes).create(0)


def fix(node, *words, tool=DUNLIN_CLI, stdin=YES):
    return run(tool, '--cluster', 'fix', node.address, *words, stdin=stdin, check=False)


def open_slots(cluster):
    lines = [line for node in cluster.running() for line in node.call('CLUSTER', 'NODES').decode().splitlines()]
    return [word for line in lines for word in line.split()[8:] if word.startswith('[')]


def expect_in_order(cluster, keys, what):
    cluster.wait_ok()
    assert open_slots(cluster) == [], what
    for key in keys:
        assert cluster.owner_of(slot_of(key)).call('GET', key) == b'value of ' + key.encode(), '%s: %s' % (key, what)
    assert sum(node.call('DBSIZE') for node in cluster.primaries()) == len(keys), what


def expect_nothing_to_do(node, *words):
    done = fix(node, *words)
    assert done.returncode == 0 and 'Fixing' not in done.stdout and 'Case' not in done.stdout, done.stdout
    planned = fix(node, *words, '--plan')
    assert planned.returncode == 2 and 'Plan: fix, 0 step(s)' in planned.stdout, planned.stdout


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_everything_that_breaks_is_repaired(lab, binary):
    cluster = new_cluster(lab, binary)
    breaker, keys = Breaker(cluster), []
    for breakage in BREAKAGES:
        keys += breakage(breaker)
        done = fix(breaker.a)
        text = '%s\n%s%s' % (breakage.__name__, done.stdout, done.stderr)
        assert done.returncode == 0, text
        expect_in_order(cluster, keys, text)
    expect_nothing_to_do(breaker.a)
    keys += keys_outside_their_owner(breaker)
    done = fix(breaker.a, '--cluster-search-multiple-owners')
    assert done.returncode == 0 and '>>> Fixing multiple owners for slot' in done.stdout, done.stdout + done.stderr
    expect_in_order(cluster, keys, done.stdout)
    expect_nothing_to_do(breaker.a, '--cluster-search-multiple-owners')


def test_redis_cli_repairs_our_nodes(lab):
    """It may take it several runs: it moves keys while the nodes still say that the cluster is down."""
    cluster = new_cluster(lab)
    breaker, keys = Breaker(cluster), []
    for breakage in BREAKAGES:
        keys += breakage(breaker)
        output = [breakage.__name__]

        def is_repaired():
            output.append(fix(breaker.a, tool=REDIS_CLI).stdout)
            return run(DUNLIN_CLI, '--cluster', 'check', breaker.a.address, check=False).returncode == 0
        wait_for(is_repaired, breakage.__name__)
        expect_in_order(cluster, keys, '\n'.join(output))


def test_all_at_once_and_the_plan_before(lab):
    cluster = new_cluster(lab)
    breaker = Breaker(cluster)
    keys = [key for breakage in BREAKAGES[:-1] for key in breakage(breaker)]  # Then nodes take no more keys.
    before = open_slots(cluster)
    planned = fix(breaker.a, '--plan')
    assert planned.returncode == 0, planned.stdout
    for reason in ('its move had begun and is finished', 'no owner, and its keys are here', 'most of its keys are here'):
        assert reason in planned.stdout, planned.stdout
    assert open_slots(cluster) == before
    done = run(DUNLIN_CLI, '--json', '--cluster', 'fix', breaker.a.address, '--cluster-yes', '--cluster-fix-coverage',
               stdin='')
    objects = read_lines(done.stdout)
    assert objects[-1]['ok'] and objects[-1]['errors'] == 0
    assert {'open-slot', 'uncovered'} <= {each['code'] for each in objects if each['type'] == 'problem'}
    assert all(step['reason'] for each in objects if each['type'] == 'plan' for step in each['steps'])
    expect_in_order(cluster, keys, done.stdout)


def test_slots_without_an_owner_are_asked_about(lab):
    cluster = new_cluster(lab)
    breaker = Breaker(cluster)
    keys = no_owner(breaker)
    for words, stdin in (((), ''), ((), 'no\nno\nno\n'), (('--cluster-yes',), '')):
        done = fix(breaker.a, *words, stdin=stdin)
        assert done.returncode == 1 and done.stdout.count("(type 'yes' to accept)") == 3, done.stdout
        assert 'Covering' not in done.stdout and 'Not repaired: ' in done.stderr
    done = fix(breaker.a, stdin='yes\nyes\nyes\n')
    assert done.returncode == 0, done.stdout
    expect_in_order(cluster, keys, done.stdout)


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_slots_of_an_unreachable_primary_are_left_alone(lab, binary):
    cluster = new_cluster(lab, binary)
    breaker = Breaker(cluster)
    keys = move_half_done(breaker)
    breaker.d.kill()
    wait_for(lambda: breaker.a.cluster_info()['cluster_slots_fail'] != '0', 'its failure is known')
    done = fix(breaker.a)
    assert done.returncode == 1 and '*** Fixing open slots with 1 unreachable masters is dangerous' in done.stdout
    assert 'Fixing open slot ' not in done.stdout
    planned = fix(breaker.a, '--plan').stdout
    assert 'HIGH' in planned and '%s, unreachable now, may have data of it' % breaker.d.address in planned
    done = fix(breaker.a, '--cluster-fix-with-unreachable-masters')
    assert done.returncode == 0, done.stdout + done.stderr
    assert open_slots(cluster) == []
    for key in keys:
        assert cluster.owner_of(slot_of(key)).call('GET', key) == b'value of ' + key.encode()
    shares = [len(cluster_slots(node)) for node in (breaker.a, breaker.b, breaker.c)]
    assert sum(shares) == 16384 and max(shares) - min(shares) < 5, 'the others share its slots'


def cluster_slots(node):
    return [slot for first, last, primary, *_ in node.call('CLUSTER', 'SLOTS') if primary[1] == node.port
            for slot in range(first, last + 1)]


def test_no_copy_is_overwritten_before_it_is_saved(lab):
    """A key that both nodes have, with two values."""
    cluster = new_cluster(lab)
    breaker = Breaker(cluster)
    keys, slot = breaker.fill()
    breaker.open(slot, breaker.b)
    breaker.set_slot(breaker.a, slot, 'STABLE')
    for key, value in ((keys[0], 'another value'), (keys[1], 'value of ' + keys[1])):
        with breaker.b.connect() as connection:
            connection.call('ASKING')
            connection.call('SET', key, value, 'PX', 1000000)
    done = fix(breaker.a)
    assert done.returncode == 1 and 'Found 1 key(s) in both source node and target node' in done.stdout, done.stdout
    assert breaker.a.call('GET', keys[0]) == b'value of ' + keys[0].encode(), 'nothing is replaced unasked'
    folder = os.path.join(lab.folder, 'saved')
    done = fix(breaker.a, '--cluster-replace', '--cluster-state-dir', folder)
    assert done.returncode == 1 and 'Nothing was overwritten' in done.stdout, 'there is no such folder'
    os.mkdir(folder)
    done = fix(breaker.a, '--cluster-replace', '--cluster-state-dir', folder)
    assert done.returncode == 0, done.stdout + done.stderr
    assert breaker.a.call('GET', keys[0]) == b'another value'
    files = {node.port: glob.glob('%s/*-%d.resp' % (folder, node.port)) for node in (breaker.a, breaker.b)}
    assert [len(names) for names in files.values()] == [1, 1]
    for names in files.values():
        assert 'value(s) of 127.0.0.1' in done.stdout and names[0] in done.stdout
    assert 'errors: 0, replies: 1' in pipe(breaker.a, files[breaker.a.port][0]), 'equal values are not saved'
    assert breaker.a.call('GET', keys[0]) == b'value of ' + keys[0].encode()
    assert breaker.a.call('PTTL', keys[0]) == -1
    assert 'errors: 0, replies: 1' in pipe(breaker.a, files[breaker.b.port][0])
    assert breaker.a.call('GET', keys[0]) == b'another value'
    assert 0 < breaker.a.call('PTTL', keys[0]) <= 1000000


def pipe(node, path):
    with open(path, 'rb') as commands:
        done = subprocess.run([DUNLIN_CLI, '-p', str(node.port), '--pipe'], stdin=commands, capture_output=True, timeout=30)
    return done.stdout.decode()


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_moves_in_a_ring_lose_nothing(lab, binary):
    """Each node has a slot on its way to the next: what one still claims must not outrank what the other has taken."""
    cluster = Cluster([lab.cluster_node(binary=binary) for _ in range(6)]).create(1)
    primaries = cluster.primaries()
    tags, keys = iter(range(1000000)), []
    for _ in range(5):
        for i, source in enumerate(primaries):
            target = primaries[(i + 1) % 3]
            tag = next(tag for tag in tags if cluster.owner_of(slot_of('{%d}' % tag)) is source)
            names = ['{%d}%d' % (tag, k) for k in range(10)]
            for key in names:
                source.call('SET', key, 'value of ' + key)
            target.call('CLUSTER', 'SETSLOT', slot_of(names[0]), 'IMPORTING', source.id)
            source.call('CLUSTER', 'SETSLOT', slot_of(names[0]), 'MIGRATING', target.id)
            assert source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *names[:5]) == b'OK'
            keys += names
        done = fix(primaries[0], '--cluster-yes')
        assert done.returncode == 0, done.stdout + done.stderr
        expect_in_order(cluster, keys, 'a ring of moves')
