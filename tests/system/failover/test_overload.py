"""A healthy cluster whose links are full keeps its primaries, its writes and its in-sync sets."""
import contextlib
import pathlib
import random
import sys
import time

import pytest

import tls_mode
from harness import Cluster, wait_for
from in_sync import standings, wait_in_sync

sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / 'scripts' / 'benchmarks'))

from narrow_links import address, narrow_links  # noqa: E402
from shard_load import READ_KEY, TAG, ShardLoad  # noqa: E402

pytestmark = pytest.mark.deep

LINK_MBIT = 20
VALUE_BYTES = 100_000


@pytest.fixture
def router():
    with contextlib.ExitStack() as stack:
        try:
            router = stack.enter_context(narrow_links())
        except OSError as error:
            pytest.skip(f'narrow links need root, ip and tc: {error}')
        yield router


def start_node(lab, options=None):
    """The test's own commands go to 127.0.0.1, which is not limited."""
    ip = address(0, len(lab.nodes))
    return lab.cluster_node({'bind': f'{ip} 127.0.0.1', 'bind-source-addr': ip, 'cluster-announce-ip': ip, 'protected-mode': 'no',
                             'cluster-node-timeout': 5000, **tls_mode.PLAIN, **(options or {})})


def ip_of(node):
    return node.options['cluster-announce-ip']


def start_cluster(lab, options=None):
    cluster = Cluster([start_node(lab, options) for _ in range(6)]).create(1)
    primary = cluster.owner_of(0)
    replica = next(node for node in cluster.nodes if node.info('replication').get('master_port') == str(primary.port))
    wait_for(lambda: replica.info('replication')['master_host'] == ip_of(primary), 'replication passes the router')
    cluster.wait_links()
    return cluster, primary, replica


def limit_links(router, nodes, queue_ms):
    for node in nodes:
        router.limit(ip_of(node), LINK_MBIT, queue_ms)


def load_on(primary, readers, writers, value_bytes):
    return ShardLoad([(ip_of(primary), primary.port)], readers, writers, value_bytes)


def has_failed_over(lab):
    return any('Failover election won' in node.log_text() for node in lab.nodes)


def test_a_full_link_causes_no_failover_and_loses_no_write(router, lab):
    cluster, primary, replica = start_cluster(lab)
    primary.call('SET', READ_KEY, random.randbytes(VALUE_BYTES))
    limit_links(router, cluster.nodes, 500)
    with load_on(primary, 20, 10, VALUE_BYTES) as load:
        for _ in range(25):
            time.sleep(1)
            assert not has_failed_over(lab)
    assert load.acknowledged and primary.call('EXISTS', *load.acknowledged) == len(load.acknowledged)
    assert replica.role() == 'slave'


def test_sigterm_on_a_full_link_lets_the_replica_catch_up(router, lab):
    cluster, primary, replica = start_cluster(lab)
    primary.call('SET', READ_KEY, random.randbytes(VALUE_BYTES))
    limit_links(router, cluster.nodes, 200)

    def lag():
        return int(primary.info('replication')['master_repl_offset']) - int(replica.info('replication')['master_repl_offset'])
    with load_on(primary, 30, 4, VALUE_BYTES) as load:
        # Beside the readers, sending this much takes longer than shutdown-timeout.
        wait_for(lambda: lag() > 4_000_000, 'the replica lags', 60)
        primary.process.terminate()
        wait_for(lambda: replica.role() == 'master' and replica.cluster_info()['cluster_state'] == 'ok', 'the replica serves', 60)
    assert replica.call('EXISTS', *load.acknowledged) == len(load.acknowledged)


def test_a_new_replica_that_fills_the_link_causes_no_failover(router, lab):
    cluster, primary, replica = start_cluster(lab)
    for number in range(500):
        primary.call('SET', f'{{{TAG}}}{number}', random.randbytes(VALUE_BYTES))
    primary.wait_replicated(replica, timeout=60)
    new = start_node(lab)
    new.call('CLUSTER', 'MEET', ip_of(primary), primary.port)
    Cluster([*cluster.nodes, new]).wait_ok()
    limit_links(router, [*cluster.nodes, new], 500)
    new.call('CLUSTER', 'REPLICATE', primary.id)
    wait_for(lambda: has_failed_over(lab) or new.info('replication')['master_link_status'] == 'up', 'the synchronisation',
             120, 0.5)
    assert not has_failed_over(lab)
    assert new.call('DBSIZE') == 500


def test_large_confirmed_values_keep_the_replica_in_sync(router, lab):
    cluster, primary, replica = start_cluster(lab, {'confirm-writes': 'yes'})
    wait_in_sync(cluster)
    limit_links(router, cluster.nodes, 50)
    with load_on(primary, 0, 1, 2_000_000) as load:
        def has_written_enough():
            return standings(primary)[replica.port] != 'in-sync' or len(load.acknowledged) >= 15
        wait_for(has_written_enough, 'the writes', 120, 0.2)
        assert standings(primary)[replica.port] == 'in-sync'
        primary.kill()
    wait_for(lambda: replica.role() == 'master' and replica.cluster_info()['cluster_state'] == 'ok', 'the replica serves', 60)
    assert replica.call('EXISTS', *load.acknowledged) == len(load.acknowledged)
