"""Stops the wall clock or the disk of a machine (tests/world/machine.py). What the test does meanwhile may take any time."""
import contextlib
import pathlib
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from world.machine import UNLIMITED, Call, attach  # noqa: E402

CALLS = {'write': Call.WRITE, 'sync': Call.SYNC}


class Clock:
    """The wall clock, by which keys expire. Timeouts use the monotonic clock, which goes on."""

    def __init__(self, path):
        self.path, self.state = path, attach(path)

    @contextlib.contextmanager
    def stopped(self):
        """Afterwards the clock jumps to the test's time."""
        self.state.stopped_wall_ns = time.time_ns()
        try:
            yield
        finally:
            self.state.stopped_wall_ns = 0

    def advance(self, seconds):
        """Sleeps as long, so that the stopped clock never gets ahead of the test's."""
        self.state.stopped_wall_ns += round(seconds * 1e9)
        time.sleep(seconds)


class StuckDisk:
    """Uses the last of the machine's disk rules."""

    def __init__(self, machine):
        self.rule = machine.state.rules[-1]

    def hold(self, call, pattern):
        """Each `call` (write or sync) of a file whose path matches the glob hangs from now on."""
        self.rule.pattern = pattern.encode()
        self.rule.calls = CALLS[call]

    def hold_all_syncs(self, folder):
        """Each sync in or below the folder hangs from now on, also after a release. Returns the count before that."""
        self.rule.calls = 0
        self.rule.includes_subfolders = 1
        self.rule.allowed = count = self.count
        self.hold('sync', folder)
        return count

    @property
    def count(self):
        """How many such calls have begun."""
        return self.rule.begun

    def release(self, count=UNLIMITED):
        """Lets the first `count` calls end."""
        self.rule.release(count)
