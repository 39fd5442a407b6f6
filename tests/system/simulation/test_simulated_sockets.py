"""Simulated TCP sockets behave as the kernel's. Each test makes the same calls on both, and expects the same results."""
import contextlib
import errno
import fcntl
import os
import random
import select
import signal
import socket
import struct
import subprocess
import termios
import threading
import time
from select import EPOLLET, EPOLLIN, EPOLLONESHOT, EPOLLOUT, POLLERR, POLLHUP, POLLIN, POLLOUT, POLLRDHUP
from socket import SOL_SOCKET

import pytest

from harness import wait_for
from simulated import BOTH_KERNELS, LIMIT_S, duration_of, events, fill, python, receive
from world import native

ALL = POLLIN | POLLOUT | POLLRDHUP


class Loopback:
    """Creates blocking sockets, and closes them after the test."""

    def __init__(self, port, stack):
        self.port, self.address, self.stack = port, ('127.0.0.1', port), stack

    def socket(self, family=socket.AF_INET):
        return self.limit(socket.socket(family))

    def limit(self, created):
        for option in socket.SO_RCVTIMEO, socket.SO_SNDTIMEO:
            set_timeout(created, option, LIMIT_S)
        return self.stack.enter_context(created)

    def listen(self, host='127.0.0.1', backlog=8, v6_only=False):
        listener = self.socket(socket.AF_INET6 if ':' in host else socket.AF_INET)
        listener.setsockopt(SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if ':' in host:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, v6_only)
        listener.bind((host, self.port))
        listener.listen(backlog)
        return listener

    def connect(self, host='127.0.0.1'):
        client = self.socket(socket.AF_INET6 if ':' in host else socket.AF_INET)
        client.connect((host, self.port))
        return client

    def pair(self):
        with self.listen() as listener:
            return self.connect(), self.limit(listener.accept()[0])


@pytest.fixture(params=BOTH_KERNELS)
def net(request, lab):
    assert native.is_simulated() == (request.param == 'simulated')
    with contextlib.ExitStack() as stack:
        yield Loopback(lab.ports.take(), stack)


@pytest.fixture
def epoll():
    with select.epoll() as created:
        yield created


def set_timeout(connection, option, seconds):
    connection.setsockopt(SOL_SOCKET, option, struct.pack('ll', *divmod(round(seconds * 1e6), 10 ** 6)))


def reset(connection):
    connection.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    connection.close()


def error_of(function, *arguments):
    with pytest.raises(OSError) as raised:
        function(*arguments)
    return raised.value.errno


def unread_bytes(connection):
    return struct.unpack('i', fcntl.ioctl(connection, termios.FIONREAD, bytes(4)))[0]


def deliver(sender, receiver, data):
    expected = unread_bytes(receiver) + len(data)
    sender.sendall(data)
    wait_for(lambda: unread_bytes(receiver) == expected, 'the bytes have arrived', every=0.001)


@contextlib.contextmanager
def soon(function, *arguments):
    """Calls the function on another thread, when the caller has begun to wait."""
    timer = threading.Timer(0.05, function, arguments)
    timer.start()
    try:
        yield
    finally:
        timer.join(LIMIT_S)


# -- connecting and listening --

def test_a_socket_that_is_not_connected(net):
    fresh = net.socket()
    assert events(fresh, ALL) == POLLOUT | POLLHUP
    assert fresh.getsockname() == ('0.0.0.0', 0)
    assert error_of(fresh.recv, 1) == error_of(fresh.getpeername) == error_of(fresh.shutdown, socket.SHUT_WR) == errno.ENOTCONN
    assert error_of(fresh.send, b'x') == errno.EPIPE
    assert error_of(fresh.accept) == errno.EINVAL


def test_a_refused_socket_can_connect_later(net):
    client = net.socket()
    assert client.connect_ex(net.address) == errno.ECONNREFUSED
    assert client.connect_ex(net.address) == errno.ECONNREFUSED
    net.listen()
    assert client.connect_ex(net.address) == 0
    assert client.connect_ex(net.address) == errno.EISCONN


def test_a_nonblocking_connect_reports_its_refusal_once(net):
    client = net.socket()
    client.setblocking(False)
    assert client.connect_ex(net.address) == errno.EINPROGRESS
    assert events(client, ALL, LIMIT_S) == ALL | POLLERR | POLLHUP
    assert [client.getsockopt(SOL_SOCKET, socket.SO_ERROR) for _ in range(2)] == [errno.ECONNREFUSED, 0]
    assert events(client, ALL) == ALL | POLLHUP


def test_a_nonblocking_connect_succeeds_before_the_accept(net):
    listener, client = net.listen(), net.socket()
    listener.setblocking(False)
    assert error_of(listener.accept) == errno.EAGAIN
    client.setblocking(False)
    assert client.connect_ex(net.address) == errno.EINPROGRESS
    assert events(client, ALL, LIMIT_S) == POLLOUT and client.getsockopt(SOL_SOCKET, socket.SO_ERROR) == 0
    client.send(b'early')
    assert events(listener, ALL, LIMIT_S) == POLLIN
    server, address = listener.accept()
    assert net.limit(server).recv(9) == b'early'
    assert address == server.getpeername() == client.getsockname()
    assert net.address == server.getsockname() == client.getpeername()


def test_a_full_backlog_delays_a_connection(net):
    listener = net.listen(backlog=1)
    first, _, late = net.connect(), net.connect(), net.socket()
    late.setblocking(False)
    assert late.connect_ex(net.address) == errno.EINPROGRESS
    assert events(late, ALL, 0.1) == 0 and late.connect_ex(net.address) == errno.EALREADY
    assert net.limit(listener.accept()[0]).getpeername() == first.getsockname()
    assert events(late, ALL, LIMIT_S) == POLLOUT


def test_closing_a_listener_resets_what_it_has_not_accepted(net):
    listener = net.listen()
    client = net.connect()
    assert events(listener, POLLIN, LIMIT_S)
    listener.close()
    assert error_of(client.recv, 1) == errno.ECONNRESET
    assert error_of(net.connect) == errno.ECONNREFUSED


def test_an_address_is_in_use_while_it_has_a_listener(net):
    with net.listen() as listener:
        assert error_of(net.listen) == errno.EADDRINUSE
        assert error_of(listener.bind, net.address) == errno.EINVAL
        assert error_of(net.connect, '127.0.0.2') == errno.ECONNREFUSED
        net.listen('127.0.0.2')
        assert net.connect('127.0.0.2').getsockname()[0] == '127.0.0.1'
    assert net.listen().getsockname() == net.address


def test_the_two_families_have_their_own_ports(net):
    listener = net.listen('::1', v6_only=True)
    assert error_of(net.connect) == errno.ECONNREFUSED
    client = net.connect('::1')
    assert net.limit(listener.accept()[0]).getpeername() == client.getsockname() == ('::1', client.getsockname()[1], 0, 0)
    assert net.listen().getsockname() == net.address


def test_an_ipv6_socket_sees_ipv4_peers_as_mapped_addresses(net):
    listener = net.listen('::ffff:127.0.0.1')
    assert error_of(net.listen) == errno.EADDRINUSE
    client = net.connect()
    assert net.limit(listener.accept()[0]).getpeername()[:2] == ('::ffff:127.0.0.1', client.getsockname()[1])


# -- data --

def test_peeking_leaves_the_bytes(net):
    client, server = net.pair()
    deliver(client, server, b'abcdef')
    assert server.recv(4, socket.MSG_PEEK) == b'abcd' and unread_bytes(server) == 6
    assert server.recv(2) == b'ab' and server.recv(9, socket.MSG_PEEK) == b'cdef' == server.recv(9)
    assert error_of(server.recv, 1, socket.MSG_PEEK | socket.MSG_DONTWAIT) == errno.EAGAIN


def test_vectors_are_gathered_and_scattered(net):
    client, server = net.pair()
    assert os.writev(client.fileno(), [b'ab', b'', b'x' * 9000]) == 9002 and client.sendmsg([b'y', b'z']) == 2
    wait_for(lambda: unread_bytes(server) == 9004, 'the bytes have arrived')
    pieces = [bytearray(1), bytearray(9001), bytearray(4)]
    assert os.readv(server.fileno(), pieces) == 9004
    assert pieces == [b'a', b'b' + b'x' * 9000, b'yz\0\0']


def test_full_buffers_stop_the_sender_and_lose_nothing(net):
    client, server = net.pair()
    sent = fill(client)
    # fill() returns only after a poll without POLLOUT. A second poll may differ, since the kernel can still enlarge a buffer.
    assert 64 << 10 <= len(sent) and events(client, ALL & ~POLLOUT) == 0
    assert receive(server, len(sent)) == sent
    assert events(client, ALL, LIMIT_S) == POLLOUT


def test_a_blocking_send_waits_for_the_reader(net):
    client, server = net.pair()
    data, received = random.randbytes(1000) * 12000, []
    with soon(lambda: received.append(receive(server, len(data)))):
        assert client.send(data) == len(data)
    assert received == [data]


def test_a_low_water_mark_delays_readiness(net):
    client, server = net.pair()
    server.setsockopt(SOL_SOCKET, socket.SO_RCVLOWAT, 4)
    deliver(client, server, b'abc')
    assert events(server, POLLIN) == 0 and server.recv(9, socket.MSG_PEEK | socket.MSG_DONTWAIT) == b'abc'
    deliver(client, server, b'd')
    assert events(server, POLLIN) == POLLIN and server.recv(3) == b'abc'
    client.close()
    assert events(server, POLLIN, LIMIT_S) == POLLIN and server.recv(9) == b'd'


def test_a_blocking_receive_waits_for_the_low_water_mark(net):
    client, server = net.pair()
    server.setsockopt(SOL_SOCKET, socket.SO_RCVLOWAT, 4)
    deliver(client, server, b'ab')
    with soon(client.send, b'cdef'):
        assert server.recv(9) == b'abcdef'


def test_waiting_for_all_returns_a_part_only_at_the_timeout(net):
    client, server = net.pair()
    deliver(client, server, b'ab')
    with soon(client.send, b'cdef'):
        assert server.recv(4, socket.MSG_WAITALL) == b'abcd'
    set_timeout(server, socket.SO_RCVTIMEO, 0.05)
    assert server.recv(4, socket.MSG_WAITALL) == b'ef'


def test_blocking_calls_time_out(net):
    client, server = net.pair()
    listener = net.listen()
    for waiting, call in (server, lambda: server.recv(1)), (listener, listener.accept):
        set_timeout(waiting, socket.SO_RCVTIMEO, 0.05)
        began = time.monotonic()
        assert error_of(call) == errno.EAGAIN and time.monotonic() - began > 0.03
    set_timeout(client, socket.SO_SNDTIMEO, 0.05)
    assert 0 < client.send(bytes(32 << 20)) < 32 << 20


# -- the end of a connection --

def test_a_half_closed_connection_still_carries_the_reply(net):
    client, server = net.pair()
    client.send(b'request')
    client.shutdown(socket.SHUT_WR)
    assert error_of(client.send, b'x') == errno.EPIPE
    assert events(server, POLLRDHUP, LIMIT_S) == POLLRDHUP and events(server, ALL) == ALL
    assert receive(server, 99) == b'request'
    server.send(b'reply')
    server.close()
    assert receive(client, 99) == b'reply'
    assert events(client, ALL) == ALL | POLLHUP


def test_a_shutdown_after_the_peers_close_is_no_error(net):
    client, server = net.pair()
    client.close()
    assert server.recv(1) == b''
    server.shutdown(socket.SHUT_WR)
    time.sleep(0.05)  # For a reset, which must not come.
    assert events(server, ALL) == ALL | POLLHUP and server.getsockopt(SOL_SOCKET, socket.SO_ERROR) == 0


def test_a_shutdown_ends_the_receive_of_another_thread(net):
    _, server = net.pair()
    with soon(server.shutdown, socket.SHUT_RD):
        assert server.recv(1) == b''


def test_a_close_delivers_what_is_still_in_the_buffers(net):
    client, server = net.pair()
    sent = fill(client)
    client.close()
    assert receive(server, len(sent) + 1) == sent


def test_a_close_with_unread_data_is_a_reset(net):
    client, server = net.pair()
    deliver(client, server, b'unread')
    server.close()
    assert events(client, 0, LIMIT_S) == POLLERR | POLLHUP
    assert error_of(client.recv, 1) == errno.ECONNRESET
    assert client.recv(1) == b'' and error_of(client.send, b'x') == errno.EPIPE
    assert error_of(client.getpeername) == errno.ENOTCONN


def test_a_linger_of_zero_resets_after_the_bytes_that_have_arrived(net):
    client, server = net.pair()
    deliver(server, client, b'last')
    reset(server)
    assert events(client, 0, LIMIT_S) == POLLERR | POLLHUP
    assert client.recv(9) == b'last'
    assert [error_of(client.send, b'x') for _ in range(2)] == [errno.ECONNRESET, errno.EPIPE]


def test_only_the_second_send_to_a_closed_peer_fails(net):
    client, server = net.pair()
    server.close()
    assert client.recv(1) == b'' and client.send(b'x') == 1
    assert events(client, 0, LIMIT_S) == POLLERR | POLLHUP
    assert error_of(client.send, b'x') == errno.EPIPE and client.recv(1) == b''


def test_a_reset_ends_a_blocked_send(net):
    client, server = net.pair()
    with soon(server.close):
        assert error_of(client.sendall, bytes(32 << 20)) == errno.ECONNRESET


@pytest.mark.parametrize('flags, status', [(0, -signal.SIGPIPE), (int(socket.MSG_NOSIGNAL), 1)], ids=['signal', 'no-signal'])
def test_a_broken_pipe_raises_its_signal(net, flags, status):
    client, _ = net.pair()
    client.shutdown(socket.SHUT_WR)
    source = ('import _signal, _socket; _signal.signal(_signal.SIGPIPE, _signal.SIG_DFL); '
              f'_socket.socket(fileno=0).send(b"x", {flags})')
    assert subprocess.run(python(source), stdin=client, stderr=subprocess.DEVNULL, timeout=LIMIT_S).returncode == status


# -- descriptors --

def test_a_connection_ends_with_its_last_descriptor(net):
    client, server = net.pair()
    with server.dup() as duplicate:
        os.set_blocking(server.fileno(), False)
        server.close()
        assert error_of(duplicate.recv, 1) == errno.EAGAIN
        duplicate.send(b'x')
        assert client.recv(1) == b'x' and events(client, POLLIN) == 0
    assert client.recv(1) == b''


def test_dup2_closes_the_socket_that_it_replaces(net):
    client, server = net.pair()
    with open(os.devnull) as null:
        os.dup2(null.fileno(), server.fileno())
    assert client.recv(1) == b'' == os.read(server.fileno(), 1)


def test_a_forked_child_shares_a_socket(net):
    client, server = net.pair()
    source = 'import os\nif os.fork() == 0: os.write(0, os.read(0, 9).upper())'
    subprocess.run(python(source), stdin=server, check=True, timeout=LIMIT_S)
    server.close()
    client.send(b'orphan')
    assert receive(client, 99) == b'ORPHAN'


def test_exec_keeps_only_inheritable_sockets(net):
    (kept, kept_peer), (closed, closed_peer) = net.pair(), net.pair()
    source = (f'import os; os.set_inheritable({closed.fileno()}, False); '
              f'os.execv("/bin/bash", ["bash", "-c", "cat <&{kept.fileno()} >&{kept.fileno()}"])')
    with subprocess.Popen(python(source), pass_fds=[kept.fileno(), closed.fileno()]) as child:
        kept.close()
        closed.close()
        assert closed_peer.recv(1) == b''
        kept_peer.send(b'echo')
        kept_peer.shutdown(socket.SHUT_WR)
        assert receive(kept_peer, 99) == b'echo' and child.wait(LIMIT_S) == 0


@pytest.mark.parametrize('unread, expected', [(b'', POLLIN), (b'x', POLLIN | POLLERR | POLLHUP)], ids=['idle', 'unread'])
def test_the_sockets_of_a_killed_process_are_closed(net, unread, expected):
    client, server = net.pair()
    deliver(client, server, unread)
    with subprocess.Popen(['sleep', str(LIMIT_S)], stdin=server) as child:
        server.close()
        assert events(client, POLLIN) == 0
        child.kill()
    assert events(client, POLLIN, LIMIT_S) == expected


# -- select and epoll --

def test_select_mixes_sockets_and_pipes(net):
    client, server = net.pair()
    reader, writer = (net.stack.enter_context(open(fd, mode, 0)) for fd, mode in zip(os.pipe(), ('rb', 'wb')))
    assert duration_of(select.select, [server, reader], [], [], 0.05) >= 0.05
    with soon(writer.write, b'x'):
        assert select.select([server, reader], [], [], LIMIT_S) == ([reader], [], [])
    deliver(client, server, b'x')
    assert select.select([client, server, reader], [client], [server], 0) == ([server, reader], [client], [])


def test_a_level_is_reported_until_it_is_gone(net, epoll):
    client, server = net.pair()
    epoll.register(server, EPOLLIN)
    assert error_of(epoll.register, server) == errno.EEXIST and error_of(epoll.modify, client, EPOLLIN) == errno.ENOENT
    with soon(client.send, b'x'):
        assert epoll.poll(LIMIT_S) == epoll.poll(0) == [(server.fileno(), EPOLLIN)]
    server.recv(1)
    assert epoll.poll(0.01) == []
    epoll.modify(server, EPOLLIN | EPOLLOUT)
    assert epoll.poll(0) == [(server.fileno(), EPOLLOUT)]


def test_an_edge_is_reported_once_for_each_arrival(net, epoll):
    client, server = net.pair()
    epoll.register(server, EPOLLIN | EPOLLET)
    for _ in range(2):
        client.send(b'x')
        assert epoll.poll(LIMIT_S) == [(server.fileno(), EPOLLIN)] and epoll.poll(0.01) == []


def test_a_one_shot_is_reported_again_when_it_is_rearmed(net, epoll):
    client, server = net.pair()
    epoll.register(server, EPOLLIN | EPOLLONESHOT)
    client.send(b'x')
    assert epoll.poll(LIMIT_S) == [(server.fileno(), EPOLLIN)]
    reset(client)
    assert events(server, 0, LIMIT_S) and epoll.poll(0) == []
    epoll.modify(server, EPOLLIN | EPOLLONESHOT)
    assert epoll.poll(0) == [(server.fileno(), EPOLLIN | POLLERR | POLLHUP)] and epoll.poll(0) == []


def test_ready_descriptors_take_turns(net, epoll):
    ready = [end.fileno() for _ in range(2) for end in net.pair()]
    for fd in ready:
        epoll.register(fd, EPOLLOUT)
    assert [epoll.poll(0, 1)[0][0] for _ in range(8)] == ready * 2


def test_an_interest_lasts_until_the_last_duplicate_is_closed(net, epoll):
    client, _ = net.pair()
    fd = client.fileno()
    epoll.register(fd, EPOLLOUT)
    with client.dup():
        client.close()
        assert epoll.poll(0) == [(fd, EPOLLOUT)]
    assert epoll.poll(0) == []


@pytest.mark.parametrize('kind', ['socket', 'pipe'])
def test_a_waiting_thread_sees_a_descriptor_that_another_adds(net, epoll, kind):
    ends = net.pair() if kind == 'socket' else [net.stack.enter_context(open(fd, 'rb')) for fd in os.pipe()]
    with soon(epoll.register, ends[1], EPOLLOUT):
        assert epoll.poll(1000) == [(ends[1].fileno(), EPOLLOUT)]  # A lost wake-up exceeds the limit of virtual time.


def test_an_eventfd_adds_up_and_wakes(net, epoll):
    counter = os.eventfd(0, os.EFD_NONBLOCK)
    net.stack.callback(os.close, counter)
    epoll.register(counter, EPOLLIN)
    assert error_of(os.eventfd_read, counter) == errno.EAGAIN
    with soon(os.eventfd_write, counter, 2):
        assert epoll.poll(LIMIT_S) == [(counter, EPOLLIN)]
    os.eventfd_write(counter, 3)
    assert os.eventfd_read(counter) == 5 and epoll.poll(0) == []
