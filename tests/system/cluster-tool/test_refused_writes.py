"""Primaries that refuse every write: /readyz and check show them, and the tool works on clusters that need replicas to write."""
import json
import os

import pytest

from harness import wait_for
from resp import ReplyError
from test_cluster_functions import KEY, answer, library, tool
from test_http import ask

MINIMUMS = ['min-replicas-to-ack', 'min-replicas-to-write']


def wait_for_probe(port, status, reason=''):
    def is_so():
        got, text, _ = ask(port, '/readyz')
        return got == status and reason in text
    wait_for(is_so, '/readyz says %d %s' % (status, reason))


def open_probe(lab, node):
    port = lab.ports.take()
    node.call('CONFIG', 'SET', 'metrics-port', port)
    return port


@pytest.mark.deep_variants('min-replicas-to-write')
@pytest.mark.parametrize('option', MINIMUMS)
def test_a_cluster_that_needs_replicas_can_be_managed(lab, option):
    options = {option: 1, 'repl-diskless-sync-delay': 1, 'cluster-allow-replica-migration': 'no'}
    cluster = lab.cluster(3, 1, options)
    first = cluster.owner_of(0)
    first.call('SET', KEY, 'v')
    for node in cluster.primaries():
        node.call('FUNCTION', 'LOAD', library(1))
    new, replica, spare = [lab.cluster_node(options) for _ in range(3)]
    port = open_probe(lab, new)

    tool('add-node', new.address, first.address)
    assert len(new.call('FUNCTION', 'LIST')) == 1 and new.call('CONFIG', 'GET', option)[1] == b'1'
    wait_for_probe(port, 200)  # It has no slots.
    tool('check', first.address)
    reshard = ('reshard', first.address, '--cluster-from', first.id, '--cluster-to', new.id, '--cluster-slots', 10)
    done = tool(*reshard, check=False)
    assert done.returncode == 1 and 'too few replicas' in done.stdout and cluster.owner_of(0) is first
    tool('add-node', replica.address, first.address, '--cluster-slave', '--cluster-master-id', new.id)
    tool(*reshard)
    assert new.call('GET', KEY) == b'v' and answer(new) == 1

    tool('del-node', first.address, replica.id)
    wait_for_probe(port, 503, 'NOREPLICAS')
    done = tool('check', first.address, check=False)
    assert done.returncode == 1 and '%s refuses writes: too few replicas' % new.address in done.stdout
    events = map(json.loads, tool('check', first.address, '--json', check=False).stdout.splitlines())
    assert [event['code'] for event in events if event.get('severity') == 'error'] == ['writes-lack-replicas']
    tool('add-node', spare.address, first.address, '--cluster-slave', '--cluster-master-id', new.id)
    tool('check', first.address)
    assert new.call('SET', KEY, 'w') == b'OK'
    wait_for_probe(port, 200)


def test_a_node_takes_functions_without_replicas_until_it_joins(lab):
    """redis-cli's add-node restores the functions first."""
    with_slots, met, other = [lab.cluster_node({'min-replicas-to-ack': 1}) for _ in range(3)]
    for node in with_slots, met:
        wait_for(lambda each=node: each.call('FUNCTION', 'RESTORE', other.call('FUNCTION', 'DUMP')), 'it takes functions')
    with_slots.call('CLUSTER', 'ADDSLOTS', 0)
    met.call('CLUSTER', 'MEET', '127.0.0.1', other.port)
    for node in with_slots, met:
        with pytest.raises(ReplyError, match='NOREPLICAS'):
            node.call('FUNCTION', 'LOAD', library(1))


def test_a_failed_disk_shows(lab):
    cluster = lab.cluster(3, 0, {'save': '3600 1'})
    node = cluster.nodes[0]
    port = open_probe(lab, node)
    obstacle = os.path.join(node.folder, 'dump.rdb')
    os.mkdir(obstacle)
    node.call('BGSAVE')
    wait_for_probe(port, 503, 'MISCONF')
    done = tool('check', cluster.nodes[1].address, check=False)
    assert done.returncode == 1 and 'its disk has failed' in done.stdout
    os.rmdir(obstacle)
    node.call('SAVE')
    wait_for_probe(port, 200)
    tool('check', node.address)


@pytest.mark.parametrize('option', MINIMUMS)
def test_a_first_primary_is_ready_so_that_its_replicas_get_started(lab, option):
    port = lab.ports.take()
    primary = lab.node({option: 1, 'metrics-port': port, 'repl-diskless-sync-delay': 0})
    wait_for_probe(port, 200)
    replica = lab.node({option: 1})
    replica.follow(primary)
    wait_for(lambda: primary.call('SET', KEY, 'v'), 'it takes writes')
    wait_for_probe(open_probe(lab, replica), 200)
    replica.pause()  # The primary notices that only after seconds, so it has been seen with enough replicas.
    primary.call('CONFIG', 'SET', 'min-replicas-max-lag', 1)
    wait_for_probe(port, 503, 'NOREPLICAS')
    replica.resume()
    wait_for_probe(port, 200)
