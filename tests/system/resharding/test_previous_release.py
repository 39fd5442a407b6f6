"""Slots move between this build and the programs in the folder DUNLIN_PREVIOUS, and its files open in the middle of a move."""
import contextlib
import os

import pytest

import tls_mode
from harness import DUNLIN_SERVER, Cluster, wait_for
from test_competing_moves import KEY, OPTIONS, STALE, begin_import
from test_handover import silent_target
from test_slot_labels import ends, move_key
from test_slot_moves import begin, wait_for_end

PREVIOUS = os.path.join(os.environ.get('DUNLIN_PREVIOUS', ''), 'dunlin-server')
pytestmark = [pytest.mark.deep, pytest.mark.skipif('DUNLIN_PREVIOUS' not in os.environ, reason='needs the previous release'),
              pytest.mark.parametrize('log', ['yes', 'no'])]


def test_slots_move_both_ways_with_mixed_replicas(lab, log):
    options = {**OPTIONS, 'cluster-metadata-log': log}
    cluster = Cluster([lab.cluster_node(options, binary=binary) for binary in (None, None, PREVIOUS)]).create(0)
    new, old = ends(cluster)
    for primary, binary in (new, PREVIOUS), (old, None):
        node = lab.cluster_node(options, binary=binary)
        node.call('CLUSTER', 'MEET', '127.0.0.1', primary.port)
        wait_for(lambda: node.call('CLUSTER', 'REPLICATE', primary.id), 'it follows')
        cluster.nodes.append(node)
    cluster.wait_ok()
    cluster.wait_links()
    new.call('SET', KEY, 'data')
    for source, target in (new, old), (old, new), (new, old):
        source.call('SAVE')
        begin(source, target, 0, 0)
        wait_for_end(source)
        wait_for(lambda: [cluster.replica_of(node).call('DBSIZE') for node in (source, target)] == [0, 1], 'replicas follow')
    for source, target in (old, new), (cluster.replica_of(new), old):
        heir = cluster.replica_of(target)
        move_key(source, target)
        assert target.info('stats')['sync_full'] == '1'
        heir.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: heir.role() == 'master', 'the replica takes over')
        cluster.wait_ok()
        wait_for(lambda: heir.call('CLUSTER', 'SETSLOT', 0, 'NODE', heir.id), 'the move ends')
        cluster.wait_ok()
        assert heir.call('GET', KEY) == b'data'


@pytest.mark.parametrize('file', ['log', 'dump'])
@pytest.mark.parametrize('way', ['import', 'grant', 'keys', 'keys back'])
def test_folders_from_the_middle_of_a_move_open(lab, log, way, file):
    options = {**OPTIONS, **tls_mode.PLAIN, 'cluster-metadata-log': log, 'appendonly': 'yes' if file == 'log' else 'no'}
    cluster = lab.cluster(3, 0, options, binary=PREVIOUS)
    source, target = ends(cluster)
    source.call('MSET', KEY, 'data', STALE, 'data')
    source.call('SAVE')
    if way == 'keys back':
        begin(source, target, 0, 0)
        wait_for_end(source)
        source, target = target, source
        source.call('SAVE')
    with target.connect() as stream, silent_target(lab, source, target) if way == 'grant' else contextlib.nullcontext():
        if way == 'import':
            begin_import(stream)
            stream.call('SET', KEY, 'copy')
        elif way != 'grant':
            move_key(source, target)
        target.call('SAVE')
        for node in reversed(cluster.nodes):
            node.kill()
    for node in cluster.nodes:
        node.binary = DUNLIN_SERVER
        node.start()
    cluster.wait_ok()
    if 'keys' not in way:
        begin(source, target, 0, 0)
        wait_for_end(source)
    else:
        source.call('MIGRATE', '127.0.0.1', target.port, STALE, 0, 30000)
        target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id)
    assert target.call('MGET', KEY, STALE) == [b'data', b'data']
