"""A cluster node remembers its promises after a restart, and only what depends on them waits for the disk."""
import contextlib
import os
import time

import pytest

from harness import wait_for
from resp import Closed
from test_slots_in_motion import edit_nodes_conf, open_slots, slot_of, tag_of

LATEST = 'nodes.conf.latest'
DEBUG = {'enable-debug-command': 'yes'}
PATIENT = {'cluster-node-timeout': 60000}
GOSSIP = {**DEBUG, 'cluster-metadata-log': 'no'}  # With the log, marks and owners are durable in its file.


def text_of(node, name='nodes.conf'):
    with open(os.path.join(node.folder, name)) as file:
        return file.read()


def order_fault(node, *words):
    assert node.call('DEBUG', 'DISK-FAULT', *words) == b'OK'


def wait_settled(node):
    """nodes.conf has caught up, and there is a file for what comes next."""
    wait_for(lambda: os.path.exists(os.path.join(node.folder, LATEST)), 'there is room for the next states')


@pytest.mark.parametrize('count', [1, pytest.param(4, marks=pytest.mark.deep)])
def test_what_a_client_was_told_outlives_the_process(lab, count):
    cluster = lab.cluster(3, 0)
    source, target, _ = cluster.nodes
    source_id, target_id = source.id, target.id
    slots = [first for first, _, primary, *_ in source.call('CLUSTER', 'SLOTS') if primary[1] == source.port][0]
    for slot in range(slots, slots + count):
        assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source_id) == b'OK'
        target.kill()
        assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target_id) == b'OK'
        source.kill()
        source.start()
        target.start()
        cluster.wait_ok()
        assert '[%d->-%s]' % (slot, target_id) in open_slots(source)
        assert '[%d-<-%s]' % (slot, source_id) in open_slots(target)
        assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id) == b'OK'
        target.kill()
        target.start()
        cluster.wait_ok()
        owned = [primary[1] for first, last, primary, *_ in target.call('CLUSTER', 'SLOTS') if first <= slot <= last]
        assert owned == [target.port]


def test_clients_share_what_the_disk_does(stuck_disk, lab):
    """Clients that claim slots wait for the disk together, and nobody else does."""
    node = lab.cluster_node(PATIENT)
    count, node_id = 20, node.id
    wait_settled(node)
    stuck_disk.hold('sync', node.folder + '/*')
    clients = [node.connect() for _ in range(count)]
    for slot, client in enumerate(clients):
        client.send('CLUSTER', 'SETSLOT', slot, 'NODE', node_id)
    wait_for(lambda: stuck_disk.count > 0 and node.info('clients')['blocked_clients'] == str(count), 'all wait')
    assert node.call('PING') == b'PONG'
    stuck_disk.release(count // 2)  # Too few for a sync of each client's own.
    assert [client.read() for client in clients] == [b'OK'] * count
    stuck_disk.release()
    node.kill()
    node.start()
    assert node.cluster_info()['cluster_slots_assigned'] == str(count)


def test_moving_a_slot_waits_for_no_disk(stuck_disk, lab):
    source, target, _ = lab.cluster(3, 0, {**GOSSIP, **PATIENT}).nodes
    slot = slot_of(tag_of(source))
    for node in (source, target):
        wait_settled(node)
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    mark = '[%d-<-%s]' % (slot, source.id)
    wait_for(lambda: mark in text_of(target), 'the mark is in nodes.conf')
    stuck_disk.hold('sync', lab.folder + '/*/*')
    assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id) == b'OK'
    assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'
    assert source.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'


@pytest.mark.parametrize('policy', ['everysec', 'always'])
def test_keys_that_leave_for_good_wait_for_their_mark(stuck_disk, lab, policy):
    """With appendfsync always a deletion is durable when it is answered: so must be the way to the key."""
    source, target, _ = lab.cluster(3, 0, {**GOSSIP, **PATIENT, 'appendonly': 'yes', 'appendfsync': policy}).nodes
    tag = tag_of(source)
    slot, key = slot_of(tag), '{%s}' % tag
    source.call('SET', key, 'v')
    for node in (source, target):
        wait_settled(node)
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    stuck_disk.hold('sync', source.folder + '/*')
    assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id) == b'OK'
    with source.connect() as mover:
        mover.send('MIGRATE', '127.0.0.1', target.port, '', 0, 60000, 'KEYS', key)
        wait_for(lambda: stuck_disk.count > 0, 'the mark is on its way to the disk')
        if policy == 'always':
            assert mover.is_silent()
            stuck_disk.release()
        assert mover.read() == b'OK'


def test_a_target_takes_the_slot_whose_claim_it_forgot(lab):
    """The power goes after the answer and before the claim is on the disk; the mark is there."""
    cluster = lab.cluster(3, 0, DEBUG)
    source, target, _ = cluster.nodes
    target_id = target.id
    slot = slot_of(tag_of(source))
    wait_settled(target)
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id) == b'OK'
    mark = '[%d-<-%s]' % (slot, source.id)
    wait_for(lambda: mark in text_of(target), 'the mark is in nodes.conf')
    target.call('CLUSTER', 'SAVECONFIG')  # Then the next sync is the claim's.
    wait_settled(target)
    order_fault(target, 'kill-before', 'sync', 1, LATEST)
    with contextlib.suppress(Closed, OSError):  # The answer and the end are about the same moment.
        assert target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id) == b'OK'
    wait_for(lambda: not target.is_running(), 'the power is off')
    target.kill()
    os.remove(os.path.join(target.folder, LATEST))
    assert mark in text_of(target)
    assert source.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id) == b'OK'
    target.start()
    cluster.wait_ok()
    wait_for(lambda: cluster.owner_of(slot) is target, 'the slot has an owner')


def keep_behind(node):
    """From now on nodes.conf stays as it is, as it does for a moment on every disk."""
    wait_settled(node)
    assert node.call('CLUSTER', 'SAVECONFIG') == b'OK'
    order_fault(node, 'EIO', 'rename', 1, 'nodes.conf')


def test_a_new_address_after_a_crash_costs_no_slot_and_no_epoch(lab):
    """Start scripts of containers put the node's address into nodes.conf, whatever happened before."""
    node = lab.cluster_node(DEBUG)
    assert node.call('CLUSTER', 'ADDSLOTS', 1, 2) == b'OK'
    keep_behind(node)
    assert node.call('CLUSTER', 'ADDSLOTS', 3) == b'OK'
    assert node.call('CLUSTER', 'BUMPEPOCH').startswith(b'BUMPED')
    epoch = node.cluster_info()['cluster_my_epoch']
    node.kill()
    edit_nodes_conf(node, lambda text: text.replace('127.0.0.1:', '127.0.0.2:').replace(' :', ' 127.0.0.2:'))
    node.start()
    line = node.call('CLUSTER', 'NODES').decode().split()
    assert line[1].startswith('127.0.0.2:') and line[8:] == ['1-3']
    assert node.cluster_info()['cluster_my_epoch'] == epoch


def test_an_edited_slot_counts_after_a_crash_but_no_epoch_goes_back(lab):
    node = lab.cluster_node(DEBUG)
    assert node.call('CLUSTER', 'ADDSLOTS', 1, 2) == b'OK'
    keep_behind(node)
    assert node.call('CLUSTER', 'ADDSLOTS', 3) == b'OK'
    assert node.call('CLUSTER', 'BUMPEPOCH').startswith(b'BUMPED')
    epoch = node.cluster_info()['cluster_current_epoch']
    node.kill()
    edit_nodes_conf(node, lambda text: text.replace(' 1-2\n', ' 7-9\n'))
    node.start()
    assert node.call('CLUSTER', 'NODES').decode().split()[8:] == ['7-9']
    assert node.cluster_info()['cluster_current_epoch'] == epoch


@pytest.mark.parametrize('words', [('RESET', 'HARD'), ('RESET', 'SOFT'), ('FORGET',), ('DELSLOTS', 1)])
def test_what_was_answered_before_a_crash_stays(lab, words):
    nodes = [lab.cluster_node(DEBUG) for _ in range(2)]
    node, other = nodes
    assert node.call('CLUSTER', 'ADDSLOTS', 1) == b'OK'
    assert node.call('CLUSTER', 'MEET', '127.0.0.1', other.port) == b'OK'
    wait_for(lambda: all(len(known(each)) == 2 and 'handshake' not in str(known(each)) for each in nodes), 'they know each other')
    if words[0] == 'FORGET':
        words = ('FORGET', other.id)
        other.kill()
    keep_behind(node)
    assert node.call('CLUSTER', *words) == b'OK'
    before = known(node)
    other.kill()
    node.kill()
    node.start()
    assert known(node) == before


def known(node):
    """Each node's name with the slots that it has."""
    lines = [line.split() for line in node.call('CLUSTER', 'NODES').decode().splitlines()]
    return sorted((words[0], words[8:]) for words in lines)


def test_another_server_may_have_the_folder_in_between(lab):
    """Back to redis-server after a crash, and home again: what Dunlin knew before is no news then."""
    node = lab.cluster_node(DEBUG)
    assert node.call('CLUSTER', 'ADDSLOTS', 1, 2) == b'OK'
    keep_behind(node)
    assert node.call('CLUSTER', 'ADDSLOTS', 3) == b'OK'
    node.kill()
    lines = {'cluster-enabled': 'yes'}
    former = lab.redis(lines, folder=node.folder, port=node.port)
    assert former.call('CLUSTER', 'NODES').decode().split()[8:] == ['1-2']
    assert former.call('CLUSTER', 'DELSLOTS', 2) == b'OK'
    former.stop()
    node.write_conf()
    node.start()
    assert node.call('CLUSTER', 'NODES').decode().split()[8:] == ['1']


def test_an_orderly_end_waits_for_the_disk(lab):
    """SIGTERM while the disk is at work: what was answered and what was not is in nodes.conf alone."""
    node = lab.cluster_node(DEBUG)
    assert node.call('CLUSTER', 'ADDSLOTS', 1) == b'OK'
    wait_settled(node)
    order_fault(node, 'slow', 'sync', 1, 'nodes.conf*')
    with node.connect() as client:
        client.send('CLUSTER', 'ADDSLOTS', 2)
        wait_for(lambda: b' 1-2' in node.call('CLUSTER', 'NODES'), 'the node has begun')
        assert node.stop() == 0
    os.remove(os.path.join(node.folder, LATEST))
    node.start()
    assert known(node)[0][1] == ['1-2']
