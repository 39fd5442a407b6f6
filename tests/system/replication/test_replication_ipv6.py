"""Replication and sentinels over ::1. Addresses that stand without a port have no brackets."""
from harness import wait_for
from resp import Connection
from test_sentinel import AT_ONCE, NAME, add_sentinel, sees_replica, wait_switched

BOTH = '127.0.0.1 ::1'  # The harness speaks IPv4.


def is_linked(node):
    return node.info('replication').get('master_link_status') == 'up'


def start_pair(lab):
    primary = lab.node({**AT_ONCE, 'bind': BOTH})
    replica = lab.node({**AT_ONCE, 'bind': BOTH, 'replicaof': '::1 %d' % primary.port})
    wait_for(lambda: is_linked(replica) and primary.call('ROLE')[2], 'the replica is linked')
    return primary, replica


def test_a_replica_is_listed_by_its_bare_address_and_can_take_over(lab):
    primary, replica = start_pair(lab)
    assert primary.info('replication')['slave0'].startswith('ip=::1,port=%d,' % replica.port)
    assert primary.call('ROLE')[2][0][0] == b'::1'
    assert b' addr=[::1]:%d ' % primary.port in replica.call('CLIENT', 'LIST', 'TYPE', 'master')
    with Connection(primary.port, host='::1') as client:
        assert b'id=%d ' % client.call('CLIENT', 'ID') in primary.call('CLIENT', 'LIST', 'IP', '::1')
    for spelling in '::1', '0:0:0:0:0:0:0:1', '[::1]', None:
        assert primary.call('FAILOVER', *(('TO', spelling, replica.port) if spelling else ())) == b'OK'
        wait_for(lambda: is_linked(primary) and replica.role() == 'master', 'they have changed places')
        primary, replica = replica, primary


def test_sentinels_find_the_replica_and_each_other_and_fail_over(lab):
    primary, replica = start_pair(lab)
    lines = ['monitor %s ::1 %d 2' % (NAME, primary.port), 'down-after-milliseconds %s 1000' % NAME]
    sentinels = [add_sentinel(lab, lines, bind=BOTH).start() for _ in range(2)]
    for sentinel in sentinels:
        wait_for(lambda: sees_replica(sentinel) and sentinel.ask('SENTINELS', NAME), 'it knows all')
        assert [each['ip'] for kind in ('REPLICAS', 'SENTINELS') for each in sentinel.describe(kind, NAME)] == ['::1', '::1']
    primary.kill()
    wait_switched(sentinels, primary)
    assert sentinels[0].address_of_primary() == ('::1', replica.port)

    def is_saved():
        with open(sentinels[0].conf_path) as file:
            return 'known-replica %s ::1 %d' % (NAME, primary.port) in file.read()
    wait_for(is_saved, 'the file names the old primary as a replica')
