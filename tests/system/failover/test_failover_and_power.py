"""A change of primary loses no write to a power cut of the successor."""
import glob
import os
import signal

import pytest

from harness import is_stand_in, wait_for

pytestmark = pytest.mark.skipif(is_stand_in(), reason='a real server waits for no disk in a failover')

ALWAYS = {'appendonly': 'yes', 'appendfsync': 'always', 'repl-diskless-sync-delay': 0}
SLOT_OF_KEY = 3300  # Of the key b.


def shard_of_key(lab, options):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 15000, **options})
    primary = cluster.owner_of(SLOT_OF_KEY)
    return cluster, primary, cluster.replica_of(primary)


def write_durably(primary):
    with primary.connect() as connection:
        connection.call('INCR', 'b')
        wait_for(lambda: connection.call('WAITAOF', 1, 1, 100) == [1, 1], 'both nodes have it on disk')


@pytest.mark.parametrize('loses_all', [False, True], ids=['last-second', 'whole-increment'])
def test_a_new_primary_with_a_shorter_log_yields_to_its_replica(lab, loses_all):
    cluster, first, second = shard_of_key(lab, {'appendonly': 'yes'})
    write_durably(first)
    increment = sorted(glob.glob(second.folder + '/appendonlydir/*.incr.aof'))[-1]
    durable_bytes = 0 if loses_all else os.path.getsize(increment)
    second.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: first.info('replication')['master_link_status'] == 'up', 'the roles are swapped')
    assert second.call('INCRBY', 'b', 40) == 41
    second.wait_replicated(first)
    second.kill()
    os.truncate(increment, durable_bytes)
    second.start()
    wait_for(lambda: first.role() == 'master' and first.call('GET', 'b') == b'41', 'the replica serves its writes', 60)


@pytest.mark.parametrize('order', ['FAILOVER', 'CLUSTER FAILOVER', 'SIGTERM'])
def test_a_planned_failover_waits_for_the_fsync_of_the_successor(stuck_disk, lab, order):
    if order == 'FAILOVER':
        primary, replica = lab.node(ALWAYS), lab.node(ALWAYS)
        replica.follow(primary)
    else:
        _, primary, replica = shard_of_key(lab, {**ALWAYS, 'cluster-manual-failover-timeout': 60000, 'shutdown-timeout': 60})
    write_durably(primary)
    stuck_disk.hold('sync', replica.folder + '/*/*.incr.aof')
    assert primary.call('INCR', 'b') == 2
    wait_for(lambda: stuck_disk.count > 0, 'the fsync hangs')
    if order == 'SIGTERM':
        primary.process.send_signal(signal.SIGTERM)
    else:
        (primary if order == 'FAILOVER' else replica).connect().send(*order.split())
    with pytest.raises(AssertionError):
        wait_for(lambda: replica.info('replication')['role'] == 'master', 'it has taken over', 2)
    stuck_disk.release()
    wait_for(lambda: replica.info('replication')['role'] == 'master', 'it has taken over', 60)
    assert replica.call('GET', 'b') == b'2'
