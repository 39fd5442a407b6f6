"""INFO, /readyz, the tool and the choice of a successor agree on whether a node is ready."""
import pytest

from harness import wait_for
from test_cluster_verbs import expect
from test_http import ask
from test_rolling_restart import CALM, on_hosts


def reasons(node):
    info = node.info('server')
    assert info['fully_ready'] == ('0' if info['unready_reasons'] else '1')
    return info['unready_reasons']


def expect_waiting(entry, text):
    assert '>>> Waiting: ' + text in expect('wait', entry.address, '--cluster-wait', '1', status=1)


def add_replica(lab, primary, options):
    node = lab.cluster_node({**CALM, 'metrics-port': lab.ports.take(), **options})
    expect('add-node', node.address, primary.address, '--cluster-slave', '--cluster-master-id', primary.id)
    return node


def test_wait_waits_for_a_replica_that_is_behind_away_or_empty(lab):
    primary, entry, _, replica = on_hosts(lab, [''] * 4)
    replica.call('CLIENT', 'PAUSE', 3600000, 'WRITE')
    primary.call('SET', 'b', 1)
    wait_for(lambda: reasons(replica) == 'behind', 'the replica knows its lag')
    expect_waiting(entry, f'{replica.address} is not ready: the replica is behind')
    replica.call('CLIENT', 'UNPAUSE')
    expect('wait', entry.address)

    dead_id = replica.id
    replica.kill()
    expect_waiting(entry, f'{replica.address} does not answer')
    new = add_replica(lab, primary, {'masterauth': 'wrong'})
    expect('del-node', entry.address, dead_id)
    expect_waiting(entry, f'{new.address} is not ready: the replica is not in sync')
    new.call('CONFIG', 'SET', 'masterauth', '')
    expect('wait', entry.address)
    assert reasons(new) == '' and new.call('DBSIZE') == 1


def with_indexing_replica(lab, hosts):
    """The last node would be the first choice by its priority."""
    nodes = on_hosts(lab, hosts, {'cluster-replica-priority': 1})
    nodes[0].call('FT.CREATE', 'shop', 'SCHEMA', 'about', 'TEXT')
    nodes[0].call('HSET', 'b', 'about', 'tea')
    replica = add_replica(lab, nodes[0], {'search-build-indexes': 'no'})
    wait_for(lambda: reasons(replica) == 'indexing', 'only its index is missing')
    return [*nodes, replica]


def test_a_replica_without_its_indexes_takes_over_only_if_it_must(lab):
    primary, entry, _, replica = with_indexing_replica(lab, [''] * 3)
    text, port = f'{replica.address} is not ready: indexes are being built', replica.options['metrics-port']
    assert ask(port, '/readyz')[:2] == (503, 'search: indexes are being built\n')
    expect_waiting(entry, text)
    assert text in expect('check', entry.address)
    assert text in expect('failover', entry.address, replica.id, '--cluster-wait', '1', status=1) and replica.role() == 'slave'
    primary.stop()
    assert wait_for(lambda: replica.call('HGET', 'b', 'about'), 'it serves') == b'tea'
    assert ask(port, '/readyz')[0] == 200 and reasons(replica) == 'indexing'
    replica.call('CONFIG', 'SET', 'search-build-indexes', 'yes')
    wait_for(lambda: reasons(replica) == '', 'it is ready')


@pytest.mark.parametrize('way', ['tool', 'sigterm'])
def test_a_ready_replica_is_the_successor(lab, way):
    primary, entry, _, ready, indexing = with_indexing_replica(lab, [''] * 4)
    if way == 'tool':
        expect('failover', entry.address, primary.id)
    else:
        def packets():
            return int(indexing.cluster_info()['cluster_stats_messages_ping_sent'])
        before = packets()
        wait_for(lambda: packets() > before, 'its bus has had a tick, in which it tells the primary')
        # A published message follows that packet on the same link.
        wait_for(lambda: indexing.call('PUBLISH', 'channel', 'x') == 0
                 and int(primary.cluster_info()['cluster_stats_messages_publish_received']), 'the primary has read it')
        primary.stop()
    wait_for(lambda: ready.role() == 'master', 'the ready replica takes over')
    assert indexing.role() == 'slave'
