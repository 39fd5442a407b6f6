"""usage: supervise.py [--background] SECONDS COMMAND...

Runs a command the same way however the caller was started, and outlives everything that the command starts. The status
is the command's; it is 1 if the command ran for more than SECONDS or left a process behind. Such processes are killed.
With --background the command runs at a lower priority.
"""
import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import time

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
GRACE_S = 5  # For processes that have been told to end.
BACKGROUND_NICENESS = 3  # Half of a usual share. At the lowest priority, a busy machine would keep it beyond its time limit.


def reset_inherited_state() -> None:
    """`nohup` and `&` leave signals ignored, and every descendant would inherit that."""
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    os.umask(0o022)


def lower_priority() -> None:
    os.nice(BACKGROUND_NICENESS)
    # Where the kernel shares the CPU among sessions, the session's own nice value decides.
    with contextlib.suppress(OSError), open('/proc/self/autogroup', 'w') as group:
        group.write(str(BACKGROUND_NICENESS))


def descendants() -> dict[int, str]:
    """The command lines of all living processes below this one, by process id."""
    children: dict[int, list[tuple[int, str]]] = {}
    for name in filter(str.isdigit, os.listdir('/proc')):
        with contextlib.suppress(OSError), open(f'/proc/{name}/stat', 'rb') as stat, open(f'/proc/{name}/cmdline', 'rb') as line:
            parent = int(stat.read().rsplit(b')', 1)[1].split()[1])
            children.setdefault(parent, []).append((int(name), line.read().replace(b'\0', b' ').decode(errors='replace')))
    found = list(children.get(os.getpid(), []))
    for pid, _ in found:
        found += children.get(pid, [])
    return dict(found)


def reap(seconds: float, until_pid: int = 0) -> int | None:
    """Reaps children. Returns the status of `until_pid`, 0 when no child is left, or None after `seconds`."""
    ends_at = time.monotonic() + seconds
    while time.monotonic() < ends_at:
        try:
            pid, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return 0
        if pid == 0:
            time.sleep(0.02)
        elif pid == until_pid:
            return os.waitstatus_to_exitcode(status)
    return None


def end_descendants() -> None:
    for number in signal.SIGTERM, signal.SIGKILL, signal.SIGKILL:
        for pid in descendants():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        if reap(GRACE_S) is not None:
            return


def supervise(limit_s: float, command: list[str]) -> int:
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    status = reap(limit_s, process.pid)
    if status is None:
        print(f'not ended after {limit_s:.0f} s: {" ".join(command)}', flush=True)
        return 1
    if reap(GRACE_S) is None:
        for pid, line in descendants().items():
            print(f'left behind: process {pid}: {line.strip()}', flush=True)
        return 1
    return status if status >= 0 else 128 - status


def main(arguments: list[str]) -> int:
    reset_inherited_state()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: sys.exit(1))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_CHILD_SUBREAPER, 1) != 0 or libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM) != 0:
        sys.exit(f'prctl: {os.strerror(ctypes.get_errno())}')
    if arguments[0] == '--background':
        lower_priority()
        arguments = arguments[1:]
    try:
        return supervise(float(arguments[0]), arguments[1:])
    finally:
        for number in signal.SIGTERM, signal.SIGINT:
            signal.signal(number, signal.SIG_IGN)
        end_descendants()


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
