"""Each feature of the simulated network has its effect. The test talks to a process on another host."""
import errno
import select
import signal
import socket
import time

import pytest

from harness import wait_for
from simulated import LIMIT_S, duration_of, events, fill, needs_simulation, receive, running
from world.network import TEST_HOST, Link, reset_connections

pytestmark = needs_simulation

ADDRESS, OTHER_ADDRESS, PORT = '10.0.0.1', '10.0.0.2', 7000
LISTEN = f'listener = socket.socket(); listener.bind(("0.0.0.0", {PORT})); listener.listen()'
ACCEPT = 'peer = socket.socket(fileno=listener._accept()[0]); None'
ECHO = 'any(peer.sendall(data) for data in iter(lambda: peer.recv(1 << 16), b""))'


@pytest.fixture
def remote(tmp_path):
    with running(tmp_path, ADDRESS) as created:
        assert created(LISTEN) is None
        yield created


@pytest.fixture
def connect(remote):
    """Returns a new connection. The remote process calls its end `peer`."""
    clients = []

    def connect_client():
        clients.append(socket.create_connection((remote.host.address, PORT), LIMIT_S))
        assert remote(ACCEPT) is None
        return clients[-1]
    yield connect_client
    for client in clients:
        client.close()


@pytest.fixture
def client(connect):
    return connect()


@pytest.fixture
def outward(remote):
    return Link(TEST_HOST, remote.host)


@pytest.fixture
def inward(remote):
    return Link(remote.host, TEST_HOST)


def echo(client, data=b'x'):
    client.sendall(data)
    assert receive(client, len(data)) == data


def await_error(client, limit_s):
    """The error that ends the connection within the time, or 0."""
    events(client, 0, limit_s)
    return client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


def keep_alive(client, idle_s, interval_s, count):
    """In the order in which the server sets the options."""
    client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (socket.TCP_KEEPIDLE, idle_s), (socket.TCP_KEEPINTVL, interval_s), (socket.TCP_KEEPCNT, count):
        client.setsockopt(socket.IPPROTO_TCP, option, value)


# -- hosts --

def test_each_host_has_its_own_addresses_and_ports(remote, client):
    assert remote('peer.getsockname(), peer.getpeername()') == ((ADDRESS, PORT), (TEST_HOST.address, client.getsockname()[1]))
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(('127.0.0.1', PORT), LIMIT_S)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((ADDRESS, PORT + 1), LIMIT_S)
    with pytest.raises(OSError, match='Cannot assign'):
        socket.create_server((ADDRESS, PORT + 1))
    with socket.create_server(('127.0.0.1', PORT + 1)):
        assert remote(f'socket.socket().connect_ex(("127.0.0.1", {PORT + 1}))') == errno.ECONNREFUSED


def test_a_connection_to_an_unused_address_times_out():
    began = time.monotonic()
    with socket.socket() as client:
        assert client.connect_ex((OTHER_ADDRESS, PORT)) == errno.ETIMEDOUT
    assert time.monotonic() - began == pytest.approx(127, abs=0.1)


def test_a_changed_address_silences_its_connections(remote, client, connect):
    remote.host.change_address(OTHER_ADDRESS)
    client.send(b'x')
    assert remote('peer.send(b"y")') == 1
    assert events(client, select.POLLIN, 10) == 0
    assert connect().getpeername() == (OTHER_ADDRESS, PORT)


def test_a_connection_continues_when_its_address_is_back(remote, client):
    remote.begin(ECHO)
    remote.host.change_address(None)
    client.send(b'x')
    assert events(client, select.POLLIN, 10) == 0
    remote.host.change_address(ADDRESS)
    assert client.recv(1) == b'x'


def test_the_next_owner_of_an_address_resets_its_connections(remote, client, tmp_path):
    remote.host.change_address(None)
    with running(tmp_path, ADDRESS):
        client.send(b'x')
        assert await_error(client, 1) == errno.ECONNRESET


# -- delay, bandwidth and loss --

def test_each_direction_has_its_delay(remote, client, outward, inward):
    remote.begin(ECHO)
    assert duration_of(echo, client) < 0.005
    outward.delay_ns = 0.1e9
    assert 0.1 <= duration_of(echo, client) < 0.115
    inward.delay_ns = 0.3e9
    assert 0.4 <= duration_of(echo, client) < 0.445
    assert 0.4 <= duration_of(lambda: socket.create_connection((ADDRESS, PORT), LIMIT_S).close()) < 0.445


def test_bandwidth_limits_one_direction(remote, client, inward):
    inward.bytes_per_s = 100_000
    remote.begin('len(peer.recv(100_000, socket.MSG_WAITALL))')
    assert duration_of(lambda: client.sendall(bytes(100_000)) or remote.result()) < 0.01
    remote.begin('peer.sendall(bytes(500_000))')
    assert 5 <= duration_of(receive, client, 500_000) < 5.5


def test_the_connections_of_a_host_share_its_uplink(remote, client, tmp_path):
    with running(tmp_path, OTHER_ADDRESS) as third:
        assert third(f'peer = socket.socket(); peer.connect(("{ADDRESS}", {PORT}))') is None
        remote.host.limit_bandwidth(100_000, queue_bytes=10_000)
        third.begin('len(peer.recv(100_000, socket.MSG_WAITALL))')
        remote.begin(f'first = peer; {ACCEPT}; first.sendall(bytes(100_000)); peer.sendall(bytes(100_000))')
        assert 2 <= duration_of(lambda: receive(client, 100_000) and third.result()) < 2.2


@pytest.mark.parametrize('queue_bytes', [10_000, 100_000])
def test_a_ping_waits_behind_a_bulk_transfer(remote, connect, outward, queue_bytes):
    outward.bytes_per_s, outward.queue_bytes = 100_000, queue_bytes
    bulk = connect()
    remote('bulk = peer; None')
    ping = connect()
    remote.begin(ECHO)
    assert duration_of(echo, ping) < 0.01
    bulk.sendall(bytes(120_000))
    assert duration_of(echo, ping) == pytest.approx(queue_bytes / 100_000, abs=0.03)


def test_loss_delays_some_packets_and_keeps_the_stream(remote, client, outward):
    outward.loss_ppm = 200_000
    remote.begin(ECHO)
    durations = [duration_of(echo, client, b'%d' % number) for number in range(200)]
    assert 15 < sum(duration >= 0.2 for duration in durations) < 70 and min(durations) < 0.005
    echo(client, b''.join(b'%d' % number for number in range(100_000)))


# -- cuts and resets --

@pytest.mark.parametrize('cut', ['outward', 'inward', 'outward inward'])
def test_a_cut_holds_the_stream_until_it_heals(request, remote, client, cut):
    links = [request.getfixturevalue(name) for name in cut.split()]
    for link in links:
        link.is_cut = True
    client.send(b'request')
    remote('peer.send(b"greeting")')
    assert bool(events(client, select.POLLIN, 5)) == ('inward' not in cut)
    arrived = remote('peer.recv(99, socket.MSG_DONTWAIT | socket.MSG_PEEK)')
    assert arrived == ('BlockingIOError' if 'outward' in cut else b'request')
    for link in links:
        link.is_cut = False
    client.send(b' 2')
    remote('peer.send(b" 2")')
    assert receive(client, 10) == b'greeting 2' and remote('peer.recv(9, socket.MSG_WAITALL)') == b'request 2'
    assert events(client, select.POLLIN, 10) == 0 and remote('peer.recv(1, socket.MSG_DONTWAIT)') == 'BlockingIOError'


def test_retransmissions_back_off(remote, client, outward):
    remote.begin(ECHO)
    outward.is_cut = True
    client.send(b'x')
    time.sleep(7)  # They are sent after 0.2, 0.6, 1.4, 3, 6.2 and 12.6 s.
    outward.is_cut = False
    assert duration_of(client.recv, 1) == pytest.approx(12.6 - 7, abs=0.1)


def test_a_long_cut_ends_only_a_connection_that_sends(connect, remote, outward):
    signal.alarm(1000)  # More than other tests may take.
    idle = connect()
    remote('idle = peer; None')
    busy = connect()
    outward.is_cut = True
    busy.send(b'x')
    assert await_error(busy, 920) == 0 and await_error(busy, 10) == errno.ETIMEDOUT
    outward.is_cut = False
    remote.begin('peer = idle; ' + ECHO)
    echo(idle)


@pytest.mark.parametrize('cut', ['outward', 'inward'])
def test_a_connect_during_a_cut_succeeds_after_it(request, cut):
    link = request.getfixturevalue(cut)
    link.is_cut = True
    with socket.socket() as client:
        client.setblocking(False)
        assert client.connect_ex((ADDRESS, PORT)) == errno.EINPROGRESS and events(client, select.POLLOUT, 2) == 0
        link.is_cut = False
        assert events(client, select.POLLOUT, 1.1) == select.POLLOUT


def test_a_close_during_a_cut_arrives_after_it(remote, client, inward):
    inward.is_cut = True
    remote('peer.send(b"last"); peer.close()')
    assert events(client, select.POLLIN, 5) == 0
    inward.is_cut = False
    assert receive(client, 99) == b'last'


def test_a_sender_without_a_window_learns_of_a_reset_that_was_lost(remote, client, inward):
    fill(client)
    inward.is_cut = True
    remote('peer.close()')
    assert await_error(client, 5) == 0
    inward.is_cut = False
    assert await_error(client, 20) == errno.ECONNRESET


def test_a_reset_reaches_both_ends_and_no_other_host(remote, client, tmp_path):
    with running(tmp_path, OTHER_ADDRESS) as third:
        assert third(f'peer = socket.socket(); peer.connect(("{ADDRESS}", {PORT}))') is None
        reset_connections(remote.host, TEST_HOST)
        assert await_error(client, 0) == errno.ECONNRESET and remote('peer.recv(1)') == 'ConnectionResetError'
        assert third('peer.send(b"x")') == 1 and remote(f'{ACCEPT}; peer.recv(1)') == b'x'


# -- power and keepalive --

def test_a_killed_process_closes_its_connections(remote, client):
    remote.process.kill()
    assert duration_of(client.recv, 1) < 0.01


def test_a_power_cut_is_silence_and_then_a_reset(remote, client):
    remote.machine.cut_power()
    assert remote.process.wait(LIMIT_S) == -signal.SIGKILL
    client.send(b'x')
    assert events(client, select.POLLIN, 10) == 0
    with pytest.raises(TimeoutError):
        socket.create_connection((ADDRESS, PORT), 5)
    remote.machine.restore_power()
    assert await_error(client, 20) == errno.ECONNRESET
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((ADDRESS, PORT), 5)


def test_an_idle_connection_notices_a_reboot_only_when_it_sends(remote, client):
    remote.machine.cut_power()
    remote.machine.restore_power()
    remote.stop()
    remote.start()
    assert remote(LISTEN) is None and events(client, select.POLLIN, 100) == 0
    client.send(b'x')
    assert await_error(client, 0.01) == errno.ECONNRESET


def test_keepalive_ends_a_silent_connection(remote, client):
    keep_alive(client, 30, 10, 3)
    assert await_error(client, 100) == 0
    remote.begin(ECHO)
    echo(client)
    remote.machine.cut_power()
    assert await_error(client, 59.9) == 0 and await_error(client, 0.2) == errno.ETIMEDOUT


def test_keepalive_survives_a_short_cut_and_notices_a_reboot(remote, client, inward):
    keep_alive(client, 30, 10, 3)
    inward.is_cut = True
    assert await_error(client, 45) == 0
    inward.is_cut = False
    assert await_error(client, 100) == 0
    remote.machine.cut_power()
    remote.machine.restore_power()
    assert await_error(client, 31) == errno.ECONNRESET


def test_the_server_drops_a_client_whose_host_is_gone(lab, remote):
    node = lab.node({'bind': TEST_HOST.address + ' 127.0.0.1', 'protected-mode': 'no', 'tcp-keepalive': 3})
    assert remote(f'peer = socket.socket(); peer.connect(("{TEST_HOST.address}", {node.port})); peer.send(b"PING\\n"); '
                  'peer.recv(9)') == b'+PONG\r\n'
    wait_for(lambda: node.queued_bytes() == 0, 'the reply is acknowledged')
    remote.machine.cut_power()
    assert 5 < duration_of(wait_for, lambda: node.info('clients')['connected_clients'] == '1', 'the client is gone', 10, 0.5) < 7
