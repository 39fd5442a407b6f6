"""Slow reads, slow scripts and hanging disks, for the randomised tests that change a cluster's topology meanwhile.

Each is a *burden* on one node. It is in effect when its constructor returns, lasts until `end`, and can then tell whether it
overlapped some span of time. All times are monotonic."""
import contextlib
import itertools
import os
import threading
import time

from controls import StuckDisk
from harness import wait_for
from resp import Closed, ReplyError, encode
from world.machine import Machine

BURDENS = ('slow read', 'slow script', 'hanging disk')
CHANGES = ('failover', 'slot move')
COINCIDENCES = [f'{change} beside a {burden}' for change, burden in itertools.product(CHANGES, BURDENS)]
HEAD_START_S = 0.05
SCRIPT = "redis.call('INCR', KEYS[1]) for _ = 1, ARGV[1] * 2e6 do end return redis.call('INCR', KEYS[1])"


def report(counts):
    """Prints how often each coincidence has occurred, and returns those that never have."""
    print('coincidences:', ', '.join(f'{counts[name]} {name}' for name in COINCIDENCES))
    return [name for name in COINCIDENCES if not counts[name]]


def prepare_disks(folder):
    """Lets the disks of all processes hang that start from now on."""
    machine = Machine(folder)
    os.environ.update(machine.variables)
    return StuckDisk(machine)


class SlowClient:
    """Repeats a request of about `seconds` on the keys of one hash tag. It stops early if the node refuses or closes it."""

    def __init__(self, burden, connection, tag, seconds, patience_s):
        self.burden, self.connection, self.tag, self.patience_s = burden, connection, tag, patience_s
        self.spans = []  # Of the requests that have run, or that were in doubt.
        self.is_ending, has_sent = threading.Event(), threading.Event()
        connection.call('MSET', tag + 'a', 'abc' * 700, tag + 'b', 'acbd' * 500)
        # These runs also show the server that the script is slow. The fastest one had the least competition for a processor.
        step_s = min(self.time_step() for _ in range(3))
        self.steps = max(1, round(seconds / step_s))
        self.thread = threading.Thread(target=self.repeat, args=[has_sent], daemon=True)
        self.thread.start()
        assert has_sent.wait(patience_s)
        # A failover that is requested at once would overtake the request on its way to the thread pool.
        time.sleep(min(self.steps * step_s / 3, HEAD_START_S))

    def request(self, steps):
        if self.burden == 'slow script':
            return [['EVAL', SCRIPT, 1, self.tag + 'runs', steps]]
        return [['MULTI'], *[['LCS', self.tag + 'a', self.tag + 'b', 'LEN']] * steps, ['EXEC']]

    def time_step(self):
        began = time.monotonic()
        self.connection.call_all(self.request(1))
        return time.monotonic() - began

    def repeat(self, has_sent):
        commands = self.request(self.steps)
        error = None
        while error is None and not self.is_ending.is_set():
            began = time.monotonic()
            try:
                self.connection.send_raw(b''.join(encode(*words) for words in commands))
                has_sent.set()
                replies = [self.connection.read() for _ in commands]
                error = next((reply for reply in replies if isinstance(reply, ReplyError)), None)
            except (Closed, OSError) as failure:
                error = failure
            if not isinstance(error, ReplyError) or error.code in ('UNBLOCKED', 'NOREPLICAS'):
                self.spans.append((began, time.monotonic()))

    def end(self):
        self.is_ending.set()
        self.thread.join(2 * self.patience_s)
        assert not self.thread.is_alive(), f'a {self.burden} gets no reply'
        self.connection.close()

    def overlaps(self, first, last):
        return any(began < last and first < ended for began, ended in self.spans)


class HangingDisk:
    """No fsync below the folder ends. A CONFIG REWRITE on the connection makes sure that one has begun."""

    burden = 'hanging disk'

    def __init__(self, disk, folder, connection, patience_s):
        self.disk, self.connection = disk, connection
        count = disk.hold_all_syncs(os.path.realpath(folder))
        connection.send('CONFIG', 'REWRITE')
        wait_for(lambda: disk.count > count, 'an fsync hangs', patience_s, every=0.01)
        self.began, self.released = time.monotonic(), None

    def release(self):
        """Any thread may call it."""
        self.released = self.released or time.monotonic()
        self.disk.release()

    def end(self):
        self.release()
        with self.connection, contextlib.suppress(Closed, ConnectionError):  # A change of role may close it.
            reply = self.connection.read()
            assert reply == b'OK', reply

    def overlaps(self, first, last):
        return self.began < last and first < self.released
