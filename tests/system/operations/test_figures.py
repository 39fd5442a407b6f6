"""The server's statistics can be read at any time, and are consistent."""
import pytest

from harness import wait_for


@pytest.mark.parametrize('words', [['INFO', 'everything'], ['MEMORY', 'STATS'], ['MEMORY', 'DOCTOR'], ['DBSIZE']])
def test_figures_may_be_asked_within_a_transaction(lab, words):
    node = lab.node()
    with node.connect() as connection:
        connection.call('MULTI')
        connection.call('SET', 'key', 'value')
        connection.call(*words)
        assert len(connection.call('EXEC')) == 2


def test_memory_adds_up(lab, workers):
    node = lab.node(workers=workers)
    for db in (0, 3):
        with node.connect() as connection:
            connection.call('SELECT', db)
            for i in range(3000):
                connection.call('SET', 'key:%d' % i, 'v' * 500)
    with node.connect() as connection:
        connection.call('HELLO', 3)
        stats = connection.call('MEMORY', 'STATS')
    assert stats[b'keys.count'] == 6000
    assert stats[b'db.0'][b'overhead.hashtable.main'] > 0 and b'db.3' in stats and b'db.1' not in stats
    assert 6000 * 500 < stats[b'dataset.bytes'] < 6000 * 1000
    assert stats[b'overhead.total'] + stats[b'dataset.bytes'] == stats[b'total.allocated']
    assert stats[b'peak.allocated'] >= stats[b'total.allocated'] > stats[b'startup.allocated']


def errors_of(connection):
    lines = connection.call('INFO', 'errorstats').decode().splitlines()
    return {line[len('errorstat_'):line.index(':')]: int(line.split('=')[1]) for line in lines if line.startswith('errorstat_')}


def test_an_error_counts_once(lab, workers):
    node = lab.node(workers=workers)
    with node.connect() as connection, node.connect() as waiter:
        connection.call('SET', 'text', 'x')
        for words in (['MULTI'], ['INCR', 'text'], ['LPOP', 'text'], ['GET', 'text'], ['EXEC']):
            connection.call(*words)
        assert errors_of(connection) == {'ERR': 1, 'WRONGTYPE': 1}
        commands = connection.call('INFO', 'commandstats').decode()
        assert 'failed_calls=1' in commands.split('cmdstat_incr:')[1].splitlines()[0]
        assert 'failed_calls=0' in commands.split('cmdstat_exec:')[1].splitlines()[0]
        waiter_id = waiter.call('CLIENT', 'ID')
        waiter.send('BLPOP', 'nothing', 0)
        wait_for(lambda: connection.call('CLIENT', 'UNBLOCK', waiter_id, 'ERROR'), 'it waits')
        assert waiter.read().code == 'UNBLOCKED'
        assert errors_of(connection) == {'ERR': 1, 'WRONGTYPE': 1, 'UNBLOCKED': 1}


def test_clients_in_a_pause_are_blocked(lab, workers):
    node = lab.node(workers=workers)

    def blocked():
        return int(node.call('INFO', 'clients').split(b'blocked_clients:')[1].split()[0])

    with node.connect() as writer, node.connect() as gone:
        node.call('CLIENT', 'PAUSE', 60000, 'WRITE')
        writer.send('SET', 'k', 1)
        gone.send('SET', 'k', 2)
        wait_for(lambda: blocked() == 2, 'both are counted')
        assert b' flags=b ' in node.call('CLIENT', 'LIST')
        gone.close()
        wait_for(lambda: blocked() == 1, 'one has left')
        node.call('CLIENT', 'UNPAUSE')
        assert writer.read() == b'OK' and blocked() == 0


def test_percentiles_are_called_as_they_were_given(lab):
    node = lab.node({'latency-tracking-info-percentiles': '50 99.9 99.99 0.1'})
    node.call('SET', 'k', 1)
    line = node.call('INFO', 'latencystats').decode().split('usec_set:')[1].splitlines()[0]
    assert [part.split('=')[0] for part in line.split(',')] == ['p50', 'p99.9', 'p99.99', 'p0.1']
    assert node.call('CONFIG', 'GET', 'latency-tracking-info-percentiles')[1] == b'50 99.9 99.99 0.1'


def test_many_keys_that_expire_are_a_latency_event(lab):
    node = lab.node({'latency-monitor-threshold': 1})
    fill = "for i = 1, 100000 do redis.call('SET', 'k' .. i, 'v', 'PX', 300) end"
    node.call('EVAL', fill, 0)
    wait_for(lambda: 'expire-cycle' in [event[0].decode() for event in node.call('LATENCY', 'LATEST')], 'the event')


def waiting_figures(node):
    names = ['pubsub_clients', 'watching_clients', 'total_watched_keys', 'clients_in_timeout_table',
             'total_blocking_keys', 'total_blocking_keys_on_nokey']
    lines = dict(line.split(':', 1) for line in node.call('INFO', 'clients').decode().split('\r\n') if ':' in line)
    return [int(lines[name]) for name in names]


def test_who_listens_watches_and_waits_is_counted(lab, workers):
    node = lab.node(workers=workers)
    node.call('XGROUP', 'CREATE', 'stream', 'group', '$', 'MKSTREAM')
    with node.connect() as listener, node.connect() as watcher, node.connect() as other, \
            node.connect() as waiter, node.connect() as patient, node.connect() as reader:
        listener.call('SUBSCRIBE', 'a')
        watcher.call('WATCH', 'one', 'two')
        other.call('WATCH', 'two', 'three')  # A key counts once, however many watch it.
        waiter.send('BLPOP', 'list', 'more', 100)
        patient.send('BLPOP', 'list', 0)
        reader.send('XREADGROUP', 'GROUP', 'group', 'me', 'BLOCK', 0, 'STREAMS', 'stream', '>')
        wait_for(lambda: waiting_figures(node) == [1, 2, 3, 1, 3, 1], 'all are counted')
        watcher.call('UNWATCH')
        assert waiting_figures(node)[1:3] == [1, 2]
    wait_for(lambda: waiting_figures(node) == [0] * 6, 'nobody is left')


LOOKS = """GET no; SET s v; EXISTS s no; TYPE no; TYPE s; TTL no; PTTL s; EXPIRETIME s; STRLEN no; TOUCH no s; COPY s s2; GETEX s; DEL no;
RPUSH l a b; LMOVE l m LEFT RIGHT; RPOPLPUSH no m; BLMOVE l m LEFT LEFT 1; LPOP no; SADD e a b; SMOVE e f a; SMOVE no f a; SMOVE e e b;
PFADD p a; PFCOUNT p; PFCOUNT no; MOVE s 1; XADD x 1-1 a b; XGROUP CREATE x g 0; XGROUP CREATECONSUMER x g c; XACK x g 1-1; XACK no g 1-1; XCLAIM x g c 0 1-1;
XAUTOCLAIM x g c 0 0; HGET no f; ZINCRBY z 1 a; ZSCORE z a; RENAME m n; SINTERSTORE d e no; SET s v GET; INCR i; GETDEL i"""


def looks(node):
    """The events, hits and misses of each command."""
    seen = []
    with node.connect() as connection, node.connect() as listener:
        connection.call('CONFIG', 'SET', 'notify-keyspace-events', 'AKEmn')
        listener.call('HELLO', 3)
        listener.call('PSUBSCRIBE', '__keyevent@*')
        before = (0, 0)
        for command in LOOKS.replace('\n', ' ').split('; '):
            connection.call(*command.split())
            listener.send('PING', 'fence')
            events = []
            while (message := listener.read()) != b'fence':
                events.append(message[2:])
            info = node.info('stats')
            counts = int(info['keyspace_hits']), int(info['keyspace_misses'])
            seen.append((command, events, counts[0] - before[0], counts[1] - before[1]))
            before = counts
    return seen


def test_looking_at_a_key_is_counted_and_announced_as_by_redis(lab):
    assert looks(lab.node()) == looks(lab.redis())
