"""Every byte is in one account. Only data counts against maxmemory, and each account returns to its start."""
import contextlib
import random
import threading

import pytest

from harness import Cluster, wait_for
from resp import ReplyError, encode

KB = 1 << 10
MB = 1 << 20
RINGS_BYTES = 2 * 300 * KB  # Each of two workers makes its io_uring under load, and keeps it.
WATCH_BYTES = (512 + 80) * KB  # The recent changes and transfers by which watches follow their slots.
ONCE_BYTES = 2 * 280 * KB  # A node of a cluster makes tables of a fixed size after its start, such as counters for each slot.
ACCOUNTS = ['data', 'clients', 'replication', 'snapshot', 'aof', 'slot_moves', 'scripts', 'freeing', 'compression']


def accounts(node):
    memory = node.info('memory')
    found = {name: int(memory['mem_account_' + name]) for name in ACCOUNTS}
    assert sum(found.values()) == int(memory['used_memory'])
    assert int(memory['used_memory']) - found['data'] == int(memory['mem_not_counted_for_evict'])
    return found


def pipeline(connection, commands):
    connection.send_raw(b''.join(encode(*words) for words in commands))
    return [connection.read() for _ in commands]


def names(count, length=500):
    return ['%0*d' % (length, number) for number in range(count)]


def send_half_a_request(node, connect):
    connect().send_raw(b'*2\r\n$4\r\nECHO\r\n$%d\r\n' % (16 * MB) + b'x' * 4 * MB)


def leave_replies_unread(node, connect):
    connect().send('MGET', *['small'] * 3000)


def queue_commands(node, connect):
    pipeline(connect(), [['MULTI']] + [['SET', 'key', 'x' * 10000]] * 400)


def queue_long_values(node, connect):
    pipeline(connect(), [['MULTI']] + [['SET', 'key', 'x' * size] for size in (20000, 400000)] * 10)


def watch_keys(node, connect):
    connect().call('WATCH', *names(8000))


def wait_for_keys(node, connect):
    connect().send('BLPOP', *names(4000), 0)


def subscribe(node, connect):
    connect().send('SUBSCRIBE', *names(4000))


def leave_messages_unread(node, connect):
    connect().call('SUBSCRIBE', 'news')
    pipeline(connect(), [['PUBLISH', 'news', 'x' * 100000]] * 200)


def leave_a_monitor_unread(node, connect):
    connect().call('MONITOR')
    pipeline(connect(), [['EXISTS', 'x' * 100000]] * 200)


def track_keys(node, connect):
    pipeline(connect(), [['CLIENT', 'TRACKING', 'ON'], ['MGET', *names(8000)]])


def track_prefixes(node, connect):
    connect().call('CLIENT', 'TRACKING', 'ON', 'BCAST', *[word for name in names(200, 10000) for word in ('PREFIX', name)])


def take_a_long_name(node, connect):
    connect().call('CLIENT', 'SETNAME', 'x' * 4 * MB)


def keep_a_deleted_string(node, connect):
    node.call('SET', 'long', 'x' * 20 * MB)
    reader = connect()
    reader.send('GET', 'long')
    reader._line()
    node.call('DEL', 'long')


def keep_a_copy_for_random_picks(node, connect):
    node.call('SADD', 'set', *names(8000))
    reader = connect()
    reader.send('SRANDMEMBER', 'set', -10000000)
    reader._line()
    node.call('DEL', 'set')


def fill_the_slow_log(node, connect):
    node.call('CONFIG', 'SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 1000)
    pipeline(connect(), [['EXISTS', *names(30, 128)]] * 1000)


def load_scripts(node, connect):
    pipeline(connect(), [['SCRIPT', 'LOAD', 'return "%s"' % name] for name in names(2000)] +
             [['EVAL', 'return "%s"' % name, 0] for name in names(500, 2000)])


def load_functions(node, connect):
    source = "#!lua name=l%d\nredis.register_function('f%d', function() return '%s' end)"
    pipeline(connect(), [['FUNCTION', 'LOAD', source % (number, number, '%050000d' % number)] for number in range(40)])


HOLDERS = {'clients': [send_half_a_request, leave_replies_unread, queue_commands, queue_long_values, watch_keys, wait_for_keys,
                       subscribe, leave_messages_unread, leave_a_monitor_unread, track_keys, track_prefixes, take_a_long_name,
                       keep_a_deleted_string, keep_a_copy_for_random_picks, fill_the_slow_log],
           'scripts': [load_scripts, load_functions]}


@pytest.mark.parametrize('account, hold', [pytest.param(account, hold, id=hold.__name__)
                                           for account, holders in HOLDERS.items() for hold in holders])
def test_what_is_not_data_is_charged_to_its_account(lab, account, hold):
    node = lab.node({'latency-tracking': 'no'}, workers=2)
    node.call('SET', 'small', 'x' * 8000)
    start = accounts(node)
    with contextlib.ExitStack() as stack:
        hold(node, lambda: stack.enter_context(node.connect()))
        wait_for(lambda: accounts(node)[account] > start[account] + 3 * MB, 'the account has grown')
        wait_for(lambda: accounts(node)['data'] < start['data'] + 100 * KB, 'data has not')
    for words in (['SLOWLOG', 'RESET'], ['SCRIPT', 'FLUSH'], ['FUNCTION', 'FLUSH']):
        node.call(*words)
    wait_for(lambda: accounts(node)[account] < start[account] + RINGS_BYTES + 50 * KB, 'the account is back at its start')
    wait_for(lambda: abs(accounts(node)['data'] - start['data']) < 100 * KB, 'so is data')


def test_writes_that_wait_for_the_disk_are_not_data(lab):
    node = lab.node({'appendonly': 'yes', 'enable-debug-command': 'yes'})
    start = accounts(node)
    node.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, '*.incr.aof')
    with node.connect() as connection:
        pipeline(connection, [['MULTI']] + [['SET', 'key', 'x' * 10000]] * 400 + [['EXEC']])
    assert accounts(node)['aof'] > 4000000
    wait_for(lambda: accounts(node)['data'] < start['data'] + 200 * KB, 'data has not grown')


def test_the_working_memory_of_reads_evicts_nothing(lab):
    node = lab.node({'maxmemory-policy': 'allkeys-lru'}, workers=4)
    for key in ('a', 'b'):
        node.call('SADD', key, *[key + name for name in names(20000, 100)])
    node.call('CONFIG', 'SET', 'maxmemory', accounts(node)['data'] + MB)

    def read():
        with node.connect() as connection:
            for _ in range(3):
                connection.call('SORT_RO', 'a', 'ALPHA', 'LIMIT', 0, 1)
                connection.call('SUNION', 'a', 'b')
    reader = threading.Thread(target=read)
    reader.start()
    with node.connect() as first, node.connect() as second:
        while reader.is_alive():  # Its calls have a time limit.
            for writer in (first, second):
                pipeline(writer, [['SET', 'key', 'x' * 100000], ['DEL', 'key']])
    assert node.info('stats')['evicted_keys'] == '0'


def random_command(rng):
    key = '{%d}%d' % (rng.randrange(40), rng.randrange(5))
    size = rng.choice([10, 10, 300, 3000])
    words = ['%0*d' % (size, rng.randrange(1000)) for _ in range(rng.choice([2, 2, 20, 200]) if size < 3000 else 2)]
    return rng.choice([
        ['SET', 'string' + key, 'x' * rng.choice([5, 500, 20000, 150000])], ['APPEND', 'string' + key, words[0]],
        ['GET', 'string' + key], ['RPUSH', 'list' + key, *words], ['LRANGE', 'list' + key, 0, -1], ['LPOP', 'list' + key, 9],
        ['SADD', 'set' + key, *words], ['SRANDMEMBER', 'set' + key, -300], ['HSET', 'hash' + key, *words],
        ['ZADD', 'zset' + key, *[word for member in words for word in (rng.random(), member)]],
        ['XADD', 'stream' + key, '*', *words], ['PUBLISH', 'news', words[0]], ['WATCH', 'set' + key], ['UNWATCH'],
        [rng.choice(['DEL', 'UNLINK']), rng.choice(['string', 'list', 'set', 'hash', 'zset', 'stream']) + key],
        ['EVAL', "return redis.call('SET', KEYS[1], string.rep('x', %d))" % rng.randrange(9000), 1, 'string' + key],
    ])


def move_slots(source, target, first, last):
    source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', first, last, 'NODE', target.id)


def wait_for_move(source):
    wait_for(lambda: b'success' in source.call('CLUSTER', 'GETSLOTMIGRATIONS')[0], 'the slots have moved')


def wait_for_files(node):
    fields = ('rdb_bgsave_in_progress', 'aof_rewrite_in_progress', 'aof_rewrite_scheduled')
    wait_for(lambda: {node.info('persistence')[field] for field in fields} == {'0'}, 'the files are written')


def follows(replica, primary):
    info = replica.info('replication')
    return info['master_link_status'] == 'up' and info['master_replid'] == primary.info('replication')['master_replid']


def resynchronise(replica, source, target):
    """The other primary's history in between makes the second synchronisation a full one."""
    wait_for(lambda: follows(replica, source), 'it is not loading')
    for primary in (target, source):
        replica.call('CLUSTER', 'REPLICATE', primary.id)
        wait_for(lambda: follows(replica, primary), 'it has synchronised')


def work(rng, source, target, replica):
    """Random commands beside a save, a rewrite, a synchronisation, and a move of half the slots and back."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(source.connect()) for _ in range(4)]
        clients[0].call('CLIENT', 'TRACKING', 'ON')
        stack.enter_context(source.connect()).call('PSUBSCRIBE', '*')
        events = [lambda: source.call('BGSAVE', 'SCHEDULE'), lambda: source.call('BGREWRITEAOF'),
                  lambda: move_slots(source, target, 0, 8191), lambda: source.call('CLIENT', 'KILL', 'TYPE', 'replica'),
                  lambda: resynchronise(replica, source, target)]
        for event in rng.sample(events, len(events)):
            event()
            for _ in range(300):
                try:
                    rng.choice(clients).call(*random_command(rng))
                except ReplyError as error:
                    assert error.code == 'MOVED'
    wait_for_move(source)
    move_slots(target, source, 0, 8191)
    wait_for_move(target)
    wait_for_files(source)
    wait_for(lambda: follows(replica, source), 'it has synchronised')
    source.wait_replicated(replica)


def measure_keys(node):
    """The data as its types count it, key by key."""
    with node.connect() as connection:
        connection.call('READONLY')
        sizes = pipeline(connection, [['MEMORY', 'USAGE', key, 'SAMPLES', 0] for key in connection.call('KEYS', '*')])
    return sum(sizes) + int(node.info('memory')['used_memory_tables'])


def empty(nodes):
    for node in nodes:
        if node.role() == 'master':
            node.call('FLUSHALL', 'ASYNC')
        node.call('SCRIPT', 'FLUSH')
    for node in nodes:
        wait_for(lambda: node.call('DBSIZE') == 0 and accounts(node)['freeing'] == 0, 'everything is freed')


def test_after_random_work_the_accounts_are_right(lab):
    options = {'appendonly': 'yes', 'repl-backlog-size': '64kb', 'latency-tracking': 'no', 'cluster-node-timeout': 60000,
               'cluster-allow-replica-migration': 'no', 'maxmemory': '1gb', 'slowlog-max-len': 0}
    source, target, replica = nodes = [lab.cluster_node(options, workers=2) for _ in range(3)]
    source.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16382)
    target.call('CLUSTER', 'ADDSLOTS', 16383)
    for node in (target, replica):
        node.call('CLUSTER', 'MEET', '127.0.0.1', source.port)
    Cluster(nodes).wait_ok(known=3)
    replica.call('CLUSTER', 'REPLICATE', source.id)
    wait_for(lambda: follows(replica, source), 'it has synchronised')
    wait_for(lambda: not any(accounts(node)['snapshot'] > KB for node in nodes), 'the snapshot is freed')
    starts = [{**accounts(node), 'aof': 0} for node in nodes]  # Its buffers come and go; an idle file has none.
    rng = random.Random(1)
    for _ in range(2):
        work(rng, source, target, replica)
        for node, start in ((source, starts[0]), (replica, starts[2])):
            measured = measure_keys(node)
            assert measured > 4 * MB
            wait_for(lambda: -50 * KB < accounts(node)['data'] - start['data'] - measured < ONCE_BYTES + 50 * KB,
                     'data is what its keys take')
        empty(nodes)
        # A node keeps its backlog and the records of its slot moves.
        kept = {'data': ONCE_BYTES + 50 * KB, 'clients': RINGS_BYTES + WATCH_BYTES + 50 * KB, 'replication': MB, 'snapshot': KB}
        for node, start in zip(nodes, starts):
            for name in ACCOUNTS:
                wait_for(lambda: abs(accounts(node)[name] - start[name]) <= kept.get(name, 0), '%s is back at its start' % name)
    with source.connect() as connection:
        connection.call('HELLO', 3)
        stats = connection.call('MEMORY', 'STATS')
    assert sum(stats[b'account.' + name.encode()] for name in ACCOUNTS) == stats[b'total.allocated']
