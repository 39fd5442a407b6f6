"""A script locks the slots that it uses. Other commands and scripts run beside it, and each script stays atomic."""
import contextlib
import threading

import pytest

from harness import wait_for
from resp import ReplyError as Error
from resp import slot_of

WORKERS = 4
SPIN = "redis.log(redis.LOG_WARNING, 'running: ' .. ARGV[1]) while true do end"
PARALLEL_SPIN = "redis.call('GET', KEYS[1]) " + SPIN
SERIAL_SPIN = "redis.call('GET', ARGV[1]) " + SPIN
# With a fixed seed, the keys of these tests lie in different slots.
SEED = {'hash-seed': 'scripts'}

RATE_LIMITER = """
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return count <= tonumber(ARGV[1]) and 1 or 0"""

TOKEN_BUCKET = """
local key, capacity, per_second = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2])
local function now()
    local time = redis.call('TIME')
    return time[1] + time[2] / 1e6
end
local function save(bucket, tokens, at)
    redis.call('HSET', bucket, 'tokens', tokens, 'at', tostring(at))
    redis.call('EXPIRE', bucket, math.ceil(capacity / per_second))
end
local at = now()
local state = redis.call('HMGET', key, 'tokens', 'at')
local tokens = math.min(capacity, (tonumber(state[1]) or capacity) + math.max(0, at - (tonumber(state[2]) or at)) * per_second)
if tokens < 1 then return 0 end
save(key, tokens - 1, at)
return 1"""

SLIDING_WINDOW = """
for i, key in ipairs(KEYS) do
    redis.call('ZREMRANGEBYSCORE', key, '-inf', ARGV[2] - 60000)
    if redis.call('ZCARD', key) >= tonumber(ARGV[1]) then return 0 end
end
for i = 1, #KEYS do redis.call('ZADD', KEYS[i], ARGV[2], ARGV[3] .. math.random()) end
return 1"""

# A job queue builds the names of its jobs' keys from a prefix and an id.
ADD_JOB = """
local rcall = redis.call
local id = rcall('INCR', KEYS[1])
rcall('HSET', ARGV[1] .. id, 'number', ARGV[2])
rcall(id % 2 == 0 and 'LPUSH' or 'RPUSH', KEYS[2], id)
return id"""

TAKE_JOB = """
local id = redis.call('RPOPLPUSH', KEYS[1], KEYS[2])
if not id then return nil end
assert(redis.call('SET', ARGV[1] .. id .. ':lock', ARGV[2], 'NX'))
return {id, redis.call('HGET', ARGV[1] .. id, 'number')}"""

FINISH_JOB = """
local job = ARGV[1] .. ARGV[3]
assert(redis.call('GET', job .. ':lock') == ARGV[2] and redis.call('LREM', KEYS[1], -1, ARGV[3]) == 1)
redis.call('ZADD', KEYS[2], ARGV[4], redis.call('HGET', job, 'number'))
return redis.call('DEL', job, job .. ':lock')"""


def runs(node):
    stats = node.info('stats')
    return [int(stats['script_runs_' + kind]) for kind in ('parallel', 'serial', 'exclusive')]


def on_worker(node, worker, spare):
    """A connection that this worker serves. No script may be running yet.

    Other connections stay open in `spare`, because a server whose clients come and go quickly stops dealing them out in turn.
    """
    for _ in range(100):
        connection = node.connect()
        if connection.call('CLIENT', 'ID') % WORKERS == worker:
            return connection
        spare.enter_context(connection)
    raise AssertionError('worker %d gets no connection' % worker)


@contextlib.contextmanager
def clients(node, *workers):
    with contextlib.ExitStack() as stack:
        with contextlib.ExitStack() as spare:
            connections = [stack.enter_context(on_worker(node, worker, spare)) for worker in workers]
        yield connections


def start(node, connection, script, name, is_declared=True):
    connection.send('EVAL', script, *([1, name] if is_declared else [0]), name)
    wait_for(lambda: 'running: ' + name in node.log_text(), 'the script runs')


def answer(connection, *words):
    try:
        return connection.call(*words)
    except Error as error:
        return str(error)


def in_threads(node, works):
    """Each function gets a connection. Returns their results."""
    results = [None] * len(works)

    def run(index):
        try:
            with node.connect() as connection:
                results[index] = works[index](connection)
        except Exception as error:
            results[index] = error
    threads = [threading.Thread(target=run, args=(i,)) for i in range(len(works))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(90)
    assert not [result for result in results if isinstance(result, Exception)]
    return results


@pytest.mark.parametrize('is_cluster', [False, True])
def test_the_server_tells_how_scripts_ran(lab, is_cluster):
    node = (lab.cluster_node if is_cluster else lab.node)({'loglevel': 'verbose'})
    if is_cluster:
        node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    node.call('EVAL', RATE_LIMITER, 1, 'a', 5, 1000)
    node.call('EVAL', TOKEN_BUCKET, 1, 'b', 5, 1)
    node.call('EVAL', SLIDING_WINDOW, 2, '{c}1', '{c}2', 5, 0, 'x')
    assert runs(node) == [3, 0, 0]
    node.call('EVAL', ADD_JOB, 2, '{q}id', '{q}wait', '{q}', 1)
    assert runs(node) == [3, 1, 0] and 'in line 4 it uses a key that may not be an element of KEYS' in node.log_text()
    node.call('EVAL', "return redis.call('KEYS', '*')", 0)
    assert runs(node) == [3, 1, 1]
    # In a cluster, a script with a first line can't leave the slot of its keys.
    derived = "#!lua\nreturn redis.call('INCR', KEYS[1] .. ARGV[1])"
    node.call('EVAL', derived, 1, '{d}', 'x')
    assert runs(node) == ([4, 1, 1] if is_cluster else [3, 2, 1])
    if is_cluster:
        assert slot_of(b'd') != slot_of(b'dx')
        with pytest.raises(Error, match='do not hash to the same slot'):
            node.call('EVAL', derived, 1, 'd', 'x')


def test_others_are_served_while_scripts_run(lab):
    """The scripts never end, and nobody gets BUSY. Commands that need them to end hold up no worker."""
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    node.call('MSET', 'first', 1, 'second', 2, 'third', 3, 'free', 4)
    with clients(node, 0, 1, 2, *[3] * 8) as (first, second, third, other, leaver, *waiting):
        leaver.call('WATCH', 'first')
        start(node, first, PARALLEL_SPIN, 'first')
        start(node, second, PARALLEL_SPIN, 'second')
        start(node, third, SERIAL_SPIN, 'third', is_declared=False)
        for connection, words in zip(waiting, (('GET', 'first'), ('MSET', 'free', 0, 'third', 0), ('CONFIG', 'SET', 'hz', 5),
                                               ('EVAL', "return redis.call('GET', 'free')", 0), ('KEYS', '*'),
                                               ('EVAL', RATE_LIMITER, 1, 'second', 1, 1))):
            connection.send(*words)
        leaver.close()
        for count in range(5, 50):
            assert other.call('INCR', 'free') == count
        assert all(connection.is_silent(0.01) for connection in waiting)
    node.kill()


@pytest.mark.parametrize('listen, call', [
    (('SUBSCRIBE', 'news'), "'PUBLISH', 'news', 1"),
    (('SUBSCRIBE', '__keyevent@0__:set'), "'SET', 'first', 1"),
    (('GET', 'first'), "'SET', 'first', 1"),
], ids=['message', 'event', 'invalidation'])
def test_who_hears_of_a_script_sees_none_of_its_old_keys(lab, listen, call):
    """The script could still write any key, so whatever follows its push waits for its end."""
    node = lab.node({**SEED, 'busy-reply-threshold': 100, 'notify-keyspace-events': 'E$'}, workers=WORKERS)
    sha1 = node.call('SCRIPT', 'LOAD', RATE_LIMITER)
    with clients(node, 0, 1, 2) as (spinner, listener, reader):
        listener.call('HELLO', 3)
        listener.call('CLIENT', 'TRACKING', 'ON')
        listener.send(*listen)
        listener.read()
        start(node, spinner, "redis.call('GET', ARGV[1]) redis.call(%s) %s" % (call, SPIN), 'first', is_declared=False)
        for words in (('GET', 'free'), ('MGET', 'free', 'second'), ('EVALSHA', sha1, 1, 'free', 1, 1)):
            assert str(answer(reader, *words)).startswith('BUSY'), words
    node.kill()


def test_dbsize_does_not_count_in_the_middle_of_a_long_script(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 100}, workers=WORKERS)
    with clients(node, 0, 1) as (spinner, other):
        start(node, spinner, "redis.call('SET', KEYS[1], 1) for i = 1, 1e7 do end " + SPIN, 'first')
        # DBSIZE waits for no worker. Until the server is busy it answers 0, the count before the script.
        assert str(wait_for(lambda: answer(other, 'DBSIZE'), 'another answer than 0')).startswith('BUSY')
    node.kill()


def test_a_blocked_client_comes_before_those_who_wait_for_the_script(lab):
    """It needs a slot that the script has not locked."""
    node = lab.node(SEED, workers=WORKERS)
    script = "redis.call('LPUSH', KEYS[1], 'job') redis.log(redis.LOG_WARNING, 'running: first') for i = 1, 1e7 do end"
    with clients(node, 0, 1, 2, 3) as (pusher, blocked, *latecomers):
        blocked.send('BLMOVE', 'first', 'second', 'LEFT', 'LEFT', 0)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'it has blocked')
        start(node, pusher, script, 'first')
        for connection in latecomers:
            connection.send('LPOP', 'first')
        assert [connection.read() for connection in latecomers] == [None, None]
        assert blocked.read() == b'job'


def test_a_timeout_on_the_slot_of_a_script_holds_up_nobody(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    with clients(node, 0, 1, 1) as (spinner, blocked, other):
        blocked.send('BLPOP', 'first', 0.2)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1' or not blocked.is_silent(0.01), 'it has blocked')
        start(node, spinner, PARALLEL_SPIN, 'first')
        assert other.call('BLPOP', 'free', 0.3) is None
    node.kill()


def test_a_timeout_just_after_the_start_of_a_script_holds_up_nobody(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    with clients(node, 0, *[1] * 101) as (spinner, other, *blocked):
        for i, client in enumerate(blocked):
            client.send('BLPOP', 'first', 1 + i / 1000)
        assert blocked[0].read() is None
        start(node, spinner, PARALLEL_SPIN, 'first')
        assert other.call('BLPOP', 'free', 0.3) is None
    node.kill()


@pytest.mark.parametrize(('source', 'destination'), [('first', 'second'), ('second', 'first')])
def test_a_timeout_with_its_destination_in_a_script_holds_up_nobody(lab, source, destination):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    with clients(node, 0, 1, 1) as (spinner, blocked, other):
        blocked.send('BRPOPLPUSH', source, destination, 0.2)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1' or not blocked.is_silent(0.01), 'it has blocked')
        start(node, spinner, PARALLEL_SPIN, destination)
        assert other.call('BLPOP', 'free', 0.3) is None
    node.kill()


def test_a_series_read_times_out_while_another_command_waits_for_a_script(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    node.call('TS.ADD', 'free', 1, 5)
    with clients(node, 0, 1, 1) as (spinner, waiting, reader):
        start(node, spinner, PARALLEL_SPIN, 'first')
        waiting.send('GET', 'first')
        assert waiting.is_silent(0.05)
        assert [time for time, _ in reader.call('TS.READ', 'free', 0, 'BLOCK', 10, 2)] == [1]
    node.kill()


def test_a_series_read_that_times_out_on_the_slot_of_a_script_holds_up_nobody(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    with clients(node, 0, 1, 1) as (spinner, blocked, other):
        blocked.send('TS.READ', 'first', 0, 'BLOCK', 200, 1)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1' or not blocked.is_silent(0.01), 'it has blocked')
        start(node, spinner, PARALLEL_SPIN, 'first')
        assert other.call('BLPOP', 'free', 0.3) is None
    node.kill()


def test_a_series_read_whose_time_ends_during_a_script_is_answered_after_it(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 50}, workers=WORKERS)
    with clients(node, 0, 1, 2) as (spinner, blocked, other):
        blocked.send('TS.READ', 'first', 0, 'BLOCK', 200, 1)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1' or not blocked.is_silent(0.01), 'it has blocked')
        start(node, spinner, PARALLEL_SPIN, 'first')
        assert other.call('BLPOP', 'free', 0.3) is None
        other.call('SCRIPT', 'KILL')
        assert blocked.read() == []


def test_a_known_parallel_script_passes_a_serial_one_and_a_waiting_stop(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 0}, workers=WORKERS)
    sha1 = node.call('SCRIPT', 'LOAD', RATE_LIMITER)
    with clients(node, 0, 1, 1) as (spinner, stopper, other):
        start(node, spinner, SERIAL_SPIN, 'first')
        stopper.send('FLUSHALL')
        assert [other.call('EVALSHA', sha1, 1, 'free', 10, 10 ** 7) for _ in range(20)] == [1] * 10 + [0] * 10
    node.kill()


def test_only_those_who_need_a_slow_script_get_busy(lab):
    node = lab.node({**SEED, 'busy-reply-threshold': 100}, workers=WORKERS)
    with clients(node, 0, 1, 2, 2, 3) as (first, second, other, watcher, leaver):
        watcher.call('WATCH', 'first')
        watcher.call('MULTI')
        leaver.call('WATCH', 'second')
        # Once a script is over the threshold, only a known script with keys of its own can begin.
        node.call('SCRIPT', 'LOAD', PARALLEL_SPIN)
        start(node, second, SERIAL_SPIN, 'second', is_declared=False)
        start(node, first, PARALLEL_SPIN, 'first')
        leaver.send('UNWATCH')  # Before the threshold its worker waits for the slot, and must still be reachable.
        for words in (('GET', 'first'), ('GET', 'second'), ('MGET', 'free', 'second'), ('PING',), ('FLUSHALL',)):
            assert answer(other, *words).startswith('BUSY'), words
        assert other.call('INCR', 'free') == 1
        assert answer(watcher, 'EXEC').startswith('EXECABORT Transaction discarded because of: BUSY')
        for _ in range(2 * WORKERS):
            with node.connect() as newcomer:
                assert answer(newcomer, 'GET', 'first').startswith('BUSY')
        assert other.call('SCRIPT', 'KILL') == b'OK'
        for connection in (first, second):
            assert 'Script killed' in str(connection.read())
        assert other.call('MGET', 'first', 'second', 'free') == [None, None, b'1']


@pytest.mark.parametrize('can_be_undone', [False, True], ids=['in a transaction', 'alone'])
def test_a_script_that_waits_for_a_slow_one_goes_on_when_that_is_killed(lab, can_be_undone):
    """One that can be undone gets BUSY instead if the slow one has passed its time, and then leaves no trace."""
    node = lab.node({**SEED, 'busy-reply-threshold': 100}, workers=WORKERS)
    with clients(node, 0, 1, 2) as (spinner, writer, killer):
        for number, call in enumerate(("'SET', ARGV[2], 1", "'FLUSHDB'")):
            name = 'held%d' % number
            script = "redis.call('SET', KEYS[1], 1) redis.log(redis.LOG_WARNING, ARGV[1]) return redis.call(%s)" % call
            words = ('EVAL', script, 1, 'free', 'wrote %d' % number, name)
            node.call('DEL', 'free')
            if not can_be_undone:
                assert writer.call_all([('MULTI',), words]) == [b'OK', b'QUEUED']
            start(node, spinner, PARALLEL_SPIN, name)
            writer.send(*words if can_be_undone else ['EXEC'])
            wait_for(lambda: 'wrote %d' % number in node.log_text(), 'it has written')
            wait_for(lambda: answer(killer, 'SCRIPT', 'KILL') == b'OK', 'the other one is killed')
            assert 'Script killed' in str(spinner.read())
            reply = writer.read()
            if can_be_undone and reply != b'OK':
                assert reply.code == 'BUSY' and node.call('GET', 'free') is None
            else:
                assert reply == (b'OK' if can_be_undone else [b'OK'])


def test_replicas_get_the_writes_of_others_meanwhile(lab):
    """One of the scripts runs on the worker that serves the replica's link."""
    primary = lab.node({**SEED, 'busy-reply-threshold': 0, 'repl-diskless-sync-delay': 0}, workers=WORKERS)
    replica = lab.node()
    replica.follow(primary)
    primary.call('SET', 'free', 0)
    wait_for(lambda: replica.call('GET', 'free') == b'0', 'the stream flows')
    link = int(primary.call('CLIENT', 'LIST', 'TYPE', 'replica').split()[0].removeprefix(b'id='))
    with clients(primary, link % WORKERS, (link + 1) % WORKERS) as (spinner, writer):
        start(primary, spinner, PARALLEL_SPIN, 'first')
        writer.call('SET', 'free', 1)
        wait_for(lambda: replica.call('GET', 'free') == b'1', 'the write arrives')
    primary.kill()


def test_scripts_of_all_kinds_stay_atomic(lab):
    """Money moves between accounts, so the sum never changes: for readers, in snapshots, on the replica and in the log."""
    options = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
    node = lab.node({**options, 'appendonly': 'yes'}, workers=WORKERS)
    replica = lab.node(options)
    accounts = ['account:%d' % i for i in range(5)]
    node.call('MSET', *(word for account in accounts for word in (account, 0)))
    move = "redis.call('DECR', %s) for i = 1, 3000 do end %s return redis.call('INCR', %s)"
    node.call('FUNCTION', 'LOAD', "#!lua name=bank\nlocal calls = 0\nredis.register_function('move', function(keys, args) "
              "calls = calls + 1 redis.call('SET', 'calls', calls) %s end)" % (move % ('args[1]', '', 'args[2]')))
    declared = move % ('KEYS[1]', '', 'KEYS[2]')
    undeclared = move % ('ARGV[1]', '', 'ARGV[2]')
    rounds = 120

    def mover(*begin, in_multi=False):
        def work(connection):
            for i in range(rounds):
                words = (*begin, accounts[i % 5], accounts[(i * 3 + len(begin[1])) % 5])
                for command in ([('MULTI',), words, ('EXEC',)] if in_multi else [words]):
                    connection.call(*command)
        return work

    def reader(connection):
        total = "local sum = 0 for i = #ARGV, 1, -1 do sum = sum + redis.call('GET', ARGV[i]) end return sum"
        for i in range(rounds):
            assert sum(map(int, connection.call('MGET', *accounts))) == connection.call('EVAL', total, 0, *accounts) == 0
            connection.call('WATCH', *accounts)
            connection.call('UNWATCH')
            connection.call('SCAN', 0, 'COUNT', 1000)
            if i == rounds // 4:
                replica.call('REPLICAOF', '127.0.0.1', node.port)
            if i % 10 == 9 and linked():
                assert sum(map(int, replica.call('MGET', *accounts))) == 0

    def linked():
        return replica.info('replication').get('master_link_status') == 'up'

    in_threads(node, [mover('EVAL', declared, 2), mover('EVAL', declared + ' ', 2), mover('EVAL', undeclared, 0),
                      mover('EVAL', move % ('ARGV[1]', "redis.call('RANDOMKEY')", 'ARGV[2]'), 0), mover('FCALL', 'move', 0),
                      mover('FCALL', 'move', 0, in_multi=True), mover('EVAL', declared, 2, in_multi=True), reader])
    assert node.call('GET', 'calls') == b'%d' % (2 * rounds)
    assert min(runs(node)) >= rounds
    digest = node.call('DEBUG', 'DIGEST')
    wait_for(lambda: linked() and replica.call('DEBUG', 'DIGEST') == digest, 'the replica has the same data')
    node.call('DEBUG', 'LOADAOF')
    assert node.call('DEBUG', 'DIGEST') == digest


def test_a_job_queue_and_rate_limiters_give_the_same_results(lab, workers):
    node = lab.node(workers=workers)
    jobs = 100

    def add(first):
        return lambda connection: [connection.call('EVAL', ADD_JOB, 2, 'q:id', 'q:wait', 'q:', first + i) for i in range(jobs)]

    def process(token):
        def work(connection):
            while connection.call('ZCARD', 'q:done') < 2 * jobs:
                job = connection.call('EVAL', TAKE_JOB, 2, 'q:wait', 'q:active', 'q:', token)
                if job:
                    assert connection.call('EVAL', FINISH_JOB, 2, 'q:active', 'q:done', 'q:', token, job[0], 2 * int(job[1])) == 2
        return work

    def limit(name):
        return lambda connection: [sum(connection.call('EVAL', *words) for _ in range(40)) for words in (
            (RATE_LIMITER, 1, 'counter', 50, 10 ** 7), (TOKEN_BUCKET, 1, 'bucket', 60, 1e-5),
            (SLIDING_WINDOW, 2, 'window:1', 'window:2', 70, 0, name))]

    results = in_threads(node, [add(0), add(jobs), process('a'), process('b'), limit('a'), limit('b'), limit('c')])
    assert sorted(results[0] + results[1]) == list(range(1, 2 * jobs + 1))
    assert node.call('ZRANGE', 'q:done', 0, -1, 'WITHSCORES') == [b'%d' % n for i in range(2 * jobs) for n in (i, 2 * i)]
    assert sorted(node.call('KEYS', 'q:*')) == [b'q:done', b'q:id']
    assert [sum(counts) for counts in zip(*results[4:])] == [50, 60, 70]


def test_a_script_may_use_any_number_of_slots(lab):
    node = lab.node(workers=WORKERS)
    names = ['key:%d' % i for i in range(500)]
    node.call('EVAL', "for _, key in ipairs(KEYS) do redis.call('SET', key, 1) end", len(names), *names)
    assert node.call('EVAL', "return redis.call('DEL', unpack(ARGV))", 0, *names) == len(names)
    assert runs(node)[2] == 0


def test_all_workers_know_a_script_and_forget_it(lab):
    node = lab.node(workers=WORKERS)
    with clients(node, *range(WORKERS)) as connections:
        for forget in (lambda: node.call('SCRIPT', 'FLUSH'),
                       lambda: [connections[1].call('EVAL', 'return %d' % i, 0) for i in range(500)]):
            sha1 = connections[0].call('EVAL', "return redis.sha1hex(ARGV[1])", 0, "return redis.sha1hex(ARGV[1])")
            assert all(connection.call('EVALSHA', sha1, 0, 'x') for connection in connections)
            forget()
            assert all(answer(connection, 'EVALSHA', sha1, 0, 'x').startswith('NOSCRIPT') for connection in connections)
        connections[0].call('EVAL', 'math.randomseed(7)', 0)
        draws = [connection.call('EVAL', 'return math.random(1000000)', 0) for connection in connections[1:]]
        assert draws == [266445, 682036, 265491]


def test_a_key_does_not_expire_before_a_running_script_reaches_it(lab):
    node = lab.node(workers=WORKERS)
    script = """local function now() local time = redis.call('TIME') return time[1] * 1000 + time[2] / 1000 end
        if now() >= tonumber(ARGV[2]) then return 'began too late' end
        local began = os.clock()
        while os.clock() < began + 0.6 do end
        return redis.call('GET', ARGV[1])"""
    seconds, micros = map(int, node.call('TIME'))
    deadline = seconds * 1000 + micros // 1000 + 100
    node.call('SET', 'k', 'v', 'PXAT', deadline)
    assert node.call('EVAL', script, 0, 'k', deadline) in (b'v', b'began too late')


def test_new_scripts_do_not_starve_an_offloaded_one(lab):
    """A script with a new text runs on its worker, and a known slow one is offloaded. All need the serial lock."""
    node = lab.node(SEED, workers=8)
    text = "redis.call('GET', 'key' .. %d) local began = os.clock() while os.clock() < began + 0.004 do end return %d"
    answered, is_over = [], threading.Event()

    def send_new_scripts(connection, number):
        while not is_over.is_set() and len(answered) < 600:
            answered.append(connection.call('EVAL', text % (number, len(answered)), 0))

    repeating = node.connect()
    threads = [threading.Thread(target=send_new_scripts, args=(node.connect(), number)) for number in (1, 2, 3)]
    for _ in range(3):
        repeating.call('EVAL', text % (0, 0), 0)
    for thread in threads:
        thread.start()
    try:
        wait_for(lambda: len(answered) > 5, 'the new scripts run', every=0.002)
        for _ in range(3):
            before = len(answered)
            repeating.call('EVAL', text % (0, 0), 0)
            assert len(answered) - before < 150
    finally:
        is_over.set()
        for thread in threads:
            thread.join(60)
    assert int(node.info('stats')['offloaded_requests']) >= 3
