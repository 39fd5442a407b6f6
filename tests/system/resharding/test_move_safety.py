"""Slots change hands only with all their data: the source must be serving it, and the target must have applied every change."""
import socket

import pytest

import tls_mode
from harness import DUNLIN_CLI, run, wait_for
from resp import Connection, ReplyError
from test_slot_moves import begin, moves, wait_for_end

KEY = '3560'  # Its slot is 0.
NAME = 'a' * 40


def test_a_primary_that_waits_for_its_replica_hands_nothing_on(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 30000})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    replica = cluster.replica_of(source)
    outside = lab.cluster_node()
    outside.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    source.call('SET', KEY, 'kept')
    source.wait_replicated(replica)
    replica.call('CONFIG', 'SET', 'cluster-secret', 'keeps the restarted primary from hearing this replica')
    source.restart()
    wait_for(lambda: target.cluster_info()['cluster_slots_fail'] != '0', 'the outage shows on another node')
    for words in (('MIGRATESLOTS', 'SLOTSRANGE', 0, 99, 'NODE', target.id), ('SYNCSLOTS', 'REQUEST', NAME, target.id, 0, 99),
                  ('SETSLOT', 0, 'MIGRATING', target.id), ('SETSLOT', 0, 'NODE', target.id), ('DELSLOTS', 0),
                  ('DELSLOTSRANGE', 0, 99), ('FLUSHSLOTS',), ('RESET', 'SOFT'), ('COUNTKEYSINSLOT', 0), ('GETKEYSINSLOT', 0, 1)):
        with pytest.raises(ReplyError, match='CLUSTERDOWN'):
            source.call('CLUSTER', *words)
    with pytest.raises(ReplyError, match='CLUSTERDOWN'):
        source.call('MIGRATE', '127.0.0.1', target.port, KEY, 0, 30000)
    with pytest.raises(ReplyError, match='NOMASTERLINK'):
        source.call('PSYNC', '?', -1)
    wait_for(lambda: outside.cluster_info()['cluster_state'] == 'ok', 'the target of the import is up')
    reshard = ('reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', 10)
    for words in (reshard, (*reshard, '--cluster-legacy-slot-migration'),
                  ('rebalance', source.address, '--cluster-weight', source.id + '=0'),
                  ('import', outside.address, '--cluster-from', source.address, '--cluster-copy')):
        done = run(DUNLIN_CLI, '--cluster', *words, '--cluster-yes', '--cluster-state-dir', 'none', check=False)
        assert done.returncode == 1 and 'A replica may have newer data' in done.stdout + done.stderr, words
        from_outside = [target.address if word == source.address else word for word in words]
        done = run(DUNLIN_CLI, '--cluster', *from_outside, '--cluster-yes', '--cluster-state-dir', 'none', check=False)
        assert done.returncode == 1, from_outside
    done = run(DUNLIN_CLI, '--cluster', 'check', source.address, check=False)
    assert done.returncode == 1 and '%s serves nothing' % source.address in done.stdout
    assert b'[' not in target.call('CLUSTER', 'NODES'), 'no slot is left open'
    replica.call('CONFIG', 'SET', 'cluster-secret', '')
    assert wait_for(lambda: replica.call('GET', KEY), 'the replica takes over') == b'kept'


def test_a_cluster_that_is_down_can_be_repaired_by_hand(lab):
    cluster = lab.cluster(3, 0)
    first, last = cluster.owner_of(0), cluster.owner_of(16383)
    first.call('SET', KEY, 'v')
    first.call('CLUSTER', 'DELSLOTS', 1)
    wait_for(lambda: first.cluster_info()['cluster_state'] == 'fail', 'it is down')
    with pytest.raises(ReplyError, match='CLUSTERDOWN'):
        begin(first, last, 2, 2)
    assert first.call('CLUSTER', 'GETKEYSINSLOT', 0, 10) == [KEY.encode()]
    first.call('CLUSTER', 'SETSLOT', 2, 'MIGRATING', last.id)
    first.call('CLUSTER', 'SETSLOT', 2, 'STABLE')
    first.call('CLUSTER', 'ADDSLOTS', 1)
    assert wait_for(lambda: first.call('GET', KEY), 'it is up') == b'v'


def test_a_target_takes_no_slot_after_any_error(lab):
    """The test plays a source that does not look at replies."""
    cluster = lab.cluster(3, 0)
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    write = ('SET', KEY, 'v')
    faults = {
        'OOM': (('CONFIG', 'SET', 'maxmemory', 1), [write], ('CONFIG', 'SET', 'maxmemory', 0)),
        'NOPERM': (('ACL', 'SETUSER', 'default', '-set'), [write], ('ACL', 'SETUSER', 'default', '+set')),
        'NOREPLICAS': (('CONFIG', 'SET', 'min-replicas-to-write', 1), [write], ('CONFIG', 'SET', 'min-replicas-to-write', 0)),
        'WRONGTYPE': (('PING',), [('MULTI',), write, ('LPUSH', KEY, 'v'), ('EXEC',)], ('PING',)),
        'ERR': (('PING',), [('NO-SUCH-COMMAND', KEY)], ('PING',)),
    }
    for code, (cause, changes, cure) in faults.items():
        with target.connect() as stream:
            wait_for(lambda: stream.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', NAME, source.id, 0, 0), 'the slot is free')
            stream.call('CLUSTER', 'SYNCSLOTS', 'READY', NAME, 3000)
            target.call(*cause)
            for words in changes:
                stream.send(*words)
                stream.read()
            target.call(*cure)
            with pytest.raises(ReplyError, match='refused a change with ' + code):
                stream.call('CLUSTER', 'SYNCSLOTS', 'TAKE', NAME, 100)
        assert moves(target)[0]['state'] == b'failed'
        with pytest.raises(ReplyError, match='MOVED'):
            target.call('GET', KEY)


@pytest.mark.parametrize('trouble', ['refusal', 'silence', 'source down'])
def test_a_source_grants_no_slot_before_the_last_change_is_confirmed(lab, trouble):
    """The test plays a target that would take the slot whatever it has refused."""
    cluster = lab.cluster(3, 0, tls_mode.PLAIN)
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    port = lab.ports.take()
    with socket.create_server(('127.0.0.1', port)) as listener:
        listener.settimeout(20)
        target.call('CONFIG', 'SET', 'cluster-announce-port', port)
        wait_for(lambda: b':%d@' % port in source.call('CLUSTER', 'NODES'), 'the source knows the port')
        begin(source, target, 0, 0)
        with listener.accept()[0] as accepted, Connection(source.port) as stream:
            stream.socket.close()
            stream.socket = accepted
            accepted.settimeout(20)
            assert stream.read() == [b'fanout', b'1', b'-1']
            stream.send_raw(b'$40\r\n%s\r\n' % target.id.encode())
            assert [stream.read()[2] for _ in range(2)] == [b'FEATURES', b'BEGIN']
            stream.send_raw(b'-ERR syntax error\r\n+OK\r\n')
            assert stream.read()[2] == b'READY'
            source.call('SET', KEY, 'last')
            stream.send_raw(b'+OK\r\n')
            assert [stream.read()[0].upper() for _ in range(2)] == [b'SELECT', b'SET']
            assert stream.is_silent(), 'TAKE waits for the replies'
            if trouble == 'refusal':
                stream.send_raw(b'+OK\r\n-OOM no room\r\n')
            elif trouble == 'source down':
                source.call('CLUSTER', 'DELSLOTS', 1)
                wait_for(lambda: source.cluster_info()['cluster_state'] == 'fail', 'it is down')
                stream.send_raw(b'+OK\r\n+OK\r\n')
            message = wait_for_end(source, 'failed')['message'].decode()
    assert {'refusal': 'OOM', 'silence': 'has not confirmed', 'source down': 'down on the source'}[trouble] in message
    if trouble == 'source down':
        source.call('CLUSTER', 'ADDSLOTS', 1)
    assert wait_for(lambda: source.call('GET', KEY), 'the source serves the slot') == b'last'
