"""What a `refuse` budget admits: scripts, moves, keys that a command does not name, and large requests."""
import concurrent.futures

import pytest
from test_budgets import MB, REFUSAL, VALUE, assert_exact, budgets, existing, leave_room, run_away, start, write

from forwarding import error_of, pipeline
from harness import wait_for
from resp import ReplyError

LIMIT = 128 << 10
PUSH = 'return redis.call("RPUSH", KEYS[1], ARGV[1])'


def is_refusal(reply):
    return isinstance(reply, ReplyError) and str(reply).startswith(REFUSAL % 'a:*')


def use(node):
    return budgets(node)[0]['bytes']


@pytest.fixture
def full(lab):
    node = start(lab, 'a:* 128kb refuse b:* 1mb refuse')
    run_away(node.connect(), lambda i: ('RPUSH', 'a:jobs', '%04d' % i + VALUE), 10)
    return node


# -- scripts --

FIRST_STEPS = ['redis.call("INCR", "count")', 'redis.call("EXPIRE", KEYS[1], 1000)', 'redis.call("DEL", "a:missing")',
               'redis.call("LREM", KEYS[1], 1, "missing")', 'redis.call("PUBLISH", "news", 1)',
               'redis.call("EXPIRE", KEYS[1], 1000) redis.call("PERSIST", KEYS[1])',
               'redis.call("SET", "b:old", 2) redis.call("HSET", "b:new", 1, 1)']


def test_a_producer_is_refused_and_changes_nothing_whatever_it_does_first(full, lab):
    replica = start(lab, '')
    full.call('SET', 'b:old', 1)
    full.call('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
    replica.follow(full)
    connection, subscriber = full.connect(), full.connect()
    subscriber.call('SUBSCRIBE', 'news')
    digest = full.call('DEBUG', 'DIGEST')
    for number, step in enumerate(FIRST_STEPS):
        for body in (step + ' ' + PUSH, step + ' redis.pcall("RPUSH", ARGV[2], ARGV[1]) return 1'):
            name = 'f%d_%d' % (number, len(body))
            connection.call('FUNCTION', 'LOAD',
                            '#!lua name=%s\nredis.register_function("%s", function(KEYS, ARGV) %s end)' % (name, name, body))
            for words in (['EVAL', body], ['FCALL', name]):
                words += [1, 'a:jobs', VALUE, 'a:undeclared']
                alone, *_, (_, queued) = pipeline(connection, [words, ['MULTI'], ['DEL', 'missing'], words, ['EXEC']])
                assert is_refusal(alone) and is_refusal(queued), body
    assert full.call('DEBUG', 'DIGEST') == digest and full.call('TTL', 'a:jobs') == -1
    full.call('PUBLISH', 'news', 'last')
    assert subscriber.read()[2] == b'last'
    full.wait_replicated(replica)
    assert replica.call('DEBUG', 'DIGEST') == digest
    assert_exact(full)


def test_a_refusal_does_not_concern_other_runs_of_the_script(full):
    script = 'redis.call("INCR", ARGV[1] .. ":id") return redis.call("RPUSH", ARGV[2], 1)'
    replies = pipeline(full.connect(), [('EVAL', script, 0, 'b', key) for key in ('a:jobs', 'b:jobs') * 3])
    assert all(map(is_refusal, replies[::2])) and replies[1::2] == [1, 2, 3]
    assert full.call('GET', 'b:id') == b'3'


@pytest.mark.parametrize('flush', ['FLUSHDB', 'FLUSHALL'])
def test_a_script_that_is_undone_after_a_flush_gets_its_indexes_back(full, flush):
    full.call('FT.CREATE', 'shop', 'PREFIX', 1, 'b:', 'SKIPINITIALSCAN', 'SCHEMA', 'name', 'TAG')
    full.call('HSET', 'b:1', 'name', 'tea')
    script = f'redis.call("{flush}") for i = 1, 400 do redis.call("RPUSH", KEYS[1], ARGV[1]) end'
    assert is_refusal(pipeline(full.connect(), [('EVAL', script, 1, 'a:other', VALUE)])[0])
    assert full.call('FT._LIST') == [b'shop']
    wait_for(lambda: full.call('FT.SEARCH', 'shop', '@name:{tea}', 'NOCONTENT') == [1, b'b:1'], 'the key is indexed')


def test_a_script_that_cannot_be_undone_is_finished(full):
    script = 'redis.call("SWAPDB", 2, 3) ' + PUSH
    assert full.call('EVAL', script, 1, 'a:other', 1) == 1


SWAP = 'redis.call("DEL", "a:tiny") redis.call("SET", "a:tiny", 1) redis.call("SET", KEYS[1], ARGV[1]) '
GREEDY = {
    'after a pop': lambda i, value: ('EVAL', SWAP.replace('"DEL"', '"GETDEL"'), 1, 'a:%d' % i, value),
    'after a removal': lambda i, value: ('EVAL', SWAP, 1, 'a:%d' % i, value),
    'before an error': lambda i, value: ('EVAL', SWAP + 'error("late")', 1, 'a:%d' % i, value),
    'with allow-oom': lambda i, value: ('EVAL', '#!lua flags=allow-oom\n' + PUSH, 1, 'a:%d' % i, value),
}


@pytest.mark.parametrize('kind', GREEDY)
def test_scripts_stop_at_the_reserve(full, kind):
    connection, base = full.connect(), use(full)
    connection.call('EVAL', '#!lua flags=allow-oom\nreturn redis.call("SET", KEYS[1], 1)', 1, 'a:tiny')
    for first, value, share in ((0, VALUE, 1.5), (1000, 'x' * 200, 2 if kind == 'after a pop' else 1.5)):
        replies = pipeline(connection, [GREEDY[kind](first + i, value) for i in range(700)])
        assert (not is_refusal(replies[0]) or (first, share) == (1000, 1.5)) and is_refusal(replies[-1])
        assert share * base - 2000 < use(full) <= share * base
        assert full.call('EXISTS', 'a:tiny', 'a:%d' % (first + 699)) == 1
    assert_exact(full)


TAKE = '''local job = redis.call("RPOPLPUSH", KEYS[1], KEYS[2])
          if job then redis.call("SET", KEYS[3], "token") redis.call("XADD", KEYS[4], "MAXLEN", 50, "*", "event", "active") end
          return job'''
FINISH = 'redis.call("DEL", KEYS[2]) redis.call("LPOP", KEYS[1]) return redis.call("HINCRBY", KEYS[3], "done", 1)'


@pytest.mark.parametrize('obstacle', ['a lower budget', 'a greedy script', 'a producer that trims'])
def test_consumers_that_write_bookkeeping_drain_a_queue(full, obstacle):
    connection, count = full.connect(), full.call('LLEN', 'a:jobs')
    if obstacle == 'a lower budget':
        full.call('CONFIG', 'SET', 'memory-budgets', 'a:* 1kb refuse')
    elif obstacle == 'a greedy script':
        run_away(connection, lambda i: GREEDY['with allow-oom'](i, VALUE))
    else:
        connection.call('EVAL', '#!lua flags=allow-oom\nreturn redis.call("SET", KEYS[1], 1)', 1, 'a:tiny')
        run_away(connection, lambda i: GREEDY['after a removal'](i, 'x' * 200))
    for done in range(1, count + 1):
        assert connection.call('EVAL', TAKE, 4, 'a:jobs', 'a:active', 'a:lock', 'a:events') is not None
        assert connection.call('EVAL', FINISH, 3, 'a:active', 'a:lock', 'a:meta') == done
    assert full.call('EXISTS', 'a:jobs', 'a:active') == 0


def test_a_script_renews_a_lock_in_a_full_budget(lab):
    node = start(lab, 'a:* 128kb refuse')
    node.call('SET', 'a:lock', 'token', 'EX', 100)
    run_away(node.connect(), lambda i: ('RPUSH', 'a:jobs', VALUE), 10)
    renew = 'return redis.call("SET", KEYS[1], ARGV[1], "EX", 1000)'
    replies = pipeline(node.connect(), [('EVAL', renew, 1, key, value)
                                        for key, value in (('a:lock', 'token'), ('a:lock', 'x' * 200), ('a:new', 'token'))])
    assert replies[0] == b'OK' and all(map(is_refusal, replies[1:])) and node.call('TTL', 'a:lock') > 100


def test_a_change_of_another_entry_grants_no_new_reserve(full):
    connection, base = full.connect(), use(full)
    for size in range(2, 6):
        pipeline(connection, [GREEDY['with allow-oom'](1000 * size + i, VALUE) for i in range(300)])
        full.call('CONFIG', 'SET', 'memory-budgets', 'a:* 128kb refuse b:* %dmb refuse' % size)
    assert base < use(full) <= 1.5 * base


# -- growth that arguments do not show --

MOVES = {
    'RENAME': lambda i: [('SET', 'new', VALUE), ('RENAME', 'new', 'a:%d' % i)],
    'LMOVE': lambda i: [('RPUSH', 'new', VALUE), ('LMOVE', 'new', 'a:%d' % i, 'LEFT', 'LEFT')],
    'SMOVE': lambda i: [('SADD', 'new', VALUE), ('SMOVE', 'new', 'a:%d' % i, VALUE)],
    'MOVE': lambda i: [('SELECT', 1), ('SET', 'a:%d' % i, VALUE), ('MOVE', 'a:%d' % i, 0)],
}


@pytest.mark.parametrize('kind', MOVES)
@pytest.mark.parametrize('is_transaction', [False, True])
def test_moves_into_a_budget_stop_at_the_reserve(lab, kind, is_transaction):
    node = start(lab, 'db=0 a:* 128kb refuse')
    steps = [[('MULTI',), *MOVES[kind](i), ('EXEC',)] if is_transaction else MOVES[kind](i) for i in range(400)]
    pipeline(node.connect(), [words for step in steps for words in step])
    assert LIMIT < use(node) < 1.55 * LIMIT
    assert node.call('RENAME', 'a:0', 'a:renamed') == b'OK'


def test_a_sample_is_refused_for_the_destination_of_a_rule(lab):
    node = start(lab, '')
    connection = node.connect()
    connection.call_all([('TS.CREATE', 'raw'), ('TS.CREATE', 'a:sum'), ('TS.CREATERULE', 'raw', 'a:sum', 'AGGREGATION', 'sum', 1),
                         ('SET', 'a:filler', VALUE * 2), ('CONFIG', 'SET', 'memory-budgets', 'a:* 1kb refuse')])
    for words in (['TS.ADD', 'raw', 1, 1], ['TS.MADD', 'raw', 1, 1], ['TS.INCRBY', 'raw', 1],
                  ['EVAL', 'return redis.call("TS.ADD", KEYS[1], 1, 1)', 1, 'raw']):
        assert error_of(connection, *words).startswith(REFUSAL % 'a:*')
    assert "budget 'a:*'" in str(pipeline(connection, [['MULTI'], ['TS.ADD', 'raw', 1, 1], ['EXEC']])[-1])
    assert connection.call('TS.RANGE', 'raw', '-', '+') == []
    assert connection.call('TS.DELETERULE', 'raw', 'a:sum') == b'OK' and connection.call('TS.ADD', 'raw', 1, 1) == 1


def test_a_series_is_charged_for_the_index_of_its_labels(lab):
    node = start(lab, 'a:* 2mb refuse')
    before = int(node.info('memory')['mem_account_data'])
    run_away(node.connect(), lambda i: ('TS.ADD', 'a:%d' % i, 1, 1, 'LABELS', *(w for n in 'vwxyz' for w in (n, '%024d' % i))))
    assert 0.8 < (int(node.info('memory')['mem_account_data']) - before) / use(node) < 1.2
    assert_exact(node)


def test_an_offset_cannot_create_a_value_beyond_the_budget(lab):
    node = start(lab, 'a:* 3mb refuse')
    connection = node.connect()
    assert connection.call('SETRANGE', 'a:1', 2 * MB, 'x') == 2 * MB + 1
    for words in (['SETRANGE', 'a:1', 4 * MB, 'x'], ['SETBIT', 'a:2', 16 * MB, 1], ['BITFIELD', 'a:2', 'SET', 'u8', 16 * MB, 1]):
        assert error_of(connection, *words) == REFUSAL % 'a:*'
    assert connection.call('SETRANGE', 'a:1', 2 * MB, 'y') == 2 * MB + 1 and node.call('DBSIZE') == 1


# -- large requests --

def test_a_refused_request_evicts_nothing(lab):
    node = start(lab, 'a:* 128kb refuse cache:* 4mb evict')
    connection, large = node.connect(), 'x' * 2 * MB
    run_away(connection, lambda i: ('SET', 'a:%d' % i, VALUE))
    write(node, 'cache:', 2000)
    leave_room(node, MB // 2)
    for commands in ([['SET', 'a:large', large]], [['MSET', 'other', large, 'a:small', 1]],
                     [['EVAL', 'return redis.call("SET", ARGV[2], ARGV[1])', 0, large, 'a:large']],
                     [['MULTI'], ['SET', 'other', large], ['SET', 'a:small', 1], ['EXEC']]):
        assert any(map(is_refusal, pipeline(connection, commands)))
        assert existing(node, 'cache:', 2000) == 2000


LARGE_REQUESTS = {
    'a transaction': lambda n, value: [('MULTI',), ('HSET', 'job:%d' % n, 1, value), ('SET', 'a:%d' % n, 1), ('EXEC',)],
    'MSET': lambda n, value: [('MSET', 'job:%d' % n, value, 'a:%d' % n, 1)],
    'a script': lambda n, value: [('EVAL', 'redis.call("SET", KEYS[1], 1) redis.call("SET", KEYS[2], ARGV[1])', 2,
                                   'a:%d' % n, 'job:%d' % n, value)],
    'an overwrite': lambda n, value: [('SET', 'b:%d' % n, value)],
}


@pytest.mark.parametrize('kind', LARGE_REQUESTS)
def test_concurrent_requests_are_not_refused_by_a_budget_with_room(lab, kind):
    node = start(lab, 'a:* 100kb refuse b:* 1100kb refuse', workers=4)

    def send(n):
        with node.connect() as connection:
            return [str(reply) for _ in range(30) for reply in pipeline(connection, LARGE_REQUESTS[kind](n, 'x' * 250_000))
                    if isinstance(reply, ReplyError)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert list(pool.map(send, range(4))) == [[]] * 4
