"""Client-side caching: when a key changes, each client with a copy is told exactly once."""
import time

import pytest

from harness import wait_for
from resp import ReplyError, encode
from test_forwarding_clients import cpu_seconds

INVALIDATE = b'invalidate'
CHANNEL = b'__redis__:invalidate'


def tracker(node, *options):
    connection = node.connect()
    connection.call('HELLO', 3)
    assert connection.call('CLIENT', 'TRACKING', 'ON', *options) == b'OK'
    return connection


def stats(node):
    info = {}
    for section in ('stats', 'clients'):
        for line in node.call('INFO', section).decode().splitlines():
            name, _, value = line.partition(':')
            if name.startswith('tracking_'):
                info[name[len('tracking_'):]] = int(value)
    return info


def heard(connection):
    return connection.read()


def nothing_comes(connection):
    """A reply that comes first: nothing was on its way before it."""
    return connection.call('PING') in (b'PONG', 'PONG')


def test_every_reader_hears_of_a_change_once(lab, workers):
    node = lab.node(workers=workers)
    readers = [tracker(node) for _ in range(8)]
    for reader in readers:
        for i in range(20):
            reader.call('GET', 'key%d' % i)
    assert stats(node) == {'total_keys': 20, 'total_items': 160, 'total_prefixes': 0, 'clients': 8}
    with node.connect() as writer:
        for i in range(20):
            writer.call('SET', 'key%d' % i, i)
            writer.call('SET', 'key%d' % i, -i)
    for reader in readers:
        told = [heard(reader) for _ in range(20)]
        assert sorted(told) == sorted([INVALIDATE, [b'key%d' % i]] for i in range(20))
        assert nothing_comes(reader)
    assert stats(node)['total_items'] == 0


@pytest.mark.parametrize('change', [
    ['DEL', 'k'], ['EXPIRE', 'k', 100], ['APPEND', 'k', 'x'], ['RENAME', 'k', 'j'], ['FLUSHALL'], ['FLUSHDB'],
    ['COPY', 'o', 'k', 'REPLACE'], ['MSET', 'a', 1, 'k', 2], ['GETDEL', 'k'], ['SET', 'k', 'v', 'PX', 60000]])
def test_every_kind_of_change_tells(lab, change):
    node = lab.node()
    node.call('MSET', 'k', 'v', 'o', 'w')
    reader = tracker(node)
    reader.call('GET', 'k')
    node.call(*change)
    assert heard(reader) == [INVALIDATE, None if change[0].startswith('FLUSH') else [b'k']]


def test_expiry_tells(clock, lab, workers):
    node = lab.node(workers=workers)
    reader = tracker(node)
    with clock.stopped():
        node.call('SET', 'k', 'v', 'PX', 300)
        assert reader.call('GET', 'k') == b'v'
    assert heard(reader) == [INVALIDATE, [b'k']]


def test_own_changes_are_told_after_the_reply(lab, workers):
    node = lab.node(workers=workers)
    reader = tracker(node)
    reader.send('GET', 'k')
    reader.send('SET', 'k', 1)
    reader.send('GET', 'k')
    assert [reader.read() for _ in range(4)] == [None, b'OK', [INVALIDATE, [b'k']], b'1']
    for words in (['MULTI'], ['SET', 'k', 2], ['GET', 'k'], ['EXEC']):
        reader.send(*words)
    assert [reader.read() for _ in range(5)] == [b'OK', b'QUEUED', b'QUEUED', [b'OK', b'2'], [INVALIDATE, [b'k']]]


def test_a_session_of_its_own_is_told_instead(lab, workers):
    node = lab.node(workers=workers)
    with node.connect() as ear, node.connect() as reader:
        identity = ear.call('CLIENT', 'ID')
        ear.call('SUBSCRIBE', CHANNEL)
        assert reader.call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', identity) == b'OK'
        assert reader.call('CLIENT', 'GETREDIR') == identity
        reader.call('MGET', 'a', 'b')
        node.call('MSET', 'a', 1, 'b', 2)
        assert sorted(ear.read() for _ in range(2)) == [[b'message', CHANNEL, [key]] for key in (b'a', b'b')]
        node.call('FLUSHALL')
        assert ear.read() == [b'message', CHANNEL, None]
        ear.close()
        wait_for(lambda: len(node.call('CLIENT', 'LIST').splitlines()) == 2, 'the ear is gone')
        reader.call('GET', 'a')
        node.call('SET', 'a', 3)
        wait_for(lambda: b'broken_redirect' in reader.call('CLIENT', 'TRACKINGINFO')[1], 'it is known to be gone')


def test_prefixes_hear_of_all_changes(lab, workers):
    node = lab.node(workers=workers)
    users = [tracker(node, 'BCAST', 'PREFIX', 'user:') for _ in range(4)]
    everything = tracker(node, 'BCAST')
    silent = tracker(node, 'BCAST', 'NOLOOP')
    assert stats(node)['total_prefixes'] == 2
    node.call('MSET', 'user:1', 1, 'user:2', 2, 'other', 3)
    assert sorted(heard(silent)[1]) == [b'other', b'user:1', b'user:2']
    silent.call('SET', 'user:3', 3)
    for user in users:
        assert heard(user) == [INVALIDATE, [b'user:1', b'user:2']]
        assert heard(user) == [INVALIDATE, [b'user:3']]
        assert nothing_comes(user)
    assert sorted(heard(everything)[1]) == [b'other', b'user:1', b'user:2']
    assert heard(everything) == [INVALIDATE, [b'user:3']]
    assert nothing_comes(silent)
    for connection in users + [everything, silent]:
        connection.close()
    wait_for(lambda: stats(node)['clients'] == 0, 'all are gone')
    assert stats(node)['total_prefixes'] == 0


def test_the_table_is_bounded(lab, workers):
    node = lab.node({'tracking-table-max-keys': 50}, workers=workers)
    reader = tracker(node)
    for i in range(200):
        reader.send('GET', 'key%d' % i)
    told, replies = set(), 0
    while replies < 200:
        message = reader.read()
        if message is None:
            replies += 1
        else:
            told.add(message[1][0])
    assert stats(node)['total_keys'] <= 50
    deadline = time.monotonic() + 60
    while len(told) < 150 and time.monotonic() < deadline:
        told.add(heard(reader)[1][0])
    assert len(told) == 150


def test_a_replica_tells_its_own_readers(lab, workers):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}, workers=workers), lab.node(workers=workers)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: b'master_link_status:up' in replica.call('INFO', 'replication'), 'the link is up')
    reader = tracker(replica)
    reader.call('GET', 'k')
    primary.call('SET', 'k', 1)
    assert heard(reader) == [INVALIDATE, [b'k']]


GET = "return redis.call('GET', 'k')"
IN_SCRIPTS = [  # The mode, what the reader sends, and whether a change of k by another tells it.
    ([], [['EVAL', GET, 0]], True), ([], [['EVAL_RO', GET, 1, 'k']], True), ([], [['FCALL', 'f', 1, 'k']], True),
    ([], [['EVAL', 'return 1', 1, 'k']], False), ([], [['EVAL_RO', 'return 1', 1, 'k']], False),
    ([], [['EVAL', "redis.call('GET', 'k') error('x')", 0]], True), ([], [['EVAL', "redis.call('SET', 'k', 1)", 1, 'k']], False),
    ([], [['MULTI'], ['EVAL', GET, 1, 'k'], ['EXEC']], True), (['NOLOOP'], [['EVAL', GET, 0]], True),
    (['NOLOOP'], [['GET', 'k'], ['EVAL', "redis.call('SET', 'k', 1)", 1, 'k']], False),
    (['OPTIN'], [['EVAL', GET, 0]], False), (['OPTIN'], [['CLIENT', 'CACHING', 'YES'], ['EVAL', GET, 0]], True),
    (['OPTIN'], [['CLIENT', 'CACHING', 'YES'], ['PING'], ['EVAL', GET, 0]], False),
    (['OPTIN'], [['CLIENT', 'CACHING', 'YES'], ['MULTI'], ['EVAL', GET, 0], ['EXEC']], True),
    (['OPTOUT'], [['EVAL', GET, 0]], True), (['OPTOUT'], [['CLIENT', 'CACHING', 'NO'], ['EVAL', GET, 0]], False),
    (['BCAST', 'PREFIX', 'z'], [['EVAL', GET, 0]], False),
]


def test_keys_read_by_scripts_are_tracked(lab, workers):
    """As in Valkey, and in redis since 7.2: what the commands of a script read."""
    node = lab.node(workers=workers)
    node.call('FUNCTION', 'LOAD', "#!lua name=a\nredis.register_function('f', function(k) return redis.call('GET', k[1]) end)")
    for mode, commands, is_told in IN_SCRIPTS:
        node.call('SET', 'k', 0)
        with tracker(node, *mode) as reader:
            for words in commands:
                reader.send(*words)
                reader.read()
            node.call('SET', 'k', 1)
            if is_told:
                assert heard(reader) == [INVALIDATE, [b'k']], commands
            assert nothing_comes(reader), (mode, commands)


def replies(connection, *commands):
    """What comes until an ECHO behind the commands is answered, pushes among it."""
    for command in commands:
        connection.send(*command)
    connection.send('ECHO', 'end')
    got = []
    while True:
        got.append(connection.read())
        if got[-1] == b'end':
            return got[:-1]


@pytest.mark.parametrize('flush', [['FLUSHALL'], ['FLUSHDB'], ['FLUSHDB', 'ASYNC']])
def test_a_flush_in_a_transaction_is_told_behind_its_reply(lab, workers, flush):
    reader = tracker(lab.node(workers=workers))
    reader.call('GET', 'k')
    assert replies(reader, ['MULTI'], flush, ['SET', 'k', 1], ['EXEC']) == [
        b'OK', b'QUEUED', b'QUEUED', [b'OK', b'OK'], [INVALIDATE, None]]
    assert replies(reader, ['GET', 'k'], flush) == [b'1', b'OK', [INVALIDATE, None]]


def test_what_changed_before_tracking_ended_is_told(lab):
    reader = tracker(lab.node())
    reader.call('GET', 'k')
    assert replies(reader, ['MULTI'], ['SET', 'k', 1], ['CLIENT', 'TRACKING', 'OFF'], ['EXEC']) == [
        b'OK', b'QUEUED', b'QUEUED', [b'OK', b'OK'], [INVALIDATE, [b'k']]]


def test_a_reload_makes_copies_and_watched_keys_stale(lab):
    node = lab.node({'enable-debug-command': 'yes'})
    node.call('SET', 'k', 'saved')
    node.call('SAVE')
    node.call('SET', 'k', 'later')
    with tracker(node) as reader, node.connect() as watcher:
        assert reader.call('GET', 'k') == b'later'
        watcher.call('WATCH', 'k')
        assert node.call('DEBUG', 'RELOAD', 'NOSAVE') == b'OK'
        assert heard(reader) == [INVALIDATE, None]
        assert reader.call('GET', 'k') == b'saved'
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') is None


MB = 1 << 20


def tracker_elsewhere(node, other, *options):
    """A session that tracks and is served by another thread than `other`, with two of them."""
    for _ in range(10):
        connection = tracker(node, *options)
        if (connection.call('CLIENT', 'ID') - other.call('CLIENT', 'ID')) % 2 == 1:
            return connection
        connection.close()
    raise AssertionError('all are served by one thread')


def hear_until_everything(connection):
    """How many keys were named before all were called stale at once."""
    count = 0
    while True:
        kind, keys = heard(connection)
        assert kind in (INVALIDATE, b'message'), kind
        if keys is None:
            return count
        count += len(keys)


@pytest.mark.deep_with_tls
@pytest.mark.deep_variants('redirected')
@pytest.mark.parametrize('is_redirected', [False, True], ids=['itself', 'redirected'])
def test_what_a_busy_thread_is_told_has_a_bound(lab, is_redirected):
    """It runs a long command, and somebody else changes keys with long names all the time."""
    node = lab.node({'proto-max-bulk-len': '16gb', 'offload-threshold': -1}, workers=2)  # LCS asks for the first.
    node.call('MSET', 'a', 'abc' * 10000, 'b', 'cba' * 10000)
    change = encode('SET', 'x' * MB, 1)
    with node.connect(timeout=60) as writer:
        busy = tracker_elsewhere(node, writer, 'BCAST')
        if is_redirected:
            busy.call('CLIENT', 'TRACKING', 'OFF')
            writer.call('HELLO', 3)
            writer.call('CLIENT', 'TRACKING', 'ON', 'BCAST', 'REDIRECT', busy.call('CLIENT', 'ID'))
        busy.socket.settimeout(600)  # Under ThreadSanitizer the LCS takes minutes.
        idle_s = cpu_seconds(node)
        busy.send('LCS', 'a', 'b', 'LEN')
        wait_for(lambda: cpu_seconds(node) > idle_s + 0.02, 'the LCS is running', every=0.005)
        for _ in range(200):
            writer.send_raw(change)
        assert [writer.read() for _ in range(200)] == [b'OK'] * 200
        assert busy.read() > 0
        assert 50 < hear_until_everything(busy) < 200
        writer.call('SET', 'later', 1)
        told = heard(busy)
        while told == [INVALIDATE, None] or told[1][0] != b'later':
            told = heard(busy)
        busy.close()


def test_what_a_script_changes_has_a_bound(lab, workers):
    node = lab.node(workers=workers)
    reader = tracker(node, 'BCAST')
    script = "local name = string.rep('x', 1000000) for i = 1, 80 do redis.call('SET', name, i) end"
    with node.connect(timeout=60) as writer:
        writer.call('EVAL', script, 0)
    assert hear_until_everything(reader) == 0
    assert int(node.info('memory')['used_memory_peak']) < 300 * MB
    told = heard(reader)
    assert told[0] == INVALIDATE and 0 < len(told[1]) < 70


def test_many_prefixes_in_several_steps(lab):
    node = lab.node(workers=2)
    prefixes = [b'p%d:' % (i * 7 % 300) for i in range(300)]
    with tracker(node, 'BCAST', 'PREFIX', prefixes[0]) as many, tracker(node, 'BCAST', 'PREFIX', 'p1') as one:
        for part in prefixes[1:100], prefixes[100:101], prefixes[101:]:
            many.call('CLIENT', 'TRACKING', 'ON', 'BCAST', *(word for prefix in part for word in ('PREFIX', prefix)))
        assert many.call('CLIENT', 'TRACKINGINFO')[b'prefixes'] == sorted(prefixes)
        for prefix, existing in ('', 'p0:'), ('p2', 'p200:'), ('p5:', 'p5:'), ('p9:x', 'p9:'):
            with pytest.raises(ReplyError, match=f"'{prefix}' overlaps with an existing prefix '{existing}'"):
                many.call('CLIENT', 'TRACKING', 'ON', 'BCAST', 'PREFIX', prefix)
        node.call('MSET', *(word for key in ['p', *prefixes, 'p300:'] for word in (key, 'v')))
        assert heard(many) == [INVALIDATE, prefixes]
        assert heard(one) == [INVALIDATE, [key for key in prefixes if key.startswith(b'p1')]]
        assert nothing_comes(many) and nothing_comes(one)


def test_closed_connections_are_forgotten_while_another_one_tracks(lab):
    node = lab.node()
    with tracker(node) as lasting:
        lasting.call('GET', 'hot')
        for _ in range(60):
            with tracker(node) as passing:
                passing.call('GET', 'hot')
                passing.call('CLIENT', 'TRACKING', 'OFF')
        assert stats(node)['total_items'] <= 16
        with tracker(node) as passing:
            passing.call('MGET', 'hot', *('{one slot}%d' % i for i in range(1000)), *range(100))
        wait_for(lambda: (stats(node)['total_keys'], stats(node)['total_items']) == (1, 1), 'only the open one is left')
        node.call('SET', 'hot', 1)
        assert heard(lasting) == [INVALIDATE, [b'hot']]


def test_swapdb_invalidates_everything(lab):
    node = lab.node()
    reader = tracker(node)
    reader.call('GET', 'price')
    node.call('SWAPDB', 0, 0)
    assert nothing_comes(reader)
    node.call('SWAPDB', 0, 1)
    assert heard(reader) == [INVALIDATE, None]


def test_a_change_of_a_consumer_group_is_a_change_of_its_stream(lab):
    node = lab.node()
    reader, watcher = tracker(node), node.connect()
    for number in 1, 2:
        node.call('XADD', 's', number, 'f', 'v')
    for line in ('XGROUP CREATE s g 0', 'XGROUP CREATECONSUMER s g a', 'XREADGROUP GROUP g a STREAMS s >', 'XCLAIM s g a 0 1',
                 'XAUTOCLAIM s g a 0 0', 'XACK s g 1', 'XREADGROUP GROUP g b STREAMS s >', 'XGROUP DELCONSUMER s g a',
                 'XGROUP SETID s g $'):
        reader.call('XINFO', 'STREAM', 's')
        watcher.call('WATCH', 's')
        node.call(*line.split())
        assert heard(reader) == [INVALIDATE, [b's']], line
        assert watcher.call_all([('MULTI',), ('EXEC',)])[-1] is None, line
    watcher.call('WATCH', 's')
    node.call('XACK', 's', 'g', 1)
    node.call('XREADGROUP', 'GROUP', 'g', 'b', 'STREAMS', 's', '>')
    assert watcher.call_all([('MULTI',), ('EXEC',)])[-1] == []
