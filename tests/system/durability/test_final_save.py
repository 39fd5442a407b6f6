"""A node's final save holds up no confirmed write, and a node whose save fails takes its place again."""
import pytest

from harness import wait_for
from in_sync import standings, wait_in_sync
from resp import ReplyError

OPTIONS = {'cluster-node-timeout': 120000, 'cluster-ping-interval': 100, 'enable-debug-command': 'yes'}


def start_shard(lab, log):
    cluster = lab.cluster(3, 1, {**OPTIONS, 'cluster-metadata-log': log, 'confirm-writes': log})
    if log == 'yes':
        wait_in_sync(cluster)
    primary = cluster.owner_of(3300)
    wait_for(lambda: primary.call('SET', 'b', 1) == b'OK', 'the primary takes writes')
    cluster.wait_applied()
    return cluster, primary, cluster.replica_of(primary)


@pytest.mark.parametrize('role', ['replica', 'primary'])
def test_writes_are_confirmed_during_the_final_save(stuck_disk, lab, role):
    _, primary, replica = start_shard(lab, 'yes')
    leaving, staying = (replica, primary) if role == 'replica' else (primary, replica)
    stuck_disk.hold('sync', leaving.folder + '/temp-*')
    with leaving.connect() as connection:
        connection.send('SHUTDOWN', 'SAVE')
        wait_for(lambda: stuck_disk.count > 0, 'the save has begun')
        wait_for(lambda: standings(staying)[leaving.port] == 'outside', 'the node has left the set')
        wait_for(lambda: staying.call('SET', 'b', 2) == b'OK', 'a write is confirmed')
        assert leaving.is_running()
        stuck_disk.release()
        assert leaving.process.wait(60) == 0


@pytest.mark.parametrize('log', ['no', 'yes'])
def test_a_replica_whose_shutdown_fails_can_take_over_again(lab, log):
    cluster, _, replica = start_shard(lab, log)
    replica.call('DEBUG', 'DISK-FAULT', 'EIO', 'rename', 1, 'dump.rdb')
    with pytest.raises(ReplyError, match='Errors trying to SHUTDOWN'):
        replica.call('SHUTDOWN', 'SAVE')
    if log == 'yes':
        assert 'Leaving the in-sync set' in replica.log_text()
        wait_in_sync(cluster)
    replica.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: replica.call('SET', 'b', 2) == b'OK', 'the replica has taken over')
