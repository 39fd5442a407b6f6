"""Commands that have arrived run although their client leaves while the server delays them."""
import contextlib
import fcntl
import socket
import struct
import termios

import pytest

import harness
import tls_files
import tls_mode
from harness import wait_for
from resp import Closed, Connection, ReplyError, encode

ENDS = ['close', 'half-close', 'reset']
ELEMENTS = 120  # Of 100 kB: more than the buffers of two sockets hold.


class Encrypted(Connection):
    @property
    def tls(self):
        return tls_mode.client_context()


def start(lab, workers, transport='epoll', options=None):
    """Returns a node, and a function that connects to it by the transport."""
    options = {'io-uring': 'yes' if 'ring' in transport and harness.has_io_uring() else 'no', **(options or {})}
    path = lab.folder + '/socket'
    tls_port = lab.ports.take()
    if transport == 'unix':
        options['unixsocket'] = path
    if 'tls' in transport:
        options.update({'tls-port': tls_port, **tls_files.server_options()})
    node = lab.node(options, workers=workers)

    def connect():
        if transport == 'unix':
            connection = Connection(0, path=path)
        else:
            connection = Encrypted(tls_port) if 'tls' in transport else node.connect()
        assert connection.call('PING') == b'PONG'
        return connection
    return node, connect


def leave(connection, end):
    if end == 'half-close':
        connection.socket.shutdown(socket.SHUT_WR)
        return
    if end == 'reset':
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    connection.close()


def wait_info(node, field, value):
    wait_for(lambda: node.info('clients')[field] == str(value), '%s is %s' % (field, value))


def fill_list(node):
    node.call('EVAL', "for i = 1, ARGV[1] do redis.call('RPUSH', 'long', string.rep('x', 100000)) end", 0, ELEMENTS)


@contextlib.contextmanager
def held(node, key):
    """Writes to the key wait: MIGRATE sends it to a target that does not answer."""
    with socket.create_server(('127.0.0.1', 0)) as target, node.connect() as mover:
        target.settimeout(20)
        mover.send('MIGRATE', '127.0.0.1', target.getsockname()[1], key, 0, 60000)
        with target.accept()[0]:
            yield
            target.close()
        assert isinstance(mover.read(), ReplyError)


RING, TLS_RING = (pytest.param(name, marks=pytest.mark.real_kernel('io_uring')) for name in ('ring', 'tls-ring'))
TRANSPORTS = pytest.mark.parametrize('transport', ['epoll', RING, 'tls', TLS_RING, 'unix'])


@TRANSPORTS
def test_a_delayed_write_and_the_commands_behind_it_run(lab, workers, transport):
    node, connect = start(lab, workers, transport)
    node.call('SET', 'count', 0)
    clients = {end: connect() for end in ENDS}
    with held(node, 'count'):
        for client in clients.values():
            client.send_raw(encode('PING') + encode('INCR', 'count') + encode('INCR', 'behind'))
        wait_info(node, 'blocked_clients', len(ENDS) + 1)
        for end, client in clients.items():
            leave(client, end)
        wait_info(node, 'blocked_clients', len(ENDS) + 1)
    wait_for(lambda: node.call('MGET', 'count', 'behind') == [b'3', b'3'], 'all writes have run')
    assert [type(clients['half-close'].read()) for _ in range(3)] == [bytes, int, int]
    with pytest.raises(Closed):
        clients['half-close'].read()
    wait_info(node, 'connected_clients', 1)


@TRANSPORTS
def test_commands_behind_long_replies_run(lab, workers, transport):
    node, connect = start(lab, workers, transport)
    fill_list(node)
    for end in ENDS:
        client = connect()
        client.send_raw((encode('LRANGE', 'long', 0, -1) + encode('INCR', end)) * 2)
        leave(client, end)
        wait_for(lambda: node.call('GET', end) == b'2', 'both writes have run before anything is read')
        if end == 'half-close':
            assert [len(client.read()), client.read(), len(client.read()), client.read()] == [ELEMENTS, 1, ELEMENTS, 2]
        wait_info(node, 'connected_clients', 1)


@pytest.mark.parametrize('transport', ['epoll', RING, 'tls', 'unix'])
def test_input_in_the_socket_runs_after_a_reply_has_failed(lab, transport):
    node, connect = start(lab, 1, transport)
    client = connect()
    client.call('SET', 'warm', 'x' * 1000000)  # The kernel enlarges the buffers of the socket.
    client.call('PING')
    node.pause()
    client.send_raw(encode('INCR', 'count') * 3000)
    if transport != 'unix':  # A reset would discard what the client's kernel has not sent.
        wait_for(lambda: fcntl.ioctl(client.socket, termios.TIOCOUTQ, bytes(4)) == bytes(4), 'all input has arrived')
    leave(client, 'reset')
    node.resume()
    wait_for(lambda: node.call('GET', 'count') == b'3000', 'all writes have run')


def test_writes_that_wait_for_a_snapshot_run(lab, workers):
    node, connect = start(lab, workers)
    node.call('EVAL', "for i = 1, 200000 do redis.call('HSET', 'hits', 'page:' .. i, 1) end", 0)
    clients = [(connect(), end) for end in ENDS * 5]
    node.call('BGSAVE')
    for client, end in clients:
        client.send('HINCRBY', 'hits', 'total', 1)
        leave(client, end)
    wait_for(lambda: node.call('HGET', 'hits', 'total') == b'15', 'all writes have run')


@pytest.mark.parametrize('end', ENDS)
def test_a_blocking_command_of_a_client_that_left_pops_nothing(lab, workers, end):
    node, connect = start(lab, workers)
    node.call('SET', 'count', 0)
    client = connect()
    with held(node, 'count'):
        client.send_raw(encode('INCR', 'count') + encode('BLPOP', 'jobs', 0) + encode('SET', 'done', 1))
        wait_info(node, 'blocked_clients', 2)
        leave(client, end)
        wait_info(node, 'blocked_clients', 2)
        node.call('RPUSH', 'jobs', 'job')
    wait_info(node, 'connected_clients', 1)
    assert node.call('MGET', 'count', 'done') == [b'1', None]
    assert node.call('LLEN', 'jobs') == 1


@pytest.mark.parametrize('end', ENDS)
def test_a_blocking_pop_that_waits_for_its_own_key_runs(lab, workers, end):
    node, connect = start(lab, workers)
    node.call('RPUSH', 'jobs', 'first', 'second')
    client = connect()
    with held(node, 'jobs'):
        client.send_raw(encode('BLMOVE', 'jobs', 'taken', 'LEFT', 'LEFT', 0) + encode('SET', 'done', 1))
        wait_info(node, 'blocked_clients', 2)
        leave(client, end)
        wait_info(node, 'blocked_clients', 2)
    wait_info(node, 'connected_clients', 1)
    assert node.call('LRANGE', 'taken', 0, -1) == [b'first']
    assert node.call('GET', 'done') == b'1'


def test_a_blocking_pop_behind_a_long_reply_takes_only_what_is_there(lab, workers):
    node, connect = start(lab, workers)
    fill_list(node)
    for end in ENDS:
        node.call('RPUSH', end, 'job')
        client = connect()
        client.send_raw(encode('LRANGE', 'long', 0, -1) + (encode('BLPOP', end, 0) + encode('INCR', 'done:' + end)) * 2)
        leave(client, end)
        if end == 'half-close':
            assert [len(client.read()), client.read(), client.read()] == [ELEMENTS, [b'half-close', b'job'], 1]
        wait_info(node, 'connected_clients', 1)
        node.call('RPUSH', end, 'later')
        assert node.call('LRANGE', end, 0, -1) == [b'later']
        assert node.call('GET', 'done:' + end) == b'1'


def test_a_command_that_waits_for_a_pause_ends_with_its_client(lab):
    node, connect = start(lab, 1)
    client = connect()
    node.call('CLIENT', 'PAUSE', 60000, 'WRITE')
    client.send('SET', 'key', 1)
    wait_info(node, 'blocked_clients', 1)
    client.close()
    wait_info(node, 'connected_clients', 1)
    node.call('CLIENT', 'UNPAUSE')
    assert node.call('GET', 'key') is None


@pytest.mark.parametrize('last', [('QUIT',), ('BLPOP', 'jobs', 0)])
def test_held_replies_reach_a_client_that_has_half_closed(lab, last):
    options = {'repl-diskless-sync-delay': 0, 'min-replicas-to-ack': 1, 'min-replicas-to-ack-timeout': 0}
    primary, connect = start(lab, 1, options=options)
    replica = lab.node()
    replica.follow(primary)
    wait_for(lambda: primary.call('SET', 'key', 0), 'the replica counts')
    client = connect()
    replica.pause()
    client.send_raw(encode('INCR', 'key') + encode(*last))
    leave(client, 'half-close')
    assert client.is_silent()
    replica.resume()
    assert client.read() == 1


def test_a_pipeline_behind_a_long_reply_may_exceed_the_query_buffer_limit(lab, workers):
    node, connect = start(lab, workers, options={'client-query-buffer-limit': '1mb'})
    fill_list(node)
    with connect() as client:
        client.send_raw(encode('LRANGE', 'long', 0, -1) + encode('SET', 'key', 'x' * 10000) * 1000)
        assert len(client.read()) == ELEMENTS
        assert [client.read() for _ in range(1000)] == [b'OK'] * 1000


@pytest.mark.parametrize('limit', ['maxmemory', 'maxmemory-clients'])
def test_buffering_a_long_reply_evicts_nothing(lab, limit):
    node, connect = start(lab, 1, options={'maxmemory-policy': 'allkeys-lru'})
    fill_list(node)
    node.call('CONFIG', 'SET', limit, 4000000 + (int(node.info('memory')['used_memory']) if limit == 'maxmemory' else 0))
    with connect() as client:
        client.send_raw((encode('LRANGE', 'long', 0, -1) + encode('INCR', 'count')) * 2)
        # It reads nothing, so the commands run when `timeout` closes it.
        node.call('CONFIG', 'SET', 'timeout', 1)
        wait_for(lambda: node.call('GET', 'count') == b'2', 'both writes have run')
    stats = node.info('stats')
    assert (stats['evicted_keys'], stats['evicted_clients']) == ('0', '0')
