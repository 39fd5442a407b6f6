"""Corner cases in which Dunlin answers as Valkey 9.1 does, and redis-server 7.0 does not."""
import re

import pytest

from harness import DUNLIN_CLI, Cluster, StartFailed, run, wait_for
from resp import Closed, ReplyError, slot_of

HUGE = 2 ** 63 - 1


def error_of(connection, *words):
    with pytest.raises(ReplyError) as raised:
        connection.call(*words)
    return str(raised.value)


@pytest.fixture(name='node')
def standalone(lab):
    return lab.node({'enable-debug-command': 'yes'})


def test_what_has_no_place_in_a_transaction_aborts_it(node):
    for command in ('WATCH k', 'MULTI', 'CLIENT REPLY OFF'):
        with node.connect() as connection:
            connection.call('MULTI')
            error_of(connection, *command.split())
            connection.call('SET', 'k', 'v')
            assert error_of(connection, 'EXEC').startswith('EXECABORT')
    assert node.call('EXISTS', 'k') == 0


def test_a_request_that_is_miscounted_is_refused(node):
    for value in (b'ab', b'x' * 2000):
        for request in (b'*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%scd\r\n', b'*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r %s\r\n',
                        b'*3\r $3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n'):
            with node.connect() as connection:
                connection.call('PING')
                connection.send_raw(request % (len(value), value))
                assert str(connection.read()) == 'ERR Protocol error: invalid CRLF in request'
                with pytest.raises(Closed):
                    connection.read()
    assert node.call('EXISTS', 'k') == 0


def test_arguments_out_of_range_are_refused(node):
    node.call('RPUSH', 'list', 'a')
    for command in ('WAIT 0 %d' % HUGE, 'WAITAOF 0 0 %d' % HUGE, 'XREAD BLOCK %d STREAMS s $' % HUGE, 'BLPOP list inf',
                    'BLPOP list %d' % HUGE, 'BZPOPMAX zset 1e30', 'BLMPOP 9300000000000000 1 list LEFT'):
        with node.connect() as connection:
            assert error_of(connection, *command.split()) == 'ERR timeout is out of range'
    assert 'out of range' in error_of(node, 'LPOS', 'list', 'a', 'RANK', -HUGE - 1)
    assert error_of(node, 'SCAN', 0, 'TYPE', 'strnig') == "ERR unknown type name 'strnig'"
    assert node.call('SCAN', 0, 'TYPE', 'graphdata', 'COUNT', 100_000) == [b'0', []]


def test_an_expiry_time_in_the_past_expires_the_key(node):
    node.call('CONFIG', 'SET', 'notify-keyspace-events', 'KA')
    with node.connect() as listener:
        listener.call('SUBSCRIBE', '__keyspace@0__:k')
        for command in ('EXPIRE k -1', 'GETEX k PXAT 1', 'SET k v PXAT 1'):
            node.call('SET', 'k', 'v')
            node.call(*command.split())
            assert node.call('DBSIZE') == 0
            assert [listener.read()[2] for _ in range(2)] == [b'set', b'expired']
    assert node.info('stats')['expired_keys'] == '3'


def test_only_touch_counts_as_a_use_by_a_no_touch_client(node):
    node.call('SET', 'k', 'v')
    node.call('RESTORE', 'k', 0, node.call('DUMP', 'k'), 'REPLACE', 'IDLETIME', 100_000)
    with node.connect() as connection:
        connection.call('CLIENT', 'NO-TOUCH', 'ON')
        connection.call('EXPIRE', 'k', 1000)
        assert node.call('OBJECT', 'IDLETIME', 'k') >= 100_000
        connection.call('TOUCH', 'k')
        assert node.call('OBJECT', 'IDLETIME', 'k') < 1000


def test_the_slow_log_names_clients_but_no_users(node):
    node.call('CONFIG', 'SET', 'slowlog-log-slower-than', 0)
    with node.connect() as connection:
        connection.call('CLIENT', 'SETNAME', 'billing')
        connection.call('EVAL', "return redis.call('GET', 'k')", 0)
        connection.send('BLPOP', 'jobs', 0)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'it waits')
        assert b'BLPOP' not in [entry[3][0] for entry in node.call('SLOWLOG', 'GET', -1)]
        node.call('RPUSH', 'jobs', 'j')
        connection.read()
    for command in ('ACL GETUSER carol', 'ACL DELUSER carol', 'CONFIG SET masteruser carol'):
        node.call(*command.split())
    entries = node.call('SLOWLOG', 'GET', -1)
    for name in (b'GET', b'BLPOP'):
        (address, client), = [entry[4:6] for entry in entries if entry[3][0] == name]
        assert address.startswith(b'127.0.0.1:') and client == b'billing'
    assert 'carol' not in str(entries)


def test_figures_that_monitoring_reads(node):
    assert 'Server initialized' in node.log_text()
    for command in ('BITFIELD bits INCRBY u8 0 1', 'RENAME bits other'):
        before = int(node.info('persistence')['rdb_changes_since_last_save'])
        node.call(*command.split())
        assert int(node.info('persistence')['rdb_changes_since_last_save']) == before + 1
    assert node.info('keyspace')['db0'] == 'keys=1,expires=0,avg_ttl=0,keys_with_volatile_items=0'
    with node.connect() as connection:
        for command in ('CLIENT SETNAME me', 'MULTI', 'GET k', 'EXEC'):
            connection.call(*command.split())
        wait_for(lambda: re.search(rb'name=me .* omem=0 .* cmd=exec ', node.call('CLIENT', 'LIST')), 'it has nothing to be sent')
    node.call('CONFIG', 'SET', 'latency-monitor-threshold', 1)
    for _ in range(2):
        node.call('DEBUG', 'SLEEP', 0.01)
    (longest, total, count), = [event[3:] for event in node.call('LATENCY', 'LATEST') if event[0] == b'command']
    assert count >= 2 and total > longest >= 10


def test_passwords_are_any_bytes(lab):
    primary, replica = lab.node({'requirepass': '"left\\x00right"', 'repl-diskless-sync-delay': 0}), lab.node()
    with primary.connect() as connection:
        for command in ('NO-SUCH-COMMAND', 'GET', 'CONFIG NO-SUCH'):
            assert error_of(connection, *command.split()).startswith('NOAUTH')
        assert error_of(connection, 'AUTH', 'left').startswith('WRONGPASS')
        connection.call('AUTH', b'left\0right')
        connection.call('SET', 'k', 'v')
    replica.call('CONFIG', 'SET', 'masterauth', b'left\0right')
    replica.call('CONFIG', 'REWRITE')
    replica.restart()
    assert replica.call('CONFIG', 'GET', 'masterauth')[1] == b'left\0right'
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.info('keyspace'), 'the replica has logged in')


def test_options_that_valkey_starts_with(lab):
    node = lab.node({'replicaof': '127.0.0.1 0', 'maxmemory': 2 ** 64 - 1, 'lua-enable-insecure-api': 'no',
                     'min-string-size-avoid-copy-reply': 1, 'io-threads-always-active': 'yes'})
    assert node.role() == 'slave'
    node.call('REPLICAOF', 'NO', 'ONE')
    assert node.call('SET', 'k', 'v') == b'OK'
    assert 'only no is possible' in error_of(node, 'CONFIG', 'SET', 'lua-enable-insecure-api', 'yes')


@pytest.mark.parametrize('given, number', [(None, 0x070204), ('8.10.1', 0x080a01)])
def test_the_version_that_clients_are_told(lab, given, number):
    node = lab.node({'redis-version': given} if given else {})
    version = given or '7.2.4'
    assert node.info('server')['redis_version'] == version
    assert node.call('HELLO', 3)[b'version'] == version.encode()
    assert node.call('EVAL', 'return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}', 0) == [version.encode(), number]


@pytest.mark.parametrize('version', ['7.2.3', '7.4', '8.0.256', '8.0.0.1'])
def test_a_version_that_is_lower_or_malformed_is_refused(lab, version):
    with pytest.raises(StartFailed, match='three numbers'):
        lab.node({'redis-version': version})


def join(first, *others):
    first.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    for other in others:
        first.call('CLUSTER', 'MEET', '127.0.0.1', other.port)
    Cluster([first, *others]).wait_ok()


def test_all_nodes_list_replicas_in_one_order(lab):
    primary, *replicas = nodes = [lab.cluster_node({'cluster-node-timeout': 5000}, by_arguments=True) for _ in range(4)]
    join(*nodes)
    for replica in replicas:
        replica.call('CLUSTER', 'REPLICATE', primary.id)
    expected = [node.id.encode() for node in (primary, *sorted(replicas, key=lambda node: node.id))]
    for node in nodes:
        def listed(node=node):
            primary.call('INCR', 'k')  # A replica is listed when it has an offset.
            found = [entry[2] for entry in node.call('CLUSTER', 'SLOTS')[0][2:]]
            return len(found) == len(nodes) and found
        assert wait_for(listed, 'all replicas are listed') == expected
        assert [entry[1] for entry in node.call('CLUSTER', 'SHARDS')[0][3]] == expected

    # These nodes have no file in which the timeout could be saved.
    done = run(DUNLIN_CLI, '--cluster', 'set-timeout', primary.address, 6000)
    assert 'not saved' in done.stdout + done.stderr
    assert replicas[0].call('CONFIG', 'GET', 'cluster-node-timeout')[1] == b'6000'
    for replica in replicas:
        replica.kill()
    wait_for(lambda: primary.call('CONFIG', 'RESETSTAT') and primary.cluster_info()['cluster_stats_messages_received'] == '0',
             'the counts begin anew')


def test_commands_in_a_cluster(lab):
    source, target = (lab.cluster_node({'cluster-databases': 4, 'cluster-node-timeout': 15000}) for _ in range(2))
    join(source, target)
    source.call('RPUSH', '{b}ids', 1, 2)
    source.call('MSET', '{b}weight1', 9, '{b}weight2', 3)
    assert source.call('SORT', '{b}ids', 'BY', '{b}weight*', 'GET', '#', 'GET', '{b}weight*') == [b'2', b'3', b'1', b'9']
    for pattern in ('weight*', '{c}weight*', '*{b}', '{b*}', '{}{b}*'):
        assert 'may be in different slots' in error_of(source, 'SORT', '{b}ids', 'BY', pattern)

    slot = slot_of('{b}')
    assert error_of(source, 'CLUSTER', 'SETSLOT', slot, 'MIGRATING', source.id) == 'ERR Target node is myself'
    assert error_of(target, 'CLUSTER', 'SETSLOT', slot, 'IMPORTING', target.id) == 'ERR Target node is myself'
    source.call('COPY', '{b}weight1', '{b}in-one', 'DB', 1)
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    assert error_of(source, 'COPY', '{b}weight1', '{b}weight2', 'DB', 0, 'DB', 2).startswith('TRYAGAIN')
    with source.connect() as connection:
        for command in ('MULTI', 'GET {b}weight2', 'SELECT 1', 'GET {b}in-one'):
            connection.call(*command.split())
        assert connection.call('EXEC') == [b'3', b'OK', b'9']
        for command in ('MULTI', 'SELECT 0'):
            connection.call(*command.split())
        assert error_of(connection, 'SET', '{b}in-one', 'v').startswith('ASK')
