"""How much memory one client can use is limited, as docs/reference/limits.md says."""
import time

import pytest

from harness import wait_for
from resp import Closed, Connection, ReplyError, encode

MB = 1 << 20


def used_memory(node, section='memory', name='used_memory'):
    for line in node.call('INFO', section).decode().splitlines():
        if line.startswith(name + ':'):
            return int(line.partition(':')[2])
    raise AssertionError('no %s in INFO' % name)


def send_until_closed(connection, data, most=200 * MB):
    """Sends without reading; how many bytes the server let in."""
    connection.socket.settimeout(1)
    sent = 0
    try:
        while sent < most:
            sent += connection.socket.send(data)
    except OSError:
        pass
    return sent


def is_closed(connection):
    connection.socket.settimeout(60)  # On a busy machine hundreds of megabytes take their time.
    try:
        while True:
            connection._fill()
    except Closed:
        return True


@pytest.mark.parametrize('request_bytes', [encode('GET', 'a'), encode('PING'), b'x\r\n', encode('HELLO', 3),
                                           encode('AUTH', 'wrong'), encode('EXEC')])
def test_a_stranger_who_does_not_read_is_closed(lab, workers, request_bytes):
    node = lab.node({'requirepass': 'secret'}, workers=workers)
    with node.connect() as admin, Connection(node.port) as stranger:
        admin.call('AUTH', 'secret')
        used = lambda: int(admin.call('INFO', 'memory').split(b'used_memory:')[1].split()[0])
        before = used()
        assert send_until_closed(stranger, request_bytes * 3000) < 60 * MB
        assert is_closed(stranger)
        wait_for(lambda: used() - before < MB, 'its memory is free')


def test_what_follows_a_password_is_no_strangers(lab):
    """In one piece with it: the limits of strangers end with the command that was believed."""
    node = lab.node({'requirepass': 'secret'})
    value = b'x' * 100_000
    for welcome in (['AUTH', 'secret'], ['HELLO', 2, 'AUTH', 'default', 'secret']):
        with Connection(node.port) as client:
            client.socket.sendall(encode(*welcome) + encode('SET', 'big', value) + encode('GET', 'big')
                                  + encode('DEL', *['big'] * 20))
            client.read()
            assert client.read() == b'OK'
            assert client.read() == value
            assert client.read() == 1


@pytest.mark.deep_with_tls
def test_many_words_are_a_command_like_any_other(lab, workers):
    node = lab.node(workers=workers)
    count = 1_100_000
    with Connection(node.port, timeout=60) as connection:
        connection.socket.sendall(b'*%d\r\n$4\r\nSADD\r\n$1\r\ns\r\n' % (count + 2) + b''.join(
            b'$%d\r\n%d\r\n' % (len(str(i)), i) for i in range(count)))
        assert connection.read() == count


def test_what_is_announced_takes_no_memory(lab):
    node = lab.node()
    before = used_memory(node)
    connections = [Connection(node.port) for _ in range(20)]
    for connection, head in zip(connections, [b'*2147483647\r\n$1\r\na\r\n', b'*2\r\n$536870912\r\nab'] * 10):
        connection.socket.sendall(head)
    assert node.call('PING') == b'PONG'
    assert used_memory(node) - before < 2 * MB


BILLION = 1_000_000_000
PICKS = [('HRANDFIELD', 'hash'), ('HRANDFIELD', 'hash', 'WITHVALUES'), ('SRANDMEMBER', 'set'), ('ZRANDMEMBER', 'zset', 'WITHSCORES')]


def picks_of(command, key, *more):
    return [command, key, -BILLION, *more]


def fill_collections(node, size):
    words = [str(i) for i in range(size)]
    pairs = [word for i in words for word in (i, i)]
    node.call('HSET', 'hash', *pairs)
    node.call('SADD', 'set', *words)
    node.call('ZADD', 'zset', *pairs)


@pytest.mark.deep_variants('1000')
@pytest.mark.parametrize('size', [3, 1000])
@pytest.mark.parametrize('picks', PICKS, ids=' '.join)
@pytest.mark.parametrize('protocol', [2, 3])
def test_a_billion_picks_come_piece_by_piece(lab, size, picks, protocol):
    node = lab.node()
    fill_collections(node, size)
    before = used_memory(node)
    with node.connect() as greedy, node.connect() as other:
        greedy.call('HELLO', protocol)
        greedy.send(*picks_of(*picks))
        header = greedy._line()
        doubled = len(picks) > 2 and protocol == 2
        assert header == b'*%d' % (BILLION * (2 if doubled else 1))
        for i in range(50):
            greedy._take(20000)
            assert other.call('GET', 'other') is None
        # Writers neither wait for the rest nor have it kept for them.
        assert node.call('DEL', picks[1]) == 1
        for i in range(50):
            greedy._take(20000)
        assert used_memory(node) - before < 5 * MB
    wait_for(lambda: used_memory(node) - before < 2 * MB, 'the copy is given back')


@pytest.mark.deep_with_tls
@pytest.mark.deep_variants('normal 0 0 0')
@pytest.mark.parametrize('limit', ['normal 20mb 0 0', 'normal 0 0 0'])
def test_a_billion_picks_in_a_transaction_end_the_connection(lab, workers, limit):
    node = lab.node({'client-output-buffer-limit': limit}, workers=workers)
    fill_collections(node, 1000)
    before = used_memory(node)
    for picks in PICKS:
        with node.connect() as greedy:
            for words in (['MULTI'], picks_of(*picks), ['SET', 'done', picks[0]], ['EXEC']):
                greedy.send(*words)
            assert is_closed(greedy)
        assert node.call('GET', 'done') == picks[0].encode(), 'the transaction is whole all the same'
    assert used_memory(node) - before < 2 * MB
    assert used_memory(node, 'stats', 'client_output_buffer_limit_disconnections') == len(PICKS)


@pytest.mark.parametrize('kinds', [1, pytest.param(len(PICKS), marks=pytest.mark.deep)])
def test_a_billion_picks_in_a_script_are_an_error(lab, kinds):
    node = lab.node()
    fill_collections(node, 1000)
    for picks in PICKS[:kinds]:
        with pytest.raises(ReplyError, match='too large'):
            node.call('EVAL', 'return #redis.call(unpack(ARGV))', 1, picks[1], *picks_of(*picks))
    assert node.call('EVAL', "return #redis.call('SRANDMEMBER', KEYS[1], -100000)", 1, 'set') == 100000


@pytest.mark.parametrize('words', [['MGET', *['big'] * 3000], ['HMGET', 'hash', *['big'] * 3000],
                                   ['EVAL', "local t = {} for i = 1, 3000 do t[i] = redis.call('GET', KEYS[1]) end return t",
                                    1, 'big']], ids=lambda words: words[0])
def test_one_command_can_not_pass_the_limit(lab, words):
    node = lab.node({'client-output-buffer-limit': 'normal 10mb 0 0'})
    node.call('SET', 'big', b'x' * MB)
    node.call('HSET', 'hash', 'big', b'x' * MB)
    with node.connect() as greedy:
        greedy.send(*words)
        assert is_closed(greedy)
    assert used_memory(node, 'memory', 'used_memory_peak') < 60 * MB


NAMES = ['%0100d' % i for i in range(20000)]
KEPT = {
    'queued commands': [['MULTI'], *[['SET', 'k', 'x' * 200000]] * 10],
    'watched keys': [['WATCH', *NAMES]],
    'subscriptions': [['SUBSCRIBE', *NAMES]],
    'tracked prefixes': [['HELLO', 3], ['CLIENT', 'TRACKING', 'ON', 'BCAST', *[word for name in NAMES[:3000] for word in ('PREFIX', name + 'x' * 300)]]],
    'a name': [['CLIENT', 'SETNAME', 'x' * 2 * MB], ['MULTI']],
    'keys that it waits for': [['BLPOP', *NAMES, 0]],
    'input behind one that waits': [['BLPOP', 'nothing', 0], *[['SET', 'k', 'x' * 200000]] * 10],
    'input behind a pause': [['SET', 'k', 0], *[['SET', 'k', 'x' * 200000]] * 10],
}


@pytest.mark.parametrize('kind', KEPT)
def test_what_is_kept_for_a_client_has_a_limit(lab, workers, kind):
    node = lab.node({'client-query-buffer-limit': '1mb'}, workers=workers)
    if 'pause' in kind:
        node.call('CLIENT', 'PAUSE', 60000, 'WRITE')
    with Connection(node.port) as client:
        try:
            for words in KEPT[kind]:
                client.send(*words)
        except OSError:
            pass
        assert is_closed(client)
    assert used_memory(node, 'stats', 'client_query_buffer_limit_disconnections') == 1
    wait_for(lambda: used_memory(node) < 8 * MB, 'the memory is given back')


@pytest.mark.parametrize('kind', ['incomplete', 'of a stranger'])
def test_input_that_is_not_run_has_a_limit(lab, kind):
    node = lab.node({'client-query-buffer-limit': '2mb', 'requirepass': 'secret'})
    data, most = b'*2\r\n$3\r\nGET\r\n$100000000\r\n' + b'x' * 3 * MB, 60 * MB
    with Connection(node.port) as admin, Connection(node.port) as client:
        admin.call('AUTH', 'secret')
        if kind == 'incomplete':
            client.call('AUTH', 'secret')
        else:
            admin.call('CLIENT', 'PAUSE', 60000)
            data = encode('HELLO', 2) * 100000
        assert send_until_closed(client, data, most) < most
        assert is_closed(client)


@pytest.mark.parametrize('data, error', [
    (b'*2147483648\r\n', 'invalid multibulk length'),
    (b'*1\r\n$1048577\r\n', 'invalid bulk length'),
    (b'x' * 70000, 'too big inline request'),
    (b'*' + b'1' * 70000, 'too big mbulk count string'),
    (b'*1\r\n$' + b'1' * 70000, 'too big bulk count string')], ids=lambda value: value if isinstance(value, str) else '')
def test_what_is_too_long_is_a_protocol_error(lab, data, error):
    node = lab.node({'proto-max-bulk-len': '1mb'})
    with node.connect() as client:
        client.socket.sendall(data)
        assert str(client.read()) == 'ERR Protocol error: ' + error
        assert is_closed(client)


@pytest.mark.deep_with_tls
def test_all_strangers_together_get_little(lab, workers):
    """As many as may connect, each with most of a command that strangers may send."""
    node = lab.node({'requirepass': 'secret'}, workers=workers)
    word = b'$16384\r\n' + b'x' * 16384 + b'\r\n'
    strangers = [Connection(node.port) for _ in range(900)]
    for stranger in strangers:
        try:
            stranger.socket.sendall(b'*10\r\n' + word * 9)
        except OSError:
            pass
    with Connection(node.port) as admin:
        assert admin.call('AUTH', 'secret') == b'OK'
        wait_for(lambda: b'connected_clients:901\r' not in admin.call('INFO', 'clients'), 'some are closed')
        time.sleep(0.2)
        assert int(admin.call('INFO', 'memory').split(b'used_memory:')[1].split()[0]) < 100 * MB
        for stranger in strangers:
            stranger.close()
        wait_for(lambda: b'connected_clients:1\r' in admin.call('INFO', 'clients'), 'all are gone')
        assert admin.call('PING') == b'PONG'
    with Connection(node.port) as late:
        late.socket.sendall(b'*10\r\n' + word * 9)
        late.socket.sendall(word)
        assert 'NOAUTH' in str(late.read())


@pytest.mark.parametrize('data', [b'*11\r\n', b'*1\r\n$16385\r\n'], ids=['words', 'bytes'])
def test_who_must_authenticate_may_say_little(lab, data):
    node = lab.node({'requirepass': 'secret'})
    with Connection(node.port) as client:
        client.socket.sendall(data)
        assert 'unauthenticated' in str(client.read())
        assert is_closed(client)


def test_who_is_slow_for_long_is_closed(lab, workers):
    """The soft limit: what may be there, but not for more than a second."""
    node = lab.node({'client-output-buffer-limit': 'pubsub 0 100kb 1'}, workers=workers)
    with node.connect() as listener:
        listener.call('SUBSCRIBE', 'ch')
        for _ in range(20):
            node.call('PUBLISH', 'ch', 'x' * MB)
        wait_for(lambda: node.call('PUBLISH', 'ch', '') == 0, 'it is closed')
        assert used_memory(node, 'stats', 'client_output_buffer_limit_disconnections') == 1


def test_no_more_than_so_many_connect(lab, workers):
    node = lab.node({'maxclients': 5}, workers=workers)
    clients = [node.connect()]
    wait_for(lambda: b'connected_clients:1\r' in clients[0].call('INFO', 'clients'), 'who saw it start has gone')
    clients += [node.connect() for _ in range(4)]
    assert [client.call('PING') for client in clients] == [b'PONG'] * 5
    with node.connect() as one_more:
        assert str(one_more.read()) == 'ERR max number of clients reached'
        assert is_closed(one_more)
    clients.pop().close()

    def has_room():
        """Until the server has seen that one is gone, others are refused."""
        try:
            return node.call('PING') == b'PONG'
        except (OSError, Closed, ReplyError):
            return False
    wait_for(has_room, 'there is room again')


MANY = ['%d' % i for i in range(200000)]
LARGE = {
    'names': [['DEL', *MANY]],
    'queued commands': [['MULTI'], *[['SET', 'k', 1]] * 100000, ['EXEC']],
    'a name, in the logs': [['CLIENT', 'SETNAME', 'x' * 5 * MB], ['ACL', 'DRYRUN', 'default', 'GET', 'k'],
                            ['AUTH', 'nobody', 'x' * 5 * MB], ['AUTH', 'x' * 5 * MB, 'x']],
    'a value': [['ECHO', 'x' * 5 * MB], ['PUBLISH', 'ch', 'x' * 5 * MB], ['EVAL', 'return ARGV[1]', 0, 'x' * 5 * MB]],
}


@pytest.mark.deep_with_tls
@pytest.mark.parametrize('kind', LARGE)
def test_a_large_command_leaves_nothing_behind(lab, kind):
    node = lab.node({'slowlog-log-slower-than': 0})
    before = used_memory(node)
    with node.connect() as client:
        for words in LARGE[kind]:
            client.send(*words)
        for words in LARGE[kind]:
            client.read()
    wait_for(lambda: used_memory(node) - before < MB, 'the memory is given back')


@pytest.mark.deep_with_tls
@pytest.mark.parametrize('listens', [['SUBSCRIBE', 'ch'], ['MONITOR']], ids=lambda words: words[0])
def test_a_script_can_not_flood_who_listens(lab, workers, listens):
    """Each is closed at the limit of its class while the script runs. The class of MONITOR has none by default."""
    node = lab.node(workers=workers)
    if listens == ['MONITOR']:
        node.call('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 32mb 0 0')
    listeners = [node.connect() for _ in range(4)]
    for listener in listeners:
        listener.call(*listens)
    script = "local text = string.rep('x', 1000000) for i = 1, 400 do redis.call('PUBLISH', 'ch', text) end"
    with Connection(node.port, timeout=60) as connection:
        connection.call('EVAL', script, 0)
    assert all(map(is_closed, listeners))
    assert used_memory(node, 'memory', 'used_memory_peak') < 700 * MB


@pytest.mark.deep_with_tls
def test_lines_for_a_stopped_thread_have_a_bound(lab):
    """Even without a limit for the class of MONITOR. FLUSHALL makes the transaction stop the other threads."""
    node = lab.node(workers=2)
    script = "local text = string.rep('x', 1000000) for i = 1, 400 do redis.call('PUBLISH', 'ch', text) end"
    with Connection(node.port, timeout=60) as connection:
        own = connection.call('CLIENT', 'ID') % 2
        listener = next(other for other in (node.connect() for _ in range(20)) if other.call('CLIENT', 'ID') % 2 != own)
        listener.call('MONITOR')
        for words in (['MULTI'], ['FLUSHALL'], ['EVAL', script, 0], ['EXEC']):
            connection.call(*words)
    assert is_closed(listener)
    assert used_memory(node, 'memory', 'used_memory_peak') < 700 * MB


TO_ITSELF = {
    'messages': ([['HELLO', 3], ['SUBSCRIBE', 'ch']],
                 [['EVAL', "local text = string.rep('x', 1000000) for i = 1, 300 do redis.call('PUBLISH', 'ch', text) end", 0]]),
    'confirmations': ([], [['SUBSCRIBE', *['x' * 100] * 500000]]),
    'errors': ([['MULTI'], *[['EVALSHA', 'x', 0]] * 100000], [['EXEC']]),
}


@pytest.mark.deep_with_tls
@pytest.mark.parametrize('kind', TO_ITSELF)
def test_what_a_command_tells_its_own_client_has_the_limit_of_a_reply(lab, workers, kind):
    node = lab.node({'client-output-buffer-limit': 'normal 2mb 0 0 pubsub 2mb 0 0'}, workers=workers)
    before, last = TO_ITSELF[kind]
    with Connection(node.port, timeout=60) as client:
        client.socket.sendall(b''.join(encode(*words) for words in before))
        for _ in before:
            client.read()
        client.socket.sendall(b''.join(encode(*words) for words in last))
        assert is_closed(client)
    assert used_memory(node, 'stats', 'client_output_buffer_limit_disconnections') == 1
    assert node.peak_rss_bytes() < 200 * MB


def test_who_waits_behind_a_closed_client_goes_on(lab):
    node = lab.node({'client-output-buffer-limit': 'pubsub 1mb 0 0'})
    with node.connect() as patient, node.connect() as listener, node.connect() as speaker:
        listener.call('SUBSCRIBE', 'ch')
        node.call('CLIENT', 'PAUSE', 60000, 'WRITE')
        patient.send('SET', 'k', 'v')
        speaker.send('PUBLISH', 'ch', b'x' * 2 * MB)
        wait_for(lambda: used_memory(node, 'clients', 'blocked_clients') == 2, 'both wait')
        node.call('CLIENT', 'UNPAUSE')
        assert speaker.read() == 1
        assert patient.read() == b'OK'
        assert is_closed(listener)


def test_a_tracker_can_be_closed_by_what_a_flush_tells_it(lab):
    node = lab.node()
    with node.connect() as tracker, node.connect() as writer:
        tracker.call('HELLO', 3)
        tracker.call('CLIENT', 'TRACKING', 'ON', 'BCAST')
        for i in range(20):
            writer.call('SET', b'%d' % i + b'x' * MB, 'v')
        limit = encode('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 100kb 0 0')
        writer.socket.sendall(limit + encode('FLUSHALL'))
        assert writer.read() == b'OK'
        assert writer.read() == b'OK'
        assert is_closed(tracker)


def test_a_long_reply_that_is_cut_ends_the_connection_for_good(lab):
    """Its place, and its number, go to the next ones who connect."""
    node = lab.node({'client-output-buffer-limit': 'normal 1mb 0 0'})
    node.call('RPUSH', 'list', *['x' * 1000] * 2000)
    node.call('RPUSH', 'list', b'x' * 2 * MB)
    for _ in range(3):
        with node.connect() as greedy:
            greedy.send('LRANGE', 'list', 0, -1)
            assert is_closed(greedy)
        with node.connect() as first, node.connect() as second:
            assert first.call('LLEN', 'list') == second.call('LLEN', 'list') == 2001


def test_who_waited_for_more_than_it_may_be_sent_is_closed(lab, workers):
    node = lab.node({'client-output-buffer-limit': 'normal 1mb 0 0'}, workers=workers)
    with node.connect() as waiter:
        waiter.send('BLPOP', 'list', 0)
        wait_for(lambda: used_memory(node, 'clients', 'blocked_clients') == 1, 'it waits')
        node.call('RPUSH', 'list', b'x' * 2 * MB)
        assert is_closed(waiter)


def test_who_has_said_goodbye_hears_all_of_it(lab):
    """Though users' rules change meanwhile, and it reads slowly."""
    node = lab.node()
    value = b'x' * 20 * MB
    node.call('SET', 'big', value)
    with node.connect() as client:
        client.socket.sendall(encode('GET', 'big') + encode('QUIT'))
        wait_for(lambda: b'flags=c' in node.call('CLIENT', 'LIST'), 'it ends')
        node.call('ACL', 'SETUSER', 'somebody', 'on')
        time.sleep(1.5)  # Limits are looked at once a second.
        assert client.read() == value
        assert client.read() == b'OK'


def test_who_is_closed_by_an_eviction_leaves_nothing_behind(lab):
    """What makes room for its command tells it more than it may be told; the command runs all the same."""
    node = lab.node({'maxmemory': '8mb', 'maxmemory-policy': 'allkeys-random',
                     'client-output-buffer-limit': 'normal 3mb 0 0 pubsub 3mb 0 0'})
    name = b'x' * 5000
    for _ in range(3):
        with node.connect() as client:
            client.call('HELLO', 3)
            client.call('CLIENT', 'TRACKING', 'ON', 'BCAST', 'NOLOOP')
            with pytest.raises(OSError):
                for first in range(0, 20000, 1000):  # The kernel's buffers can hide the end for 25 MB.
                    client.socket.sendall(b''.join(encode('SET', b'%d' % i + name, 'v') + encode('SUBSCRIBE', i)
                                                   for i in range(first, first + 1000)))
        wait_for(lambda: node.call('PUBSUB', 'CHANNELS') == [], 'nobody listens')


@pytest.mark.deep_with_tls
def test_many_ids_do_not_meet_many_connections(lab):
    """scripts/benchmarks/bench_worst_cases.py measures how the time grows."""
    node = lab.node()
    crowd = [node.connect() for _ in range(300)]
    assert node.call('CLIENT', 'LIST', 'ID', *range(10**6, 10**6 + 100000)) == b''
    own = [connection.call('CLIENT', 'ID') for connection in crowd[:3]]
    shown = node.call('CLIENT', 'LIST', 'ID', own[2], 1, *own, own[0])
    assert sorted(int(line.split()[0][3:]) for line in shown.decode().splitlines()) == sorted(own)
    for connection in crowd:
        connection.close()


def test_many_keys_of_one_slot_are_watched_and_waited_for_at_once(lab):
    """scripts/benchmarks/bench_worst_cases.py measures how long the slot is locked."""
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    names = ['{a}%d' % i for i in range(60000)]
    with node.connect(timeout=60) as client:
        assert client.call('WATCH', *names) == b'OK'
        assert client.call('UNWATCH') == b'OK'
        client.send('BLPOP', *names, 0)
        wait_for(lambda: used_memory(node, 'clients', 'blocked_clients') == 1, 'it waits')
        assert node.call('RPUSH', names[-1], 'x') == 1
        assert client.read() == [names[-1].encode(), b'x']
