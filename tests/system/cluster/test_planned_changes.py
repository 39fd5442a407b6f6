"""A planned change may delay a request, or redirect it on the ordinary port, and does nothing else.

A state is a generator that brings a connection into that state, yields while the change happens, and goes on. Each one runs
through each change on both ports, and its replies are compared with those of a standalone server on which nothing happened.
"""
import contextlib
import functools
import itertools

import pytest

from forwarding import error_of, forwarding_cluster, forwarding_node, move_slots, pipeline, plain, wait_blocked
from harness import wait_for
from in_sync import wait_in_sync
from resp import Closed, Connection, ReplyError, encode, slot_of

SLOT = slot_of('b')
OPTIONS = {'cluster-node-timeout': 20000, 'appendonly': 'yes', 'appendfsync': 'always', 'notify-keyspace-events': 'K$'}
MODES = {'gossip': {}, 'confirmed': {'confirm-writes': 'yes', 'cluster-metadata-log': 'yes'}}
STATES = []
NUMBERS = itertools.count()


class Redirected(Exception):
    pass


class Client:
    """Records the replies of a connection, with a fixed name in place of its key."""

    def __init__(self, connection):
        self.connection, self.send, self.replies = connection, connection.send, []
        self.port = connection.socket.getpeername()[1]
        self.key = '{b}%06d' % next(NUMBERS)

    def take(self):
        reply = self.connection.read()
        is_moved = isinstance(reply, ReplyError) and reply.code in ('MOVED', 'ASK')
        if is_moved or isinstance(reply, list) and reply[:1] == [b'sunsubscribe']:
            raise Redirected(reply)
        return reply

    def note(self, reply):
        self.replies.append(repr(reply).replace(self.key, 'key'))
        return reply

    def read(self):
        return self.note(self.take())

    def __call__(self, *words):
        self.send(*words)
        return self.read()

    def transact(self, *words):
        for command in ('MULTI',), words, ('EXEC',):
            self(*command)


def state(*variants):
    def add(function):
        STATES.extend((function, variant) for variant in variants or [None])
    return add


@state()
def transaction(client, other, key, _):
    client('MULTI')
    client('INCR', key)
    yield
    client('INCR', key)
    client('EXEC')


@state(*itertools.product(['missing', 'present'], ['never', 'before', 'after', 'and back', 'by expiry']))
def watch(client, other, key, variant):
    presence, changed = variant
    if presence == 'present':
        other('SET', key, 1)
    client('WATCH', key)
    client('GET', key)
    if changed == 'before':
        other('SET', key, 1)
    yield
    if changed in ('after', 'and back'):
        other('SET', key, 1)
    if changed == 'and back' and presence == 'missing':
        other('DEL', key)
    if changed == 'by expiry':
        other('PEXPIREAT', key, 1)
    client.transact('INCR', key + 'result')
    client.transact('INCR', key + 'result')


@state(('UNWATCH',), ('WATCH', '{b}second'), ('GET', '{b}second'))
def watch_and_more(client, other, key, words):
    client('WATCH', key)
    yield
    client(*words)
    client.transact('INCR', key)


@state(('BLPOP % 0', 'RPUSH % a'), ('BLMOVE % %to LEFT LEFT 0', 'RPUSH % a'), ('BZPOPMIN % 0', 'ZADD % 1 a'),
       ('XREAD BLOCK 0 STREAMS % $', 'XADD % 1-1 f v'), ('XREADGROUP GROUP g c BLOCK 0 STREAMS % >', 'XADD % 1-1 f v'))
def blocked(client, other, key, variant):
    blocking, waking = (line.replace('%', key).split() for line in variant)
    if 'GROUP' in blocking:
        other('XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM')
    client.send(*blocking)
    yield 'blocked'
    other(*waking)
    client.read()


@state(('WAIT', 1, 0), ('WAITAOF', 1, 1, 0))
def write_to_wait_for(client, other, key, words):
    client('INCR', key)
    yield
    client(*words)


@state(('WAIT', 2, 0), ('WAITAOF', 1, 2, 0))
def waiting(client, other, key, words):
    """There is no second replica. The wait is ended from outside, so that it surely spans the change."""
    identity = client.connection.call('CLIENT', 'ID')
    client('INCR', key)
    client(*words[:-2], 1, 0)
    client.send(*words)
    yield 'blocked'
    with Connection(client.port) as neighbour:
        wait_for(lambda: neighbour.call('CLIENT', 'UNBLOCK', identity) == 0, 'the wait has ended', every=0.01)
    client.read()


@state('plain', 'in a transaction', 'after READONLY', 'unused, after READONLY')
def script(client, other, key, variant):
    if 'READONLY' in variant:
        client.send('READONLY')
        client.take()  # A standalone server may refuse it.
    digest = client('SCRIPT', 'LOAD', "return redis.call('INCR', KEYS[1])")
    if 'unused' not in variant:
        client('EVALSHA', digest, 1, key)
    yield
    client('SCRIPT', 'EXISTS', digest)
    (client.transact if variant == 'in a transaction' else client)('EVALSHA', digest, 1, key)


@state(('SUBSCRIBE', 'PUBLISH'), ('PSUBSCRIBE', 'PUBLISH'), ('SSUBSCRIBE', 'SPUBLISH'))
def subscription(client, other, key, variant):
    client(variant[0], key)
    other(variant[1], key, 'before')
    client.read()
    yield
    other(variant[1], key, 'after')
    client.read()
    client('PING')


@state()
def keyspace_events(client, other, key, _):
    client('SUBSCRIBE', '__keyspace@0__:' + key)
    yield
    with Connection(client.port) as neighbour:
        Client(neighbour)('SET', key, 1)  # The ordinary port has the events of one node, and redirects this.
    client.read()


@state('missing', 'present')
def tracking(client, other, key, presence):
    """An invalidation may come early, and for all keys. The library then only reads again."""
    if presence == 'present':
        other('SET', key, 1)
    client.connection.call('HELLO', 3)
    client('CLIENT', 'TRACKING', 'ON')
    client('GET', key)
    yield
    other('SET', key, 2)
    client.note(client.take() in ([b'invalidate', None], [b'invalidate', [key.encode()]]))


@state()
def scan_of_members(client, other, key, _):
    other('SADD', key, *('m%d' % number for number in range(200)))
    cursor, found = client.connection.call('SSCAN', key, 0, 'COUNT', 90)
    yield
    for _ in range(200):
        if cursor != b'0':
            client.send('SSCAN', key, cursor, 'COUNT', 90)
            cursor, more = client.take()
            found += more
    client.note(len(set(found)))


@state()
def scan_of_keys(client, other, key, _):
    other('MSET', *(word for number in range(60) for word in (key + str(number), 1)))
    cursor, found = client.connection.call('SCAN', 0, 'MATCH', key + '*', 'COUNT', 30)
    yield
    client('EXISTS', key)  # The ordinary port scans one node, so its client must learn if the keys have left.
    for _ in range(1000):
        if cursor != b'0':
            cursor, more = client.connection.call('SCAN', cursor, 'MATCH', key + '*', 'COUNT', 500)
            found += more
    client.note(len(set(found)))


@state()
def half_read_pipeline(client, other, key, _):
    other('SET', key + 'long', b'x' * 100000)
    requests = (encode('INCR', key) + encode('GET', key + 'long')) * 20
    client.connection.send_raw(requests[:-5])
    client.read()
    yield
    client.connection.send_raw(requests[-5:])
    for _ in range(39):
        reply = client.take()
        client.note(len(reply) if isinstance(reply, bytes) else reply)


def run_states(connectors, other, owner, change):
    """For each way to connect and each state: the replies, and the exception that has ended them."""
    results, runs = {}, []
    with contextlib.ExitStack() as stack:
        for (name, connect), (function, variant) in itertools.product(connectors.items(), STATES):
            client = Client(stack.enter_context(connect()))
            runs.append(((name, function.__name__, variant), client, function(client, other, client.key, variant)))
        wait_blocked(owner, [next(run) for _, _, run in runs].count('blocked'))
        change()
        for name, client, run in runs:
            try:
                results[name] = client.replies, next(run, None)
            except (Redirected, Closed, OSError) as end:
                results[name] = client.replies, end
    return results


def settle(cluster):
    cluster.wait_ok()
    cluster.wait_links()
    if cluster.is_confirming:
        wait_in_sync(cluster)


def fail_over(cluster):
    successor = cluster.replica_of(cluster.owner_of(SLOT))
    successor.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: cluster.owner_of(SLOT) is successor, 'the replica has taken over')
    settle(cluster)


def source_and_target(cluster):
    source = cluster.owner_of(SLOT)
    return source, next(node for node in cluster.primaries() if node is not source)


def move(cluster):
    move_slots(cluster, *source_and_target(cluster), SLOT, SLOT)


def move_by_key(cluster, meanwhile=lambda: None):
    source, target = source_and_target(cluster)
    target.call('CLUSTER', 'SETSLOT', SLOT, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', SLOT, 'MIGRATING', target.id)
    source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *source.call('CLUSTER', 'GETKEYSINSLOT', SLOT, 10000))
    meanwhile()
    for node in target, source:
        node.call('CLUSTER', 'SETSLOT', SLOT, 'NODE', target.id)
    settle(cluster)


def restart(cluster):
    primary = cluster.owner_of(SLOT)
    for node in cluster.replica_of(primary), primary:
        node.stop()
        node.start()
        settle(cluster)


def restart_others(cluster):
    """The owner stays, so its own connections must notice nothing."""
    owner, neighbour = source_and_target(cluster)
    for node in cluster.replica_of(owner), neighbour:
        node.stop()
        node.start()
        settle(cluster)


@pytest.fixture(scope='module')
def expected(module_lab):
    server, replica = (module_lab.node({**OPTIONS, 'repl-diskless-sync-delay': 0}) for _ in range(2))
    replica.follow(server)
    return {name[1:]: result for name, result in run_states({'': server.connect}, server.call, server, lambda: None).items()}


@pytest.fixture(scope='module', params=MODES)
def running(module_lab, request):
    options = {**OPTIONS, **MODES[request.param]}
    cluster = forwarding_cluster(module_lab, 3, 1, options)
    cluster.entry = forwarding_node(module_lab, options)
    cluster.is_confirming = 'confirm-writes' in options
    cluster.entry.call('CLUSTER', 'MEET', '127.0.0.1', cluster.nodes[0].port)
    cluster.nodes.append(cluster.entry)
    settle(cluster)
    yield cluster
    for node in cluster.nodes:
        node.kill()


@pytest.fixture
def cluster(running):
    with plain(running.entry) as connection:
        running.call = connection.call
        connection.call('FLUSHALL')
        yield running


@pytest.mark.parametrize('change', [fail_over, move, move_by_key, restart, restart_others])
def test_every_state_of_a_connection_outlives(cluster, expected, change):
    owner = cluster.owner_of(SLOT)
    connectors = {'forwarding': functools.partial(plain, cluster.entry)}
    if change is not restart:
        connectors.update({'ordinary': owner.connect, 'forwarding at the owner': functools.partial(plain, owner)})
    wrong = []
    for name, (replies, end) in run_states(connectors, cluster.call, owner, lambda: change(cluster)).items():
        right = expected[name[1:]]
        if name[0] == 'ordinary' and isinstance(end, Redirected):
            right = right[0][:len(replies)], end
        if (replies, end) != right:
            wrong.append('%s: %s, %r instead of %s' % (name, replies[-8:], end, right[0][-8:]))
    assert not wrong, '\n'.join(wrong)


@pytest.mark.parametrize('change', [fail_over, move])
def test_requests_that_the_former_owner_declines(cluster, change):
    """The entry stands still, so it resumes its watches late, and the next owner has to know what has changed meanwhile."""
    entry, script = cluster.entry, "return redis.call('INCR', KEYS[1])"
    with plain(entry) as calm, plain(entry) as disturbed, plain(entry) as scripted:
        calm.call('WATCH', '{b}calm')
        disturbed.call('WATCH', '{b}disturbed')
        digest = scripted.call('SCRIPT', 'LOAD', script)
        scripted.call('EVALSHA', digest, 1, '{b}count')
        cluster.nodes.remove(entry)
        entry.pause()
        try:
            for connection in calm, disturbed:
                connection.send_raw(encode('MULTI') + encode('EVALSHA', digest, 1, '{b}result') + encode('EXEC'))
            scripted.send('EVALSHA', digest, 1, '{b}count')
            source, target = source_and_target(cluster)
            if change is fail_over:
                target = cluster.replica_of(source)
                target.call('CLUSTER', 'FAILOVER')
            else:
                source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', SLOT, SLOT, 'NODE', target.id)
            wait_for(lambda: cluster.owner_of(SLOT) is target and target.call('SET', '{b}disturbed', 1), 'the next owner writes')
            target.call('DEL', '{b}disturbed')
            target.call('SCRIPT', 'FLUSH')
        finally:
            entry.resume()
            cluster.nodes.append(entry)
        assert [calm.read() for _ in range(3)] == [b'OK', b'QUEUED', [1]]
        assert [disturbed.read() for _ in range(3)] == [b'OK', b'QUEUED', None]
        assert scripted.read() == 2
    settle(cluster)


def test_a_watch_follows_its_key_while_the_slot_is_open(cluster):
    def meanwhile():
        cluster.call('SET', '{b}disturbed', 1)
        assert pipeline(calm, [('MULTI',), ('INCR', '{b}calm'), ('EXEC',)])[-1] == [2]
        assert pipeline(disturbed, [('MULTI',), ('PING',), ('EXEC',)])[-1] is None

    cluster.call('MSET', '{b}calm', 1, '{b}disturbed', 1)
    with plain(cluster.entry) as calm, plain(cluster.entry) as disturbed:
        calm.call('WATCH', '{b}calm')
        disturbed.call('WATCH', '{b}disturbed')
        move_by_key(cluster, meanwhile)


def test_a_watch_of_too_many_keys_ends_in_an_error(cluster):
    with plain(cluster.entry) as most, plain(cluster.entry) as more:
        for connection, count in (most, 1024), (more, 1025):
            connection.call('WATCH', *('{b}%d' % number for number in range(count)))
            connection.call('MULTI')
        move(cluster)
        assert most.call('EXEC') == []
        assert 'the watch was lost' in error_of(more, 'EXEC')


@pytest.mark.parametrize('minimum', [0, 1])
def test_a_new_primary_keeps_its_replica_and_refuses_no_write(cluster, minimum):
    def has_taken_over():
        cluster.call('GET', 'b')  # Renews the read lease.
        is_primary = successor.role() == 'master'
        cluster.call('INCR', 'b')
        return is_primary

    successor = cluster.replica_of(cluster.owner_of(SLOT))
    successor.call('CONFIG', 'SET', 'min-replicas-to-write', minimum)
    successor.call('CLUSTER', 'FAILOVER')
    assert any(has_taken_over() for _ in range(100000))
    assert int(successor.info('replication')['connected_slaves']) >= max(minimum, cluster.is_confirming)
    successor.call('CONFIG', 'SET', 'min-replicas-to-write', 0)
    settle(cluster)


def test_a_change_for_all_nodes_waits_for_one_that_restarts(cluster):
    replica = cluster.replica_of(cluster.owner_of(SLOT))
    replica.stop()
    with plain(cluster.entry) as client:
        client.send('ACL', 'SETUSER', 'late')
        replica.start()
        assert client.read() == b'OK'
    assert b'late' in replica.call('ACL', 'USERS')
    settle(cluster)


@pytest.mark.deep  # The replica must resume within two seconds.
@pytest.mark.parametrize('mode, words, reply', [('confirmed', ['PING'], b'PONG'), ('gossip', ['WAIT', 2, 0], 2),
                                                ('gossip', ['WAITAOF', 0, 2, 0], [1, 2])])
def test_a_failover_waits_for_the_acknowledgement_of_a_slow_replica(lab, mode, words, reply):
    cluster = lab.cluster(3, 2, {**OPTIONS, **MODES[mode]})
    cluster.is_confirming = mode == 'confirmed'
    settle(cluster)
    primary = cluster.owner_of(SLOT)
    successor, slow = (node for node in cluster.nodes if node.info('replication').get('master_port') == str(primary.port))
    with primary.connect() as client:
        assert pipeline(client, [('INCR', 'b'), words]) == [1, reply]
        slow.pause()
        client.send_raw(encode('INCR', 'b') + encode(*words))
        wait_for(lambda: 'calls=2' in str(primary.info('commandstats')['cmdstat_incr']), 'the write has run')
        successor.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: primary.info('clients')['paused_actions'] == 'write', 'writes are paused')
        slow.resume()
        assert [client.read(), client.read()] == [2, reply]
    wait_for(lambda: successor.role() == 'master', 'the replica takes over')


def test_a_scan_misses_nothing_of_a_value_that_has_left_and_returned(lab):
    node = lab.cluster(3, 0).owner_of(3300)
    members = {b'member:%d' % i for i in range(900)}
    node.call('SADD', 'b', *members)
    cursor, found = node.call('SSCAN', 'b', 0, 'COUNT', 400)
    node.call('RESTORE', 'b', 0, node.call('DUMP', 'b'), 'REPLACE')
    cursor, rest = node.call('SSCAN', 'b', cursor, 'COUNT', 10000)
    assert (cursor, {*found, *rest}) == (b'0', members)


def test_wait_does_not_vouch_for_a_write_from_before_a_forced_failover(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 20000, 'cluster-ping-interval': 100})
    first = cluster.owner_of(3300)
    second = cluster.replica_of(first)
    with first.connect() as client:
        client.call('SET', 'b', 'may be lost')
        for new, old, *how in (second, first, 'FORCE'), (first, second), (second, first):
            cluster.wait_ok()
            cluster.wait_links()
            new.call('CLUSTER', 'FAILOVER', *how)
            wait_for(lambda: (new.role(), old.role()) == ('master', 'slave'), 'the roles have changed')
        client.send('WAIT', 1, 10)
        assert 'cannot be used with replica' in str(client.read())
