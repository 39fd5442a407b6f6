"""The limit of open files: clients leave the server what it needs, and a shortage is logged without a busy loop."""
import contextlib
import os
import pathlib
import resource
import socket
import time

import pytest

import tls_files
import tls_mode
from harness import BUS_OFFSET, StartFailed, wait_for


def start_with_limit(node, files):
    wrapper = os.path.join(node.folder, 'limited')
    with open(wrapper, 'w') as script:
        script.write('#!/bin/sh\nulimit -n %d\nexec %s "$@"\n' % (files, os.path.abspath(node.binary)))
    os.chmod(wrapper, 0o755)
    node.binary = wrapper
    return node.start()


def dial(port):
    plain = socket.socket()
    plain.settimeout(20)
    plain.connect(('127.0.0.1', port))
    return plain


def test_a_full_server_with_many_workers_still_saves(lab):
    node = start_with_limit(lab.node(workers=64, start=False), 400)
    with contextlib.ExitStack() as stack:
        admin = stack.enter_context(node.connect())
        wait_for(lambda: b'connected_clients:1\r' in admin.call('INFO', 'clients'), 'no other client is left')
        for _ in range(int(admin.call('CONFIG', 'GET', 'maxclients')[1]) - 1):
            assert stack.enter_context(node.connect()).call('PING') == b'PONG'
        assert admin.call('SAVE') == b'OK'


def test_a_limit_that_the_workers_alone_exceed_is_named(lab):
    with pytest.raises(StartFailed, match='too few open files.*worker-threads'):
        start_with_limit(lab.node(workers=64, start=False), 100)


def test_bus_connections_and_clients_together_leave_room_for_files(lab):
    node = start_with_limit(lab.cluster_node({'cluster-node-timeout': 60000}, start=False), 200)
    with contextlib.ExitStack() as stack:
        admin = stack.enter_context(node.connect())
        for _ in range(100):
            stack.enter_context(dial(node.port + BUS_OFFSET))
        wait_for(lambda: len(os.listdir('/proc/%d/fd' % node.process.pid)) > 100, 'the bus has accepted them')
        for _ in range(100):
            stack.enter_context(dial(node.port))
        wait_for(lambda: 'Too many open files' in node.log_text(), 'the shortage is logged')
        assert admin.call('SAVE') == b'OK'


def all_threads_sleep(node):
    """A thread that spins is always runnable."""
    stats = pathlib.Path('/proc/%d/task' % node.process.pid).glob('*/stat')
    return all(stat.read_text().rsplit(')', 1)[1].split()[0] == 'S' for stat in stats)


def test_no_listener_spins_or_stays_silent_without_descriptors(lab):
    tls_port, metrics_port = lab.ports.take(), lab.ports.take()
    node = lab.cluster_node({'tls-port': tls_port, 'metrics-port': metrics_port, 'logfile': 'output.log',
                             **tls_files.server_options()}, workers=4)
    ports = [node.port, tls_port, node.port + BUS_OFFSET, metrics_port]
    limits = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))

    def warnings():
        return [node.log_text().count(':%d: Too many open files' % port) for port in ports]
    with contextlib.ExitStack() as stack:
        client, _, _, probe = (stack.enter_context(dial(port)) for port in ports)
        wait_for(lambda: all(warnings()), 'each listener has logged')
        for _ in range(10):
            time.sleep(0.05)
            wait_for(lambda: all_threads_sleep(node), 'no listener spins')
        assert warnings() == [1] * len(ports)
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, limits)
        client.sendall(b'PING\r\n')
        assert client.recv(100) == b'+PONG\r\n'
        probe.sendall(b'GET /livez HTTP/1.0\r\n\r\n')
        assert probe.recv(100).startswith(b'HTTP/')


@pytest.mark.parametrize('listener', ['tls-port', 'bus', 'metrics-port'])
def test_the_first_connection_may_take_the_last_descriptor(lab, listener):
    ports = {'tls-port': lab.ports.take(), 'metrics-port': lab.ports.take()}
    node = lab.cluster_node({**ports, 'tls-cluster': 'yes', **tls_files.server_options()})
    ports['bus'] = ports['tls-port'] + BUS_OFFSET
    with node.connect() as admin:
        wait_for(lambda: b'connected_clients:1\r' in admin.call('INFO', 'clients'), 'no other client is left')
        folder = '/proc/%d/fd' % node.process.pid
        free = min(set(range(1000)) - {int(name) for name in os.listdir(folder)})
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (free + 1, free + 1))
        with dial(ports[listener]) as first:
            if listener == 'metrics-port':
                first.sendall(b'GET /metrics HTTP/1.0\r\n\r\n')
                assert first.recv(100).startswith(b'HTTP/')
            else:
                tls_mode.client_context().wrap_socket(first, server_hostname='127.0.0.1').close()
        assert admin.call('PING') == b'PONG'


@pytest.mark.parametrize('option', ['tls-port', 'metrics-port'])
def test_a_new_listener_is_refused_while_descriptors_are_short(lab, option):
    node = lab.node({**tls_mode.PLAIN, **tls_files.server_options()})
    limits = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    port, replies = lab.ports.take(), []
    with node.connect() as client:
        client.call('PING')
        while b'OK' not in replies:
            assert len(replies) < 30, replies
            used = set(map(int, os.listdir('/proc/%d/fd' % node.process.pid)))
            free = [fd for fd in range(max(used) + 40) if fd not in used]
            resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (free[len(replies)], limits[1]))
            client.send('CONFIG', 'SET', option, port)
            replies.append(client.read())
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, limits)
    assert replies[0].code == 'ERR'
    dial(port).close()
    assert node.stop() == 0
