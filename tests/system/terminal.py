"""Runs a program in its own terminal: types keys, and waits for what the program displays."""
import contextlib
import os
import pty
import select
import signal
import time

WAIT_S = 20


class Terminal:
    """Runs `words` with nothing but `environment`. Use it in a `with`: the program does not outlive that."""

    def __init__(self, words, environment):
        self.seen = b''
        self.has_ended = False
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execve(words[0], words, environment)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.pid is not None:
            os.kill(self.pid, signal.SIGKILL)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)  # What a shell has started, too.
            os.waitpid(self.pid, 0)
        os.close(self.fd)

    def type(self, keys, expected):
        """Types, and waits for `expected` in what comes from then on."""
        self.seen = b''
        os.write(self.fd, keys)
        self.expect(expected)

    def expect(self, expected):
        end = time.monotonic() + WAIT_S
        while expected not in self.seen:
            assert time.monotonic() < end, (expected, self.seen)
            self.look()

    def look(self):
        """Takes what the program has drawn, and waits for it a moment."""
        if self.has_ended or not select.select([self.fd], [], [], 0.1)[0]:
            return
        try:
            self.seen += os.read(self.fd, 65536)
        except OSError:  # The program has ended, and all is read.
            self.has_ended = True

    def end(self):
        """Waits for the program's end. Returns its exit status."""
        end = time.monotonic() + WAIT_S
        pid = 0
        while pid == 0:
            assert time.monotonic() < end, self.seen
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            time.sleep(0.01)
        self.pid = None
        return os.waitstatus_to_exitcode(status)
