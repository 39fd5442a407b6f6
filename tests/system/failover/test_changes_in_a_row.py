"""One cluster goes through slot moves and failovers. CI runs this under the sanitizers, on servers that are many times slower
than usual. So it has little data, and no timeout of the cluster can expire."""
import pytest

from harness import wait_for
from resp import ClusterClient
from test_failover import wait_until_offsets_are_known
from test_reshard_under_load import Load, RawSession
from test_slot_moves import fill, names

HOUR_MS = 3600000
PATIENCE_S = 120
MOVED = (0, 49)
MOVED_KEYS = names(*MOVED, 100)
OPTIONS = {'cluster-node-timeout': HOUR_MS, 'cluster-manual-failover-timeout': HOUR_MS, 'cluster-ping-interval': 1000,
           'cluster-fast-failover': 'yes', 'appendonly': 'yes'}
MODES = {'gossip': {}, 'log': {'cluster-metadata-log': 'yes', 'confirm-writes': 'yes'}}


class LoadOnMovedSlots(Load):
    def key(self, i):
        return MOVED_KEYS[i % len(MOVED_KEYS)]


def wait_until_settled(cluster, mode):
    in_sync = {'cluster_log_state': 'on', 'cluster_shard_in_sync': 2} if mode == 'log' else {}
    cluster.wait_links(PATIENCE_S)
    cluster.wait_applied(PATIENCE_S, cluster_state='ok', **in_sync)


def let_clients_work(loads):
    goals = [load.operations + 20 for load in loads]
    wait_for(lambda: all(load.operations >= goal or load.error for load, goal in zip(loads, goals)), 'clients work', PATIENCE_S)


@pytest.mark.deep
@pytest.mark.parametrize('mode', MODES)
def test_no_write_is_lost_in_slot_moves_a_manual_failover_and_a_crash(lab, workers, mode):
    cluster = lab.cluster(3, 1, {**OPTIONS, **MODES[mode]}, workers=workers)
    wait_until_settled(cluster, mode)
    target, third = cluster.owner_of(8000), cluster.owner_of(16000)
    fill(cluster, [f'{{{key}}}:old' for key in MOVED_KEYS], '7')
    loads = [Load(0, RawSession(cluster.ports)), LoadOnMovedSlots(1, RawSession(cluster.ports))]
    for load in loads:
        load.start()
    try:
        let_clients_work(loads)
        target.call('CLUSTER', 'MIGRATION', 'IMPORT', *MOVED)
        wait_for(lambda: cluster.owner_of(MOVED[0]) is target, 'the slots have moved', PATIENCE_S, 0.1)
        wait_until_settled(cluster, mode)
        successor = cluster.replica_of(third)
        successor.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: third.role() == 'slave', 'the primary has handed over', PATIENCE_S, 0.1)
        wait_until_settled(cluster, mode)
        let_clients_work(loads)
    finally:
        for load in loads:
            load.stopping.set()
    for load in loads:
        load.finish()

    successor = cluster.replica_of(target)
    wait_until_offsets_are_known(cluster, PATIENCE_S)
    target.wait_replicated(successor, timeout=PATIENCE_S)
    target.kill()
    wait_for(lambda: successor.role() == 'master', 'the replica is promoted', PATIENCE_S, 0.1)
    target.start()
    wait_for(lambda: target.role() == 'slave', 'the former primary follows', PATIENCE_S, 0.1)
    wait_until_settled(cluster, mode)

    client = ClusterClient(cluster.ports)
    expected = {**{f'{{{key}}}:old': 7 for key in MOVED_KEYS}, **loads[0].counts, **loads[1].counts}
    assert client.call_all(('GET', key) for key in expected) == [b'%d' % count for count in expected.values()]
    client.close()
