"""Several databases in a cluster, as Valkey 9 has them: cluster-databases."""
import binascii

import pytest

import harness
from harness import Cluster, is_stand_in, wait_for
from resp import ReplyError
from test_databases import put, refusal, shown

pytestmark = pytest.mark.skipif(is_stand_in(), reason='redis-server 7.0 has one database in a cluster')
OPTIONS = {'cluster-databases': 16, 'enable-debug-command': 'yes'}
TRY_AGAIN = 'TRYAGAIN Multiple keys request during rehashing of slot'


def alone(lab, options=None):
    """A node that serves all slots."""
    node = lab.cluster_node({**OPTIONS, **(options or {})})
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    return node


def slot_of(node, key):
    return node.call('CLUSTER', 'KEYSLOT', key)


def test_one_where_nothing_is_said(lab):
    node = alone(lab, {'cluster-databases': 1})
    assert refusal(node, 'SELECT', 1) == refusal(node, 'MOVE', 'a', 1) == 'ERR DB index is out of range'
    assert refusal(node, 'COPY', 'a', '{a}b', 'DB', 1) == 'ERR DB index is out of range'
    assert refusal(node, 'SWAPDB', 0, 0) == 'ERR SWAPDB is not allowed in cluster mode'


def test_commands_within_a_slot(lab):
    node = alone(lab)
    slot = slot_of(node, 'a')
    node.call('SET', 'a', '1')
    assert node.call('MOVE', 'a', 5) == 1
    assert put(node, 5, 'COPY', 'a', '{a}b', 'DB', 15) == 1
    assert refusal(node, 'SELECT', 16) == 'ERR DB index is out of range'
    assert refusal(node, 'SWAPDB', 0, 5) == 'ERR SWAPDB is not allowed in cluster mode'
    assert [put(node, db, 'CLUSTER', 'COUNTKEYSINSLOT', slot) for db in (0, 5, 15)] == [0, 1, 1]
    assert put(node, 15, 'CLUSTER', 'GETKEYSINSLOT', slot, 10) == [b'{a}b']
    assert node.call('CLUSTER', 'GETKEYSINSLOT', slot, 10) == []
    assert node.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot) == [[slot, [b'key-count', 2]]]
    assert put(node, 5, 'FLUSHDB') == b'OK'
    assert node.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot) == [[slot, [b'key-count', 1]]]
    node.restart()
    node.call('FLUSHALL')
    assert shown(node) == {}
    assert node.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot) == [[slot, [b'key-count', 0]]]


def test_a_slot_on_its_way(lab):
    """The key that a MOVE makes would have to be at the target, where nobody would look for it."""
    node = alone(lab)
    other = lab.cluster_node(OPTIONS)
    node.call('CLUSTER', 'MEET', '127.0.0.1', other.port)
    Cluster([node, other]).wait_ok()
    slot = slot_of(node, 'a')
    for db in (0, 3):
        put(node, db, 'SET', 'a', db)
    other.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', node.id)
    node.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', other.id)
    for words in (('MOVE', 'a', 4), ('MOVE', '{a}none', 4), ('COPY', 'a', 'a', 'DB', 3)):
        assert refusal(node, *words) == TRY_AGAIN
    assert put(node, 3, 'MIGRATE', '127.0.0.1', other.port, 'a', 3, 30000) == b'OK'
    with pytest.raises(ReplyError) as error:
        put(node, 3, 'GET', 'a')
    assert str(error.value) == 'ASK %d 127.0.0.1:%d' % (slot, other.port)
    assert node.call('GET', 'a') == b'0'
    with pytest.raises(ReplyError) as error:
        node.call('CLUSTER', 'SETSLOT', slot, 'NODE', other.id)
    assert "while I still hold keys" in str(error.value)
    assert node.call('MIGRATE', '127.0.0.1', other.port, 'a', 0, 30000) == b'OK'
    for each in (other, node):
        each.call('CLUSTER', 'SETSLOT', slot, 'NODE', other.id)
    assert shown(node) == {} and shown(other) == {0: 1, 3: 1}


def test_the_client_moves_all_of_a_slot(lab):
    cluster = lab.cluster(3, 1, OPTIONS)
    source = cluster.owner_of(0)
    tag = next('{%d}' % number for number in range(100000) if binascii.crc_hqx(b'%d' % number, 0) % 16384 < 10)
    target = next(node for node in cluster.primaries() if node is not source)
    for db in (0, 2, 9):
        for index in range(25):
            put(source, db, 'SET', '%s%d' % (tag, index), db)
    replica = cluster.replica_of(source)
    source.wait_replicated(replica)
    assert shown(replica) == shown(source) == {0: 25, 2: 25, 9: 25}
    done = harness.run(harness.DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-from', source.id,
                       '--cluster-to', target.id, '--cluster-slots', '10', '--cluster-yes', timeout=120)
    assert 'error' not in done.stdout.lower()
    cluster.wait_ok()
    assert shown(source) == {} and shown(target) == {0: 25, 2: 25, 9: 25}
    assert put(target, 9, 'GET', tag + '7') == b'9'


def test_a_slot_that_is_lost(lab):
    """Whoever gives a slot away by force deletes its keys in all databases."""
    node = alone(lab)
    slot = slot_of(node, 'a')
    for db in (0, 7):
        put(node, db, 'SET', 'a', '1')
        put(node, db, 'SET', 'kept', '1')
    node.call('CLUSTER', 'FLUSHSLOT', slot, 'SYNC')
    assert shown(node) == {0: 1, 7: 1}
