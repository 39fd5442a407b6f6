"""CLIENT MAINT_NOTIFICATIONS, and the list of the clients that get CROSSSLOT."""
import contextlib

import pytest

from forwarding import error_of, forwarding_cluster, move_slots, plain
from harness import wait_for

ON = ('CLIENT', 'MAINT_NOTIFICATIONS', 'ON', 'moving-endpoint-type', 'internal-ip')


@pytest.fixture(scope='module')
def cluster(module_lab):
    return forwarding_cluster(module_lab, 3, 1, {'cluster-node-timeout': 20000})


@pytest.fixture
def listen():
    def connect(node, library='any'):
        connection = stack.enter_context(node.connect())
        connection.call_all([('HELLO', 3), ('CLIENT', 'SETINFO', 'LIB-NAME', library), ON])
        return connection
    with contextlib.ExitStack() as stack:
        yield connect


def news(connection):
    """The slots of the next SMIGRATING, and the list of its SMIGRATED. Nothing follows them."""
    start, end = connection.read(), connection.read()
    assert (start[0], end[0]) == (b'SMIGRATING', b'SMIGRATED') and 0 < start[1] < end[1] < 2 ** 53
    assert connection.call('PING') == b'PONG'
    return start[2].decode(), [[word.decode() for word in change] for change in end[2]]


def test_a_move_names_its_target_to_the_clients_that_gain_by_it(cluster, listen):
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    unknown, node_redis, popping, redis_py, subscriber, off = (
        listen(source, library) for library in ('any', 'node-redis', 'node-redis', 'redis-py', 'any', 'any'))
    popping.call('BLPOP', 'b', 0.001)
    subscriber.call('SUBSCRIBE', 'news')
    off.call('CLIENT', 'MAINT_NOTIFICATIONS', 'OFF')
    move_slots(cluster, source, target, 5, 9)
    assert news(unknown) == news(node_redis) == ('5-9', [[source.address, target.address, '5-9']])
    assert news(popping) == news(redis_py) == ('5-9', [])
    assert subscriber.call('PING') == off.call('PING') == b'PONG'

    target.call('CLUSTER', 'SETSLOT', 20, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', 20, 'MIGRATING', target.id)
    for node in target, source:
        node.call('CLUSTER', 'SETSLOT', 20, 'NODE', target.id)
    assert news(unknown) == ('20', [[source.address, target.address, '20']])
    assert redis_py.call('PING') == b'PONG'
    cluster.wait_ok()


def test_a_failover_names_the_successor(cluster, listen):
    cluster.wait_links()
    primary = cluster.owner_of(0)
    successor, unknown, node_redis = cluster.replica_of(primary), listen(primary), listen(primary, 'node-redis')
    successor.call('CLUSTER', 'FAILOVER')
    slots, changes = news(unknown)
    assert slots.startswith('0-') and changes == [[primary.address, successor.address, slots]]
    assert news(node_redis) == (slots, [])
    wait_for(lambda: cluster.owner_of(0) is successor, 'the replica has taken over')
    cluster.wait_ok()


def test_notifications_are_refused_where_none_would_come(cluster, listen):
    node = cluster.owner_of(0)
    client = listen(node)
    with node.connect() as resp2, plain(node) as forwarded:
        assert 'RESP3' in error_of(resp2, *ON) and 'ordinary port' in error_of(forwarded, *ON)
    for words in ON[:4], (*ON[:4], 'other'), (*ON[:2], 'maybe'):
        assert error_of(client, *words) == 'ERR syntax error'
    node.call('CONFIG', 'SET', 'cluster-maint-notifications', 'no')
    move_slots(cluster, node, cluster.owner_of(16383), 30, 30)
    assert 'disabled' in error_of(client, *ON)
    node.call('CONFIG', 'SET', 'cluster-maint-notifications', 'yes')


def test_the_latest_clients_that_got_crossslot_are_named(cluster):
    def refused():
        return {name: value for name, value in node.info('clients').items() if name.startswith('crossslot_client_')}

    node = cluster.owner_of(0)
    with plain(node) as client:
        client.call('CLIENT', 'SETINFO', 'LIB-NAME', 'Redisson')
        for number in [*range(33), 32]:
            client.call('CLIENT', 'SETNAME', 'lock:%d' % number)
            assert error_of(client, 'EVAL', 'return 1', 2, 'a', 'b').startswith('CROSSSLOT')
        assert len(refused()) == 32 and refused()['crossslot_client_127.0.0.1/Redisson/lock_32'] == 'count=2'
        node.call('CONFIG', 'RESETSTAT')
        error_of(client, 'EVAL', "return redis.call('GET', 'a')", 1, 'b')
        assert refused() == {'crossslot_client_127.0.0.1': 'count=1'}


def test_node_redis_is_left_to_find_out_that_a_shard_is_drained(lab, listen):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 20000, 'cluster-allow-replica-migration': 'no'})
    source = cluster.owner_of(0)
    last = min(source.call('CLUSTER', 'SLOTS'))[1]
    node_redis = listen(source, 'node-redis')
    move_slots(cluster, source, cluster.owner_of(16383), 0, last)
    assert news(node_redis) == ('0-%d' % last, [])


def test_a_failover_that_is_called_off_ends_with_a_list_that_each_library_takes(lab, listen):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 20000, 'cluster-manual-failover-timeout': 1000})
    cluster.wait_links()
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    go_redis, unknown, node_redis, redis_py = (
        listen(primary, name) for name in ('go-redis(,go1.24)', 'any', 'node-redis', 'redis-py'))
    for voter in [node for node in cluster.primaries() if node is not primary]:
        voter.pause()
    replica.call('CLUSTER', 'FAILOVER')
    slots, changes = news(go_redis)
    assert changes == [[primary.address, primary.address, slots]] and news(unknown) == (slots, changes)
    assert news(node_redis) == news(redis_py) == (slots, [])


def test_node_redis_is_told_no_ipv6_target(lab, listen):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 20000, 'bind': '127.0.0.1 ::1'})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    node_redis, unknown = listen(source, 'node-redis'), listen(source)
    target.call('CONFIG', 'SET', 'cluster-announce-ip', '::1')
    wait_for(lambda: b' ::1:%d@' % target.port in source.call('CLUSTER', 'NODES'), 'the source knows the new address')
    source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 5, 9, 'NODE', target.id)
    assert news(unknown) == ('5-9', [[source.address, '::1:%d' % target.port, '5-9']])
    assert news(node_redis) == ('5-9', [])
