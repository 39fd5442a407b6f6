"""cluster-forwarding-port answers for the whole cluster, at whichever nodes its clients are."""
import concurrent.futures
import contextlib
import socket

import pytest

from forwarding import error_of, forwarding_node, join, keys_in, move_slots, pipeline, plain, wait_blocked
from harness import Lab, Ports, wait_for
from resp import Closed, encode, slot_of

RANGES = (0, 5000), (5001, 11000), (11001, 16383)
KEYS = A, B, C = [keys_in(slots, 1)[0].encode() for slots in RANGES]
B2, B3, B4, B5 = [key.encode() for key in keys_in(RANGES[1], 5)[1:]]
OPTIONS = {'cluster-node-timeout': 600000, 'cluster-ping-interval': 200, 'cluster-databases': 4, 'cluster-unsharded-databases': 1,
           'repl-diskless-sync-delay': 0}
EVERYTHING = [b'invalidate', None]


@pytest.fixture(scope='module')
def cluster():
    lab = Lab(Ports(), 'forwarding-whole')
    try:
        made = join([forwarding_node(lab, OPTIONS, workers=2) for _ in RANGES], RANGES)
        yield made
        assert [node.stop() for node in made.nodes] == [0, 0, 0]
    finally:
        lab.close(False)


@pytest.fixture
def connect():
    with contextlib.ExitStack() as stack:
        def to(node, *commands):
            connection = stack.enter_context(plain(node))
            for command in commands:
                connection.call(*command.split())
            return connection
        yield to


@pytest.fixture
def nodes(cluster):
    for node in cluster.nodes:
        node.call('CLIENT', 'UNPAUSE')
        node.call('FLUSHALL')
        wait_blocked(node, 0)
    return cluster.nodes


@pytest.fixture
def client(nodes, connect):
    return connect(nodes[0], 'CONFIG RESETSTAT')


def info(client, *sections):
    return dict(line.split(':', 1) for line in client.call('INFO', *sections).decode().splitlines() if ':' in line)


def cut_links(node):
    for line in node.call('CLIENT', 'LIST').splitlines():
        if b'cmd=forwardlink' in line:
            node.call('CLIENT', 'KILL', 'ID', line.split()[0][3:])


def own_pair(lab):
    """The first node has all slots."""
    return join([forwarding_node(lab, OPTIONS) for _ in range(2)], [(0, 16383)])


# -- clients that leave --

def test_a_pop_takes_nothing_for_a_client_that_its_owner_has_not_seen_leave(nodes, connect):
    entry, owner, _ = nodes
    owner.call('XGROUP', 'CREATE', B2, 'g', 0, 'MKSTREAM')
    gone = [connect(entry) for _ in range(3)]
    gone[0].send('BLPOP', B, 0)
    gone[1].send('BLMOVE', B, B3, 'LEFT', 'LEFT', 0)
    gone[2].send('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', B2, '>')
    wait_blocked(owner, 3)
    later = connect(nodes[2])
    later.send('BLPOP', B, 0)
    wait_blocked(owner, 4)
    entry.pause()
    try:
        for connection in gone:
            connection.close()
        owner.call('RPUSH', B, 1, 2)
        owner.call('XADD', B2, '*', 'f', 1)
        assert later.read() == [B, b'1']
    finally:
        entry.resume()
    wait_blocked(owner, 0)
    assert owner.call('LRANGE', B, 0, -1) == [b'2'] and owner.call('XPENDING', B2, 'g')[0] == 0


def test_each_group_of_a_stream_is_served(client, nodes, connect):
    readers = [connect(node) for node in nodes]
    for group, reader in enumerate(readers):
        client.call('XGROUP', 'CREATE', B, group, 0, 'MKSTREAM')
        reader.send('XREADGROUP', 'GROUP', group, 'c', 'BLOCK', 0, 'STREAMS', B, '>')
    wait_for(lambda: info(client)['blocked_clients'] == '3', 'each is counted once')
    client.call('XADD', B, '1-1', 'f', 'v')
    assert [reader.read()[0][1][0][0] for reader in readers] == [b'1-1'] * 3


@pytest.mark.parametrize('behind', [b'', encode('PING') + encode('SET', A, 1)], ids=['alone', 'with-more'])
def test_a_paused_write_ends_with_its_client(client, nodes, connect, behind):
    gone = connect(nodes[0])
    client.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    gone.send_raw(encode('SET', B, 1) + behind)
    wait_blocked(nodes[1], 1)
    gone.close()
    for node in nodes:
        wait_blocked(node, 0)
    assert client.call('CLIENT', 'UNPAUSE') == b'OK' and client.call('DBSIZE') == 0


def test_an_unsent_write_ends_with_its_client_and_a_lost_one_closes_it(lab, connect):
    owner, entry = own_pair(lab).nodes
    owner.pause()
    gone = connect(entry)
    gone.send('SET', A, 'old')
    gone.socket.shutdown(socket.SHUT_WR)
    pytest.raises((Closed, OSError), gone.read)
    owner.resume()
    client = connect(entry)
    assert client.call('GET', A) is None
    owner.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    client.send('INCR', A)
    wait_blocked(owner, 1)
    cut_links(owner)
    pytest.raises(Closed, client.read)


# -- rights --

def test_clients_and_users_of_all_nodes_are_reached(client, nodes, connect):
    client.call('ACL', 'SETUSER', 'app', 'on', '>word', '~*', '+@all')
    apps = [connect(node, 'AUTH app word') for node in nodes]
    ids = [app.call('CLIENT', 'ID') for app in apps]
    listed = [int(line.split()[0][3:]) for line in client.call('CLIENT', 'LIST', 'USER', 'app').splitlines()]
    assert sorted(listed) == sorted(set(ids)) and b'forwardlink' not in client.call('CLIENT', 'LIST')
    apps[2].send('BLPOP', B, 0)
    wait_blocked(nodes[1], 1)
    assert client.call('CLIENT', 'UNBLOCK', ids[2], 'ERROR') == 1 and apps[2].read().code == 'UNBLOCKED'
    assert client.call('CLIENT', 'KILL', '%s:%d' % apps[2].socket.getsockname()) == b'OK'
    with nodes[2].connect() as ordinary:
        ordinary.call('AUTH', 'app', 'word')
        assert apps[0].call('CLIENT', 'KILL', 'USER', 'app') == 2
        for connection in ordinary, *apps[1:]:
            pytest.raises(Closed, connection.read)
    assert apps[0].call('ACL', 'DELUSER', 'app') == 1
    assert [node.call('ACL', 'GETUSER', 'app') for node in nodes] == [None] * 3


@pytest.mark.deep
def test_a_forgotten_node_is_not_served(lab, connect):
    owner, entry = own_pair(lab).nodes
    client = connect(entry, 'SET key 1', 'CONFIG SET cluster-forwarding-timeout 500')
    owner.call('CLUSTER', 'FORGET', entry.id)
    wait_for(lambda: entry.info()['forwarding_links'] == '0', 'the link is closed')
    assert error_of(client, 'SET', 'key', 2).startswith('CLUSTERDOWN') and owner.call('GET', 'key') == b'1'


# -- whole effects --

def test_a_command_has_one_part_for_each_node(client, nodes):
    client.call('MSET', B, 1, A, 1, B2, 1, B3, 1)
    assert client.call('DEL', B, B2, B3) == 3
    stats = info(client, 'commandstats')
    assert stats['cmdstat_mset'].startswith('calls=2,') and stats['cmdstat_del'].startswith('calls=1,')


def test_long_replies_of_several_nodes_are_interleaved(client, nodes):
    values = {b'%d' % i + b'k' * 9000: b'%d' % i * (50000 if i % 3 else 1) for i in range(90)}
    client.call('MSET', *[word for pair in values.items() for word in pair])
    replies = pipeline(client, [('MGET', *values, 'none'), ('INCR', B), ('MGET', *values), ('KEYS', '*k')])
    assert replies[:3] == [[*values.values(), None], 1, list(values.values())] and sorted(replies[3]) == sorted(values)
    client.call('ACL', 'SETUSER', 'partly', 'on', 'nopass', '~*', '+@all')
    nodes[1].call('ACL', 'SETUSER', 'partly', '-mget')
    client.call('AUTH', 'partly', 'any')
    refusal, *rest = pipeline(client, [('MGET', *values), ('INCR', A), ('INCR', C)])
    assert refusal.code == 'NOPERM' and rest == [1, 1]


def test_a_part_is_divided_around_a_moving_slot(client, nodes):
    keys = [B2, A, B, B3, C]
    values = [key * 100000 for key in keys]
    nodes[2].call('CLUSTER', 'SETSLOT', slot_of(B2), 'IMPORTING', nodes[1].id)
    nodes[1].call('CLUSTER', 'SETSLOT', slot_of(B2), 'MIGRATING', nodes[2].id)
    commands = [('MSET', *[word for pair in zip(keys, values) for word in pair]), ('MGET', *keys), ('DEL', B, B2, B3)]
    assert pipeline(client, commands) == [b'OK', values, 3]
    for node in nodes[1:]:
        node.call('CLUSTER', 'SETSLOT', slot_of(B2), 'STABLE')


def test_a_script_for_all_keys_is_refused_before_it_writes(client):
    for call in '"KEYS", "*"', '"SCAN", 0', '"DBSIZE"', '"FLUSHALL"':
        assert 'several shards' in error_of(client, 'EVAL', 'redis.call("INCR", KEYS[1]) redis.call(%s)' % call, 1, B)
    assert 'several shards' in error_of(client, 'EVAL', 'return redis.call(ARGV[1])', 0, 'FLUSHDB')
    client.call('FUNCTION', 'LOAD', 'REPLACE', """#!lua name=l
        redis.register_function('pay', function(k) redis.call('DECR', k[1]) return redis.call('INCR', k[2]) end)
        redis.register_function('count', function(k) redis.call('INCR', k[1]) return redis.call('DBSIZE') end)""")
    assert 'several shards' in error_of(client, 'FCALL', 'count', 1, B) and client.call('DBSIZE') == 0
    assert client.call('FCALL', 'pay', 2, B2, b'{%s}1' % B) == 1
    matching = 'return redis.call("KEYS", ARGV[1])'
    assert client.call('EVAL', matching, 1, B, b'{%s}*' % B) == [b'{%s}1' % B]
    assert 'several shards' in error_of(client, 'EVAL', matching, 1, B, b'{%s}*' % C)
    client.call('SELECT', 1)
    assert client.call('EVAL', 'redis.call("MSET", "a", 1, "b", 1) return redis.call("DBSIZE")', 0) == 2
    assert 'several shards' in error_of(client, 'EVAL', 'return redis.call("FLUSHALL")', 0)


@pytest.mark.deep
def test_a_flush_covers_a_new_primary_and_needs_every_shard(lab, connect):
    low, high, new = join([forwarding_node(lab, OPTIONS) for _ in range(3)], [(0, 5000), (5001, 16383)]).nodes
    client = connect(low)
    new.call('CLUSTER', 'SETSLOT', slot_of(B), 'IMPORTING', high.id)
    high.call('CLUSTER', 'SETSLOT', slot_of(B), 'MIGRATING', new.id)
    assert pipeline(client, [('SET', B, 1), ('DBSIZE',), ('FLUSHALL',), ('GET', B)]) == [b'OK', 1, b'OK', None]
    client.call('SET', A, 1)
    high.kill()
    client.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 500)
    assert error_of(client, 'FLUSHALL').startswith('CLUSTERDOWN') and client.call('GET', A) == b'1'
    assert info(client)['forwarding_missing_nodes'] == '1'


# -- whole answers --

def test_info_and_config_describe_the_whole(client, nodes):
    pipeline(client, [('SET', key, 1) for key in KEYS] + [('GET', key) for key in KEYS])
    figures = info(client)
    assert figures['db0'].startswith('keys=3,') and figures['keyspace_hits'] == '3'
    assert list(figures) == list(nodes[0].info('default'))
    assert client.call('CONFIG', 'GET', 'databases') == [b'databases', b'4']
    assert 'two commands' in error_of(client, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA', 'timeout', 0)


def test_subscribers_are_counted_and_see_one_order(nodes, connect):
    subscribers = [connect(node, 'SUBSCRIBE news') for node in nodes]
    publishers = [connect(node) for node in nodes]
    assert [each.call('PUBSUB', 'NUMSUB', 'news')[1] for each in publishers] == [3] * 3
    script = 'return redis.call("PUBLISH", "news", ARGV[1])'

    def publish(index):
        for i in range(index * 100, index * 100 + 100):
            assert publishers[index].call(*(('EVAL', script, 1, KEYS[i % 3], i) if i % 4 else ('PUBLISH', 'news', i))) == 3
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(publish, range(3)))
    assert pipeline(publishers[0], [('EVAL', script, 1, B, i) for i in range(300, 500)]) == [3] * 200
    first, *others = [[int(each.read()[2]) for _ in range(500)] for each in subscribers]
    assert others == [first] * 2 and sorted(first, key=lambda i: i // 100) == list(range(500))
    subscribers[1].call('UNSUBSCRIBE')
    assert publishers[2].call('PUBLISH', 'news', 1) == 2


def test_events_and_shard_messages_come_once_and_follow_their_slot(cluster, client, nodes, connect):
    client.call('CONFIG', 'SET', 'notify-keyspace-events', 'EA')
    subscribers = [connect(node, 'PSUBSCRIBE __keyevent@0__:*', 'SSUBSCRIBE ' + B4.decode()) for node in nodes]
    reader, stream = connect(nodes[0]), b'{%s}s' % B4
    reader.send('XREAD', 'BLOCK', 0, 'STREAMS', stream, '$')
    wait_blocked(nodes[1], 1)
    for moves in True, False:
        for key in A, B4, C:
            client.call('SET', key, 1)
            assert [each.read()[2:] for each in subscribers] == [[b'__keyevent@0__:set', key]] * 3
        assert client.call('SPUBLISH', B4, b'x' * 600000) == 3
        assert [each.read() for each in subscribers] == [[b'smessage', B4, b'x' * 600000]] * 3
        if moves:
            move_slots(cluster, nodes[1], nodes[2], slot_of(B4), slot_of(B4))
    client.call('CONFIG', 'SET', 'notify-keyspace-events', '')
    client.call('XADD', stream, '1-1', 'f', 'v')
    assert reader.read()[0][0] == stream


def test_a_replica_repeats_nothing_and_a_gap_is_not_silent(lab, connect):
    primary, replica = own_pair(lab).nodes
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    client = connect(replica, 'CONFIG SET notify-keyspace-events EA')
    events = connect(replica, 'SUBSCRIBE __keyevent@0__:set')
    cache = connect(replica, 'HELLO 3', 'CLIENT TRACKING ON BCAST')
    for key in KEYS:
        assert pipeline(client, [('SET', key, 1), ('WAIT', 1, 0)]) == [b'OK', 1]
        assert events.read()[2] == key and cache.read() == [b'invalidate', [key]]
    assert info(client)['db0'].startswith('keys=3,') and client.call('EVAL', 'return redis.call("DBSIZE")', 0) == 3
    cut_links(primary)
    assert cache.read() == EVERYTHING
    pytest.raises(Closed, events.read)


@pytest.mark.deep
def test_subscribers_go_on_after_a_failover(lab, connect):
    cluster = own_pair(lab)
    primary, replica = cluster.nodes
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    client = connect(replica, 'CONFIG SET notify-keyspace-events EA', 'SET key 1', 'WAIT 1 0')
    subscribers = [connect(node, 'SUBSCRIBE __keyevent@0__:set') for node in cluster.nodes]
    cluster.wait_ok()
    replica.call('CLUSTER', 'FAILOVER')
    for number in range(100000):
        is_over = primary.role() == 'slave'
        client.call('SET', number, 1)
        assert [each.read()[2] for each in subscribers] == [b'%d' % number] * 2
        if is_over:
            break


# -- client-side caching --

def test_keys_of_all_shards_are_tracked(cluster, client, nodes, connect):
    cache = connect(nodes[2], 'HELLO 3', 'CLIENT TRACKING ON')
    cache.call('MGET', *KEYS)
    for key in KEYS:
        client.call('SET', key, 1)
        assert cache.read() == [b'invalidate', [key]]
    cache.send_raw(encode('MGET', A, B) + encode('DEL', A))
    assert [cache.read() for _ in range(3)] == [[b'1', b'1'], 1, [b'invalidate', [A]]]
    move_slots(cluster, nodes[1], nodes[0], slot_of(B5), slot_of(B5))
    assert cache.read() == EVERYTHING


def test_the_modes_of_tracking_hold_at_the_owner(client, nodes, connect):
    cache = connect(nodes[2], 'HELLO 3', 'CLIENT TRACKING ON OPTIN')
    pipeline(cache, [('GET', B), ('CLIENT', 'CACHING', 'YES'), ('GET', B2), ('GET', B3)])
    pipeline(client, [('SET', key, 1) for key in (B, B3, B2)])
    assert cache.read() == [b'invalidate', [B2]]
    prefix = b'{%s}' % B
    pipeline(cache, [('CLIENT', 'TRACKING', 'OFF'), ('CLIENT', 'TRACKING', 'ON', 'BCAST', 'NOLOOP', 'PREFIX', prefix)])
    assert cache.call('SET', prefix + b'own', 1) == b'OK'
    pipeline(client, [('SET', B, 1), ('SET', prefix, 1)])
    assert cache.read() == [b'invalidate', [prefix]]


@pytest.mark.parametrize('index', [0, 2], ids=['same-node', 'other-node'])
def test_invalidations_are_redirected(client, nodes, connect, index):
    target = connect(nodes[index])
    number = target.call('CLIENT', 'ID')
    target.call('SUBSCRIBE', '__redis__:invalidate')
    cache = connect(nodes[0], 'HELLO 3')
    assert 'does not exist' in error_of(cache, 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', number + 10 ** 6)
    assert pipeline(cache, [('CLIENT', 'TRACKING', 'ON', 'REDIRECT', number), ('MGET', B, C)]) == [b'OK', [None, None]]
    client.call('SET', B, 1)
    assert target.read()[2] == [B]
    client.call('CLIENT', 'KILL', 'ID', number)
    pytest.raises(Closed, target.read)
    client.call('SET', C, 1)
    assert cache.read() == [b'tracking-redir-broken', number]
