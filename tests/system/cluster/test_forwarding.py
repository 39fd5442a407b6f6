"""cluster-forwarding-port in a cluster at rest: what a client without cluster support gets, and what it is refused."""
import hashlib
import socket
import struct

import pytest

import harness
from forwarding import error_of, forwarding_node, join, keys_in, pipeline, plain, wait_blocked
from harness import StartFailed, wait_for
from resp import Closed, ReplyError, encode, slot_of

LOW, HIGH = (0, 8191), (8192, 16383)
A, A2, A3 = keys_in(LOW, 3)
B, B2 = keys_in(HIGH, 2)
OPTIONS = {'cluster-databases': 4, 'cluster-node-timeout': 60000}


@pytest.fixture(scope='module')
def nodes():
    """Two owners, of which the second has no forwarding port, and a node without slots."""
    lab = harness.Lab(harness.Ports(), 'forwarding')
    try:
        made = [forwarding_node(lab, OPTIONS, workers=2), lab.cluster_node(OPTIONS, workers=2),
                forwarding_node(lab, OPTIONS, workers=2)]
        join(made, [LOW, HIGH]).wait_bus_links()
        yield made
        assert [node.stop() for node in made] == [0, 0, 0]
    finally:
        lab.close(False)


@pytest.fixture
def low(nodes):
    return nodes[0]


@pytest.fixture
def high(nodes):
    return nodes[1]


@pytest.fixture(params=[0, 2], ids=['owner-of-half', 'without-slots'])
def entry(request, nodes):
    return nodes[request.param]


@pytest.fixture
def client(entry):
    with plain(entry) as connection:
        assert connection.call('FLUSHALL') == b'OK'
        yield connection


def test_the_port_looks_like_a_standalone_server(client, entry, high):
    info = client.call('INFO').decode()
    assert {'redis_mode:standalone', 'server_mode:standalone', 'cluster_enabled:0', 'role:master'} <= set(info.split())
    assert client.call('HELLO', 3)[b'mode'] == b'standalone'
    assert 'cluster support disabled' in error_of(client, 'CLUSTER', 'SLOTS')
    assert client.call('SET', B, 1) == b'OK' and high.call('GET', B) == b'1'
    with entry.connect() as ordinary:
        assert error_of(ordinary, 'GET', B) == 'MOVED %d %s' % (slot_of(B), high.address)
        assert error_of(ordinary, 'MGET', A, A2).startswith('CROSSSLOT')
    assert entry.info()['redis_mode'] == 'cluster' and 'forwarded_commands' not in high.info()


def test_a_link_needs_a_cluster_and_the_password(lab):
    with lab.node().connect() as connection:
        assert 'cluster support disabled' in error_of(connection, 'FORWARDLINK', 2, 'a' * 40, 'b' * 40)
    with lab.cluster_node({'requirepass': 'secret'}).connect() as connection:
        assert error_of(connection, 'FORWARDLINK', 2, 'a' * 40, 'b' * 40).startswith('NOAUTH')


def test_a_pipeline_keeps_its_order(client):
    commands, expected = [], []
    for i in range(3000):  # More than may be without a reply at a time.
        commands.append(('INCR', (A, B, B2)[i % 3]))
        expected.append(i // 3 + 1)
        if i % 1400 == 0:
            commands += [('ECHO', i), ('NOSUCH',), ('GET',), ('MGET', B, A)]
            expected += [b'%d' % i, 'ERR', 'ERR', [b'%d' % ((i + 2) // 3) if i else None, b'%d' % (i // 3 + 1)]]
    assert [reply.code if isinstance(reply, ReplyError) else reply for reply in pipeline(client, commands)] == expected


def test_a_pipeline_does_not_wait_for_its_replies(client, low, high):
    high.call('CLIENT', 'PAUSE', 60000, 'WRITE')
    try:
        client.send_raw(encode('SET', B, 1) + encode('SET', A, 2) + encode('GET', A))
        wait_for(lambda: low.call('GET', A) == b'2', 'the later command has run')
        assert client.is_silent(0.05)
    finally:
        high.call('CLIENT', 'UNPAUSE')
    assert [client.read() for _ in range(3)] == [b'OK', b'OK', b'2']


def test_replies_come_before_the_end_of_a_connection(client, entry):
    client.send_raw(b'INCR %s\r\nINCR %s\r\n' % (B.encode(), A.encode()))
    client.socket.shutdown(socket.SHUT_WR)
    assert [client.read(), client.read()] == [1, 1]
    pytest.raises(Closed, client.read)
    with plain(entry) as other:
        other.send_raw(encode('INCR', B) + b'*1\r\n$x\r\n')
        assert other.read() == 2 and 'Protocol error' in str(other.read())


def test_database_protocol_and_reply_mode_hold_at_the_owner(client, high):
    replies = pipeline(client, [('HSET', B, 'f', 0), ('SELECT', 2), ('HSET', B, 'f', 2), ('HGETALL', B)])
    assert replies == [1, b'OK', 1, [b'f', b'2']]
    client.call('HELLO', 3)
    assert client.call('HGETALL', B) == {b'f': b'2'} and high.call('HGET', B, 'f') == b'0'
    assert pipeline(client, [('MULTI',), ('SELECT', 0), ('HGET', B, 'f'), ('EXEC',)])[-1] == [b'OK', b'0']
    client.send_raw(b''.join(encode(*words) for words in [('CLIENT', 'REPLY', 'SKIP'), ('INCR', B2), ('CLIENT', 'REPLY', 'OFF'),
                                                          ('MSET', A, 1, B2, 5), ('CLIENT', 'REPLY', 'ON'), ('INCR', B2)]))
    assert [client.read(), client.read()] == [b'OK', 6]
    assert client.call('RESET') == b'RESET' and client.call('HGETALL', B) == [b'f', b'0']


def test_durability_holds_at_the_owner(client):
    client.call('CLIENT', 'DURABILITY', 1)
    assert error_of(client, 'SET', B, 1).startswith('NOREPLICAS')
    client.call('CLIENT', 'DURABILITY', 'DEFAULT')
    assert pipeline(client, [('SET', B, 1), ('SET', A, 1), ('WAIT', 1, 1), ('WAITAOF', 0, 1, 1)]) == [b'OK', b'OK', 0, [0, 0]]


def test_the_rights_of_both_nodes_hold(client, entry, high, request):
    user = request.node.callspec.id
    entry.call('ACL', 'SETUSER', user, 'on', '>secret', '~*', '+@all', '-incr')
    client.call('AUTH', user, 'secret')
    assert 'does not exist on the node' in error_of(client, 'GET', B)
    high.call('ACL', 'SETUSER', user, 'on', '~' + B, '+@all', '-multi')
    assert client.call('SET', B, 1) == b'OK'
    assert error_of(client, 'INCR', B).startswith('NOPERM') and error_of(client, 'GET', B2).startswith('NOPERM')
    assert 'ACL failure' in error_of(client, 'EVAL', 'return redis.call("GET", ARGV[1])', 1, B, B2)
    assert pipeline(client, [('MULTI',), ('SET', B, 2), ('EXEC',)])[-1].code == 'NOPERM'
    high.call('ACL', 'SETUSER', user, '+multi')
    assert 'because of: NOPERM' in str(pipeline(client, [('MULTI',), ('SET', B, 2), ('SET', B2, 2), ('EXEC',)])[-1])
    assert client.call('GET', B) == b'1'
    high.call('ACL', 'DELUSER', user)
    assert error_of(client, 'GET', B).startswith('NOPERM')


def test_a_node_that_asks_for_no_password_is_no_way_around_the_owners(client, entry, high, request):
    user = 'open-' + request.node.callspec.id
    entry.call('ACL', 'SETUSER', user, 'on', 'nopass', '~*', '+@all')
    high.call('ACL', 'SETUSER', user, 'on', '>secret', '~*', '+@all')
    client.call('AUTH', user, 'guess')
    assert 'needs a password only there' in error_of(client, 'SET', B, 1) and high.call('GET', B) is None


def frame(kind, payload=b'', stream=0):
    return struct.pack('<II', len(payload) << 8 | kind, stream) + payload


def test_only_a_user_with_all_rights_may_act_for_others(low, high):
    high.call('ACL', 'SETUSER', 'limited', 'on', 'nopass', '~some:*', '&*', '+@all')
    with high.connect() as connection:
        connection.call('AUTH', 'limited', 'any')
        assert error_of(connection, 'FORWARDLINK', 2, high.id, low.id).startswith('NOPERM')
    with plain(low) as connection:
        assert error_of(connection, 'FORWARDLINK', 2, low.id, high.id).startswith('ERR')
    with high.connect() as connection:
        assert error_of(connection, 'FORWARDLINK', 2, low.id, high.id).startswith('TRYAGAIN')
        assert 'version' in error_of(connection, 'FORWARDLINK', 1, high.id)
        assert 'version' in error_of(connection, 'FORWARDLINK', 2, high.id)
        assert 'not a member' in error_of(connection, 'FORWARDLINK', 2, high.id, 'a' * 40)
        assert connection.call('FORWARDLINK', 2, high.id, low.id) == b'OK'
        connection.send_raw(frame(1, b'\0\2\0\0\0\0\0\0default'))
        connection.send_raw(frame(2, encode('CONFIG', 'GET', 'dir') + encode('SET', B, 'x')))
        assert b'^-ERR The node that has the keys does not take' in connection._line()
        connection.send_raw(frame(2, b'PING\r\n', stream=7))
        pytest.raises(Closed, connection._line)
    assert high.call('GET', B) != b'x'


def test_transactions_use_the_slots_of_one_node(client):
    queued = [('MULTI',), ('SET', B, 1), ('RENAME', B, B2), ('PUBLISH', 'unheard', 1), ('INCR', B2)]
    assert pipeline(client, [*queued, ('EXEC',)])[-2:] == [b'QUEUED', [b'OK', b'OK', 0, 2]]
    assert pipeline(client, [*queued, ('SET', A, 1), ('EXEC',)])[-1].code == 'CROSSSLOT'
    assert [reply.code for reply in pipeline(client, [*queued, ('DBSIZE',), ('EXEC',)])[-2:]] == ['CROSSSLOT', 'EXECABORT']
    assert pipeline(client, [*queued, ('CLIENT', 'SETNAME', 'x'), ('EXEC',)])[-1].code == 'EXECABORT'
    assert pipeline(client, [*queued, ('DISCARD',), ('MULTI',), ('ECHO', 1), ('EXEC',)])[-1] == [b'1']
    assert client.call('MGET', A, B, B2) == [None, None, b'2']
    for command in ('RENAME', B2, A), ('MSETNX', A, 1, B, 1), ('SUNION', A, B), ('WATCH', A, B), ('EVAL', 'return 1', 2, A, B):
        assert error_of(client, *command).startswith('CROSSSLOT')


def test_watch_works_at_the_owner(client, high):
    def transaction(*between):
        assert client.call('WATCH', B) == b'OK'
        high.call('INCR', B)
        return pipeline(client, [*between, ('MULTI',), ('SET', B2, 1), ('EXEC',)])[-1]
    assert transaction() is None
    assert transaction(('SELECT', 1), ('GET', A), ('SELECT', 0)) is None
    assert transaction(('UNWATCH',)) == [b'OK']
    assert transaction(('MULTI',), ('DISCARD',)) == [b'OK']
    assert transaction(('MULTI',), ('EXEC',)) == [b'OK']
    assert pipeline(client, [('WATCH', B), ('WATCH', B2), ('MULTI',), ('INCR', B2), ('EXEC',)])[-1] == [2]
    assert pipeline(client, [('WATCH', B), ('MULTI',), ('SET', A, 1), ('EXEC',)])[-1].code == 'CROSSSLOT'
    client.call('WATCH', B)
    client.close()
    wait_for(lambda: high.info('clients')['watching_clients'] == '0', 'the watch is gone')


def test_scripts_run_at_the_owner(client, nodes):
    digest = client.call('SCRIPT', 'LOAD', 'return redis.call("LMOVE", KEYS[1], KEYS[2], "LEFT", "LEFT")')
    assert [node.call('SCRIPT', 'EXISTS', digest) for node in nodes] == [[1]] * 3
    client.call('RPUSH', B, 'x')
    assert client.call('EVALSHA', digest, 2, B, B2) == b'x' and client.call('EVAL', 'return 7', 0) == 7
    assert client.call('EVAL', '#!lua\nreturn redis.call("EXISTS", KEYS[1], KEYS[2])', 2, B, B2) == 1
    assert client.call('EVAL', 'return redis.call("SELECT", 1)', 0) == b'OK'
    nodes[1].call('SCRIPT', 'FLUSH')
    assert client.call('SCRIPT', 'EXISTS', digest) == [1] and client.call('EVALSHA', digest, 2, B2, B) == b'x'
    client.call('SCRIPT', 'FLUSH')
    assert client.call('SCRIPT', 'EXISTS', digest) == [0]
    client.call('FUNCTION', 'LOAD', 'REPLACE', '#!lua name=l\nredis.register_function("f", function(keys) return keys[1] end)')
    assert client.call('FUNCTION', 'LIST')[0][1] == b'l'
    assert [client.call('FCALL', 'f', 1, key) for key in (A, B)] == [A.encode(), B.encode()]


def test_a_script_of_one_eval_is_known_for_all_keys(client, entry, high):
    """ioredis sends the text once on each connection."""
    texts = ['return {%d, KEYS[1]}' % number for number in range(3)]
    first, second, third = (hashlib.sha1(text.encode()).hexdigest() for text in texts)
    client.call('SCRIPT', 'FLUSH')
    assert pipeline(client, [('EVAL', texts[0], 1, A), *[('EVALSHA', first, 1, B)] * 2])[1:] == [[0, B.encode()]] * 2
    client.call('EVAL_RO', texts[1], 1, A)
    assert pipeline(client, [('MULTI',), ('EVALSHA_RO', second, 1, B), ('EXEC',)])[-1] == [[1, B.encode()]]
    client.call('EVAL', texts[2], 1, A)
    with plain(entry) as limited:
        for node in entry, high:
            node.call('ACL', 'SETUSER', 'no-eval', 'on', 'nopass', '~*', '+evalsha')
        limited.call('AUTH', 'no-eval', 'any')
        assert error_of(limited, 'EVALSHA', third, 1, B).startswith('NOSCRIPT')
    client.call('SCRIPT', 'FLUSH')
    for digest in first, third:
        assert error_of(client, 'EVALSHA', digest, 1, B).startswith('NOSCRIPT')


def test_a_script_that_answers_like_a_redirection_runs_once(client, low):
    for text in 'MOVED ' + low.id, 'TRYAGAIN later', 'CLUSTERDOWN no':
        assert error_of(client, 'EVAL', 'redis.call("INCR", KEYS[1]) return redis.error_reply(ARGV[1])', 1, B, text) == text
    assert client.call('GET', B) == b'3'


def test_blocked_clients_share_the_links(client, entry, high):
    client.call('GET', B)
    before = int(high.info('clients')['connected_clients'])
    waiting = [plain(entry) for _ in range(30)]
    for connection in waiting:
        connection.send_raw(encode('BLPOP', B, B2, 0) + encode('INCR', A))
    wait_blocked(high, 30)
    wait_for(lambda: int(high.info('clients')['connected_clients']) <= before + 1, 'each of two workers has at most one link')
    assert client.call('GET', A) is None and client.call('BLPOP', B, 0.01) is None
    for connection in waiting[20:]:
        connection.close()
    wait_blocked(high, 20)
    client.call('RPUSH', B2, *range(21))
    assert sorted(int(connection.read()[1]) for connection in waiting[:20]) == list(range(20))
    assert sorted(connection.read() for connection in waiting[:20]) == list(range(1, 21))
    assert client.call('LLEN', B2) == 1
    for connection in waiting:
        connection.close()


def test_commands_over_several_slots_are_split(client):
    keys = ['{%d}%d' % (i % 40, i) for i in range(100)]
    assert client.call('MSET', *[word for key in keys for word in (key, key)], keys[0], 'last') == b'OK'
    values = client.call('MGET', 'none', *reversed(keys), keys[5])
    assert values == [None, *[key.encode() for key in keys[:0:-1]], b'last', b'{5}5']
    assert client.call('EXISTS', *keys, keys[0], 'none') == 101 and client.call('TOUCH', *keys) == 100
    assert client.call('DEL', *keys[:50], keys[0]) == 50 and client.call('UNLINK', *keys) == 50
    assert 'wrong number' in error_of(client, 'MSET', A, 1, B) and client.call('DBSIZE') == 0


def test_commands_for_all_keys_cover_the_cluster(client, low, high):
    assert client.call('RANDOMKEY') is None
    client.call('SET', B, 1)
    assert client.call('RANDOMKEY') == B.encode()
    keys = {B.encode(), *[b'key:%d' % i for i in range(200)], *[b'{big}%d' % i for i in range(200)]}
    client.call('MSET', *[word for key in keys for word in (key, 1)])
    assert client.call('DBSIZE') == len(keys) and sorted(client.call('KEYS', '*')) == sorted(keys)
    for options, expected in ((), keys), (('MATCH', '{big}*'), {key for key in keys if b'big' in key}), (('TYPE', 'list'), set()):
        found, cursor = [], b'0'
        for _ in range(1000):
            cursor, page = client.call('SCAN', cursor, 'COUNT', 20, *options)
            found += page
            assert int(cursor) < 2 ** 53
            if cursor == b'0':
                break
        assert sorted(found) == sorted(expected)
    assert error_of(client, 'SCAN', 'x') == 'ERR invalid cursor'
    assert client.call('FLUSHDB') == b'OK' and low.call('DBSIZE') == high.call('DBSIZE') == 0


def test_messages_reach_subscribers_and_what_cannot_work_is_refused(client, entry, high):
    with plain(entry) as subscriber:
        subscriber.call('SUBSCRIBE', 'news')
        high.call('PUBLISH', 'news', 'hello')
        assert subscriber.read() == [b'message', b'news', b'hello']
        assert 'only (P|S)SUBSCRIBE' in error_of(subscriber, 'GET', B)
    for command in ('PSYNC', '?', -1), ('SCRIPT', 'DEBUG', 'YES'):
        assert 'not available on the forwarding port' in error_of(client, *command)
    assert '--cluster backup' in error_of(client, 'SYNC') and client.call('SCRIPT', 'DEBUG', 'NO') == b'OK'


def test_large_values_pass_and_a_client_that_does_not_read_holds_up_nobody(client, entry):
    value = bytes(range(256)) * 8192
    assert pipeline(client, [('SET', B, value), ('SET', A, value), ('MGET', A, B)]) == [b'OK', b'OK', [value, value]]
    client.call('RPUSH', B2, *[value[:1000]] * 2000)
    before = entry.used_memory()
    slow = [plain(entry) for _ in range(2)]  # One for each worker.
    for connection in slow:
        connection.send_raw(encode('GET', B) * 12 + encode('LRANGE', B2, 0, -1))
        assert not connection.is_silent(30)
    assert [client.call('INCR', '{%s}n' % B) for _ in range(50)] == list(range(1, 51))
    assert entry.used_memory() - before < 8 << 20
    assert [slow[0].read() == value for _ in range(12)] == [True] * 12 and slow[0].read() == [value[:1000]] * 2000
    for connection in slow:
        connection.close()


def test_split_replies_wait_at_the_owner_while_the_client_does_not_read(client, nodes):
    entry = nodes[2]
    value = b'x' * (1 << 19)
    client.call('MSET', B, value, B2, value)
    before = entry.used_memory()
    with plain(entry) as slow:
        slow.send_raw(encode('MGET', B, B2) * 60)
        assert not slow.is_silent(30)
        with plain(entry) as other:
            assert [other.call('GET', B) == value for _ in range(60)] == [True] * 60
        assert entry.used_memory() - before < 16 << 20
        assert [slow.read() == [value, value] for _ in range(60)] == [True] * 60


def test_a_long_pipeline_does_not_count_as_unread_input(client, entry):
    before = entry.call('CONFIG', 'GET', 'client-query-buffer-limit')
    entry.call('CONFIG', 'SET', 'client-query-buffer-limit', '1mb')
    try:
        assert pipeline(client, [('SET', B, b'x' * 100000)] * 30) == [b'OK'] * 30
    finally:
        entry.call('CONFIG', 'SET', *before)


@pytest.mark.deep
def test_a_long_script_can_be_killed_through_the_port_of_its_node(lab):
    [node] = join([forwarding_node(lab, {'busy-reply-threshold': 1})], [(0, 16383)]).nodes
    with plain(node) as running, plain(node) as client:
        running.send_raw(encode('EVAL', 'while true do end', 1, A) + encode('INCR', A))
        wait_for(lambda: error_of(client, 'PING').startswith('BUSY'), 'the script is over its time')
        assert error_of(client, 'WATCH', B).startswith('BUSY') and client.call('SCRIPT', 'KILL') == b'OK'
        assert 'killed' in str(running.read()) and running.read() == 1 and client.call('GET', A) == b'1'


def test_the_option_needs_a_cluster_and_a_port_of_its_own(lab):
    with pytest.raises(StartFailed, match='needs cluster-enabled'):
        lab.node({'cluster-forwarding-port': lab.ports.take()})
    port = lab.ports.take()
    with pytest.raises(StartFailed, match='must differ'):
        lab.cluster_node({'cluster-forwarding-port': port}, port=port)


def test_a_replica_forwards_writes_and_the_port_needs_the_password(lab):
    """One shard: all keys may be used together, as Sidekiq and Celery do."""
    primary, replica = (forwarding_node(lab, OPTIONS) for _ in range(2))
    join([primary, replica], [(0, 16383)])
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    wait_for(lambda: replica.info()['master_link_status'] == 'up', 'the link is up')
    controls = [node.connect() for node in (primary, replica)]
    for control in controls:
        control.call('CONFIG', 'SET', 'requirepass', 'secret')
    with plain(replica) as client, plain(replica) as worker:
        assert error_of(client, 'GET', A).startswith('NOAUTH')
        assert client.call('HELLO', 2, 'AUTH', 'default', 'secret')[11] == b'master' and client.call('ROLE')[0] == b'master'
        assert b'role:master' in client.call('INFO', 'replication')
        assert 'masterauth' in error_of(client, 'GET', A)
        controls[1].call('CONFIG', 'SET', 'masterauth', 'secret')
        assert client.call('DBSIZE') == 0 and 'not allowed' in error_of(client, 'SWAPDB', 0, 0)
        worker.call('AUTH', 'secret')
        worker.send('BRPOP', 'queue:critical', 'queue:default', 0)
        replies = pipeline(client, [('MULTI',), ('SADD', 'queues', 'default'), ('LPUSH', 'queue:default', 'job'), ('DBSIZE',),
                                    ('EXEC',), ('RENAME', 'queues', 'others'), ('WAIT', 1, 0)])
        assert replies[-3:] == [[1, 1, 2], b'OK', 1] and worker.read() == [b'queue:default', b'job']
        assert worker.call('WAIT', 1, 0) == 1 and controls[1].call('KEYS', '*') == [b'others']
        controls[1].call('CONFIG', 'SET', 'replica-serve-stale-data', 'no')
        primary.kill()
        wait_for(lambda: b'master_link_status:down' in controls[1].call('INFO', 'replication'), 'the link is down')
        assert client.call('PING') == b'PONG'
    for control in controls:
        control.close()
