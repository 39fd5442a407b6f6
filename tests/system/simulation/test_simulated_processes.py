"""Simulated processes, signals, pipes and threads behave as the kernel's. Each test runs on both, with the same results."""
import fcntl
import os
import pathlib
import queue
import select
import signal
import subprocess
import threading
import time

import pytest

from harness import wait_for
from simulated import BOTH_KERNELS, LIMIT_S, duration_of, events, python
from world import native


@pytest.fixture(autouse=True, params=BOTH_KERNELS)
def kernel(request):
    assert native.is_simulated() == (request.param == 'simulated')


@pytest.fixture
def start():
    """Starts a Python program, and waits for its first line."""
    children = []

    def start_child(source, **options):
        child = subprocess.Popen(python('import os, time, _signal as signal\n' + source), stdin=subprocess.PIPE,
                                 stdout=subprocess.PIPE, bufsize=0, **options)
        children.append(child)
        assert next_line(child) == b'ready\n'
        return child
    yield start_child
    for child in children:
        with child:
            child.kill()


def next_line(child):
    assert events(child.stdout, select.POLLIN, LIMIT_S), 'the child is silent'
    return child.stdout.readline()


READY = 'os.write(1, b"ready\\n")\n'
SLEEP = f'time.sleep({2 * LIMIT_S})\n'


@pytest.mark.parametrize('command, status', [
    ('exit 7', 7), ('kill -TERM $$', -signal.SIGTERM), ('kill -KILL $$', -signal.SIGKILL),
    ('sleep 0.01 & wait $!', 0), ('exec false', 1), ('/no/such/program', 127)])
def test_the_parent_gets_the_exit_status(command, status):
    assert subprocess.run(['sh', '-c', command], stderr=subprocess.DEVNULL, timeout=LIMIT_S).returncode == status


def test_a_program_that_is_missing_leaves_no_child():
    with pytest.raises(FileNotFoundError):
        subprocess.run(['/no/such/program'], timeout=LIMIT_S)
    with pytest.raises(FileNotFoundError):
        os.posix_spawn('/no/such/program', ['program'], {})
    assert os.waitpid(os.posix_spawn('/bin/false', ['false'], {}), 0)[1] == 1 << 8


def test_a_pipeline_carries_more_than_a_pipe_holds():
    data = bytes(range(256)) * 2000
    assert subprocess.run(['sh', '-c', 'cat | cat'], input=data, capture_output=True, timeout=LIMIT_S).stdout == data


def test_a_writer_ends_when_its_reader_does():
    assert subprocess.run(['sh', '-c', 'yes | head -n 2'], capture_output=True, timeout=LIMIT_S).stdout == b'y\ny\n'


@pytest.mark.parametrize('wait', [SLEEP, 'os.read(0, 1)', 'signal.pause()', 'import select; select.epoll().poll()',
                                  'import _thread; lock = _thread.allocate_lock(); lock.acquire(); lock.acquire()'],
                         ids=['sleep', 'read', 'pause', 'epoll', 'lock'])
def test_a_signal_interrupts_a_wait(start, wait):
    child = start('signal.signal(signal.SIGUSR1, lambda *_: os._exit(5))\n' + READY + wait)
    # Python misses a signal that arrives just before the wait.
    assert wait_for(lambda: child.send_signal(signal.SIGUSR1) or child.poll(), 'the handler has run', LIMIT_S) == 5


def test_a_blocked_signal_stays_pending(start):
    child = start('signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])\n' + READY + 'os.read(0, 1)\n'
                  'print(signal.sigpending(), flush=True)\nsignal.pthread_sigmask(signal.SIG_SETMASK, [])\n' + SLEEP)
    child.terminate()
    child.stdin.write(b'x')
    assert next_line(child).strip() == b'{%d}' % signal.SIGTERM and child.wait(LIMIT_S) == -signal.SIGTERM


def test_a_signal_can_be_awaited(start):
    child = start('signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])\n'
                  'assert signal.sigtimedwait([signal.SIGHUP], 0.01) is None\n' + READY +
                  f'os._exit(signal.sigtimedwait([signal.SIGHUP], {LIMIT_S}).si_signo)')
    child.send_signal(signal.SIGHUP)
    assert child.wait(LIMIT_S) == signal.SIGHUP


def test_an_alarm_ends_a_process(start):
    began = time.monotonic()
    child = start('signal.alarm(9); assert signal.alarm(1) == 9\n' + READY + SLEEP)
    assert child.wait(LIMIT_S) == -signal.SIGALRM and time.monotonic() - began >= 1


def test_a_parent_is_signalled_when_its_child_ends(start):
    child = start('signal.signal(signal.SIGCHLD, lambda *_: os._exit(os.wait()[1] >> 8))\n' + READY +
                  f'if os.fork() == 0: os._exit(6)\nfor _ in range({LIMIT_S * 100}): time.sleep(0.01)')
    assert child.wait(LIMIT_S) == 6


def test_a_stopped_process_does_nothing_until_it_continues(start):
    child = start(READY + 'os.write(1, os.read(0, 9))')
    child.send_signal(signal.SIGSTOP)
    child.stdin.write(b'late\n')
    assert events(child.stdout, select.POLLIN, 0.2) == 0
    child.send_signal(signal.SIGCONT)
    assert next_line(child) == b'late\n'


def test_a_stopped_process_can_be_killed(start):
    child = start(READY + SLEEP)
    child.send_signal(signal.SIGSTOP)
    child.kill()
    assert child.wait(LIMIT_S) == -signal.SIGKILL
    assert not pathlib.Path(f'/proc/{child.pid}').exists()


def test_a_signal_reaches_a_whole_group(start):
    child = start('if os.fork() == 0: ' + READY + SLEEP, start_new_session=True)
    os.killpg(child.pid, signal.SIGTERM)
    assert child.wait(LIMIT_S) == -signal.SIGTERM and next_line(child) == b''


def test_a_child_can_ask_to_die_with_its_parent(start):
    words = ['setpriv', '--pdeathsig', 'KILL', 'sh', '-c', f'echo ready; exec sleep {2 * LIMIT_S}']
    child = start(f'if os.fork() == 0: os.execvp("setpriv", {words})\n' + SLEEP)
    child.kill()
    assert next_line(child) == b''


def test_a_file_lock_is_released_when_its_holder_ends(start, tmp_path):
    with open(tmp_path / 'lock', 'w') as file:
        child = start(f'import fcntl; fcntl.flock(os.open({file.name!r}, os.O_RDWR), fcntl.LOCK_EX)\n' + READY + 'os.read(0, 1)')
        with pytest.raises(BlockingIOError):
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        child.stdin.close()
        fcntl.flock(file, fcntl.LOCK_EX)
    assert child.wait(LIMIT_S) == 0


def test_threads_lose_no_wake_up():
    items, received = queue.Queue(2), []

    def produce(first):
        for number in range(first, first + 100):
            items.put(number, timeout=LIMIT_S)
    producers = [threading.Thread(target=produce, args=(first,)) for first in (0, 100, 200)]
    for producer in producers:
        producer.start()
    assert duration_of(lambda: received.extend(items.get(timeout=LIMIT_S) for _ in range(300))) < LIMIT_S
    for producer in producers:
        producer.join(LIMIT_S)
    assert sorted(received) == list(range(300)) and not any(producer.is_alive() for producer in producers)


def test_a_timed_wait_takes_its_time_and_no_processor():
    cpu_s = time.thread_time()
    assert duration_of(threading.Event().wait, 0.1) >= 0.1 and duration_of(time.sleep, 0.1) >= 0.1
    assert time.thread_time() - cpu_s < 0.1
