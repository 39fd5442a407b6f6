"""With confirmed writes only a primary's replies wait for the read lease."""
from harness import wait_for
from resp import encode

KEY = '3560'  # Its slot is 0.


def test_a_pipelined_blocking_read_ends_on_a_former_primary(lab):
    cluster = lab.cluster(3, 1, {'confirm-writes': 'yes', 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200,
                                 'cluster-manual-failover-timeout': 60000})
    former = cluster.owner_of(0)
    wait_for(lambda: former.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync')
    cluster.replica_of(former).call('CLUSTER', 'FAILOVER')
    wait_for(lambda: former.role() == 'slave', 'the roles have changed')
    cluster.wait_links()
    with former.connect() as client:
        client.send_raw(encode('READONLY') + encode('XREAD', 'BLOCK', 200, 'STREAMS', KEY, '$'))
        assert [client.read(), client.read()] == [b'OK', None]
