"""cluster-forwarding-port answers for the whole cluster, at whichever nodes its clients are."""
import concurrent.futures
import contextlib
import socket
import threading

import pytest

from forwarding import error_of, forwarding_node, join, keys_in, move_slots, pipeline, plain, wait_blocked
from harness import DUNLIN_CLI, Lab, Ports, run, wait_for
from resp import Closed, encode, slot_of

RANGES = (0, 5000), (5001, 11000), (11001, 16383)
KEYS = A, B, C = [keys_in(slots, 1)[0].encode() for slots in RANGES]
B2, B3, B4, B5 = [key.encode() for key in keys_in(RANGES[1], 5)[1:]]
OPTIONS = {'cluster-node-timeout': 600000, 'cluster-ping-interval': 200, 'cluster-databases': 4, 'cluster-unsharded-databases': 1,
           'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}
EVERYTHING = [b'invalidate', None]


@pytest.fixture(scope='module')
def cluster():
    lab = Lab(Ports(), 'forwarding-whole')
    try:
        made = join([forwarding_node(lab, OPTIONS, workers=2) for _ in RANGES], RANGES)
        made.wait_bus_links()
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


@contextlib.contextmanager
def open_slot(key, source, target):
    target.call('CLUSTER', 'SETSLOT', slot_of(key), 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot_of(key), 'MIGRATING', target.id)
    yield
    for node in source, target:
        node.call('CLUSTER', 'SETSLOT', slot_of(key), 'STABLE')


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


def test_keys_that_have_not_left_their_node_stay_together(client, nodes):
    client.call('SET', B2, 0)
    with open_slot(B2, nodes[1], nodes[2]):
        assert pipeline(client, [('MSET', B, 1, B2, 1, B3, 1), ('UNLINK', B2), ('DEL', B, B2, B3)]) == [b'OK', 1, 2]
    stats = info(client, 'commandstats')
    assert stats['cmdstat_mset'].startswith('calls=1,') and stats['cmdstat_del'].startswith('calls=2,')


@pytest.mark.parametrize('option, code, commands', [
    ('maxmemory', 'OOM', []), ('min-replicas-to-write', 'NOREPLICAS', [('DEL', *KEYS), ('FLUSHALL',)])])
def test_a_write_that_one_node_would_refuse_runs_on_none(client, nodes, option, code, commands):
    client.call('MSET', A, 1, B, 1, C, 1)
    nodes[2].call('CONFIG', 'SET', option, 1)
    *refusals, values = pipeline(client, [('MSET', A, 2, B, 2, C, 2), *commands, ('MGET', *KEYS)])
    nodes[2].call('CONFIG', 'SET', option, 0)
    assert {refusal.code for refusal in refusals} == {code} and values == [b'1'] * 3


@pytest.mark.parametrize('last', ['redis.call("GET", ARGV[3])', 'pcall(redis.pcall, "SET", ARGV[3], 1)', 'redis.call(ARGV[4])'])
def test_a_script_that_needs_another_node_is_undone(client, last):
    script = """redis.call("HSET", KEYS[1], "f", 2) redis.call("PERSIST", KEYS[1]) redis.call("RENAME", ARGV[1], ARGV[2])
                redis.call("SELECT", 2) redis.call("SET", KEYS[1], 1) """ + last
    client.call_all([('HSET', B, 'f', 1), ('EXPIREAT', B, 2 ** 33), ('RPUSH', B2, 'x')])
    refusal = error_of(client, 'EVAL', script, 1, B, B2, B3, C, 'DBSIZE')
    assert 'cluster-unsharded-databases' in refusal and 'UNCERTAIN' not in refusal and 'db2' not in info(client)
    assert client.call_all([('HGET', B, 'f'), ('EXPIRETIME', B), ('LPOP', B2), ('DBSIZE',)]) == [b'1', 2 ** 33, b'x', 1]


# Runs each argument as a command. A number before it repeats it, with # as the counter.
RUN_ALL = """for _, line in ipairs(ARGV) do
                 local count, command = line:match('^(%d*)(.*)')
                 for i = 1, tonumber(count) or 1 do
                     local words = {}
                     for word in command:gsub('#', i):gmatch('%S+') do words[#words + 1] = word end
                     redis.call(unpack(words))
                 end
             end"""
# Commands that fill the key @, and commands that change it.
VALUES = {
    'string': (['900 SETRANGE @ #00 text#'], ['SETBIT @ 77777 1', 'SETRANGE @ 300000 x']),
    'hyperloglog': (['5000 PFADD @ e#'], ['500 PFADD @ x#', 'PFCOUNT @', 'PFADD {@}3 a b', 'PFMERGE @ {@}3']),
    'list': (['9000 RPUSH @ element#'], ['LPUSH @ x', 'LSET @ 5000 x', 'LTRIM @ 2000 -2000']),
    'hash': (['3000 HSET @ f# #', 'HEXPIRE @ 900000 FIELDS 1 f1'],
             ['HPERSIST @ FIELDS 1 f1', '50 HDEL @ f#0', '2000 HSET @ g# 1']),
    'set': (['3000 SADD @ m#'], ['SPOP @ 2900', 'SADD @ x']),
    'zset': (['3000 ZADD @ #.1 m#'], ['ZINCRBY @ 900 m1', 'ZREMRANGEBYRANK @ 5 -5']),
    'stream': (['3000 XADD @ # f value#', 'XGROUP CREATE @ g 0', 'XREADGROUP GROUP g c COUNT 900 STREAMS @ >'],
               ['XADD @ MAXLEN 2000 * f v', 'XACK @ g 7', 'XCLAIM @ g d 0 8', 'XGROUP DESTROY @ g']),
    'array': (['3000 ARSET @ #0 element#'], ['ARDELRANGE @ 100 9000', 'ARINSERT @ x']),
    'vectorset': (['200 VADD @ VALUES 3 1 # 7 e# M 4 EF 8'], ['VREM @ e9', 'VADD @ VALUES 3 3 2 1 x M 4 EF 8']),
}


def script_of(*lines):
    return 'EVAL', RUN_ALL, 1, B, *[line.replace('@', B.decode()) for line in lines]


def run_undone(client, *lines, stray=C):
    refusal = error_of(client, *script_of(*lines, 'SELECT 0', 'GET ' + stray.decode()))
    assert refusal.startswith('ERR Script attempted to access a non local key'), lines


@pytest.mark.parametrize('kind', VALUES)
def test_a_large_value_is_put_back_whatever_happened_to_its_key(client, nodes, kind):
    fill, changes = VALUES[kind]
    client.call(*script_of(*fill, 'EXPIRE @ 900000'))
    details = {'stream': ('XINFO', 'STREAM', B, 'FULL'), 'hash': ('HPEXPIRETIME', B, 'FIELDS', 1, 'f1')}.get(kind, ('TYPE', B))

    def state():
        return nodes[1].call('DEBUG', 'DIGEST'), client.call('PEXPIRETIME', B), client.call(*details)
    before = state()
    for last in 'PERSIST @', 'UNLINK @', 'SET @ x', 'RENAME @ {@}2', 'RENAME @ ' + B2.decode(), 'MOVE @ 2', 'COPY @ {@}2 DB 3':
        run_undone(client, *changes, last)
        assert state() == before, last


@pytest.mark.deep
def test_an_undo_during_a_full_sync_reaches_the_replica_and_the_file(lab, connect):
    options = {**OPTIONS, 'appendonly': 'yes', 'proto-max-bulk-len': '1mb'}
    owner, _, replica = join([forwarding_node(lab, options, workers=2) for _ in range(3)], [(0, 11000), (11001, 16383)]).nodes
    client = connect(owner)
    values = {**VALUES, 'huge': (['200000 SADD @ member#'], ['SPOP @ 9'])}
    for kind, (fill, _) in values.items():
        client.call(*script_of(*fill, 'RENAME @ {@}' + kind))
    before = owner.call('DEBUG', 'DIGEST')
    owner.call('CONFIG', 'SET', 'rdb-key-save-delay', 200000)
    replica.call('CLUSTER', 'REPLICATE', owner.id)
    wait_for(lambda: int(owner.info('stats')['sync_full']) > 0, 'the replica has asked')
    for last in 'UNLINK @', 'MOVE @ 2':
        for kind, (_, changes) in values.items():
            run_undone(client, 'RENAME {@}%s @' % kind, *changes, last)
    client.call_all([('SET', A, 1), ('DEL', A)])  # An undone script leaves no offset to wait for.
    owner.wait_replicated(replica, timeout=60)
    assert replica.call('DEBUG', 'DIGEST') == before
    owner.call('DEBUG', 'LOADAOF')
    assert owner.call('DEBUG', 'DIGEST') == before


@pytest.mark.deep
def test_a_script_with_many_messages_runs_whole_or_not_at_all(client):
    script = 'for i = 1, 70 do redis.call("SPUBLISH", KEYS[1], ARGV[2]) end return redis.call("INCR", ARGV[1])'
    assert client.call('EVAL', script, 1, B, B, bytes(1 << 20)) == 1
    assert error_of(client, 'EVAL', script, 1, B, C, bytes(1 << 20)).startswith('ERR Script attempted')


def test_a_script_whose_messages_cannot_be_held_has_no_effect(lab, connect):
    cluster = own_pair(lab)
    owner, entry = cluster.nodes
    owner.call('CONFIG', 'SET', 'script-memory-limit', '4mb')
    client = connect(entry)
    script = 'redis.call("INCR", ARGV[1]) for i = 1, 50 do pcall(redis.pcall, "SPUBLISH", KEYS[1], ARGV[2]) end return 1'
    assert client.call('EVAL', script, 1, B, B, bytes(100000)) == 1
    move_slots(cluster, owner, entry, 16383, 16383)
    subscriber = connect(entry, 'SSUBSCRIBE ' + B.decode())
    refusal = error_of(client, 'EVAL', script, 1, B, B, bytes(100000))
    assert refusal.startswith('OOM The script was undone: script-memory-limit') and client.call('GET', B) == b'1'
    client.call('SPUBLISH', B, 'first')
    assert subscriber.read()[2] == b'first'


def test_a_replica_gets_only_the_expiries_of_an_undone_script(lab, connect):
    owner, _, replica = join([forwarding_node(lab, OPTIONS) for _ in range(3)], [(0, 11000), (11001, 16383)]).nodes
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', owner.id), 'it is a replica')
    client = connect(owner, 'DEBUG SET-ACTIVE-EXPIRE 0', 'SET {%s}kept 1' % B.decode(), 'WAIT 1 0')
    client.call(*script_of('2 SET {@}# x PX 1', '2 HSET {@}h# a 1 b 1', '2 HPEXPIRE {@}h# 1 FIELDS 1 a'))
    second, microsecond = map(int, client.call('TIME'))
    later = divmod(second * 10 ** 6 + microsecond + 2000, 10 ** 6)
    wait_for(lambda: tuple(map(int, client.call('TIME'))) > later, 'they have expired')
    script = script_of('GET {@}1', 'APPEND {@}2 y', 'HGET {@}h1 a', 'HSET {@}h2 c 1', 'HGET {@}h2 a', 'SET {@}kept 2 PXAT 1',
                       'GET {@}kept', 'GET ' + C.decode())
    first, refusal, last = pipeline(client, [('MULTI',), ('INCR', B), script, ('INCR', B), ('EXEC',)])[-1]
    assert (first, refusal.code, last) == (1, 'ERR', 2)
    owner.wait_replicated(replica)
    assert replica.call('DBSIZE') == owner.call('DBSIZE') and replica.call('DEBUG', 'DIGEST') == owner.call('DEBUG', 'DIGEST')
    assert not {'cmdstat_append', 'cmdstat_restore'} & set(replica.info('commandstats'))


def test_a_script_that_leaves_an_unsharded_database_is_undone(client, nodes):
    client.call('SELECT', 1)
    client.call(*script_of('9000 RPUSH @ element#', '2000 SET key# #'))
    before = [node.call('DEBUG', 'DIGEST') for node in nodes]
    stray = next(key for key, digest in zip(KEYS, before) if int(digest, 16) == 0)
    for last in '3000 INCR key#', 'FLUSHDB SYNC', 'FLUSHDB ASYNC':
        run_undone(client, 'LPOP @', last, 'SET key1 x', 'SET new x', stray=stray)
        assert [node.call('DEBUG', 'DIGEST') for node in nodes] == before, last


def test_a_script_that_loses_its_declared_key_to_a_move_is_undone(client, nodes):
    client.call('SET', B, 1)
    with open_slot(B, nodes[1], nodes[2]):
        assert error_of(client, 'EVAL', 'redis.call("DEL", KEYS[1]) redis.call("SET", KEYS[1], 2)', 1, B).startswith('ERR')
    assert client.call('GET', B) == b'1'


def test_an_undone_script_publishes_nothing(client, nodes, connect):
    key = B.decode()
    commands = 'SUBSCRIBE news', 'SSUBSCRIBE ' + key, 'SUBSCRIBE __keyspace@0__:' + key
    subscribers = [connect(nodes[2], command) for command in commands]
    client.call('SET', B, 1)
    client.call('CONFIG', 'SET', 'notify-keyspace-events', 'KAn')
    run_undone(client, 'PUBLISH news undone', 'SPUBLISH @ undone', 'DEL @')
    client.call(*script_of('2 PUBLISH news #', '2 SPUBLISH @ #', 'INCR @', 'DEL @'))
    client.call('CONFIG', 'SET', 'notify-keyspace-events', '')
    assert [subscriber.read()[2] for subscriber in subscribers for _ in range(2)] == b'1 2 1 2 incrby del'.split()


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


@pytest.mark.deep
@pytest.mark.parametrize('way', [(), ('--cluster-legacy-slot-migration',)], ids=['atomic', 'key-by-key'])
def test_counts_and_split_writes_stay_right_through_reshards(lab, connect, way):
    low, high = join([forwarding_node(lab, OPTIONS, workers=2) for _ in range(2)], [(0, 5000), (5001, 16383)]).nodes
    client = connect(high)
    keys = sorted(key.encode() for key in keys_in((0, 150), 100))
    client.call('MSET', *[word for key in keys for word in (key, 0)])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for source, target in [(low, high), (high, low)] * 2:
            move = pool.submit(run, DUNLIN_CLI, '--cluster', 'reshard', low.address, '--cluster-from', source.id,
                               '--cluster-to', target.id, '--cluster-slots', 100, '--cluster-yes', *way)
            for number in range(1000000):
                client.call('MSET', *[word for key in keys for word in (key, number)])
                assert client.call('DBSIZE') == 100 and sorted(client.call('KEYS', '*')) == keys
                assert client.call('MGET', *keys) == [b'%d' % number] * 100
                if move.done():
                    break
            move.result()


# -- whole answers --

def test_info_and_config_describe_the_whole(client, nodes):
    pipeline(client, [('SET', key, 1) for key in KEYS] + [('GET', key) for key in KEYS])
    figures = info(client)
    assert figures['db0'].startswith('keys=3,') and figures['keyspace_hits'] == '3'
    assert list(figures) == list(nodes[0].info('default'))
    assert client.call('CONFIG', 'GET', 'databases') == [b'databases', b'4']
    assert client.call('CONFIG', 'SET', 'slowlog-max-len', 7, 'notify-keyspace-events', 'AK') == b'OK'
    assert error_of(client, 'CONFIG', 'SET', 'notify-keyspace-events', 'AE', 'timeout', 'x').startswith('ERR')
    assert [node.call('CONFIG', 'GET', 'notify-keyspace-events')[1] for node in nodes] == [b'AK'] * 3
    assert [node.call('CONFIG', 'GET', 'slowlog-max-len')[1] for node in nodes] == [b'7', b'128', b'128']


def test_a_transaction_without_keys_reaches_all_nodes(client, nodes):
    def transaction(*commands):
        return pipeline(client, [command.split() for command in ('MULTI', *commands, 'EXEC')])[-1]
    client.call('MSET', A, 1, B, 1)
    client.call_all([('HELLO', 3), ('SUBSCRIBE', 'own')])
    replies = transaction('CLIENT SETNAME first', 'PUBLISH own 1', 'CLIENT LIST', 'ACL SETUSER queued', 'INFO keyspace',
                          'CONFIG REWRITE', 'CLIENT PAUSE 1 WRITE', 'CLIENT UNPAUSE', 'ECHO last')
    assert b'name=first' in replies[2] and b'keys=2' in replies[4] and replies[5:] == [b'OK', b'OK', b'OK', b'last']
    assert client.read() == [b'message', b'own', b'1']
    assert transaction('ACL DELUSER queued', 'GET key').code == 'EXECABORT'
    assert [node.call('ACL', 'DELUSER', 'queued') for node in nodes] == [1, 1, 1]


def test_pubsub_counts_the_subscribers_of_all_ports_once(client, nodes, connect):
    wait_for(lambda: client.call('PUBSUB', 'NUMPAT') == 0, 'earlier subscribers are gone')
    connect(nodes[1], 'SUBSCRIBE c1', 'PSUBSCRIBE p*')
    with nodes[2].connect() as ordinary:
        ordinary.call_all([('SUBSCRIBE', 'c1'), ('SUBSCRIBE', 'c2'), ('PSUBSCRIBE', 'p*'), ('PSUBSCRIBE', 'q*')])
        assert client.call('PUBSUB', 'NUMSUB', 'c1', 'c2', 'c3') == [b'c1', 2, b'c2', 1, b'c3', 0]
        assert client.call('PUBSUB', 'CHANNELS', 'c?') == [b'c1', b'c2'] and client.call('PUBSUB', 'NUMPAT') == 2
        assert [node.call('PUBSUB', 'NUMSUB', 'c1')[1] for node in nodes] == [0, 1, 1]
        assert pipeline(client, [('PUBLISH', channel, 1) for channel in ('c1', 'c2', 'c3', 'p', 'q')]) == [2, 1, 0, 2, 1]


def test_a_shard_message_counts_the_subscribers_of_a_replica(lab, connect):
    cluster = own_pair(lab)
    primary, replica = cluster.nodes
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    cluster.wait_ok()  # The primary sends shard messages only to the replicas that it knows.
    cluster.wait_bus_links()
    client = connect(replica)
    connect(replica, 'SSUBSCRIBE news')
    with primary.connect() as first, replica.connect() as second:
        for ordinary in first, second:
            wait_for(lambda: ordinary.call('SSUBSCRIBE', 'news'), 'the node serves the slot')
        assert client.call('SPUBLISH', 'news', 1) == client.call('PUBSUB', 'SHARDNUMSUB', 'news')[1] == 3
        assert second.read()[0] == b'smessage'
        second.call('SUNSUBSCRIBE')
        assert client.call('SPUBLISH', 'news', 1) == 2


def test_info_of_one_node_says_so(client):
    beside_keys = pipeline(client, [('MULTI',), ('GET', B), ('INFO',), ('EXEC',)])[-1][1]
    for text in beside_keys, client.call('EVAL', 'return redis.call("INFO", "keyspace")', 0):
        assert text.endswith(b'\r\n# Forwarding\r\nforwarding_scope:node\r\n')
    assert b'forwarding_scope' not in pipeline(client, [('MULTI',), ('INFO',), ('EXEC',)])[-1][0]


@pytest.mark.deep
def test_keys_are_counted_while_all_nodes_migrate_without_a_pause(lab, client, nodes):
    target, is_over = lab.node(), threading.Event()
    client.call('MSET', A, 1, B, 1, C, 1)

    def migrate(node, key):
        with node.connect() as mover:
            while not is_over.is_set():
                mover.call_all([('MIGRATE', '127.0.0.1', target.port, key, 0, 600000, 'COPY', 'REPLACE')] * 200)
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        moves = pool.map(migrate, nodes, KEYS)
        try:
            for _ in range(5):
                target.call('FLUSHALL')
                wait_for(lambda: client.call('DBSIZE') and target.call('DBSIZE') == 3, 'all moves go on')
                assert client.call('DBSIZE') == 3
        finally:
            is_over.set()
        list(moves)


def test_keys_are_not_counted_while_one_is_on_two_nodes(client, nodes):
    """The source is paused between the arrival of the key and its deletion."""
    _, source, target = nodes
    client.call('SET', B, 1)
    with open_slot(B, source, target), source.connect() as mover:
        target.call('CLIENT', 'PAUSE', 600000, 'WRITE')
        mover.send('MIGRATE', '127.0.0.1', target.port, B, 0, 600000)
        wait_blocked(target, 1)
        source.call('CLIENT', 'PAUSE', 600000, 'WRITE')
        target.call('CLIENT', 'UNPAUSE')
        wait_for(lambda: target.call('DBSIZE') == 1, 'the key has arrived')
        client.send_raw(encode('DBSIZE') + encode('KEYS', '*') + encode('DEL', B))
        wait_for(lambda: nodes[0].info()['forwarded_retries'] != '0', 'the keys are counted again')
        source.call('CLIENT', 'UNPAUSE')
        assert [mover.read(), client.read(), client.read(), client.read()] == [b'OK', 1, [B], 1]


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
    cluster = own_pair(lab)
    primary, replica = cluster.nodes
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    cluster.wait_links()  # Loading the snapshot invalidates all keys.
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
