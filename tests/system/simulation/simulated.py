"""What the tests of the simulation share."""
import ast
import contextlib
import select
import subprocess
import sys
import time

import pytest

from world import plugin
from world.machine import Machine

LIMIT_S = 20
needs_simulation = pytest.mark.skipif(bool(plugin.reason_for_real_kernel()),
                                      reason=f'needs a simulation: {plugin.reason_for_real_kernel()}')
BOTH_KERNELS = [pytest.param('simulated', marks=needs_simulation),
                pytest.param('real', marks=pytest.mark.real_kernel('the reference for the simulated variant'))]

INTERPRETER = r'''
import os, sys, time, _socket as socket
for line in sys.stdin:
    *statements, expression = line.split('; ')
    try:
        exec('; '.join(statements))
        result = eval(expression)
    except OSError as error:
        result = type(error).__name__
    print(repr(result), flush=True)
'''


def python(source):
    """The command line of a program that starts quickly."""
    return [sys.executable, '-S', '-E', '-c', source]


def events(file, wanted, timeout_s=0):
    """What poll reports. It also reports errors and hang-ups that are not wanted."""
    poller = select.poll()
    poller.register(file, wanted)
    return sum(reported for _, reported in poller.poll(timeout_s * 1000))


def duration_of(function, *arguments):
    began = time.monotonic()
    function(*arguments)
    return time.monotonic() - began


def fill(sender):
    """Sends until the buffers of both ends are full. Returns what was sent."""
    sent = bytearray()
    sender.setblocking(False)
    for index in range(2000):
        if not events(sender, select.POLLOUT, 0.1):
            sender.settimeout(LIMIT_S)
            return bytes(sent)
        with contextlib.suppress(BlockingIOError):
            block = b'%07d ' % index * 8192
            sent += block[:sender.send(block)]
    raise AssertionError('the buffers are never full')


def receive(receiver, count):
    """Returns fewer bytes only at the end of the stream."""
    with receiver.makefile('rb') as stream:
        return stream.read(count)


class Remote:
    """A Python process on a machine of its own, which evaluates lines such as `x = 1; x + 1`.

    The value of a line that raises an OSError is the name of its class."""

    def __init__(self, folder, address=None):
        self.machine = Machine(folder, address)
        self.host = self.machine.host
        self.start()

    def start(self):
        self.process = subprocess.Popen(python(INTERPRETER), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                        env=self.machine.environment)

    def stop(self):
        self.process.kill()
        self.process.communicate(timeout=LIMIT_S)

    def begin(self, line):
        print(line, file=self.process.stdin, flush=True)

    def has_result(self, timeout_s=0):
        return bool(events(self.process.stdout, select.POLLIN, timeout_s))

    def result(self):
        assert self.has_result(LIMIT_S), 'the remote process does not answer'
        return ast.literal_eval(self.process.stdout.readline())

    def __call__(self, line):
        self.begin(line)
        return self.result()


@contextlib.contextmanager
def running(folder, address=None):
    remote = Remote(folder, address)
    try:
        yield remote
    finally:
        remote.stop()
