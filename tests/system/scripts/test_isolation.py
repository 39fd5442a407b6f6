"""No client sees a part of a command, a transaction or a script, and each of these has one time."""
import concurrent.futures
import contextlib
import re
import threading
import time

import pytest

from harness import wait_for
from resp import ReplyError as Error
from resp import slot_of

WORKERS = 4
ROUNDS = 150
# With a fixed seed, the keys of these tests lie in different slots.
OPTIONS = {'hash-seed': 'scripts', 'busy-reply-threshold': 0, 'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
PAUSE = "redis.log(redis.LOG_WARNING, 'paused') local began = os.clock() while os.clock() < began + 0.4 do end "
SPIN = "redis.log(redis.LOG_WARNING, 'paused') while true do end"


@contextlib.contextmanager
def apart(node, count):
    """Connections that different workers serve."""
    with contextlib.ExitStack() as stack:
        found = {}
        for _ in range(100):
            connection = stack.enter_context(node.connect())
            found.setdefault(connection.call('CLIENT', 'ID') % WORKERS, connection)
            if len(found) == count:
                break
        yield list(found.values())


@contextlib.contextmanager
def repeating(connection, commands):
    """Sends the commands again and again while the block runs."""
    is_over = threading.Event()

    def repeat():
        while not is_over.is_set():
            for words in commands:
                connection.send(*words)
            assert not [reply for reply in (connection.read() for _ in commands) if isinstance(reply, Error)]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        work = pool.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
        work.result(60)


def changes(tag=''):
    """Commands that each leave one key named job:*, and no other. They are slow in their middle."""
    new, old = tag + 'job:new', tag + 'job:old'
    inner = [tag + 'inner:%d' % i for i in range(40)]
    script = "redis.call('DEL', %(job)s) redis.call('SET', %(inner)s, 1) for i = 1, 20000 do end " \
             "redis.call('DEL', %(inner)s) redis.call('SET', %(job)s, 1)"
    return [('RENAME', new, old), ('RENAME', old, new),
            ('MULTI',), ('DEL', new), *[('SET', key, 1, 'EX', 1000) for key in inner], ('SETRANGE', inner[0], 300000, 'x'),
            ('DEL', *inner), ('SET', new, 1), ('EXEC',),
            ('EVAL', script % {'job': 'KEYS[1]', 'inner': 'KEYS[2]'}, 2, new, inner[0]),
            ('EVAL', script % {'job': 'ARGV[1]', 'inner': 'ARGV[2]'}, 0, new, inner[0])]


def in_multi(connection, *commands):
    for words in [('MULTI',), *commands]:
        connection.call(*words)
    return connection.call('EXEC')


def start(node, connection, script, *arguments):
    connection.send('EVAL', script, 0, *arguments)
    wait_for(lambda: 'paused' in node.log_text(), 'the script runs', every=0.005)


def now_ms(connection):
    seconds, micros = map(int, connection.call('TIME'))
    return seconds * 1000 + micros // 1000


def one_node_cluster(lab):
    node = lab.cluster_node({**OPTIONS, 'worker-threads': WORKERS})
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    return node


# -- readers of many slots --

READERS = {
    'dbsize': lambda c: c.call('DBSIZE'),
    'keys': lambda c: len(c.call('KEYS', '*')),
    'randomkey': lambda c: int((c.call('RANDOMKEY') or b'').startswith(b'job:')),
    'info': lambda c: len(re.findall(rb'db0:keys=1,expires=0,', c.call('INFO'))),
    'info keyspace': lambda c: len(re.findall(rb'db0:keys=1,expires=0,', c.call('INFO', 'keyspace'))),
    'memory stats': lambda c: (lambda stats: stats[stats.index(b'keys.count') + 1])(c.call('MEMORY', 'STATS')),
    'dbsize in multi': lambda c: in_multi(c, ('DBSIZE',))[0],
    'info in multi': lambda c: len(re.findall(rb'db0:keys=1,', in_multi(c, ('INFO', 'keyspace'))[0])),
    'keys in a script': lambda c: c.call('EVAL_RO', "return #redis.call('KEYS', '*')", 0),
}


@pytest.mark.parametrize('on_replica', [False, True], ids=['primary', 'replica'])
def test_readers_of_all_keys_see_whole_commands(lab, on_replica):
    primary = node = lab.node(OPTIONS, workers=WORKERS)
    primary.call('SET', 'job:new', 1)
    if on_replica:
        node = lab.node(OPTIONS, workers=WORKERS)
        node.follow(primary)
        wait_for(lambda: node.call('EXISTS', 'job:new'), 'the replica has the key')
    with apart(primary, 2) as (writer, _), apart(node, WORKERS) as readers, repeating(writer, changes()):
        wrong = {name for name, read in READERS.items() for i in range(ROUNDS) if read(readers[i % WORKERS]) != 1}
        # Beside a script that has run for a millisecond, SCAN is offloaded. It then locks one slot at a time, and is no snapshot.
        node.call('CONFIG', 'SET', 'offload-threshold', -1)
        pages = [readers[i % WORKERS].call('SCAN', 0, 'COUNT', 1000)[1] for i in range(ROUNDS)]
    assert not wrong and {len(page) for page in pages} == {1}


def test_readers_of_a_slot_see_whole_commands(lab):
    node = one_node_cluster(lab)
    slot = slot_of(b't')
    node.call('SET', '{t}job:new', 1)
    cursor = node.call('CLUSTERSCAN', 0, 'SLOT', slot)[0]
    readers = {
        'count': lambda c: c.call('CLUSTER', 'COUNTKEYSINSLOT', slot),
        'names': lambda c: len(c.call('CLUSTER', 'GETKEYSINSLOT', slot, 100)),
        'stats': lambda c: c.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', slot, slot)[0][1][1],
        'clusterscan': lambda c: len(c.call('CLUSTERSCAN', cursor, 'COUNT', 100)[1]),
        'clusterscan of a slot': lambda c: len(c.call('CLUSTERSCAN', cursor, 'SLOT', slot, 'COUNT', 100)[1]),
        'keys': lambda c: len(c.call('KEYS', '{t}*')),
        'scan': lambda c: len(c.call('SCAN', 0, 'MATCH', '{t}*', 'COUNT', 100)[1]),
    }
    with apart(node, 2) as (writer, reader), repeating(writer, changes('{t}')):
        wrong = {name for name, read in readers.items() for _ in range(3 * ROUNDS) if read(reader) != 1}
    assert not wrong


def test_sort_and_digest_see_whole_commands(lab):
    node = lab.node(OPTIONS, workers=WORKERS)
    node.call('RPUSH', 'names', 'new', 'old')
    node.call('SET', 'job:new', 1)
    digest = node.call('DEBUG', 'DIGEST')
    with apart(node, 2) as (writer, reader), repeating(writer, changes()[2:]):
        for _ in range(ROUNDS):
            assert reader.call('SORT', 'names', 'BY', 'nosort', 'GET', 'job:*') == [b'1', None]
            assert reader.call('DEBUG', 'DIGEST') == digest


def scan(connection, count):
    names, cursor = [], 0
    for _ in range(10000):
        cursor, found = connection.call('SCAN', cursor, 'COUNT', count)
        names += found
        if cursor == b'0':
            return names
    raise AssertionError('the scan does not end')


def test_a_scan_in_steps_sees_whole_commands(lab):
    """Each transaction and script deletes the key and sets it again, so it exists throughout."""
    node = lab.node(OPTIONS, workers=WORKERS)
    node.call('DEBUG', 'POPULATE', 1000)
    node.call('SET', 'job:new', 1)
    with apart(node, 2) as (writer, reader), repeating(writer, changes()[2:]):
        for _ in range(40):
            assert [name for name in scan(reader, 20) if not name.startswith(b'key:')] == [b'job:new']


def test_randomkey_in_a_transaction_of_another_slot(lab):
    """https://github.com/valkey-io/valkey/pull/1155"""
    node = one_node_cluster(lab)
    node.call('SET', 'a', 1, 'EX', 1000)
    with node.connect() as connection:
        assert in_multi(connection, ('GET', 'b'), ('RANDOMKEY',)) == [None, b'a']


def test_polling_seldom_stops_the_world(lab):
    node = lab.node({**OPTIONS, 'hz': 1}, workers=WORKERS)
    node.call('DEBUG', 'POPULATE', 20000)
    with node.connect() as connection:
        before = int(node.info('server')['exclusive_sections'])
        assert len(set(scan(connection, 10))) == 20000
        for _ in range(500):
            connection.call('INFO', 'replication')
        assert int(node.info('server')['exclusive_sections']) - before < 100


# -- time --

def test_time_stands_still_in_a_transaction(lab):
    node = lab.node(OPTIONS, workers=WORKERS)
    reads = [('TIME',), ('EVAL', "return redis.call('TIME')", 0), ('PTTL', 'k'), ('HPTTL', 'h', 'FIELDS', 1, 'f')]
    with node.connect() as connection:
        replies = in_multi(connection, ('SET', 'k', 1, 'PX', 20), ('HSETEX', 'h', 'PX', 20, 'FIELDS', 1, 'f', 1), *reads,
                           ('DEBUG', 'SLEEP', 0.05), *reads, ('XADD', 's', '*', 'f', 1), ('INFO', 'server'))
    seconds, micros = map(int, replies[2])
    assert replies[2:6] == replies[7:11] == [replies[2], replies[2], 20, [20]]
    assert replies[11] == b'%d-0' % (seconds * 1000 + micros // 1000)
    assert b'server_time_usec:%d%06d\r' % (seconds, micros) in replies[12]


@pytest.mark.parametrize('middle', ['', "redis.call('GET', ARGV[1])", "redis.call('DBSIZE')"],
                         ids=['parallel', 'serial', 'exclusive'])
def test_time_stands_still_in_a_script(lab, middle):
    node = lab.node(OPTIONS, workers=WORKERS)
    script = "local a = redis.call('TIME') local began = os.clock() while os.clock() < began + 0.01 do end %s " \
             "return {a, redis.call('TIME'), redis.call('XADD', KEYS[1], '*', 'f', 1)}" % middle
    for _ in range(2):  # A script is serial until it has been compiled.
        first, second, entry = node.call('EVAL', script, 1, 's', 'k')
        assert first == second and entry == b'%d-0' % (int(first[0]) * 1000 + int(first[1]) // 1000)


@pytest.mark.parametrize('other', [('GET', 'b'), ('DEL', 'b'), ('SCAN', 0), ('HGETALL', 'h'), ('MOVE', 'b', 1)], ids=str)
def test_keys_with_one_expiry_time_expire_together(lab, other):
    node = lab.node(OPTIONS, workers=WORKERS)
    with apart(node, 2) as (script, reader):
        deadline = now_ms(reader) + 150
        in_multi(reader, ('SET', 'a', 1, 'PXAT', deadline), ('SET', 'b', 1, 'PXAT', deadline),
                 ('HSETEX', 'h', 'PXAT', deadline, 'FIELDS', 1, 'f', 1))
        start(node, script, "local a = redis.call('EXISTS', 'a') " + PAUSE +
              "return {a, redis.call('EXISTS', 'b'), redis.call('HEXISTS', 'h', 'f')}")
        time.sleep(0.16)
        reader.call(*other)
        assert script.read() in ([1, 1, 1], [0, 0, 0])


def test_keys_expire_together_on_a_replica(lab):
    primary, replica = lab.node(OPTIONS), lab.node(OPTIONS, workers=WORKERS)
    replica.follow(primary)
    primary.call('SET', 'linked', 1)
    wait_for(lambda: replica.call('EXISTS', 'linked'), 'the stream flows')
    script = "local a = redis.call('EXISTS', 'a') %s return {a, redis.call('EXISTS', 'b')}" % PAUSE
    with apart(replica, 2) as connections, primary.connect() as writer:
        for connection in connections:  # At least one of them is not on the link's worker.
            writer.call('MSETEX', 2, 'a', 1, 'b', 1, 'PX', 150)
            writer.call('WAIT', 1, 10000)
            assert connection.call('EVAL_RO', script, 0) in ([1, 1], [0, 0])


@pytest.mark.parametrize('begin', ['', "redis.call('TIME')"], ids=['open', 'fixed'])
@pytest.mark.parametrize(('write', 'holds'), [
    (('SET', 'k', 1, 'PX', 100000), "redis.call('PTTL', 'k') <= 100000"),
    (('HSETEX', 'k', 'PX', 100000, 'FIELDS', 1, 'f', 1), "redis.call('HPTTL', 'k', 'FIELDS', 1, 'f')[1] <= 100000"),
    (('XADD', 'k', '*', 'f', 1), "tonumber(redis.call('XADD', 'k', '*', 'f', 1):match('%d+')) <= now() / 1000"),
    (('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>'),
     "(redis.call('XINFO', 'CONSUMERS', 's', 'g')[1] or {[6] = 0})[6] >= 0"),
    (('EVAL', "local t = redis.call('TIME') redis.call('SET', KEYS[1], t[1] .. ('%06d'):format(t[2]))", 1, 'k'),
     "tonumber(redis.call('GET', 'k') or 0) <= now()"),
], ids=['ttl', 'field', 'id', 'idle', 'time'])
def test_a_script_sees_no_write_of_a_later_time(lab, begin, write, holds):
    node = lab.node(OPTIONS, workers=WORKERS)
    node.call('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')
    node.call('XADD', 's', '*', 'f', 1)
    now = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end "
    with apart(node, 2) as (script, writer):
        if write[0] == 'EVAL':
            writer.call('SCRIPT', 'LOAD', write[1])
        start(node, script, '%s %s %s return %s' % (now, begin, PAUSE.replace('0.4', '0.15'), holds))
        time.sleep(0.01)
        writer.call(*write)
        assert script.read() == 1


def test_a_key_that_is_read_beside_a_script_is_not_idle(lab):
    node = lab.node(OPTIONS, workers=WORKERS)
    node.call('SET', 'k', 1)
    with apart(node, 2) as (script, reader):
        time.sleep(max(0, 800 - now_ms(reader) % 1000) / 1000)  # The access clock counts seconds.
        start(node, script, "redis.call('TIME') %s return redis.call('OBJECT', 'IDLETIME', 'k')" % PAUSE)
        time.sleep(0.22)
        reader.call('GET', 'k')
        assert script.read() < 1000


def test_times_of_scripts_follow_their_order(lab):
    node = lab.node(OPTIONS, workers=WORKERS)
    append = "local t = redis.call('TIME') for i = 1, 2000 do end redis.call('RPUSH', %s, t[1] .. ('%%06d'):format(t[2]))"
    serial, parallel = [('EVAL', append % 'ARGV[1]', 0, 'times')] * 20, [('EVAL', append % 'KEYS[1]', 1, 'times')] * 20
    with apart(node, 3) as (a, b, c), repeating(a, serial), repeating(b, parallel), repeating(c, parallel):
        wait_for(lambda: node.call('LLEN', 'times') > 5000, 'they have run')
    times = [int(text) for text in node.call('LRANGE', 'times', 0, -1)]
    assert times == sorted(times)


def test_other_slots_are_served_as_soon_as_a_slow_script_has_its_first(lab):
    node = lab.node({**OPTIONS, 'busy-reply-threshold': 100}, workers=WORKERS)
    with apart(node, 2) as (script, other):
        script.send('EVAL', PAUSE + "redis.call('GET', ARGV[1]) redis.log(redis.LOG_WARNING, 'has a slot') " + SPIN, 0, 'first')
        wait_for(lambda: 'has a slot' in node.log_text(), 'the script has read', every=0)
        assert other.call('SET', 'free', 1) == b'OK'
        assert other.call('SCRIPT', 'KILL') == b'OK' and 'Script killed' in str(script.read())


def test_commands_that_need_no_time_pass_a_script_that_has_one(lab):
    node = lab.node({**OPTIONS, 'busy-reply-threshold': 100}, workers=WORKERS)
    node.call('SET', 'cached', 1, 'EX', 1000)
    with apart(node, 2) as (script, other):
        start(node, script, "redis.call('TIME') redis.call('GET', ARGV[1]) " + SPIN, 'first')
        for words in (('SET', 'free', 1, 'EX', 10), ('TTL', 'cached'), ('TIME',), ('XADD', 's', '*', 'f', 1), ('DBSIZE',)):
            with pytest.raises(Error, match='^BUSY'):
                other.call(*words)
        assert [other.call(*words) for words in (('SET', 'free', 1), ('INCR', 'free'), ('MGET', 'cached', 'free'))] == \
            [b'OK', 2, [b'1', b'2']]
        assert other.call('SCRIPT', 'KILL') == b'OK' and 'Script killed' in str(script.read())
        assert other.call('SET', 'free', 1, 'EX', 10) == b'OK'
