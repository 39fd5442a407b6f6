"""Slots that are being moved from one node to another, also when something fails meanwhile."""
import binascii
import os
import re
import shutil
import time

import pytest

from harness import DUNLIN_CLI, REDIS_CLI, Cluster, run, serves_slots, wait_for
from resp import ReplyError

MOVED_KEYS = 10


def slot_of(tag):
    return binascii.crc_hqx(tag.encode(), 0) % 16384


def tag_of(node):
    """A word whose slot the node owns."""
    ranges = [(first, last) for first, last, primary, *_ in node.call('CLUSTER', 'SLOTS') if primary[1] == node.port]
    return next(tag for tag in map(str, range(100000))
                if any(first <= slot_of(tag) <= last for first, last in ranges))


def begin_move(source, target, count=2 * MOVED_KEYS):
    """Keys of one slot, the first MOVED_KEYS of which have moved. Returns the slot and all keys."""
    tag = tag_of(source)
    slot, keys = slot_of(tag), ['{%s}%d' % (tag, i) for i in range(count)]
    for key in keys:
        source.call('SET', key, 'v')
    assert target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id) == b'OK'
    migrate(source, target, keys[:MOVED_KEYS])
    return slot, keys


def migrate(source, target, keys):
    assert source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *keys) == b'OK'


def open_slots(node):
    line = next(line for line in node.call('CLUSTER', 'NODES').decode().splitlines() if 'myself' in line)
    return [word for word in line.split()[8:] if word.startswith('[')]


def ask(node, *words):
    with node.connect() as connection:
        connection.call('ASKING')
        return connection.call(*words)


def fix(node, *words, cli=REDIS_CLI):
    return run(cli, '--cluster', 'fix', node.address, *words, stdin='yes\n', check=False)


def edit_nodes_conf(node, change):
    path = node.folder + '/nodes.conf'
    with open(path) as conf:
        text = conf.read()
    assert change(text) != text
    with open(path, 'w') as conf:
        conf.write(change(text))


@pytest.mark.parametrize('how', ['stable', 'stable twice', 'edited'])
def test_a_restart_keeps_the_only_copy_of_keys(lab, how):
    """A move was broken off, and the target does not know any more that it was importing."""
    cluster = lab.cluster(3, 0, {'save': '3600 1'})
    source, target, _ = cluster.nodes
    slot, keys = begin_move(source, target)
    if how != 'edited':
        source.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
        target.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    target.stop()
    if how == 'edited':
        edit_nodes_conf(target, lambda text: text.replace(' [%d-<-%s]' % (slot, source.id), ''))
    target.start()
    cluster.wait_ok()
    if how == 'stable twice':
        target.stop()
        target.start()
        cluster.wait_ok()
    assert target.cluster_info()['cluster_stray_keys'] == str(MOVED_KEYS)
    assert 'are kept' in target.log_text()
    assert target.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == MOVED_KEYS
    assert sorted(target.call('CLUSTER', 'GETKEYSINSLOT', slot, 100)) == sorted(key.encode() for key in keys[:MOVED_KEYS])
    assert open_slots(target) == [] or how == 'edited'  # The metadata log restores a mark that was edited away.
    assert ask(target, 'GET', keys[0]) == ask(target, 'EVAL', 'return redis.call("GET", KEYS[1])', 1, keys[0]) == b'v'
    with pytest.raises(ReplyError, match='MOVED'):
        target.call('GET', keys[0])
    done = fix(source, cli=REDIS_CLI if open_slots(target) else DUNLIN_CLI)
    assert source.call('EXISTS', *keys) == len(keys), done.stdout
    wait_for(lambda: open_slots(target) == [], 'nothing special is left')
    assert target.cluster_info()['cluster_stray_keys'] == '0'


def test_a_slot_given_away_while_its_node_was_down_costs_no_keys(lab):
    cluster = lab.cluster(3, 0, {'save': '3600 1'})
    owner, other, _ = cluster.nodes
    tag = tag_of(owner)
    keys = ['{%s}%d' % (tag, i) for i in range(MOVED_KEYS)]
    for key in keys:
        owner.call('SET', key, 'v')
    owner.stop()
    for words in ('SETSLOT', slot_of(tag), 'NODE', other.id), ('BUMPEPOCH',):
        other.call('CLUSTER', *words)
    owner.start()
    cluster.wait_ok()
    assert owner.call('CLUSTER', 'COUNTKEYSINSLOT', slot_of(tag)) == MOVED_KEYS
    done = fix(owner, cli=DUNLIN_CLI)
    wait_for(lambda: [follow(cluster.nodes, key) for key in keys] == [b'v'] * MOVED_KEYS, done.stdout)


def test_strays_go_home_by_hand_and_stay_with_a_node_that_loses_its_last_slot(lab):
    source, target, third = nodes = [lab.cluster_node({'save': '3600 1'}) for _ in range(3)]
    for i, (node, first, last) in enumerate(zip(nodes, (0, 8000, 8001), (7999, 8000, 16383))):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)
        node.call('CLUSTER', 'ADDSLOTSRANGE', first, last)
        node.call('CLUSTER', 'MEET', '127.0.0.1', source.port)
    cluster = Cluster(nodes)
    cluster.wait_ok()
    slot, keys = begin_move(source, target)
    source.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    target.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    target.stop()
    target.start()
    cluster.wait_ok()
    third.call('CLUSTER', 'SETSLOT', 8000, 'NODE', third.id)
    third.call('CLUSTER', 'BUMPEPOCH')
    wait_for(lambda: not any(primary[1] == target.port for _, _, primary, *_ in target.call('CLUSTER', 'SLOTS')),
             'its slots are gone')
    assert target.role() == 'master', 'as a replica it would lose the keys'
    migrate(target, source, keys[:MOVED_KEYS])
    assert source.call('EXISTS', *keys) == len(keys)
    assert target.call('DBSIZE') == 0


def follow(nodes, key):
    """What a client gets that goes where it is sent."""
    by_port = {node.port: node for node in nodes if node.is_running()}
    node, asks = next(iter(by_port.values())), False
    for _ in range(5):
        try:
            return ask(node, 'GET', key) if asks else node.call('GET', key)
        except ReplyError as error:
            assert error.code in ('MOVED', 'ASK'), error
            node, asks = by_port.get(int(str(error).rsplit(':', 1)[1])), error.code == 'ASK'
            assert node is not None, '%s: that node is down' % error
    raise AssertionError('%s is sent round in circles' % key)


def end_and_replace(cluster, node):
    """The node dies, its replica takes over."""
    heir = cluster.replica_of(node)
    node.kill()
    wait_for(lambda: serves_slots(heir), 'the replica takes over')
    cluster.wait_ok()
    return heir


@pytest.mark.deep_variants('source', 'target')
@pytest.mark.parametrize('who', ['source', 'target', 'both'])
def test_a_slot_half_moved_outlives_its_nodes(lab, who):
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    slot, keys = begin_move(source, target)
    for node in (source, target):
        heir = cluster.replica_of(node)
        node.wait_replicated(heir)
        wait_for(lambda: open_slots(heir) == open_slots(node), 'the replica knows')
    if who != 'target':
        source = end_and_replace(cluster, source)
        assert open_slots(source) == ['[%d->-%s]' % (slot, target.id)]
    if who != 'source':
        target = end_and_replace(cluster, target)
        wait_for(lambda: open_slots(source) == ['[%d->-%s]' % (slot, target.id)], 'the source follows the target')
    wait_for(lambda: open_slots(target) == ['[%d-<-%s]' % (slot, source.id)], 'the target follows the source')
    assert {key: follow(cluster.nodes, key) for key in keys} == dict.fromkeys(keys, b'v')
    migrate(source, target, keys[MOVED_KEYS:])
    for node in (target, source):
        assert node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id) == b'OK'
    assert target.call('EXISTS', *keys) == len(keys)
    wait_for(lambda: [open_slots(node) for node in cluster.running()] == [[]] * len(cluster.running()), 'all is closed')


def sent_beyond_stream(node):
    """How many more bytes its one replica was sent than the stream has: always the same when nothing waits."""
    offset = int(node.info('replication')['master_repl_offset'])
    return int(re.search(rb'tot-net-out=(\d+)', node.call('CLIENT', 'LIST', 'TYPE', 'REPLICA')).group(1)) - offset


@pytest.mark.parametrize('who', ['source', 'target'])
def test_a_replica_that_reads_of_a_move_after_its_primary_has_died_goes_on_with_it(lab, who):
    """Nobody waited for it: what it knows of the slot and of its keys comes in one stream."""
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    node = source if who == 'source' else target
    heir = cluster.replica_of(node)
    node.wait_replicated(heir)
    before = sent_beyond_stream(node)
    heir.pause()
    try:
        slot, keys = begin_move(source, target)
        wait_for(lambda: sent_beyond_stream(node) == before, 'the whole stream is on its way')
        wait_for(lambda: node.queued_bytes() == 0, 'it has arrived')
        node.kill()
    finally:
        heir.resume()
    wait_for(lambda: serves_slots(heir), 'the replica takes over')
    cluster.wait_ok()
    source, target = (heir, target) if who == 'source' else (source, heir)
    wait_for(lambda: follow(cluster.nodes, keys[0]), 'no node redirects to the dead one')
    for _ in range(2):  # The second time all has moved.
        wait_for(lambda: open_slots(source) == ['[%d->-%s]' % (slot, target.id)], 'the source has the mark')
        wait_for(lambda: open_slots(target) == ['[%d-<-%s]' % (slot, source.id)], 'the target has the mark')
        assert {key: follow(cluster.nodes, key) for key in keys} == dict.fromkeys(keys, b'v')
        left = source.call('CLUSTER', 'GETKEYSINSLOT', slot, len(keys))
        if left:
            migrate(source, target, left)


def test_the_heir_of_a_node_with_stray_keys_shows_them(lab):
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    slot, keys = begin_move(source, target)
    for node in (source, target):
        node.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    target.wait_replicated(cluster.replica_of(target))
    heir = end_and_replace(cluster, target)
    assert open_slots(heir) == []
    assert heir.cluster_info()['cluster_stray_keys'] == str(MOVED_KEYS)
    target.start()
    cluster.wait_ok()
    done = fix(source, cli=DUNLIN_CLI)
    assert source.call('EXISTS', *keys) == len(keys), done.stdout


@pytest.mark.parametrize('move', ['half', 'whole', 'stable'])
def test_an_old_dump_does_not_bring_back_what_has_moved(lab, move):
    """The source's dump is older than the move; the keys have changed at the target since."""
    cluster = lab.cluster(3, 0, {'save': '3600 1000000'})
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    for i in range(2 * MOVED_KEYS):
        source.call('SET', '{%s}%d' % (tag, i), 'old')
    source.call('SAVE')
    slot, keys = begin_move(source, target)
    moved, left = keys[:MOVED_KEYS], keys[MOVED_KEYS:]
    if move == 'whole':
        migrate(source, target, left)
        moved, left = keys, []
        for node in (target, source):
            node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
    for key in moved[1:]:
        ask(target, 'SET', key, 'new')
    ask(target, 'DEL', moved[0])
    if move == 'stable':
        for node in (source, target):
            node.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
        target.stop()
        target.start()
    source.kill()
    source.start()
    cluster.wait_ok()
    assert source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == len(left)
    done = fix(source, cli=DUNLIN_CLI if move == 'stable' else REDIS_CLI)
    found = {key: follow(cluster.nodes, key) for key in keys}
    assert [found[key] for key in moved] == [None] + [b'new'] * (len(moved) - 1), done.stdout
    assert None not in [found[key] for key in left], done.stdout
    if move == 'stable':  # They came back: what the dump has of them is better than nothing.
        source.kill()
        source.start()
        cluster.wait_ok()
        assert source.call('MGET', *moved) == [None] + [b'old'] * (len(moved) - 1)


def test_a_slot_is_not_given_away_while_its_newest_data_are_not_there(lab):
    """The source lost what it had, its replica is about to take over, and somebody is quick to mend the cluster. The
    takeover may come before that or in the middle of it."""
    cluster = lab.cluster(3, 1, {'cluster-fast-failover': 'no'})
    source = cluster.nodes[0]
    successor = cluster.replica_of(source)
    target = next(node for node in cluster.primaries() if node is not source)
    slot, keys = begin_move(source, target)
    source.wait_replicated(successor)
    source.kill()
    source.start()
    refused = fix(source)
    wait_for(lambda: successor in cluster.primaries(), 'the replica has taken over', 30)
    cluster.wait_ok()
    done = fix(source)
    assert [follow(cluster.nodes, key) for key in keys] == [b'v'] * len(keys), refused.stdout + done.stdout


def test_a_dump_that_came_from_the_primary_does_not_bring_back_what_has_moved(lab):
    """The node got it as a replica, and took over since."""
    cluster = lab.cluster(3, 1, {'save': '3600 1000000'})  # Without save points a replica keeps no dump.
    first = cluster.nodes[0]
    source = cluster.replica_of(first)
    target = next(node for node in cluster.primaries() if node is not first)
    tag = tag_of(first)
    for i in range(2 * MOVED_KEYS):
        first.call('SET', '{%s}%d' % (tag, i), 'old')
    source.kill()
    os.remove(os.path.join(source.folder, 'dump.rdb'))
    source.start()
    cluster.wait_links()
    wait_for(lambda: source.call('CLUSTER', 'FAILOVER') == b'OK', 'it knows its primary again')
    wait_for(lambda: source in cluster.primaries(), 'it has taken over')
    cluster.wait_ok()
    cluster.wait_links()
    first.kill()
    slot, keys = begin_move(source, target)
    source.kill()
    source.start()
    cluster.wait_ok()
    assert source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == len(keys) - MOVED_KEYS


def test_a_dump_keeps_what_was_written_anew_after_a_restart(lab):
    """Keys had left once; their slot is back, and they are new ones."""
    cluster = lab.cluster(3, 0, {'save': '3600 1000000'})
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    source.call('SET', '{%s}0' % tag, 'old')
    source.call('SAVE')
    slot, keys = begin_move(source, target, MOVED_KEYS)
    ask(target, 'DEL', *keys)
    for node in (source, target):
        node.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    source.kill()
    source.start()
    cluster.wait_ok()
    for key in keys:
        source.call('SET', key, 'new')
    source.call('SAVE')
    source.kill()
    source.start()
    cluster.wait_ok()
    assert source.call('MGET', *keys) == [b'new'] * len(keys)


def test_a_backup_that_is_put_back_keeps_its_keys(lab):
    """It is older than the last dump, and may have the only copy of what moved in between."""
    cluster = lab.cluster(3, 0, {'save': '3600 1'})
    source, target, _ = cluster.nodes
    tag = tag_of(source)
    for i in range(MOVED_KEYS):
        source.call('SET', '{%s}%d' % (tag, i), 'v')
    source.call('SAVE')
    dump = source.folder + '/dump.rdb'
    shutil.copy(dump, dump + '.backup')
    slot, _ = begin_move(source, target, MOVED_KEYS)
    source.stop()
    shutil.copy(dump + '.backup', dump)
    source.start()
    cluster.wait_ok()
    assert source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == MOVED_KEYS


@pytest.mark.parametrize('removed', [['dump.rdb', 'nodes.conf'], ['nodes.conf']])
def test_a_new_node_in_an_old_folder_keeps_its_keys(lab, removed):
    """The notes of the node before it are not about its data."""
    source, target, _ = lab.cluster(3, 0, {'save': '3600 1000000'}).nodes
    source.call('SET', '{%s}0' % tag_of(source), 'v')
    source.call('SAVE')
    slot, keys = begin_move(source, target, MOVED_KEYS)
    source.kill()
    for name in removed:
        os.remove(os.path.join(source.folder, name))
    source.start()
    if 'dump.rdb' not in removed:
        assert source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == 1
        return
    source.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: source.cluster_info()['cluster_state'] == 'ok', 'it serves')
    for key in keys:
        source.call('SET', key, 'new')
    source.call('SAVE')
    source.kill()
    source.start()
    assert source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == len(keys)


def test_keys_of_many_slots_are_refused_while_one_of_them_moves(lab):
    """More slots than one command has locked, in a transaction that is being queued."""
    source, target, _ = lab.cluster(3, 0).nodes
    _, keys = begin_move(source, target)
    with source.connect() as client:
        client.call('MULTI')
        with pytest.raises(ReplyError, match='CROSSSLOT'):
            client.call('MGET', keys[0], *range(1000))
        with pytest.raises(ReplyError, match='EXECABORT'):
            client.call('EXEC')


def test_a_mark_of_an_old_move_costs_no_keys(lab):
    """The slot went to a third node while the one with the mark was down; and that node is slow to say so."""
    cluster = lab.cluster(3, 0)
    source, marked, owner = cluster.nodes
    tag = tag_of(source)
    slot, key = slot_of(tag), '{%s}' % tag
    source.call('SET', key, 'v')
    assert marked.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    marked.kill()
    assert owner.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id) == b'OK'
    assert source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', owner.id) == b'OK'
    migrate(source, owner, [key])
    for node in (owner, source):
        assert node.call('CLUSTER', 'SETSLOT', slot, 'NODE', owner.id) == b'OK'
    wait_for(lambda: 'fail' in source.call('CLUSTER', 'NODES').decode(), 'it is known to be down')
    owner.pause()
    marked.start()
    wait_for(lambda: 'cluster_stats_messages_pong_received' in marked.cluster_info(), 'it hears the source')
    time.sleep(0.5)
    owner.resume()
    cluster.wait_ok()
    assert cluster.owner_of(slot) is owner
    assert owner.call('GET', key) == b'v'
