"""Each setting of a simulated machine has its effect: clocks, processors, memory, the disk and host names."""
import errno
import hmac
import os
import signal
import socket
import time
from pathlib import Path

import pytest

from harness import DUNLIN_SERVER, wait_for
from simulated import LIMIT_S, duration_of, needs_simulation, running
from world.machine import Call

pytestmark = needs_simulation

# Each call costs 4 microseconds of CPU time. Python's own computation is free.
COMPUTE = 'began = time.process_time(); any(os.sched_yield() for _ in range(5000)); time.process_time() - began'
COMPUTE_S = 0.02


@pytest.fixture
def disk(tmp_path):
    folder = tmp_path / 'disk'
    folder.mkdir()
    return folder


@pytest.fixture
def remote(tmp_path, disk):
    """It works in `disk`, where it has the file `old` open as `file`, and the directory itself as `folder`."""
    with running(tmp_path) as created:
        assert created(f'os.chdir("{disk}"); file = os.open("old", os.O_RDWR | os.O_CREAT); folder = os.open(".", 0); 1') == 1
        yield created


# -- clocks --

def test_a_sleep_advances_both_clocks():
    began = time.time()
    assert duration_of(time.sleep, 800) == pytest.approx(800, abs=0.001)
    assert time.time() - began == pytest.approx(800, abs=0.001)


@pytest.mark.parametrize('field, changed', [('wall_offset_ns', 'REALTIME'), ('monotonic_offset_ns', 'MONOTONIC'),
                                            ('boot_offset_ns', 'BOOTTIME')])
def test_an_offset_moves_one_clock_of_one_machine(remote, field, changed):
    setattr(remote.machine.state, field, -3600 * 10 ** 9)
    for name in 'REALTIME', 'MONOTONIC', 'BOOTTIME':
        ahead_s = remote(f'time.clock_gettime(time.CLOCK_{name})') - time.clock_gettime(getattr(time, f'CLOCK_{name}'))
        assert ahead_s == pytest.approx(-3600 if name == changed else 0, abs=0.01)
    assert duration_of(remote, 'time.sleep(1)') == pytest.approx(1, abs=0.01)


def test_keys_expire_by_the_clock_of_their_machine(machine, lab):
    node = lab.node()
    node.call('SET', 'key', 'value', 'EX', 100)
    machine.set_wall_clock(-50)
    assert wait_for(lambda: node.call('TTL', 'key') == 150, 'the server has read the clock', 0.2)
    machine.set_wall_clock(101)
    assert wait_for(lambda: node.call('GET', 'key') is None, 'the key has expired', 0.2)


def test_a_server_that_reads_the_clock_for_each_command_is_not_charged_as_spinning(lab):
    if b'world_compute' not in Path(DUNLIN_SERVER).read_bytes():
        pytest.skip('the server is not metered')
    node = lab.node()
    with node.connect() as connection:
        connection.call('MULTI')
        for _ in range(20000):
            connection.send('INCR', 'n')
        assert {connection.read() for _ in range(20000)} == {b'QUEUED'}
        assert duration_of(connection.call, 'EXEC') < 0.1


# -- processors and memory --

def test_a_slow_machine_takes_longer_and_delays_no_other(remote):
    assert remote(COMPUTE) == pytest.approx(COMPUTE_S, rel=0.05)
    remote.machine.slow_down(100)
    began = time.monotonic()
    remote.begin(COMPUTE)
    assert duration_of(time.sleep, 0.5) < 0.51
    assert remote.result() == pytest.approx(100 * COMPUTE_S, rel=0.05)
    assert time.monotonic() - began == pytest.approx(100 * COMPUTE_S, rel=0.05)


def test_a_quota_spreads_computation_over_periods(remote):
    remote.machine.limit_cpu(0.02)
    began = time.monotonic()
    assert remote(COMPUTE) == pytest.approx(COMPUTE_S, rel=0.05)
    assert time.monotonic() - began == pytest.approx(COMPUTE_S / 0.02, abs=0.15)
    remote.machine.limit_cpu(0)
    time.sleep(0.1)
    assert duration_of(remote, COMPUTE) < 1.1 * COMPUTE_S


def test_stalls_take_time_but_no_processor(remote):
    remote.machine.stall_threads(mean_interval_s=COMPUTE_S / 50, longest_s=0.1)
    began = time.monotonic()
    assert remote(COMPUTE) == pytest.approx(COMPUTE_S, rel=0.05)
    assert time.monotonic() - began == pytest.approx(3, abs=2)  # About 50 stalls of 50 ms.


@pytest.mark.parametrize('cpu_count, cores, threads', [(0, 0, 2), (3, 0, 3), (8, 2.5, 3), (8, 0.5, 1)])
def test_the_server_sees_the_processors_and_the_quota(machine, lab, cpu_count, cores, threads):
    machine.set_cpu_count(cpu_count)
    machine.limit_cpu(cores)
    assert f' {threads} worker thread(s)' in lab.node(workers=None).log_text()


def test_the_server_sees_the_memory_limit(machine, lab):
    machine.limit_memory(300 << 20)
    assert lab.node().info('memory')['container_memory_limit'] == str(300 << 20)


def test_a_process_that_exceeds_the_memory_limit_is_killed(remote):
    remote.machine.limit_memory(20 << 20)
    assert remote(f'kept = b"x" * (4 << 20); {COMPUTE}') > 0 and remote.machine.state.oom_kills == 0
    remote.begin(f'kept = b"x" * (20 << 20); {COMPUTE}')
    assert remote.process.wait(LIMIT_S) == -signal.SIGKILL and remote.machine.state.oom_kills == 1


# -- the disk --

CALLS = {
    Call.WRITE: 'os.write(file, b"x")', Call.READ: 'os.pread(file, 1, 0)', Call.SYNC_FILE: 'os.fdatasync(file)',
    Call.SYNC_FOLDER: 'os.fsync(folder)', Call.CREATE: 'os.mkdir("new")', Call.CHMOD: 'os.fchmod(file, 0o600)',
    Call.LOCK: 'import fcntl; fcntl.flock(file, fcntl.LOCK_EX)', Call.LINK: 'os.link("old", "linked", src_dir_fd=folder)',
    Call.RENAME: 'os.rename("old", "old")', Call.REMOVE: 'os.unlink("old")',
}


@pytest.mark.parametrize('failing', CALLS, ids=lambda call: call.name)
def test_a_rule_fails_only_its_call(remote, disk, failing):
    rule = remote.machine.add_disk_rule(failing, disk, error=errno.EACCES)
    assert [call for call, line in CALLS.items() if remote(line) == 'PermissionError'] == [failing] and rule.begun == 1


def test_a_rule_applies_to_its_paths_and_its_machine_until_it_is_removed(remote, disk):
    rule = remote.machine.add_disk_rule(Call.CREATE, disk / '*.aof', error=errno.EACCES, includes_subfolders=False)
    (disk / 'test.aof').mkdir()
    assert [remote(f'os.close(os.open("{name}", os.O_CREAT))') for name in ('a.aof', 'a.rdb', 'test.aof/b.aof')] == [
        'PermissionError', None, None]
    assert not (disk / 'a.aof').exists()
    rule.remove()
    assert remote('os.mkdir("a.aof")') is None


def test_a_rule_delays_a_call_or_holds_it(remote, disk):
    remote.machine.add_disk_rule(Call.SYNC, disk, delay_s=3)
    assert duration_of(remote, 'os.fsync(file)') == pytest.approx(3, abs=0.01)
    rule = remote.machine.add_disk_rule(Call.WRITE, disk, hangs=True)
    remote.begin('os.write(file, b"a") + os.write(file, b"b")')
    assert not remote.has_result(10) and (disk / 'old').read_bytes() == b''
    rule.release(1)
    assert not remote.has_result(10) and (disk / 'old').read_bytes() == b'a'
    rule.remove()
    assert remote.result() == 2


def test_a_disk_has_its_speed(remote):
    syncs = 'any(os.fsync(file) for _ in range(100))'
    assert duration_of(remote, syncs) == pytest.approx(100 * 0.0005, rel=0.2)
    remote.machine.set_disk_speed(sync_s=0.05, bytes_per_s=100_000)
    assert duration_of(remote, syncs) == pytest.approx(100 * 0.05, rel=0.2)
    assert duration_of(remote, 'os.write(file, bytes(200_000))') == pytest.approx(2, abs=0.01)


def test_a_full_disk_takes_a_part_and_then_nothing(remote, disk):
    remote.machine.limit_disk(disk, 64 << 10)
    (disk / 'folder').mkdir()
    (disk / 'folder' / 'other').write_bytes(bytes(16 << 10))
    assert remote('os.write(file, bytes(64 << 10))') == 48 << 10
    remote('import ctypes; libc = ctypes.CDLL(None, use_errno=True); None')
    assert remote('libc.write(file, b"x", 1), ctypes.get_errno()') == (-1, errno.ENOSPC)
    assert remote('os.pwrite(file, b"overwritten", 0)') == 11
    assert remote('os.unlink("folder/other"); os.write(file, bytes(64 << 10))') == 16 << 10


@pytest.mark.parametrize('call', ['os.fstatvfs(file)', 'os.statvfs(".")'])
def test_the_file_system_reports_the_space_of_the_model(remote, disk, call):
    space = f'about = {call}; [count * about.f_frsize for count in (about.f_blocks, about.f_bfree, about.f_bavail)]'
    assert remote(space) == [64 << 30] * 3
    remote.machine.limit_disk(disk, 64 << 10)
    remote('os.write(file, bytes(5000))')
    assert remote(space) == [64 << 10, 56 << 10, 56 << 10]


def test_file_times_follow_the_wall_clock_of_the_writer(remote, disk):
    assert (disk / 'old').stat().st_mtime == pytest.approx(time.time(), abs=0.01)
    time.sleep(100)
    assert (disk / 'old').stat().st_mtime == pytest.approx(time.time() - 100, abs=0.01)
    remote.machine.set_wall_clock(-3600)
    remote('os.write(file, b"x")')
    assert (disk / 'old').stat().st_mtime == pytest.approx(time.time() - 3600, abs=0.01)
    assert disk.stat().st_mtime <= time.time()
    os.utime(disk / 'old', (1000, 1000))
    assert remote('os.fstat(file).st_mtime') == 1000


# -- host names --

def look_up(name, family='0'):
    return f'[found[4][0] for found in socket.getaddrinfo(b"{name}", 1, {family}, socket.SOCK_STREAM)]'


def test_names_come_from_the_table_of_the_machine(remote):
    remote.machine.set_names({'*.pods.test': ['10.0.0.2', '::1', '10.0.0.1']})
    assert remote(look_up('a.pods.test')) == ['10.0.0.2', '::1', '10.0.0.1']
    assert remote(look_up('a.pods.test', 'socket.AF_INET6')) == ['::1']
    assert remote(look_up('localhost')) == ['127.0.0.1'] and remote(look_up('10.0.0.9')) == ['10.0.0.9']
    assert remote(look_up('other.test')) == 'gaierror'
    with pytest.raises(socket.gaierror):
        socket.getaddrinfo('a.pods.test', 1)


def test_a_silent_resolver_holds_a_lookup_and_then_fails_it(remote):
    remote.machine.set_names({'pod.test': ['10.0.0.1']})
    remote.machine.silence_resolver()
    assert remote(look_up('10.0.0.1')) == ['10.0.0.1']
    remote.begin(look_up('pod.test'))
    assert not remote.has_result(10)
    remote.machine.silence_resolver(False)
    assert remote.result() == 'gaierror' and remote(look_up('pod.test')) == ['10.0.0.1']


# -- restrictions. The tests that use them would also pass if they had no effect. --

def test_nfs_refuses_an_exclusive_lock_on_a_file_that_is_open_for_reading(remote):
    remote.machine.state.has_nfs_locks = True
    remote('import fcntl; reading = os.open("old", os.O_RDONLY); None')
    assert remote('fcntl.flock(reading, fcntl.LOCK_EX)') == 'OSError'
    assert remote('fcntl.flock(file, fcntl.LOCK_EX), os.close(file), fcntl.flock(reading, fcntl.LOCK_SH)') == (None,) * 3


def test_a_successful_trylock_changes_errno(remote):
    remote.machine.state.errno_after_trylock = errno.ENOENT
    remote('import ctypes; libc = ctypes.CDLL(None, use_errno=True); None')
    assert remote('libc.pthread_mutex_trylock(ctypes.create_string_buffer(64)), ctypes.get_errno()') == (0, errno.ENOENT)


def test_a_strict_hmac_refuses_short_keys(remote):
    remote.machine.state.hmac_key_bytes_min = 14
    expected = hmac.new(bytes(14), b'', 'sha256').digest()
    assert remote('import _hashlib; _hashlib.hmac_digest(bytes(14), b"", "sha256")') == expected
    assert remote('import ctypes; ctypes.CDLL(None).HMAC(None, bytes(13), 13, None, 0, None, None)') == 0
