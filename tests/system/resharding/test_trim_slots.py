"""Keys in slots that a node does not own are counted, and go with one command. Nothing else deletes them."""
import os

import pytest

from harness import DUNLIN_CLI, is_stand_in, run, wait_for
from resp import ReplyError, encode
from test_slots_in_motion import MOVED_KEYS, begin_move, open_slots, slot_of, tag_of

# Arguments of TRIMSLOTS at a node that owns all slots but 15495, with the replies of redis-server 8.8.0.
REPLIES = """
RANGES 1 0 0 -> ERR the slot 0 is served by this node
RANGES 0 0 0 -> ERR invalid number of ranges
RANGES x 0 0 -> ERR value is not an integer or out of range
RANGES 2 0 0 -> ERR invalid number of ranges
RANGES 1 0 0 1 -> ERR invalid number of ranges
RANGES 1 0 0 1 1 -> ERR invalid number of ranges
RANGES 1 5 0 -> ERR start slot number 5 is greater than end slot number 0
RANGES 1 x 0 -> ERR Invalid or out of range slot
RANGES 1 0 16384 -> ERR Invalid or out of range slot
FOO 1 0 5 -> ERR missing ranges argument
RANGES 2 0 5 3 7 -> ERR Slot 3 specified multiple times
RANGES -1 0 5 -> ERR invalid number of ranges
RANGES 1 0 -> ERR wrong number of arguments for 'trimslots' command
RANGES 99999999999 0 5 -> ERR invalid number of ranges
RANGES 1 0 15495 -> ERR the slot 0 is served by this node
RANGES 1 15495 15495 -> OK
"""


def ask(node, *words):
    try:
        reply = node.call(*words)
    except ReplyError as error:
        return str(error)
    return reply.decode() if isinstance(reply, bytes) else reply


def test_replies_are_those_of_redis(lab):
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    node.call('CONFIG', 'SET', 'cluster-require-full-coverage', 'no')
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    with node.connect() as connection:
        for i in range(100):
            connection.call('SET', '{a}%d' % i, 1)
        connection.call('SET', 'b', 1)
    assert slot_of('a') == 15495
    node.call('CLUSTER', 'DELSLOTS', 15495)
    for line in REPLIES.strip().splitlines():
        words, expected = line.split(' -> ')
        assert node.call('DBSIZE') == 101
        assert ask(node, 'TRIMSLOTS', *words.split()) == expected, words
    wait_for(lambda: node.call('DBSIZE') == 1, 'the keys are gone')
    assert ask(lab.node(), 'TRIMSLOTS', 'RANGES', 'x', 0, 0) == 'ERR This instance has cluster support disabled'


@pytest.mark.skipif(is_stand_in(), reason='redis-server has no such command')
def test_strays_go_with_one_command(lab):
    """A move was given up halfway, so the target has keys that it does not own, and a replica has them, too."""
    cluster = lab.cluster(3, 1, {'save': '3600 1'})
    source, target = cluster.primaries()[:2]
    replica = cluster.replica_of(target)
    slot, keys = begin_move(source, target)
    target.call('SET', tag_of(target), 'its own')
    assert target.call('CLUSTER', 'TRIMSLOTS') == 0, 'the move goes on'
    assert 'is served by this node' in ask(target, 'TRIMSLOTS', 'RANGES', 1, slot, slot)
    for node in source, target:
        node.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    assert target.cluster_info()['cluster_stray_keys'] == str(MOVED_KEYS)
    found = run(DUNLIN_CLI, '--cluster', 'check', source.address, '--cluster-check-extra', check=False).stdout
    assert '%s has keys of slots that other nodes own' % target.address in found
    target.call('SAVE')
    with pytest.raises(ReplyError, match='READONLY'):
        replica.call('CLUSTER', 'TRIMSLOTS')
    assert target.call('CLUSTER', 'TRIMSLOTS') == MOVED_KEYS
    with open(os.path.join(target.folder, 'nodes.conf.moved'), 'rb') as notes:
        assert b'discardable %d-%d' % (slot, slot) in notes.read(), 'the reply waits for the disk'
    assert target.cluster_info()['cluster_stray_keys'] == '0' and open_slots(target) == []
    assert 'Deleting %d keys of slots that this node does not own' % MOVED_KEYS in target.log_text()
    assert target.call('CLUSTER', 'TRIMSLOTS') == 0
    for node in target, replica:
        wait_for(lambda: node.call('DBSIZE') == 1, 'the strays are gone')
    # The dump still has them.
    target.kill()
    target.start()
    cluster.wait_ok()
    assert target.cluster_info()['cluster_stray_keys'] == '0'
    wait_for(lambda: target.call('DBSIZE') == 1, 'the strays have not come back')
    left = [key for key in keys if source.call('EXISTS', key)]
    assert left == keys[MOVED_KEYS:], 'the owner has kept its own'


@pytest.mark.skipif(is_stand_in(), reason='the log is as Dunlin names it')
def test_a_log_of_redis_may_trim_slots(lab):
    node = lab.cluster_node({'appendonly': 'yes'}, start=False)
    folder = os.path.join(node.folder, 'appendonlydir')
    os.makedirs(folder)
    with open(os.path.join(folder, 'appendonly.aof.manifest'), 'w') as manifest:
        manifest.write('file appendonly.aof.1.incr.aof seq 1 type i\n')
    with open(os.path.join(folder, 'appendonly.aof.1.incr.aof'), 'wb') as log:
        for words in (['SELECT', 0], ['SET', 'a', 1], ['SET', 'b', 1], ['TRIMSLOTS', 'RANGES', 1, 15495, 15495]):
            log.write(encode(*words))
    node.start()
    assert node.call('DBSIZE') == 1
