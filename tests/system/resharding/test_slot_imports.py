"""CLUSTER MIGRATION: the target asks for slots, which then move as with MIGRATESLOTS. The expected replies are those of
Redis 8.8.0."""
import re
import time

import pytest

from harness import serves_slots, wait_for
from resp import ReplyError
from test_slot_moves import MOVED, begin, fill, keys_in, moves, names, wait_for_end

FIELDS = ['id', 'slots', 'source', 'dest', 'operation', 'state', 'last_error', 'retries', 'create_time', 'start_time', 'end_time',
          'write_pause_ms']


def tasks(node, *which):
    rows = node.call('CLUSTER', 'MIGRATION', 'STATUS', *(which or ['ALL']))
    assert all([name.decode() for name in row[::2]] == FIELDS for row in rows)
    return [dict(zip(FIELDS, (value.decode() if isinstance(value, bytes) else value for value in row[1::2]))) for row in rows]


def start_import(target, *slots):
    """What tools do: they keep the id, and ask for its state until it is `completed`."""
    task = target.call('CLUSTER', 'MIGRATION', 'IMPORT', *(slots or MOVED)).decode()
    assert re.fullmatch('[0-9a-f]{40}', task)
    return task


def wait_for_import(target, task, state='completed', timeout=30):
    return wait_for(lambda: next((row for row in tasks(target, 'ID', task) if row['state'] == state), None),
                    'the import ends: %s' % state, timeout, every=0.01)


def refused(node, text, *words):
    with pytest.raises(ReplyError) as caught:
        node.call('CLUSTER', 'MIGRATION', *words)
    assert str(caught.value) == 'ERR ' + text


def test_the_target_asks_for_slots(lab):
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    keys = names(*MOVED, 2000)
    fill(cluster, keys)
    before = int(time.time() * 1000)
    task = start_import(target, 0, 99, 101, 999)
    done = wait_for_import(target, task)
    assert (done['slots'], done['source'], done['dest'], done['operation']) == ('0-99 101-999', source.id, target.id, 'import')
    assert (done['last_error'], done['retries']) == ('', 0)
    assert before - 5 <= done['create_time'] <= done['start_time'] <= done['end_time'] <= time.time() * 1000 + 5
    assert keys_in(target) == len(keys) - keys_in(source, 100, 100)
    sent = wait_for(lambda: [row for row in tasks(source) if row['state'] == 'completed'], 'the source knows')[0]
    assert (sent['id'], sent['operation'], sent['slots']) == (task, 'migrate', done['slots'])
    assert 0 <= sent['write_pause_ms'] <= sent['end_time'] - sent['create_time'] + 5
    assert moves(target)[0]['name'].decode() == task and moves(target)[0]['state'] == b'success'
    wait_for(lambda: keys_in(source, 0, 99) == 0, 'one copy is left')


def test_what_is_refused(lab):
    cluster = lab.cluster(3, 1)
    source, target, other = cluster.primaries()
    wrong_count = "wrong number of arguments for 'cluster|migration' command"
    for words in ([], ['IMPORT'], ['IMPORT', 1], ['IMPORT', 1, 2, 3], ['STATUS'], ['STATUS', 'ID'], ['STATUS', 'ALL', 'x'],
                  ['CANCEL', 'ID', 'a', 'b'], ['HELP']):
        refused(target, wrong_count, *words)
    for words in (['FOO', 'BAR'], ['FOO', 1, 2], ['STATUS', 'foo'], ['CANCEL', 'foo']):
        refused(target, 'unknown argument', *words)
    for words in (['a', 'b'], [0, 16384], [-1, 5], ['01', 2], ['1.5', 2], ['9' * 20, 2]):
        refused(target, 'Invalid or out of range slot', 'IMPORT', *words)
    refused(target, 'start slot number 5 is greater than end slot number 1', 'IMPORT', 5, 1)
    refused(target, 'Slot 3 specified multiple times', 'IMPORT', 1, 5, 3, 9)
    refused(target, 'this node is already the owner of the slot range', 'IMPORT', 6000, 6001)
    refused(target, 'slots belong to different source nodes', 'IMPORT', 5000, 6000)
    refused(target, 'slots belong to different source nodes', 'IMPORT', 0, 1, 12000, 12001)
    replica = cluster.replica_of(target)
    refused(replica, 'Invalid or out of range slot', 'IMPORT', 99999, 1)
    refused(replica, 'slot migration not allowed on replica.', 'IMPORT', 0, 1)
    assert tasks(target) == [] and tasks(target, 'ID', 'abc') == [] and tasks(replica) == []
    assert target.call('CLUSTER', 'MIGRATION', 'CANCEL', 'ALL') == 0
    assert target.call('CLUSTER', 'MIGRATION', 'CANCEL', 'ID', 'abc') == 0
    refused(lab.cluster_node(), 'slot has no owner: 1', 'IMPORT', 1, 2)
    assert target.call('CLUSTER', 'SETSLOT', 8, 'IMPORTING', source.id) == b'OK'
    refused(target, 'all slot states must be STABLE to start a slot migration task.', 'IMPORT', 8, 9)


def test_one_import_at_a_time(lab):
    """Until it is cancelled, a source that does not answer is asked again."""
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 30000})
    source, target, other = cluster.primaries()
    fill(cluster, names(*MOVED, 100))
    source_id = source.id
    source.pause()
    task = start_import(target)
    assert tasks(target)[0]['end_time'] == -1
    refused(target, 'overlapping import exists for slot range: 900-1100', 'IMPORT', 900, 1100)
    refused(target, 'another ASM task is already in progress', 'IMPORT', 2000, 2001)
    with pytest.raises(ReplyError, match='import in progress'):
        target.call('CLUSTER', 'SETSLOT', 5, 'IMPORTING', source_id)
    assert target.call('CLUSTER', 'MIGRATION', 'CANCEL', 'ID', task) == 1
    assert target.call('CLUSTER', 'MIGRATION', 'CANCEL', 'ALL') == 0
    cancelled = tasks(target)[0]
    assert cancelled['state'] == 'canceled' and cancelled['end_time'] > 0
    source.resume()
    time.sleep(0.5)  # What was asked for before must not begin now.
    wait_for(lambda: all(row['state'] in ('failed', 'canceled') for row in tasks(source)), 'the target has refused a late offer')
    assert serves_slots(source) and keys_in(source) == 100 and keys_in(target) == 0
    wait_for_import(target, start_import(target))
    assert keys_in(target) == 100


def test_two_targets_want_the_same_slots(lab):
    cluster = lab.cluster(3, 0)
    source, first, second = cluster.primaries()
    fill(cluster, names(*MOVED, 5000), 'x' * 1000)
    wanted = [(node, start_import(node)) for node in (first, second)]
    # The later one gets them from the earlier one, since it still wants them.
    for node, task in wanted:
        wait_for_import(node, task)
    wait_for(lambda: sorted(keys_in(node) for node in (source, first, second)) == [0, 0, 5000], 'there is one owner')
    wait_for(lambda: sum(node.call('DBSIZE') for node in (source, first, second)) == 5000, 'there is one copy')


def test_slots_that_are_being_moved_by_the_source(lab):
    cluster = lab.cluster(3, 0)
    source, first, second = cluster.primaries()
    fill(cluster, names(*MOVED, 5000), 'x' * 1000)
    begin(source, second)
    task = start_import(first)
    wait_for_end(source)
    wait_for_import(first, task)
    assert keys_in(first) == 5000


def test_the_request_outlives_the_source(lab):
    """Its replica takes over, and is asked instead."""
    cluster = lab.cluster(3, 1)
    source, target = cluster.primaries()[:2]
    heir = cluster.replica_of(source)
    fill(cluster, names(*MOVED, 100))
    source.wait_replicated(heir)
    source.pause()
    task = start_import(target)
    source.kill()
    done = wait_for_import(target, task, timeout=60)
    assert done['source'] == heir.id and done['retries'] > 0
    assert keys_in(target) == 100


def test_a_source_with_a_password(lab):
    cluster = lab.cluster(3, 0)
    source, target = cluster.primaries()[:2]
    source.call('CONFIG', 'SET', 'requirepass', 'secret')
    task = start_import(target)
    failed = wait_for_import(target, task, 'failed')
    assert 'refuse' in failed['last_error'] and failed['end_time'] == -1
    target.call('CONFIG', 'SET', 'masterauth', 'secret')
    wait_for_import(target, task)


def test_a_move_has_a_login_of_its_own_that_is_never_shown(lab):
    cluster = lab.cluster(3, 0, {'slowlog-log-slower-than': 0, 'loglevel': 'debug'})
    source, target, other = cluster.owner_of(0), cluster.owner_of(8000), cluster.owner_of(16383)
    target_id = target.id
    target.call('ACL', 'SETUSER', 'mover', 'on', '>hidden-right', '~*', '+@all')
    target.call('ACL', 'SETUSER', 'default', '-cluster|syncslots')

    def move(*words):
        source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 9, 'NODE', target_id, *words)
        return wait_for(lambda: [state for state in [source.call('CLUSTER', 'GETSLOTMIGRATIONS')]
                                 if all(b'success' in each or b'failed' in each for each in state)], 'the moves have ended')[0]

    with source.connect() as monitor:
        monitor.call('MONITOR')
        for words in ['AUTH', 'hidden-alone'], ['AUTH2', 'mover', 'hidden-right'], ['AUTH', 'mover', 'hidden-right', 'more']:
            with pytest.raises(ReplyError, match='syntax'):
                move(*words)
        assert b'failed' in move()[0]
        assert 'WRONGPASS' in str(move('AUTH', 'mover', 'hidden-wrong')[0])
        moves = move('auth', 'mover', 'hidden-right', 'SLOTSRANGE', 10, 19, 'NODE', other.id)
        assert b'success' in moves[0] and b'success' in moves[1]
        source.call('ECHO', 'end')
        lines = list(iter(lambda: monitor.read().partition(b'] ')[2], b'"ECHO" "end"'))
    assert 'MIGRATESLOTS' in str(source.call('SLOWLOG', 'GET', -1))
    for node in source, target:
        assert 'hidden' not in str([lines, moves, node.call('SLOWLOG', 'GET', -1), node.log_text()])
