"""Under a container's memory limit, clients, scripts and the append-only buffer stay within their bounds and evict nothing."""
import contextlib
import socket

import pytest

from harness import wait_for
from resp import Closed, ReplyError, encode
from test_memory_accounts import MB, accounts, names, pipeline
from test_memory_limit import Container

LIMIT = 64 * MB


def start(lab, options=None, **kwargs):
    node = Container(lab).node(LIMIT, {'maxmemory': '75%', 'maxmemory-policy': 'allkeys-lru', **(options or {})}, **kwargs)
    assert 0 < bound(node, 'clients') < LIMIT
    return node


def bound(node, account):
    return int(node.info('memory')['mem_bound_' + account])


def closed_count(node):
    stats = node.info('stats')
    return sum(int(stats[name]) for name in ('evicted_clients', 'client_output_buffer_limit_disconnections',
                                             'client_query_buffer_limit_disconnections'))


def connect_slow_reader(node):
    connection = node.connect()
    connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.call('PING')
    return connection


def ask_for_much(node, clients):
    for client in clients:
        client.send('MGET', *['small'] * 1000)


def send_half_requests(node, clients):
    for client in clients:
        with contextlib.suppress(OSError):
            client.send_raw(b'*2\r\n$4\r\nECHO\r\n$%d\r\n' % (5 * MB) + b'x' * 4 * MB)


def hear_much_in_one_command(node, clients):
    """Each subscriber gets short messages of its own."""
    for channel, client in enumerate(clients):
        client.call('SUBSCRIBE', channel)
    script = "for i = 1, 400 * ARGV[2] do redis.call('PUBLISH', i % ARGV[2], ARGV[1]) end"
    node.call('EVAL', script, 0, 'x' * 16000, len(clients))


def hear_different_long_messages(node, clients):
    for channel, client in enumerate(clients):
        client.call('SUBSCRIBE', channel)
        for _ in range(6):
            node.call('PUBLISH', channel, 'x' * MB)


def keep_old_values(node, clients):
    for client in clients:
        node.call('SETRANGE', 'long', 7 * MB, 'x')
        client.send('GET', 'long')
        with contextlib.suppress(Closed, OSError):
            client._line()
        node.call('DEL', 'long')


@pytest.mark.deep_variants('send_half_requests', 'hear_different_long_messages', 'keep_old_values')
@pytest.mark.parametrize('press', [ask_for_much, send_half_requests, hear_much_in_one_command,
                                   hear_different_long_messages, keep_old_values])
def test_clients_are_closed_at_their_bound(lab, press):
    node = start(lab, workers=2)
    node.call('SET', 'small', 'x' * 8000)
    with contextlib.ExitStack() as stack:
        idle = stack.enter_context(node.connect())
        press(node, [stack.enter_context(connect_slow_reader(node)) for _ in range(14)])
        wait_for(lambda: closed_count(node) > 0, 'a client is closed', 120)
        wait_for(lambda: accounts(node)['clients'] <= bound(node, 'clients'), 'the rest is within the bound', 120)
        assert idle.call('STRLEN', 'small') == 8000
    assert node.info('stats')['evicted_keys'] == '0'
    assert int(node.info('memory')['used_memory_peak']) < LIMIT


@pytest.mark.parametrize('commands', [
    [['MGET', *['small'] * 30000]],
    [['MULTI'], ['MGET', *['small'] * 30000], ['EXEC']],
    [['WATCH', 'small'], ['MULTI'], ['MGET', *['small'] * 30000], ['EXEC']],
    [['SETRANGE', 'small', LIMIT, 'x']],
    [['SET', 'small', None]],
    [['MULTI'], ['DEL', 'small'], ['HSET', 'hash', 'a', None, 'b', 1], ['EXEC']],
], ids=['reply', 'reply of EXEC', 'reply after WATCH', 'value', 'request', 'queued request'])
def test_what_can_not_fit_gets_an_error_and_has_no_effect(lab, commands):
    node = start(lab, workers=2)
    node.call('SET', 'small', 'x' * 8000)
    with node.connect() as connection:
        for words in commands:
            connection.send(*[b'x' * LIMIT if word is None else word for word in words])
        replies = [connection.read() for _ in commands]
        assert isinstance(replies[-1], ReplyError) and 'OOM the request or its reply' in str(replies)
        assert connection.call('STRLEN', 'small') == 8000
    assert closed_count(node) == 0 and node.info('stats')['evicted_keys'] == '0'
    assert int(node.info('memory')['used_memory_peak']) < LIMIT


def test_readers_that_can_not_be_closed_delay_no_later_client(lab):
    node = start(lab, workers=2)
    page = b'p' * MB
    node.call('HSET', 'page', 'html', page)
    node.call('RPUSH', 'list', *[page[:1000]] * 4000)
    with contextlib.ExitStack() as stack:
        for words in [['LRANGE', 'list', 0, -1]] * 8 + [['HGET', 'page', 'html']] * 50:
            reader = stack.enter_context(connect_slow_reader(node))
            reader.call('CLIENT', 'NO-EVICT', 'ON')
            reader.send(*words)
        wait_for(lambda: node.call('CLIENT', 'LIST').count(b'wait=memory') > 10, 'some wait')
        assert node.call('HMGET', 'page', *['html'] * 3) == [page] * 3
        assert node.call('LPOP', 'list') == page[:1000]
    assert closed_count(node) == 0


def test_a_transaction_that_can_not_run_again_gets_an_error_for_one_reply(lab):
    node = start(lab)
    node.call('SET', 'small', 'x' * 8000)
    with node.connect() as connection:
        for words in (['MULTI'], ['SELECT', 0], ['MGET', *['small'] * 30000], ['STRLEN', 'small']):
            connection.call(*words)
        selected, values, length = connection.call('EXEC')
        assert selected == b'OK' and 'OOM' in str(values) and length == 8000


def test_a_read_that_runs_again_is_seen_once(lab):
    node = start(lab)
    node.call('HSET', 'page', 'html', 'x' * MB)
    count = bound(node, 'clients') // MB
    with node.connect() as connection, node.connect() as monitor:
        connection.call('CLIENT', 'NO-EVICT', 'ON')
        monitor.call('MONITOR')
        assert len(connection.call('HMGET', 'page', *['html'] * count)) == count
        connection.call('PING')
        assert b'HMGET' in monitor.read() and b'PING' in monitor.read()
    assert node.info('stats')['keyspace_hits'] == '1'


def test_a_script_evicts_for_itself(lab):
    node = start(lab, {'maxmemory-policy': 'volatile-lru'})
    with node.connect() as connection:
        connection.call_all(['SET', number, 'x' * 100000, 'EX', 9999] for number in range(350))
        # The heap of a script is not data, so nothing else evicts for it.
        script = "redis.call('SET', KEYS[1], 1) local t = {} for i = 1, 300 do t[i] = i .. ARGV[1] end return #t"
        assert connection.call('EVAL', script, 1, 'k', 'x' * 100000) == 300
        assert 50 < connection.call('DBSIZE') < 350


def test_subscribers_share_a_flood_of_messages(lab):
    node = start(lab, workers=2)
    with contextlib.ExitStack() as stack:
        subscribers = [stack.enter_context(node.connect()) for _ in range(20)]
        for subscriber in subscribers:
            subscriber.call('SUBSCRIBE', 'news')
        node.call('EVAL', "for i = 0, 399 do redis.call('PUBLISH', 'news', i .. ARGV[1]) end", 0, 'x' * 10000)
        for number in range(400):
            assert all(subscriber.read()[2] == b'%d' % number + b'x' * 10000 for subscriber in subscribers)


def test_a_full_cache_serves_requests_above_the_bound(lab):
    node = start(lab, workers=2)
    page = b'p' * MB
    with node.connect() as connection:
        connection.call('CLIENT', 'NO-EVICT', 'ON')  # On a busy machine the test may stall.
        connection.call_all(['SETRANGE', number, 100000, 'x'] for number in range(600))
        wait_for(lambda: bound(node, 'clients') < 8 * MB, 'the bounds follow the data')
        connection.call('HSET', 'page', 'html', page)
        connection.call('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru')
        connection.call_all(['EXPIRE', number, 9999] for number in range(600))
        assert connection.call('HMGET', 'page', *['html'] * 12) == [page] * 12
        assert connection.call('SET', 'large', page * 12) == b'OK'
        assert connection.call('DBSIZE') > 200


READS = 4000  # Of 10 KB each: more than the bound of clients.


def test_a_client_that_has_stalled_is_closed_before_a_larger_one_at_work(lab):
    node = start(lab)
    value = 'x' * 10000
    with node.connect() as stalled, node.connect() as working:
        number = stalled.call('CLIENT', 'ID')
        stalled.call('MULTI')
        for _ in range(bound(node, 'clients') // 3 // len(value)):
            stalled.call('ECHO', value)
        wait_for(lambda: int(node.call('CLIENT', 'LIST', 'ID', number).split(b' idle=')[1].split()[0]) >= 2, 'it has stalled')
        working.call('MULTI')
        for _ in range(LIMIT // len(value)):
            assert working.call('ECHO', value) == b'QUEUED'
            if closed_count(node) > 0:
                break
        assert working.call('DISCARD') == b'OK'
        with pytest.raises((Closed, ConnectionError)):
            stalled.call('DISCARD')


def send_many_reads(node, connection):
    node.call('SET', 'small', 'x' * 10000)
    connection.send_raw(encode('GET', 'small') * READS + encode('INCR', 'done'))


@pytest.mark.parametrize('half_closes', [False, True])
def test_a_pipeline_of_reads_waits_for_its_reader(lab, half_closes):
    node = start(lab, workers=2)
    assert bound(node, 'clients') < READS * 10000
    with node.connect() as connection:
        send_many_reads(node, connection)
        if half_closes:
            connection.socket.shutdown(socket.SHUT_WR)
        wait_for(lambda: accounts(node)['clients'] > 4 * MB, 'replies pile up')
        assert all(len(connection.read()) == 10000 for _ in range(READS))
        assert connection.read() == 1
    assert closed_count(node) == 0


def test_a_waiting_pipeline_runs_to_its_end_when_its_client_leaves(lab):
    node = start(lab)
    with node.connect() as connection:
        send_many_reads(node, connection)
        wait_for(lambda: int(node.info('stats')['total_net_input_bytes']) > READS * len(encode('GET', 'small')), 'all is read')
    wait_for(lambda: node.call('GET', 'done') == b'1', 'the last command has run')


def test_a_client_may_send_much_before_it_reads(lab):
    node = start(lab)
    node.call('SET', 'small', 'x' * 10000)
    with node.connect() as connection:
        assert pipeline(connection, [['GET', 'small']] * 1500 + [['SET', 'key', 'x' * 10000]] * READS)[-1] == b'OK'


def test_a_string_that_is_larger_than_the_bound_is_served(lab):
    node = start(lab)
    node.call('SETRANGE', 'long', 28 * MB - 1, 'x')
    wait_for(lambda: bound(node, 'clients') < 28 * MB, 'the bound follows the data')
    assert len(node.call('GET', 'long')) == 28 * MB


def test_the_tracking_table_forgets_keys_at_its_part_of_the_bound(lab):
    node = start(lab)
    with node.connect() as connection:
        connection.call('CLIENT', 'TRACKING', 'ON')
        keys = names(30000)
        for first in range(0, len(keys), 500):
            connection.call('MGET', *keys[first:first + 500])
        assert 0 < int(node.info('memory')['mem_tracking_table']) < LIMIT / 8
    assert closed_count(node) == 0


def load_script(connection, number):
    connection.call('SCRIPT', 'LOAD', 'return "%0200000d"' % number)


def load_library(connection, number):
    source = "#!lua name=l%d\nredis.register_function('f%d', function() return '%0200000d' end)"
    connection.call('FUNCTION', 'LOAD', source % (number, number, number))


def test_scripts_fail_at_their_bound(lab):
    node = start(lab)
    with node.connect() as connection:
        with pytest.raises(ReplyError, match='memory'):
            connection.call('EVAL', 'local t = {} for i = 1, 1000 do t[i] = i .. string.rep("x", 100000) end', 0)
        for load in (load_script, load_library):
            with pytest.raises(ReplyError, match='left for scripts and functions is used up'):
                for number in range(300):
                    load(connection, number)
            assert accounts(node)['scripts'] <= bound(node, 'scripts')
            assert connection.call('EVAL', 'return #string.rep("x", 100000)', 0) == 100000
            connection.call('SCRIPT', 'FLUSH')


def test_a_replica_with_a_full_disk_gives_up_its_buffer_and_rewrites(lab):
    primary = lab.node({'repl-diskless-sync-delay': 0})
    replica = start(lab, {'appendonly': 'yes', 'enable-debug-command': 'yes', 'replica-ignore-disk-write-errors': 'yes'})
    replica.follow(primary)
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'it has its base')
    replica.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, '*.incr.aof')
    with primary.connect() as connection:
        for _ in range(40):
            pipeline(connection, [['SET', 'key', 'x' * 100000]] * 10 + [['INCR', 'count']])
            primary.wait_replicated(replica)
    wait_for(lambda: 'have used up their memory' in replica.log_text() and accounts(replica)['aof'] < LIMIT / 2, 'it is dropped')
    replica.call('DEBUG', 'DISK-FAULT', 'OFF')
    wait_for(lambda: replica.info('persistence')['aof_last_write_status'] == 'ok', 'the file is whole again')
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite is over')
    primary.kill()
    replica.kill()
    assert lab.node({'appendonly': 'yes'}, folder=replica.folder).call('GET', 'count') == b'40'
