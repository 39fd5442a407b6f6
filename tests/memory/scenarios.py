#!/usr/bin/python3
"""usage: tests/memory/scenarios.py [NAME...]

Large requests, slow clients and loads in a real control group of 128 MB with `maxmemory 75%`; as root.
No process may be killed, and no client that makes progress may be closed.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import resource
import socket
import sys
import time
import traceback

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system')]

import harness  # noqa: E402
from cgroup import Cgroup  # noqa: E402
from harness import wait_for  # noqa: E402
from resp import Connection, ReplyError, encode  # noqa: E402
from standby_pair import Pair  # noqa: E402

MB = 1 << 20
LIMIT = 128 * MB
PATIENCE_S = int(os.environ.get('DUNLIN_MEMORY_PATIENCE_S', 120))
PAGE = os.urandom(MB)
EVENT = ''.join('{"item":%d,"state":"shipped","active":true,"note":"left at the door"},' % i for i in range(28))
COMPRESSING = {'compress-values': 'yes', 'compress-values-idle-seconds': 1}
SCENARIOS = {}


def scenario(function):
    SCENARIOS[function.__name__] = function
    return function


class Run:
    def __init__(self, stack, name):
        self.stack = stack
        self.group = stack.enter_context(Cgroup(name, LIMIT))
        self.lab = harness.Lab(harness.Ports(), name)
        stack.push(lambda failure, *_: self.lab.close(failure is not None))

    def start(self, options=None, **kwargs):
        options = {'maxmemory': '75%', 'maxmemory-policy': 'volatile-lru', **(options or {})}
        self.node = self.group.start(self.lab.node(options, workers=4, start=False, **kwargs))
        self.client = self.connect()

    def connect(self, node=None):
        return self.stack.enter_context((node or self.node).connect(timeout=PATIENCE_S))

    def start_full(self, options=None):
        """Only the filling can be evicted."""
        self.start(options)
        self.client.call('HSET', 'page', 'html', PAGE, 'part', PAGE[:10000])
        self.client.call_all([['RPUSH', 'list', PAGE[:3000]]] * 1000)
        repeat(self.client, "'SET', n, ARGV[2], 'EX', 9999", 52000, PAGE[:2000])
        self.keys = self.client.call('DBSIZE')

    def evicted_mb(self):
        return (self.keys - self.client.call('DBSIZE')) * 2048 / MB

    def together(self, *jobs):
        with concurrent.futures.ThreadPoolExecutor(len(jobs)) as pool:
            for future in [pool.submit(job, self.connect()) for job in jobs]:
                future.result()

    def restart(self, options=None):
        keys = self.client.call('DBSIZE')
        self.node.kill()
        self.start(options, folder=self.node.folder)
        assert self.client.call('DBSIZE') == keys

    def is_served(self, *words):
        self.client.send(*words)
        reply = self.client.read()
        assert not isinstance(reply, ReplyError) or 'memory' in str(reply), reply
        return not isinstance(reply, ReplyError)

    def files_of(self, fill, options=None):
        """A folder that a server without a limit has saved."""
        node = self.lab.node(options)
        client = self.connect(node)
        fill(client)
        client.call('SAVE')
        node.kill()
        return node.folder


def repeat(client, words, count, value, first=0):
    for at in range(first, first + count, 200):
        client.call('EVAL', f'for n = ARGV[1], ARGV[1] + 199 do redis.call({words}) end', 0, at, value)


def expect(reply, *commands, times=5):
    def job(client):
        for _ in range(times):
            assert client.call_all(commands, batch=len(commands))[-1] == reply
    return job


# -- clients --

@scenario
def many_readers(run):
    run.start_full()
    read = ['HGET', 'page', 'html']
    run.together(*[expect(PAGE, read)] * 40)
    run.together(*[expect([PAGE], ['MULTI'], read, ['EXEC'])] * 40)
    run.together(*[expect(PAGE, ['EVAL', "return redis.call('HGET', KEYS[1], 'html')", 1, 'page'])] * 40)
    run.together(*[expect(PAGE[:10000], *[['HGET', 'page', 'part']] * 3000, times=1)] * 4)
    assert run.evicted_mb() < 4


@scenario
def pipeline_that_is_sent_before_it_is_read(run):
    run.start_full()
    run.client.call('SET', 'k', PAGE[:500])
    expect(PAGE[:500], *[['GET', 'k']] * 300000, times=1)(run.client)
    expect(PAGE[:500], *[['SET', 'other', PAGE[:10000]], ['GET', 'k']] * 6000, times=1)(run.client)
    assert run.evicted_mb() < 2


@scenario
def pipeline_that_is_read_with_pauses(run):
    run.start_full()
    run.client.call('SET', 'k', PAGE[:500])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sent = pool.submit(run.client.send_raw, encode('GET', 'k') * 1000000)
        for n in range(1000000):
            if n % 200000 == 0:
                time.sleep(0.5)
            assert run.client.read() == PAGE[:500]
        sent.result()
    assert run.evicted_mb() < 2


@scenario
def long_json_strings_with_escapes(run):
    string = '"%s"' % (('x' * 1022 + '\\n') * 12 * 1024)
    for text in string, '{%s:1}' % string:
        run.start_full({'maxmemory-policy': 'allkeys-lru'})
        try:
            run.client.call('JSON.SET', 'k', '$', text)
        except ReplyError as error:
            assert 'OOM' in str(error)
        run.node.kill()


@scenario
def many_short_values_are_inserted_into_a_json_array(run):
    values = [b'"%198d"' % n for n in range(100000)]
    run.start_full()
    run.client.call_all([['JSON.SET', 'k', '$', '[1,2]'], ['JSON.ARRINSERT', 'k', '$', 1, *values]])
    assert run.client.call('JSON.GET', 'k') == b'[1,%s,2]' % b','.join(values)


@scenario
def readers_beside_a_writer(run):
    run.start_full()
    run.together(*[expect([PAGE[:3000]] * 1000, ['LRANGE', 'list', 0, -1])] * 20,
                 expect(b'OK', ['LSET', 'list', 0, PAGE[:3000]], times=50))


@scenario
def readers_beside_a_script(run):
    run.start_full()
    fields = {b'%d' % n: PAGE[n:n + 300] for n in range(10000)}
    run.client.call_all(['HSET', 'hash', *pair] for pair in fields.items())
    readers = [run.connect() for _ in range(20)]
    for reader in readers:
        reader.call('CLIENT', 'NO-EVICT', 'ON')  # It stalls while the others are read.
        reader.send('HVALS', 'hash')
    wait_for(lambda: 'calls=20,' in run.node.info('commandstats').get('cmdstat_hvals', ''), 'all replies have begun')
    run.client.call('EVAL', "redis.call('DEL', ARGV[1])", 0, 'hash')
    assert all(sorted(reader.read()) == sorted(fields.values()) for reader in readers)


@scenario
def many_writers(run):
    run.start_full()
    run.together(*[expect(b'OK', ['SET', 'large', PAGE * 4], times=3)] * 24)
    run.together(*[expect([b'OK'] * 500, ['MULTI'], *[['SET', 'k', PAGE[:10000]]] * 500, ['EXEC'], times=1)] * 10)
    assert run.evicted_mb() < 20


@scenario
def large_requests(run):
    run.start_full()
    for words in (['SET', 'large', PAGE * 120], ['HSET', 'page', 'large', PAGE * 90], ['SETRANGE', 'large', 1, PAGE * 60],
                  ['HMGET', 'page', *['html'] * 120]):
        run.client.send(*words)
        reply = run.client.read()
        assert isinstance(reply, ReplyError) and reply.code == 'OOM' and run.evicted_mb() < 1
    assert run.client.call('HMGET', 'page', *['html'] * 30) == [PAGE] * 30 and run.evicted_mb() < 32
    assert run.client.call('SET', 'large', PAGE * 39) == b'OK' and run.evicted_mb() < 42
    assert run.client.call('DEL', 'large') == 1
    assert run.client.call('RPUSH', 'many', *[PAGE[:1000]] * 20000) == 20000


@scenario
def write_that_exceeds_maxmemory_evicts_nothing(run):
    run.start_full({'maxmemory': '50%'})
    assert not run.is_served('SET', 'large', PAGE * 70) and run.evicted_mb() < 1


@scenario
def long_command_in_a_transaction(run):
    run.start_full()
    expect([4600], ['MULTI'], ['RPUSH', 'k', *[PAGE[:10000]] * 4600], ['EXEC'], times=1)(run.client)


@scenario
def requests_that_almost_fit(run):
    for words, sizes in ((['SET', 'large'], range(84, 60, -1)), (['HSET', 'large', 'field'], range(84, 60, -1)),
                         (['SETRANGE', 'large', 1], range(56, 44, -1))):
        run.start_full()
        for size in sizes:
            run.client.send(*words, PAGE * size)
            if not isinstance(run.client.read(), ReplyError):
                break
            assert run.evicted_mb() < 2, size
        assert run.client.call('EXISTS', 'large') == 1
        run.node.kill()


@scenario
def requests_of_unknown_size(run):
    run.start_full()
    client = run.client
    client.send('EVAL', 'local t = {} for i = 1, 1e9 do t[i] = i .. ARGV[1] end', 0, PAGE[:1000])
    assert 'not enough memory' in str(client.read()) and run.evicted_mb() < 2
    for commands in ([['RPUSH', 'many', *[PAGE[:1000]] * 150000]], [['RPUSH', 'many', *[PAGE] * 92]],
                     [['MULTI'], *[['RPUSH', 'many', PAGE[:100000]]] * 1500, ['EXEC']]):
        for words in commands:
            client.send(*words)
        replies = [client.read() for _ in commands]
        assert isinstance(replies[-1], ReplyError) and 'OOM' in str(replies) and client.call('EXISTS', 'many') == 0
        # They don't announce their size, and each begins like one that must be served. A quarter of the limit stays.
        assert run.evicted_mb() < 66, run.evicted_mb()
    parts = [PAGE[n:n + 1 + n * 7 % 20000] for n in range(1500)]
    for commands in ([['RPUSH', 'many', *parts]], [['MULTI'], *[['RPUSH', 'many', part] for part in parts * 2], ['EXEC']]):
        client.call_all([['DEL', 'many'], *commands, *commands, ['PING']])
        assert run.client.call('LRANGE', 'many', -len(parts), -1) == parts


@scenario
def requests_of_half_the_limit(run):
    def pairs(size, megabytes):
        return [word for n in range(megabytes * MB // size) for word in (f'k{n}', PAGE[:size])]
    for words in (['RPUSH', 'k', *[PAGE[:1000]] * 79000], ['MSET', *pairs(100000, 76)], ['HSET', 'k', *pairs(2100, 60)],
                  ['RPUSH', 'k', *[PAGE] * 30, *[1] * 9999], ['HDEL', 'k', *pairs(1000, 70)], ['DEL', *pairs(1000, 60)],
                  ['PFADD', 'k', *pairs(1000, 70)], ['ARSET', 'k', 0, *pairs(10000, 60)], ['MSET', 'k', PAGE * 60, 'b', 1],
                  ['APPEND', 'k', PAGE * 60], ['SET', 'k' * 3000, (PAGE * 56)[1000:]]):
        run.start_full()
        assert run.is_served(*words), words[0]
        run.node.kill()


@scenario
def requests_are_in_memory_once(run):
    debug = {'enable-debug-command': 'yes', 'rdbcompression': 'no', 'list-compress-depth': 1}
    unlimited = run.connect(run.lab.node(debug))
    parts = [PAGE[n:n + 10000] for n in range(7000)]
    pairs = [word for pair in enumerate(parts) for word in pair]
    huge = PAGE * 70
    for words in (['XADD', 'k', 1, *pairs], ['HSETEX', 'k', 'FIELDS', 7000, *pairs, 'KEEPTTL'], ['HSET', 'k', *pairs[::-1]],
                  ['GEOADD', 'k', *[word for part in parts for word in (1, 2, part)]], ['MSET', *pairs[::-1], 'k', 1],
                  ['EVAL', "redis.call('SET', KEYS[1], ARGV[9] .. ARGV[#ARGV])", 1, 'k', *parts], ['ECHO', huge],
                  ['PUBLISH', 'k', huge], ['XADD', 'k', 1, 'f', huge, 'g', 1], ['HSET', 'k', 'f', huge, 'g', 1],
                  ['RPUSH', 'k', 1, huge, 2], ['LPUSH', 'k', 1, huge, 2], ['SADD', 'k', 1, huge, 2], ['ZADD', 'k', 1, huge, 2, 2],
                  ['ARSET', 'k', 0, 1, huge, 2]):
        run.start_full(debug)
        assert run.client.call(*words) == unlimited.call_all([['FLUSHALL'], words])[1], words[0]
        assert run.client.call('SAVE') == b'OK'
        run.node.kill()
        run.start(debug, folder=run.node.folder)
        digest = 'DEBUG', 'DIGEST-VALUE', 'k', parts[99]
        assert run.client.call(*digest) == unlimited.call(*digest), words[0]
        run.node.kill()


@scenario
def long_messages_reach_their_subscriber(run):
    run.start_full()
    subscriber = run.connect()
    subscriber.call('SUBSCRIBE', 'news')
    for megabytes in 8, 18, 30:
        assert run.client.call('PUBLISH', 'news', PAGE * megabytes) == 1 and subscriber.read()[2] == PAGE * megabytes


@scenario
def long_names_expire_and_are_evicted_with_their_effects(run):
    options = {'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0, 'enable-debug-command': 'yes'}
    name = PAGE * 17
    for policy, words, is_gone in (('volatile-lru', ['SET', name, 1, 'PX', 1], True),
                                   ('volatile-lru', ['HSETEX', 'k', 'PX', 1, 'FIELDS', 1, name, 1], True),
                                   ('volatile-random', ['SET', name, 1, 'EX', 999], False)):
        run.start({**options, 'repl-diskless-sync-delay': 0, 'maxmemory-policy': policy})
        run.client.call_all([['DEBUG', 'SET-ACTIVE-EXPIRE', 0], ['SELECT', 1], words, ['SELECT', 0]])
        replica = run.lab.node()
        replica.follow(run.node, PATIENCE_S)
        repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 36000 if is_gone else 200000, PAGE[:2000])
        run.client.call('DEBUG', 'SET-ACTIVE-EXPIRE', 1)
        if is_gone:
            wait_for(lambda: 'db1' not in run.node.info('keyspace'), 'it has expired', PATIENCE_S)
        run.node.kill()
        replica.kill()


@scenario
def write_that_grows_leaves_memory_for_its_effect(run):
    source = run.connect(run.lab.node())
    payload = source.call_all([*[['RPUSH', 'k', PAGE[:2000] + bytes(5000)]] * 10500, ['DUMP', 'k']])[-1]
    run.start({'appendonly': 'yes'})
    run.is_served('RESTORE', 'k', 0, payload)


@scenario
def output_of_a_long_request_for_other_clients(run):
    pairs = [word for n in range(140000) for word in (b'%60d' % n, PAGE[:330])]
    for words in ['PSUBSCRIBE', '*'], ['CLIENT', 'TRACKING', 'ON', 'BCAST']:
        run.start({'notify-keyspace-events': 'KEA'})
        for _ in range(4):
            run.connect().call_all([['HELLO', 3], words])
        assert run.is_served('MSET', *pairs) and run.client.call('DBSIZE') == 140000
        run.node.kill()


@scenario
def random_members_of_a_set_that_fills_the_server(run):
    run.start({'maxmemory': 0})
    for first in range(0, 10 ** 7, 20000):
        if int(run.node.info('memory')['mem_account_data']) < 100 * MB:
            run.client.call('SADD', 'k', *range(first, first + 20000))
    assert len(set(run.client.call('SRANDMEMBER', 'k', 500000))) == 500000


@scenario
def long_names(run):
    """Keys, channels and fields are copied for events, listeners and the choice of victims."""
    for commands in ([['SET', PAGE * 70, 1]], [['SET', PAGE * 45, 1]], [['PUBLISH', PAGE * 5, 1]], [['PUBLISH', 1, PAGE * 5]],
                     [['HSET', 'k', *[PAGE[n:n + 1000] for n in range(60000)]]],
                     [['CLIENT', 'TRACKING', 'ON'], ['GET', PAGE * 70]], [['WATCH', PAGE * 45], ['BLPOP', PAGE * 30, 0.1]],
                     [['SET', PAGE * 40, 1], *[['SET', n, PAGE] for n in range(150)]],
                     [['CONFIG', 'SET', 'masterauth', 'x' * 45 * MB]]):
        run.start({'notify-keyspace-events': 'KEASTIV', 'maxmemory-policy': 'allkeys-lru'})
        run.connect().call('PSUBSCRIBE', *['*' * n for n in range(1, 60)])
        for words in commands:
            run.is_served(*words)
        assert run.client.call('PING') == b'PONG'
        run.node.kill()


@scenario
def transactions_run_whole_or_not_at_all(run):
    """The allocator rounds these values up by a fifth."""
    for megabytes in range(110, 70, -6):
        run.start()
        run.client.call('MULTI')
        for _ in range(megabytes):
            run.is_served('RPUSH', 'k', *[PAGE[:4200]] * 248)
        run.client.send('EXEC')
        is_refused = isinstance(run.client.read(), ReplyError)
        assert run.client.call('LLEN', 'k') == (0 if is_refused else 248 * megabytes)
        run.node.kill()
    assert not is_refused


@scenario
def many_requests_of_unknown_size(run):
    run.start_full()
    run.together(*[expect(b'PONG', ['HSET', 'large', *[word for n in range(12) for word in (n, PAGE)]], ['DEL', 'large'],
                          ['PING'], times=1)] * 12)


@scenario
def transaction_that_stops_the_world_evicts(run):
    run.start_full({'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'})
    replica = run.lab.node({'enable-debug-command': 'yes'})
    replica.follow(run.node, PATIENCE_S)
    writes = [words for n in range(400) for words in (['SETRANGE', f'new{n}', 100000, 'x'], ['EXPIRE', f'new{n}', 1000])]
    run.client.call('CONFIG', 'SET', 'maxmemory-policy', 'volatile-ttl')  # It would take the new keys first.
    assert run.client.call_all([['MULTI'], *writes, ['EXISTS', 'new0', 'new1'], ['EXEC']])[-1][-1] == 2
    wait_for(lambda: replica.call('DEBUG', 'DIGEST') == run.client.call('DEBUG', 'DIGEST'), 'both have the same', PATIENCE_S)


@scenario
def keys_that_a_script_has_seen_are_not_evicted(run):
    grow = "for n = 1, 400 do redis.call('SETRANGE', 'new' .. n, 100000, 'x') end "
    script = ("redis.call('INCR', 'before') local listed = redis.call('KEYS', 'listed*') redis.call('INCR', 'after') " + grow +
              "return redis.call('EXISTS', KEYS[1], 'before', 'after', unpack(listed))")
    words = ['EVAL', script, 1, 'declared']
    for reply, *commands in ((5, words), ([[], 5, 1], ['MULTI'], ['KEYS', 'none'], words, ['EXISTS', 'queued'], ['EXEC'])):
        run.start_full({'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes', 'maxmemory-policy': 'volatile-ttl'})
        replica = run.lab.node({'enable-debug-command': 'yes'})
        replica.follow(run.node, PATIENCE_S)
        repeat(run.client, "'DEL', n", 1000, '', 51000)
        # The policy would take these first.
        run.client.call_all(['SET', key, 1, 'EX', 1000] for key in 'before after declared queued listed1 listed2'.split())
        expect(reply, *commands, times=1)(run.client)
        wait_for(lambda replica=replica: replica.call('DEBUG', 'DIGEST') == run.client.call('DEBUG', 'DIGEST'),
                 'both have the same', PATIENCE_S)
        run.node.kill()
        replica.kill()


@scenario
def large_write_with_copies(run):
    run.start_full({'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0, 'repl-diskless-sync-delay': 0})
    replica = run.lab.node()
    replica.follow(run.node, PATIENCE_S)
    run.client.call('SET', 'large', PAGE * 10)
    wait_for(lambda: replica.call('STRLEN', 'large') == 10 * MB, 'the replica has it', PATIENCE_S)
    assert run.node.info('stats')['sync_full'] == '1'


@scenario
def fast_publisher(run):
    """The publisher does not wait, so the burst has to fit beside the data."""
    run.start_full()
    subscribers = [run.connect() for _ in range(8)]
    for subscriber in subscribers:
        subscriber.call('SUBSCRIBE', 'news')

    def listen(_):
        for _ in range(1200):
            assert all(subscriber.read()[0] == b'message' for subscriber in subscribers)
            time.sleep(0.001)
    run.together(listen, expect(8, *[['PUBLISH', 'news', PAGE[:10000]]] * 100, times=12))


@scenario
def slow_subscriber_delays_no_write(run):
    run.start_full({'client-output-buffer-limit': 'pubsub 0 0 0'})
    subscriber, publisher = run.connect(), run.connect()
    subscriber.call('SUBSCRIBE', 'news')
    for _ in range(400):
        publisher.send_raw(encode('PUBLISH', 'news', PAGE[:10000]) * 10 + encode('SET', 'k', 1))
        assert b'wait=memory' not in run.client.call('CLIENT', 'LIST')
        replies = [publisher.read() for _ in range(11)]
    assert replies[0] == 0 and run.evicted_mb() < 2


@scenario
def connections_evict_keys(run):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    run.start_full()
    assert all(run.connect().call('PING') == b'PONG' for _ in range(9000))


@scenario
def connections_of_a_small_cache(run):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    run.group = run.stack.enter_context(Cgroup('small', 64 * MB))
    run.start_full()
    run.stack.callback(run.node.kill)
    assert all(run.connect().call('PING') == b'PONG' for _ in range(9990))


@scenario
def subscriptions_evict_keys(run):
    run.start_full()
    subscriber = run.connect()
    subscriber.call_all(['SUBSCRIBE', '%999d' % n] for n in range(15000))
    subscriber.call('RESET')
    wait_for(lambda: int(run.node.info('memory')['mem_bound_data']) == 96 * MB, 'data may grow again', PATIENCE_S)


@scenario
def stalled_readers(run):
    run.start_full()
    for _ in range(300):
        run.connect().send_raw(encode('HGET', 'page', 'part') * 200)
    wait_for(lambda: run.node.info('stats')['evicted_clients'] != '0', 'some are closed', PATIENCE_S)
    assert run.client.call('HGET', 'page', 'html') == PAGE
    assert run.evicted_mb() < 2


@scenario
def slow_readers(run):
    def read_slowly(client):
        client.send('HGET', 'page', 'html')
        left = MB
        while left > 0:
            piece = client.socket.recv(20000)
            assert piece
            left -= len(piece)
            time.sleep(0.1)
    run.start_full()
    run.together(*[read_slowly] * 24)
    assert run.evicted_mb() < 2


@scenario
def commands_that_grow_while_they_run(run):
    jobs = [PAGE[:1000]] * 30000
    for reply, *commands in (
            (1, ['COPY', 'jobs', 'copy']), (jobs, ['LPOP', 'jobs', len(jobs)]), (jobs, ['SORT', 'jobs', 'ALPHA']),
            (jobs[:15000], ['EVAL', "return redis.call('LRANGE', KEYS[1], 0, 14999)", 1, 'jobs']),
            (None, ['EVAL', "for i = 1, 400 do redis.call('RPUSH', KEYS[1], ARGV[1]) end", 1, 'new', PAGE[:80000]]),
            ([jobs, 1], ['MULTI'], ['LRANGE', 'jobs', 0, -1], ['DEL', 'jobs'], ['EXEC']),
            ([jobs], ['WATCH', 'jobs'], ['MULTI'], ['LRANGE', 'jobs', 0, -1], ['EXEC'])):
        run.start()
        repeat(run.client, "'RPUSH', 'jobs', ARGV[2]", len(jobs), jobs[0])
        repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 35000, PAGE[:2000])
        expect(reply, *commands, times=1)(run.client)
        assert run.client.call('DBSIZE') > 3000
        run.node.kill()


@scenario
def commands_that_lack_little_are_served(run):
    """Defragmentation recovers a little less than was evicted, and a few more keys free no page."""
    run.group = run.stack.enter_context(Cgroup('little', 64 * MB))
    for size in range(9 * MB, 13 * MB, MB // 3):
        run.start()
        run.stack.callback(run.node.kill)
        run.client.call('SET', 'k', (PAGE * 13)[:size])
        count = (47 * MB - int(run.node.info('memory')['mem_account_data'])) // 2100
        repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", count, PAGE[:2000])
        assert run.client.call('BITOP', 'NOT', 'new', 'k') == size
        run.node.kill()


@scenario
def moves_and_scans_need_no_spare_copy(run):
    for fill, words, reply in (([['RPUSH', 'k', PAGE * 10]], ['LMOVE', 'k', 'to', 'LEFT', 'LEFT'], PAGE * 10),
                               ([['SADD', 'k', PAGE * 18]], ['SSCAN', 'k', 0], [b'0', [PAGE * 18]]),
                               ([['SET', PAGE * 18, 1]], ['SCAN', 0, 'COUNT', 10 ** 6, 'MATCH', '?' * 9 + '*'],
                                [b'0', [PAGE * 18]])):
        run.start({'maxmemory-policy': 'noeviction'})
        run.client.call_all(fill)
        count = (95 * MB - int(run.node.info('memory')['mem_account_data'])) // 2100
        repeat(run.client, "'SET', n, ARGV[2]", count, PAGE[:2000])
        assert run.client.call(*words) == reply, words[0]
        run.node.kill()


@scenario
def many_transactions_that_read_and_write(run):
    run.start_full()
    run.together(*[expect([[PAGE] * 2, b'OK'], ['MULTI'], ['HMGET', 'page', 'html', 'html'], ['SET', 'k', 1], ['EXEC'])] * 40)


@scenario
def new_sketch_is_resident_at_once(run):
    """Later writes touch its pages without asking."""
    run.start()
    before = run.node.rss_bytes()
    run.client.call('CMS.INITBYDIM', 'k', 8 * MB, 1)
    assert run.node.rss_bytes() - before > 30 * MB


@scenario
def long_string_grows(run):
    run.start()
    run.client.call('SET', 'k', PAGE * 63)
    assert run.client.call('APPEND', 'k', PAGE * 3) == 66 * MB


@scenario
def only_writers_wait_while_a_deleted_value_is_saved(run):
    def read(client):
        wait_for(lambda: b'flags=b' in client.call('CLIENT', 'LIST'), 'a writer is put aside', PATIENCE_S)
    run.start()
    repeat(run.client, "'RPUSH', 'old', ARGV[2]", 80000, PAGE[:1000])
    run.client.call_all([['BGSAVE'], ['UNLINK', 'old']])
    run.together(read, *[expect(b'PONG', ['RPUSH', 'new', *[PAGE[:10000]] * 10], ['PING'], times=50)] * 16)
    wait_for(lambda: run.node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'the save ends', PATIENCE_S)
    assert run.node.info('persistence')['rdb_last_bgsave_status'] == 'ok'


@scenario
def transactions_of_half_the_limit(run):
    for size in 1900, 65000:
        run.start_full()
        count = 70 * MB // size
        writes = [['SET', f'k{n}', PAGE[:size]] for n in range(count)]
        expect([b'OK'] * count, ['MULTI'], *writes, ['EXEC'], times=1)(run.client)
        run.node.kill()


@scenario
def script_that_deletes_as_much_as_it_writes(run):
    run.start()
    repeat(run.client, "'SET', n, ARGV[2]", 180000, PAGE[:470])
    run.is_served('EVAL', "for n = 0, 179999, 8 do redis.call('DEL', n, n + 1, n + 2, n + 3, n + 4, n + 5, n + 6) "
                  "redis.call('SET', n, ARGV[1]) end", 0, PAGE[:3000])


@scenario
def values_that_do_not_fit_twice_are_dumped(run):
    for commands in ([['APPEND', 'k', PAGE]] * 75, [['BF.RESERVE', 'k', 0.01, 55 * MB]], [['CF.RESERVE', 'k', 64 * MB]]):
        run.start({'maxmemory-policy': 'noeviction'})
        run.client.call_all(commands)
        run.is_served('DUMP', 'k')
        run.is_served('EVAL', "return #redis.call('DUMP', KEYS[1])", 1, 'k')
        run.node.kill()


@scenario
def garbage_of_scripts_leaves_the_guaranteed_size(run):
    run.group = run.stack.enter_context(Cgroup('small', 64 * MB))
    run.start_full()
    run.stack.callback(run.node.kill)
    run.client.call_all([['SET', 'k', PAGE[:10 ** 6]], ['CONFIG', 'SET', 'maxmemory-policy', 'noeviction']])
    for _ in range(24):
        assert run.connect().call('EVAL', "return redis.call('GET', KEYS[1])", 1, 'k') == PAGE[:10 ** 6]
    assert int(run.node.info('memory')['mem_account_scripts']) < MB


@scenario
def cache_fills_beside_large_libraries(run):
    run.start()
    for n in range(190):
        run.client.call('FUNCTION', 'LOAD', f"#!lua name=a{n}\nlocal t = {{}} for i = 1, 5000 do t[i] = i end "
                        f"redis.register_function('f{n}', function() return #t end)")
    wait_for(lambda: int(run.node.info('memory')['mem_bound_data']) < 96 * MB, 'data leaves them their memory')
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 60000, PAGE[:2000])
    assert run.client.call('SET', 'k', PAGE * 7) == b'OK'


@scenario
def members_that_the_allocator_pads_are_copied_and_searched(run):
    run.start()
    for first in range(0, 5000, 200):
        repeat(run.client, "'GEOADD', 'k', 1, 1, n .. ARGV[2]", 200, PAGE[:16000], first)
        for words in ['COPY', 'k', 'new'], ['GEORADIUS', 'k', 1, 1, 9, 'km', 'STORE', 'new']:
            assert run.is_served(*words) or first > 1400
            run.client.call('DEL', 'new')


@scenario
def state_that_maxmemory_does_not_stop(run):
    script = "redis.call('DEL', 0) redis.call('SET', ARGV[1], 1)"
    for words in ['WATCH'], ['SUBSCRIBE'], ['ACL', 'SETUSER'], ['EVAL', script, 0]:
        run.start_full({'maxmemory': 0, 'maxmemory-policy': 'noeviction'})
        assert not all(run.is_served(*words, b'%d' % n + b'x' * 30000) for n in range(5000))
        assert run.node.call('PING') == b'PONG'
        run.node.kill()


@scenario
def short_scripts_run_whole_or_not_at_all(run):
    run.start_full({'maxmemory': 0, 'maxmemory-policy': 'noeviction'})
    script = "redis.call('LPOP', 'list') redis.call('RPUSH', 'done', ARGV[1])"
    served = sum(run.is_served('EVAL', script, 0, PAGE[:30000]) for _ in range(1000))
    assert served < 1000 and run.client.call_all([['LLEN', 'list'], ['LLEN', 'done']]) == [1000 - served, served]


@scenario
def administrative_commands_that_grow(run):
    run.start_full({'enable-debug-command': 'yes', 'slowlog-log-slower-than': 0, 'slowlog-max-len': 100000})
    run.client.call_all([['EXISTS', *[PAGE[:128]] * 31]] * 8000)
    for _ in range(14):
        run.connect().call('CLIENT', 'SETNAME', 'x' * MB)
    run.is_served('CLIENT', 'LIST')
    assert not run.is_served('DEBUG', 'POPULATE', 200000, 'k', 1000)


@scenario
def cache_without_maxmemory(run):
    run.start({'maxmemory': 0, 'maxmemory-policy': 'allkeys-lru'})
    repeat(run.client, "'SET', n, ARGV[2]", 80000, PAGE[:2000])
    assert run.client.call('DBSIZE') * 2048 > 100 * MB
    assert run.is_served('HSET', 'k', 'f', bytes(int(run.node.info('memory')['mem_request_size_guaranteed'])))


@scenario
def script_grows_beside_gaps_in_its_own_key(run):
    """Its heap asks hundreds of times, and no walk over the other keys can help."""
    run.start({'maxmemory': 0})
    repeat(run.client, "'ZADD', 'k', n % 2, n .. ARGV[2]", 64000, PAGE[:480])
    repeat(run.client, "'SET', n, ARGV[2]", 470000, PAGE[:100])
    run.client.send('EVAL', "return #redis.call('ZMPOP', 1, KEYS[1], 'MAX', 'COUNT', 32000)[2]", 1, 'k')
    run.client.read()
    threads = (path.read_text().split() for path in pathlib.Path(f'/proc/{run.node.process.pid}/task').glob('*/stat'))
    ticks = [(fields[1], int(fields[13]) + int(fields[14])) for fields in threads]
    evictor = dict(ticks)['(evictor)']
    assert evictor < sum(count for _, count in ticks) / 2, ticks


@scenario
def scripted_pop_whose_reply_does_not_fit_takes_nothing(run):
    run.start()
    repeat(run.client, "'RPUSH', 'k', ARGV[2]", 80000, PAGE[:1000])
    assert run.client.call('EVAL', "redis.pcall('LPOP', 'k', 70000) return redis.call('LLEN', 'k')", 0) == 80000


@scenario
def read_grows_beside_the_buffer_of_its_reply(run):
    """Its evictions leave gaps, and the buffer is written only afterwards."""
    run.start({'maxmemory-policy': 'volatile-random'})
    repeat(run.client, "'ZADD', 'k', 1, n .. ARGV[2]", 3400, PAGE[:8000])
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 130000, PAGE[:480])
    assert len(run.client.call('ZUNION', 2, 'k', 'k')) == 3400


@scenario
def read_takes_the_headroom_before_it_replies(run):
    """It is faster than the next review of the bounds."""
    for count in range(1200, 1500, 50):
        run.start({'maxmemory': 0})
        repeat(run.client, "'ZADD', 'k', 1, n .. ARGV[2]", 4800, PAGE[:4096])
        run.client.call_all(['SET', n, PAGE[:50000], 'EX', 9999] for n in range(count))
        run.is_served('ZDIFF', 1, 'k')
        run.node.kill()


@scenario
def script_dumps_and_restores_values_of_each_size(run):
    """The payload's buffer passes several size classes, each with less headroom."""
    run.start({'maxmemory-policy': 'noeviction'})
    for first in range(0, 8000, 400):
        repeat(run.client, "'RPUSH', 'k', ARGV[2]", 400, PAGE[:8100], first)
        run.client.send('EVAL', "redis.call('RESTORE', 'copy', 0, redis.call('DUMP', 'k'))", 0)
        assert run.client.call('DEL', 'copy') == 1 if run.client.read() is None else first > 2000


@scenario
def calls_of_a_large_script_wait_without_their_workers(run):
    def watch(client):
        wait_for(lambda: b'wait=memory' in client.call('CLIENT', 'LIST'), 'a call is put aside', PATIENCE_S)
    run.start()
    repeat(run.client, "'SET', n, ARGV[2]", 44000, PAGE[:2000])
    script = "local t = {} for i = 1, 9000 do t[i] = i .. ARGV[1] end return #t"
    run.together(watch, *[expect(9000, ['EVAL', script, 1, n, PAGE[:1000]], times=8) for n in range(12)])


@scenario
def huge_compact_values_become_tables(run):
    options = {f'{kind}-max-listpack-value': 200 * MB for kind in ('hash', 'set', 'zset')}
    for megabytes in 25, 66:
        huge = PAGE * megabytes
        for first, second in ((['HSET', 'k', 'f', huge], ['HEXPIRE', 'k', 99, 'FIELDS', 1, 'f']),
                              (['HSET', 'k', 'f', huge], ['HSET', 'k', *range(1200)]),
                              (['SADD', 'k', huge], ['SADD', 'k', *range(600)]),
                              (['ZADD', 'k', 1, huge], ['ZADD', 'k', *range(600)]),
                              (['ZADD', 'k', 1, huge], ['SORT', 'k', 'BY', 'nosort', 'LIMIT', 0, 0])):
            run.start(options)
            run.client.call(*first)
            assert run.is_served(*second) == (megabytes == 25), second[:3]
            run.node.kill()
    run.start({'set-max-intset-entries': 10 ** 7})
    run.client.call_all(['SADD', 'k', *range(first, first + 1000)] for first in range(0, 5 * 10 ** 6, 1000))
    assert not run.is_served('SADD', 'k', 'text')


@scenario
def expired_long_names_are_overwritten_and_read(run):
    names = [PAGE[n:n + 100000] for n in range(210)]
    pairs = [word for name in names for word in (name, 1)]
    for keys, words in ([PAGE * 20], ['SET', PAGE * 20, 1]), (names, ['MSET', *pairs]), (names, ['EXISTS', *names]):
        run.start({'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0, 'enable-debug-command': 'yes'})
        run.client.call_all([['DEBUG', 'SET-ACTIVE-EXPIRE', 0], *[['SET', key, 1, 'PX', 1] for key in keys]])
        repeat(run.client, "'SET', n, ARGV[2]", 34000 if words[0] == 'EXISTS' else 15000, PAGE[:2000])
        run.is_served(*words)
        run.node.kill()


@scenario
def one_write_reaches_thousands_of_clients(run):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    run.start_full()
    clients = [run.connect() for _ in range(3000)]
    for client in clients:
        client.send('XREAD', 'BLOCK', 0, 'STREAMS', 'events', '$')
    wait_for(lambda: run.node.info('clients')['blocked_clients'] == '3000', 'all are blocked', PATIENCE_S)
    run.client.call('XADD', 'events', 1, 'f', PAGE[:30000])
    assert all(client.read() == [[b'events', [[b'1-0', [b'f', PAGE[:30000]]]]]] for client in clients)
    for client in clients:
        client.call('SUBSCRIBE', 'news')
    run.client.call('PUBLISH', 'news', PAGE[:15000])
    assert all(client.read()[2] == PAGE[:15000] for client in clients)


@scenario
def crowd_of_stalled_readers_delays_no_other_client(run):
    run.start_full()
    for _ in range(60):
        reader = run.connect()
        reader.call('CLIENT', 'NO-EVICT', 'ON')  # The others must not depend on its end.
        reader.send_raw(encode('HMGET', 'page', *['part'] * 100) * 5)
    wait_for(lambda: run.client.call('CLIENT', 'LIST').count(b'wait=memory') > 30, 'they wait', PATIENCE_S)
    for value in PAGE[:50000], PAGE * 3:
        assert run.client.call('SET', 'k', value) == b'OK'
    assert run.client.call('HMGET', 'page', *['part'] * 5) == [PAGE[:10000]] * 5


@scenario
def unfinished_upload_delays_no_smaller_request(run):
    run.start_full()
    uploader = run.connect()
    uploader.call('CLIENT', 'NO-EVICT', 'ON')
    uploader.send_raw(encode('SET', 'upload', PAGE * 12)[:-MB])
    for _ in range(8):
        run.connect().send_raw(encode('CLIENT', 'NO-EVICT', 'ON') + encode('SET', 'upload', PAGE * 4)[:100000])
    assert run.client.call('SET', 'k', PAGE) == b'OK'


def stall(run, count, request):
    """Clients that will send this and never read. They can't be closed, so the others must not depend on their end."""
    for _ in range(count):
        client = run.connect()
        client.call('CLIENT', 'NO-EVICT', 'ON')
        client.socket.setblocking(False)
        yield client, memoryview(request)


@scenario
def stalled_crowds_delay_no_request_or_reply_of_the_guaranteed_size(run):
    read = ['HGET', 'page', 'html']
    for request in (encode(*read), encode('HMGET', 'page', *['html'] * 5), encode('SET', 'upload', PAGE * 12)[:-MB],
                    encode('EVAL', "return redis.call('HGET', 'page', 'html')", 0),
                    b''.join(encode(*words) for words in (['MULTI'], ['SET', 'k', 1], read, ['EXEC']))):
        run.start_full()
        crowd = dict(stall(run, 40, request))

        def is_stuck(crowd=crowd):
            for _ in range(50):
                for client, rest in crowd.items():
                    with contextlib.suppress(BlockingIOError):
                        while rest:
                            rest = crowd[client] = rest[client.socket.send(rest):]
                time.sleep(0.01)
            return run.client.call('CLIENT', 'LIST').count(b'wait=memory') > 10
        wait_for(is_stuck, 'they wait', PATIENCE_S)
        newcomer = run.connect()
        assert newcomer.call('HMGET', 'page', *['html'] * 7) == [PAGE] * 7
        assert newcomer.call('SET', 'k', PAGE * 7) == b'OK' and newcomer.call('EVAL', 'return 1', 0) == 1
        assert run.evicted_mb() < 48, run.evicted_mb()
        run.node.kill()


@scenario
def prompt_client_in_a_stalled_crowd_is_served(run):
    run.start_full()
    crowd = [client for client, _ in stall(run, 20, b'')]
    prompt = run.connect()
    for clients in crowd[:12], [prompt], crowd[12:]:
        for client in clients:
            client.send('HMGET', 'page', 'html', 'html')
        time.sleep(0.02)  # They queue in this order, before the first is found slow.
    assert prompt.read() == [PAGE] * 2


@scenario
def slow_readers_are_closed_for_a_prompt_client(run):
    """Their replies take all that is left, and no key can be evicted."""
    def trickle():
        for reader in readers:
            with contextlib.suppress(OSError):
                reader.socket.recv(4000)
        time.sleep(0.1)
    run.start_full()
    run.client.call('CONFIG', 'SET', 'maxmemory-policy', 'noeviction')
    readers = []
    for _ in range(40):
        readers.append(run.connect())
        readers[-1].send('HGET', 'page', 'html')
        readers[-1].socket.setblocking(False)
        trickle()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        reply = pool.submit(run.connect().call, 'HMGET', 'page', 'html', 'html')
        wait_for(lambda: trickle() or reply.done(), 'it is answered', PATIENCE_S)
        assert reply.result() == [PAGE] * 2
    assert run.node.info('stats')['evicted_clients'] != '0'


@scenario
def stalled_readers_of_a_list_delay_no_write(run):
    run.start()
    repeat(run.client, "'RPUSH', 'list', ARGV[2]", 7000, PAGE[:1000])
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 48000, PAGE[:2000])
    for words in ['LSET', 'list', 0, PAGE[:1000]], ['EVAL', "return redis.call('LTRIM', 'list', 0, 0)", 0]:
        readers = [run.connect() for _ in range(12)]
        for reader in readers:
            reader.call('CLIENT', 'NO-EVICT', 'ON')
            reader.send('LRANGE', 'list', 0, -1)
            reader.socket.recv(1, socket.MSG_PEEK)
        assert run.client.call(*words) == b'OK'
        assert all(reader.read() == [PAGE[:1000]] * 7000 for reader in readers)


@scenario
def stalled_reader_of_a_huge_list_costs_no_keys(run):
    run.start()
    repeat(run.client, "'RPUSH', 'list', ARGV[2]", 45000, PAGE[:1000])
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 30000, PAGE[:2000])
    run.keys, reader = run.client.call('DBSIZE'), run.connect()
    reader.send('LRANGE', 'list', 0, -1)
    reader.socket.recv(1, socket.MSG_PEEK)
    assert run.client.call('LSET', 'list', 0, 1) == b'OK' and run.evicted_mb() < 2


@scenario
def burst_of_large_writes_keeps_most_keys(run):
    run.start_full()
    run.together(*[expect(b'OK', ['SET', 'k', PAGE], times=2)] * 300)
    assert run.evicted_mb() < 48, run.evicted_mb()


@scenario
def stalled_consumers_do_not_stop_their_producer(run):
    run.start_full()
    for _ in range(100):
        run.connect().send('BLPOP', 'jobs', 0)
    wait_for(lambda: run.node.info('clients')['blocked_clients'] == '100', 'all are blocked', PATIENCE_S)
    assert all(run.client.call('RPUSH', 'jobs', PAGE) > 0 for _ in range(100))


@scenario
def stalled_readers_of_old_values_cost_few_keys_and_delay_no_plain_write(run):
    run.start_full()
    run.client.call('SET', 'old', PAGE * 6)
    crowd = dict(stall(run, 20, encode('SET', 'old', PAGE * 6, 'GET')))
    for _ in range(1000):  # Longer than a crowd waits for its slow members.
        for client, rest in crowd.items():
            with contextlib.suppress(BlockingIOError):
                crowd[client] = rest[client.socket.send(rest):]
        began = time.monotonic()
        assert run.client.call('SET', 'k', 1) == b'OK' and time.monotonic() < began + 2
        time.sleep(0.01)
    assert run.evicted_mb() < 40, run.evicted_mb()


@scenario
def bursts_of_writes_drop_no_replica(run):
    run.start_full({'repl-diskless-sync-delay': 0})
    replica = run.lab.node()
    replica.follow(run.node, PATIENCE_S)
    time.sleep(1.5)  # An idle replica acknowledges nothing new.
    run.together(*[expect(b'OK', ['SET', 'k', PAGE[:300000]], times=100)] * 40)
    run.node.wait_replicated(replica, timeout=PATIENCE_S)
    assert run.node.info('stats')['sync_full'] == '1'


@scenario
def woken_readers_wait_for_the_replies_of_others(run):
    run.start_full()
    readers = [run.connect() for _ in range(60)]
    for reader in readers:
        reader.send('XREAD', 'BLOCK', 0, 'STREAMS', 'events', '$')
    wait_for(lambda: run.node.info('clients')['blocked_clients'] == '60', 'all are blocked', PATIENCE_S)
    run.client.call('XADD', 'events', 1, 'f', PAGE * 3)
    with concurrent.futures.ThreadPoolExecutor(len(readers)) as pool:
        assert all(pool.map(lambda reader: reader.read() == [[b'events', [[b'1-0', [b'f', PAGE * 3]]]]], readers))


@scenario
def leaf_of_long_members_changes_while_it_is_saved(run):
    run.start({'rdb-key-save-delay': 5000000})
    run.client.call_all([['SET', 'first', 1], ['SELECT', 1]])
    for n in range(93):
        run.client.call('ZADD', 'k', n, PAGE[n:n - 200])
    run.client.call('BGSAVE')
    assert run.client.call('ZREMRANGEBYRANK', 'k', 1, 1) == 1 and run.client.call('ZCARD', 'k') == 92


@scenario
def crowd_of_transactions_of_the_guaranteed_size(run):
    run.start_full()
    run.together(*[expect([b'OK'] * 500, ['MULTI'], *[['SET', 'k', PAGE[:10000]]] * 500, ['EXEC'], times=1)] * 40)
    assert run.evicted_mb() < 32, run.evicted_mb()


@scenario
def guaranteed_size_in_short_arguments(run):
    size = LIMIT // 16 - 100
    numbers = range(10 ** 6, 10 ** 6 + size // 26 * 2)
    for words in ['RPUSH', 'k', *[1] * (size // 7)], ['SADD', 'k', *numbers], ['ZADD', 'k', *numbers], ['DEL', *numbers]:
        run.start_full({'maxmemory-policy': 'allkeys-lru'})
        assert len(encode(*words)) <= int(run.node.info('memory')['mem_request_size_guaranteed'])
        assert run.is_served(*words), words[0]
        run.node.kill()


@scenario
def requests_of_two_thirds_of_the_limit(run):
    parts = [b'"%9998d"' % n for n in range(83 * MB // 10000)]
    for words in (['XADD', 'k', 1, *[word for pair in enumerate(parts) for word in pair]], ['EVAL', 'return #ARGV', 0, *parts],
                  ['JSON.MSET', *[word for n, part in enumerate(parts) for word in (f'j{n}', '$', part)]],
                  ['JSON.ARRAPPEND', 'array', '$', *parts], ['TOPK.ADD', 'top', *parts]):
        run.start_full()
        run.client.call_all([['JSON.SET', 'array', '$', '[]'], ['TOPK.RESERVE', 'top', 5]])
        assert run.is_served(*words), words[0]
        for n in range(0, len(parts), 97) if words[0].startswith('JSON') else ():
            assert run.client.call('JSON.GET', *(['array', f'[{n}]'] if words[1] == 'array' else [f'j{n}'])) == parts[n]
        run.node.kill()


# -- other nodes --

@scenario
def standby_copies_a_value_that_does_not_fit_twice(run):
    run.start({'cluster-enabled': 'yes'})
    source = run.lab.cluster_node()
    clusters = [harness.Cluster([node]) for node in (source, run.node)]
    for node, cluster in zip((source, run.node), clusters):
        node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        cluster.wait_ok()
    writer = run.connect(source)
    repeat(writer, "'SET', n, ARGV[2]", 15000, PAGE[:2000])
    repeat(writer, "'RPUSH', 'list', ARGV[2]", 6000, PAGE[:10000])
    with Pair(run.lab, *clusters) as pair:
        pair.follow()
        wait_for(lambda: run.client.call('DBSIZE') == 15001, 'all keys are there', PATIENCE_S)
        pair.wait_current()


def start_source_of_move(run, own_options=None):
    """Returns the target, which has no memory limit."""
    options = {'cluster-enabled': 'yes', 'cluster-node-timeout': PATIENCE_S * 1000, 'enable-debug-command': 'yes'}
    run.start({**options, **(own_options or {})})
    run.client.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    target = run.lab.node(options)
    target.call('CLUSTER', 'MEET', '127.0.0.1', run.node.port)
    wait_for(lambda: all(b'state:ok' in node.call('CLUSTER', 'INFO') and target.id.encode() in node.call('CLUSTER', 'NODES')
                         for node in (target, run.node)), 'it has joined', PATIENCE_S)
    return target


def move_slot_of_k(run, target, midway=lambda: None):
    """Returns whether the slot has moved."""
    run.client.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 7629, 7629, 'NODE', target.id)
    midway()
    wait_for(lambda: any(end in run.node.log_text() for end in (': done', ': failed')), 'the move has ended', PATIENCE_S)
    return ': done' in run.node.log_text()


@scenario
def long_elements_move_to_another_node(run):
    for add in ('ZADD', 'k', 1), ('SADD', 'k'), ('HSET', 'k', None), ('RPUSH', 'k'), ('ARINSERT', 'k'), ('XADD', 'k', '*', 'f'):
        for megabytes, count in (1, 60), (6, 10), (28, 2):
            target = start_source_of_move(run)
            for n in range(count):
                run.client.call(*[n if word is None else word for word in add], (PAGE * megabytes)[200 + n:])
            digest = run.client.call('DEBUG', 'DIGEST-VALUE', 'k')
            has_moved = move_slot_of_k(run, target)
            assert has_moved or (megabytes == 28 and 'do not fit into' in run.node.log_text()), add
            assert (target if has_moved else run.node).call('DEBUG', 'DIGEST-VALUE', 'k') == digest, add
            run.node.kill()
            target.kill()


@scenario
def vector_set_with_long_names_moves(run):
    target = start_source_of_move(run)
    for n in range(40):
        run.client.call('VADD', 'k', 'VALUES', 2, n, 1, (PAGE * 2)[200 + n:])
    digest = run.client.call('DEBUG', 'DIGEST-VALUE', 'k')
    assert move_slot_of_k(run, target) and target.call('DEBUG', 'DIGEST-VALUE', 'k') == digest


@scenario
def large_writes_to_a_moving_slot(run):
    for words in ['SET', '{k}large', PAGE * 7], ['SET', '{k}large', PAGE * 14], ['ZREMRANGEBYRANK', 'k', -2, -2]:
        def write(words=words):
            wait_for(lambda: target.used_memory() > 6 * MB, 'the move has begun', PATIENCE_S)
            target.pause()
            try:
                run.client.send(*words)
                time.sleep(0.3)  # The write may wait for the target.
            finally:
                target.resume()
        target = start_source_of_move(run)
        run.client.call_all(['ZADD', 'k', n, PAGE[:200000] + b'%d' % n] for n in range(200))
        repeat(run.client, "'SET', '{other}' .. n, ARGV[2], 'EX', 9999", 30000, PAGE[:2000])
        # A target that is paused for too long ends the move.
        owner = target if move_slot_of_k(run, target, write) else run.node
        reply = run.client.read()
        if isinstance(reply, ReplyError):
            assert reply.code == 'MOVED', reply
        else:
            size = len(words[2]) if words[0] == 'SET' else 0
            assert owner.call('ZCARD', 'k') == 199 + (size > 0) and owner.call('STRLEN', '{k}large') == size
        run.node.kill()
        target.kill()


@scenario
def slot_with_long_names_is_deleted(run):
    options = {'cluster-enabled': 'yes', 'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0}
    for commands in [['CLUSTER', 'FLUSHSLOT', 7629]], [['CLUSTER', 'DELSLOTS', 7629], ['TRIMSLOTS', 'RANGES', 1, 7629, 7629]]:
        run.start(options)
        run.client.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        wait_for(lambda: b'cluster_state:ok' in run.client.call('CLUSTER', 'INFO'), 'it serves', PATIENCE_S)
        run.client.call_all([['SET', b'{k}' + PAGE * 27, 1], *[['SET', f'{{k}}{n}', 1] for n in range(999)]])
        repeat(run.client, "'SET', '{other}' .. n, ARGV[2]", 31000, PAGE[:2000])
        run.client.call_all(commands)
        wait_for(lambda: run.client.call('DBSIZE') == 31000, 'the keys are gone', PATIENCE_S)
        wait_for(lambda: run.client.call('CLUSTER', 'COUNTKEYSINSLOT', 7629) == 0, 'the slot is empty', PATIENCE_S)
        run.restart(options)
        run.node.kill()


@scenario
def replica_gets_writes_that_do_not_fit_beside_their_copies(run):
    primary = run.lab.node({'repl-diskless-sync-delay': 0})
    writer = run.connect(primary)
    repeat(writer, "'SET', n, ARGV[2]", 25000, PAGE[:2000])
    run.start({'appendonly': 'yes'})
    run.node.follow(primary, PATIENCE_S)
    for syncs, *commands in ((1, ['SET', 'k', PAGE * 8]), (2, ['SET', 'k', PAGE * 39]),
                             (3, ['MULTI'], ['COPY', 'k', 'copy'], ['DEL', 'copy'], ['EXEC'])):
        writer.call_all(commands)
        wait_for(lambda syncs=syncs: primary.info('stats')['sync_full'] == str(syncs), 'it synchronises', PATIENCE_S)
        wait_for(lambda: run.node.info('replication')['master_link_status'] == 'up', 'it has loaded', PATIENCE_S)
        primary.wait_replicated(run.node, timeout=PATIENCE_S)
        assert run.client.call('GET', 'k') == writer.call('GET', 'k')


@scenario
def replica_of_a_larger_primary(run):
    primary = run.lab.node({'repl-diskless-sync-delay': 0})
    run.start()
    run.node.follow(primary, PATIENCE_S)
    repeat(run.connect(primary), "'SET', n, ARGV[2]", 75000, PAGE[:2000])
    wait_for(lambda: run.node.info('memory')['mem_refusals'] != '0', 'it refuses the stream', PATIENCE_S)


@scenario
def replica_of_a_larger_primary_gets_a_burst(run):
    for commands in ((['SET', n, PAGE[:2000]] for n in range(75000)), (['SETRANGE', n, 100000, 'x'] for n in range(2000))):
        primary = run.lab.node({'repl-diskless-sync-delay': 0})
        run.start()
        run.node.follow(primary, PATIENCE_S)
        run.node.pause()  # It will get the stream in long pieces.
        run.connect(primary).call_all(commands)
        run.node.resume()
        wait_for(lambda: run.node.info('memory')['mem_refusals'] != '0', 'it refuses the stream', PATIENCE_S)
        run.node.kill()


@scenario
def crowd_of_forwarded_messages(run):
    port = run.lab.ports.take()
    start_source_of_move(run, {'cluster-forwarding-port': port})
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 52000, PAGE[:2000])
    run.keys = run.client.call('DBSIZE')
    clients = [run.stack.enter_context(Connection(port=port, timeout=PATIENCE_S)) for _ in range(100)]
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(expect(0, ['PUBLISH', 'news', PAGE * 2], times=2), clients))
    assert run.evicted_mb() < 32, run.evicted_mb()


@scenario
def message_of_another_node_does_not_fit(run):
    run.start({'cluster-enabled': 'yes'})
    run.client.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    other = run.lab.node({'cluster-enabled': 'yes'})
    other.call('CLUSTER', 'MEET', '127.0.0.1', run.node.port)
    wait_for(lambda: all(b'state:ok' in node.call('CLUSTER', 'INFO') for node in (other, run.node)), 'it has joined', PATIENCE_S)
    repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 52000, PAGE[:2000])
    other.call('PUBLISH', 'news', PAGE * 45)
    wait_for(lambda: run.client.call('INFO', 'memory').count(b'mem_refusals:1'), 'it refuses the packet', PATIENCE_S)
    assert run.is_served('PUBLISH', 'news', PAGE * 30)


@scenario
def keys_of_a_lost_slot_are_saved(run):
    run.start({'cluster-enabled': 'yes', 'lost-found-limit': '1gb'})
    run.client.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: b'cluster_state:ok' in run.client.call('CLUSTER', 'INFO'), 'it serves', PATIENCE_S)
    run.client.call('HSET', '{k}', 'f', PAGE * 20)
    run.client.call_all(['SET', f'{{k}}{n}', PAGE[:60000]] for n in range(1000))
    other = run.lab.node({'cluster-enabled': 'yes'})
    other.call('CLUSTER', 'SET-CONFIG-EPOCH', 9)
    other.call('CLUSTER', 'MEET', '127.0.0.1', run.node.port)
    wait_for(lambda: b'cluster_state:ok' in other.call('CLUSTER', 'INFO'), 'it has joined', PATIENCE_S)
    other.call('CLUSTER', 'SETSLOT', other.call('CLUSTER', 'KEYSLOT', 'k'), 'NODE', other.call('CLUSTER', 'MYID'))
    wait_for(lambda: 'They are in' in run.node.log_text(), 'the keys are in lost+found', PATIENCE_S)


# -- loading --

@scenario
def tables_that_grow_in_a_load_are_defragmented(run):
    options = {'maxmemory-policy': 'noeviction', 'busy-reply-threshold': PATIENCE_S * 1000}
    for words in "'SET', n, 1", "'SADD', n % 2000, 'm' .. n":
        run.start(options)
        assert not run.is_served('EVAL', f'for n = 1, 1e8 do redis.call({words}) end', 0)
        assert run.client.call('SAVE') == b'OK'
        run.restart(options)
        run.node.kill()


@scenario
def server_that_a_script_has_filled_starts_again(run):
    for options in {}, {'maxmemory': 0}:
        run.start(options)
        assert not run.is_served('EVAL', "for n = 1, 1e6 do redis.call('SET', n, ARGV[1]) end", 0, PAGE[:1000])
        assert run.client.call('SAVE') == b'OK'
        run.restart(options)
        run.node.kill()


@scenario
def largest_writes_load_from_the_append_only_file(run):
    """The file has the effects of a script, so its heap is not needed again."""
    options = {'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0}
    heap = "redis.call('SET', 'k', 1) local t = {} for n = 1, 800 do t[n] = n .. ARGV[1] end"
    endless = "for n = 1, 1e6 do redis.call('SET', 'k' .. n, ARGV[1]) end"
    for words in ['EVAL', heap, 0, PAGE[:100000]], ['EVAL', endless, 0, PAGE[:2100]], ['RPUSH', 'k', *[PAGE[:1000]] * 25000]:
        run.start_full(options)
        assert run.is_served(*words) or words[1] == endless
        written = sorted(run.client.call('KEYS', 'k*'))
        run.node.kill()
        run.start(options, folder=run.node.folder)
        assert written and sorted(run.client.call('KEYS', 'k*')) == written
        run.node.kill()


@scenario
def removal_of_a_long_member_loads_without_a_copy(run):
    options = {'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0}

    def fill(client):
        client.call('SADD', 'k', PAGE * 20)
        repeat(client, "'SET', n, ARGV[2]", 34000, PAGE[:2000])
        client.call('SREM', 'k', PAGE * 20)
    run.start({**options, 'maxmemory': 0}, folder=run.files_of(fill, options))
    assert run.client.call('DBSIZE') == 34000


@scenario
def document_changes_everywhere_while_it_is_saved(run):
    run.start({'rdb-key-save-delay': 5000000})
    run.client.call_all([['SET', 'first', 1], ['SELECT', 1], ['JSON.SET', 'k', '$', '[]']])
    repeat(run.client, "'JSON.ARRAPPEND', 'k', '$', ARGV[2]", 150000, '{"n":1,"text":"%s"}' % ('x' * 400))
    run.client.call('BGSAVE')
    try:
        run.client.call('JSON.SET', 'k', '$[*].n', 2)
    except ReplyError as error:
        assert 'OOM' in str(error)
    assert run.client.call('JSON.GET', 'k', '$[0,-1].n') in (b'[1,1]', b'[2,2]')


@scenario
def documents_load_without_room_for_their_text(run):
    for root, command, part in (('[]', 'ARRAPPEND', '[%s]' % ','.join(['false'] * 50 + ['"%s"' % ('x' * 900)])),
                                ('""', 'STRAPPEND', '"%s"' % ('a line\\n' * 140))):
        run.start()
        run.client.call('JSON.SET', 'k', '$', root)
        repeat(run.client, f"'JSON.{command}', 'k', '$', ARGV[2]", 72000, part)
        assert run.client.call('SAVE') == b'OK'
        run.node.kill()
        run.start(folder=run.node.folder)
        assert run.client.call('MEMORY', 'USAGE', 'k') > 64 * MB
        if root == '[]':  # A copy does not fit into memory either.
            assert run.client.call('JSON.MSET', 'k', '$[9]', 1, 'k', '$[0:2]', 1) == b'OK'
        run.node.kill()


@scenario
def huge_elements_are_saved_and_loaded(run):
    huge = PAGE * 39
    for words in (['HSET', 'k', 'field', huge], ['HSET', 'k', huge, 1], ['RPUSH', 'k', huge], ['SADD', 'k', huge],
                  ['ZADD', 'k', 1, huge]):
        run.start()
        run.client.call_all([['SELECT', 1], words, ['SELECT', 0]])  # So it is loaded last.
        repeat(run.client, "'SET', n, ARGV[2], 'EX', 9999", 30000, PAGE[:2000])
        assert run.client.call('SAVE') == b'OK'
        run.node.kill()
        run.start(folder=run.node.folder)
        assert run.client.call_all([['SELECT', 1], ['EXISTS', 'k']])[1] == 1
        run.node.kill()


@scenario
def huge_values_are_rewritten_without_a_preamble(run):
    options = {'appendonly': 'yes', 'aof-use-rdb-preamble': 'no'}
    for words in (['CMS.INITBYDIM', 'k', 17 * MB, 1], ['SETRANGE', 'k', 68 * MB, 'x']):
        run.start(options)
        run.client.call(*words)
        run.client.call('BGREWRITEAOF')
        wait_for(lambda: 'rewrite finished successfully' in run.node.log_text().partition('RDB format')[2], 'it is rewritten',
                 PATIENCE_S)
        run.node.kill()
        run.start(options, folder=run.node.folder)
        assert run.client.call('MEMORY', 'USAGE', 'k') > 68 * MB
        run.node.kill()


@scenario
def cache_whose_values_have_grown_loads_its_file(run):
    options = {'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0, 'maxmemory-policy': 'allkeys-random'}
    run.start(options)
    run.client.call_all(['SET', n, PAGE[:700 if n < 130000 else 3000]] for n in range(150000))
    keys = run.client.call('DBSIZE')
    run.node.kill()
    run.start(options, folder=run.node.folder)
    assert run.client.call('DBSIZE') > keys * 0.9


@scenario
def compressed_values_load(run):
    for words, options in (("'XADD', 'k', '*', 'json', ARGV[2]", COMPRESSING), ("'HSET', 'k', n, ARGV[2]", COMPRESSING),
                           ("'RPUSH', 'k', ARGV[2]", COMPRESSING), ("'RPUSH', 'k', ARGV[2]", {'list-compress-depth': 1})):
        run.start(options, folder=run.files_of(lambda client, words=words: repeat(client, words, 80000, EVENT)))
        assert run.client.call('DBSIZE') == 1
        run.node.kill()


@scenario
def long_strings_load(run):
    for value in (PAGE * 79, b''.join(os.urandom(700) + b'ab' * 162 for _ in range(1024)) * 79):
        run.start(folder=run.files_of(lambda client, value=value: client.call('SET', 'k', value)))
        assert run.client.call('GET', 'k') == value
        run.node.kill()


@scenario
def files_that_are_too_large(run):
    for words, options in (("'SET', n, ARGV[2]", {}), ("'SADD', 'k', n .. ARGV[2]", {}),
                           ("'SET', n, ARGV[2]", {'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0})):
        folder = run.files_of(lambda client, words=words: repeat(client, words, 80000, EVENT), options)
        try:
            run.start(options, folder=folder)
        except harness.StartFailed as error:
            assert 'ended with 1' in str(error) and 'needs at least' in str(error) and str(LIMIT) in str(error), error
        else:
            raise AssertionError('it has started')


@scenario
def replica_that_is_read(run):
    primary = run.lab.node({'repl-diskless-sync-delay': 0})
    run.start({**COMPRESSING, 'compress-values-idle-seconds': 600, 'maxmemory-policy': 'allkeys-lru'})
    run.node.follow(primary, PATIENCE_S)
    writer = run.connect(primary)
    for first in range(0, 8000, 200):
        repeat(writer, "'SET', n, ARGV[2]", 200, EVENT * 10, first)
        primary.wait_replicated(run.node, timeout=30)
    for first in range(0, 8000, 200):
        for _ in range(20):
            repeat(run.client, "'GETRANGE', n, 0, 0", 200, '', first)
    assert run.client.call('DBSIZE') == 8000


@scenario
def loaded_memory_is_reused(run):
    def resident():
        run.client.call('MEMORY', 'PURGE')
        return run.node.rss_bytes()
    run.start({'maxmemory': 0}, folder=run.files_of(lambda client: repeat(client, "'SET', n, ARGV[2]", 100000, PAGE[:560])))
    before = resident()
    repeat(run.client, "'DEL', n % 5 == 0 and 'none' or n", 100000, '')
    repeat(run.client, "'SET', n, ARGV[2]", 80000, PAGE[:560], 100000)
    assert resident() < before * 1.35


def main():
    failed = []
    for name in sys.argv[1:] or SCENARIOS:
        began = time.monotonic()
        try:
            with contextlib.ExitStack() as stack:
                run = Run(stack, name)
                SCENARIOS[name](run)
                peak = next(path for path in (pathlib.Path(run.group.folder, file) for file in
                                              ('memory.peak', 'memory.max_usage_in_bytes', 'memory.current')) if path.exists())
                print('%s: %.0f s, %s %d MB' % (name, time.monotonic() - began, peak.name, int(peak.read_text()) >> 20),
                      flush=True)
        except Exception:
            traceback.print_exc(-4)
            print(name, 'has failed', flush=True)
            failed.append(name)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
