"""Clients that are served through io_uring notice nothing of it."""
import contextlib
import ctypes
import errno
import os
import pathlib
import re
import socket
import struct
import subprocess

import pytest

import tls_mode
from harness import DUNLIN_SERVER, die_with_parent, has_io_uring, is_stand_in, wait_for
from resp import Closed, ReplyError, encode

pytestmark = [pytest.mark.real_kernel('io_uring'),
              pytest.mark.skipif(is_stand_in(), reason='options of ours')]
needs_ring = pytest.mark.skipif(not has_io_uring(), reason='this system has no io_uring')
ALWAYS = {'io-uring': 'yes'}


def counter(node, name):
    return int(node.info('stats')[name])


def connect_many(node, count):
    connections = []
    for _ in range(count):
        connections.append(node.connect())
        connections[-1].call('PING')
    return connections


def ask_together(node, connections, text):
    """The server finds all requests at the same moment."""
    node.pause()
    for number, connection in enumerate(connections):
        connection.send('ECHO', b'%d %s' % (number, text))
    node.resume()
    for number, connection in enumerate(connections):
        assert connection.read() == b'%d %s' % (number, text)


def be_a_crowd(node, until, what):
    connections = connect_many(node, 30)

    def some_rounds():
        for _ in range(50):
            ask_together(node, connections, b'')
        return until()
    wait_for(some_rounds, what, timeout=60, every=0)
    return connections


@needs_ring
def test_it_is_used_for_a_crowd_only(lab):
    node = lab.node({'io-uring': 'auto'})
    with node.connect() as alone:
        for _ in range(500):
            alone.call('PING')
    assert counter(node, 'io_uring_reads_processed') == 0
    connections = be_a_crowd(node, lambda: counter(node, 'io_uring_reads_processed') > 0, 'the ring is used')
    node.call('CONFIG', 'SET', 'io-uring', 'no')
    ask_together(node, connections, b'they leave the ring')
    before = counter(node, 'io_uring_reads_processed')
    ask_together(node, connections, b'they have left it')
    assert counter(node, 'io_uring_reads_processed') == before


@needs_ring
def test_a_crowd_at_the_unix_socket_goes_without_it(lab):
    path = lab.folder + '/s'
    node = lab.node({'io-uring': 'auto', 'unixsocket': path})
    connections = [node.connect(path=path) for _ in range(10)]
    for _ in range(300):
        ask_together(node, connections, b'')
    assert counter(node, 'io_uring_reads_processed') == 0


def forbid_io_uring():
    """As a container does: io_uring_setup fails with EPERM."""
    die_with_parent()
    load_number, jump_if_equal, answer, io_uring_setup = 0x20, 0x15, 0x06, 425
    steps = [(load_number, 0, 0, 0), (jump_if_equal, 0, 1, io_uring_setup), (answer, 0, 0, 0x50000 | errno.EPERM),
             (answer, 0, 0, 0x7fff0000)]
    program = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *step) for step in steps))
    libc, no_new_privileges, set_seccomp = ctypes.CDLL(None), 38, 22
    assert libc.prctl(no_new_privileges, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert libc.prctl(set_seccomp, 2, struct.pack('HP', len(steps), ctypes.addressof(program))) == 0


def test_a_system_may_forbid_it(lab):
    node = lab.node({'io-uring': 'auto'}, start=False)
    refused = subprocess.run([DUNLIN_SERVER, node.conf_path, '--io-uring', 'yes'], preexec_fn=forbid_io_uring,
                             capture_output=True, text=True, timeout=20)
    assert refused.returncode == 1 and 'refuses io_uring (Operation not permitted)' in refused.stdout + refused.stderr
    with open(node.log_path, 'ab') as log:
        node.process = subprocess.Popen([DUNLIN_SERVER, node.conf_path], preexec_fn=forbid_io_uring, stdout=log, stderr=log)
    node.wait_ready()
    be_a_crowd(node, lambda: 'goes on with epoll alone' in node.log_text(), 'the worker says so')
    with pytest.raises(ReplyError, match='refuses io_uring'):
        node.call('CONFIG', 'SET', 'io-uring', 'yes')


@needs_ring
@pytest.mark.deep_with_tls
def test_more_input_and_output_than_the_ring_has_room_for(lab):
    node = lab.node(ALWAYS)
    connections = connect_many(node, 300)
    for size in (1, 7000, 7000, 40000, 1, 1):
        ask_together(node, connections, b'x' * size)
    assert counter(node, 'io_uring_reads_processed') > 0
    for connection in connections:
        connection.close()
    wait_for(lambda: node.info('clients')['connected_clients'] == '1', 'all are gone')


def sockets_in_epoll(node):
    folder = '/proc/%d/fdinfo/' % node.process.pid
    count = 0
    for name in os.listdir(folder):
        with contextlib.suppress(FileNotFoundError), open(folder + name) as lines:
            count += lines.read().count('tfd:')
    return count


@needs_ring
def test_a_socket_is_in_the_ring_or_in_epoll(lab):
    node = lab.node(ALWAYS)
    connections = connect_many(node, 100)
    wait_for(lambda: sockets_in_epoll(node) > 100, 'silent clients return to epoll')

    def ask_and_look():
        ask_together(node, connections, b'')
        return sockets_in_epoll(node) < 50
    wait_for(ask_and_look, 'they leave epoll')
    wait_for(lambda: sockets_in_epoll(node) > 100, 'they return again')
    ask_together(node, connections, b'epoll has seen this')


@needs_ring
@pytest.mark.parametrize('end', ['quit', 'half-close'])
def test_short_replies_fill_a_socket(lab, end):
    node = lab.node({**ALWAYS, **(tls_mode.PLAIN if end == 'half-close' else {})})
    deaf, pacer = connect_many(node, 2)
    texts = [b'%07d' % number * 1000 for number in range(1500)]
    for text in texts:
        deaf.send('ECHO', text)
        pacer.call('PING')  # So each reply is a send of its own.
    if end == 'quit':
        deaf.send('QUIT')
        texts.append(b'OK')
    else:
        deaf.socket.shutdown(socket.SHUT_WR)
    assert all(deaf.read() == text for text in texts)
    with pytest.raises(Closed):
        deaf.read()


@needs_ring
def test_a_worker_sleeps_again_when_its_clients_are_silent(lab):
    node = lab.node(ALWAYS)
    silent, = connect_many(node, 1)

    def sleeps():
        before = counter(node, 'eventloop_cycles')
        return silent.is_silent(1) and counter(node, 'eventloop_cycles') - before < 200
    wait_for(sleeps, 'the worker sleeps')
    assert silent.call('PING') == b'PONG'


@needs_ring
@pytest.mark.skipif([int(part) for part in re.findall(r'\d+', os.uname().release)[:2]] < [6, 15], reason='the kernel lacks the flag')
def test_a_wait_for_clients_does_not_count_as_iowait(lab):
    io_uring_enter, no_iowait = '426', 1 << 7
    node = lab.node(ALWAYS)
    threads = list(pathlib.Path('/proc/%d/task' % node.process.pid).glob('*/syscall'))
    connections = connect_many(node, 8)

    def flags_of_waits():
        ask_together(node, connections, b'')
        calls = [thread.read_text().split() for thread in threads * 20]
        return [int(call[4], 16) for call in calls if call[0] == io_uring_enter and int(call[3], 16) > 0]
    assert all(flags & no_iowait for flags in wait_for(flags_of_waits, 'a worker sleeps in its ring', timeout=60, every=0))
