"""A request that meets a slow command is deferred, and occupies no thread. The nodes have one worker, so a request that waited in
place would stop all clients."""
import contextlib

import pytest

from harness import is_stand_in, wait_for

pytestmark = pytest.mark.skipif(is_stand_in(), reason='a real server has no thread pool')

OPTIONS = {'hash-seed': 'deferred', 'busy-reply-threshold': 600000, 'notify-keyspace-events': 'KEA'}
BODIES = {
    'computes its key': "return redis.call('LLEN', ARGV[1] .. 'ld')",
    'scans': "return #redis.call('SCAN', 0, 'COUNT', 100000)[2] > 0 and 30001",
    'counts keys': "return redis.call('DBSIZE') > 0 and 30001",
    'reads INFO': "return #redis.call('INFO') > 0 and 30001",
}


def stats(node, *names):
    info = node.info('stats')
    return [int(info[name]) for name in names]


@pytest.mark.parametrize('body', BODIES)
@pytest.mark.parametrize('form', ['script', 'function', 'transaction'])
def test_a_short_script_that_has_written_gives_way_and_runs_once(slow, lab, form, body):
    node = lab.node(OPTIONS)
    text = "redis.call('GET', 'missing') redis.call('INCR', KEYS[1]) " + BODIES[body]
    node.call('FUNCTION', 'LOAD', f"#!lua name=lib\nredis.register_function('f', function(KEYS, ARGV) {text} end)")
    request = [('FCALL', 'f', 1, 'runs', 'he') if form == 'function' else ('EVAL', text, 1, 'runs', 'he')]
    if form == 'transaction':
        request = [('MULTI',), *request, ('EXEC',)]
    slow.prepare(node, 'held')
    if form != 'script':  # These can't be undone, so the server must know what they need.
        with node.connect() as client:
            client.call_all(request)
        node.call('DEL', 'runs')
    node.call('CONFIG', 'RESETSTAT')
    # A script that has sent a message and can't be undone keeps all commands waiting.
    has_listener = form == 'script' or body != 'computes its key'
    with node.connect() as client, node.connect() as listener:
        if has_listener:
            listener.call('SUBSCRIBE', '__keyspace@0__:runs')
        with slow.read(node, 'held'):
            for words in request:
                client.send(*words)
            for count in range(1, 6):
                assert node.call('INCR', 'free') == count
        replies = [client.read() for _ in request]
        assert replies[-1] in (30001, [30001])
        if has_listener:
            assert listener.read()[2] == b'incrby' and listener.is_silent(0.05)
    assert stats(node, 'keyspace_misses') == [1]
    assert node.call('GET', 'runs') == b'1'


def test_a_script_that_gives_way_reports_a_miss_once(slow, lab):
    node = lab.node({**OPTIONS, 'notify-keyspace-events': 'Km'})
    slow.prepare(node, 'held')
    with node.connect() as client, node.connect() as listener:
        listener.call('SUBSCRIBE', '__keyspace@0__:missing')
        with slow.read(node, 'held'):
            client.send('EVAL', "redis.call('GET', 'missing') " + BODIES['computes its key'], 0, 'he')
            for count in range(1, 6):
                assert node.call('INCR', 'free') == count
        assert client.read() == 30001
        assert listener.read()[2] == b'keymiss' and listener.is_silent(0.05)


@pytest.mark.parametrize('subscribe, publish', [('SUBSCRIBE', 'PUBLISH'), ('SSUBSCRIBE', 'SPUBLISH')])
def test_a_script_that_publishes_beside_a_slow_command_reaches_a_replica_once(slow, lab, subscribe, publish):
    primary, replica = lab.node({**OPTIONS, 'repl-diskless-sync-delay': 0}), lab.node()
    replica.follow(primary)
    with replica.connect() as listener, slow.read(primary, 'held'):
        listener.call(subscribe, 'news')
        primary.call('EVAL', f"redis.call('{publish}', 'news', redis.call('INCR', KEYS[1]))", 1, 'runs')
        primary.call('EVAL', f"redis.call('{publish}', 'news', 'without a write')", 0)
        assert [listener.read()[2] for _ in range(2)] == [b'1', b'without a write']
    assert replica.call('GET', 'runs') == b'1'
    assert 'cmdstat_eval' not in replica.info('commandstats')


def test_a_chain_of_blocked_moves_through_a_held_slot_holds_up_nobody_else(slow, lab):
    node = lab.node(OPTIONS)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for _ in range(4)]
        names = ['first', 'second', 'third', 'held']
        for client, source, destination in zip(clients, names, names[1:]):
            client.send('BLMOVE', source, destination, 'LEFT', 'RIGHT', 0)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '3', 'the clients are blocked')
        with slow.read(node, 'held'):
            clients[3].send('RPUSH', 'first', 'job')
            assert clients[2].is_silent(0.1)
            assert node.call('INCR', 'free') == 1
        assert [client.read() for client in clients] == [b'job', b'job', b'job', 1]
    assert node.call('LINDEX', 'held', -1) == b'job'


def test_script_kill_does_not_wait_for_a_slow_command(slow, lab):
    node = lab.node({**OPTIONS, 'busy-reply-threshold': 50}, workers=2)
    with node.connect() as looping, slow.read(node, 'held'):
        looping.send('EVAL', 'while true do end', 1, 'other')
        wait_for(lambda: node.call('SCRIPT', 'KILL') == b'OK', 'the script is killed')
        assert 'killed by user' in str(looping.read())
        assert node.call('INCR', 'free') == 1


def test_waiting_keys_commands_leave_the_threads_of_the_pool_free(slow, lab):
    node = lab.node(OPTIONS)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for _ in range(30)]
        with slow.read(node, 'held'):
            for client in clients:
                client.send('KEYS', 'h*')
            wait_for(lambda: stats(node, 'offloaded_requests_running', 'offloaded_requests_waiting') == [1, 30], 'all wait')
            assert node.call('EXISTS', *['free'] * 30000) == 0  # It is offloaded, too.
        assert [client.read() for client in clients] == [[b'held']] * 30


def test_a_request_that_returns_from_the_pool_counts_its_misses_and_events_once(lab):
    node = lab.node({**OPTIONS, 'notify-keyspace-events': 'Em', 'offload-threshold': 0})
    with node.connect() as listener:
        listener.call('SUBSCRIBE', '__keyevent@0__:keymiss')
        counts = []
        for threshold in 0, -1:
            node.call('CONFIG', 'SET', 'offload-threshold', threshold)
            node.call('CONFIG', 'RESETSTAT')
            assert node.call('XREAD', 'BLOCK', 10, 'STREAMS', 'stream', '$') is None
            assert node.call('BLPOP', 'list', 0.01) is None
            events = []
            while not listener.is_silent(0.1):
                events.append(listener.read()[2])
            counts.append((stats(node, 'keyspace_hits', 'keyspace_misses'), events))
    assert counts[0] == counts[1] and counts[0][1] != []
