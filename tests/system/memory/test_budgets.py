"""memory-budgets: counting, refusing and evicting, so that one application can't take the memory of the others."""
import concurrent.futures
import fnmatch
import random
import urllib.request

import pytest

import tls_mode
from forwarding import error_of, forwarding_node, join, move_slots, pipeline, plain, wait_blocked
from harness import StartFailed, wait_for
from resp import ReplyError, slot_of

MB = 1 << 20
VALUE = 'x' * 1000
REFUSAL = "OOM command not allowed when used memory > budget '%s' of 'memory-budgets'."


def start(lab, text, options=None, **kwargs):
    return lab.node({'memory-budgets': '"%s"' % text, 'enable-debug-command': 'yes', **(options or {})}, **kwargs)


def budgets(node):
    return [dict(zip((name.decode() for name in entry[::2]), entry[1::2])) for entry in node.call('MEMORY', 'BUDGETS')]


def wait_counted(node):
    wait_for(lambda: all(entry['state'] != b'counting' for entry in budgets(node)), 'the budgets are counted', timeout=60.0)


def write(node, prefix, count, *options, value=VALUE):
    node.connect().call_all(('SET', '%s%d' % (prefix, i), value, *options) for i in range(count))


def existing(node, prefix, count):
    return node.call('EXISTS', *('%s%d' % (prefix, i) for i in range(count)))


def run_away(connection, command, batch=50):
    """Repeats `command(i)` until it is refused, and returns the error."""
    for first in range(0, 1_000_000, batch):
        for reply in pipeline(connection, [command(i) for i in range(first, first + batch)]):
            if isinstance(reply, ReplyError):
                return str(reply)
    raise AssertionError('no write was refused')


def leave_room(node, room):
    """Sets maxmemory so that the data can grow by `room` bytes."""
    node.call('CONFIG', 'SET', 'maxmemory', int(node.info('memory')['mem_account_data']) + room)


def assert_exact(node, databases=(0,)):
    """Compares each budget with the MEMORY USAGE of its keys. No key may change meanwhile."""
    wait_counted(node)
    entries = budgets(node)
    sums = [[0, 0] for _ in entries]
    with node.connect() as connection:
        for db in databases:
            connection.call('SELECT', db)
            keys = connection.call('KEYS', '*')
            for key, size in zip(keys, connection.call_all(('MEMORY', 'USAGE', key) for key in keys)):
                for entry, total in zip(entries, sums):
                    if entry['db'] in (None, db) and fnmatch.fnmatchcase(key, entry['pattern']):
                        total[:] = total[0] + size, total[1] + 1
                        break
    assert [[entry['bytes'], entry['keys']] for entry in entries] == sums
    assert node.call('DEBUG', 'VERIFY-INDEXES') == b'OK'


# -- the option --

def test_the_report_and_the_option_show_each_entry(lab):
    text = r'db=3 a\*:* 25% refuse b:* 1mb evict'
    node = lab.node({'maxmemory': '100mb'})
    assert node.call('MEMORY', 'BUDGETS') == []
    node.call('CONFIG', 'SET', 'memory-budgets', text)
    node.call('CONFIG', 'REWRITE')
    node.restart()
    assert node.call('CONFIG', 'GET', 'memory-budgets')[1] == text.encode()
    node.call('CONFIG', 'SET', 'maxmemory', '200mb')
    zeros = {'bytes': 0, 'keys': 0, 'refusals': 0, 'evictions': 0, 'state': b'within'}
    assert budgets(node) == [{'pattern': rb'a\*:*', 'db': 3, 'action': b'refuse', 'limit_bytes': 50 * MB, **zeros},
                             {'pattern': b'b:*', 'db': None, 'action': b'evict', 'limit_bytes': MB, **zeros}]
    node.call('CONFIG', 'SET', 'memory-budgets', '')
    assert budgets(node) == []


def test_budgets_that_cannot_work_are_refused_with_the_reason(lab):
    node = start(lab, 'a:* 60mb refuse', {'maxmemory': '100mb'})
    connection = node.connect()
    for words, reason in ((['memory-budgets', 'a:* 60mb refuse b:* 50% refuse'], 'more than maxmemory'),
                          (['maxmemory', '50mb'], 'more than maxmemory'),
                          (['memory-budgets', 'a:* 1mb refuse a:b:* 1mb evict'], "hidden by the earlier budget 'a:*'")):
        assert reason in error_of(connection, 'CONFIG', 'SET', *words)
        assert [entry['limit_bytes'] for entry in budgets(node)] == [60 * MB]
        assert node.info('memory')['maxmemory'] == str(100 * MB)
    node.call('CONFIG', 'SET', 'maxmemory', '50mb', 'memory-budgets', 'a:* 50mb refuse')
    with pytest.raises(StartFailed, match='more than maxmemory'):
        start(lab, 'a:* 2mb refuse', {'maxmemory': '1mb'})


# -- refusing --

RUNAWAYS = {
    'tiny keys': lambda i: ('SET', 'a:%d' % i, 1),
    'one stream': lambda i: ('XADD', 'a:stream', '*', 'field', 'x' * 100),
    'one hash': lambda i: ('HSET', 'a:hash', i, VALUE * 2),
    'a script': lambda i: ('EVAL', 'return redis.call("RPUSH", ARGV[1], ARGV[2])', 0, 'a:list', VALUE),
    'a script that first writes another key':
        lambda i: ('EVAL', 'redis.call("INCR", KEYS[1]) return redis.call("RPUSH", KEYS[2], ARGV[1])',
                   2, 'count', 'a:list', VALUE),
    'a script that first removes nothing':
        lambda i: ('EVAL', 'redis.call("ZREMRANGEBYSCORE", KEYS[1], 0, 1) return redis.call("ZADD", KEYS[1], 2, ARGV[1])',
                   1, 'a:%d' % i, VALUE),
}


@pytest.mark.parametrize('kind', RUNAWAYS)
def test_a_runaway_is_stopped_at_its_budget_and_others_go_on(lab, kind):
    node = start(lab, 'a:* 512kb refuse b:* 512kb refuse')
    assert run_away(node.connect(), RUNAWAYS[kind]).startswith(REFUSAL % 'a:*')
    entry = budgets(node)[0]
    assert entry['limit_bytes'] < entry['bytes'] <= entry['limit_bytes'] * 1.02
    assert entry['state'] == b'exceeded' and entry['refusals'] > 0
    assert node.call('MSET', 'b:1', 1, 'other', 1) == b'OK'
    assert node.call('EVAL', 'return redis.call("RPUSH", ARGV[1], ARGV[2])', 0, 'b:list', VALUE) == 1
    assert_exact(node)
    node.call('CONFIG', 'RESETSTAT')
    assert budgets(node)[0]['refusals'] == 0


def test_large_requests_on_several_workers_exceed_a_budget_by_one_request(lab):
    node = start(lab, 'a:* 8mb refuse', workers=4)
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        errors = pool.map(lambda n: run_away(node.connect(), lambda i: ('SET', 'a:%d:%d' % (n, i), 'x' * 900_000), 1), range(8))
        assert set(errors) == {REFUSAL % 'a:*'}
    entry = budgets(node)[0]
    assert entry['bytes'] - entry['bytes'] // entry['keys'] <= 8 * MB


@pytest.fixture
def exceeded(lab):
    """A budget that was set below the present use."""
    node = start(lab, '')
    node.call('RPUSH', 'a:jobs', *[VALUE] * 100)
    node.call('SADD', 'a:set', 'member')
    node.call('CONFIG', 'SET', 'memory-budgets', 'a:* 10kb refuse db=1 * 10kb refuse')
    return node


def test_a_script_that_has_removed_data_is_always_finished(exceeded):
    script = 'redis.call("DEL", KEYS[1]) redis.call("LPOP", KEYS[2]) return redis.call("INCR", KEYS[3])'
    assert [exceeded.call('EVAL', script, 3, 'a:missing', 'a:jobs', 'a:done') for _ in range(3)] == [1, 2, 3]


def test_only_commands_that_add_to_its_keys_are_refused(exceeded):
    connection = exceeded.connect()
    assert connection.call('SUNIONSTORE', 'union', 'a:set') == 1
    assert connection.call('COPY', 'a:jobs', 'jobs', 'DB', 1) == 1
    for words in (['SUNIONSTORE', 'a:union', 'union'], ['MSET', *[word for i in range(20) for word in ('b%d' % i, 1)], 'a:1', 1],
                  ['EVAL', '#!lua\nreturn redis.call("RPUSH", KEYS[1], 1)', 1, 'a:jobs']):
        assert error_of(connection, *words).startswith(REFUSAL % 'a:*')
    assert error_of(connection, 'COPY', 'union', 'copy', 'DB', 1) == REFUSAL % 'db=1 *'
    assert connection.call('EVAL', '#!lua flags=allow-oom\nreturn redis.call("SET", KEYS[1], 1)', 1, 'a:1') == b'OK'
    assert connection.call('EXPIRE', 'a:jobs', 1000) == 1 and connection.call('EXISTS', 'b0', 'a:union') == 0


def test_a_queue_above_its_budget_drains(exceeded):
    connection, blocked = exceeded.connect(), exceeded.connect()
    blocked.send('BLMOVE', 'a:active', 'a:done', 'LEFT', 'LEFT', 0)
    wait_blocked(exceeded, 1)
    assert connection.call('LMOVE', 'a:jobs', 'a:active', 'LEFT', 'LEFT') == blocked.read() == VALUE.encode()
    take = 'redis.call("LPOP", KEYS[1]) return redis.call("HINCRBY", KEYS[2], "taken", 1)'
    assert connection.call_all([('EVAL', take, 2, 'a:jobs', 'a:meta')] * 99) == list(range(1, 100))
    assert connection.call('RPUSH', 'a:jobs', 'more') == 1


def test_a_transaction_is_refused_whole_or_finished(lab):
    node = start(lab, 'db=1 a:* 10kb refuse')
    first, second = node.connect(), node.connect()
    pipeline(first, [['MULTI'], ['SET', 'b', 1], ['SELECT', 1], ['SET', 'a:late', 1]])
    replies = pipeline(second, [['SELECT', 1], ['MULTI'], ['SET', 'a:large', VALUE * 20], ['SET', 'a:1', 1],
                                ['EVAL', 'return redis.call("SET", KEYS[1], 1)', 1, 'a:2'], ['EXEC']])
    assert replies[-1] == [b'OK'] * 3
    error = error_of(first, 'EXEC')
    assert error.startswith('EXECABORT') and "budget 'db=1 a:*'" in error
    replies = pipeline(first, [['MULTI'], ['SET', 'b', 1], ['SELECT', 1], ['SET', 'a:late', 1], ['EXEC']])
    assert str(replies[-2]) == REFUSAL % 'db=1 a:*' and str(replies[-1]).startswith('EXECABORT')
    assert node.call('EXISTS', 'b') == 0


def test_the_metrics_show_each_budget(lab):
    port = lab.ports.take()
    node = start(lab, 'db=0 a:* 1kb refuse', {'metrics-port': port})
    run_away(node.connect(), RUNAWAYS['tiny keys'], 1)
    with urllib.request.urlopen('http://127.0.0.1:%d/metrics' % port, timeout=30) as answer:
        lines = answer.read().decode().splitlines()
    entry = budgets(node)[0]
    for name, field in (('bytes', 'bytes'), ('limit_bytes', 'limit_bytes'), ('keys', 'keys'), ('refusals_total', 'refusals'),
                        ('evictions_total', 'evictions')):
        assert 'dunlin_memory_budget_%s{pattern="db=0 a:*",action="refuse"} %d' % (name, entry[field]) in lines


# -- evicting --

@pytest.mark.parametrize('policy', ['noeviction', 'allkeys-lru', 'allkeys-random', 'volatile-lfu'])
def test_a_runaway_cache_uses_free_memory_and_then_loses_only_its_own_keys(lab, policy):
    node = start(lab, 'queue:* 1mb refuse small:* 1mb evict cache:* 1mb evict', {'maxmemory-policy': policy}, workers=2)
    for prefix in ('queue:', 'small:', 'other:'):
        write(node, prefix, 300, 'EX', 1000)
    leave_room(node, 4 * MB)
    write(node, 'cache:', 2000)
    assert budgets(node)[2]['state'] == b'exceeded' and existing(node, 'cache:', 2000) == 2000
    write(node, 'cache:', 8000)
    for prefix in ('queue:', 'small:', 'other:'):
        assert existing(node, prefix, 300) == 300
        write(node, prefix, 600)
    node.call('CONFIG', 'SET', 'maxmemory', '1gb')  # No more evictions.
    assert [entry['evictions'] for entry in budgets(node)] == [0, 0, int(node.info('stats')['evicted_keys'])]
    assert budgets(node)[2]['evictions'] > 4000
    assert_exact(node)


@pytest.mark.parametrize('policy', ['allkeys-lru', 'volatile-ttl'])
def test_keys_without_a_budget_go_before_a_cache_within_its_budget(lab, policy):
    node = start(lab, 'queue:* 4mb refuse cache:* 2mb evict', {'maxmemory-policy': policy})
    write(node, 'queue:', 1000, 'EX', 1000)
    write(node, 'cache:', 1000, 'EX', 1000)
    leave_room(node, 2 * MB)
    write(node, 'other:', 4000, 'EX', 2000)
    assert existing(node, 'queue:', 1000) == existing(node, 'cache:', 1000) == 1000
    assert node.call('CONFIG', 'SET', 'memory-budgets', 'queue:* 100% refuse cache:* 2mb evict') == b'OK'
    assert "used memory > 'maxmemory'" in run_away(node.connect(), lambda i: ('SET', 'queue:more:%d' % i, VALUE))
    assert existing(node, 'queue:', 1000) == 1000 and existing(node, 'cache:', 1000) == existing(node, 'other:', 4000) == 0


def test_the_fullest_cache_goes_first_if_none_exceeds_its_budget(lab):
    """The small cache has fewer unused bytes, but uses a smaller share of its budget."""
    node = start(lab, 'small:* 1mb evict large:* 12mb evict', {'maxmemory-policy': 'allkeys-lru'})
    write(node, 'small:', 50)
    leave_room(node, 4 * MB)
    write(node, 'large:', 8000)
    small, large = budgets(node)[:2]
    assert large['evictions'] > 1000 and large['bytes'] < large['limit_bytes'] - MB
    assert small['evictions'] == 0 and existing(node, 'small:', 50) == 50


def test_a_few_large_values_are_found_among_many_small_keys(lab):
    node = start(lab, '', {'maxmemory-policy': 'allkeys-lru'})
    node.call('DEBUG', 'POPULATE', 200_000)
    write(node, 'page:', 4, value='x' * MB)
    node.call('CONFIG', 'SET', 'memory-budgets', 'page:* 1mb evict')
    wait_counted(node)
    leave_room(node, MB)
    write(node, 'page:new:', 20, value='x' * MB)
    node.call('CONFIG', 'SET', 'maxmemory', '1gb')  # No more evictions.
    page = budgets(node)[0]
    assert page['evictions'] >= 18 and node.call('DBSIZE') == 200_000 + page['keys']


# -- counting --

TEMPLATES = '''
    SET K:s V | SET K:s V PX 2 | APPEND K:s V | SETRANGE K:s N V | INCR K:n | GETDEL K:s | GETEX K:s EX 1000 | SETBIT K:s N 1
    PFADD K:p N V | PFCOUNT K:p | MSET K:s V K:s V K:s V K:s V K:s V K:s V K:s V K:s V K:s V K:s V K:s V K:s V
    DEL K:s K:h K:s | UNLINK K:* | PEXPIRE K:* 2 | EXPIRE K:* 1000 | PERSIST K:* | RENAME K:s K:s | RENAME K:h K:h
    COPY K:z K:z REPLACE | COPY K:x K:x DB D REPLACE | MOVE K:* D | SELECT D | HSET K:h N V N V N N
    HSET K:h name V mail V city V | HDEL K:h N | HPEXPIRE K:h 2 FIELDS 1 N | HSETEX K:h EX 1000 FIELDS 1 N V | HGETALL K:h
    RPUSH K:l V V V | LPOP K:l | LMOVE K:l K:l LEFT RIGHT | LSET K:l 3 V | LRANGE K:l 0 -1 | SORT K:l ALPHA STORE K:l
    SADD K:e N V N | SPOP K:e | SMOVE K:e K:e N | SUNIONSTORE K:e K:e K:e | ZADD K:z N V N N | ZPOPMIN K:z
    ZUNIONSTORE K:z 2 K:z K:e | GEOADD K:z 1 2 N | XADD K:x MAXLEN 30 * f V | XADD K:x IDMP p N * f V | XGROUP CREATE K:x g 0
    XREADGROUP GROUP g N COUNT 3 STREAMS K:x > | XAUTOCLAIM K:x g N 0 0 | XINFO STREAM K:x FULL | XPENDING K:x g IDLE 0 - + 5
    ARSET K:a N V | ARDEL K:a N | VADD K:v VALUES 2 N 1 N | VREM K:v N | BF.ADD K:b V | CF.ADD K:c V
    JSON.SET K:j $ {"a":[]} NX | JSON.ARRAPPEND K:j $.a "V" | JSON.ARRPOP K:j $.a | JSON.GET K:j $.a[0] | FT.SUGADD K:g V 1
    TDIGEST.CREATE K:d | TDIGEST.ADD K:d N N | TDIGEST.QUANTILE K:d 0.5 | TOPK.RESERVE K:k 5 | TOPK.ADD K:k V
    CMS.INITBYDIM K:m 100 3 | TS.ADD K:t N N ON_DUPLICATE LAST | TS.CREATERULE K:t K:t AGGREGATION avg 10 | TS.DEL K:t N N
    TS.RANGE K:t - + | RENAME K:t K:t
    EVAL redis.call("HSET",KEYS[1],ARGV[1],ARGV[2]);redis.call("DEL",KEYS[2]);redis.call("RPUSH",KEYS[2],ARGV[2]) 2 K:h K:l N V
    EVAL redis.call("APPEND",KEYS[1],ARGV[2]);redis.call("RPUSH",ARGV[1],ARGV[2]) 1 K:s K:l V
'''.replace('\n', '|').split('|')
COUNTED = ['a* 1gb refuse db=1 b* 1gb evict *:[hl] 1gb evict', 'a* 1gb refuse * 1gb evict', 'db=0 * 1gb evict c*:? 1gb refuse']


def random_command(chance):
    def expand(word):
        if word.startswith('K:'):
            return '%s%d:%s' % (chance.choice('abc'), chance.randrange(2), chance.choice('shlezxt') if word == 'K:*' else word[2])
        if word in ('V', '"V"'):
            return word.replace('V', 'order %d shipped ' % chance.randrange(1000) * chance.choice((1, 1, 1, 1, 30, 300)))
        return {'N': chance.randrange(100), 'D': chance.randrange(2)}.get(word, word)
    return [expand(word) for word in chance.choice([line for line in TEMPLATES if line.strip()]).split()]


def change_at_random(node, seed, count):
    chance = random.Random(seed)
    with node.connect() as connection:
        for _ in range(count // 50):
            commands = [random_command(chance) for _ in range(50)]
            if chance.random() < 0.3:
                commands = [['MULTI'], *commands, ['EXEC']]
            for reply in pipeline(connection, commands):
                assert not str(reply).startswith(('ERR unknown', 'ERR wrong number', 'EXECABORT')), reply


def verify_sums(node):
    """Unlike assert_exact, this works while keys expire or are compressed."""
    wait_counted(node)
    assert node.call('DEBUG', 'VERIFY-INDEXES') == b'OK'


@pytest.mark.parametrize('seed', [1, 2, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(3, 40))])
def test_the_count_stays_exact_through_random_changes(lab, seed):
    options = {'appendonly': 'yes', 'appendfsync': 'no', 'hash-max-listpack-entries': 8, 'zset-max-listpack-entries': 8,
               'set-max-listpack-entries': 8, 'list-max-listpack-size': 4, 'stream-node-max-entries': 4,
               'repl-diskless-sync-delay': 0}
    if seed % 2 == 0:
        options.update({'compress-values': 'yes', 'compress-values-forced': 'yes', 'list-compress-depth': 1})
    node, replica = (start(lab, COUNTED[0], options, workers=2) for _ in range(2))
    chance = random.Random(seed)
    events = [lambda: replica.follow(node), node.restart,
              *(lambda words=words: node.call(*words) for words in (
                  ['SWAPDB', 0, 1], ['FLUSHDB', 'ASYNC'], ['DEBUG', 'RELOAD'], ['DEBUG', 'RELOAD', 'NOFLUSH', 'MERGE'],
                  ['BGSAVE', 'SCHEDULE'], ['DEBUG', 'MOVE-VALUES', 1], ['CONFIG', 'SET', 'compress-values', 'no'],
                  ['CONFIG', 'SET', 'memory-budgets', COUNTED[1]], ['CONFIG', 'SET', 'memory-budgets', COUNTED[2]]))]
    chance.shuffle(events)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for event in events:
            list(pool.map(change_at_random, [node] * 2, [chance.random(), chance.random()], [600] * 2))
            verify_sums(node)
            wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'no save runs')
            event()
            verify_sums(node)
    assert sum(entry['keys'] for entry in budgets(node)) > 0
    node.call('SET', 'last', 1)
    wait_for(lambda: replica.call('EXISTS', 'last') == 1, 'the replica has all writes')
    verify_sums(replica)
    node.call('FLUSHALL')
    assert {entry['bytes'] for entry in budgets(node)} == {0}


def test_the_count_follows_defragmentation_that_shrinks_a_value(lab):
    node = start(lab, 'a:* 1gb refuse')
    fields = ['field:%08d' % i for i in range(2000)]
    node.call('HSET', 'a:hash', *(word for field in fields for word in (field, 'value')))
    node.call('HDEL', 'a:hash', *fields[::2])  # Two short fields share an allocation.
    before = budgets(node)[0]['bytes']
    node.call('DEBUG', 'MOVE-VALUES', 1)
    wait_for(lambda: budgets(node)[0]['bytes'] < before * 0.8, 'the fields have moved together')
    verify_sums(node)


def test_the_count_follows_a_script_that_is_undone(lab):
    options = {'memory-budgets': '"a:* 1gb refuse c:* 1gb evict"', 'enable-debug-command': 'yes', 'cluster-node-timeout': 60000,
               'cluster-ping-interval': 200, **tls_mode.PLAIN}
    node, _ = join([forwarding_node(lab, options) for _ in range(2)], [(0, 8191), (8192, 16383)]).nodes
    keys = ['a:{b}hash', 'a:{b}set', 'a:{b}new', 'c:{b}renamed']
    node.call('HSET', keys[0], *range(2000))
    node.call('SADD', keys[1], *range(700))
    script = """redis.call('HSET', KEYS[1], 'field', ARGV[1]) redis.call('RPUSH', KEYS[3], ARGV[1])
                redis.call('RENAME', KEYS[2], KEYS[4]) return redis.call('INCR', ARGV[2])"""
    with plain(node) as connection:
        assert 'non local key' in error_of(connection, 'EVAL', script, len(keys), *keys, VALUE, 'a:{a}')
    assert [entry['keys'] for entry in budgets(node)] == [2, 0] and node.call('HLEN', keys[0]) == 1000
    assert_exact(node)


def test_replicas_and_loads_count_but_do_not_refuse(lab):
    primary = start(lab, 'cache:* 100kb evict', {'appendonly': 'yes', 'repl-diskless-sync-delay': 0})
    replica = start(lab, 'a:* 10kb refuse cache:* 100kb evict')
    write(primary, 'a:', 100)
    replica.follow(primary)
    write(primary, 'a:', 200)
    primary.options['memory-budgets'] = '"a:* 10kb refuse cache:* 100kb evict"'
    primary.stop()
    primary.write_conf()
    primary.start()
    leave_room(primary, 2 * MB)
    write(primary, 'cache:', 4000)
    primary.call('CONFIG', 'SET', 'maxmemory', '1gb')  # No more evictions.
    assert budgets(primary)[1]['evictions'] > 0
    primary.call('SET', 'last', 1)
    wait_for(lambda: replica.call('EXISTS', 'last') == 1, 'the replica has all writes')
    assert [entry['keys'] for entry in budgets(replica)] == [entry['keys'] for entry in budgets(primary)]
    replica.call('REPLICAOF', 'NO', 'ONE')
    for node in (primary, replica):
        assert existing(node, 'a:', 200) == 200
        assert error_of(node.connect(), 'SET', 'a:new', 1) == REFUSAL % 'a:*'
        assert_exact(node)


def test_a_shared_budget_follows_slots_that_move(lab):
    cluster = lab.cluster(3, 0, {'enable-debug-command': 'yes', 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200,
                                 'cluster-shared-state': 'yes', 'cluster-metadata-log': 'yes', 'cluster-secret': 'x' * 32})
    whole, by_key = slot_of(b'{b}'), slot_of(b'{f}')
    source = cluster.owner_of(whole)
    assert cluster.owner_of(by_key) is source
    target = next(node for node in cluster.nodes if node is not source)
    write(source, 'a:{b}', 100)
    write(source, 'a:{f}', 10)

    def share():
        reply = pipeline(source.connect(), [['CLUSTER', 'CONFIG', 'SET', 'memory-budgets', 'a:* 10kb refuse']])
        return reply == [b'OK']
    wait_for(share, 'the option is shared', timeout=60.0)
    wait_for(lambda: all(budgets(node) for node in cluster.nodes), 'all nodes have the budget')
    move_slots(cluster, source, target, whole, whole)
    target.call('CLUSTER', 'SETSLOT', by_key, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', by_key, 'MIGRATING', target.id)
    assert source.call('MIGRATE', '127.0.0.1', target.port, '', 0, 30000, 'KEYS', *('a:{f}%d' % i for i in range(10))) == b'OK'
    wait_for(lambda: budgets(source)[0]['bytes'] == 0, 'the source has deleted its copies')
    assert budgets(target)[0]['keys'] == 110
    assert error_of(target.connect(), 'SET', 'a:{b}', 1) == REFUSAL % 'a:*'
    verify_sums(target)
