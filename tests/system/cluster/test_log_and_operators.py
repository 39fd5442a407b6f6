"""Redis's recipes for recovery, with the metadata log."""
import pytest

from harness import wait_for
from resp import ReplyError

KEY = '3560'  # Its slot is 0.
LOG = {'cluster-metadata-log': 'yes'}
CALM = {**LOG, 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200}


def weights(nodes):
    return [int(node.cluster_info()['cluster_log_vote_weight']) for node in nodes]


@pytest.mark.parametrize('meets_first', [False, True])
@pytest.mark.parametrize('way', ['FORGET', 'DELSLOTSRANGE'])
def test_a_new_node_replaces_a_dead_shard(lab, way, meets_first):
    cluster = lab.cluster(3, 1, LOG)
    wait_for(lambda: sum(weights(cluster.nodes)) == 15, 'all vote')
    primary = cluster.owner_of(0)
    dead_id = primary.id
    last = next(last for first, last, *_ in primary.call('CLUSTER', 'SLOTS') if first == 0)
    cluster.replica_of(primary).kill()
    primary.kill()
    rest = cluster.running()
    for node in rest:
        wait_for(lambda: node.cluster_info()['cluster_state'] == 'fail', 'the shard has failed')
    for node in rest:
        wait_for(lambda: node.call('CLUSTER', way, *([dead_id] if way == 'FORGET' else [0, last])), 'the slots are freed')
    new = lab.cluster_node(LOG)
    if meets_first:
        new.call('CLUSTER', 'MEET', '127.0.0.1', rest[0].port)
        wait_for(lambda: new.cluster_info()['cluster_log_state'] == 'on', 'the new node is a member')
    wait_for(lambda: new.call('CLUSTER', 'ADDSLOTSRANGE', 0, last), 'the new node takes the slots')
    new.call('CLUSTER', 'MEET', '127.0.0.1', rest[0].port)
    for node in rest:
        wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster serves', timeout=40)
    assert wait_for(lambda: new.call('SET', KEY, 'v'), 'the new node serves') == b'OK'


def test_a_voter_that_cannot_write_gives_up_its_vote(lab):
    cluster = lab.cluster(3, 1, {**CALM, 'enable-debug-command': 'yes'})
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    wait_for(lambda: weights([primary, replica]) == [3, 2], 'both vote')
    replica.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, '*.raft*')
    primary.call('CLUSTER', 'SETSLOT', 1, 'MIGRATING', cluster.owner_of(16383).id)
    wait_for(lambda: weights([replica]) == [0], 'it has no vote')
    replica.call('DEBUG', 'DISK-FAULT', 'off')
    wait_for(lambda: weights([replica]) == [2], 'it votes again')


def test_a_primary_that_serves_is_not_forgotten(lab):
    cluster = lab.cluster(3, 0, CALM)
    primary = cluster.owner_of(0)
    with pytest.raises(ReplyError, match='slots depend on this node'):
        cluster.owner_of(16383).call('CLUSTER', 'FORGET', primary.id)
    assert primary.call('SET', KEY, 'v') == b'OK'


def test_a_primary_that_was_forgotten_while_down_brings_its_slots_back(lab):
    cluster = lab.cluster(3, 0, {**CALM, 'appendonly': 'yes'})
    wait_for(lambda: weights(cluster.nodes) == [3, 3, 3], 'all vote')
    primary, other = cluster.owner_of(0), cluster.owner_of(16383)
    node_id = primary.id
    primary.call('SET', KEY, 'kept')
    primary.stop()
    other.call('CLUSTER', 'FORGET', node_id)
    primary.start()
    wait_for(lambda: 'has forgotten this node' in primary.log_text(), 'it learns that')
    other.call('CLUSTER', 'MEET', '127.0.0.1', primary.port)
    cluster.wait_ok()
    assert primary.call('GET', KEY) == b'kept'
