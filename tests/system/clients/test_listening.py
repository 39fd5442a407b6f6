"""Changing the server's addresses and ports at run time: CONFIG SET port and bind."""
import ctypes
import errno
import platform
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from resp import Connection, ReplyError
from tls_mode import PORT_OPTION, mark


def knocks(port, host='127.0.0.1'):
    try:
        with Connection(port, host) as connection:
            return connection.call('PING') == b'PONG'
    except OSError:
        return False


def error_of(connection, *words):
    with pytest.raises(ReplyError) as caught:
        connection.call(*words)
    return str(caught.value)


@pytest.fixture
def ports(lab):
    return [mark(lab.ports.take()) for _ in range(2)]


def test_the_port_changes_and_connections_stay(lab, workers, ports):
    node = lab.node(workers=workers)
    with node.connect() as connection:
        for port in ports:
            assert connection.call('CONFIG', 'SET', PORT_OPTION, port) == b'OK'
            assert knocks(port) and connection.call('PING') == b'PONG'
            assert connection.call('CONFIG', 'GET', PORT_OPTION) == [PORT_OPTION.encode(), b'%d' % port]
        assert not knocks(node.port) and not knocks(ports[0])
        assert connection.call('CONFIG', 'SET', PORT_OPTION, 0) == b'OK'
        assert not knocks(ports[1])
        assert connection.call('CONFIG', 'SET', PORT_OPTION, node.port) == b'OK'
        assert knocks(node.port)


def test_a_port_that_is_taken_changes_nothing(lab, workers, ports):
    node = lab.node(workers=workers)
    with socket.create_server(('0.0.0.0', ports[0])), node.connect() as connection:
        assert error_of(connection, 'CONFIG', 'SET', PORT_OPTION, ports[0]) == (
            "ERR CONFIG SET failed (possibly related to argument '%s') - Unable to listen on this port. Check server logs." % PORT_OPTION)
        assert connection.call('CONFIG', 'GET', PORT_OPTION) == [PORT_OPTION.encode(), b'%d' % node.port]
        assert knocks(node.port)
        assert 'Address already in use' in node.log_text()
        error_of(connection, 'CONFIG', 'SET', PORT_OPTION, ports[1], 'dir', '/does/not/exist')
        assert knocks(node.port) and not knocks(ports[1]), 'a change that is taken back'


def test_addresses_come_and_go(lab, workers):
    node = lab.node({'bind': '127.0.0.1 127.0.0.2'}, workers=workers)
    with node.connect() as connection:
        assert connection.call('CONFIG', 'GET', 'bind') == [b'bind', b'127.0.0.1 127.0.0.2']
        assert knocks(node.port, '127.0.0.2') and not knocks(node.port, '127.0.0.3')
        assert connection.call('CONFIG', 'SET', 'bind', '127.0.0.1 127.0.0.3 -198.51.100.1') == b'OK'
        assert knocks(node.port) and knocks(node.port, '127.0.0.3') and not knocks(node.port, '127.0.0.2')
        for address in ('198.51.100.1', 'no such host', '127.0.0.1 198.51.100.1'):
            assert 'Failed to bind to specified addresses.' in error_of(connection, 'CONFIG', 'SET', 'bind', address)
        assert 'Too many bind addresses specified.' in error_of(connection, 'CONFIG', 'SET', 'bind', '127.0.0.1 ' * 16 + '::1')
        assert 'no is no address, and names are looked up at the start only' in node.log_text()
        assert knocks(node.port) and knocks(node.port, '127.0.0.3')
        assert connection.call('CONFIG', 'SET', 'bind', 'localhost') == b'OK'
        assert knocks(node.port)
        assert connection.call('CONFIG', 'SET', 'bind', '*') == b'OK', 'it covers what was there'
        assert knocks(node.port, '127.0.0.4')
        assert connection.call('CONFIG', 'SET', 'bind', '') == b'OK'
        assert not knocks(node.port)
        assert connection.call('CONFIG', 'SET', 'bind', '127.0.0.1') == b'OK'
        assert connection.call('CONFIG', 'REWRITE') == b'OK'
    node.restart()
    assert knocks(node.port) and not knocks(node.port, '127.0.0.2')


def test_a_node_of_a_cluster_changes_its_port_and_keeps_that_of_its_bus(lab, ports):
    node = lab.cluster_node()
    with node.connect() as connection:
        assert connection.call('CONFIG', 'SET', PORT_OPTION, ports[0]) == b'OK'
        assert b':%d@%d' % (ports[0], node.port + 10000) in connection.call('CLUSTER', 'NODES')
    assert knocks(ports[0]) and not knocks(node.port)


def forget_ipv6():
    """From here on the kernel knows no IPv6 for this thread and the processes that it starts (seccomp)."""
    socket_call = {'x86_64': 41, 'aarch64': 198}[platform.machine()]
    load, unless_equal, answer, allow = 0x20, 0x15, 0x06, 0x7fff0000
    steps = [(load, 0, 0, 0), (unless_equal, 0, 3, socket_call), (load, 0, 0, 16), (unless_equal, 0, 1, socket.AF_INET6),
             (answer, 0, 0, 0x50000 | errno.EAFNOSUPPORT), (answer, 0, 0, allow)]
    code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack('HP', len(steps), ctypes.addressof(code)))
    libc = ctypes.CDLL(None, use_errno=True)
    no_new_privileges, set_filter, by_filter = 38, 22, 2
    assert libc.prctl(no_new_privileges, 1, 0, 0, 0) == 0
    assert libc.prctl(set_filter, by_filter, program, 0, 0) == 0, ctypes.get_errno()


@pytest.mark.parametrize('cluster', ['no', 'yes'])
@pytest.mark.real_kernel('a system call filter refuses IPv6')
def test_a_machine_without_ipv6_has_the_other_addresses(lab, cluster):
    make = lab.cluster_node if cluster == 'yes' else lab.node
    node = make({'bind': '127.0.0.1 ::1'}, start=False)
    with ThreadPoolExecutor(1) as thread:  # Processes end with the thread that started them.
        thread.submit(forget_ipv6).result()
        thread.submit(node.start).result()
        assert knocks(node.port)
        assert '::1' in node.log_text() and 'not supported by protocol' in node.log_text()
        assert node.stop() == 0
