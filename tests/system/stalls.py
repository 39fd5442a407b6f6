"""Stalls randomly chosen threads of the servers that a test has started, as an overloaded machine would.

It is on with DUNLIN_STALLS=1. A separate process stops some threads of one server at a time with ptrace, so the servers run
unchanged. It is not their parent, and so needs root or kernel.yama.ptrace_scope=0.
The seed fixes the lengths of the stalls, but not the work that they interrupt.
"""
import contextlib
import ctypes
import errno
import os
import pathlib
import random
import select
import signal
import subprocess
import sys
import time

IS_ON = os.environ.get('DUNLIN_STALLS') == '1'
LONGEST_STALL_S = 0.3
LONGEST_GAP_S = 0.2
STOP_TIMEOUT_S = 10
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000  # __WALL

_LIBC = ctypes.CDLL(None, use_errno=True)
_LIBC.ptrace.argtypes = [ctypes.c_long] * 4


class Staller:
    """The stalling process of one pytest process. Each line that it reads is a seed, or empty to pause."""

    def __init__(self, seed):
        self.seed = seed
        self.process = subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=2 * STOP_TIMEOUT_S)

    def begin(self, test_name):
        self._ask(f'{self.seed} {test_name!r}')

    def end(self):
        """Returns the number of stalls since `begin`. No thread is stalled afterwards."""
        return self._ask('')

    def _ask(self, line):
        self.process.stdin.write(line.encode() + b'\n')
        assert select.select([self.process.stdout], [], [], 2 * STOP_TIMEOUT_S)[0], 'the stalling process does not answer'
        answer = self.process.stdout.readline()
        assert answer, 'the stalling process has ended'
        return int(answer)


def threads_by_server(parent):
    """A list of threads for each Dunlin server that is a child of this process."""
    servers = []
    for listing in pathlib.Path(f'/proc/{parent}/task').glob('*/children'):
        with contextlib.suppress(OSError):
            for child in listing.read_text().split():
                if os.path.basename(os.readlink(f'/proc/{child}/exe')) == 'dunlin-server':
                    servers.append([int(name) for name in os.listdir(f'/proc/{child}/task')])
    return [threads for threads in servers if threads]


def await_stops(threads):
    """Waits until each thread has stopped or ended. Returns the stopped ones, each with its pending signal."""
    stopped, running = {}, set(threads)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    while running:
        if time.monotonic() > deadline:
            sys.exit(f'the threads {running} have not stopped')  # The exit releases them.
        found, status = os.waitpid(-1, WAIT_FOR_THREADS | os.WNOHANG)
        if not found:
            time.sleep(0.002)
        elif os.WIFSTOPPED(status):
            stopped[found] = 0 if status >> 16 else os.WSTOPSIG(status)
        else:
            stopped.pop(found, None)
        running.discard(found)
    return stopped


def stall(threads, seconds):
    """Returns how many of the threads were stalled. The next request ends the stall."""
    seized = [thread for thread in threads if _LIBC.ptrace(PTRACE_SEIZE, thread, 0, 0) == 0]  # Others end, or a test traces them.
    for thread in seized:
        _LIBC.ptrace(PTRACE_INTERRUPT, thread, 0, 0)
    stopped = await_stops(seized)
    select.select([sys.stdin], [], [], seconds)
    # The parent of a server that was killed meanwhile learns that only after this wait.
    await_stops([thread for thread, pending in stopped.items() if _LIBC.ptrace(PTRACE_DETACH, thread, 0, pending) != 0])
    return len(stopped)


def require_permission(parent):
    """Tracing the parent needs the same rights as tracing its children."""
    try:
        os.close(os.open(f'/proc/{parent}/mem', os.O_RDONLY))
    except OSError as error:
        if error.errno in (errno.EACCES, errno.EPERM):
            sys.exit('Stalling threads needs root, or kernel.yama.ptrace_scope=0')
        raise


def main():
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    parent, chance, count = os.getppid(), None, 0
    require_permission(parent)
    while os.getppid() == parent:
        if select.select([sys.stdin], [], [], chance.uniform(0, LONGEST_GAP_S) if chance else 1)[0]:
            line = sys.stdin.readline()
            if not line:
                return
            print(count, flush=True)
            chance, count = random.Random(line) if line.strip() else None, 0
        elif chance and (servers := threads_by_server(parent)):
            threads = chance.choice(servers)
            count += stall(chance.sample(threads, chance.randint(1, len(threads))), LONGEST_STALL_S * chance.random() ** 2)


if __name__ == '__main__':
    main()
