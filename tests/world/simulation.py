"""Runs a Python function, and every program that it starts, as one simulation.

    native.restart_preloaded()
    outcome = simulation.run(function, seed)

Three processes are forked. The first creates the namespaces. The second is process 1 in them, and supervises. The third, the
driver, calls the function. The simulation has its own process ids and ports, and an empty file system at FOLDER.
"""
import ctypes
import dataclasses
import functools
import gc
import os
import pickle
import random
import shutil
import signal
import sys
import tempfile
import traceback

from world import native

FOLDER = '/dev/shm'
CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID = 0x20000, 0x10000000, 0x20000000
MS_REC_PRIVATE, MS_NOSUID_NODEV_NOEXEC = 0x44000, 0xe
PR_SET_PDEATHSIG, PR_SET_THP_DISABLE = 1, 41
ADDR_NO_RANDOMIZE = 0x40000
# Their values differ between runs, and would change the memory layout of the programs.
VOLATILE_VARIABLES = ('PYTEST_', 'XDG_', 'DUNLIN_PORTS', 'OLDPWD', 'SHLVL', '_')
_LIBC = ctypes.CDLL(None, use_errno=True)


@dataclasses.dataclass
class Outcome:
    value: object = None  # What the function returned. It must be picklable.
    error: str = ''  # The traceback of its exception, or why the simulation was ended.
    digest: int = 0  # Of every scheduling decision and of all bytes sent. Equal for runs that were the same.
    virtual_s: float = 0
    cpu_s: float = 0
    files: str = ''  # After a failure, a copy of FOLDER.


def _check(status, call):
    if status < 0:
        raise OSError(ctypes.get_errno(), f'{call}: {os.strerror(ctypes.get_errno())}')


def _fork(function):
    """Returns the id of a child that calls the function. The child never returns to the caller's code."""
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            function()
            status = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(status)
    return pid


def _enter_namespaces():
    user, group = os.geteuid(), os.getegid()
    _check(_LIBC.unshare(CLONE_NEWNS | CLONE_NEWPID | (CLONE_NEWUSER if user else 0)), 'unshare')
    for name, text in (('setgroups', 'deny'), ('uid_map', f'{user} {user} 1'), ('gid_map', f'{group} {group} 1')) if user else ():
        with open(f'/proc/self/{name}', 'w') as file:
            file.write(text)
    _check(_LIBC.mount(None, b'/', None, MS_REC_PRIVATE, None), 'mount')
    _check(_LIBC.personality(ADDR_NO_RANDOMIZE), 'personality')
    _LIBC.prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0)  # The kernel assembles huge pages at times of its own choosing.
    _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def _mount_file_systems():
    _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    _check(_LIBC.mount(b'proc', b'/proc', b'proc', MS_NOSUID_NODEV_NOEXEC, None), 'mount of /proc')
    _check(_LIBC.mount(b'tmpfs', FOLDER.encode(), b'tmpfs', 0, None), f'mount of {FOLDER}')


@functools.cache
def obstacle():
    """Why no simulation can run here, as in a container that forbids namespaces. Empty if one can."""
    def reporting(function):
        try:
            function()
        except OSError as error:
            os.write(writer, error.strerror.encode())

    def probe():
        _enter_namespaces()
        os.waitpid(_fork(functools.partial(reporting, _mount_file_systems)), 0)

    if native.ROOT.is_relative_to(FOLDER):
        return f'the project is below {FOLDER}, which a simulation replaces'
    reader, writer = os.pipe()
    os.waitpid(_fork(functools.partial(reporting, probe)), 0)
    os.close(writer)
    with open(reader) as report:
        return report.read()


def reseed(seed):
    """Makes what follows independent of the random numbers that the simulation has used so far."""
    native.library().world_reseed(ctypes.c_uint64(seed))
    random.seed(seed)
    tempfile._get_candidate_names().rng.seed(f'{seed} {native.library().world_elapsed_ns()}')


def digest():
    return native.library().world_digest()


def _drive(function, seed, result):
    for name in [name for name in os.environ if name.startswith(VOLATILE_VARIABLES)]:
        del os.environ[name]
    os.environ.update(TMPDIR=FOLDER, HOME=f'{FOLDER}/home',
                      OPENSSL_ia32cap='~0x10:~0')  # Otherwise OpenSSL mixes the time stamp counter into its random numbers.
    os.mkdir(os.environ['HOME'])
    tempfile.tempdir = FOLDER
    gc.freeze()
    gc.disable()  # A collection closes sockets, at a moment that depends on what the parent process did before.
    outcome = Outcome()
    native.library().world_join()
    reseed(seed)
    try:
        outcome.value = function()
    except BaseException:
        outcome.error = traceback.format_exc()
    sys.stdout.flush()
    sys.stderr.flush()
    os.write(result, pickle.dumps(outcome))


def _supervise(function, seed, result, limit_s, keeps_files, trace):
    outside = tempfile.gettempdir()
    outside_folder = os.open(outside, os.O_PATH)  # It can be hidden by the new file system.
    _mount_file_systems()
    _check(native.library().world_create(ctypes.c_uint64(seed), FOLDER.encode(), trace), 'creation of the simulation')
    driver = _fork(functools.partial(_drive, function, seed, result))
    reason = ctypes.create_string_buffer(4096)
    native.library().world_supervise(driver, int(limit_s), reason, len(reason))
    written = os.pread(result, os.fstat(result).st_size, 0)
    outcome = pickle.loads(written) if written else Outcome(error=reason.value.decode(errors='replace'))
    outcome.digest, outcome.virtual_s = digest(), native.library().world_elapsed_ns() / 1e9
    if outcome.error or keeps_files(outcome.value):
        copy = tempfile.mkdtemp(prefix='dunlin-world-', dir=f'/proc/self/fd/{outside_folder}')
        shutil.copytree(FOLDER, copy, symlinks=True, dirs_exist_ok=True, copy_function=_copy_regular_file)
        outcome.files = os.path.join(outside, os.path.basename(copy))
    os.pwrite(result, pickle.dumps(outcome), 0)


def _copy_regular_file(source, target):
    if os.path.isfile(source) and os.access(source, os.R_OK):
        shutil.copyfile(source, target)


def run(function, seed, limit_s=600, keeps_files=lambda value: False):
    """`limit_s` is real time. The files are kept if the function raises an exception, or if `keeps_files(its value)`.

    With DUNLIN_WORLD_TRACE=FILE every decision is appended to that file, so that two runs can be compared with diff."""
    assert native.is_preloaded() and not native.is_simulated(), 'call native.restart_preloaded() first'

    def isolate():
        _enter_namespaces()
        os.waitpid(_fork(functools.partial(_supervise, function, seed, result, limit_s, keeps_files, trace)), 0)

    sys.stdout.flush()
    sys.stderr.flush()
    trace_path = os.environ.get('DUNLIN_WORLD_TRACE')
    trace = os.open(trace_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644) if trace_path else -1
    result = os.memfd_create('outcome')
    try:
        _, _, usage = os.wait4(_fork(isolate), 0)
        written = os.pread(result, os.fstat(result).st_size, 0)
    finally:
        os.close(result)
        if trace >= 0:
            os.close(trace)
    outcome = pickle.loads(written) if written else Outcome(error='the simulation could not be started')
    outcome.cpu_s = usage.ru_utime + usage.ru_stime
    return outcome
